import { delayText, wholeNumber } from '../arguments.js';
import { BadUsage, ClaimLost, isBlock, isPassing, TooOld } from '../errors.js';
import { keepAlive, onAbort, pause } from '../time.js';
import type { Duration, Task, WorkOptions } from '../types.js';
import { messageOf } from './content.js';
import type { QueueContext } from './requests.js';
import type { HeldTask } from './task.js';

const MAX_CONCURRENCY = 10_000;
const MAX_RETRY_DELAY_S = 60;

/** The pause after a take has failed on every node. */
const REST_MS = 1000;
/** A block can last for hours, so it is reported only this often. */
const BLOCK_REPORT_MS = 30_000;

/** Waits for a task without a time limit. */
type NextTask = (signal: AbortSignal) => Promise<HeldTask | undefined>;

/** One call of `work`: several loops that each take a task, run it and report the result. */
export class Work {
  readonly #context: QueueContext;
  readonly #next: NextTask;
  readonly #fn: (task: Task) => unknown;
  readonly #concurrency: number;
  readonly #retryDelay: string | undefined;
  readonly #onError: (error: unknown, task?: Task) => unknown;
  readonly #stop = new AbortController();
  /** When each kind of failed take was last reported. All loops fail together, and one report is enough. */
  readonly #reportedMs = { block: Number.NEGATIVE_INFINITY, other: Number.NEGATIVE_INFINITY };

  constructor(context: QueueContext, queue: string, next: NextTask, fn: (task: Task) => unknown, options: WorkOptions) {
    const warn = (error: unknown, task?: Task): void =>
      context.warn(
        task === undefined
          ? `cannot take a task from '${queue}', still trying: ${String(error)}`
          : `task '${task.id}' in '${queue}' failed in attempt ${task.attempts} of ${task.maxAttempts}: ${error instanceof Error ? String(error) : messageOf(error)}`,
      );
    const { onError = warn } = options;
    if (typeof fn !== 'function') throw new BadUsage('the first argument of work must be a function that runs a task');
    if (typeof onError !== 'function') throw new BadUsage("option 'onError' must be a function");
    this.#context = context;
    this.#next = next;
    this.#fn = fn;
    this.#concurrency = wholeNumber('concurrency', options.concurrency, 1, MAX_CONCURRENCY) ?? 1;
    this.#retryDelay = delayText('retryDelay', options.retryDelay);
    this.#onError = onError;
  }

  async run(signal: AbortSignal | undefined): Promise<void> {
    if (signal?.aborted) return;
    const stop = (): void => this.#stop.abort(signal?.reason);
    // `close()` doesn't wait for running tasks, because one of them may be the caller of `close()`.
    const [forget, unregister] = [onAbort(signal, stop), this.#context.calls.add(stop)];
    const ends = await Promise.allSettled(Array.from({ length: this.#concurrency }, () => this.#loop().finally(stop)));
    forget();
    unregister();
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
  }

  async #loop(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      const task = await this.#next(signal).catch((error: unknown) => this.#rest(error));
      if (task !== undefined) await this.#runTask(task);
    }
  }

  /** Pauses after a failed take. Throws the error if retrying can't help. */
  async #rest(error: unknown): Promise<undefined> {
    const { signal } = this.#stop;
    if (signal.aborted) return;
    if (!isPassing(error) || error instanceof TooOld) throw error;
    const kind = isBlock(error) ? 'block' : 'other';
    if (performance.now() - this.#reportedMs[kind] >= (kind === 'block' ? BLOCK_REPORT_MS : REST_MS)) {
      this.#reportedMs[kind] = performance.now();
      await this.#onError(error);
    }
    await pause(REST_MS, signal).catch(() => undefined);
  }

  async #runTask(task: HeldTask): Promise<void> {
    const delay = this.#retryDelay ?? Math.min(2 ** (task.attempts - 1), MAX_RETRY_DELAY_S);
    const errors: unknown[] = [];
    let result: unknown;
    try {
      // Throws if the task can't be decrypted. Anyone could have added such a task, so the function never sees it.
      task.bytes();
      result = await (task.timeLimit === undefined ? this.#fn.call(undefined, task) : this.#callWithLimit(task, delay));
    } catch (error) {
      // Stopping the worker is not the task's failure.
      if (!task.isEnded && isCausedBy(error, this.#stop.signal)) return task.release();
      errors.push(isCausedBy(error, task.signal) ? task.signal.reason : error);
    }
    if (!task.isEnded) {
      const ending = errors.length > 0 ? task.retry({ delay, error: errors[0] }) : finish(task, result);
      await ending.catch((error: unknown) => errors.push(error));
    }
    for (const error of errors) await this.#onError(error, task);
  }

  /** Stops waiting for the function at the limit. A function that hangs may leave nothing to keep the process alive. */
  #callWithLimit(task: HeldTask, delay: Duration): Promise<unknown> {
    const call = async (): Promise<unknown> => this.#fn.call(undefined, task);
    return Promise.race([task.failAtLimit(delay), call()]).finally(keepAlive());
  }
}

async function finish(task: HeldTask, result: unknown): Promise<void> {
  if (await task.done(result, {})) return;
  throw task.signal.reason ?? new ClaimLost(`lost the lease on task '${task.id}', so it may run again`);
}

/** Node.js wraps the abort reason in an `AbortError`. */
function isCausedBy(error: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted) return false;
  const { name, cause } = Object(error) as Partial<Error>;
  return name === 'AbortError' && (error === reason || cause === reason);
}
