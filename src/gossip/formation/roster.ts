import { type HostPort, sameHostPort } from '../../basics/address.js';
import { holdsForMajority } from '../../basics/majority.js';
import { isGone, isLive, lastSignMs, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { isUpstreamTransient } from '../peers/upstream-transients.js';
import { type Counted, isUp } from '../peers/voter-table.js';

export interface RosterEntry {
  readonly id: string;
  readonly address: HostPort;
  readonly enclave: string;
}

/**
 * The members of the whole cluster, which this node looks for after a restart or a partition. The data directory stores
 * the same list.
 *
 * The voter list says whether the cluster has a majority here. A cluster with several enclaves has no common list, so
 * all members count there. The member table drops a member when an unrelated node takes over its address. A node that
 * loses its members this way must not conclude that it is a majority on its own. The roster therefore drops such
 * members only while it still has a majority.
 */
export class Roster {
  readonly #peers: Pick<Peers, 'self' | 'members' | 'voterTable'>;
  /** Keyed by node id. Bounded by the member table, plus any members dropped from it while there was no majority. */
  readonly #entries = new Map<string, RosterEntry>();

  constructor(peers: Pick<Peers, 'self' | 'members' | 'voterTable'>) {
    this.#peers = peers;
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

  /** Whether this node has heard from a majority since `sinceMs` (monotonic). */
  hasMajoritySince(sinceMs: number): boolean {
    return this.#isMajority((member) => lastSignMs(member) > sinceMs);
  }

  /** Applies a change from the member table. */
  update(id: string): void {
    const member = this.#peers.members.get(id);
    if (member === undefined) return;
    if (member.state === 'removed' || member.saidGoodbye || this.#isDispensable(member)) this.#entries.delete(id);
    else if (member.verified && isLive(member)) this.#add(member);
  }

  /**
   * Drops a member if another node has taken over its address. Also drops members that have expired from the member
   * table (after a day), unless this node is alone.
   */
  prune(): void {
    const { hasMajority } = this;
    const isAlone = this.#peers.members.live().length === 0;
    for (const id of this.#entries.keys()) {
      const member = this.#peers.members.get(id);
      if (member === undefined ? !isAlone : hasMajority && isGone(member)) this.#entries.delete(id);
    }
  }

  /**
   * Drops the absent members. Called after joining another cluster, because they don't count towards that cluster's
   * majority.
   */
  dropAbsent(): void {
    for (const { id } of this.absent) this.#entries.delete(id);
  }

  /** Nobody waits for an upstream transient. A live replica is listed only so that a restarted node finds it again. */
  #isDispensable(member: Member): boolean {
    return isUpstreamTransient(member) && (!isLive(member) || member.enclave !== this.#peers.self.enclave);
  }

  #add({ id, address, enclave }: Member): void {
    const known = this.#entries.get(id);
    if (known?.enclave === enclave && sameHostPort(known.address, address)) return;
    // Drop any other entry at this address, because a node without a fixed id gets a new id at every restart.
    for (const other of this.#entries.values())
      if (sameHostPort(other.address, address)) this.#entries.delete(other.id);
    this.#entries.set(id, { id, address, enclave });
  }

  #isMajority(counts: (member: Member) => boolean): boolean {
    const { self, voterTable } = this.#peers;
    const entries = this.entries.filter((entry) => this.#peers.members.roots.decides(entry));
    const hasList = voterTable.decidesFor(self.enclave) && entries.every(({ enclave }) => enclave === self.enclave);
    const nodes: readonly Counted[] = hasList
      ? voterTable.nodesIn(self.enclave)
      : ['self', ...entries.map(({ id }) => this.#live(id))];
    return holdsForMajority(nodes, (node) => isUp(node) && (typeof node !== 'object' || counts(node)));
  }

  #live(id: string): Member | undefined {
    const member = this.#peers.members.get(id);
    return member !== undefined && isLive(member) ? member : undefined;
  }
}
