import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { isPassing } from '../errors.js';
import { pause, TimeUp, within } from '../time.js';

/** Long-poll duration in seconds. Proxies may close connections that stay idle for longer. */
const WAIT_S = 20;

/** Minimum interval between polls, in milliseconds. Needed because older nodes respond immediately. */
const ROUND_MS = 1000;

/** How far a long poll may overrun the caller's deadline, in milliseconds. */
const OVERRUN_MS = 100;

export interface Wait {
  readonly key: string;
  readonly path: string;
  /** The version the caller already has. */
  readonly after: string | undefined;
  readonly forMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Polls until the key has a version other than `after`. Returns `undefined` on timeout. */
export async function waitFor(
  nodes: Nodes,
  { key, path, after, forMs, signal }: Wait,
): Promise<ClientAnswer | undefined> {
  const endMs = performance.now() + forMs;
  // Older nodes have no ETags, and their CORS policy doesn't allow this header.
  const headers: Record<string, string> = after?.endsWith('"') ? { 'if-none-match': after } : {};
  const isNews = ({ status, facts }: ClientAnswer) => status === 200 && facts.version !== after;
  const read = () =>
    nodes.ask({ method: 'GET', path, headers, value: { key, known: headers['if-none-match'] }, signal });
  // The first request doesn't wait, so the call fails fast if no node is reachable. Later failures are retried.
  let answer: ClientAnswer | Error = await read();
  for (;;) {
    if (!(answer instanceof Error) && isNews(answer)) return answer;
    const startMs = performance.now();
    if (startMs >= endMs) break;
    // Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
    const told: Record<string, string> = !(answer instanceof Error) && answer.status === 404 ? {} : headers;
    const seconds = Math.min(WAIT_S, Math.ceil((endMs - startMs) / 1000));
    const value = { key, known: told['if-none-match'], waitS: seconds };
    const waitsMs = seconds * 1000;
    const query = `?wait=${seconds}s${nodes.failoverQuery}`;
    const call = { method: 'GET', path: path + query, headers: told, value, signal, waitsMs } as const;
    answer = await poll(nodes, call, endMs - startMs, read).catch(passingError);
    if (answer instanceof Error || !isNews(answer)) {
      await pause(Math.min(startMs + ROUND_MS, endMs) - performance.now(), signal);
    }
  }
  if (answer instanceof Error) throw answer;
  return undefined;
}

/**
 * Nodes wait only for whole seconds. If the caller has less time left, this ends the long poll early. It then calls
 * `read`, because silence doesn't prove that the key is missing.
 */
async function poll(
  nodes: Nodes,
  call: NodeRequest,
  leftMs: number,
  read: () => Promise<ClientAnswer>,
): Promise<ClientAnswer> {
  if ((call.waitsMs ?? 0) <= leftMs + OVERRUN_MS) return nodes.ask(call);
  try {
    return await within(leftMs, call.signal, (signal) => nodes.ask({ ...call, signal }));
  } catch (error) {
    if (error instanceof TimeUp) return read();
    throw error;
  }
}

function passingError(error: unknown): Error {
  if (isPassing(error)) return error as Error;
  throw error;
}
