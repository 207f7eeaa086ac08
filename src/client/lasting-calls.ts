import { type ClientAnswer, ReadEntry } from './entry.js';
import { isPassing } from './errors.js';
import type { Nodes } from './nodes.js';
import { laterOn, onAbort, pause, stopwatch } from './time.js';
import type { Entry, Presence, Written } from './types.js';

/**
 * How many times a value is renewed per TTL, and how many attempts each renewal gets. This lets several attempts fail
 * before the value expires.
 */
export const RENEWALS = 3;
export const ATTEMPTS = 4;

/**
 * Writes a value and keeps renewing it until `signal` aborts or `stop()` is called.
 *
 * @param write must abort when its signal does, or after `timeoutMs`
 */
export async function keep(
  write: (signal: AbortSignal, timeoutMs?: number) => Promise<Written>,
  signal: AbortSignal | undefined,
): Promise<Presence> {
  signal?.throwIfAborted();
  const stopped = new AbortController();
  let cancel = () => {};
  const stop = () => {
    cancel();
    stopped.abort(signal?.reason);
    forget();
  };
  const renewIn = (ms: number, periodMs: number) => {
    if (!stopped.signal.aborted) cancel = laterOn(stopwatch(), ms, () => void renew(periodMs));
  };
  const renew = async (periodMs: number) => {
    try {
      const { ttl } = await write(stopped.signal, periodMs);
      renewIn((ttl * 1000) / RENEWALS, (ttl * 1000) / RENEWALS);
    } catch {
      renewIn(periodMs / ATTEMPTS, periodMs);
    }
  };
  const forget = onAbort(signal, stop);
  try {
    const { ttl } = await write(stopped.signal);
    renewIn((ttl * 1000) / RENEWALS, (ttl * 1000) / RENEWALS);
  } catch (error) {
    stop();
    throw error;
  }
  return { stop, [Symbol.dispose]: stop };
}

/** Long-poll duration in seconds. Proxies may close connections that stay idle for longer. */
const WAIT_S = 20;

/** Minimum interval between polls, in milliseconds. Needed because older nodes respond immediately. */
const ROUND_MS = 1000;

export interface Wait {
  readonly key: string;
  readonly path: string;
  /** The version the caller already has. */
  readonly after: string | undefined;
  readonly forMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Polls until the key has a version other than `after`. Returns `undefined` on timeout. */
export async function waitFor(nodes: Nodes, { key, path, after, forMs, signal }: Wait): Promise<Entry | undefined> {
  const endMs = performance.now() + forMs;
  // Older nodes have no ETags, and their CORS policy doesn't allow this header.
  const headers: Record<string, string> = after?.endsWith('"') ? { 'if-none-match': after } : {};
  const isNews = ({ status, facts }: ClientAnswer) => status === 200 && facts.version !== after;
  // The first request doesn't wait, so the call fails fast if no node is reachable. Later failures are retried.
  let answer: ClientAnswer | Error = await nodes.ask({
    method: 'GET',
    path,
    headers,
    value: { key, known: headers['if-none-match'] },
    signal,
  });
  for (;;) {
    if (!(answer instanceof Error) && isNews(answer)) return new ReadEntry(key, answer);
    const startMs = performance.now();
    if (startMs >= endMs) break;
    // Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
    const told: Record<string, string> = !(answer instanceof Error) && answer.status === 404 ? {} : headers;
    const seconds = Math.min(WAIT_S, Math.ceil((endMs - startMs) / 1000));
    const value = { key, known: told['if-none-match'], waitS: seconds };
    const waitsMs = seconds * 1000;
    const query = `?wait=${seconds}s${nodes.failoverQuery}`;
    const call = { method: 'GET', path: path + query, headers: told, value, signal, waitsMs } as const;
    answer = await nodes.ask(call).catch(passingError);
    if (answer instanceof Error || !isNews(answer)) {
      await pause(Math.min(startMs + ROUND_MS, endMs) - performance.now(), signal);
    }
  }
  if (answer instanceof Error) throw answer;
  return undefined;
}

function passingError(error: unknown): Error {
  if (isPassing(error)) return error as Error;
  throw error;
}
