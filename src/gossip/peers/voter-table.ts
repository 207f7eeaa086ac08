import { formatHostPort, parseHostPort } from '../../basics/address.js';
import { groupBy } from '../../basics/group-by.js';
import { holdsForMajority, type Majority, overlapOf } from '../../basics/majority.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Log } from '../../ports/ports.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';
import { electorsOf, isIn, isNamed, type Voter, type VoterList, voterOf, type Witness } from '../../wire/voter-list.js';
import {
  countsForQuorum,
  countsOnceVerified,
  isGone,
  isLive,
  isOurs,
  isStranger,
  isUpstream,
  type Member,
} from './member.js';
import type { MemberTable } from './member-table.js';
import type { Self } from './self.js';

/** A node that counts towards a majority: this node, a member, or `undefined` if the member table doesn't have it. */
export type Counted = 'self' | Member | undefined;

/** What has been counted since the members or the list last changed. */
interface Counts {
  readonly revision: number;
  readonly ownCopies: number;
  readonly list: VoterList | undefined;
  readonly isMixed: boolean;
  /** The replicas that run an upstream node, including dead ones. */
  readonly upstream: readonly Member[];
  /** By enclave. Bounded by the number of enclaves that callers ask about. */
  readonly majorities: Map<string, Majority>;
  hasVoters?: boolean;
  unverified?: readonly Counted[];
}

/**
 * Holds the voter list of this node's enclave, and answers every question about a majority. `ListAdopter` changes the
 * list.
 *
 * A majority is a majority of the list. Our replicas in the member table count instead if this node has no list for the
 * enclave. An upstream node is a replica without a vote, so it is part of no majority.
 */
export class VoterTable {
  /** Fires after the list has changed, or has turned out not to exist. */
  readonly changes: EventQueue<void>;
  /** Emits a member that seems to know another list than this node, or `undefined` if any member may. */
  readonly doubts: EventQueue<Member | undefined>;
  /** Cluster time at which this node adopted its list. The ballots of earlier lists are no higher. */
  listedMs: number = Number.POSITIVE_INFINITY;
  readonly #self: Self;
  readonly #members: MemberTable;
  #list: VoterList | undefined;
  #earlier: readonly string[] = [];
  #replaced: readonly string[] = [];
  #hasSearched = false;
  #witness: Witness;
  #counts: Counts | undefined;

  constructor(log: Log, self: Self, members: MemberTable) {
    this.changes = new EventQueue(log, 'voter list');
    this.doubts = new EventQueue(log, 'doubts about the voter list');
    this.#self = self;
    this.#members = members;
    this.#witness = { instance: self.instance, list: undefined };
  }

  get list(): VoterList | undefined {
    return this.#list;
  }

  set(list: VoterList): void {
    this.#list = list;
    this.#members.setVoters(list.voters);
    this.#witness = { instance: this.#self.instance, list: { era: list.era, number: list.number } };
    this.changes.add();
  }

  /** Ids of the dead managers that the healer has replaced. */
  get replaced(): readonly string[] {
    return this.#replaced;
  }

  set replaced(ids: readonly string[]) {
    this.#replaced = ids;
    this.#counts = undefined;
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

  /** Like `witness`, for a node of another enclave, which doesn't know the list. */
  get witnessForOutsiders(): Witness {
    const { voters = [] } = this.#list ?? {};
    return isIn(voters, this.#self) ? { ...this.#witness, listSize: voters.length } : this.#witness;
  }

  /**
   * Whether the enclave has both upstream nodes and members of 0.10.0. That release counts upstream nodes towards its
   * majorities, and needs no voters for a write, so all nodes must do the same. Delete this and its uses with 0.10.0.
   */
  get isMixed(): boolean {
    return this.#counted.isMixed;
  }

  /** The replicas of this node's enclave that run an upstream node, including dead ones. */
  get upstreamReplicas(): readonly Member[] {
    return this.#counted.upstream;
  }

  /** The number of this enclave's replicas that could vote, including dead ones and learners. */
  get electorate(): number {
    return this.#members.replicaCount() - (this.isMixed ? 0 : this.upstreamReplicas.length);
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

  /** The voters that haven't answered this process yet, including dead ones. The list proves that they are replicas. */
  get unverified(): readonly Counted[] {
    const counts = this.#counted;
    counts.unverified ??= (this.#list?.voters ?? []).flatMap((voter, _, voters) => {
      const node = this.nodeOf(voter, voters);
      const isAwaited = typeof node === 'object' && !node.verified && !isGone(node);
      return (node === undefined || isAwaited) && !this.isWrittenOff(voter) ? [node] : [];
    });
    return counts.unverified;
  }

  /** The one rule for whose copy counts towards a write: a replica that has answered this node, or is on the voter list. */
  countsCopyOf(member: Member): boolean {
    if (!countsOnceVerified(member)) return false;
    return member.verified || this.unverified.some((node) => typeof node === 'object' && node.id === member.id);
  }

  /** Returns the node that now runs in each voter's place. */
  nodesOf(voters: readonly Voter[]): readonly Counted[] {
    return voters.map((voter) => this.nodeOf(voter, voters));
  }

  /** Returns the node that now runs in a voter's place. */
  nodeOf(voter: Voter, voters: readonly Voter[]): Counted {
    const node = this.#sameNodeAs(voter, voters);
    return isUp(node) ? node : (this.replacementOf(voter, voters) ?? node);
  }

  /**
   * Returns the node that may be the voter without its data directory: it has the voter's address, a generated id and a
   * new directory. The voter may also have moved, so such a node counts only if the `voters` have no majority otherwise.
   */
  replacementOf(voter: Voter, voters: readonly Voter[]): Counted {
    const isHere = (each: Voter): boolean => isUp(this.#sameNodeAs(each, voters));
    if (!voter.isNamed || isHere(voter) || holdsForMajority(voters, isHere)) return undefined;
    if (this.isWrittenOff(voter)) return undefined;
    // A manager gets a voter's place by healing.
    const hasNewDirectory = (process: Self | Member['extension']): boolean =>
      process?.canMigrate === true && !process.isNamed && !process.returning && !process.heldSlot;
    // Voters that have had one address in turn can't share one node.
    const isInPlace = ({ id, address }: Self | Member): boolean => {
      const firstMissing = voters.find((each) => each.address === formatHostPort(address) && !isHere(each));
      return firstMissing?.id === voter.id && !voters.some((each) => each.id === id);
    };
    if (hasNewDirectory(this.#self) && isInPlace(this.#self)) return 'self';
    return this.#members.enclavePeers().find((member) => hasNewDirectory(member.extension) && isInPlace(member));
  }

  /**
   * Whether half of the voters keep data directories. Fewer could never prove anything after a restart. A named voter that
   * this node hasn't met is assumed to be set up like the others.
   */
  haveDirectories(voters: readonly Voter[]): boolean {
    const processes = this.nodesOf(voters).map((node) => (node === 'self' ? this.#self : node?.extension));
    const hasAny = [this.#self, ...processes].some((process) => process?.canMigrate);
    const keeping = voters.filter((voter, at) => voter.isNamed && (processes[at] ? processes[at].canMigrate : hasAny));
    return keeping.length >= overlapOf(voters.length);
  }

  /**
   * Returns the node with the voter's id. An unnamed node gets a new id at
   * every restart, so an unnamed voter's place goes to the unnamed node at its address, unless that is another of the
   * `voters`.
   */
  #sameNodeAs(voter: Voter, voters: readonly Voter[]): Counted {
    const { id, address } = voter;
    if (id === this.#self.id) return 'self';
    const known = this.#members.get(id);
    const member = known?.enclave === this.#self.enclave && mayBeVoter(known) ? known : undefined;
    if (member !== undefined && isLive(member)) return member;
    const isFree = (other: string): boolean => !voters.some((each) => each.id === other);
    const mayBeSelf = this.#earlier.includes(voter.instance) || !(voter.isNamed || isNamed(this.#self));
    if (mayBeSelf && address === formatHostPort(this.#self.address) && isFree(this.#self.id)) return 'self';
    if (voter.isNamed) return member;
    const isThere = (other: Member): boolean =>
      mayBeVoter(other) && !isNamed(other.extension) && formatHostPort(other.address) === address && isFree(other.id);
    return this.#members.enclavePeers().find(isThere) ?? member;
  }

  /** Whether the voter was removed, or the healer has replaced it. It then doesn't count, even without a majority. */
  isWrittenOff(voter: Pick<Voter, 'id' | 'instance' | 'incarnation'>): boolean {
    const { id } = voter;
    if (id === this.#self.id || isUp(this.#members.get(id))) return false;
    return this.#members.isRemoved(id, voter) || this.replaced.includes(id);
  }

  /**
   * Whether the node at this address may get a vote. If the voters were picked under a newer root list than this node has,
   * it must not undo that, so it only keeps the votes that they gave out. A node that still waits for its root list can't
   * tell roots from volunteers, so it adds only the nodes that its operator has named.
   */
  isEligible(address: string): boolean {
    const { roots } = this.#members;
    const hasVote = (this.#list ? electorsOf(this.#list) : []).some((voter) => voter.address === address);
    if (this.#newerRootListS !== undefined) return hasVote;
    if (roots.isAwaited) return hasVote || roots.isConfigured(address);
    const parsed = parseHostPort(address);
    return !roots.run(this.#self.enclave) || (parsed !== undefined && roots.has(parsed));
  }

  /**
   * For a node without a root list, the ids of the voters that got their votes as roots. It only helps `status`, because
   * such a node gives nobody authority.
   */
  get rootsByList(): readonly string[] {
    if (this.#members.roots.list !== undefined) return [];
    const isRoot = ({ id, rootListS }: Voter): boolean =>
      rootListS !== undefined && this.#members.get(id)?.extension?.rootListS !== undefined;
    return this.#list?.voters.filter(isRoot).map(({ id }) => id) ?? [];
  }

  /** Whether a voter has changed its address, or opened a data directory, since the list was decided. */
  get hasOldRows(): boolean {
    return this.#list?.voters.some((voter) => this.#located(voter) !== voter) ?? false;
  }

  /** Returns the voter as it is now. The incarnation keeps a node with older news from undoing that. */
  #located(voter: Voter): Voter {
    const member = this.#members.get(voter.id);
    const [node, process] = voter.id === this.#self.id ? [this.#self, this.#self] : [member, member?.extension];
    if (node === undefined || process?.instance !== voter.instance || process.incarnation <= voter.incarnation)
      return voter;
    const address = formatHostPort(node.address);
    const isSame = address === voter.address && (voter.isNamed || !isNamed(process));
    return isSame ? voter : { ...voter, ...voterOf(node, process) };
  }

  /** Returns the voter for the next list. A root's row names the root list that gives it its vote. */
  marked(former: Voter): Voter {
    const voter = this.#located(former);
    const { roots } = this.#members;
    const address = parseHostPort(voter.address);
    const rootListS = this.#newerRootListS ?? (address && roots.has(address) ? roots.list?.expiresS : undefined);
    return rootListS === undefined ? voter : { ...voter, rootListS };
  }

  /** Set if every voter was picked under a newer root list than this node's, and a running voter has such a list. */
  get #newerRootListS(): number | undefined {
    const { voters = [] } = this.#list ?? {};
    const ownS = this.#members.roots.list?.expiresS ?? 0;
    const oldestS = Math.min(...voters.map(({ rootListS = 0 }) => rootListS));
    const hasNewer = (node: Counted): boolean =>
      typeof node === 'object' && isLive(node) && (node.extension?.rootListS ?? 0) > ownS;
    return oldestS > ownS && this.nodesOf(voters).some(hasNewer) ? oldestS : undefined;
  }

  /** Names the processes that used this node's data directory before. They may have had another `--node-id`. */
  descendFrom(instances: readonly string[]): void {
    this.#earlier = instances;
  }

  /** Returns the nodes that decide for an enclave, including dead ones. */
  nodesIn(enclave: string): readonly Counted[] {
    return this.#list && this.decidesFor(enclave) ? this.nodesOf(this.#list.voters) : this.replicasIn(enclave);
  }

  /**
   * Returns the replicas that make up an enclave's majorities, including dead ones. Learners are left out, so that a
   * migration shifts nothing.
   */
  replicasIn(enclave: string): readonly Counted[] {
    const others = this.#deciding([...this.#members.all()].filter((member) => member.enclave === enclave));
    return enclave === this.#self.enclave && this.#members.ownCopies > 0 ? ['self', ...others] : others;
  }

  /** Like `replicasIn` for all enclaves in one pass, without this node. */
  replicasByEnclave(): ReadonlyMap<string, readonly Member[]> {
    const enclaves = groupBy([...this.#members.all()], ({ enclave }) => enclave);
    return new Map([...enclaves].map(([name, members]) => [name, this.#deciding(members)]));
  }

  /** Returns the replicas among one enclave's members. Upstream nodes count only if the enclave has none of ours. */
  #deciding(members: readonly Member[]): readonly Member[] {
    const replicas = members.filter(isReplica);
    const isHome = members[0]?.enclave === this.#self.enclave;
    const protocols = members.filter((member) => !isGone(member)).map(({ protocol }) => protocol);
    // See `isMixed`.
    if (protocols.includes(PREVIOUS_PROTOCOL) || (isHome && this.#self.protocol === PREVIOUS_PROTOCOL)) return replicas;
    return isHome || replicas.some(isOurs) ? replicas.filter(isOurs) : replicas;
  }

  majorityIn(enclave: string): Majority {
    const { majorities } = this.#counted;
    let majority = majorities.get(enclave);
    if (majority === undefined) {
      majority = this.majorityOf(this.nodesIn(enclave));
      majorities.set(enclave, majority);
    }
    return majority;
  }

  majorityOf(nodes: readonly Counted[]): Majority {
    if (nodes.length === 0 || holdsForMajority(nodes, isAlive)) return 'held';
    const isExpected = (node: Counted): boolean => node === 'self' || (!!node && this.#members.isExpected(node));
    return holdsForMajority(nodes, isExpected) ? 'doubtful' : 'lost';
  }

  get #counted(): Counts {
    const { revision, ownCopies } = this.#members;
    if (
      this.#counts?.revision !== revision ||
      this.#counts.ownCopies !== ownCopies ||
      this.#counts.list !== this.#list
    ) {
      const { enclave } = this.#self;
      const isMixed = this.replicasIn(enclave).some((node) => typeof node === 'object' && isUpstream(node));
      const upstream = [...this.#members.all()].filter(
        (member) => member.enclave === enclave && isReplica(member) && isUpstream(member),
      );
      this.#counts = { revision, ownCopies, list: this.#list, isMixed, upstream, majorities: new Map() };
    }
    return this.#counts;
  }
}

/** An upstream node may have taken a voter's id or address, but never takes its place. */
function mayBeVoter(member: Member): boolean {
  return isOurs(member) || isStranger(member);
}

function isReplica(member: Member): boolean {
  return countsForQuorum(member) && !isGone(member);
}

/** Whether the node is running as far as this node knows. Suspects count. */
export function isUp(node: Counted): boolean {
  return node === 'self' || (node !== undefined && isLive(node));
}

/** Whether the node has answered and shows no sign of failure. */
export function isAlive(node: Counted): boolean {
  return node === 'self' || (node?.state === 'alive' && node.verified);
}
