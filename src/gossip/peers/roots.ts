import { formatHostPort, type HostPort } from '../../basics/address.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Log } from '../../ports/ports.js';
import { MIN_TOLERANT_VOTERS, type Voter } from '../../wire/voter-list.js';
import { isOurs, type Member } from './member.js';
import type { Self } from './self.js';

/** A root list whose signature this node has verified. */
export interface RootList {
  readonly roots: readonly HostPort[];
  readonly expiresS: number;
}

interface RootListSource {
  /** Whether this node must trust nobody while it has no list. */
  isRequired(): boolean;
  /** The addresses that the operator has named as seeds. */
  seeds(): readonly HostPort[];
}

type Located = Pick<Member, 'address' | 'enclave'>;

/**
 * Says who has authority on an open network, which is a public network with a signed root list. A root is the node at an
 * address on this node's own list, and every other member is a volunteer. Without a list, all members are equal.
 *
 * The roots **run** an enclave if three of them belong to it. Its volunteers are then **non-voting**: they get no vote
 * and don't count for any quorum. Only `MemberTable` calls the methods that change this object.
 */
export class Roots {
  /** Fires when the list has changed, or the roots have started or stopped running an enclave. */
  readonly changes: EventQueue<void>;
  readonly #self: Self;
  #address: string;
  #list: RootList | undefined;
  readonly #source: RootListSource | undefined;
  #listed: ReadonlySet<string> = new Set();
  /** The voters of this node's enclave. */
  #voters: readonly Voter[] = [];
  /** The enclaves that the roots run. `any` means that this node knows no root's enclave yet. */
  #enclaves: readonly string[] | 'any' = [];

  /** @param source set if this node expects a list */
  constructor(log: Log, self: Self, source?: RootListSource) {
    this.changes = new EventQueue(log, 'roots');
    this.#self = self;
    this.#address = formatHostPort(self.address);
    this.#source = source;
  }

  /** The newest list. It stays in force after it has expired, so that the roots keep their authority. */
  get list(): RootList | undefined {
    return this.#list;
  }

  /** Whether only roots have authority. */
  get isOpen(): boolean {
    return this.#list !== undefined || this.#source?.isRequired() === true;
  }

  /** True while this node waits for its first list. It may be a root, but can't yet tell whom to trust. */
  get isPending(): boolean {
    return this.#list === undefined && this.isOpen;
  }

  /** True while this node expects a list and has none, even if it has joined through its other seeds. */
  get isAwaited(): boolean {
    return this.#list === undefined && this.#source !== undefined;
  }

  /** Whether this is the node's own address or one of its seeds. */
  isConfigured(address: string): boolean {
    return address === this.#address || (this.#source?.seeds() ?? []).some((seed) => formatHostPort(seed) === address);
  }

  get includesSelf(): boolean {
    return this.#listed.has(this.#address);
  }

  has(address: HostPort): boolean {
    return this.#listed.size > 0 && this.#listed.has(formatHostPort(address));
  }

  includesAnyOf(voters: readonly Voter[]): boolean {
    return voters.some(({ address }) => this.#listed.has(address));
  }

  /** Whether the node at this address has authority. */
  trusts(address: HostPort): boolean {
    return !this.isOpen || this.has(address);
  }

  run(enclave: string): boolean {
    return this.#enclaves === 'any' || this.#enclaves.includes(enclave);
  }

  /** A volunteer that still has a vote from earlier counts until the voters have dropped it. */
  isNonVoting({ address, enclave }: Located): boolean {
    return this.run(enclave) && !this.has(address) && !(enclave === this.#self.enclave && this.#hasVoterAt(address));
  }

  /** Whether the node counts when this node looks for its cluster. A root ignores other enclaves' volunteers. */
  decides(node: Located): boolean {
    const isOutsider = this.includesSelf && !this.trusts(node.address) && node.enclave !== this.#self.enclave;
    return !isOutsider && !this.isNonVoting(node);
  }

  /** Whether a node must prove that it runs at this address. That applies to roots and to their fellow voters. */
  guards(address: HostPort): boolean {
    if (!this.isOpen) return false;
    return this.has(address) || (this.run(this.#self.enclave) && this.#hasVoterAt(address));
  }

  /** Returns the voter with this id. */
  voterWithId(id: string): Voter | undefined {
    return this.#voters.find((voter) => voter.id === id);
  }

  /** Whether a process is on the voter list. */
  isVoter(instance: string): boolean {
    return this.#voters.some((voter) => voter.instance === instance);
  }

  setList(list: RootList): void {
    this.#list = list;
    this.#listed = new Set(list.roots.map(formatHostPort));
    this.changes.add();
  }

  selfMoved(): void {
    this.#address = formatHostPort(this.#self.address);
    if (this.#list !== undefined) this.changes.add();
  }

  setVoters(voters: readonly Voter[]): void {
    this.#voters = voters;
  }

  /**
   * Finds the enclaves that the roots run. The list names no enclaves, so a root that this node hasn't met may belong to
   * any enclave that has a root. Otherwise the volunteers would vote whenever the roots start one by one.
   */
  review(members: readonly Member[]): void {
    const known = this.#knownRoots(members);
    const unmet = this.#listed.size - known.size;
    const homes = [...known.values()].filter((enclave) => enclave !== undefined);
    const isRun = (enclave: string): boolean =>
      homes.filter((home) => home === enclave).length + unmet >= MIN_TOLERANT_VOTERS;
    const isUnknown = known.size === 0 && this.#voters.length === 0 && unmet >= MIN_TOLERANT_VOTERS;
    const enclaves = isUnknown && this.isOpen ? 'any' : [...new Set(homes)].filter(isRun).sort();
    if (JSON.stringify(enclaves) !== JSON.stringify(this.#enclaves)) this.changes.add();
    this.#enclaves = enclaves;
  }

  /** Returns the enclave of each known root, by address. It is `undefined` for an upstream node, which can't vote. */
  #knownRoots(members: readonly Member[]): ReadonlyMap<string, string | undefined> {
    const { enclave } = this.#self;
    const known = new Map<string, string | undefined>();
    for (const { address } of this.#voters) if (this.#listed.has(address)) known.set(address, enclave);
    const roots = members.filter((member) => this.has(member.address) && (isOurs(member) || member.verified));
    for (const root of roots.sort((a, b) => a.arrival - b.arrival))
      known.set(formatHostPort(root.address), isOurs(root) ? root.enclave : undefined);
    return this.includesSelf ? known.set(this.#address, enclave) : known;
  }

  #hasVoterAt(address: HostPort): boolean {
    const name = formatHostPort(address);
    return this.#voters.some((voter) => voter.address === name);
  }
}
