import { majorityOf } from '../../basics/majority.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import type { RunningVoter } from '../../gossip/peers/latency.js';
import { whyBehind, whyNotServing } from '../../gossip/state/node-state.js';
import { within } from '../../ports/timers.js';
import type { HeldKey } from '../../wire/requests.js';
import { type CallOf, FINISH_VOTES, type JobCall, type JobOutcome, type QueueCall } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { Batches } from '../counters/batches.js';
import { Counters } from '../counters/counters.js';
import type { Queues } from '../queues/queues.js';
import { HEAD_BYTES } from '../queues/task.js';
import type { TaskIndex } from '../queues/task-index.js';

/** How long a new coordinator may look for tasks that it has missed, before it hands out those that it has. */
const TAKEOVER_MS = 1000;
/** How long `clear` may look for them. It fails after that. */
const SURVEY_MS = 4000;
/** A node that may lack tasks waits this long before it compares with the other voters again. */
const RECHECK_MS = 2000;

/** The calls that are wrong if the index lacks a task. */
const NEEDS_ALL: ReadonlySet<JobCall['kind']> = new Set(['stats', 'aside', 'tasks', 'clear', 'queues']);
const READS_INDEX: ReadonlySet<JobCall['kind']> = new Set(['take', 'release', ...NEEDS_ALL]);

const PARTIAL: JobOutcome = {
  kind: 'unsure',
  why: 'the node may lack tasks, because it is full',
};

const UNSURVEYED: JobOutcome = { kind: 'unsure', why: 'too few voters have reported their tasks' };

/**
 * Runs calls on counters and queues for the whole enclave. Nodes send their calls to the first candidate, so that
 * they don't compete for the same keys. That only saves time: nobody is elected, and any number of nodes may coordinate
 * at once.
 */
export class Coordinator {
  readonly counters: Pick<Counters, 'isShared' | 'markShared'>;
  readonly #parts: JobParts;
  readonly #increments: Batches;
  readonly #index: TaskIndex;
  readonly #queues: Queues;
  /** The last takeover, and the situation in which it started. */
  #takeover: { readonly situation: string; readonly finished: Promise<void> } | undefined;
  /** The running comparison, which all calls share. */
  #check: Promise<boolean> | undefined;
  #nextCheckMs = 0;
  /** The cursor of the last `clear` here. Its later pages need no further survey. */
  #surveyedCursor: string | undefined;
  /** The monotonic time of the last call that read the index. */
  #readMs = 0;

  constructor(parts: JobParts, index: TaskIndex, queues: Queues) {
    this.#parts = parts;
    this.#index = index;
    const counters = new Counters(parts, () => this.isSelf);
    this.counters = counters;
    this.#increments = new Batches(parts.clock, (call) => counters.increment(call));
    this.#queues = queues;
  }

  /** Whether this node is the first that its own calls go to. */
  get isSelf(): boolean {
    return this.#parts.cluster.latency.votersInOrder[0]?.member === undefined;
  }

  /** Never rejects. */
  async run(call: JobCall): Promise<JobOutcome> {
    const why = this.#objectionTo(call);
    if (why !== undefined) {
      this.#takeover = undefined;
      return { kind: 'declined', why };
    }
    if (call.kind === 'increment') return this.#increments.add(call);
    return await this.#runOnQueue(call);
  }

  async #runOnQueue(call: QueueCall): Promise<JobOutcome> {
    if (READS_INDEX.has(call.kind)) await this.#takeOver();
    if (call.kind === 'clear' && !(await this.#survey(call))) return UNSURVEYED;
    if (NEEDS_ALL.has(call.kind) && !(await this.#hasAllTasks())) return PARTIAL;
    // Only a comparison finds out that the missing tasks are gone.
    if (this.#index.lacksTasks) void this.#hasAllTasks();
    const outcome = await this.#queues.run(call);
    if (outcome.kind === 'cleared') this.#surveyedCursor = outcome.cursor;
    if (outcome.kind !== 'empty' || !this.#index.isPartial) return outcome;
    return (await this.#hasAllTasks()) ? this.#queues.run(call) : PARTIAL;
  }

  finishVotes(): Promise<void> {
    return this.#parts.cluster.conditional.finishVotes(isReservedKey);
  }

  #objectionTo({ kind }: JobCall): string | undefined {
    const state = this.#parts.cluster.state.now;
    if (whyNotServing(state) !== undefined) return 'the node is leaving the cluster';
    const why = whyBehind(state);
    if (why === 'no-majority') return 'no majority of the voters is answering';
    return why === 'catching-up' && READS_INDEX.has(kind) ? 'the node is still catching up' : undefined;
  }

  /**
   * Catches up if another node may have coordinated since the last call: the list has changed, this node has moved up,
   * or it has been suspected. A task that it has missed would otherwise be overtaken by later ones.
   */
  #takeOver(): Promise<void> {
    const place = this.#parts.cluster.latency.votersInOrder.findIndex(({ member }) => member === undefined);
    const situation = `${this.#parts.cluster.voterTable.list?.number} ${place} ${this.#parts.self.incarnation}`;
    // Calls reach a later voter only while their node avoids the first.
    const isReturning = place !== 0 && this.#parts.clock.monotonicMs() - this.#readMs > RECHECK_MS;
    this.#readMs = this.#parts.clock.monotonicMs();
    if (isReturning || this.#takeover?.situation !== situation)
      this.#takeover = { situation, finished: this.#catchUp() };
    return this.#takeover.finished;
  }

  /** Every confirmed task is on a majority of the voters, so a silent one doesn't hold this up. */
  async #catchUp(): Promise<void> {
    const votes = this.finishVotes();
    const copied = this.#untilMajority((onCopied) => this.#compare('copy-all', onCopied));
    await within(this.#parts.clock, Promise.all([votes, copied]), TAKEOVER_MS);
  }

  /**
   * Gets every confirmed task from a majority, and returns whether that worked. A takeover isn't enough for that: a node
   * can't tell that others have avoided it, and a voter may have a task only as a vote.
   */
  async #survey({ cursor }: CallOf<'clear'>): Promise<boolean> {
    const { replicaClient, repair } = this.#parts.cluster;
    if (cursor !== undefined && cursor === this.#surveyedCursor) return true;
    const stop = new AbortController();
    const copy = async ({ member, instance }: RunningVoter): Promise<boolean> => {
      if (member === undefined) return this.finishVotes().then(() => true);
      const { kind } = await replicaClient.ask<'job'>(member, { op: 'job', call: FINISH_VOTES }, SURVEY_MS);
      return kind === 'ok' && (await repair.takeFrom(member, instance, stop.signal)) !== 'failed';
    };
    const copied = this.#untilMajority((onCopied) =>
      Promise.all(this.#parts.cluster.latency.votersInOrder.map(async (each) => (await copy(each)) && onCopied())),
    );
    const isComplete = await within(this.#parts.clock, copied, SURVEY_MS);
    stop.abort();
    return isComplete === true;
  }

  /** Resolves with true once a majority of the voters has been copied, or with false if `copyAll` ends before that. */
  #untilMajority(copyAll: (onCopied: () => void) => Promise<unknown>): Promise<boolean> {
    let needed = majorityOf(this.#parts.cluster.voterTable.list?.voters.length ?? 1);
    return new Promise((resolve) => void copyAll(() => --needed === 0 && resolve(true)).then(() => resolve(false)));
  }

  /** Whether this node has every task. A full node often does: it may be alone, or the others may be just as full. */
  async #hasAllTasks(): Promise<boolean> {
    if (!this.#index.isPartial) return true;
    if (this.#parts.clock.monotonicMs() < this.#nextCheckMs) return false;
    this.#check ??= this.#compare('stop-if-lacking').finally(() => {
      this.#check = undefined;
    });
    return this.#check;
  }

  /** Copies from the other running voters. Returns whether this node is now known to have all their tasks. */
  async #compare(mode: 'copy-all' | 'stop-if-lacking', onCopied?: () => void): Promise<boolean> {
    const stop = new AbortController();
    let lacksTasks = false;
    const onUnheld = ({ key, bytes }: HeldKey): void => {
      lacksTasks ||= isReservedKey(key) && bytes > HEAD_BYTES;
      if (lacksTasks && mode === 'stop-if-lacking') stop.abort();
    };
    const copies = this.#parts.cluster.latency.votersInOrder.map(async ({ member, instance }) => {
      const isCopied =
        !member || (await this.#parts.cluster.repair.takeFrom(member, instance, stop.signal, onUnheld)) !== 'failed';
      this.#index.lacksTasks ||= lacksTasks;
      if (isCopied) onCopied?.();
      return isCopied;
    });
    const isFinished = (await within(this.#parts.clock, Promise.all(copies), TAKEOVER_MS))?.every(Boolean) ?? false;
    stop.abort();
    if (isFinished || lacksTasks) this.#index.lacksTasks = lacksTasks;
    const hasAll = isFinished && !lacksTasks;
    this.#nextCheckMs = hasAll ? 0 : this.#parts.clock.monotonicMs() + RECHECK_MS;
    return hasAll;
  }
}
