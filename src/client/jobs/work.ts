import { delayText, wholeNumber } from '../arguments.js';
import { BadUsage, ClaimLost, isBlock, isPassing, TooOld } from '../errors.js';
import { onAbort, pause } from '../time.js';
import type { Task, WorkOptions } from '../types.js';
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
          : `task '${task.id}' in '${queue}' failed in attempt ${task.attempts} of ${task.maxAttempts}: ${String(error)}`,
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
    const stop = (): void => this.#stop.abort();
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
    const errors: unknown[] = [];
    try {
      // Throws if the task can't be decrypted. Anyone could have added such a task, so the function never sees it.
      task.bytes();
      await this.#fn.call(undefined, task);
    } catch (error) {
      errors.push(error);
    }
    if (!task.isEnded) await this.#end(task, errors.length > 0).catch((error: unknown) => errors.push(error));
    for (const error of errors) await this.#onError(error, task);
  }

  async #end(task: HeldTask, hasFailed: boolean): Promise<void> {
    if (hasFailed)
      await task.retry({ delay: this.#retryDelay ?? Math.min(2 ** (task.attempts - 1), MAX_RETRY_DELAY_S) });
    else if (!(await task.done())) throw new ClaimLost(`lost the lease on task '${task.id}', so it may run again`);
  }
}
