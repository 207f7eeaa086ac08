import {
  countsForQuorum,
  isAvailableFor,
  isGone,
  isLive,
  type Member,
  type MemberEvent,
  supports,
} from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { sample, type Timer } from '../ports/ports.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import { FULL_FAN_OUT } from '../replication/quorum.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import type { QuestionOf } from '../replication/requests.js';
import { VOTE_TIMEOUT_MS } from './polls.js';
import {
  areEnough,
  FIRST_LONGEST_S,
  isIn,
  longestFor,
  MAX_SEATS,
  majorityOf,
  type Voter,
  type VoterList,
  voterOf,
  votersFor,
} from './voter-list.js';
import type { Voters } from './voters.js';

/** Initial delay between reviews of the list while there is work left. */
const AGAIN_MS = 100;
/** Delay between a membership change and reviewing the voter list, since changes come in bursts. */
const SETTLED_MS = 20;
/** A voter waits this long for each voter ahead of it before changing the list, so that voters don't compete. */
const TURN_MS = 200;
/** How long a stopping voter waits for a replacement. The wait is limited because the whole cluster may be stopping. */
const LEAVE_MS = 2000;
/** Number of random members to ask for the list, or to announce it to. */
const ASKED = 3;
/**
 * Normally the node with the lowest id starts a new era. This is the probability that another node tries too, each time
 * it reviews the list.
 */
const LATER_SHARE = 0.1;
/**
 * How long a lone node waits before making itself the only voter. If it was restarted, its former cluster will contact
 * it within this time.
 */
const ALONE_MS = 3000;
/** Interval for asking members for a list while there is no usable one. */
const LOST_MS = 1000;
/** During a long wait, the interval between requests for a voter list grows to at most this multiple of `LOST_MS`. */
const MOST_PAUSES = 5;

const NOBODY: readonly Member[] = [];

/** Member events that may require a new voter list. */
const CHANGES: ReadonlySet<MemberEvent['kind']> = new Set([
  'joined',
  'verified',
  'returned',
  'restarted',
  'evicted',
  'left',
  'removed',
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

/**
 * Maintains the enclave's voter list. It finds the current list, creates the first one if there is none, and replaces
 * voters that are gone. `VoterChoice` picks the nodes, `Succession` decides each change, and `Voters` holds the result.
 */
export class VoterKeeper {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #voters: Voters;
  readonly #choice: VoterChoice;
  /** Monotonic time at which this node learned that a majority of the voters is permanently gone. */
  #lostMs: number | undefined;
  /** Monotonic time at which this node will change the list, unless another voter does so first. */
  #turnMs: number | undefined;
  #raising: Promise<void> | undefined;
  #timer: Timer | undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  /** Monotonic time at which this node last asked whether its list is outdated. */
  #askedMs = Number.NEGATIVE_INFINITY;
  /** Set when the list may be outdated, for example because a voter didn't answer. */
  #isDoubtful = false;
  /** Monotonic time at which `start` was first called. */
  #startedMs: number | undefined;
  #isReviewing = false;
  /** Number of consecutive reviews of the list that made no progress. Used for backoff. */
  #looks = 0;
  #isWaiting = false;
  #isStopped = true;

  constructor(ports: GossipPorts, peers: Peers, client: ReplicaClient, voters: Voters) {
    this.#ports = ports;
    this.#peers = peers;
    this.#client = client;
    this.#voters = voters;
    this.#choice = new VoterChoice(peers, client, voters);
    voters.onDoubt = (withinMs) => {
      this.#isDoubtful = true;
      this.#lookWithin(Math.max(SETTLED_MS, withinMs));
    };
    peers.members.subscribe(({ kind, member }) => {
      if (member.enclave !== peers.self.enclave || !CHANGES.has(kind)) return;
      this.#looks = 0;
      this.#lookWithin(SETTLED_MS);
    });
  }

  start(): void {
    this.#isStopped = false;
    this.#startedMs ??= this.#ports.clock.monotonicMs();
    this.#voters.start();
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

  /** Whether this node has a voter list and believes that a majority of it still exists. */
  get areThere(): boolean {
    return this.#voters.list !== undefined && !this.#voters.isLost;
  }

  /**
   * The voters that must acknowledge a plain write in addition to its quorum. Normally there are none. While a small
   * enclave has too few voters, a quorum might not include any voter, so the write waits for every voter. Earlier
   * releases are skipped because they send no remarks.
   */
  get awaited(): readonly Member[] {
    const { members } = this.#peers;
    const { list, hasAsked } = this.#voters;
    const replicas = members.replicaCount();
    const isShort = list === undefined ? !hasAsked : list.voters.length < votersFor(replicas);
    if (!isShort || replicas > MAX_SEATS) return NOBODY;
    const mayVote = (member: Member): boolean =>
      supports(member, 'remarks') && (list === undefined || isIn(list.voters, member.extension));
    return members.enclavePeers().filter((member) => isAvailableFor(member, 'replicaRequests') && mayVote(member));
  }

  get report(): VotersReport {
    const { list, mayVote } = this.#voters;
    if (list === undefined || !this.areThere) return { list: '', seats: 0, running: [], canVote: false };
    const { era, number, voters } = list;
    const running = voters.filter((voter) => this.#choice.isHere(voter)).map(({ id }) => id);
    return { list: `${era.by}-${era.losses}-${number}`, seats: voters.length, running, canVote: mayVote };
  }

  /** True while this node can't save its votes. */
  get cannotSave(): boolean {
    return this.#voters.cannotSave;
  }

  /**
   * Finds out whether the enclave has voters. If this node knows none, it asks the members, because it may have just
   * started or its list may be outdated. Never rejects.
   */
  async search(): Promise<'found' | 'none' | 'unknown'> {
    if (this.areThere) return 'found';
    const askable = this.#peers.members
      .enclavePeers()
      .filter((member) => member.verified && supports(member, 'replicaRequests'));
    const outcomes = await this.#askForListAt(sample(this.#ports.rng, askable, FULL_FAN_OUT));
    if (this.areThere) return 'found';
    const { list, isSettled, hasFormerVoters } = this.#voters;
    const mayBeElsewhere = !isSettled || (list === undefined && !hasFormerVoters);
    return mayBeElsewhere || !outcomes.every(isAnswer) ? 'unknown' : 'none';
  }

  /** Raises the list's TTL limit to allow `ttlSeconds`. Resolves with whether the list then allows it. */
  async allow(ttlSeconds: number): Promise<boolean> {
    const { list } = this.#voters;
    if (list === undefined) return false;
    this.#raising ??= this.#change(list, { longestSeconds: longestFor(ttlSeconds) }).finally(() => {
      this.#raising = undefined;
    });
    await this.#raising;
    return (this.#voters.list?.longestSeconds ?? 0) >= ttlSeconds;
  }

  /** Before shutdown, replaces this node on the voter list with another node, if one is available. Never rejects. */
  async leave(signal: AbortSignal): Promise<void> {
    this.#voters.isLeaving = true;
    const { clock } = this.#ports;
    const endMs = clock.monotonicMs() + LEAVE_MS;
    while (!signal.aborted && !(await this.#hasHandedOn(clock.monotonicMs() >= endMs))) {
      await clock.sleep(SETTLED_MS, signal);
    }
  }

  /**
   * Tries to replace this node as a voter. Returns true when there is nothing left to wait for.
   *
   * @param isLate true once the wait for a replacement has timed out
   */
  async #hasHandedOn(isLate: boolean): Promise<boolean> {
    const { list, isLost } = this.#voters;
    if (list === undefined || isLost) return true;
    // The new voters may still need to learn from this node, so wait until they can vote.
    if (!isIn(list.voters, this.#peers.self)) return this.#canVote(list);
    const { voters, isLater } = await this.#choice.wanted(list);
    if (voters === undefined) return !isLater || isLate;
    if (!(await this.#voters.mayHandOver(list))) return true;
    await this.#change(list, { voters });
    return false;
  }

  async #canVote(list: VoterList): Promise<boolean> {
    const { era, number, voters } = list;
    const canVote = async (voter: Voter): Promise<boolean> =>
      (await this.#voters.ask(voter, { op: 'vote', era, number, steps: [] }))?.results !== undefined;
    return areEnough(voters.map(canVote), majorityOf(voters.length));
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
    if (this.#isReviewing) return;
    this.#isReviewing = true;
    const list = this.#voters.list;
    const againMs = await this.#improve();
    this.#isReviewing = false;
    if (this.#voters.list !== list) this.#looks = 0;
    // Back off, because the problem may last a long time.
    const pauseMs = againMs === AGAIN_MS ? Math.min(LOST_MS, AGAIN_MS * 2 ** this.#looks++) : againMs;
    if (pauseMs !== undefined) this.#lookWithin(pauseMs);
  }

  /** Returns the delay until the next review in milliseconds, or `undefined` if none is needed. */
  async #improve(): Promise<number | undefined> {
    if (!this.#voters.isSettled) return AGAIN_MS;
    if (this.#voters.list === undefined) await this.#askForList();
    const list = this.#voters.list;
    if (list === undefined) return this.#begin(0);
    return this.#voters.isLost ? this.#beginAnew(list) : this.#complete(list);
  }

  /** Replaces voters that are gone, and adds voters if there are too few. */
  async #complete(list: VoterList): Promise<number | undefined> {
    this.#lostMs = undefined;
    const rank = this.#choice.rankIn(list);
    if (rank === undefined) return this.#isDoubtful ? this.#askAnew() : undefined;
    const { voters, isLater } = await this.#choice.wanted(list);
    if (voters === undefined && !this.#voters.succession.isClosed) return isLater ? AGAIN_MS : undefined;
    if (!(await this.#voters.mayHandOver(list))) return AGAIN_MS;
    if (rank > 0 && this.#turnMs === undefined) {
      this.#turnMs = this.#ports.clock.monotonicMs() + rank * TURN_MS;
    }
    if (this.#voters.list === list && this.#ports.clock.monotonicMs() >= (this.#turnMs ?? 0)) {
      this.#turnMs = undefined;
      await this.#change(list, voters ? { voters } : {});
    }
    return AGAIN_MS;
  }

  /**
   * Asks the members for a newer list, because all voters in this one may have been replaced. Any write that finds no
   * majority triggers this.
   */
  async #askAnew(): Promise<number | undefined> {
    const nowMs = this.#ports.clock.monotonicMs();
    const leftMs = this.#askedMs + LOST_MS - nowMs;
    if (leftMs > 0) return leftMs;
    this.#askedMs = nowMs;
    this.#isDoubtful = false;
    await this.#askForList();
    return undefined;
  }

  async #change(before: VoterList, change: Partial<Pick<VoterList, 'voters' | 'longestSeconds'>>): Promise<void> {
    const next: VoterList = { ...before, ...change, number: before.number + 1, former: before.voters };
    const decided = await this.#voters.succession.decide(before, next);
    // The change may have failed because some voters never received the current list, so resend it.
    if (decided === undefined) this.#tell(before);
    else this.#decided(decided);
  }

  /**
   * Stops waiting for lost voters, at the operator's request. The operator guarantees that all claims have ended and
   * all absent voters have stopped. Returns whether this node was waiting.
   */
  beginNow(): boolean {
    const { list, isWaiting } = this.#voters;
    const absent = (list?.voters ?? []).filter((voter) => !this.#choice.isHere(voter));
    if (list !== undefined && list.voters.length - absent.length < majorityOf(list.voters.length))
      this.#voters.heardGone(absent.map(({ instance }) => instance));
    if (!this.#voters.isLost && !isWaiting) return false;
    this.#lostMs = Number.NEGATIVE_INFINITY;
    this.#voters.forgetFormer();
    this.#lookWithin(0);
    return true;
  }

  /** Time until this node may create the first list, or until it should check again. */
  get #firstWaitMs(): number {
    const { waitsMs, hasFormerVoters, isNew } = this.#voters;
    if (waitsMs > 0) this.#tellOfWait(waitsMs);
    if (waitsMs > 0 || !hasFormerVoters) return Math.min(waitsMs || LOST_MS, LOST_MS);
    if (isNew || this.#peers.members.enclavePeers().length > 0) return 0;
    return Math.max(0, (this.#startedMs ?? 0) + ALONE_MS - this.#ports.clock.monotonicMs());
  }

  /** Starts a new era, unless another node is responsible for it. */
  async #begin(losses: number, longestSeconds = FIRST_LONGEST_S): Promise<number> {
    const { self, members } = this.#peers;
    const isFirst = !members
      .enclavePeers()
      .some(
        (member) =>
          isAvailableFor(member, 'replicaRequests') && member.id < self.id && !this.#choice.rejectsVoting(member),
      );
    // Normally the node with the lowest id starts the era. If a majority of the voters was lost, the other nodes
    // occasionally try too. The lowest node may have started after the loss and not know about it.
    const isOthers = losses === 0 ? !isFirst : !isFirst && this.#ports.rng.next() > LATER_SHARE;
    if (isOthers || this.#voters.isLeaving || members.ownCopies === 0) return AGAIN_MS;
    const waitMs = losses === 0 ? this.#firstWaitMs : 0;
    if (waitMs > 0) return waitMs;
    const era = { losses, sinceMs: this.#ports.clock.clusterMs(), by: self.instance };
    const next = { era, number: 1, voters: [voterOf(self, self)], former: [], longestSeconds };
    this.#decided(await this.#voters.succession.decide(undefined, next));
    return AGAIN_MS;
  }

  /**
   * Starts a new era after a majority of the voters was lost. It first waits for the old list's maximum TTL, so that
   * all claims granted under that list have expired.
   */
  async #beginAnew(list: VoterList): Promise<number> {
    const nowMs = this.#ports.clock.monotonicMs();
    if (this.#lostMs === undefined) {
      this.#lostMs = nowMs;
      this.#tellOfWait(list.longestSeconds * 1000);
    }
    await this.#askForList();
    if (this.#voters.list !== list) return 0;
    const leftMs = this.#lostMs + list.longestSeconds * 1000 - nowMs;
    if (leftMs <= 0) return this.#begin(list.era.losses + 1);
    // Ask less often over time, because the first few requests already tell all members that the voters are lost.
    return Math.min(leftMs, LOST_MS * Math.min(MOST_PAUSES, ++this.#looks));
  }

  /** Warns that conditional writes are unavailable. Logs only once per outage. */
  #tellOfWait(waitsMs: number): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    const seconds = Math.ceil(waitsMs / 1000);
    this.#ports.log.warn(
      'a majority of the voters is permanently gone; conditional writes are unavailable until all claims expire',
      {
        seconds,
      },
    );
  }

  #decided(list: VoterList | undefined): void {
    if (list === undefined) return;
    this.#isWaiting = false;
    this.#voters.heard(list);
    this.#tell(list);
  }

  /** Announces the list to its current and former voters, and to a few random members. */
  #tell(list: VoterList): void {
    const { members, self } = this.#peers;
    const capable = members.enclavePeers().filter((member) => isAvailableFor(member, 'replicaRequests'));
    const concerned = capable.filter(({ extension }) => extension && isIn([...list.voters, ...list.former], extension));
    const others = sample(this.#ports.rng, capable, ASKED);
    for (const member of new Set([...concerned, ...others])) {
      if (member.id !== self.id)
        void this.#client.ask(member, { op: 'voters', list, gone: this.#voters.gone }, VOTE_TIMEOUT_MS);
    }
  }

  async #askForList(): Promise<void> {
    const capable = this.#peers.members.enclavePeers().filter((member) => isAvailableFor(member, 'replicaRequests'));
    const outcomes = await this.#askForListAt(sample(this.#ports.rng, capable, ASKED));
    this.#voters.hasAsked ||= outcomes.every(({ kind }) => kind === 'ok' || kind === 'rejected');
  }

  #askForListAt(members: readonly Member[]): Promise<readonly ReplicaOutcome<'voters'>[]> {
    const { list, gone } = this.#voters;
    const question = { op: 'voters', gone, ...(list && { list }) } as const;
    return Promise.all(
      members.map(async (member) => {
        const outcome = await this.#choice.ask(member, question, VOTE_TIMEOUT_MS);
        if (outcome.kind === 'ok') {
          if (outcome.answer.list) this.#voters.heard(outcome.answer.list);
          this.#voters.heardGone(outcome.answer.gone);
        }
        return outcome;
      }),
    );
  }
}

/**
 * Whether the member answered the voter list request. A 400 counts, because it means that the release has no voting. A
 * 403 doesn't: the member just doesn't know this process yet.
 */
function isAnswer(outcome: ReplicaOutcome<'voters'>): boolean {
  return outcome.kind === 'ok' || (outcome.kind === 'rejected' && outcome.status === 400);
}

/**
 * How long a candidate has to confirm that it is ready. The timeout is short so that a stalled node doesn't delay the
 * change.
 */
const READY_MS = 200;

/** Chooses which nodes should be voters. `VoterKeeper` then proposes the change. */
export class VoterChoice {
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #voters: Voters;
  /** Ids of members that reject voter list requests. Bounded by the size of the enclave. */
  readonly #silent = new Set<string>();

  constructor(peers: Peers, client: ReplicaClient, voters: Voters) {
    this.#peers = peers;
    this.#client = client;
    this.#voters = voters;
  }

  /** Only some releases with protocol version 2 can vote, so this node has to find out by asking. */
  rejectsVoting({ id }: Member): boolean {
    return this.#silent.has(id);
  }

  /**
   * Returns the desired voters, if they differ from the current ones. Live voters stay on the list. Absent voters stay
   * until a replacement is ready. `isLater` is true if a replacement may be ready soon.
   */
  async wanted({ voters }: VoterList): Promise<{ readonly voters?: readonly Voter[]; readonly isLater?: boolean }> {
    const { self, members } = this.#peers;
    // Count a restarted voter even though it isn't a replica again until it answers. Otherwise the list would shrink in
    // the meantime.
    const seats = voters.filter(({ id }) => {
      const member = members.get(id);
      return id === self.id ? !this.#voters.isLeaving : member !== undefined && !isGone(member);
    });
    const size = votersFor(Math.max(members.replicaCount() - Number(this.#voters.isLeaving), seats.length));
    const live = voters.filter((voter) => this.#isPresent(voter));
    const candidates = this.#candidates(voters).slice(0, Math.max(0, size - live.length));
    const ready = await Promise.all(candidates.map((voter) => this.#isReadyAt(voter)));
    const able = [...live, ...candidates.filter((_, at) => ready[at])];
    const away = voters.filter((voter) => !live.includes(voter) && voter.instance !== self.instance);
    const gone = away.filter((voter) => this.#voters.isGoneForGood(voter));
    const all = [...able, ...away.filter((voter) => !gone.includes(voter)), ...gone].slice(0, size);
    // An even number of voters tolerates no more failures than the odd number below it.
    const wanted = all.slice(0, all.length - (all.length % 2 === 0 ? 1 : 0));
    const isSame = wanted.length === voters.length && wanted.every((voter) => isIn(voters, voter));
    // A verified member without voting support can't become a voter until it restarts, so don't wait for it.
    const others = members
      .enclavePeers()
      .filter((member) => supports(member, 'replicaRequests') || !member.verified)
      .filter(({ id }) => !this.#silent.has(id) && !able.some((voter) => voter.id === id));
    const isLater = able.length < size && others.length > 0;
    return { ...(!isSame && wanted.length > 0 && { voters: wanted }), isLater };
  }

  /** Returns the nodes that could become voters, longest-running first. */
  #candidates(voters: readonly Voter[]): readonly Voter[] {
    const { self, members } = this.#peers;
    const others = members
      .enclavePeers()
      .filter(
        (member) => isAvailableFor(member, 'replicaRequests') && countsForQuorum(member) && !member.extension?.seeking,
      );
    const able = others.flatMap((member) => (member.extension ? [voterOf(member, member.extension)] : []));
    if (!this.#voters.isLeaving && members.ownCopies > 0) able.push(voterOf(self, self));
    return able.filter((voter) => !isIn(voters, voter)).sort((a, b) => a.incarnation - b.incarnation);
  }

  async #isReadyAt(voter: Voter): Promise<boolean> {
    if (voter.instance === this.#peers.self.instance) return this.#voters.isPrepared();
    const member = this.#peers.members.get(voter.id);
    const outcome = member && (await this.ask(member, { op: 'voters', gone: [] }, READY_MS));
    return outcome?.kind === 'ok' && outcome.answer.instance === voter.instance && outcome.answer.isReady;
  }

  async ask(member: Member, question: QuestionOf<'voters'>, timeoutMs: number): Promise<ReplicaOutcome<'voters'>> {
    const outcome = await this.#client.ask<'voters'>(member, question, timeoutMs);
    // Releases without voting reject this request.
    if (outcome.kind === 'rejected') this.#silent.add(member.id);
    else this.#silent.delete(member.id);
    return outcome;
  }

  #isPresent(voter: Voter): boolean {
    const { self, members } = this.#peers;
    if (voter.instance === self.instance) return !this.#voters.isLeaving && members.ownCopies > 0;
    const member = members.get(voter.id);
    return this.isHere(voter) && member !== undefined && countsForQuorum(member);
  }

  isHere(voter: Voter): boolean {
    const { self, members } = this.#peers;
    const member = members.get(voter.id);
    const isMember = member !== undefined && isLive(member) && !this.#voters.isGoneForGood(voter);
    return voter.instance === self.instance || isMember;
  }

  /**
   * Returns this node's position among the live voters. The voter at position 0 is responsible for changing the list,
   * and the others step in if it doesn't.
   */
  rankIn({ voters }: VoterList): number | undefined {
    if (this.#voters.isLeaving) return 0;
    const rank = voters
      .filter((voter) => this.#isPresent(voter))
      .findIndex(({ instance }) => instance === this.#peers.self.instance);
    return rank < 0 ? undefined : rank;
  }
}
