import { majorityOf } from '../basics/majority.js';
import { compareVersions } from '../basics/version.js';
import type { Peers } from '../peers/peers.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import { type Deadline, Deadlines } from '../ports/timers.js';
import { LARGE_VALUE_BYTES } from '../replication/repair/arrivals.js';
import type { QuestionOf, ReplicaAnswer } from '../wire/requests.js';
import type { Voter, VoterList } from '../wire/voter-list.js';
import type { Ballot, StepResult, VoteStep } from '../wire/votes.js';
import { VOTE_TIMEOUT_MS } from '../wire/votes.js';

/** If a poll has no majority after this long, it asks all remaining voters too. */
const LATE_MS = 50;
/** For this long after a voter answers late or not at all, it is asked last. */
const SILENT_MS = 5000;
/**
 * Limits on the steps and value bytes per request, since larger messages need their own connection. The last step may
 * exceed `bytes`.
 */
const BATCH = { steps: 1024, bytes: 48 * 1024 } as const;

type PollAnswer = Extract<StepResult, { readonly kind: 'told' }>;

/**
 * - `majority`: a majority performed the step. `told` holds their replies.
 * - `refused`: a voter has promised a higher ballot, or has reserved the key for another proposer.
 * - `full`: the voters have no room for the value.
 * - `unsaved`: so many voters can't write to their data directories that the others aren't a majority.
 * - `waiting`: too few voters answered, and one of them is waiting `waitMs` longer for old claims to expire.
 *   `isOneKey` is set if they vote on other keys. `isMinority` is set if the other voters could decide without them.
 * - `silent`: too few voters answered.
 * - `none`: there is no usable voter list yet.
 */
export type PollOutcome =
  | { readonly kind: 'majority'; readonly told: readonly PollAnswer[] }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'waiting'; readonly waitMs: number; readonly isOneKey?: true; readonly isMinority?: true }
  | { readonly kind: 'full' | 'unsaved' | 'silent' | 'none' };

/** The part of `Voters` that polls use. */
export interface VotersView {
  readonly list: VoterList | undefined;
  readonly mayUseList: boolean;
  /** How long this node must still wait for old claims to expire before it votes. */
  readonly waitMs: number;
  /** Casts this node's own vote. Returns `undefined` if it can't vote right now, and a promise if it must save first. */
  vote(step: VoteStep): StepResult | undefined | Promise<StepResult | undefined>;
  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  ask(voter: Voter, question: QuestionOf<'vote'>): Promise<ReplicaAnswer<'vote'> | undefined>;
  /** Called when a voter reports a different list. */
  heard(list: VoterList): void;
  /** Called when a voter has restarted or doesn't answer. */
  doubted(): void;
}

/** A voter that a poll can ask: this node, or a `VoteSender` for another node. */
interface Acceptor {
  readonly isSelf: boolean;
  /** Whether the voter has recently answered late or not at all. */
  readonly isSilent: boolean;
  /** How long the voter must still wait for old claims to expire, as of its last reply. */
  readonly waitMs: number;
  /** Asks the voter for its vote on `poll.step`, and passes the result to `poll.add`. */
  ask(poll: Poll): void;
  /** Called if the voter hasn't answered within `LATE_MS`. */
  markSilent(): void;
}

/**
 * Counts the votes for one step. For each voter that fails or refuses, it asks another.
 *
 * All nodes ask the same voter first, called the lead. If proposers race for a key, the lead promises to one of them
 * and refuses the others. They stop at once, without voting themselves, so enough voters stay free for the winner. This
 * only saves time: any majority can decide, with or without the lead.
 */
class Poll {
  readonly step: VoteStep;
  /** All voters, in the order in which they are asked. The first is the lead. */
  readonly #acceptors: readonly Acceptor[];
  #asked = 0;
  /** The voters that were asked and haven't answered. */
  readonly #pending: Acceptor[] = [];
  readonly #needed: number;
  readonly #told: PollAnswer[] = [];
  #taken = 0;
  #promised: Ballot | undefined;
  #isFull = false;
  /** Number of voters that haven't answered `unsaved`. */
  #able: number;
  /** Set during a `prepare`, until the lead answers or `LATE_MS` has passed. */
  #waitsForLead: boolean;
  #waitMs = 0;
  #keyWaitMs = 0;
  /** Number of voters that are waiting. */
  #waiting = 0;
  readonly #countsWaiting: boolean;
  #isLate = false;
  #settle: ((outcome: PollOutcome) => void) | undefined;

  constructor(
    step: VoteStep,
    acceptors: readonly Acceptor[],
    countsWaiting: boolean,
    settle: (outcome: PollOutcome) => void,
  ) {
    this.#countsWaiting = countsWaiting;
    this.step = step;
    this.#acceptors = acceptors;
    this.#needed = majorityOf(acceptors.length);
    this.#able = acceptors.length;
    this.#waitsForLead = step.kind === 'prepare';
    this.#settle = settle;
  }

  get isOver(): boolean {
    return this.#settle === undefined;
  }

  /** Ends the poll if its outcome is certain. Otherwise asks as many more voters as it needs. */
  advance(): void {
    const open = this.#acceptors.length - this.#asked + this.#pending.length;
    if (this.#taken >= this.#needed) this.#end({ kind: 'majority', told: this.#told });
    else if (this.#taken + open < this.#needed) this.#end(this.#failure);
    while (!this.isOver && this.#wantsNextVoter()) {
      const acceptor = this.#acceptors[this.#asked++] as Acceptor;
      this.#pending.push(acceptor);
      acceptor.ask(this);
    }
  }

  #wantsNextVoter(): boolean {
    const next = this.#acceptors[this.#asked];
    if (next === undefined) return false;
    // This node's own vote needs no round trip, so it can wait for the lead at no cost.
    if (this.#waitsForLead) return this.#asked === 0 || (this.#asked < this.#needed && !next.isSelf);
    return this.#isLate || this.#taken + this.#pending.length < this.#needed;
  }

  /** Called when `LATE_MS` has passed without a result. */
  late(): void {
    for (const acceptor of this.#pending) acceptor.markSilent();
    this.#isLate = true;
    this.#waitsForLead = false;
    this.advance();
  }

  /** @param result `undefined` if the voter didn't vote */
  add(acceptor: Acceptor, result: StepResult | undefined): void {
    if (this.isOver) return;
    this.#pending.splice(this.#pending.indexOf(acceptor), 1);
    if (result?.kind === 'waiting' || (result === undefined && acceptor.waitMs > 0))
      this.#addWaiting(acceptor, result?.waitMs);
    if (result?.kind === 'told' || result?.kind === 'accepted') this.#taken++;
    if (result?.kind === 'told') this.#told.push(result);
    if (result?.kind === 'full') this.#isFull = true;
    if (result?.kind === 'unsaved') this.#able--;
    if (result?.kind === 'refused') this.#promised = higher(this.#promised, result.promised);
    if (this.#waitsForLead && acceptor === this.#acceptors[0]) {
      this.#waitsForLead = false;
      if (result?.kind === 'refused') this.#end(this.#failure);
    }
    this.advance();
  }

  /** @param keyWaitMs set if the voter waits only for this key */
  #addWaiting(acceptor: Acceptor, keyWaitMs: number | undefined): void {
    this.#waiting++;
    if (keyWaitMs === undefined) this.#waitMs = Math.max(this.#waitMs, acceptor.waitMs);
    else this.#keyWaitMs = Math.max(this.#keyWaitMs, keyWaitMs);
    if (!this.#countsWaiting) return;
    this.#taken++;
    this.#told.push({ kind: 'told' });
  }

  get #failure(): PollOutcome {
    if (this.#able < this.#needed) return { kind: 'unsaved' };
    if (this.#promised !== undefined) return { kind: 'refused', promised: this.#promised };
    if (this.#waiting === 0) return { kind: this.#isFull ? 'full' : 'silent' };
    return {
      kind: 'waiting',
      waitMs: Math.max(this.#waitMs, this.#keyWaitMs),
      ...(this.#keyWaitMs > this.#waitMs && { isOneKey: true }),
      ...(this.#acceptors.length - this.#waiting >= this.#needed && { isMinority: true }),
    };
  }

  #end(outcome: PollOutcome): void {
    const settle = this.#settle;
    this.#settle = undefined;
    settle?.(outcome);
  }
}

function higher(known: Ballot | undefined, ballot: Ballot): Ballot {
  return known !== undefined && compareVersions(known, ballot) > 0 ? known : ballot;
}

/**
 * Sends the steps of a vote to the voters and collects a majority of replies. Steps for different keys are batched per
 * voter.
 */
export class Polls {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #voters: VotersView;
  /** Running polls, which ask more voters after `LATE_MS`. Bounded by the number of decisions in progress. */
  readonly #late: Deadlines<Poll>;
  /** One acceptor for each voter in `#list`. */
  #acceptors: readonly Acceptor[] = [];
  #list: VoterList | undefined;

  constructor(clock: ClusterClock, peers: Peers, voters: VotersView) {
    this.#clock = clock;
    this.#peers = peers;
    this.#voters = voters;
    this.#late = new Deadlines(clock, LATE_MS, (poll) => poll.late());
  }

  get list(): VoterList | undefined {
    return this.#voters.list;
  }

  /**
   * Asks only a majority of the voters, unless one of them is slow to answer. Never rejects.
   *
   * @param countsWaiting whether a voter that waits for old claims counts as one that knows nothing about the key. It
   * has accepted nothing under this list, so that is enough for a read, but not to decide anything
   */
  ask(step: VoteStep, countsWaiting = false): Promise<PollOutcome> {
    const { list, mayUseList } = this.#voters;
    if (list === undefined || !mayUseList) return Promise.resolve({ kind: 'none' });
    return new Promise((resolve) => {
      const poll = new Poll(step, askingOrder(this.#acceptorsOf(list)), countsWaiting, (outcome) => {
        if (deadline !== undefined) this.#late.delete(deadline);
        resolve(outcome);
      });
      let deadline: Deadline<Poll> | undefined;
      poll.advance();
      if (!poll.isOver) deadline = this.#late.add(poll);
    });
  }

  #acceptorsOf(list: VoterList): readonly Acceptor[] {
    if (list !== this.#list) {
      this.#list = list;
      this.#acceptors = list.voters.map((voter) =>
        voter.instance === this.#peers.self.instance
          ? new OwnAcceptor(this.#voters, list)
          : new VoteSender(this.#clock, this.#voters, list, voter),
      );
    }
    return this.#acceptors;
  }
}

/**
 * Returns the voters in list order, with two exceptions. Silent voters go last. And unless this node is the lead, it
 * takes the last place of the first majority, because its own vote needs no round trip.
 */
function askingOrder(acceptors: readonly Acceptor[]): readonly Acceptor[] {
  const order = acceptors.toSorted((a, b) => Number(a.isSilent) - Number(b.isSilent));
  const own = order.findIndex(({ isSelf }) => isSelf);
  if (own > 0) order.splice(majorityOf(order.length) - 1, 0, ...order.splice(own, 1));
  return order;
}

/** Casts this node's own votes. */
class OwnAcceptor implements Acceptor {
  readonly isSelf = true;
  readonly isSilent = false;
  readonly #voters: VotersView;
  readonly #list: VoterList;

  constructor(voters: VotersView, list: VoterList) {
    this.#voters = voters;
    this.#list = list;
  }

  get waitMs(): number {
    return this.#voters.waitMs;
  }

  /** Doesn't vote if the list has changed since the poll started, like any other voter. */
  ask(poll: Poll): void {
    const result = this.#voters.list === this.#list ? this.#voters.vote(poll.step) : undefined;
    if (result instanceof Promise) void result.then((saved) => poll.add(this, saved));
    else poll.add(this, result);
  }

  markSilent(): void {
    // This node is only late while it waits for its disk, and its vote is still the cheapest.
  }
}

/** Sends steps to one voter in batches. */
class VoteSender implements Acceptor {
  readonly isSelf = false;
  waitMs = 0;
  readonly #clock: ClusterClock;
  readonly #voters: VotersView;
  readonly #list: VoterList;
  readonly #voter: Voter;
  /** The polls whose step is waiting to be sent. Bounded by the number of decisions in progress. */
  #queue: Poll[] = [];
  #isBusy = false;
  /** Monotonic time of the last late or unanswered request. */
  #silentMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ClusterClock, voters: VotersView, list: VoterList, voter: Voter) {
    this.#clock = clock;
    this.#voters = voters;
    this.#list = list;
    this.#voter = voter;
  }

  get isSilent(): boolean {
    return this.#clock.monotonicMs() - this.#silentMs < SILENT_MS;
  }

  markSilent(): void {
    this.#silentMs = this.#clock.monotonicMs();
  }

  ask(poll: Poll): void {
    // A large value goes alone and at once. In a round it would delay the small steps. Behind a slow voter, such values
    // would also pile up in the queue and then be encoded all together.
    if ((poll.step.decided?.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES) return void this.#sendBatch([poll]);
    this.#queue.push(poll);
    this.#arm();
  }

  /**
   * Schedules a send, keeping one round of requests in flight at a time. Waiting one event loop turn lets the batch
   * include the steps triggered by the last reply.
   */
  #arm(): void {
    if (this.#isBusy || this.#queue.length === 0) return;
    this.#isBusy = true;
    this.#clock.setTimer(0, () => void this.#send());
  }

  async #send(): Promise<void> {
    const batches: Promise<void>[] = [];
    while (this.#queue.length > 0) batches.push(this.#sendBatch(this.#next()));
    await Promise.all(batches);
    this.#isBusy = false;
    this.#arm();
  }

  async #sendBatch(polls: readonly Poll[]): Promise<void> {
    const results = polls.length === 0 ? [] : await this.#request(polls.map(({ step }) => step));
    for (const [at, poll] of polls.entries()) poll.add(this, results[at]);
  }

  /** Takes the next batch from the queue. Skips steps whose poll has already finished, except for `accept`. */
  #next(): readonly Poll[] {
    const polls: Poll[] = [];
    let [taken, bytes] = [0, 0];
    for (const poll of this.#queue) {
      if (polls.length >= BATCH.steps || bytes >= BATCH.bytes) break;
      taken++;
      if (poll.isOver && poll.step.kind !== 'accept') continue;
      polls.push(poll);
      bytes += poll.step.decided?.bytes?.byteLength ?? 0;
    }
    this.#queue = this.#queue.slice(taken);
    return polls;
  }

  async #request(steps: readonly VoteStep[]): Promise<readonly StepResult[]> {
    const { era, number } = this.#list;
    const answer = await this.#voters.ask(this.#voter, { op: 'vote', era, number, steps });
    this.waitMs = answer?.waitMs ?? 0;
    if (answer === undefined) {
      this.markSilent();
      this.#voters.doubted();
      return [];
    }
    const { results = [], list, clusterMs } = answer;
    if (list !== undefined) this.#voters.heard(list);
    // Discard a late reply. Its remaining TTLs were correct when it was sent, but this process may have been paused
    // since.
    const isLate = clusterMs !== undefined && this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS;
    return results.length === steps.length && !isLate ? results : [];
  }
}
