import { checkOptions } from './arguments.js';
import { canShareWork } from './connection/platform.js';
import { BadUsage, blocksUntil, mayPassSoon, withCode } from './errors.js';
import { keepAlive, later, stopwatch, within } from './time.js';
import { ROUND_MS } from './waiting.js';

/** Some browsers and test runners lack these symbols. esbuild and Babel then compile `using` to the same fallbacks. */
export const DISPOSE: typeof Symbol.dispose = Symbol.dispose ?? Symbol.for('Symbol.dispose');
export const ASYNC_DISPOSE: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose');

export function clientClosed(): BadUsage {
  return withCode(new BadUsage('the client is closed; call connect() to create a new one'), 'client_closed');
}

/** The work that `close()` must end. */
export class Closers {
  /** One entry for each running call or held lease. */
  readonly #closers = new Set<() => unknown>();
  /** One entry for each lock or task that is being freed. */
  readonly #cleanUps = new Set<Promise<unknown>>();
  #isClosed = false;
  /** Shared by the calls that have no signal of their own. */
  #closing: AbortController | undefined;

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Throws `BadUsage` if the client is closed, or if the call has an unknown option. */
  checkCall(method: string, options: unknown, allowed: readonly string[]): void {
    if (this.#isClosed) throw clientClosed();
    checkOptions(method, options, allowed);
  }

  /** Returns a function that unregisters `close`. Call it when the work ends. */
  add(close: () => unknown): () => void {
    this.#closers.add(close);
    return () => this.#closers.delete(close);
  }

  /** Runs `task` with a signal that also aborts on `closeAll`, which then waits for the task. */
  async run<T>(signal: AbortSignal | undefined, task: (signal: AbortSignal) => Promise<T>): Promise<T> {
    if (signal === undefined && canShareWork()) {
      this.#closing ??= new AbortController();
      return this.finish(task(this.#closing.signal));
    }
    return within(Number.POSITIVE_INFINITY, signal, (limited, abort) => {
      const running = task(limited);
      const close = (): unknown => {
        abort(clientClosed());
        return running;
      };
      return running.finally(this.add(close));
    });
  }

  /** Makes `closeAll` wait for a call that is already running. */
  finish<T>(running: Promise<T>): Promise<T> {
    const unregister = this.add(() => running);
    running.then(unregister, unregister);
    return running;
  }

  /**
   * Frees a lock or a task that this client may still have. Resolves after the first try, which `closeAll` waits for.
   * Further tries outlast an outage for `forMs` or until the client is closed, but don't keep the process alive.
   *
   * @param free returns or throws its error
   */
  cleanUp(forMs: number, free: () => Promise<unknown>): Promise<void> {
    const first = this.finish(this.#tryToFree(forMs, free));
    this.trackCleanUp(first);
    return first;
  }

  /** Like `cleanUp`, if the first try has already failed. */
  cleanUpLater(forMs: number, free: () => Promise<unknown>): void {
    if (forMs <= 0) return;
    const paused = new Promise<void>((resolve) => later(ROUND_MS, resolve));
    this.trackCleanUp(paused.then(() => (this.#isClosed ? undefined : this.#tryToFree(forMs - ROUND_MS, free))));
  }

  async #tryToFree(forMs: number, free: () => Promise<unknown>): Promise<void> {
    const age = stopwatch();
    const result = await free().catch((error: unknown) => error);
    const leftMs = forMs - age();
    if (mayPassSoon(result) && !blocksUntil(result, performance.now() + leftMs)) this.cleanUpLater(leftMs, free);
  }

  /** Makes `untilCleanedUp` wait for work that frees a lock or a task. */
  trackCleanUp(running: Promise<unknown>): void {
    const forget = (): boolean => this.#cleanUps.delete(running);
    this.#cleanUps.add(running);
    running.then(forget, forget);
  }

  /** Keeps the process alive until every clean-up has succeeded or given up. */
  async untilCleanedUp(): Promise<void> {
    const letGo = keepAlive();
    while (this.#cleanUps.size > 0) await Promise.allSettled(this.#cleanUps);
    letGo();
  }

  async closeAll(): Promise<void> {
    this.#isClosed = true;
    this.#closing?.abort(clientClosed());
    await Promise.allSettled([...this.#closers].map(async (close) => close()));
  }
}
