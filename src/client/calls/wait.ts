import { dataPath } from '../arguments.js';
import { type ReadRequest, waitMsOf } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { whileMajority } from '../overrun.js';
import { TimeUp, within } from '../time.js';
import { AGAIN, Wait } from '../waiting.js';

/** How far a long poll may overrun the caller's deadline, in milliseconds. */
const OVERRUN_MS = 100;

interface ValueWait {
  readonly key: string;
  /** The version the caller already has. */
  readonly after: string | undefined;
  readonly isCurrent?: boolean;
  readonly isOptional?: boolean;
  readonly signal: AbortSignal | undefined;
}

export function probeOf(key: string): ReadRequest {
  return { type: 'read', method: 'HEAD', path: dataPath(key), value: { key }, isCurrent: true };
}

/** Waits until the key has a version other than `after`. Returns `undefined` on timeout. */
export function waitFor(nodes: Nodes, wait: ValueWait, forMs: number): Promise<ClientAnswer | undefined> {
  const overrun = { waitMs: forMs, signal: wait.signal, probe: probeOf(wait.key) };
  return whileMajority(nodes, overrun, (signal) => pollFor(nodes, { ...wait, signal }, forMs));
}

function pollFor(nodes: Nodes, wait: ValueWait, forMs: number): Promise<ClientAnswer | undefined> {
  const endMs = performance.now() + forMs;
  let last: number | undefined;
  return new Wait(nodes, { endMs, signal: wait.signal }).run<ClientAnswer>(async (untilMs) => {
    // The value is often there already, and a plain read needs no session.
    const isFirst = last === undefined;
    // Drop the ETag once the value is deleted, or the node would return 404 immediately instead of waiting.
    const asked = { ...wait, after: last === 404 ? undefined : wait.after, isOptional: forMs > 0 };
    // Silence doesn't prove that the key is missing, so a read follows a poll that we ended.
    const answer = (!isFirst && (await pollValue(nodes, asked, untilMs))) || (await nodes.ask(readOf(asked)));
    last = answer.status;
    if (answer.status === 200 && answer.facts.version !== wait.after) return answer;
    return isFirst && performance.now() < endMs ? AGAIN : undefined;
  });
}

/** Nodes wait only for whole seconds. If less time is left, this ends the long poll early and returns `undefined`. */
export async function pollValue(
  nodes: Nodes,
  wait: ValueWait,
  untilMs: number | undefined,
): Promise<ClientAnswer | undefined> {
  const call = { ...readOf(wait), untilMs };
  const leftMs = Math.max(0, (untilMs ?? 0) - performance.now());
  if (waitMsOf(call) <= leftMs + OVERRUN_MS) return nodes.ask(call);
  try {
    return await within(leftMs, wait.signal, (signal) => nodes.ask({ ...call, signal }));
  } catch (error) {
    if (error instanceof TimeUp) return undefined;
    throw error;
  }
}

function readOf({ key, after, ...terms }: ValueWait): ReadRequest {
  // Upstream nodes have no ETags, and their CORS policy doesn't allow this header.
  const known = after?.endsWith('"') ? after : undefined;
  const headers = known === undefined ? {} : { 'if-none-match': known };
  return { type: 'read', method: 'GET', path: dataPath(key), headers, value: { key, known }, ...terms };
}
