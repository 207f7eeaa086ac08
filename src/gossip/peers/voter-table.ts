import { formatHostPort } from '../basics/address.js';
import { holdsForMajority, type Majority } from '../basics/majority.js';
import { EventQueue } from '../ports/event-queue.js';
import type { Log } from '../ports/ports.js';
import { MAX_VOTERS, type Voter, type VoterList, type Witness } from '../wire/voter-list.js';
import { countsForQuorum, isGone, isLive, type Member, supports } from './member.js';
import type { MemberTable } from './member-table.js';
import type { Self } from './self.js';

/** A node that counts towards a majority: this node, a member, or `undefined` if the member table doesn't have it. */
export type Counted = 'self' | Member | undefined;

/** What has been counted since the members or the list last changed. */
interface Counts {
  readonly revision: number;
  readonly list: VoterList | undefined;
  readonly isMixed: boolean;
  /** By enclave. Bounded by the number of enclaves that callers ask about. */
  readonly majorities: Map<string, Majority>;
  hasVoters?: boolean;
  everybody?: readonly Counted[];
}

/**
 * Holds the voter list of this node's enclave, and answers every question about a majority. `Voters` changes the list.
 *
 * A majority is a majority of the list. The replicas in the member table count instead if this node has no list for the
 * enclave, or if the enclave is mixed, because its list then leaves nodes out.
 */
export class VoterTable {
  /** Fires after the list has changed, or has turned out not to exist. */
  readonly changes: EventQueue<void>;
  /** Emits a member that seems to know another list than this node, or `undefined` if any member may. */
  readonly doubts: EventQueue<Member | undefined>;
  readonly #self: Self;
  readonly #members: MemberTable;
  readonly #address: string;
  #list: VoterList | undefined;
  #hasSearched = false;
  #witness: Witness;
  #counts: Counts | undefined;

  constructor(log: Log, self: Self, members: MemberTable) {
    this.changes = new EventQueue(log, 'voter list');
    this.doubts = new EventQueue(log, 'doubts about the voter list');
    this.#self = self;
    this.#members = members;
    this.#address = formatHostPort(self.address);
    this.#witness = { instance: self.instance, list: undefined };
  }

  get list(): VoterList | undefined {
    return this.#list;
  }

  set(list: VoterList): void {
    this.#list = list;
    this.#witness = { instance: this.#self.instance, list: { era: list.era, number: list.number } };
    this.changes.add();
  }

  /** Whether the enclave has no list yet. False if this node merely hasn't heard of it. */
  get isUnlisted(): boolean {
    return this.#list === undefined && this.#hasSearched;
  }

  /** Called when every member that could know a list has said that it knows none. */
  foundNone(): void {
    if (this.#hasSearched) return;
    this.#hasSearched = true;
    this.changes.add();
  }

  /** This process and its list, as named in its ACKs and answers. */
  get witness(): Witness {
    return this.#witness;
  }

  /** Whether the enclave has older nodes or earlier releases, which don't count writes by the list. */
  get isMixed(): boolean {
    return this.#counted.isMixed;
  }

  /** Whether the list is full and the enclave has further nodes. */
  get isLarge(): boolean {
    return this.#list?.voters.length === MAX_VOTERS && this.everybody.length > MAX_VOTERS;
  }

  /** The replicas of this node's enclave, and the voters that died before this node started. */
  get everybody(): readonly Counted[] {
    const counts = this.#counted;
    counts.everybody ??= [
      ...this.replicasIn(this.#self.enclave),
      ...this.nodesOf(this.#list?.voters ?? []).filter((node) => node === undefined),
    ];
    return counts.everybody;
  }

  /** Whether the list says who counts in this enclave. */
  decidesFor(enclave: string): boolean {
    return enclave === this.#self.enclave && this.#list !== undefined && !this.isMixed;
  }

  /** Whether a majority of the list is up, counting nodes that have restarted since. */
  get hasVoters(): boolean {
    const counts = this.#counted;
    counts.hasVoters ??= this.#list !== undefined && holdsForMajority(this.nodesOf(this.#list.voters), isUp);
    return counts.hasVoters;
  }

  /** Returns the node that now runs in each voter's place. */
  nodesOf(voters: readonly Voter[]): readonly Counted[] {
    return voters.map((voter) => this.nodeOf(voter, voters));
  }

  /**
   * Returns the node that now runs in a voter's place. That is the node with its id. A node without a fixed id gets a
   * new id at every restart, so otherwise it is the node at the voter's address, unless that is another of the
   * `voters`.
   */
  nodeOf({ id, address }: Voter, voters: readonly Voter[]): Counted {
    if (id === this.#self.id) return 'self';
    const known = this.#members.get(id);
    const member = known?.enclave === this.#self.enclave ? known : undefined;
    if (member !== undefined && isLive(member)) return member;
    const isFree = (other: string): boolean => !voters.some((voter) => voter.id === other);
    if (address === this.#address && isFree(this.#self.id)) return 'self';
    const isThere = (other: Member): boolean => formatHostPort(other.address) === address && isFree(other.id);
    return this.#members.enclavePeers().find(isThere) ?? member;
  }

  /** Returns the nodes that decide for an enclave, including dead ones. */
  nodesIn(enclave: string): readonly Counted[] {
    return this.#list && this.decidesFor(enclave) ? this.nodesOf(this.#list.voters) : this.replicasIn(enclave);
  }

  /** Returns an enclave's replicas, including dead ones. Learners are left out, so that a migration shifts nothing. */
  replicasIn(enclave: string): readonly Counted[] {
    const isReplica = (member: Member): boolean =>
      member.enclave === enclave && countsForQuorum(member) && !isGone(member);
    const others = [...this.#members.all()].filter(isReplica);
    return enclave === this.#self.enclave && this.#members.ownCopies > 0 ? ['self', ...others] : others;
  }

  /** A large enclave also needs most of its nodes, because they may write without the voters (see `Quorums`). */
  majorityIn(enclave: string): Majority {
    const { majorities } = this.#counted;
    let majority = majorities.get(enclave);
    if (majority === undefined) {
      const lacksNodes = enclave === this.#self.enclave && this.isLarge && this.majorityOf(this.everybody) === 'lost';
      majority = lacksNodes ? 'lost' : this.majorityOf(this.nodesIn(enclave));
      majorities.set(enclave, majority);
    }
    return majority;
  }

  /** True if this node is cut off from the majority of its enclave. */
  get isMinority(): boolean {
    return this.majorityIn(this.#self.enclave) === 'lost';
  }

  majorityOf(nodes: readonly Counted[]): Majority {
    if (nodes.length === 0 || holdsForMajority(nodes, isAlive)) return 'held';
    const isExpected = (node: Counted): boolean => node === 'self' || (!!node && this.#members.isExpected(node));
    return holdsForMajority(nodes, isExpected) ? 'doubtful' : 'lost';
  }

  get #counted(): Counts {
    const { revision } = this.#members;
    if (this.#counts?.revision !== revision || this.#counts.list !== this.#list) {
      const isMixed = this.replicasIn(this.#self.enclave).some(
        (node) => typeof node === 'object' && !supports(node, 'lists'),
      );
      this.#counts = { revision, list: this.#list, isMixed, majorities: new Map() };
    }
    return this.#counts;
  }
}

/** Whether the node is running as far as this node knows. Suspects count. */
export function isUp(node: Counted): boolean {
  return node === 'self' || (node !== undefined && isLive(node));
}

/** Whether the node has answered and shows no sign of failure. */
export function isAlive(node: Counted): boolean {
  return node === 'self' || (node?.state === 'alive' && node.verified);
}
