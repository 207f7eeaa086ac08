import { formatHostPort } from '../../basics/address.js';
import { holdsForMajority, majorityOf } from '../../basics/majority.js';
import { incarnationOf, isAvailableFor, isLive, type Member, type MemberEvent, supports } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { FULL_FAN_OUT } from '../../peers/quorum.js';
import { isAlive } from '../../peers/voter-table.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { sample, type Timer } from '../../ports/ports.js';
import type { ReplicaOutcome } from '../../ports/transport.js';
import type { ReplicaClient } from '../../replication/replica-client.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import {
  compareLists,
  electorsOf,
  FIRST_LONGEST_S,
  isIn,
  longestFor,
  MAX_VOTERS,
  type VoterList,
} from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { UNUSED_MS } from '../deciding/ttl-limit.js';
import { BEGIN_ADVICE, type Blocked, blockedText } from '../memory/blocks.js';
import { CandidatePicker } from './candidate-picker.js';
import type { ListAdopter } from './list-adopter.js';
import { keepsMajorities } from './next-list.js';

/** Initial delay between reviews of the list while there is work left. */
const AGAIN_MS = 100;
/** Delay between a membership change and reviewing the voter list, since changes come in bursts. */
const SETTLED_MS = 20;
/** A voter waits this long for each voter ahead of it before changing the list, so that voters don't compete. */
const TURN_MS = 200;
/** How long a stopping voter waits for a replacement. The wait is limited because the whole cluster may be stopping. */
const LEAVE_MS = 2000;
/** Nodes that get their stop signals within this time count as stopping together. */
const TOGETHER_MS = 2000;
/** Number of members that a node without a list asks for one. */
const ASKED = 3;
/**
 * A node without a list pauses this long per member between searches. All such nodes ask the same few members, and
 * would overload them when a large cluster starts.
 */
const SEARCH_PAUSE_MS = 50;
/**
 * How long a lone node waits before making itself the only voter. If it was restarted, its former cluster will contact
 * it within this time.
 */
const ALONE_MS = 3000;
/** Minimum interval between asking random members for a later list, and maximum delay between reviews. */
const LOST_MS = 1000;
/**
 * How long a node waits for running members that don't answer, before it starts a new era, or reports ready although
 * its enclave has no list yet.
 */
const PATIENCE_MS = 10_000;

/** Member events that may require a new voter list. */
const CHANGES: ReadonlySet<MemberEvent['kind']> = new Set([
  'joined',
  'verified',
  'returned',
  'restarted',
  'moved',
  'cleared',
  'refuted',
  'evicted',
  'left',
]);

/** One node's view of its enclave's voters. */
export interface VotersReport {
  /** Identifies the list. Empty if the node knows no voters that can decide. */
  readonly list: string;
  readonly seats: number;
  /** Ids of the voters whose processes are still running. */
  readonly running: readonly string[];
  /** Whether the node is a voter and has learned enough to vote. */
  readonly canVote: boolean;
}

type ListChange = Partial<Pick<VoterList, 'voters' | 'tieBreaker' | 'longestSeconds'>>;

/**
 * Maintains the enclave's voter list. It finds the current list, creates the first one if there is none, and keeps the
 * list in step with the members. `CandidatePicker` picks the nodes, `Succession` decides each change, and `ListAdopter`
 * adopts the result.
 */
export class ListChanger {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #voters: ListAdopter;
  readonly #picker: CandidatePicker;
  readonly #isFirstRun: boolean;
  /** Monotonic time at which this node will change the list, unless another voter does so first. */
  #turnMs: number | undefined;
  /** Monotonic time since which only a new era could replace the list. */
  #shortMs: number | undefined;
  /** Monotonic time at which this node found that its enclave has no list. */
  #unlistedMs: number | undefined;
  #raising: Promise<void> | undefined;
  #timer: Timer | undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  /** Monotonic time at which this node last asked whether its list is outdated. */
  #askedMs = Number.NEGATIVE_INFINITY;
  /** Monotonic time at which a review may next search for a first list. */
  #searchMs = Number.NEGATIVE_INFINITY;
  /** Set when the list may be outdated, for example because a voter didn't answer. */
  #isDoubtful = false;
  /** Ids of the members that are being asked for their list. Bounded by the size of the enclave. */
  readonly #asking = new Set<string>();
  /** Monotonic time at which `start` was first called. */
  #startedMs: number | undefined;
  #isReviewing = false;
  /** Set if a review became due while another was running. */
  #isReviewDue = false;
  /** Number of consecutive reviews of the list that made no progress. Used for backoff. */
  #looks = 0;
  #hasWarned = false;
  #hasJoined = false;
  /** Set once this node has been able to serve calls that need a majority. */
  #hasHadMajority = false;
  #isStopped = true;

  constructor(ports: GossipPorts, peers: Peers, client: ReplicaClient, voters: ListAdopter, isFirstRun: boolean) {
    this.#isFirstRun = isFirstRun;
    this.#ports = ports;
    this.#peers = peers;
    this.#voters = voters;
    this.#picker = new CandidatePicker(ports.clock, peers, client, voters);
    peers.voters.changes.subscribe(() => {
      [this.#turnMs, this.#shortMs] = [undefined, undefined];
      this.#reviewSoon();
    });
    peers.voters.doubts.subscribe((member) => (member === undefined ? this.#doubt() : void this.#askOnce(member)));
    peers.identity.changes.subscribe(() => this.#doubt());
    peers.members.roots.changes.subscribe(() => this.#doubt());
    // A removed voter may be missing from the member table, which then reports no event.
    peers.members.removals.subscribe(() => this.#reviewSoon());
    peers.members.subscribe(({ kind, member }) => {
      if (member.enclave !== peers.self.enclave || !CHANGES.has(kind)) return;
      // The list may have changed while this node or the member was cut off.
      this.#isDoubtful ||= kind === 'returned' || (kind === 'verified' && !voters.isSettled);
      this.#reviewSoon();
    });
  }

  start(): void {
    this.#isStopped = false;
    this.#startedMs ??= this.#ports.clock.monotonicMs();
    this.#voters.start();
    void this.#voters.settled.then(() => this.#reviewSoon());
    this.#lookWithin(0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#voters.stop();
  }

  get list(): VoterList | undefined {
    return this.#voters.list;
  }

  /**
   * Whether this node has a list that can decide. If most voters of a mixed enclave have exited, the earlier releases
   * wait for their claims to expire before they elect a list.
   */
  get areThere(): boolean {
    return this.list !== undefined && !(this.#peers.voters.isMixed && this.#voters.isLost);
  }

  /**
   * Whether this node is about to become a voter for the first time, or is still learning. Until then, the cluster
   * can't afford to stop another node.
   */
  get isJoining(): boolean {
    const { members, voters } = this.#peers;
    const { list } = this;
    if (this.#hasJoined || voters.isMixed || members.ownCopies === 0) return false;
    if (list === undefined) return this.#isListDue;
    const isJoining = this.#awaitsSeatOn(list);
    this.#hasJoined = !isJoining && this.#voters.isSettled && !this.awaitsMajority;
    return isJoining && voters.hasVoters;
  }

  /** Whether this node has never been able to serve quorum calls, because most voters are missing. */
  get awaitsMajority(): boolean {
    const { list, isMixed } = this.#peers.voters;
    return !this.#hasHadMajority && !this.#hasJoined && list !== undefined && !isMixed && !this.#hasMajority;
  }

  get #hasMajority(): boolean {
    return this.#peers.voters.majorityIn(this.#peers.self.enclave) === 'held';
  }

  #awaitsSeatOn(list: VoterList): boolean {
    const { self, voters } = this.#peers;
    if (isIn(list.voters, self)) return this.#voters.isLearning;
    if (!voters.maySeat(formatHostPort(self.address))) return false;
    const taken = list.voters.filter(({ address }) => voters.maySeat(address));
    return taken.length < MAX_VOTERS || voters.nodesOf(list.voters).includes('self');
  }

  /** Whether this node is about to hear of a list, or its enclave is about to elect the first one. */
  get #isListDue(): boolean {
    const isLate = this.#ports.clock.monotonicMs() - (this.#unlistedMs ?? Number.POSITIVE_INFINITY) >= PATIENCE_MS;
    const isAlone = this.#peers.members.votingPeers().length === 0 && this.#voters.memory.leftMs === 0;
    return (this.#capable.length > 0 || isAlone) && !isLate;
  }

  /** Ids of the absent nodes that this node needs. They have the values, or may know a list if this node knows none. */
  get awaited(): readonly string[] {
    if (this.list !== undefined || this.#peers.voters.isUnlisted) return this.#voters.rightToVote.awaited;
    return this.#likelyVoters.filter(({ verified, state }) => verified && state === 'dead').map(({ id }) => id);
  }

  get report(): VotersReport {
    const { list, mayVote } = this.#voters;
    if (list === undefined || !this.areThere) return { list: '', seats: 0, running: [], canVote: false };
    const { era, number, voters } = list;
    const running = voters.filter((voter) => this.#voters.isRunning(voter)).map(({ id }) => id);
    return { list: `${era.by}-${era.losses}-${number}`, seats: voters.length, running, canVote: mayVote };
  }

  /** Whether this node is a voter whose answers count for quorum reads. */
  get mayRead(): boolean {
    return this.#voters.mayRead;
  }

  /** Set while this node waits for old claims to expire. */
  get blocked(): Blocked | undefined {
    return this.#voters.blocked;
  }

  /** See `RightToVote.lostAtMs`. */
  get lostAtMs(): number | undefined {
    return this.#voters.rightToVote.lostAtMs;
  }

  /** Call this last in a shutdown. Never rejects. */
  saveForRestart(): Promise<void> {
    return this.#voters.saveForRestart();
  }

  /** True while this node can't save its votes. */
  get cannotSave(): boolean {
    return this.#voters.memory.isFailing;
  }

  /**
   * Finds out whether the enclave has voters. If this node knows none, it asks the members, because it may have just
   * started or its list may be outdated. Never rejects.
   */
  async search(): Promise<'found' | 'none' | 'unknown'> {
    if (this.areThere) return 'found';
    const { list, hasFormerVoters } = this.#voters;
    const isSure = list === undefined ? (await this.#lookForFirst()) && hasFormerVoters : await this.#askAround();
    if (this.areThere) return 'found';
    return isSure ? 'none' : 'unknown';
  }

  /** False from the moment this node gives up a list until the new voters know that they must learn from it. */
  get mayUseList(): boolean {
    return this.#voters.mayUseList;
  }

  /**
   * After a merge, waits until every running member of the enclave has the same list, and its voters know about the
   * other cluster's. No write can then miss the other cluster's values. Returns false if `signal` aborts first.
   */
  async unite(signal: AbortSignal): Promise<boolean> {
    while (!signal.aborted) {
      const { list } = this;
      const members = this.#peers.members.votingPeers().filter((member) => supports(member, 'replicaRequests'));
      const haveAgreed = (await this.#askAt(members)).every((outcome) => agreesWith(list, outcome));
      if (haveAgreed && this.list === list && !this.#voters.hasRival) return true;
      await this.#ports.clock.sleep(AGAIN_MS, signal);
    }
    return false;
  }

  /** Raises the list's TTL limit to allow `ttlSeconds`. Resolves with whether the list then allows it. */
  async allow(ttlSeconds: number): Promise<boolean> {
    const { clock, rng } = this.#ports;
    const endMs = clock.monotonicMs() + VOTE_TIMEOUT_MS;
    const isAllowed = (): boolean => (this.list?.longestSeconds ?? 0) >= ttlSeconds;
    // Another change of the list may get in the way, so try more than once.
    while (this.list !== undefined && !isAllowed() && clock.monotonicMs() < endMs) {
      this.#raising ??= this.#change(this.list, { longestSeconds: longestFor(ttlSeconds) }).finally(() => {
        this.#raising = undefined;
      });
      await this.#raising;
      if (!isAllowed()) await clock.sleep(AGAIN_MS * rng.next());
    }
    return isAllowed();
  }

  /**
   * Answers a non-voting volunteer that tries to elect the next list. All it may get is a higher TTL limit, which any
   * client can ask for. This node raises that limit itself. Its promise binds it to nothing, and it accepts no list, so
   * the volunteer never has a majority.
   */
  async receiveWish(
    { after, ballot, next }: QuestionOf<'succeed'>,
    maxSeconds: number,
  ): Promise<ReplicaReply<'succeed'>> {
    const before = this.list;
    if (before !== undefined && compareLists(before, after) === 0 && isIn(before.voters, this.#peers.self)) {
      if (next === undefined) return { op: 'succeed', promised: ballot };
      await this.allow(Math.min(next.longestSeconds, maxSeconds));
    }
    const { list } = this;
    return { op: 'succeed', ...(list && { list }) };
  }

  /** Records which dead managers the healer has replaced. They no longer count, even without a majority. */
  replace(ids: readonly string[]): void {
    const isNew = ids.some((id) => !this.#peers.voters.replaced.includes(id));
    this.#peers.voters.replaced = ids;
    if (isNew) this.#reviewSoon();
  }

  /**
   * Before shutdown, takes this node off the voter list, unless all voters are stopping. Never rejects.
   *
   * @param spareMs how long this node can afford to wait for the other nodes' stop signals
   */
  async leave(signal: AbortSignal, spareMs: number = TOGETHER_MS): Promise<void> {
    const { clock, rng } = this.#ports;
    // Only a data directory remembers the list, and so which nodes a restart needs.
    const aloneMs = clock.monotonicMs() + (this.#voters.memory.hasFile ? Math.min(spareMs, TOGETHER_MS) : 0);
    const isLate = (): boolean => clock.monotonicMs() >= aloneMs + LEAVE_MS;
    const pause = (): Promise<void> => clock.sleep(SETTLED_MS * (1 + 2 * rng.next()), signal);
    this.#voters.isLeaving = true;
    if (this.#isConcerned && this.#capable.length > 0) await clock.sleep(AGAIN_MS, signal);
    while (!signal.aborted) {
      const { list } = this;
      if (await this.#hasHandedOn(clock.monotonicMs() < aloneMs, isLate())) {
        // A change that is under way may rely on this node.
        while (!signal.aborted && !isLate() && (await this.#isOtherChanging())) await pause();
        if (this.list === list) break;
      }
      await pause();
    }
    await this.#voters.memory.flush();
  }

  /**
   * Like `leave`, for a node that goes on running. It stays and returns false if the other voters can't do without it, or
   * if `isWanted` has turned false in the meantime.
   */
  async giveUpSeat(signal: AbortSignal, isWanted: () => boolean): Promise<boolean> {
    const { self, voters, serving } = this.#peers;
    await this.leave(signal, 0);
    const nodes = voters.nodesOf(this.list?.voters ?? []);
    const isSpare =
      !isIn(this.list?.voters ?? [], self) || holdsForMajority(nodes, (node) => node !== 'self' && isAlive(node));
    const goes = isSpare && isWanted();
    this.#voters.isLeaving = goes || serving.isDraining;
    return goes;
  }

  /**
   * Starts a new era at the operator's request, if the list has no majority or waits for old claims or voters. The
   * operator guarantees that all claims have ended and all absent voters have stopped. Returns whether it did.
   */
  beginNow(): boolean {
    const { list, memory, hasFormerVoters, isLost, isAnyWaiting, isSettled } = this.#voters;
    const { voters, members, self } = this.#peers;
    const isStuck =
      list === undefined
        ? memory.leftMs > 0 || !hasFormerVoters || (isSettled && !voters.isUnlisted && members.dead().length > 0)
        : isAnyWaiting || !voters.hasVoters || isLost || this.awaited.length > 0;
    if (!isStuck || this.#isStopped || members.isNonVoting) return false;
    memory.forget();
    const era = { losses: (list?.era.losses ?? 0) + 1, sinceMs: this.#ports.clock.clusterMs(), by: self.instance };
    const longestSeconds = list?.longestSeconds ?? FIRST_LONGEST_S;
    this.#decided({ era, number: 1, voters: this.#picker.first(list?.voters), former: [], longestSeconds });
    return true;
  }

  /** Whether this node is on the list, or was on the previous one. */
  get #isConcerned(): boolean {
    const { self, voters } = this.#peers;
    const { list } = this;
    return list !== undefined && (voters.nodesOf(list.voters).includes('self') || isIn(list.former, self));
  }

  /**
   * Tries to take this node off the list. Returns true when there is nothing left to wait for.
   *
   * @param isEarly true while the other nodes may be about to stop too. Any majority must then be able to restart
   * @param isLate true once the wait for a replacement has timed out
   */
  async #hasHandedOn(isEarly: boolean, isLate: boolean): Promise<boolean> {
    const { list, isLearning, succession } = this.#voters;
    const { voters: table } = this.#peers;
    // The first list may be decided at any moment, with this node on it.
    if (list === undefined) return isLate || !succession.isElectingFirst;
    if (!this.#isConcerned || !table.hasVoters || !this.areThere) return true;
    // The new voters may still need to learn from this node.
    if (!table.nodesOf(list.voters).includes('self')) return this.#haveLearned(list);
    return this.#whileChanging(async () => {
      const { seating, isLater } = await this.#picker.wanted(list);
      if (this.list !== list) return false;
      if (seating === undefined) return isLate || !(isLater || isLearning);
      if (isEarly && !keepsMajorities(list, seating)) return false;
      await this.#change(list, seating, true);
      return this.list === list && (isLate || (this.cannotSave && list.voters.length <= 2));
    });
  }

  /**
   * Reports this node as changing the list while `work` runs. Stopping nodes wait, because `work` may count on them.
   */
  #whileChanging<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#voters.changes++;
    return work().finally(() => this.#voters.changes--);
  }

  async #isOtherChanging(): Promise<boolean> {
    const { voters } = this.#peers;
    const others = voters.nodesOf(this.list?.voters ?? []).filter((node) => typeof node === 'object');
    const asked = others.filter((member) => isAvailableFor(member, 'scopes'));
    const outcomes = await Promise.all(asked.map((member) => this.#picker.exchange(member, TURN_MS)));
    return outcomes.some((outcome) => outcome.kind === 'ok' && outcome.answer.isChanging);
  }

  /** Whether a majority of the voters has finished learning, or all voters that answer have. */
  async #haveLearned({ voters }: VoterList): Promise<boolean> {
    const answers = await Promise.all(voters.map((voter) => this.#voters.ask(voter, this.#voters.announcement)));
    for (const answer of answers) if (answer !== undefined) this.#voters.heardFrom(answer);
    return (
      holdsForMajority(answers, (answer) => answer?.isReady === true) ||
      answers.every((answer) => answer?.isReady ?? true)
    );
  }

  #doubt(): void {
    this.#isDoubtful = true;
    this.#lookWithin(SETTLED_MS);
  }

  #reviewSoon(): void {
    this.#looks = 0;
    this.#lookWithin(SETTLED_MS);
  }

  /** Schedules a review within `ms`, unless an earlier one is already scheduled. */
  #lookWithin(ms: number): void {
    const dueMs = this.#ports.clock.monotonicMs() + ms;
    if (this.#isStopped || (this.#timer !== undefined && this.#dueMs <= dueMs)) return;
    this.#timer?.cancel();
    this.#dueMs = dueMs;
    // Round up, or a fractional delay could make the timer fire immediately in a loop.
    this.#timer = this.#ports.clock.setTimer(Math.ceil(ms), () => {
      this.#timer = undefined;
      void this.#review();
    });
  }

  /** Reviews the list, and schedules another review if there is work left. */
  async #review(): Promise<void> {
    this.#isReviewDue = this.#isReviewing;
    if (this.#isReviewing) return;
    this.#isReviewing = true;
    const askMs = this.#askIfDoubtful();
    const againMs = await this.#improve();
    this.#isReviewing = false;
    // Back off, because the problem may last a long time.
    const pauseMs = againMs === AGAIN_MS ? Math.min(LOST_MS, AGAIN_MS * 2 ** this.#looks++) : againMs;
    for (const ms of [pauseMs, askMs, this.#isReviewDue ? SETTLED_MS : undefined])
      if (ms !== undefined) this.#lookWithin(ms);
  }

  /** Returns the delay until the next review in milliseconds, or `undefined` if none is needed. */
  async #improve(): Promise<number | undefined> {
    if (!this.#voters.isSettled) return undefined;
    if (this.list === undefined) {
      const { clock } = this.#ports;
      const leftMs = this.#searchMs - clock.monotonicMs();
      if (leftMs > 0) return leftMs;
      await this.#lookForFirst();
      this.#searchMs = clock.monotonicMs() + SEARCH_PAUSE_MS * this.#capable.length;
    }
    if (this.#voters.isLeaving) return undefined;
    return this.list === undefined ? this.#begin() : this.#complete(this.list);
  }

  /** Replaces voters that are gone, and adds voters if there are too few. */
  async #complete(list: VoterList): Promise<number | undefined> {
    const { voters: table } = this.#peers;
    this.#hasHadMajority ||= this.#hasMajority && !this.#awaitsSeatOn(list);
    if (this.#peers.members.isNonVoting) return undefined;
    const alive = table.nodesOf(electorsOf(list)).filter(isAlive).length;
    const left = list.voters.length - this.#picker.writtenOff(list).length;
    if (left > 0 && alive < majorityOf(left)) return undefined;
    // If voters were written off, any node may have to start the new era.
    const rank = this.#picker.rankIn(list) ?? (table.hasVoters ? undefined : MAX_VOTERS + this.#lowerIds);
    return rank === undefined ? undefined : this.#whileChanging(() => this.#changeInTurn(list, rank));
  }

  async #changeInTurn(list: VoterList, rank: number): Promise<number | undefined> {
    const { clock } = this.#ports;
    const { ttlLimit, succession, rightToVote } = this.#voters;
    const { seating, isLater, dueMs } = await this.#picker.wanted(list);
    if (this.list !== list) return AGAIN_MS;
    const mayLower =
      rank === 0 && list.longestSeconds > FIRST_LONGEST_S && this.#peers.voters.allSupport('lowerLimits');
    const longestSeconds = ttlLimit.wanted(mayLower);
    const isUnfinished = succession.isClosed || ttlLimit.isPromised || rightToVote.hasLateVotes;
    const isCurrent = longestSeconds === list.longestSeconds && !this.#peers.voters.hasOldAddresses;
    if (seating === undefined && isCurrent && !isUnfinished) {
      this.#turnMs = undefined;
      if (isLater) return AGAIN_MS;
      if (mayLower) return UNUSED_MS / 2;
      return Number.isFinite(dueMs) ? dueMs : undefined;
    }
    this.#turnMs ??= clock.monotonicMs() + rank * TURN_MS;
    const leftMs = this.#turnMs - clock.monotonicMs();
    if (leftMs > 0) return leftMs;
    this.#turnMs = undefined;
    await this.#change(list, { longestSeconds, ...seating }, true);
    return AGAIN_MS;
  }

  /** @param mayStartEra whether to start a new era if that is the only way to replace the list */
  async #change(before: VoterList, change: ListChange, mayStartEra = false): Promise<void> {
    const { succession } = this.#voters;
    const voters = (change.voters ?? before.voters).map((voter) => this.#peers.voters.marked(voter));
    const next: VoterList = { ...before, ...change, voters, number: before.number + 1, former: before.voters };
    const writtenOff = this.#picker.writtenOff(before);
    // A sole voter needs nobody's vote, so it wouldn't notice that its saved list is outdated. Ask the members first.
    if (before.voters.length === 1 && !isIn(before.voters, this.#peers.self)) await this.#askAround();
    let election = await succession.decide(before, next, { writtenOff });
    if (election.kind === 'short' && mayStartEra && (await this.#isLastResort(before, election.isComplete))) {
      election = await succession.decide(before, next, { writtenOff, isForced: true });
    }
    if (election.kind === 'decided') return this.#decided(election.list);
    // The change may have failed because some voters never received the current list, so resend it.
    for (const node of this.#peers.voters.nodesOf(electorsOf(before)))
      if (typeof node === 'object') void this.#askOnce(node);
  }

  /** Whether every running member has had a chance to report a later list than `list`. */
  async #isLastResort(list: VoterList, haveVotersAnswered: boolean): Promise<boolean> {
    const nowMs = this.#ports.clock.monotonicMs();
    this.#shortMs ??= nowMs;
    const isLate = nowMs - this.#shortMs >= PATIENCE_MS;
    const haveAllAnswered = (await this.#askAround()) && haveVotersAnswered;
    return this.list === list && (haveAllAnswered || isLate);
  }

  /** Time until this node may create the first list, or until it should check again. */
  get #firstWaitMs(): number {
    const [{ hasFormerVoters }, { leftMs: savedWaitMs, isNew }] = [this.#voters, this.#voters.memory];
    if (savedWaitMs > 0 && !this.#hasWarned) {
      this.#hasWarned = true;
      const seconds = Math.ceil(savedWaitMs / 1000);
      this.#ports.log.warn(`${blockedText({ seconds })}; ${BEGIN_ADVICE}`, { seconds });
    }
    if (savedWaitMs > 0 || !hasFormerVoters) return Math.min(savedWaitMs || LOST_MS, LOST_MS);
    if (isNew || this.#isFirstRun || this.#peers.members.votingPeers().length > 0) return 0;
    return Math.max(0, (this.#startedMs ?? 0) + ALONE_MS - this.#ports.clock.monotonicMs());
  }

  /** Proposes the first list, unless a node with a lower id is responsible for it. */
  async #begin(): Promise<number> {
    const { self, members } = this.#peers;
    if (this.#lowerIds > 0 || members.ownCopies === 0) return AGAIN_MS;
    const waitMs = this.#firstWaitMs;
    if (waitMs > 0) return waitMs;
    const era = { losses: 0, sinceMs: this.#ports.clock.clusterMs(), by: self.instance };
    const next = { era, number: 1, voters: this.#picker.first(), former: [], longestSeconds: FIRST_LONGEST_S };
    const election = await this.#voters.succession.decide(undefined, next);
    if (election.kind === 'decided') this.#decided(election.list);
    return AGAIN_MS;
  }

  /** Number of members that could propose a list and have a lower id than this node. */
  get #lowerIds(): number {
    return this.#capable.filter((member) => member.id < this.#peers.self.id && !this.#picker.rejectsVoting(member))
      .length;
  }

  get #capable(): readonly Member[] {
    return this.#peers.members.votingPeers().filter((member) => isAvailableFor(member, 'replicaRequests'));
  }

  /** Adopts a list and announces it to the enclave. */
  #decided(list: VoterList): void {
    this.#voters.heard(list);
    const { members } = this.#peers;
    if (!members.isNonVoting)
      void this.#askAt(members.enclavePeers().filter((member) => isAvailableFor(member, 'replicaRequests')));
  }

  /** Asks a few members for a later list. Returns the delay if it is too early for that. */
  #askIfDoubtful(): number | undefined {
    if (!this.#isDoubtful || this.list === undefined) return undefined;
    const nowMs = this.#ports.clock.monotonicMs();
    const leftMs = this.#askedMs + LOST_MS - nowMs;
    if (leftMs > 0) return leftMs;
    this.#askedMs = nowMs;
    this.#isDoubtful = false;
    void this.#askAt(sample(this.#ports.rng, this.#capable, MAX_VOTERS));
    return undefined;
  }

  async #askOnce(member: Member): Promise<void> {
    if (this.#isStopped || this.#asking.has(member.id) || !isLive(member) || !supports(member, 'replicaRequests'))
      return;
    this.#asking.add(member.id);
    await this.#picker.exchange(member, VOTE_TIMEOUT_MS);
    this.#asking.delete(member.id);
  }

  /**
   * Asks the longest-running members for a list. Returns true if there can't be one, because they all answered and no
   * other member could know more.
   */
  async #lookForFirst(): Promise<boolean> {
    const isAlone = this.#capable.length === 0;
    // If another node answers at a member's address, that member may only have moved.
    const mayHaveMoved = ({ state, saidGoodbye }: Member): boolean => isAlone && state === 'left' && !saidGoodbye;
    const mayKnowMore = (member: Member): boolean =>
      member.verified ? member.state !== 'alive' : (isLive(member) && member.strikes === 0) || mayHaveMoved(member);
    const isComplete = this.#voters.isSettled && !this.#likelyVoters.some(mayKnowMore);
    const oldest = oldestOf(this.#capable, ASKED);
    const outcomes = await this.#askAt(oldest);
    const hasAsked = isComplete && outcomes.every(isAnswer);
    this.#voters.hasAsked ||= hasAsked;
    // A member that has just joined may not have heard of the list yet.
    const isStillAsking = (member: Member, at: number): boolean => {
      const outcome = outcomes[at];
      return (
        supports(member, 'lists') && !member.extension.seeking && outcome?.kind === 'ok' && !outcome.answer.isReady
      );
    };
    const isSure = hasAsked && !oldest.some(isStillAsking);
    if (!isSure) return false;
    this.#unlistedMs ??= this.#ports.clock.monotonicMs();
    this.#peers.voters.foundNone();
    return true;
  }

  /** The longest-running nodes become voters, so a list would have some of these members. */
  get #likelyVoters(): readonly Member[] {
    const { self, members } = this.#peers;
    const mayVote = (member: Member): boolean =>
      member.enclave === self.enclave &&
      supports(member, 'replicaRequests') &&
      !member.extension.seeking &&
      !member.isNonVoting;
    return oldestOf([...members.all()].filter(mayVote), MAX_VOTERS);
  }

  /** Asks up to ten members for their list, including suspects. Returns whether all of them answered. */
  async #askAround(): Promise<boolean> {
    const askable = this.#peers.members
      .votingPeers()
      .filter((member) => member.verified && supports(member, 'replicaRequests'));
    return (await this.#askAt(sample(this.#ports.rng, askable, FULL_FAN_OUT))).every(isAnswer);
  }

  #askAt(members: readonly Member[]): Promise<readonly ReplicaOutcome<'voters'>[]> {
    return Promise.all(members.map((member) => this.#picker.exchange(member, VOTE_TIMEOUT_MS)));
  }
}

/** Earlier releases return their list even if it is the same. */
function agreesWith(own: VoterList | undefined, outcome: ReplicaOutcome<'voters'>): boolean {
  if (outcome.kind !== 'ok') return isAnswer(outcome);
  const { list, hasRival } = outcome.answer;
  return !hasRival && (list === undefined || (own !== undefined && compareLists(list, own) === 0));
}

function oldestOf(members: readonly Member[], count: number): readonly Member[] {
  return members.toSorted((a, b) => incarnationOf(a) - incarnationOf(b)).slice(0, count);
}

/**
 * Whether the member answered the voter list request. A 400 counts, because it means that the release has no voting. A
 * 403 doesn't: the member just doesn't know this process yet.
 */
function isAnswer(outcome: ReplicaOutcome<'voters'>): boolean {
  return outcome.kind === 'ok' || (outcome.kind === 'rejected' && outcome.status === 400);
}
