import { type HostPort, sameHostPort } from '../address.js';
import { isGone, isLive, lastSignMs, type Member } from '../membership/member.js';
import type { MemberTable } from '../membership/member-table.js';

export interface RosterEntry {
  readonly id: string;
  readonly address: HostPort;
  readonly enclave: string;
}

/**
 * The members that a majority is counted over, and that the data directory remembers.
 *
 * The member table also drops a member when a stranger takes its address. A node that has lost its members that way must
 * not take itself for a majority, so the roster drops such members only while a majority is left.
 */
export class Roster {
  readonly #members: MemberTable;
  /** By node id. Bounded by the member table, plus the members that were lost along with the majority. */
  readonly #entries = new Map<string, RosterEntry>();

  constructor(members: MemberTable) {
    this.#members = members;
  }

  get entries(): readonly RosterEntry[] {
    return [...this.#entries.values()];
  }

  get absent(): readonly RosterEntry[] {
    return this.entries.filter(({ id }) => this.#live(id) === undefined);
  }

  get hasMajority(): boolean {
    return this.#isMajority(() => true);
  }

  /** Whether a majority has shown a sign of life after this monotonic time. */
  hasMajoritySince(sinceMs: number): boolean {
    return this.#isMajority((member) => lastSignMs(member) > sinceMs);
  }

  /** Follows a change in the member table. */
  update(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined) return;
    if (member.state === 'removed' || member.saidGoodbye) this.#entries.delete(id);
    else if (member.verified && isLive(member)) this.#add(member);
  }

  /** Drops the members whose address was taken. Those that the table forgets after a day go too, unless this node is alone. */
  prune(): void {
    const { hasMajority } = this;
    const isAlone = this.#members.live().length === 0;
    for (const id of this.#entries.keys()) {
      const member = this.#members.get(id);
      if (member === undefined ? !isAlone : hasMajority && isGone(member)) this.#entries.delete(id);
    }
  }

  /** This node has joined another cluster, where the members it had lost don't count. */
  dropAbsent(): void {
    for (const { id } of this.absent) this.#entries.delete(id);
  }

  #add({ id, address, enclave }: Member): void {
    const known = this.#entries.get(id);
    if (known?.enclave === enclave && sameHostPort(known.address, address)) return;
    // A node without a fixed id has a new one after each restart.
    for (const other of this.#entries.values())
      if (sameHostPort(other.address, address)) this.#entries.delete(other.id);
    this.#entries.set(id, { id, address, enclave });
  }

  #isMajority(counts: (member: Member) => boolean): boolean {
    let present = 1;
    for (const id of this.#entries.keys()) {
      const member = this.#live(id);
      if (member !== undefined && counts(member)) present++;
    }
    return 2 * present > this.#entries.size + 1;
  }

  #live(id: string): Member | undefined {
    const member = this.#members.get(id);
    return member !== undefined && isLive(member) ? member : undefined;
  }
}
