import { POLL_MS } from './connection/node-request.js';
import type { Nodes } from './connection/nodes.js';
import { ERROR_CODES } from './error-codes.js';
import { blocksUntil, type ClientError, isOutdated, isPassing, Refused } from './errors.js';
import { pause } from './time.js';

/** Minimum interval between polls. A poll ends at once if it fails, finds no connection, or reaches an older node. */
export const ROUND_MS = 1000;

/** A poll returns this if it has learned something, and the next should follow at once. */
export const AGAIN: unique symbol = Symbol('again');

export interface WaitLimit {
  /** Deadline on the monotonic clock. May be `Infinity`. */
  readonly endMs: number;
  readonly signal: AbortSignal | undefined;
}

interface Wait extends WaitLimit {
  /** Whether a node has answered this wait before its first poll. */
  readonly isAccepted?: boolean;
  /** The caller reports each error, and starts a new wait. */
  readonly throwsAll?: boolean | undefined;
}

/** Asks once, and lets the node wait until `untilMs` if that is set. Returns `undefined` if nothing has come. */
type Poll<T> = (untilMs: number | undefined) => Promise<T | typeof AGAIN | undefined>;

/**
 * The loop behind the waits for values, claims, tasks and outcomes. It polls at least once, and returns `undefined` at
 * the deadline. If the last poll failed, it throws that error instead, because only a node knows that nothing came.
 */
export async function waitUntil<T>(nodes: Nodes, wait: Wait, poll: Poll<T>): Promise<T | undefined> {
  const { endMs, signal } = wait;
  let { isAccepted = false } = wait;
  for (;;) {
    const startMs = performance.now();
    const nextMs = Math.min(startMs + ROUND_MS, endMs);
    // A new client asks without waiting first, to tell a wrong URL from a node that fails later.
    const isNew = !nodes.hasAnswered;
    try {
      const result = await poll(isNew || startMs >= endMs ? undefined : Math.min(startMs + POLL_MS, endMs));
      isAccepted = true;
      if (result === AGAIN) continue;
      if (result !== undefined || performance.now() >= endMs) return result;
      if (!isNew) await pause(nextMs - performance.now(), signal);
    } catch (error) {
      await survive(nodes, { ...wait, isAccepted }, error, nextMs);
    }
  }
}

/** Pauses until about `nextMs`, or throws the error if it ends the wait. */
async function survive(nodes: Nodes, wait: Wait, error: unknown, nextMs: number): Promise<void> {
  if (!canSurvive(nodes, wait, error)) throw error;
  const isLast = nextMs >= wait.endMs;
  // Waits that failed together shouldn't all return together.
  await pause((nextMs - performance.now()) * (isLast ? 1 : 0.5 + Math.random() / 2), wait.signal);
  if (isLast) throw error;
}

/** Whether the error may pass before the deadline. At the start, a wrong URL or an unsuitable node fails the wait. */
export function canSurvive(nodes: Nodes, { endMs, signal, isAccepted, throwsAll }: Wait, error: unknown): boolean {
  if (throwsAll || signal?.aborted || performance.now() >= endMs) return false;
  if (!isPassing(error) || isOutdated(error) || blocksUntil(error, endMs)) return false;
  if (isAccepted) return true;
  return ERROR_CODES[(error as ClientError).code].repeat === 'yes' && (nodes.hasAnswered || error instanceof Refused);
}
