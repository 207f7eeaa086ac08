import type { ClusterClock } from '../cluster-clock.js';
import type { Peers } from '../peers.js';
import { LARGE_VALUE_BYTES } from '../replication/repair/arrivals.js';
import type { QuestionOf, ReplicaAnswer } from '../replication/requests.js';
import { type Deadline, Deadlines } from '../timers.js';
import { compareVersions } from '../version.js';
import type { Ballot, StepResult, VoteStep } from './register.js';
import { majorityOf, type Voter, type VoterList } from './voter-list.js';

/** How long to wait for a voter's reply. */
export const VOTE_TIMEOUT_MS = 1000;
/** If a poll has no majority after this long, it asks all remaining voters too. */
const LATE_MS = 50;
/** For this long after a voter fails to answer, it is asked last. */
const SILENT_MS = 5000;
/**
 * Limits on the steps and value bytes per request, since larger messages need their own connection. The last step may
 * exceed `bytes`.
 */
const BATCH = { steps: 1024, bytes: 48 * 1024 } as const;

type PollAnswer = Extract<StepResult, { readonly kind: 'told' }>;

/**
 * - `majority`: a majority performed the step. `told` holds their replies.
 * - `refused`: a voter has promised a higher ballot.
 * - `full`: the voters have no room for the value.
 * - `unsaved`: so many voters can't write to their data directories that the others aren't a majority.
 * - `silent`: too few voters answered.
 * - `none`: there is no voter list yet.
 */
export type PollOutcome =
  | { readonly kind: 'majority'; readonly told: readonly PollAnswer[] }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'full' | 'unsaved' | 'silent' | 'none' };

/** The part of `Voters` that polls use. */
export interface VotersView {
  readonly list: VoterList | undefined;
  /** Whether this node may still be missing plain writes that it acknowledged before it restarted. */
  readonly isCatchingUp: boolean;
  /** Casts this node's own vote. Returns `undefined` if it can't vote right now. */
  vote(step: VoteStep): StepResult | undefined;
  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  ask(voter: Voter, question: QuestionOf<'vote'>): Promise<ReplicaAnswer<'vote'> | undefined>;
  /** Called when a voter reports a different list. */
  heard(list: VoterList): void;
  /** Called when a voter has restarted or doesn't answer. */
  doubted(): void;
}

/** Counts the votes for one step. For each voter that fails or refuses, it asks another. */
class Poll {
  /** The other voters, in the order in which they are asked. */
  readonly #others: readonly VoteSender[];
  #asked = 0;
  readonly #step: VoteStep;
  readonly #needed: number;
  readonly #told: PollAnswer[] = [];
  #taken = 0;
  #open: number;
  #promised: Ballot | undefined;
  #isFull = false;
  /** Number of voters that haven't answered `unsaved`. */
  #able: number;
  /**
   * Set if a voter is catching up and may be missing a plain write. The poll then waits for all voters, up to
   * `LATE_MS`.
   */
  #hearsAll = false;
  #isLate = false;
  #settle: ((outcome: PollOutcome) => void) | undefined;

  constructor(step: VoteStep, voters: number, others: readonly VoteSender[], settle: (outcome: PollOutcome) => void) {
    this.#step = step;
    this.#needed = majorityOf(voters);
    this.#others = others;
    this.#open = voters;
    this.#able = voters;
    this.#settle = settle;
  }

  get isOver(): boolean {
    return this.#settle === undefined;
  }

  /** Asks just enough voters to complete a majority. */
  begin(): void {
    for (let left = this.#needed - this.#taken; left > 0; left--) this.#askNext();
  }

  /** Called when `LATE_MS` has passed without a result. */
  late(): void {
    this.#isLate = true;
    if (this.#taken >= this.#needed) this.#end({ kind: 'majority', told: this.#told });
    this.#askAll();
  }

  #askAll(): void {
    while (!this.isOver && this.#asked < this.#others.length) this.#askNext();
  }

  /** @param result `undefined` if the voter didn't vote */
  add(result: StepResult | undefined, isCatchingUp: boolean): void {
    if (this.isOver) return;
    this.#open--;
    this.#hearsAll ||= isCatchingUp && result?.kind === 'told';
    if (this.#hearsAll) this.#askAll();
    const isTaken = result?.kind === 'told' || result?.kind === 'accepted';
    if (isTaken) this.#taken++;
    if (result?.kind === 'told') this.#told.push(result);
    if (result?.kind === 'full') this.#isFull = true;
    if (result?.kind === 'unsaved') this.#able--;
    if (result?.kind === 'refused') this.#promised = higher(this.#promised, result.promised);
    this.#judge(isTaken);
  }

  #judge(isTaken: boolean): void {
    const hasHeardEnough = !this.#hearsAll || this.#open === 0 || this.#isLate;
    if (this.#taken >= this.#needed && hasHeardEnough) this.#end({ kind: 'majority', told: this.#told });
    else if (this.#taken + this.#open < this.#needed) this.#end(this.#failure);
    else if (!isTaken) this.#askNext();
  }

  get #failure(): PollOutcome {
    if (this.#able < this.#needed) return { kind: 'unsaved' };
    if (this.#promised !== undefined) return { kind: 'refused', promised: this.#promised };
    return { kind: this.#isFull ? 'full' : 'silent' };
  }

  #askNext(): void {
    this.#others[this.#asked++]?.add({ step: this.#step, poll: this });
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
  /** One sender for each other voter in the current list. */
  #senders: readonly VoteSender[] = [];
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

  /** Asks only a majority of the voters, unless one of them is slow to answer. Never rejects. */
  ask(step: VoteStep): Promise<PollOutcome> {
    const { list } = this.#voters;
    if (list === undefined) return Promise.resolve({ kind: 'none' });
    return new Promise((resolve) => {
      const others = this.#sendersOf(list);
      const poll = new Poll(step, list.voters.length, others, (outcome) => {
        if (deadline !== undefined) this.#late.delete(deadline);
        resolve(outcome);
      });
      let deadline: Deadline<Poll> | undefined;
      if (others.length < list.voters.length) poll.add(this.#voters.vote(step), this.#voters.isCatchingUp);
      poll.begin();
      if (!poll.isOver) deadline = this.#late.add(poll);
    });
  }

  /**
   * Orders the voters by id, starting after this node, to spread the load evenly. Recently unresponsive voters go last.
   */
  #sendersOf(list: VoterList): readonly VoteSender[] {
    if (list !== this.#list) {
      const { self } = this.#peers;
      const others = list.voters
        .filter(({ instance }) => instance !== self.instance)
        .sort((a, b) => (a.id < b.id ? -1 : 1));
      const after = others.findIndex(({ id }) => id > self.id);
      const inTurn = [...others.slice(Math.max(0, after)), ...others.slice(0, Math.max(0, after))];
      this.#list = list;
      this.#senders = inTurn.map((voter) => new VoteSender(this.#clock, this.#voters, list, voter));
    }
    if (!this.#senders.some(({ isSilent }) => isSilent)) return this.#senders;
    return [...this.#senders].sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
  }
}

interface Item {
  readonly step: VoteStep;
  readonly poll: Poll;
}

/** Sends steps to one voter in batches. */
class VoteSender {
  readonly #clock: ClusterClock;
  readonly #voters: VotersView;
  readonly #list: VoterList;
  readonly #voter: Voter;
  /** The steps waiting to be sent. Bounded by the number of decisions in progress. */
  #queue: Item[] = [];
  #isBusy = false;
  /** Whether the voter said in its last reply that it is still catching up. */
  #isCatchingUp = false;
  /** Monotonic time of the last unanswered request. */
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

  add(item: Item): void {
    // A large value goes alone and at once. In a round it would delay the small steps. Behind a slow voter, such values
    // would also pile up in the queue and then be encoded all together.
    if ((item.step.decided?.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES) return void this.#sendBatch([item]);
    this.#queue.push(item);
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

  async #sendBatch(items: readonly Item[]): Promise<void> {
    const results = items.length === 0 ? [] : await this.#ask(items.map(({ step }) => step));
    for (const [at, { poll }] of items.entries()) poll.add(results[at], this.#isCatchingUp);
  }

  /** Takes the next batch from the queue. Skips steps whose poll has already finished, except for `accept`. */
  #next(): readonly Item[] {
    const items: Item[] = [];
    let [taken, bytes] = [0, 0];
    for (const item of this.#queue) {
      if (items.length >= BATCH.steps || bytes >= BATCH.bytes) break;
      taken++;
      if (item.poll.isOver && item.step.kind !== 'accept') continue;
      items.push(item);
      bytes += item.step.decided?.bytes?.byteLength ?? 0;
    }
    this.#queue = this.#queue.slice(taken);
    return items;
  }

  async #ask(steps: readonly VoteStep[]): Promise<readonly StepResult[]> {
    const { era, number } = this.#list;
    const answer = await this.#voters.ask(this.#voter, { op: 'vote', era, number, steps });
    if (answer === undefined) {
      this.#silentMs = this.#clock.monotonicMs();
      this.#voters.doubted();
      return [];
    }
    const { results = [], list, clusterMs, isCatchingUp = false } = answer;
    this.#isCatchingUp = isCatchingUp;
    if (list !== undefined) this.#voters.heard(list);
    // Discard a late reply. Its remaining TTLs were correct when it was sent, but this process may have been paused
    // since.
    const isLate = clusterMs !== undefined && this.#clock.sinceMs(clusterMs) > VOTE_TIMEOUT_MS;
    return results.length === steps.length && !isLate ? results : [];
  }
}
