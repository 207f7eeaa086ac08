import { canShareWork } from './connection/platform.js';
import { onAbort, within } from './time.js';

interface Waiter {
  readonly sinceMs: number;
  /** Cleared if the caller has given up. */
  start: (() => void) | undefined;
  next: Waiter | undefined;
}

/** The calls that hold or want the slots of one name. */
export interface Line {
  taken: number;
  first: Waiter | undefined;
  last: Waiter | undefined;
  /** When a call in this line last succeeded, on the monotonic clock. Callers may use it for their timeouts. */
  movedMs: number;
}

interface SlotLimits {
  readonly signal: AbortSignal | undefined;
  readonly timeoutMs: number;
  timedOut(): Error;
}

/** Limits how many calls with the same name run at once. The others wait, and start in the order in which they came. */
export class Slots {
  #size: number;
  /** Has an entry for each name with a running call. */
  readonly #lines = new Map<string, Line>();

  constructor(size: number) {
    this.#size = canShareWork() ? size : Number.POSITIVE_INFINITY;
  }

  /** Takes a slot if one is free. The caller must `release` it. */
  take(name: string): Line | undefined {
    let line = this.#lines.get(name);
    if (line === undefined) {
      line = { taken: 0, first: undefined, last: undefined, movedMs: Number.NEGATIVE_INFINITY };
      this.#lines.set(name, line);
    }
    if (line.taken >= this.#size) return undefined;
    line.taken++;
    return line;
  }

  /** Like `take`, but waits for a slot. Rejects with the abort reason as soon as `signal` aborts. */
  wait(name: string, signal: AbortSignal | undefined): Promise<Line> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    const free = this.take(name);
    if (free !== undefined) return Promise.resolve(free);
    const line = this.#lines.get(name) as Line;
    return new Promise((resolve, reject) => {
      const start = (): void => {
        forget();
        resolve(line);
      };
      const waiter: Waiter = { sinceMs: performance.now(), start, next: undefined };
      const forget = onAbort(signal, () => {
        waiter.start = undefined;
        reject(signal?.reason);
      });
      if (line.last === undefined) line.first = waiter;
      else line.last.next = waiter;
      line.last = waiter;
    });
  }

  /** Like `wait`, but returns `undefined` after `ms`. */
  waitAtMost(name: string, ms: number, signal: AbortSignal | undefined): Promise<Line | undefined> {
    return within(ms, signal, (limited) => this.wait(name, limited)).catch(() => void signal?.throwIfAborted());
  }

  /**
   * Runs `task` in a slot. The timeout for the wait restarts whenever another task succeeds, so a burst doesn't fail just
   * because it is long. It needs no timer, because the tasks ahead time out first.
   */
  async run<T>(name: string, { signal, timeoutMs, timedOut }: SlotLimits, task: () => Promise<T>): Promise<T> {
    const startMs = performance.now();
    const free = this.take(name);
    const line = free ?? (await this.wait(name, signal));
    try {
      if (free === undefined && performance.now() - Math.max(startMs, line.movedMs) >= timeoutMs) throw timedOut();
      const result = await task();
      line.movedMs = performance.now();
      return result;
    } finally {
      this.release(name);
    }
  }

  /** How long the first call in the line has been waiting, in milliseconds. */
  longestWaitMs(name: string): number {
    const first = this.#lines.get(name)?.first;
    return first === undefined ? 0 : performance.now() - first.sinceMs;
  }

  get size(): number {
    return this.#size;
  }

  /** Takes effect at the next `release`. */
  resize(size: number): void {
    if (canShareWork()) this.#size = size;
  }

  release(name: string): void {
    const line = this.#lines.get(name) as Line;
    line.taken--;
    for (; line.first !== undefined && line.taken < this.#size; line.first = line.first.next) {
      if (line.first.start !== undefined) line.taken++;
      line.first.start?.();
    }
    if (line.first === undefined) line.last = undefined;
    if (line.taken === 0) this.#lines.delete(name);
  }
}
