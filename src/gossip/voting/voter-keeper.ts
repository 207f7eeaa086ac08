import { isCapable, type Member, type MemberEvent, speaksExtension } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { sample, type Timer } from '../ports/ports.js';
import type { ReplicaOutcome } from '../ports/transport.js';
import { FULL_FAN_OUT } from '../replication/quorum.js';
import type { ReplicaClient } from '../replication/replica-client.js';
import { VOTE_TIMEOUT_MS } from './polls.js';
import { VoterChoice } from './voter-choice.js';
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

/** Pause before the list is looked at again while something is left to do, in milliseconds. */
const AGAIN_MS = 100;
/** Changes of members come in crowds: how long one waits for the others, in milliseconds. */
const SETTLED_MS = 20;
/** How much longer each further voter waits before it changes the list, in milliseconds. */
const TURN_MS = 200;
/** How long a voter that stops waits for one that could take its place, in milliseconds. All may be about to stop. */
const LEAVE_MS = 2000;
/** Members that are asked at a time whether they know a list. */
const ASKED = 3;
/** Of the looks at which a node begins an era although it is not the first that could. */
const LATER_SHARE = 0.1;
/**
 * How long a node that is alone listens before it takes itself for the only voter, in milliseconds. It may have been restarted, and members of its
 * cluster that knew it call within that time.
 */
const ALONE_MS = 3000;
/** How often they are asked while no list counts, in milliseconds. */
const LOST_MS = 1000;
/** After how many of these again, where that takes long. */
const MOST_PAUSES = 5;

const NOBODY: readonly Member[] = [];

/** Changes of a member after which the list may have to be another one. */
const CHANGES: ReadonlySet<MemberEvent['kind']> = new Set([
  'joined',
  'verified',
  'returned',
  'restarted',
  'evicted',
  'left',
  'removed',
]);

/** What one node knows of the voters of its enclave. */
export interface VotersReport {
  /** Tells one list from another. Empty if the node knows no voters that can decide. */
  readonly list: string;
  readonly seats: number;
  /** The ids of the voters whose processes still run. */
  readonly running: readonly string[];
  /** Whether the node itself is a voter, and has learnt what it needs to vote. */
  readonly canVote: boolean;
}

/** Sees to it that there are voters: finds their list, begins it where there is none, and has those replaced that are gone. */
export class VoterKeeper {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #voters: Voters;
  readonly #choice: VoterChoice;
  /** Monotonic time since which a majority of the voters is known to have gone for good. */
  #lostMs: number | undefined;
  /** Monotonic time from which on this node changes the list, if those before it have not. */
  #turnMs: number | undefined;
  #raising: Promise<void> | undefined;
  #timer: Timer | undefined;
  #dueMs = Number.POSITIVE_INFINITY;
  /** Monotonic time at which others were asked last, as the list may be an old one. */
  #askedMs = Number.NEGATIVE_INFINITY;
  /** Whether voters have not answered as such. */
  #isDoubtful = false;
  /** Monotonic time of the first start. */
  #startedMs: number | undefined;
  #isReviewing = false;
  /** In a row that left something to do, while nothing else changed. */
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

  /** Whether this node knows voters that can decide, as far as it knows. */
  get areThere(): boolean {
    return this.#voters.list !== undefined && !this.#voters.isLost;
  }

  /**
   * The members whose ACK a plain write needs besides its quorum. Normally there are none. While a small enclave has fewer
   * voters than it should, a quorum need not include one, so all voters are needed. Earlier releases make no remarks.
   */
  get awaited(): readonly Member[] {
    const { members } = this.#peers;
    const { list, hasAsked } = this.#voters;
    const replicas = members.replicaCount();
    const isShort = list === undefined ? !hasAsked : list.voters.length < votersFor(replicas);
    if (!isShort || replicas > MAX_SEATS) return NOBODY;
    const mayVote = ({ extension }: Member): boolean =>
      extension?.remarks === true && (list === undefined || isIn(list.voters, extension));
    return members.enclavePeers().filter((member) => isCapable(member) && mayVote(member));
  }

  get report(): VotersReport {
    const { list, mayVote } = this.#voters;
    if (list === undefined || !this.areThere) return { list: '', seats: 0, running: [], canVote: false };
    const { era, number, voters } = list;
    const running = voters.filter((voter) => this.#choice.isHere(voter)).map(({ id }) => id);
    return { list: `${era.by}-${era.losses}-${number}`, seats: voters.length, running, canVote: mayVote };
  }

  /**
   * Finds out whether the enclave has voters. If this node knows none, it asks the members: it may have just started,
   * or its list may be an old one. Never rejects.
   */
  async search(): Promise<'found' | 'none' | 'unknown'> {
    if (this.areThere) return 'found';
    const askable = this.#peers.members.enclavePeers().filter((member) => member.verified && speaksExtension(member));
    const outcomes = await this.#askForListAt(sample(this.#ports.rng, askable, FULL_FAN_OUT));
    if (this.areThere) return 'found';
    const { list, isSettled, hasFormerVoters } = this.#voters;
    const mayBeElsewhere = !isSettled || (list === undefined && !hasFormerVoters);
    return mayBeElsewhere || !outcomes.every(isAnswer) ? 'unknown' : 'none';
  }

  /** Has the list allow conditional writes of a longer lifetime. Resolves with whether it does. */
  async allow(ttlSeconds: number): Promise<boolean> {
    const { list } = this.#voters;
    if (list === undefined) return false;
    this.#raising ??= this.#change(list, { longestSeconds: longestFor(ttlSeconds) }).finally(() => {
      this.#raising = undefined;
    });
    await this.#raising;
    return (this.#voters.list?.longestSeconds ?? 0) >= ttlSeconds;
  }

  /** This node is about to stop: others become voters in its place, where there are any. Never rejects. */
  async leave(signal: AbortSignal): Promise<void> {
    this.#voters.isLeaving = true;
    const { clock } = this.#ports;
    const endMs = clock.monotonicMs() + LEAVE_MS;
    while (!signal.aborted && !(await this.#hasHandedOn(clock.monotonicMs() >= endMs))) {
      await clock.sleep(SETTLED_MS, signal);
    }
  }

  /** @param isLate whether nobody is waited for any more */
  async #hasHandedOn(isLate: boolean): Promise<boolean> {
    const { list, isLost } = this.#voters;
    if (list === undefined || isLost) return true;
    // Those who are new may still have to learn from this node.
    if (!isIn(list.voters, this.#peers.self)) return this.#canVote(list);
    const { voters, isLater } = await this.#choice.wanted(list);
    if (voters === undefined) return !isLater || isLate;
    await this.#change(list, { voters });
    return false;
  }

  async #canVote(list: VoterList): Promise<boolean> {
    const { era, number, voters } = list;
    const canVote = async (voter: Voter): Promise<boolean> =>
      (await this.#voters.ask(voter, { op: 'vote', era, number, steps: [] }))?.results !== undefined;
    return areEnough(voters.map(canVote), majorityOf(voters.length));
  }

  /** An earlier look takes the place of a later one. */
  #lookWithin(ms: number): void {
    const dueMs = this.#ports.clock.monotonicMs() + ms;
    if (this.#isStopped || (this.#timer !== undefined && this.#dueMs <= dueMs)) return;
    this.#timer?.cancel();
    this.#dueMs = dueMs;
    // Else the rounding of a time may have it fall due at once, again and again.
    this.#timer = this.#ports.clock.setTimer(Math.ceil(ms), () => {
      this.#timer = undefined;
      void this.#review();
    });
  }

  /** Looks at the list, and at itself again for as long as there is something to do. */
  async #review(): Promise<void> {
    if (this.#isReviewing) return;
    this.#isReviewing = true;
    const list = this.#voters.list;
    const againMs = await this.#improve();
    this.#isReviewing = false;
    if (this.#voters.list !== list) this.#looks = 0;
    // What does not work may not work for long.
    const pauseMs = againMs === AGAIN_MS ? Math.min(LOST_MS, AGAIN_MS * 2 ** this.#looks++) : againMs;
    if (pauseMs !== undefined) this.#lookWithin(pauseMs);
  }

  /** Returns when to look again, in milliseconds. */
  async #improve(): Promise<number | undefined> {
    if (!this.#voters.isSettled) return AGAIN_MS;
    if (this.#voters.list === undefined) await this.#askForList();
    const list = this.#voters.list;
    if (list === undefined) return this.#begin(0);
    return this.#voters.isLost ? this.#beginAnew(list) : this.#complete(list);
  }

  /** Has voters replaced that are gone. */
  async #complete(list: VoterList): Promise<number | undefined> {
    this.#lostMs = undefined;
    const rank = this.#choice.rankIn(list);
    if (rank === undefined) return this.#isDoubtful ? this.#askAnew() : undefined;
    const { voters, isLater } = await this.#choice.wanted(list);
    if (voters === undefined && !this.#voters.succession.isClosed) return isLater ? AGAIN_MS : undefined;
    if (rank > 0 && this.#turnMs === undefined) {
      this.#turnMs = this.#ports.clock.monotonicMs() + rank * TURN_MS;
    }
    if (this.#voters.list === list && this.#ports.clock.monotonicMs() >= (this.#turnMs ?? 0)) {
      this.#turnMs = undefined;
      await this.#change(list, voters ? { voters } : {});
    }
    return AGAIN_MS;
  }

  /** The list may be an old one, and all that are on it gone. Each write that finds no majority raises that doubt. */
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
    // Some of its voters may never have heard of the present list.
    if (decided === undefined) this.#tell(before);
    else this.#decided(decided);
  }

  /**
   * An operator says that no claim is held any more, and that no voters go on but those that are here: what waits for that is done at once. Returns
   * whether there was anything.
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

  /** How long to wait with a first list, in milliseconds, or until that is judged again. */
  get #firstWaitMs(): number {
    const { waitsMs, hasFormerVoters, isNew } = this.#voters;
    if (waitsMs > 0) this.#tellOfWait(waitsMs);
    if (waitsMs > 0 || !hasFormerVoters) return Math.min(waitsMs || LOST_MS, LOST_MS);
    if (isNew || this.#peers.members.enclavePeers().length > 0) return 0;
    return Math.max(0, (this.#startedMs ?? 0) + ALONE_MS - this.#ports.clock.monotonicMs());
  }

  /** Begins an era, if nobody else is to. */
  async #begin(losses: number, longestSeconds = FIRST_LONGEST_S): Promise<number> {
    const { self, members } = this.#peers;
    const isFirst = !members
      .enclavePeers()
      .some((member) => isCapable(member) && member.id < self.id && !this.#choice.isOlder(member));
    // Whoever started later may not know that voters are lost.
    const isOthers = losses === 0 ? !isFirst : !isFirst && this.#ports.rng.next() > LATER_SHARE;
    if (isOthers || this.#voters.isLeaving || members.ownCopies === 0) return AGAIN_MS;
    const waitMs = losses === 0 ? this.#firstWaitMs : 0;
    if (waitMs > 0) return waitMs;
    const era = { losses, sinceMs: this.#ports.clock.clusterMs(), by: self.instance };
    const next = { era, number: 1, voters: [voterOf(self, self)], former: [], longestSeconds };
    this.#decided(await this.#voters.succession.decide(undefined, next));
    return AGAIN_MS;
  }

  /** Whoever held something under the lost list may hold it for as long as that allowed. */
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
    // All have heard of it after the first few.
    return Math.min(leftMs, LOST_MS * Math.min(MOST_PAUSES, ++this.#looks));
  }

  /** Once for each wait. */
  #tellOfWait(waitsMs: number): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    const seconds = Math.ceil(waitsMs / 1000);
    this.#ports.log.warn('most voters are gone for good: conditional writes wait until all claims have ended', {
      seconds,
    });
  }

  #decided(list: VoterList | undefined): void {
    if (list === undefined) return;
    this.#isWaiting = false;
    this.#voters.heard(list);
    this.#tell(list);
  }

  /** To all whom it concerns, and to some others. */
  #tell(list: VoterList): void {
    const { members, self } = this.#peers;
    const capable = members.enclavePeers().filter(isCapable);
    const concerned = capable.filter(({ extension }) => extension && isIn([...list.voters, ...list.former], extension));
    const others = sample(this.#ports.rng, capable, ASKED);
    for (const member of new Set([...concerned, ...others])) {
      if (member.id !== self.id)
        void this.#client.ask(member, { op: 'voters', list, gone: this.#voters.gone }, VOTE_TIMEOUT_MS);
    }
  }

  async #askForList(): Promise<void> {
    const capable = this.#peers.members.enclavePeers().filter(isCapable);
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

/** A release without voters rejects the question with 400. A 403 only says that the member doesn't know this process yet. */
function isAnswer(outcome: ReplicaOutcome<'voters'>): boolean {
  return outcome.kind === 'ok' || (outcome.kind === 'rejected' && outcome.status === 400);
}
