import { durationText } from '../basics/duration.js';
import { MAX_TIMER_MS, startLongTimer } from '../basics/long-timer.js';
import type { Rng } from '../ports/ports.js';
import type { QuestionClock } from '../ports/questions.js';
import { isHidden, onResume, unchained } from './tab.js';

/** A timer that is this many milliseconds late means that the process has stalled. */
const STALL_MS = 10;

/** After a stall, a timeout is extended by at most this many milliseconds, and at most this many times. */
const MAX_GRACE_MS = 500;
const MAX_GRACES = 5;

function startTimer(ms: number, task: () => void, keepsAlive = true): () => void {
  return startLongTimer(ms, task, (partMs, onEnd) => startShortTimer(partMs, onEnd, keepsAlive));
}

function startShortTimer(ms: number, task: () => void, keepsAlive: boolean): () => void {
  if (!isHidden()) return setTimer(ms, task, keepsAlive);
  const dueMs = performance.now() + ms;
  return unchained(() => setTimer(dueMs - performance.now(), task, keepsAlive));
}

/** Cancels with the matching `clearTimeout`, because a test may switch between real and fake timers meanwhile. */
function setTimer(ms: number, task: () => void, keepsAlive: boolean): () => void {
  const clear = clearTimeout;
  // Node.js 24 prints a warning if a delay is negative.
  const timer: unknown = setTimeout(task, Math.max(0, ms));
  if (!keepsAlive) unref(timer);
  return () => clear(timer as number);
}

/** Node.js and Bun return an object for a timer, Deno a number. */
function unref(timer: unknown): void {
  const { Deno } = globalThis as { Deno?: { unrefTimer(timer: unknown): void } };
  if (typeof timer === 'object') (timer as { unref?(): void }).unref?.();
  else Deno?.unrefTimer(timer);
}

/**
 * Calls `onTimeout` after `ms`, and returns a function that cancels it. After a stall, timers run before the responses
 * that arrived meanwhile are read. So a late timer waits a little longer instead of blaming the node.
 *
 * A stall that ends right at the deadline doesn't make the timer late. So the last `STALL_MS` get their own timer, and
 * the event loop reads its sockets between the two.
 */
export function startTimeout(ms: number, onTimeout: () => void): () => void {
  const wait = (delayMs: number, graces: number, restMs = 0): (() => void) => {
    const dueMs = performance.now() + Math.max(0, delayMs);
    return startTimer(delayMs, () => {
      const lateMs = performance.now() - dueMs;
      if (lateMs >= STALL_MS && graces > 0) cancel = wait(Math.min(lateMs, ms, MAX_GRACE_MS), graces - 1);
      else if (restMs > 0) cancel = wait(restMs, graces);
      else onTimeout();
    });
  };
  const lastMs = ms > STALL_MS ? STALL_MS : 0;
  let cancel = wait(ms - lastMs, MAX_GRACES, lastMs);
  return () => cancel();
}

/** The platform's clock and timers. The timers keep the process alive. */
export const platformClock: QuestionClock = {
  monotonicMs: () => performance.now(),
  setTimer: (ms, task) => ({ cancel: startTimeout(ms, task) }),
};

export const platformRng: Rng = { next: () => Math.random() };

/** Saved at import, so that fake timers that start later don't affect them. */
const { setInterval: setRealInterval, clearInterval: clearRealInterval } = globalThis;

/** Calls `task` every `ms` of real time. Returns a function that stops it. */
export function every(ms: number, task: () => void, keepsAlive = true): () => void {
  const start = (): (() => void) => {
    const timer = setRealInterval(tick, ms);
    if (!keepsAlive) unref(timer);
    return () => clearRealInterval(timer);
  };
  const tick = (): void => {
    // Each round of an interval lengthens its chain.
    if (isHidden()) {
      stop();
      stop = unchained(start);
    }
    task();
  };
  let stop = start();
  return () => stop();
}

/** Keeps the process alive until the returned function is called. */
export function keepAlive(): () => void {
  return every(MAX_TIMER_MS, () => {});
}

/** The abort reason for a timeout. */
export class TimeUp extends Error {}

/** @param ms the configured timeout, not the time that actually passed */
export function noAnswerWithin(ms: number): TimeUp {
  return new TimeUp(`no response within ${durationText(ms)}`);
}

/** Abort callbacks for each signal. They share one listener, because Node.js warns of a leak if a signal has many. */
const waiting = new WeakMap<AbortSignal, SharedListener>();

/** Calls `task` when `signal` aborts. Returns a function that unregisters it. */
export function onAbort(signal: AbortSignal | undefined, task: () => void): () => void {
  if (signal === undefined) return () => {};
  const { tasks, run } = waiting.get(signal) ?? listenerFor(signal);
  if (tasks.size === 0) signal.addEventListener('abort', run);
  tasks.add(task);
  return () => {
    if (tasks.delete(task) && tasks.size === 0) signal.removeEventListener('abort', run);
  };
}

interface SharedListener {
  readonly tasks: Set<() => void>;
  run(): void;
}

function listenerFor(signal: AbortSignal): SharedListener {
  const tasks = new Set<() => void>();
  const run = (): void => {
    for (const task of tasks) task();
  };
  waiting.set(signal, { tasks, run });
  return { tasks, run };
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
  const leftMs = sinceMs + ms - performance.now();
  const cancel = ms === Number.POSITIVE_INFINITY ? undefined : startTimeout(leftMs, timeUp);
  const forget = onAbort(signal, () => controller.abort(signal?.reason));
  try {
    return await task(controller.signal, (reason) => controller.abort(reason));
  } finally {
    cancel?.();
    forget();
  }
}

/** Like `within`, but returns `undefined` when the time is up. */
export function orNothing<T>(
  ms: number,
  signal: AbortSignal | undefined,
  task: (signal: AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  return within(ms, signal, task).catch((error: unknown) => {
    if (signal?.aborted || !(error instanceof TimeUp)) throw error;
    return undefined;
  });
}

/** Settles like `work`, but rejects with the abort reason as soon as `signal` aborts. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) reject(signal.reason);
    work.finally(onAbort(signal, () => reject(signal?.reason))).then(resolve, reject);
  });
}

/** Resolves after `ms`. Rejects with the abort reason as soon as `signal` aborts. */
export async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  signal?.throwIfAborted();
  if (ms <= 0) return;
  await new Promise<void>((resolve, reject) => {
    const end = () => {
      cancel();
      forget();
      if (signal?.aborted) reject(signal.reason);
      else resolve();
    };
    const cancel = startTimer(ms, end);
    const forget = onAbort(signal, end);
  });
}

/** Calls `task` after `ms` without keeping the process alive. Returns a function that cancels the timer. */
export function later(ms: number, task: () => void): () => void {
  return startTimer(ms, task, false);
}

/** A late tick counts for at most this many intervals. */
const MAX_TICK_INTERVALS = 2.5;

/**
 * Measures silence. Calls `task` every `ms` with the time that has passed, without keeping the process alive. A
 * late tick counts for little, so that a process that has stalled reads its input before it blames others.
 */
export function everyTick(ms: number, task: (passedMs: number) => void): () => void {
  const wait = (sinceMs: number): (() => void) =>
    later(ms, () => {
      const nowMs = performance.now();
      cancel = wait(nowMs);
      task(Math.min(Math.max(ms, nowMs - sinceMs), MAX_TICK_INTERVALS * ms));
    });
  let cancel = wait(performance.now());
  return () => cancel();
}

const SILENCE_TICKS = 8;

/** Calls `task` once `countOf` has returned the same number for `ms`. Returns a function that cancels it. */
export function afterSilence(ms: number, countOf: () => number, task: () => void): () => void {
  let count = countOf();
  let silentMs = 0;
  const cancel = everyTick(ms / SILENCE_TICKS, (passedMs) => {
    silentMs = count === countOf() ? silentMs + passedMs : 0;
    count = countOf();
    if (silentMs < ms) return;
    cancel();
    task();
  });
  return cancel;
}

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

/**
 * Starts a stopwatch that keeps running while the machine sleeps. The monotonic clock stops during sleep, and the wall
 * clock can be set back, so it reads whichever has advanced more.
 */
export function stopwatch(): Stopwatch {
  const startMs = performance.now();
  const wallMs = Date.now();
  return () => Math.max(performance.now() - startMs, Date.now() - wallMs);
}

/** What a node has said about a value is checked again once it is this old. TTLs are whole seconds. */
export const STALE_ANSWER_MS = 2000;

/** Timers stop during sleep too, so `laterOn` checks its stopwatch at this interval, in milliseconds. */
const WAKE_MS = 250;

/**
 * Like `later`, but calls `task` once `elapsed` has reached `ms`, and never earlier. If that happened while the page
 * was frozen, `task` runs as soon as the page resumes.
 */
export function laterOn(elapsed: Stopwatch, ms: number, task: () => void): () => void {
  const wait = () => later(Math.max(0, Math.min(ms - elapsed(), WAKE_MS)), look);
  const look = () => {
    cancel();
    if (elapsed() < ms) cancel = wait();
    else {
      forget();
      task();
    }
  };
  let cancel = wait();
  const forget = onResume(look);
  return () => {
    cancel();
    forget();
  };
}
