import type { QuestionClock } from '../gossip/ports/questions.js';

/** Timer delays must fit in 31 bits. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The platform's clock and timers. The timers keep the process alive. */
export const platformClock: QuestionClock = {
  monotonicMs: () => performance.now(),
  setTimer(ms, task) {
    const timer = setTimeout(task, Math.max(0, Math.min(ms, MAX_TIMER_MS)));
    return { cancel: () => clearTimeout(timer) };
  },
};

/** The abort reason for a timeout. */
export class TimeUp extends Error {}

/** @param ms the configured timeout, not the time that actually passed */
export function noAnswerWithin(ms: number): TimeUp {
  return new TimeUp(`no response within ${secondsText(ms)}`);
}

export function secondsText(ms: number): string {
  return `${Math.round(ms / 10) / 100} s`;
}

/** Abort callbacks for each signal. They share one listener, because Node.js warns of a leak if a signal has many. */
const waiting = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `task` when `signal` aborts. Returns a function that unregisters it. */
export function onAbort(signal: AbortSignal | undefined, task: () => void): () => void {
  if (signal === undefined) return () => {};
  const tasks = waiting.get(signal) ?? listen(signal);
  tasks.add(task);
  return () => tasks.delete(task);
}

function listen(signal: AbortSignal): Set<() => void> {
  const tasks = new Set<() => void>();
  waiting.set(signal, tasks);
  signal.addEventListener('abort', () => {
    for (const task of tasks) task();
  });
  return tasks;
}

/**
 * Runs `task` with a signal that aborts after `ms`, when `signal` aborts, or when the task calls `giveUp`. The timer
 * and the listener are removed when the task finishes.
 *
 * @param sinceMs when the timeout starts, on the `performance.now()` clock
 */
export async function within<T>(
  ms: number,
  signal: AbortSignal | undefined,
  task: (signal: AbortSignal, giveUp: (reason: Error) => void) => Promise<T>,
  sinceMs: number = performance.now(),
): Promise<T> {
  signal?.throwIfAborted();
  const controller = new AbortController();
  const timeUp = () => controller.abort(noAnswerWithin(ms));
  // Node.js 24 prints a warning if a delay is negative.
  const leftMs = Math.max(0, sinceMs + ms - performance.now());
  // Treat a delay too long for a timer as unlimited. Clamping it would cause a timeout after a few weeks.
  const timer = ms > MAX_TIMER_MS ? undefined : setTimeout(timeUp, leftMs);
  const forget = onAbort(signal, () => controller.abort(signal?.reason));
  try {
    return await task(controller.signal, (reason) => controller.abort(reason));
  } finally {
    clearTimeout(timer);
    forget();
  }
}

/** Resolves after `ms`. Rejects with the abort reason as soon as `signal` aborts. */
export async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  signal?.throwIfAborted();
  if (ms <= 0) return;
  await new Promise<void>((resolve, reject) => {
    const end = () => {
      clearTimeout(timer);
      forget();
      if (signal?.aborted) reject(signal.reason);
      else resolve();
    };
    const timer = setTimeout(end, Math.min(ms, MAX_TIMER_MS));
    const forget = onAbort(signal, end);
  });
}

/** Calls `task` after `ms` without keeping the process alive. Returns a function that cancels the timer. */
export function later(ms: number, task: () => void): () => void {
  const timer: unknown = setTimeout(task, Math.min(ms, MAX_TIMER_MS));
  // Node.js and Bun return an object, Deno a number.
  const { Deno } = globalThis as { Deno?: { unrefTimer(timer: unknown): void } };
  if (typeof timer === 'object') (timer as { unref?(): void }).unref?.();
  else Deno?.unrefTimer(timer);
  return () => clearTimeout(timer as number);
}

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

/**
 * Starts a stopwatch that keeps running while the machine sleeps. The monotonic clock stops during sleep, and the wall
 * clock can be set back, so it reads whichever has advanced more.
 */
export function stopwatch(): Stopwatch {
  const [startMs, wallMs] = [performance.now(), Date.now()];
  return () => Math.max(performance.now() - startMs, Date.now() - wallMs);
}

/** Timers stop during sleep too, so `laterOn` checks its stopwatch at this interval, in milliseconds. */
const WAKE_MS = 250;

/** Like `later`, but calls `task` once `elapsed` has reached `ms`, and never earlier. */
export function laterOn(elapsed: Stopwatch, ms: number, task: () => void): () => void {
  const wait = () => later(Math.max(0, Math.min(ms - elapsed(), WAKE_MS)), look);
  const look = () => {
    if (elapsed() >= ms) task();
    else cancel = wait();
  };
  let cancel = wait();
  return () => cancel();
}
