import { AGAIN_MS } from '../calls/conditional.js';
import { Lease } from '../calls/lease.js';
import type { ClientAnswer } from '../entry.js';
import { BLOCK_POLL_MS, Busy, canWaitOut, OutcomeUnknown } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { randomHex } from '../secrets.js';
import { pause, within } from '../time.js';
import type { AskedTtl } from '../ttls.js';
import type { TaskContent } from '../types.js';
import { contentOf, type TaskJson } from './content.js';
import { POLL_MS, type QueueContext, queryOf, queueRequest, randomId, settle } from './requests.js';

/** How many of a client's takes wait on the node, for each queue. The others wait in the client, which costs nothing. */
export const MAX_POLLS = 32;

/** How long a take that has failed tries to release its task. After that, the lease runs out instead. */
const RELEASE_MS = 3000;

/** A take fails once this many tasks have arrived after the end of their lease. Each may cost an attempt. */
const MAX_LATE = 2;

interface TakenJson extends TaskJson {
  readonly fence: number;
  readonly lease: number;
  readonly max_attempts: number;
  readonly waited_ms: number;
  readonly result_ttl?: number;
  readonly time_limit?: number;
}

interface TakeJson {
  readonly task: TakenJson | null;
  /** Without a task, this means that a task came after the take's deadline. The take must ask again at once. */
  readonly more?: boolean;
}

/** A task with a lease that nothing renews yet. */
export interface Taken {
  readonly content: TaskContent;
  readonly fence: number;
  readonly maxAttempts: number;
  readonly leaseId: string;
  /** The length of the lease that the node granted. */
  readonly seconds: number;
  readonly lease: Lease;
  /** In seconds. Set only if the producer wants a result. */
  readonly resultTtl: number | undefined;
  /** In seconds. */
  readonly timeLimit: number | undefined;
  /** Whether further tasks were waiting. 0.3.0 doesn't say, and can't take a task in `done` either. */
  readonly hasMore: boolean | undefined;
}

export interface TakeTerms {
  readonly queue: string;
  /** May be `Infinity`. */
  readonly waitMs: number;
  readonly lease: AskedTtl;
  readonly signal: AbortSignal;
  /** `work` names its process in the lease id. It also reports a block instead of waiting it out. */
  readonly isForWork?: boolean;
}

/** Created lazily, because Workers allow no random numbers while a module loads. */
let workerId: string | undefined;

/** Tells the nodes which tasks would die together, so that they can separate them after a crash. */
function workerLeaseId(): string {
  workerId ??= randomHex(8);
  return `${workerId}--${randomId()}`;
}

/** One call of `take`. All its requests have the same lease id, so repeating one never takes a second task. */
export class Take {
  readonly #context: QueueContext;
  readonly #terms: TakeTerms;
  readonly #endMs: number;
  readonly #leaseId: string;
  /** The node that got the latest request. */
  #url: string | undefined;
  /** Starts with the latest request. */
  #lease: Lease | undefined;
  #late = 0;
  #hasMore: boolean | undefined;
  /** Whether a `done` has asked for this take's task, and what it got if that is known. */
  #isInDone = false;
  #brought: TakenJson | null | undefined;

  constructor(context: QueueContext, terms: TakeTerms) {
    this.#context = context;
    this.#terms = terms;
    this.#leaseId = terms.isForWork ? workerLeaseId() : randomId();
    this.#endMs = performance.now() + terms.waitMs;
  }

  /** Returns what a `done` adds to its query to take the task. Its repeats add nothing, and `run` asks instead. */
  queryForDone(url: string): string {
    if (this.#isInDone || this.#terms.signal.aborted) return '';
    this.#isInDone = true;
    this.#sendingTo(url);
    return `&${queryOf({ next: this.#leaseId, lease: this.#terms.lease })}`;
  }

  readDone(answer: ClientAnswer): void {
    if (answer.status !== 200) return;
    const { task, more } = jsonIn<Partial<TakeJson> & { readonly done: true }>(answer, 'done');
    this.#brought = task;
    this.#hasMore = more;
  }

  #sendingTo(url: string): void {
    this.#url = url;
    this.#lease = new Lease();
  }

  async run(): Promise<Taken | undefined> {
    const [{ polls }, { queue, waitMs, signal }] = [this.#context, this.#terms];
    const hasSlot = waitMs > 0 && (polls.take(queue) !== undefined || (await this.#waitForSlot()));
    try {
      return await this.#poll();
    } catch (error) {
      // Release before rejecting, because the program may exit as soon as the call rejects.
      if (signal.aborted || error instanceof OutcomeUnknown || this.#late > 0 || this.#isInDone) await this.release();
      throw error;
    } finally {
      if (hasSlot) polls.release(queue);
    }
  }

  get #leftMs(): number {
    return Math.max(0, Math.ceil(this.#endMs - performance.now()));
  }

  /** Returns false if the wait is over first. The take then asks once, because only a node knows that nothing came. */
  async #waitForSlot(): Promise<boolean> {
    const { queue, waitMs, signal } = this.#terms;
    try {
      await within(waitMs, signal, (limited) => this.#context.polls.wait(queue, limited));
      return true;
    } catch {
      signal.throwIfAborted();
      return false;
    }
  }

  async #poll(): Promise<Taken | undefined> {
    for (;;) {
      const task = this.#brought === undefined ? await this.#askAfterBlock() : this.#brought;
      const lease = this.#lease as Lease;
      this.#brought = undefined;
      if (task !== null) {
        const taken = await this.#accept(task, lease);
        if (taken !== undefined) return taken;
      } else if (!this.#hasMore) {
        if (this.#leftMs === 0) return undefined;
        await pause(Math.min(this.#leftMs, AGAIN_MS - lease.age()), this.#terms.signal);
      }
    }
  }

  async #askAfterBlock(): Promise<TakenJson | null> {
    for (;;) {
      try {
        return await this.#ask();
      } catch (error) {
        if (this.#terms.isForWork || !canWaitOut(error, this.#endMs)) throw error;
      }
      await pause(BLOCK_POLL_MS, this.#terms.signal);
    }
  }

  async #ask(): Promise<TakenJson | null> {
    const { queue, lease, signal } = this.#terms;
    const query = (url: string): string => {
      this.#sendingTo(url);
      return queryOf({ wait: `${Math.min(this.#leftMs, POLL_MS)}ms`, lease, lease_id: this.#leaseId });
    };
    const [request, waitsMs] = [queueRequest('TAKE', queue, query, signal), Math.min(this.#leftMs, POLL_MS)];
    const { answer } = await settle(this.#context.nodes, waitsMs > 0 ? { ...request, waitsMs } : request);
    const { task, more } = jsonIn<TakeJson>(answer, 'task');
    this.#hasMore = more;
    return task;
  }

  /** Returns `undefined` if the lease has already run out. Asking again then renews it, or gets another task. */
  async #accept(task: TakenJson, lease: Lease): Promise<Taken | undefined> {
    const [{ queue, signal }, { fence, lease: seconds }, hasMore] = [this.#terms, task, this.#hasMore];
    const content = await contentOf(this.#context.cipher, queue, task);
    signal.throwIfAborted();
    const { max_attempts: maxAttempts, result_ttl: resultTtl, time_limit: timeLimit } = task;
    // A time limit shortens the lease, which is no cause for a warning.
    if (timeLimit === undefined || seconds < timeLimit)
      this.#context.ttlWarnings.check('lease', `${queue}/${task.id}`, this.#terms.lease, seconds);
    lease.startLater(task.waited_ms);
    if (lease.age() < seconds * 1000)
      return { content, fence, maxAttempts, resultTtl, timeLimit, leaseId: this.#leaseId, seconds, lease, hasMore };
    if (++this.#late < MAX_LATE) return undefined;
    const message = `the ${seconds} s lease on a task of '${queue}' ran out before the task arrived; use a longer lease`;
    throw new Busy(message, 408, Number.POSITIVE_INFINITY, 'timed_out');
  }

  /** Puts back any task that this take got. Never rejects. */
  async release(): Promise<void> {
    if (this.#url === undefined) return;
    const { nodes } = this.#context;
    // Any node can return the task, but only the node that has the take can end its wait.
    const urls = [...new Set([this.#url, ...nodes.urls])];
    const query = queryOf({ lease_id: this.#leaseId });
    await within(RELEASE_MS, undefined, (signal) =>
      settle(nodes, queueRequest('RELEASE', this.#terms.queue, query, signal), urls),
    ).catch(() => undefined);
  }
}
