import { formatHostPort, type HostPort, parseHostPort, sameHostPort } from '../../basics/address.js';
import { type Assertions, assertionsOf } from '../../ports/assertions.js';
import { EventQueue } from '../../ports/event-queue.js';
import { type Clock, counters, type Metrics, type Ports } from '../../ports/ports.js';
import type { NodeInfo, Tombstone } from '../../wire/message.js';
import { isDialable } from '../../wire/node-info.js';
import { isTooOld, protocolOf } from '../../wire/protocol.js';
import type { Voter } from '../../wire/voter-list.js';
import { ownCopyCounts } from '../state/node-state.js';
import { OwnState } from '../state/own-state.js';
import { FlapDamping } from './flap-damping.js';
import { Identity } from './identity.js';
import type { JoinGate } from './join-gate.js';
import {
  countsForQuorum,
  incarnationOf,
  isGone,
  isLive,
  isOurs,
  isUpstream,
  longestGone,
  type Member,
  type MemberEvent,
  type MemberEventKind,
  memberInfo,
  verifiedByEnclave,
} from './member.js';
import { OtherClusters } from './other-clusters.js';
import { type RootList, Roots } from './roots.js';
import { isForeign, type Self } from './self.js';
import { bars, Tombstones } from './tombstones.js';
import { TooOldNodes } from './too-old-nodes.js';
import {
  accused,
  addressOf,
  answered,
  arrives,
  compareIncarnations,
  departed,
  type Evidence,
  goesBack,
  introduced,
  isFromBeforeGoodbye,
  isSameProcess,
  type MemberChange,
  markedDead,
  mentioned,
  newMember,
  probeFailed,
  protested,
  REMOVED,
  REPLACED,
  RESTORED,
  refuted,
  renewed,
  spokeUp,
  verification,
  vouched,
} from './transitions.js';
import { isUpstreamTransient } from './upstream-transients.js';

/** Maximum number of nodes in the table, including dead and departed members. */
export const MAX_MEMBERS = 10_000;

/** How long a dead or departed member is remembered. */
export const DEAD_MEMORY_MS: number = 24 * 60 * 60 * 1000;

type MutableMember = { -readonly [Field in keyof Member]: Member[Field] };

/**
 * Stores every node that this node knows. The rules for state changes are in `transitions.ts`; the table applies them
 * and notifies subscribers.
 *
 * When the table reaches `MAX_MEMBERS`, it drops the unverified member that died or left first. A node that introduces
 * itself may also replace a member known only from other nodes' reports. Verified members are never dropped, even if
 * dead, so that a flood of such reports can't shrink the quorum.
 */
export class MemberTable {
  readonly tombstones: Tombstones;
  readonly roots: Roots;
  readonly otherClusters: OtherClusters;
  readonly tooOld: TooOldNodes;
  /** `undefined` if nodes of this cluster can join without a token. */
  readonly gate: JoinGate | undefined;
  readonly #clock: Clock;
  readonly #assertions: Assertions;
  readonly #self: Self;
  readonly #identity: Identity;
  readonly #state: OwnState;
  readonly #members = new Map<string, MutableMember>();
  /** Ids of the suspects that are overdue. An id is deleted when its member stops being a suspect. */
  readonly #overdue = new Set<string>();
  readonly #events: EventQueue<MemberEvent>;
  readonly #counters;
  readonly #damping: FlapDamping;
  #live: readonly Member[] | undefined;
  #dead: readonly Member[] | undefined;
  #enclavePeers: readonly Member[] | undefined;
  #verified: ReadonlyMap<string, number> | undefined;
  /**
   * Set when the table had no room for a node reported by a peer. Avoids searching for room again until the table
   * changes.
   */
  #isCrowded = false;
  #arrivals = 0;
  #revision = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'log' | 'metrics' | 'assertions'>,
    self: Self,
    gate?: JoinGate,
    identity: Identity = new Identity(ports.log, self),
    roots: Roots = new Roots(ports.log, self),
    state: OwnState = new OwnState(ports.log),
  ) {
    this.#state = state;
    this.roots = roots;
    this.#identity = identity;
    this.#clock = ports.clock;
    this.#assertions = assertionsOf(ports);
    this.#events = new EventQueue(ports.log, 'members');
    this.#self = self;
    this.gate = gate;
    this.otherClusters = new OtherClusters(ports.log, self);
    this.tooOld = new TooOldNodes(ports);
    this.tombstones = new Tombstones(ports);
    this.#damping = new FlapDamping(ports.clock);
    this.#counters = counters(ports.metrics, {
      repram_peer_joins_total: 'Nodes that joined or rejoined.',
      repram_peer_evictions_total: 'Members evicted.',
      repram_members_refused_total: 'Nodes rejected because the member table was full.',
      repram_members_barred_total: 'Reports about removed nodes that were ignored.',
    });
    registerGauges(ports.metrics, this);
    this.reportRole();
  }

  /** Calls `listener` for every change, after the call that made the change has returned. */
  subscribe(listener: (event: MemberEvent) => void): void {
    this.#events.subscribe(listener);
  }

  get(id: string): Member | undefined {
    return this.#members.get(id);
  }

  /**
   * A member's state overrides its tombstone, which stays after the node has rejoined as a new process.
   *
   * @param process if given, a tombstone counts only if it bars this process
   */
  isRemoved(id: string, process?: Pick<Voter, 'instance' | 'incarnation'>): boolean {
    const member = this.get(id);
    if (member !== undefined) return member.state === 'removed';
    const tombstone = this.tombstones.get(id);
    return tombstone !== undefined && bars(tombstone, process);
  }

  /** Returns all members, including dead and departed ones. */
  all(): Iterable<Member> {
    return this.#members.values();
  }

  /** Returns the alive and suspect members. The array is shared, so don't modify it. */
  live(): readonly Member[] {
    this.#live ??= [...this.#members.values()].filter(isLive);
    return this.#live;
  }

  /** Returns the dead members that the cluster misses. That excludes upstream transients. */
  dead(): readonly Member[] {
    this.#dead ??= [...this.#members.values()].filter((each) => each.state === 'dead' && !isUpstreamTransient(each));
    return this.#dead;
  }

  /** Whether a dead member may have values of this enclave that it could pass on. */
  get hasDeadReplica(): boolean {
    const isReplica = (member: Member): boolean => member.enclave === this.#self.enclave && countsForQuorum(member);
    return this.dead().some((member) => isReplica(member) && isOurs(member));
  }

  /** Returns the live members of this node's enclave. The array is shared, so don't modify it. */
  enclavePeers(): readonly Member[] {
    this.#enclavePeers ??= this.live().filter((member) => member.enclave === this.#self.enclave);
    return this.#enclavePeers;
  }

  /** Returns the live members of this node's enclave, except for non-voting volunteers. */
  votingPeers(): readonly Member[] {
    return this.enclavePeers().filter(({ isNonVoting }) => !isNonVoting);
  }

  /** Returns the live members whose reports about `member` count. */
  witnessesOf(member: Member): readonly Member[] {
    return member.isRoot && this.roots.includesSelf ? this.live().filter(({ isRoot }) => isRoot) : this.live();
  }

  /** Whether this node is a volunteer in an enclave that the roots run. */
  get isNonVoting(): boolean {
    return this.#state.now.isNonVoting;
  }

  setRootList(list: RootList): void {
    this.roots.setList(list);
    this.#reviewRoots();
  }

  /** Called when the voter list has changed. */
  setVoters(voters: readonly Voter[]): void {
    this.roots.setVoters(voters);
    this.#reviewRoots();
  }

  /** Called when this node has a new address. */
  selfMoved(): void {
    this.roots.selfMoved();
    this.#reviewRoots();
    this.#invalidate();
  }

  /** Call this when `Self.learner` has changed. */
  reportRole(): void {
    const isLearner = this.#self.learner === true;
    this.#state.apply({ kind: 'role', isLearner, isNonVoting: this.roots.isNonVoting(this.#self) });
  }

  /** Deletes the members that are dead or have left. A node that was attached knows nothing current about them. */
  forgetAbsent(): void {
    for (const { id, state } of this.#members.values())
      if (state === 'dead' || state === 'left') this.#members.delete(id);
    this.#reviewRoots();
    this.#invalidate();
  }

  /** If the id belongs to a root, returns that root's address. It does so even if the root is down. */
  rootAddressOf(id: string): HostPort | undefined {
    const voter = this.roots.isOpen ? this.roots.voterWithId(id) : undefined;
    const own = this.#members.get(id)?.address;
    if (own !== undefined && this.roots.guards(own)) return own;
    const listed = voter && parseHostPort(voter.address);
    return listed && this.roots.guards(listed) ? listed : undefined;
  }

  /**
   * If only the node at a certain address may use this id, returns that address. Every node guards the roots' ids. A
   * root also guards the id of each running volunteer that can send passes.
   */
  guardedAddressOf(id: string): HostPort | undefined {
    return this.rootAddressOf(id) ?? this.#guardedVolunteer(id)?.address;
  }

  #guardedVolunteer(id: string): Member | undefined {
    const member = this.roots.includesSelf ? this.#members.get(id) : undefined;
    // If only helpers reach the volunteer, it may have moved, and can't prove its id at the old address.
    if (member === undefined || isUpstream(member) || member.isVouchedFor) return undefined;
    // Another node's suspicion may come from probing a false address.
    const isRunning = member.state === 'alive' || (member.state === 'suspect' && member.strikes === 0);
    return isRunning && !this.roots.guards(member.address) ? member : undefined;
  }

  /** Whether a node uses a root's id at an address that isn't a root's. */
  hasRootsId(info: NodeInfo): boolean {
    return this.rootAddressOf(info.id) !== undefined && !this.roots.guards(addressOf(info));
  }

  /** The number of replicas in this node's enclave, apart from this node. */
  get otherReplicas(): number {
    return this.replicaCount() - Number(!this.isNonVoting);
  }

  /**
   * Returns the enclave size used to calculate the quorum. This counts verified members, even dead ones, and this node
   * if it is in the enclave. The count drops when a member leaves or is removed, but not when it is evicted. Otherwise
   * an isolated node could form a quorum by itself.
   */
  replicaCount(enclave: string = this.#self.enclave): number {
    this.#verified ??= verifiedByEnclave(this.#members.values());
    return (this.#verified.get(enclave) ?? 0) + Number(enclave === this.#self.enclave && !this.isNonVoting);
  }

  /** Whether the member is alive, or a suspect that isn't overdue yet. */
  isExpected(member: Member): boolean {
    return isLive(member) && !this.#overdue.has(member.id);
  }

  /** Rises with every change that can affect a majority, so that callers can cache what they have counted. */
  get revision(): number {
    return this.#revision;
  }

  /** 1 if this node's own copy counts towards a quorum, or else 0 (see `countsForQuorum`). */
  get ownCopies(): 0 | 1 {
    return ownCopyCounts(this.#state.now) ? 1 : 0;
  }

  /**
   * Whether the node needs a join token to become a member. Known members don't, even if they are dead or have left.
   * Removed nodes always do, even at a seed address.
   */
  needsToken(info: NodeInfo): boolean {
    if (this.gate === undefined) return false;
    return this.isShutOut(info.id) || (!this.#members.has(info.id) && !this.gate.isExempt(addressOf(info)));
  }

  /** Whether an operator removed the node and it can only return with a join token. */
  isShutOut(id: string): boolean {
    if (this.gate === undefined || this.tombstones.get(id)?.isAutomatic) return false;
    const state = this.#members.get(id)?.state;
    return state === undefined ? this.tombstones.get(id) !== undefined : state === 'removed';
  }

  /** Whether to trust what a node reports about other nodes. If join tokens are required, only members are trusted. */
  believes(id: string): boolean {
    if (this.gate === undefined) return true;
    const teller = this.#members.get(id);
    return teller !== undefined && !isGone(teller);
  }

  /** Whether the node must be rejected because it has a different cluster identity, or none yet. */
  hasOtherIdentity(info: NodeInfo): boolean {
    return this.#identity.excludes(info, this.#members.get(info.id));
  }

  /**
   * Rejects a node of a release that this one doesn't mix with, and returns true if it did. A member that now runs such
   * a release counts as having left. So does one that only an upstream node had described.
   */
  refusesAsTooOld(info: NodeInfo, evidence: Evidence): boolean {
    if (!isTooOld(protocolOf(info.extension))) return false;
    if (evidence === 'direct') this.#dropReplaced(info);
    this.tooOld.note(info.id, formatHostPort(addressOf(info)));
    return true;
  }

  /**
   * Like `learn`, but skips the token check. Use it for a node that presented a valid join token, or that this node
   * contacted itself.
   */
  admit(info: NodeInfo): boolean {
    return this.#take(info, 'direct', true);
  }

  /**
   * Adds or updates a member from a node's description. An earlier incarnation changes nothing.
   *
   * @returns whether the node is accepted: it is dialable, belongs to this cluster, doesn't have this node's id or
   * address, and fits in the table. A root rejects a report that a guarded volunteer has changed
   */
  learn(info: NodeInfo, evidence: Evidence): boolean {
    return this.#take(info, evidence, evidence === 'hearsay');
  }

  /**
   * Moves a volunteer to the address that another root has sent, even if that lowers its incarnation. A root that has
   * just started knows no ids to guard, so a liar may have described that volunteer first.
   *
   * @param info a description that `learn` has accepted
   */
  correctAddress(info: NodeInfo): void {
    const known = this.#members.get(info.id);
    if (known === undefined || known.isRoot || sameHostPort(addressOf(info), known.address)) return;
    if (known.state !== 'removed') this.#renew(known, this.#withoutAuthority(info), 'hearsay');
  }

  #take(told: NodeInfo, evidence: Evidence, isLetIn: boolean): boolean {
    const info = this.#withoutAuthority(told);
    if (!isDialable(info) || this.hasRootsId(info)) return false;
    if (isForeign(this.#self, info.extension)) return this.#keepOut(info);
    if (info.id === this.#self.id || sameHostPort(addressOf(info), this.#self.address)) return false;
    if (this.refusesAsTooOld(info, evidence) || this.hasOtherIdentity(info)) return false;
    if (this.tombstones.bars(info)) {
      this.#counters.repram_members_barred_total.inc();
      return false;
    }
    if (!isLetIn && this.needsToken(info)) {
      this.gate?.refused();
      return false;
    }
    this.#identity.seen(info.extension?.identity, this.#mayLead(info));
    const known = this.#members.get(info.id);
    if (known === undefined) return this.#add(info, evidence);
    return this.#update(known, info, evidence);
  }

  /** A root's manager group has only roots, because a volunteer could otherwise take a root's slot. */
  #withoutAuthority(info: NodeInfo): NodeInfo {
    if (info.extension?.heldSlot === undefined || !this.roots.includesSelf || this.roots.trusts(addressOf(info)))
      return info;
    const { heldSlot: _, ...extension } = info.extension;
    return { ...info, extension };
  }

  /** A volunteer's cluster identity counts only if it may vote, and this node has none yet. */
  #mayLead(info: NodeInfo): boolean {
    const node = { address: addressOf(info), enclave: info.enclave };
    return this.roots.trusts(node.address) || (this.#identity.id === '' && this.roots.decides(node));
  }

  #update(known: MutableMember, info: NodeInfo, evidence: Evidence): boolean {
    // A root gets its id back from a volunteer, whatever incarnation that volunteer has announced.
    const isReclaimed = !known.isRoot && this.roots.has(addressOf(info)) && !isSameProcess(info, known);
    const age = compareIncarnations(info, known);
    if (!isReclaimed && (age === 'earlier' || isFromBeforeGoodbye(info, known))) return true;
    const isReportedChange = age === 'later' && evidence === 'hearsay';
    if (!isReclaimed && isReportedChange && this.#guardedVolunteer(known.id)) {
      // Ask the volunteer itself. Even a root's report may be a lie that it believed just after its start.
      this.#emit({ kind: 'mentioned', member: known });
      return false;
    }
    if (isReclaimed || age === 'later') this.#renew(known, info, evidence);
    else if (evidence === 'direct') this.#applyAndVerify(known, introduced(known, info, this.#clock.monotonicMs()));
    else this.#mention(known, info);
    return true;
  }

  /** Records that the member sent a message to this node. */
  heard(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || isGone(member)) return;
    member.heardMs = this.#clock.monotonicMs();
    if (member.state === 'alive' && member.introduced) return;
    if (member.state === 'dead') this.#applyAndVerify(member, { fields: { introduced: true }, kind: 'spoke' });
    else if (!member.introduced) this.#applyAndVerify(member, { fields: { introduced: true } });
    else this.#apply(member, spokeUp(member));
  }

  /** Records that a request to the member's current address was answered. Resets the count of failed probes. */
  answered(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || isGone(member)) return;
    member.signOfLifeMs = this.#clock.monotonicMs();
    const isInGoodStanding = member.state === 'alive' && member.verified && member.strikes === 0;
    if (isInGoodStanding && member.reachable && !member.isVouchedFor) return;
    this.#applyAndVerify(member, answered(member));
  }

  /** Records that the member answered an indirect probe. */
  vouched(id: string): void {
    const member = this.#members.get(id);
    if (member === undefined || !isLive(member)) return;
    member.signOfLifeMs = this.#clock.monotonicMs();
    this.#apply(member, vouched(member));
  }

  /**
   * Records a failed probe and returns the resulting event, if any. `certain` means the connection was refused or
   * reset. Three such failures in a row evict the member.
   */
  probeFailed(id: string, certain: boolean): MemberEventKind | undefined {
    const member = this.#members.get(id);
    return member && this.#apply(member, probeFailed(member, certain, this.#clock.monotonicMs()));
  }

  /**
   * Records another node's report that the member is unresponsive, and returns the resulting event, if any. A report
   * alone can only make the member a suspect.
   */
  accuse(id: string): MemberEventKind | undefined {
    const member = this.#members.get(id);
    return member && this.#apply(member, accused(member));
  }

  /** Stops counting a suspect towards a majority until the suspicion is cleared. */
  markOverdue(id: string): void {
    const member = this.#members.get(id);
    if (member?.state !== 'suspect' || !member.verified || this.#overdue.has(id)) return;
    this.#overdue.add(id);
    this.#emit({ kind: 'overdue', member, previous: { ...member } });
  }

  /** Marks a suspect as dead. The evidence must include a failed probe by this node. */
  markDead(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#apply(member, markedDead(member));
  }

  /**
   * Applies the removal of a node. Until the tombstone expires, it blocks the removed process, and any process whose
   * incarnation isn't higher. Returns true if the tombstone is new to this node.
   */
  remove(tombstone: Tombstone): boolean {
    const isNew = this.tombstones.set(tombstone) === 'new';
    // The node may be a voter that isn't in the table.
    if (isNew) this.#changed();
    const member = this.#members.get(tombstone.id);
    if (member === undefined || member.state === 'removed') return isNew;
    if (isNew && this.tombstones.bars(memberInfo(member))) this.#apply(member, REMOVED);
    return isNew;
  }

  /** Undoes a removal. The member counts as dead until it answers. Returns false if the removal was already undone. */
  restore(tombstone: Tombstone): boolean {
    if (!this.tombstones.lift(tombstone)) return false;
    this.#changed();
    const member = this.#members.get(tombstone.id);
    if (member?.state === 'removed' && !this.tombstones.bars(memberInfo(member))) this.#apply(member, RESTORED);
    return true;
  }

  /**
   * Records that the member left permanently. `incarnation` defaults to the known one. Only a later incarnation, or an
   * upstream node with the same id, can rejoin.
   */
  leave(id: string, incarnation = 0): void {
    const member = this.#members.get(id);
    if (member !== undefined && !isGone(member)) this.#apply(member, departed(member, incarnation));
  }

  /**
   * Records that another node has taken over the member's address. If that is wrong, the member can rejoin by
   * introducing itself.
   */
  replaced(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined && !isGone(member)) this.#apply(member, REPLACED);
  }

  /** Reports that the member accepts requests but sends no messages of its own. */
  mute(id: string): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#emit({ kind: 'mute', member });
  }

  /** Deletes expired tombstones, and members that have been dead or gone for `DEAD_MEMORY_MS`. */
  forgetDead(): void {
    this.tombstones.expire();
    this.#damping.prune();
    const horizonMs = this.#clock.monotonicMs() - DEAD_MEMORY_MS;
    for (const member of this.#members.values()) {
      if (isLive(member) || member.sinceMs > horizonMs) continue;
      this.#members.delete(member.id);
      if (member.isRoot) this.#reviewRoots();
      this.#invalidate();
    }
  }

  /** Rejects a node from another cluster. If it is a member whose cluster name has changed, it is marked as left. */
  #keepOut(info: NodeInfo): false {
    this.#dropReplaced(info);
    this.otherClusters.keptOut(info);
    return false;
  }

  /** If a rejected node has a member's id and address, that member is gone. */
  #dropReplaced(info: NodeInfo): void {
    const known = this.#members.get(info.id);
    const isMember = known !== undefined && sameHostPort(addressOf(info), known.address);
    if (isMember && compareIncarnations(info, known) !== 'earlier') this.replaced(info.id);
  }

  #add(info: NodeInfo, evidence: Evidence): boolean {
    if (!this.#assertions.holds(info.id !== this.#self.id, 'a node is not its own member')) return false;
    if (this.#members.size >= MAX_MEMBERS && !this.#makeRoom(evidence) && !this.roots.has(addressOf(info))) {
      this.#counters.repram_members_refused_total.inc();
      return false;
    }
    const member: MutableMember = newMember(info, evidence, this.#clock.monotonicMs(), ++this.#arrivals);
    this.#capProtocol(member);
    this.#members.set(member.id, member);
    this.#classify(member);
    this.#invalidate();
    this.#emit({ kind: 'joined', member });
    return true;
  }

  #mention(known: MutableMember, info: NodeInfo): void {
    this.#apply(known, mentioned(known, info));
    if (known.state === 'dead') this.#emit({ kind: 'mentioned', member: known });
  }

  /** Handles a later incarnation: either the same process refuted a suspicion, or a new process replaced it. */
  #renew(known: MutableMember, info: NodeInfo, evidence: Evidence): void {
    const ofSameProcess = known.state === 'dead' ? protested : refuted;
    const verdictOf = isSameProcess(info, known) ? ofSameProcess : renewed;
    this.#applyAndVerify(known, verdictOf(known, info, evidence, this.#clock.monotonicMs()));
  }

  #applyAndVerify(member: MutableMember, change: MemberChange | undefined): void {
    this.#apply(member, change);
    const verdict = verification(member);
    if (verdict?.kind === 'returned' && !this.#damping.admits(member.id, member.sinceMs)) return;
    this.#apply(member, verdict);
  }

  /**
   * Frees a table entry by dropping the unverified member that died or left first. If there is none, a node that
   * contacted this node directly may replace a member known only from other nodes' reports.
   */
  #makeRoom(evidence: Evidence): boolean {
    if (this.#isCrowded && evidence === 'hearsay') return false;
    const unverified = [...this.#members.values()].filter((member) => !member.verified);
    const gone = longestGone(unverified);
    this.#isCrowded = gone === undefined;
    const unheard = evidence === 'direct' ? unverified.find((member) => !member.introduced) : undefined;
    const displaced = gone ?? unheard;
    return displaced !== undefined && this.#members.delete(displaced.id);
  }

  /** Applies the changes in `verdict` to the member. Returns the kind of event emitted, if any. */
  #apply(member: MutableMember, verdict: MemberChange | undefined): MemberEventKind | undefined {
    if (verdict === undefined) return undefined;
    const isAllowed = this.#assertions.holds(!goesBack(member, verdict), 'the incarnation of a process never falls');
    return isAllowed ? this.#change(member, verdict) : undefined;
  }

  #change(member: MutableMember, { fields, kind }: MemberChange): MemberEventKind | undefined {
    const previous = kind && { ...member };
    const entersState = fields.state !== undefined && fields.state !== member.state;
    const { verified, enclave, protocol, inbound, address, reachable } = member;
    const incarnation = incarnationOf(member);
    const wasGone = isGone(member);
    const wasVoter = countsForQuorum(member);
    Object.assign(member, fields);
    this.#capProtocol(member);
    if (entersState) {
      member.sinceMs = this.#clock.monotonicMs();
      this.#overdue.delete(member.id);
    }
    if (wasGone && !isGone(member)) member.memberSinceMs = member.sinceMs;
    // Every message updates a member, so invalidate the cached lists only if a field they depend on has changed.
    const isOfOtherKind =
      countsForQuorum(member) !== wasVoter ||
      member.protocol !== protocol ||
      member.inbound !== inbound ||
      member.verified !== verified;
    const hasMoved = member.enclave !== enclave || member.address !== address;
    if (entersState || isOfOtherKind || hasMoved) {
      this.#classify(member);
      this.#invalidate();
    }
    // A member raises its incarnation whenever it changes its description.
    if (incarnationOf(member) !== incarnation || member.reachable !== reachable) this.#changed();
    if (kind === undefined || previous === undefined) return undefined;
    if (arrives(kind, previous, member)) member.arrival = ++this.#arrivals;
    this.#emit({ kind, member, previous });
    return kind;
  }

  /** Two nodes use only the features that both have. */
  #capProtocol(member: MutableMember): void {
    member.protocol = Math.min(member.protocol, this.#self.protocol);
  }

  /** Marks a new or changed member as a root or a volunteer. Roots affect who else may vote. */
  #classify(member: MutableMember): void {
    if (this.roots.list === undefined) return;
    if (member.isRoot || this.roots.has(member.address)) this.#reviewRoots();
    else member.isNonVoting = this.roots.isNonVoting(member);
  }

  #reviewRoots(): void {
    if (this.roots.list === undefined) return;
    this.roots.review([...this.#members.values()]);
    this.reportRole();
    for (const member of this.#members.values()) {
      member.isRoot = this.roots.has(member.address);
      member.isNonVoting = this.roots.isNonVoting(member);
      if (member.isNonVoting && this.hasRootsId(memberInfo(member))) this.#forgetImpostor(member);
    }
    this.#invalidate();
  }

  /** A volunteer has taken a root's id before this node knew the voter list. It must not stand in for that voter. */
  #forgetImpostor(member: MutableMember): void {
    this.#members.delete(member.id);
    const previous = { ...member };
    this.#emit({ kind: 'left', member: Object.assign(member, REPLACED.fields), previous });
  }

  #invalidate(): void {
    this.#live = undefined;
    this.#dead = undefined;
    this.#enclavePeers = undefined;
    this.#changed();
    this.#verified = undefined;
    this.#isCrowded = false;
  }

  #changed(): void {
    this.#revision++;
    this.#state.reconcilers.wake();
  }

  #emit(event: MemberEvent): void {
    this.#changed();
    if (event.kind === 'joined' || event.kind === 'returned') {
      this.#counters.repram_peer_joins_total.inc();
      this.otherClusters.joined(event.member.extension?.cluster);
    }
    if (event.kind === 'verified') this.tooOld.forget(event.member.id, formatHostPort(event.member.address));
    if (event.kind === 'evicted') this.#counters.repram_peer_evictions_total.inc();
    this.#events.add({ ...event, member: { ...event.member } });
  }
}

function registerGauges(metrics: Metrics, members: MemberTable): void {
  const suspects = (): number => members.live().filter(({ state }) => state === 'suspect').length;
  const basis = 'Nodes in the enclave that the quorum is calculated from, including this node.';
  metrics.gauge('repram_peers_active', 'Members that are alive or suspect.', () => members.live().length);
  metrics.gauge('repram_peers_suspect', 'Members that are suspected to have failed.', suspects);
  metrics.gauge('repram_quorum_basis', basis, () => members.replicaCount());
  metrics.gauge(
    'repram_peers_dead',
    'Evicted members that are still in the member table.',
    () => members.dead().length,
  );
}
