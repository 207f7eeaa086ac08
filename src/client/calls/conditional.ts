import { KEEP_TTL } from '../../gossip/wire/conditional-change.js';
import type { RequestBody } from '../arguments.js';
import { type NodeRequest, withQuery } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { cannotKeepExpiry } from '../earlier-nodes.js';
import type { ClientAnswer } from '../entry.js';
import { BadUsage, OutcomeUnknown, Refused } from '../errors.js';
import { IF_ABSENT } from '../session-format.js';
import { pause } from '../time.js';
import { type AskedTtl, checkExact, secondsIn } from '../ttls.js';
import type { Decided, HoldOptions } from '../types.js';

/** Delay before retrying a write whose outcome is unknown, in milliseconds. */
export const AGAIN_MS = 200;

/** Matches a single ETag, but not a list or `*`. */
const ONE_TAG = /^"[^"]*"$/;

const KEEP_HINT = "this node's release can't keep an expiry; upgrade the node, or pass a duration as 'ttl'";

export interface ChangeCall extends Pick<NodeRequest, 'path' | 'signal' | 'isRenewal'> {
  readonly method: 'PUT' | 'DELETE';
  readonly key: string;
  /** `IF_ABSENT`, an `If-Match` value, or empty for no condition. */
  readonly condition: string;
  readonly ttl?: AskedTtl;
  readonly body?: RequestBody;
  /** Makes a create fail while other claims wait for the key. Needs a `ttl`. */
  readonly isInLine?: boolean | undefined;
  readonly isData?: boolean | undefined;
}

export type ChangeMarks = Pick<ChangeCall, 'isRenewal' | 'isData' | 'isInLine'>;

export function marksOf({ hold = true }: HoldOptions): ChangeMarks {
  if (typeof hold !== 'boolean') throw new BadUsage("option 'hold' must be true or false");
  return { isData: !hold };
}

/**
 * Performs a conditional write or a delete at most once.
 *
 * If the outcome is unknown, it retries only when the call expects a specific version and the key still has that
 * version. That is safe because at most one of two calls that expect the same version can succeed. Otherwise it rejects
 * with `OutcomeUnknown`. Comparing values would not be enough, since another client may have written the same value.
 */
export async function change(nodes: Nodes, given: ChangeCall): Promise<ClientAnswer> {
  const { method, key, path, condition, ttl, body, signal, isRenewal, isInLine, isData } = given;
  const endMs = performance.now() + nodes.timeoutMs;
  const call = {
    method,
    path: withQuery(path, queryOf(given)),
    headers: headersOf(condition),
    value: { key, ttl, condition, isInLine, isData },
    body,
    signal,
    isRenewal,
    isGuarded: ONE_TAG.test(condition),
  };
  try {
    return await nodes.ask(call);
  } catch (error) {
    if (ttl === KEEP_TTL && error instanceof Refused && cannotKeepExpiry(error))
      throw new Refused(`${error.message} (${KEEP_HINT})`, error.status, 'unknown_option');
    if (!(error instanceof OutcomeUnknown && call.isGuarded)) throw error;
    const there = {
      method: 'HEAD',
      path: `${path}?consistency=quorum`,
      value: { key, isQuorum: true },
      signal,
    } as const;
    const isUnchanged = () => nodes.ask(there).then(({ facts }) => facts.version === condition);
    const answer = await again(nodes, call, endMs, isUnchanged).catch(() => undefined);
    signal?.throwIfAborted();
    // The retry didn't succeed, so the outcome is still unknown. Even a changed version proves nothing, because our
    // first attempt may have changed it.
    if (answer === undefined || answer.status >= 400) throw error;
    return answer;
  }
}

/** Retries while the key is unchanged. Returns `undefined` if the key changes or time runs out. */
async function again(
  nodes: Nodes,
  call: NodeRequest,
  endMs: number,
  isUnchanged: () => Promise<boolean>,
): Promise<ClientAnswer | undefined> {
  while (performance.now() < endMs && (await isUnchanged())) {
    try {
      return await nodes.ask({ ...call, timeoutMs: endMs - performance.now() });
    } catch (error) {
      if (!(error instanceof OutcomeUnknown)) throw error;
    }
    await pause(AGAIN_MS, call.signal);
  }
  return undefined;
}

function queryOf({ ttl, isInLine, isData }: ChangeCall): string {
  return [ttl !== undefined && `ttl=${ttl}`, isInLine && 'in_line=true', isData && 'hold=false']
    .filter(Boolean)
    .join('&');
}

function headersOf(condition: string): Readonly<Record<string, string>> {
  if (condition === '') return {};
  return condition === IF_ABSENT ? { 'if-none-match': '*' } : { 'if-match': condition };
}

/** Builds the result of a conditional write. Returns `undefined` if the condition failed. */
export function decided(key: string, asked: AskedTtl, answer: ClientAnswer): Decided | undefined {
  const { status, facts } = answer;
  if (status === 412) return undefined;
  // Nodes that predate conditional writes ignore the condition and always write.
  if (facts.fence === undefined) {
    throw new Refused(
      `the node does not support conditional writes and wrote '${key}' unconditionally`,
      status,
      'option_ignored',
    );
  }
  const seconds = secondsIn(asked) ?? 0;
  const { ttl = seconds, expiresIn, version, fence } = facts;
  checkExact(key, asked, ttl);
  return { key, ttl, ...(ttl < seconds && { adjusted: 'cut' }), expiresIn, version, fence };
}
