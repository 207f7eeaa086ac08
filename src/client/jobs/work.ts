import { ceilingMs } from '../../ports/backoff.js';
import { delayText, wholeNumber } from '../arguments.js';
import { BadUsage, ClaimLost, isBlock, isPassing, isUnsuitable } from '../errors.js';
import { keepAlive, onAbort, pause } from '../time.js';
import { type AskedTtl, secondsIn } from '../ttls.js';
import type { Duration, Task, WorkOptions } from '../types.js';
import { ROUND_MS } from '../waiting.js';
import { MAX_ERROR_BYTES } from './content.js';
import { withCauses } from './error-text.js';
import { Grace } from './grace.js';
import type { QueueContext } from './requests.js';
import { Take } from './take.js';
import { HeldTask } from './task.js';

const MAX_CONCURRENCY = 10_000;
const RETRY_DELAY = { baseMs: 1000, capMs: 60_000 } as const;

/** A block can last for hours, so it is reported only this often. */
const BLOCK_REPORT_MS = 30_000;

/**
 * One call of `work`. Each slot takes a task, runs it and reports the result. Only one idle slot waits on the node, so
 * that workers take turns. While more tasks are waiting, each task that arrives starts two idle slots, and a slot takes
 * its next task in the request that finishes the last.
 */
export class Work {
  readonly #context: QueueContext;
  readonly #queue: string;
  readonly #lease: AskedTtl;
  readonly #fn: (task: Task) => unknown;
  readonly #concurrency: number;
  readonly #retryDelay: string | undefined;
  readonly #onError: (error: unknown, task?: Task) => unknown;
  readonly #stop = new AbortController();
  /** When each kind of failed take was last reported. Slots fail together, and one report is enough. */
  readonly #reportedMs = { block: Number.NEGATIVE_INFINITY, other: Number.NEGATIVE_INFINITY };
  /** The slots that are taking or running a task. */
  #busySlots = 0;
  #hasWaitingTake = false;
  /** What the latest take said. See `Taken`. */
  #hasMore = false;
  #failure: { readonly error: unknown } | undefined;
  #onEnd = (): void => {};

  constructor(
    context: QueueContext,
    queue: string,
    lease: AskedTtl,
    fn: (task: Task) => unknown,
    options: WorkOptions,
  ) {
    const warn = (error: unknown, task?: Task): void =>
      context.warn(
        task === undefined
          ? `cannot take a task from '${queue}', still trying: ${String(error)}`
          : `task '${task.id}' in '${queue}' failed in attempt ${task.attempts} of ${task.maxAttempts}: ${describe(error)}`,
      );
    const { onError = warn } = options;
    if (typeof fn !== 'function') throw new BadUsage('the first argument of work must be a function that runs a task');
    if (typeof onError !== 'function') throw new BadUsage("option 'onError' must be a function");
    this.#context = { ...context, grace: new Grace(this.#stop.signal, context.nodes.timeoutMs) };
    this.#queue = queue;
    this.#lease = lease;
    this.#fn = fn;
    this.#concurrency = wholeNumber('concurrency', options.concurrency, 1, MAX_CONCURRENCY) ?? 1;
    this.#retryDelay = delayText('retryDelay', options.retryDelay);
    this.#onError = onError;
  }

  async run(signal: AbortSignal | undefined): Promise<void> {
    if (signal?.aborted) return;
    const stop = (): void => this.#stop.abort(signal?.reason);
    // `close()` doesn't wait for running tasks, because one of them may be the caller of `close()`.
    const forget = onAbort(signal, stop);
    const unregister = this.#context.calls.add(stop);
    await new Promise<void>((resolve) => {
      this.#onEnd = resolve;
      this.#startSlot();
    });
    forget();
    unregister();
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  get #needsTake(): boolean {
    return !this.#stop.signal.aborted && (!this.#hasWaitingTake || this.#hasMore);
  }

  #startSlot(): void {
    if (this.#busySlots < this.#concurrency && this.#needsTake) void this.#runSlot();
  }

  async #runSlot(): Promise<void> {
    this.#busySlots++;
    try {
      while (this.#needsTake) {
        let task = await this.#take();
        while (task !== undefined) {
          this.#startSlot();
          this.#startSlot();
          task = await this.#runTask(task);
        }
      }
    } catch (error) {
      this.#failure ??= { error };
      this.#stop.abort();
    }
    if (--this.#busySlots === 0) this.#onEnd();
  }

  /** Waits for a task, unless another slot already does. */
  async #take(): Promise<HeldTask | undefined> {
    const waits = !this.#hasWaitingTake;
    this.#hasWaitingTake = true;
    try {
      return await this.#context.calls.finish(this.#hold(this.#newTake(waits ? Number.POSITIVE_INFINITY : 0)));
    } catch (error) {
      return await this.#rest(error);
    } finally {
      if (waits) this.#hasWaitingTake = false;
    }
  }

  #newTake(waitMs: number): Take {
    const { signal } = this.#stop;
    return new Take(this.#context, { queue: this.#queue, waitMs, lease: this.#lease, signal, isForWork: true });
  }

  async #hold(take: Take): Promise<HeldTask | undefined> {
    const taken = await take.run();
    this.#hasMore = taken?.hasMore ?? false;
    return taken && new HeldTask(this.#context, this.#queue, taken, secondsIn(this.#lease));
  }

  /** Pauses after a failed take. Throws the error if retrying can't help. */
  async #rest(error: unknown): Promise<undefined> {
    const { signal } = this.#stop;
    if (signal.aborted) return;
    this.#hasMore = false;
    if (!isPassing(error) || isUnsuitable(error)) throw error;
    const kind = isBlock(error) ? 'block' : 'other';
    if (performance.now() - this.#reportedMs[kind] >= (kind === 'block' ? BLOCK_REPORT_MS : ROUND_MS)) {
      this.#reportedMs[kind] = performance.now();
      await this.#onError(error);
    }
    await pause(ROUND_MS, signal).catch(() => undefined);
  }

  /** Returns the slot's next task if finishing this one brought it. */
  async #runTask(task: HeldTask): Promise<HeldTask | undefined> {
    const delay = this.#retryDelay ?? ceilingMs(task.attempts - 1, RETRY_DELAY) / 1000;
    const errors: unknown[] = [];
    let result: unknown;
    try {
      // Throws if the task can't be decrypted. Anyone could have added such a task, so the function never sees it.
      task.bytes();
      result = await this.#callUntilLost(task, delay);
    } catch (error) {
      // Stopping the worker is not the task's failure.
      if (!task.isEnded && isCausedBy(error, this.#stop.signal)) return void (await task.release());
      errors.push(isCausedBy(error, task.signal) ? task.signal.reason : error);
    }
    let next: HeldTask | undefined;
    if (!task.isEnded && errors.length === 0) {
      next = await this.#context.calls.finish(this.#finish(task, result, errors));
    } else if (!task.isEnded) {
      await task.retry({ delay, error: errors[0] }).catch((error: unknown) => errors.push(error));
    }
    for (const error of errors) await this.#onError(error, task);
    return next;
  }

  /** Adds a failure to `errors`. It then returns no next task, because the slot isn't free until `onError` returns. */
  async #finish(task: HeldTask, result: unknown, errors: unknown[]): Promise<HeldTask | undefined> {
    const next = this.#hasMore && !this.#stop.signal.aborted ? this.#newTake(0) : undefined;
    try {
      // If the take fails, the slot's next take reports why.
      if (await task.doneAndTake(result, next))
        return next && !next.isReleased ? await this.#hold(next).catch(() => undefined) : undefined;
      errors.push(task.signal.reason ?? new ClaimLost(`lost the lease on task '${task.id}', so it may run again`));
    } catch (error) {
      errors.push(error);
    }
    await next?.release();
    return undefined;
  }

  /** Stops waiting for the function when the lease is lost or the time limit passes. */
  #callUntilLost(task: HeldTask, delay: Duration): Promise<unknown> {
    const running = new Promise((resolve, reject) => {
      task.watchLoss(delay, reject);
      Promise.resolve(this.#fn.call(undefined, task)).then(resolve, reject);
    });
    // A function that hangs may leave nothing to keep the process alive until the limit.
    return task.timeLimit === undefined ? running : running.finally(keepAlive());
  }
}

function describe(error: unknown): string {
  const name = error instanceof Error && error.message !== '' ? `${error.name}: ` : '';
  return name + withCauses(error, MAX_ERROR_BYTES);
}

/** Node.js wraps the abort reason in an `AbortError`. */
function isCausedBy(error: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted) return false;
  const { name, cause } = Object(error) as Partial<Error>;
  return name === 'AbortError' && (error === reason || cause === reason);
}
