import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Timer } from '../../ports/ports.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import type { QuestionOf, ReplicaAnswer } from '../../wire/requests.js';
import type { Cover, Voter, VoterList } from '../../wire/voter-list.js';
import { MAX_VOTE_PAUSE_MS, type StepResult, type VoteStep, voteTimeoutMs } from '../../wire/votes.js';
import type { Acceptor } from './acceptor.js';

/** For this long after a voter answers late or not at all, it is asked last. */
const SILENT_MS = 5000;
/**
 * Limits on the steps and value bytes per request, since larger messages need their own connection. The last step may
 * exceed `bytes`.
 */
const BATCH = { steps: 1024, bytes: 48 * 1024 } as const;

/** Under load, a commit waits this long for a vote or for other commits that it can share a message with. */
const COMMIT_MS = 5;
/** After an idle period, this many commits are sent at once, so that a client can read its values on any node. */
const PROMPT_COMMITS = 32;
const IDLE_MS = 150;

/** The part of `ListAdopter` that polls use. */
export interface VotersView {
  readonly list: VoterList | undefined;
  readonly mayUseList: boolean;
  /** How long this node must still wait for old claims to expire before it grants any. */
  readonly waitMs: number;
  readonly cover: Cover | undefined;
  /** See `CountingPeriod`. */
  readonly countsLocks: boolean;
  /** See `Purges.lapses`. A poll from before the last lapse may rest on a deleted value, and must fail. */
  readonly lapses: number;
  readonly acceptor: Pick<
    Acceptor,
    'vote' | 'vouch' | 'isSaved' | 'testDisk' | 'commit' | 'pauseMs' | 'hasMissedWrites' | 'hasLearned'
  >;
  /** Sends a request to a voter. Returns `undefined` if that process has exited or doesn't answer. */
  ask(voter: Voter, question: QuestionOf<'vote'>, timeoutMs: number): Promise<ReplicaAnswer<'vote'> | undefined>;
  /** Called when a voter reports a different list. */
  heard(list: VoterList): void;
  /** Called when a voter has restarted or doesn't answer. */
  doubted(): void;
}

/** A poll, as a link sees it: the step to send, and a callback for each voter's result. */
export interface Asking {
  readonly step: VoteStep;
  /** Whether no more results are needed. */
  readonly isOver: boolean;
  /** @param result `undefined` if the voter didn't vote */
  add(link: VoterLink, result: StepResult | undefined): void;
}

/** A voter that a poll can ask: this node, or another node. */
export interface VoterLink {
  readonly voter: Voter;
  /** Whether the voter has recently answered late or not at all. */
  readonly isSilent: boolean;
  /** Like `isSilent`, but ends with the voter's next answer. */
  readonly isStillSilent?: boolean;
  /** How long the voter must still wait for old claims to expire, as of its last reply. */
  readonly waitMs: number;
  /** The voter's cover, as of its last reply. */
  readonly cover: Cover | undefined;
  /** See `Acceptor.hasMissedWrites`. As of the voter's last reply. */
  readonly hasMissedWrites: boolean;
  /** See `Acceptor.hasLearned`. Only valid for a reply that says `full`. */
  readonly hasLearned: boolean;
  /** The pause that the voter has recently asked for. See `RegisterBudget.pauseMs`. */
  readonly pauseMs: number;
  /** Asks the voter for its vote on `poll.step`, and passes the result to `poll.add`. */
  ask(poll: Asking): void;
  /** Called if the voter is slow to answer. */
  markSilent(): void;
  /** Sends the commits that are waiting for company. */
  hurry?(): void;
}

/** Sends steps to one voter in batches. */
export class RemoteLink implements VoterLink {
  waitMs = 0;
  cover: Cover | undefined;
  hasMissedWrites = false;
  hasLearned = false;
  readonly #clock: ClusterClock;
  readonly #adopter: VotersView;
  readonly #list: VoterList;
  readonly voter: Voter;
  /** The polls whose step is waiting to be sent. Bounded by the number of decisions in progress. */
  #queue: Asking[] = [];
  #isBusy = false;
  /** Whether the queue has a step other than a commit. */
  #hasVotes = false;
  #committing: Timer | undefined;
  /** The number of commits since the last idle period, and the monotonic time of the last one. */
  #commits = 0;
  #committedMs = 0;
  /** Monotonic time of the last late or unanswered request. */
  #silentMs = Number.NEGATIVE_INFINITY;
  #hasAnsweredSince = false;
  #pause: { readonly ms: number; readonly untilMs: number } | undefined;
  readonly #roundTripMs: () => number;
  readonly #lapses: number;

  constructor(clock: ClusterClock, adopter: VotersView, list: VoterList, voter: Voter, roundTripMs: () => number) {
    this.#roundTripMs = roundTripMs;
    this.#lapses = adopter.lapses;
    this.#clock = clock;
    this.#adopter = adopter;
    this.#list = list;
    this.voter = voter;
  }

  get isSilent(): boolean {
    return this.#clock.monotonicMs() - this.#silentMs < SILENT_MS;
  }

  get pauseMs(): number {
    return this.#pause !== undefined && this.#clock.monotonicMs() < this.#pause.untilMs ? this.#pause.ms : 0;
  }

  get isStillSilent(): boolean {
    return !this.#hasAnsweredSince && this.isSilent;
  }

  markSilent(): void {
    this.#hasAnsweredSince = false;
    this.#silentMs = this.#clock.monotonicMs();
  }

  ask(poll: Asking): void {
    // Send a large value at once, in its own request. In a batch it would delay the small steps. If the voter is slow,
    // large values would also pile up in the queue and then be encoded all at once.
    if ((poll.step.decided?.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES) return void this.#sendBatch([poll]);
    this.#queue.push(poll);
    if (poll.step.kind === 'commit') return this.#commitSoon();
    this.#hasVotes = true;
    this.#arm();
  }

  hurry(): void {
    if (this.#committing !== undefined) void this.#flush();
  }

  /** Nobody waits for a commit, so a message without votes doesn't hold up the next round. */
  #commitSoon(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#commits = nowMs - this.#committedMs < IDLE_MS ? this.#commits + 1 : 1;
    this.#committedMs = nowMs;
    this.#committing ??= this.#clock.setTimer(this.#commits <= PROMPT_COMMITS ? 0 : COMMIT_MS, () => {
      this.#committing = undefined;
      if (!this.#hasVotes) void this.#flush();
    });
  }

  /**
   * Schedules a send, keeping one round of requests in flight at a time. Waiting one event loop turn lets the batch
   * include the steps triggered by the last reply.
   */
  #arm(): void {
    if (this.#isBusy || !this.#hasVotes) return;
    this.#isBusy = true;
    this.#clock.setTimer(0, () => void this.#send());
  }

  async #send(): Promise<void> {
    await this.#flush();
    this.#isBusy = false;
    this.#arm();
  }

  #flush(): Promise<unknown> {
    this.#hasVotes = false;
    this.#committing?.cancel();
    this.#committing = undefined;
    const batches: Promise<void>[] = [];
    while (this.#queue.length > 0) batches.push(this.#sendBatch(this.#next()));
    return Promise.all(batches);
  }

  async #sendBatch(polls: readonly Asking[]): Promise<void> {
    const results = polls.length === 0 ? [] : await this.#request(polls.map(({ step }) => step));
    for (const [at, poll] of polls.entries()) poll.add(this, results[at]);
  }

  /** Takes the next batch from the queue. Skips steps whose poll has already finished, except for `accept`. */
  #next(): readonly Asking[] {
    const polls: Asking[] = [];
    let taken = 0;
    let bytes = 0;
    for (const poll of this.#queue) {
      if (polls.length >= BATCH.steps || bytes >= BATCH.bytes) break;
      taken++;
      if (poll.isOver && poll.step.kind !== 'accept') continue;
      polls.push(poll);
      const { decided } = poll.step;
      bytes += (decided?.bytes?.byteLength ?? 0) + (decided?.receipts?.length ?? 0);
    }
    this.#queue = this.#queue.slice(taken);
    return polls;
  }

  async #request(steps: readonly VoteStep[]): Promise<readonly StepResult[]> {
    if (this.#lapses !== this.#adopter.lapses) return [];
    const { era, number } = this.#list;
    const timeoutMs = voteTimeoutMs(this.#roundTripMs());
    const answer = await this.#adopter.ask(this.voter, { op: 'vote', era, number, steps }, timeoutMs);
    this.waitMs = answer?.waitMs ?? 0;
    this.cover = answer?.cover;
    this.hasMissedWrites = answer?.mayLack === true;
    this.hasLearned = answer?.hasLearned === true;
    if (answer === undefined) {
      this.markSilent();
      this.#adopter.doubted();
      return [];
    }
    this.#hasAnsweredSince = true;
    const { results = [], list, clusterMs, pauseMs } = answer;
    this.#pause = pauseMs
      ? { ms: Math.min(pauseMs, MAX_VOTE_PAUSE_MS), untilMs: this.#clock.monotonicMs() + MAX_VOTE_PAUSE_MS }
      : undefined;
    if (list !== undefined) this.#adopter.heard(list);
    // Discard a late reply. Its remaining TTLs were correct when it was sent, but this process may have been paused
    // since.
    const isLate = this.#clock.sinceMs(clusterMs) > timeoutMs;
    if (isLate) this.waitMs = 0;
    return results.length === steps.length && !isLate && this.#lapses === this.#adopter.lapses ? results : [];
  }
}
