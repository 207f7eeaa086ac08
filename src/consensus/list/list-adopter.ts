import { formatHostPort } from '../../basics/address.js';
import { dropOldest } from '../../basics/bounded.js';
import { holdsForMajority } from '../../basics/majority.js';
import type { Version } from '../../basics/version.js';
import type { Formation } from '../../gossip/formation/formation.js';
import { isGone, isLive } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { type Counted, isUp } from '../../gossip/peers/voter-table.js';
import { isSettled } from '../../gossip/state/formation-states.js';
import { mayVote, whyNoFirstCopy } from '../../gossip/state/node-state.js';
import { assertionsOf } from '../../ports/assertions.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { ReplicaClient } from '../../replication/replica-client.js';
import type { QuestionOf, ReplicaAnswer, ReplicaReply, ReplicaRequest } from '../../wire/requests.js';
import {
  type Cover,
  compareEras,
  compareLists,
  electorsOf,
  haveNodeInCommon,
  isIn,
  isNamed,
  MAX_VOTERS,
  type Origin,
  type Testimony,
  type Voter,
  type VoterList,
  voterOf,
} from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { Acceptor } from '../deciding/acceptor.js';
import { TtlLimit } from '../deciding/ttl-limit.js';
import type { VotersView } from '../deciding/voter-links.js';
import { DecisionCopier, pageOfBlocks, type Source } from '../learning/decision-copier.js';
import type { Known } from '../learning/progress.js';
import { RightToVote } from '../learning/right-to-vote.js';
import { TWO_LISTS_WARNING } from '../learning/rivals.js';
import type { Blocked, KeyHash } from '../memory/blocks.js';
import type { ClaimsMemory, FormerVoter } from '../memory/claims-memory.js';
import type { Registers } from '../memory/registers.js';
import { type ElectorView, Succession } from './succession.js';

/** Delay before telling the voters about a rival list again. */
const AGAIN = { baseMs: 50, capMs: 1000 } as const;

/**
 * A node that has lost its vote waits this long before it takes another node's. In a partial partition, the voters
 * disagree on who is dead, and would otherwise swap the same votes without a pause.
 */
const DROPPED_MS = 10_000;

/**
 * Adopts the voter lists that this node hears of, and says whether it may vote. `Acceptor` casts the votes.
 *
 * 1. A majority of all replicas decides the first list, and a majority of each list decides the next (`Succession`).
 * 2. A voter that has accepted a successor stops voting and answering quorum reads under the old list.
 * 3. A voter is a process. A new voter learns past decisions and values before it votes (`RightToVote`).
 * 4. If two lists meet, the voters of the winning list learn from the other list's voters.
 *
 * `ListChanger` initiates the changes, and `VoterTable` holds the current list.
 */
export class ListAdopter implements VotersView, ElectorView {
  /** Set when this node is about to stop, so that it doesn't become a voter. */
  isLeaving = false;
  isStopped = false;
  /** Whether the members that this node knows have answered its request for a list. */
  hasAsked = false;
  /** Number of changes of the list that this node is preparing or proposing. */
  changes = 0;
  readonly acceptor: Acceptor;
  readonly ttlLimit: TtlLimit;
  readonly succession: Succession;
  readonly rightToVote: RightToVote;
  readonly memory: ClaimsMemory;
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #registers: Registers;
  readonly #purges: Source['purges'];
  readonly #formation: Pick<Formation, 'isSameAsBefore'>;
  /** Monotonic time at which this process last gave up a list that it was on. */
  #listedMs = Number.NEGATIVE_INFINITY;
  /** Instances that other nodes report as permanently gone. Holds only current and previous voters. */
  readonly #gone = new Set<string>();
  /** The instances of the current voters that are stopping. */
  readonly #stopping = new Set<string>();
  /**
   * Monotonic time until which each voter is waiting for old claims to expire, by instance. Holds only current voters.
   */
  readonly #waits = new Map<string, number>();
  /** Number of lists that this node has given up, and that the current voters haven't been told about yet. */
  #rivals = 0;
  /** See `Testimony.hasMerged`. */
  #hasMerged = false;
  /** Counts the unproven lists that this process has adopted. */
  #unprovenLists = 0;
  /** The voters of the list that this node gave up last. */
  #rivalVoters: readonly Voter[] = [];
  /** The voters that have left this node's list for a later era, by instance, oldest first. Bounded by `MAX_VOTERS`. */
  readonly #laterEras = new Map<string, VoterList['era']>();

  constructor(
    ports: ClusterPorts,
    peers: Peers,
    client: ReplicaClient,
    registers: Registers,
    memory: ClaimsMemory,
    formation: Pick<Formation, 'isSameAsBefore'>,
    repair: Source,
    hashOf: KeyHash,
  ) {
    this.#formation = formation;
    this.#ports = ports;
    this.#peers = peers;
    this.#client = client;
    this.#registers = registers;
    this.#purges = repair.purges;
    this.memory = memory;
    this.succession = new Succession(ports, peers, client, memory, this);
    const copier = new DecisionCopier(ports, peers, client, registers, memory, repair);
    this.rightToVote = new RightToVote(ports, peers, copier, memory, (voter) => this.isGoneForGood(voter), hashOf);
    this.ttlLimit = new TtlLimit(ports.clock, peers.voterTable, registers.table, this.rightToVote);
    this.rightToVote.rivals.onClaims = (blockedSeconds) => this.ttlLimit.coverRival(blockedSeconds);
    this.acceptor = new Acceptor(ports.clock, peers, registers, memory, this);
    ports.metrics.gauge(
      'repram_voters',
      'Number of nodes on the voter list, or 0 if none is known.',
      () => this.list?.voters.length ?? 0,
    );
    ports.metrics.gauge(
      'repram_claims_blocked_seconds',
      'Time until old claims have expired and this node grants claims again.',
      () => (this.blocked?.keys === undefined ? (this.blocked?.seconds ?? 0) : 0),
    );
    ports.metrics.gauge(
      'repram_claims_blocked_keys',
      'Single keys that are blocked until their old claims expire.',
      () => this.blocked?.keys ?? 0,
    );
    this.#restore();
    peers.identity.changes.subscribe(() => this.#restore());
  }

  get list(): VoterList | undefined {
    return this.#peers.voterTable.list;
  }

  /**
   * False after this node gives up a rival list, until it has told the current voters. Until then, they could miss that
   * list's decisions.
   */
  get mayUseList(): boolean {
    return this.#rivals === 0;
  }

  /** `undefined` until this node has saved its era, and has reported its previous list. */
  get testimony(): Testimony | undefined {
    const { testimony } = this.memory;
    return testimony && this.mayUseList ? { ...testimony, hasMerged: this.#hasMerged } : undefined;
  }

  /** Like `!mayUseList`, but also true if most voters of the old list are missing. They may still use that list. */
  get hasRival(): boolean {
    const isMissing = (node: Counted): boolean => typeof node === 'object' && !isLive(node) && !isGone(node);
    return !this.mayUseList || holdsForMajority(this.#peers.voterTable.nodesOf(this.#rivalVoters), isMissing);
  }

  /**
   * Whether this node has a list that can decide. If most voters of a mixed enclave have exited, its quorum reads
   * don't wait for the next list, because they ask the replicas.
   */
  get areThere(): boolean {
    return this.list !== undefined && !(this.#peers.voterTable.isMixed && this.isLost);
  }

  /** Whether this node has found its cluster. Until then, it proposes no list. */
  get isSettled(): boolean {
    return isSettled(this.#peers.state.now.cluster);
  }

  get isLearning(): boolean {
    return this.rightToVote.isLearning;
  }

  get waitMs(): number {
    return this.rightToVote.waitMs;
  }

  /** Set while this node waits for old claims to expire. */
  get blocked(): Blocked | undefined {
    const [{ list }, { leftMs }] = [this, this.memory];
    if (list === undefined) return leftMs > 0 ? { seconds: Math.ceil(leftMs / 1000) } : undefined;
    return this.rightToVote.blocked;
  }

  /** Whether this node votes, and whether its answer counts for a quorum read. */
  get mayRead(): boolean {
    return mayVote(this.#peers.state.now, this.succession.isClosed);
  }

  /** Set if `mayRead` is true. */
  get cover(): Cover | undefined {
    return this.mayRead ? this.rightToVote.cover : undefined;
  }

  get lapses(): number {
    return this.#purges.lapses;
  }

  /** Like `mayRead`, but false while all keys are blocked. */
  get mayGrant(): boolean {
    return this.rightToVote.isComplete && !this.succession.isClosed;
  }

  get mayBegin(): boolean {
    const { isUnlisted, whyUnfounded } = this.#peers.voterTable;
    return isUnlisted && whyUnfounded === undefined && this.memory.leftMs === 0 && this.hasFormerVoters;
  }

  /** Whether so many voters' processes have exited that the others aren't a majority. */
  get isLost(): boolean {
    const { list } = this;
    return list !== undefined && !holdsForMajority(list.voters, (voter) => !this.isGoneForGood(voter));
  }

  /** Whether the voter's process has exited, left the cluster or was written off. */
  isGoneForGood({ id, instance, incarnation, address }: Voter): boolean {
    const { self, members } = this.#peers;
    if (instance === self.instance) return false;
    const member = members.get(id);
    const known = member?.extension;
    // A voter has exited if this node has its id. The same goes for its address, unless this node has met the voter,
    // which has then moved. Don't compare incarnations, because the old one may be higher if the clock was ahead.
    if (id === self.id || (address === this.#address && known?.instance !== instance)) return true;
    if (this.#peers.voterTable.isWrittenOff({ id, instance, incarnation })) return true;
    const isReplaced = known !== undefined && known.instance !== instance;
    if (isReplaced) return known.incarnation > incarnation || this.#gone.has(instance);
    return member !== undefined && (isLive(member) || isGone(member)) ? isGone(member) : this.#gone.has(instance);
  }

  /**
   * Current and previous voters that are permanently gone. This is sent to other nodes, because nodes that started
   * later never knew them.
   */
  get gone(): readonly string[] {
    const { voters = [], former = [] } = this.list ?? {};
    return [...voters, ...former].filter((voter) => this.isGoneForGood(voter)).map(({ instance }) => instance);
  }

  #heardGone(instances: readonly string[]): void {
    const { voters = [], former = [] } = this.list ?? {};
    const news = instances.filter(
      (instance) => !this.#gone.has(instance) && isIn([...voters, ...former], { instance }),
    );
    for (const instance of news) this.#gone.add(instance);
    if (news.length > 0) this.doubted();
  }

  /**
   * Whether this node can see a majority of the voters that it knew before it restarted. If so, the missing voters are
   * too few to decide anything on their own.
   */
  get hasFormerVoters(): boolean {
    const { self, members } = this.#peers;
    const former = this.memory.formerVoters;
    const met = members.live().filter(({ verified }) => verified);
    const isHere = (voter: FormerVoter): boolean =>
      voter.id === self.id ||
      met.some(
        ({ id, address, extension }) =>
          id === voter.id || (!isNamed(extension) && formatHostPort(address) === voter.address),
      );
    return former.length === 0 || holdsForMajority(former, isHere);
  }

  /** Saves exactly which keys may still be held, so that the others are free at once after a restart. Never rejects. */
  saveForRestart(): Promise<void> {
    return this.memory.keepOnly(this.#registers.table.current(), [...this.gone, ...this.#stopping]);
  }

  /** Whether a conditional write could get a higher version than this plain write without having seen it. */
  mayOvertake(key: string, version: Version): boolean {
    return version.ms <= this.rightToVote.votingSinceMs || this.#registers.mayOvertake(key, version);
  }

  /** Adopts a decided list, if it supersedes the current one. */
  heard(list: VoterList): void {
    // The saved list may be later. It applies as soon as this node knows that it is in the same cluster as before.
    if (this.memory.hasFormerList && this.#peers.identity.id === '') return;
    this.#restore();
    const before = this.list;
    if (before !== undefined && !this.#supersedes(list, before)) return;
    const isOtherEra = before !== undefined && compareEras(before.era, list.era) !== 0;
    if (!this.#setList(list)) return;
    // If the era was started to replace this node's list, its voters already wait as long as they have to.
    const isReplacement = isOtherEra && list.era.losses > before.era.losses && haveNodeInCommon(list, before);
    const isBegun = isReplacement && list.former.length === 0;
    if (isBegun) this.memory.forget();
    if (isOtherEra) this.#hasMerged = !isReplacement && !this.isLearning;
    this.rightToVote.follow(list, isOtherEra && !isReplacement);
    if (!isOtherEra) return;
    if (!isBegun && this.#strengthOf(before, () => true) === 2 && this.#registers.table.size > 0)
      this.#ports.log.warn(TWO_LISTS_WARNING);
    void this.#handOver({ ...before, unproven: this.#doubtAbout(before, list) });
  }

  /**
   * Wiped nodes that start first elect a list of their own. If this node gives up its earlier list for that one, it must
   * pass on that the missing voters may have granted locks.
   */
  #doubtAbout(before: VoterList, list: VoterList): Origin | undefined {
    const [table, electors] = [this.#peers.voterTable, electorsOf(before)];
    const isNewer = list.era.losses === 0 && compareLists(list, before) < 0;
    if (!isNewer || !this.memory.hasFile || this.#peers.members.isNonVoting || !table.haveDirectories(electors))
      return undefined;
    // These voters pass on their locks and blocks when the lists merge.
    const remembers = (voter: Voter): boolean => this.isRunning(voter) || this.memory.isOwn(voter);
    if (before.unproven === undefined && holdsForMajority(before.voters, remembers)) return undefined;
    return { era: before.era, number: before.number, hasReplaced: true };
  }

  #setList(list: VoterList): boolean {
    const { era, number = 0, voters: before = [] } = this.list ?? {};
    const isLater = era === undefined || compareEras(era, list.era) !== 0 || list.number > number;
    if (!assertionsOf(this.#ports).holds(isLater, 'the voter list never goes back within an era')) return false;
    if (isIn(before, this.#peers.self)) this.#listedMs = this.#ports.clock.monotonicMs();
    this.#peers.voterTable.set(list);
    this.#peers.voterTable.listedMs = this.#ports.clock.version('').ms;
    // The message that brought the list also advanced the clock to the old list's last ballots. Advance it once more,
    // so that the new list's ballots are higher.
    this.#ports.clock.version('', { ms: this.#ports.clock.clusterMs() + 1, logical: 0 });
    if (list.unproven !== undefined) this.#unprovenLists++;
    this.#registers.listChanged(list.longestSeconds);
    this.ttlLimit.listChanged();
    this.#waits.clear();
    this.#stopping.clear();
    for (const instance of this.#gone) {
      if (!isIn([...list.voters, ...list.former], { instance })) this.#gone.delete(instance);
    }
    logList(this.#ports.log, before, list);
    return true;
  }

  /** What this node tells another node about the list. */
  get announcement(): QuestionOf<'voters'> {
    const { list, gone } = this;
    return { op: 'voters', gone, ...(list && { list }), ...this.#ownState };
  }

  /** Processes another node's announcement, or its reply to one. */
  heardFrom(news: Omit<QuestionOf<'voters'>, 'op'> & { readonly instance?: string; readonly isLeaving?: true }): void {
    const { list, gone, waitMs = 0, instance = '', isLeaving, cover } = news;
    if (list !== undefined) {
      this.#noteEra(instance, list);
      this.heard(list);
    }
    this.#heardGone(gone);
    if (!isIn(this.list?.voters ?? [], { instance })) return;
    this.#waits.set(instance, this.#ports.clock.monotonicMs() + waitMs);
    if (isLeaving) this.#stopping.add(instance);
    if (cover === 'lacking') this.rightToVote.standBy();
  }

  #noteEra(instance: string, { era }: VoterList): void {
    const own = this.list;
    const hasLeft = own !== undefined && isIn(own.voters, { instance }) && compareEras(era, own.era) > 0;
    if (this.#laterEras.delete(instance) || hasLeft) this.#laterEras.set(instance, era);
    dropOldest(this.#laterEras, MAX_VOTERS);
  }

  /** Whether a voter is waiting for old claims to expire. */
  get isAnyWaiting(): boolean {
    const nowMs = this.#ports.clock.monotonicMs();
    return this.rightToVote.blocked !== undefined || [...this.#waits.values()].some((untilMs) => untilMs > nowMs);
  }

  doubted(): void {
    this.#peers.voterTable.doubts.add(undefined);
  }

  /** May be called again after `stop`. */
  start(): void {
    this.isStopped = false;
    this.isLeaving = false;
    this.memory.start();
    this.rightToVote.start();
  }

  stop(): void {
    this.isStopped = true;
    this.#registers.table.stop();
    this.memory.stop();
    this.rightToVote.stop();
  }

  receiveVote(request: ReplicaRequest<'vote'>): ReplicaReply<'vote'> | Promise<ReplicaReply<'vote'>> {
    return this.acceptor.receive(request);
  }

  /** Handles another node's announcement of, or request for, the voter list. */
  receiveList(question: QuestionOf<'voters'> & { readonly instance?: string }): ReplicaReply<'voters'> {
    const { list, rival } = question;
    this.heardFrom(question);
    if (rival !== undefined) this.rightToVote.merge(rival, question.instance);
    const known = this.list;
    const isKnown = known === undefined || (list !== undefined && compareLists(known, list) === 0);
    const testimony = isKnown && known?.unproven ? this.testimony : undefined;
    return {
      op: 'voters',
      ...(testimony && { testimony }),
      isReady: known === undefined ? this.hasAsked : (list === undefined || isKnown) && this.#isReady(known),
      gone: this.gone,
      ...(!isKnown && { list: known }),
      ...(this.isLeaving && { isLeaving: true }),
      ...((this.changes > 0 || this.succession.isClosed) && { isChanging: true }),
      ...(this.hasRival && { hasRival: true }),
      ...this.#ownState,
    };
  }

  receiveSuccession(question: QuestionOf<'succeed'>): Promise<ReplicaReply<'succeed'>> {
    // Review the list later, in case the proposer dies before finishing the change.
    if (question.next || question.longestSeconds) this.#ports.clock.setTimer(VOTE_TIMEOUT_MS, () => this.doubted());
    return this.succession.receive(question);
  }

  /**
   * Returns past decisions to a new voter. This node adopts `list` first, which stops it from voting under the previous
   * list. The returned records are therefore complete, apart from those that expire within `waitMs`.
   */
  receiveLearner({ list, position, isMerge, fromHash }: ReplicaRequest<'learn'>): ReplicaReply<'learn'> {
    this.heard(list);
    // This node may have votes for values that have been deleted since.
    if (this.#peers.state.now.isBehind) return { op: 'learn' };
    const { rightToVote } = this;
    const history: Known | undefined = isMerge
      ? { blocks: rightToVote.rivalBlocks, cover: 'share' }
      : rightToVote.historyFor(list);
    if (history === undefined || this.list === undefined || compareLists(this.list, list) < 0) return { op: 'learn' };
    const { blocks, scope, cover } = history;
    const reply = { op: 'learn', ...(scope && { scope }) } as const;
    const nowMs = this.#ports.clock.monotonicMs();
    if (fromHash !== undefined) return { ...reply, ...pageOfBlocks(blocks, fromHash, nowMs) };
    const waitMs = Math.ceil(blocks.endMs - nowMs);
    return {
      ...reply,
      page: this.#registers.table.page(position),
      ...(rightToVote.rivalBlocks.endMs <= nowMs && { isIntact: true }),
      ...(waitMs > 0 && { waitMs }),
      ...(cover && { cover }),
    };
  }

  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  async ask<Op extends 'vote' | 'voters'>(
    voter: Voter,
    question: QuestionOf<Op>,
    timeoutMs: number = VOTE_TIMEOUT_MS,
  ): Promise<ReplicaAnswer<Op> | undefined> {
    const member = this.#peers.members.get(voter.id);
    if (member === undefined || !this.isRunning(voter)) return undefined;
    const outcome = await this.#client.ask<Op>(member, question, timeoutMs);
    return outcome.kind === 'ok' && outcome.answer.instance === voter.instance ? outcome.answer : undefined;
  }

  /** Whether the voter's own process is this one, or a live member. */
  isRunning({ id, instance }: Voter): boolean {
    const member = this.#peers.members.get(id);
    return instance === this.#peers.self.instance || (member?.extension?.instance === instance && isLive(member));
  }

  /** This node's address, in the format of `Voter.address`. */
  get #address(): string {
    return formatHostPort(this.#peers.self.address);
  }

  get #ownState(): { readonly waitMs?: number; readonly cover?: Cover } {
    const { longestWaitMs: waitMs, cover } = this.rightToVote;
    return { ...(waitMs > 0 && { waitMs }), ...(cover && { cover }) };
  }

  /**
   * A voter is ready once it has finished learning. A node that restarted in a voter's place can replace that voter at
   * once, because its ACKs don't count until then. Any other node first copies the enclave's values, so that it has
   * little left to learn.
   */
  #isReady({ voters }: VoterList): boolean {
    if (isIn(voters, this.#peers.self)) return !this.isLearning;
    if (this.isLeaving) return false;
    const hasValues = whyNoFirstCopy(this.#peers.state.now) === undefined;
    const own = voters[this.#peers.voterTable.nodesOf(voters).indexOf('self')];
    if (own === undefined && this.#missesMost(voters)) return false;
    if (own === undefined && voters.length === MAX_VOTERS) {
      const hasRested = this.#ports.clock.monotonicMs() - this.#listedMs >= DROPPED_MS;
      return hasValues && hasRested && this.memory.checkDisk();
    }
    // At another address, a node that is still starting may turn out to be a second node with the voter's id.
    return hasValues || (own !== undefined && (this.isSettled || own.address === this.#address));
  }

  /** Whether this node can't reach most of the voters that still count. It then couldn't use a vote. */
  #missesMost(voters: readonly Voter[]): boolean {
    const table = this.#peers.voterTable;
    const nodes = table.nodesOf(voters.filter((voter) => !table.isWrittenOff(voter)));
    return holdsForMajority(nodes, (node) => typeof node === 'object' && !node.verified && !node.saidGoodbye);
  }

  /** Resumes with the saved list, once it is clear that this node is in the same cluster and enclave as before. */
  #restore(): void {
    if (this.list !== undefined || !this.#formation.isSameAsBefore) return;
    const { list, promised, instances = [], gone = [] } = this.memory.restore();
    this.#peers.voterTable.descendFrom(instances);
    this.succession.restore(promised);
    if (list === undefined) return;
    this.#peers.voterTable.set(list);
    this.#peers.voterTable.listedMs = this.#ports.clock.version('').ms;
    this.#heardGone(gone);
    this.rightToVote.restore(list);
  }

  /**
   * Normally the later list wins. But lists that have no node in common may come from two clusters, and one of them may
   * have no majority here. That list must not take over, unless most voters have left the other one. No two lists may
   * supersede each other, or this node would switch between them forever.
   */
  #supersedes(list: VoterList, own: VoterList): boolean {
    const isLater = compareLists(list, own) > 0;
    const isRelated = haveNodeInCommon(list, own) || haveNodeInCommon(own, list);
    // A non-voting volunteer follows the roots, also if they have all forgotten its list and started anew.
    const isContinued = isRelated && !this.#peers.members.isNonVoting;
    if (isContinued || compareEras(list.era, own.era) === 0) return isLater;
    if (isLater && holdsForMajority(own.voters, (voter) => !this.#mayKeep(voter, own))) return true;
    // A voter that has given up a list for a later one doesn't count towards its majority. That includes this node.
    const isSelf = (voter: Voter): boolean => this.#peers.voterTable.nodeOf(voter, list.voters) === 'self';
    const strength = this.#strengthOf(list, (voter) => this.#mayKeep(voter, list) && (isLater || !isSelf(voter)));
    const ownStrength = this.#strengthOf(own, (voter) => this.#mayKeep(voter, own));
    if (strength > ownStrength || (strength === ownStrength && strength > 0 && isLater)) return true;
    // This node may simply not have met those voters yet.
    if (isLater) this.doubted();
    return false;
  }

  #mayKeep({ instance }: Voter, { era }: VoterList): boolean {
    return compareEras(this.#laterEras.get(instance) ?? era, era) <= 0;
  }

  /** Returns 2 if most of a list's voters are running, 1 if they are up again after a restart, and otherwise 0. */
  #strengthOf({ voters }: VoterList, counts: (voter: Voter) => boolean): number {
    if (holdsForMajority(voters, (voter) => counts(voter) && this.isRunning(voter))) return 2;
    return holdsForMajority(voters, (voter) => counts(voter) && isUp(this.#peers.voterTable.nodeOf(voter, voters)))
      ? 1
      : 0;
  }

  /**
   * Tells a majority of the current voters to learn from the running voters of the list that this node has given up.
   */
  async #handOver(before: VoterList): Promise<void> {
    this.#rivals++;
    this.#rivalVoters = before.voters;
    const unprovenLists = this.#unprovenLists;
    for (let attempts = 0; !this.isStopped; attempts++) {
      const voters = this.#runningIn(before);
      const isTold = voters.length === 0 || (await this.#tellOfRival({ ...before, voters, former: [] }));
      // A voter that restarts forgets a doubt, unless its list has it.
      if (isTold && (this.#unprovenLists > unprovenLists || !this.rightToVote.mustMark(before.unproven))) break;
      await this.#ports.clock.sleep(ceilingMs(attempts, AGAIN));
    }
    this.#rivals--;
  }

  /** Returns the processes that now run in the places of a list's current and previous voters. */
  #runningIn({ voters, former, unproven }: VoterList): readonly Voter[] {
    const { self, voterTable: table } = this.#peers;
    // A doubt must be reported even if none of them runs.
    const own: readonly Counted[] = unproven ? ['self'] : [];
    return [...new Set([...table.nodesOf(voters), ...table.nodesOf(former), ...own])].flatMap((node) => {
      if (node === 'self') return [voterOf(self, self)];
      return node?.extension !== undefined && isLive(node) ? [voterOf(node, node.extension)] : [];
    });
  }

  async #tellOfRival(rival: VoterList): Promise<boolean> {
    const { list } = this;
    if (list === undefined) return true;
    const question = { ...this.announcement, rival };
    const tell = async (voter: Voter): Promise<boolean> => {
      const isSelf = voter.instance === this.#peers.self.instance;
      const reply = isSelf ? this.receiveList(question) : await this.ask(voter, question);
      if (reply?.list !== undefined) this.heard(reply.list);
      return reply !== undefined && compareLists(reply.list ?? list, list) === 0;
    };
    return holdsForMajority(await Promise.all(list.voters.map(tell)), (isTold) => isTold);
  }
}

/** A new list often has the same voters, for example because it only changes the TTL limit. */
function logList(log: ClusterPorts['log'], before: readonly Voter[], { number, voters }: VoterList): void {
  const idsOf = (some: readonly Voter[]): string => some.map(({ id }) => id).join(', ');
  const fields = { number, voters: idsOf(voters) };
  const added = voters.filter((voter) => !isIn(before, voter));
  const isSame = voters.length === before.length && added.every(({ id }) => before.some((voter) => voter.id === id));
  if (!isSame) log.info('voter list changed', fields);
  else if (added.length > 0) log.info('restarted voters have rejoined', { ...fields, restarted: idsOf(added) });
  else log.debug('voter list renewed with the same voters', fields);
}
