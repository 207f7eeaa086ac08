import { flag, type RequestBody } from '../arguments.js';
import { type NodeRequest, withQuery } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { Refused } from '../errors.js';
import { UNCONFIRMED_PARAMETER } from '../http-api.js';
import { IF_ABSENT } from '../session-format.js';
import { type AskedTtl, checkExact, secondsIn } from '../ttls.js';
import type { Decided, ForceOptions, HoldOptions } from '../types.js';

/** Matches a single ETag, but not a list or `*`. */
const ONE_TAG = /^"[^"]*"$/;

export interface ChangeCall extends Pick<NodeRequest, 'path' | 'signal' | 'isRenewal' | 'settleMs'> {
  readonly method: 'PUT' | 'DELETE';
  readonly key: string;
  /** `IF_ABSENT`, an `If-Match` value, or empty for no condition. */
  readonly condition: string;
  readonly ttl?: AskedTtl;
  readonly body?: RequestBody;
  /** Makes a create fail while other claims wait for the key. Needs a `ttl`. */
  readonly isInLine?: boolean | undefined;
  readonly isData?: boolean | undefined;
  readonly isLock?: boolean | undefined;
  readonly isForced?: boolean | undefined;
  /** May share a request with other calls. */
  readonly isListed?: boolean | undefined;
  /** For a delete: see `UNCONFIRMED_PARAMETER`. */
  readonly unconfirmedSeconds?: number | undefined;
}

export type ChangeMarks = Pick<
  ChangeCall,
  'isRenewal' | 'isData' | 'isLock' | 'isForced' | 'isInLine' | 'isListed' | 'settleMs'
>;

export function marksOf({ hold = true, force }: HoldOptions & ForceOptions): ChangeMarks {
  return { isData: !flag('hold', hold), isForced: flag('force', force) };
}

/** Performs a conditional write or a delete at most once. */
export async function change(nodes: Pick<Nodes, 'ask'>, call: ChangeCall): Promise<ClientAnswer> {
  const answer = await nodes.ask(requestOf(call));
  // Our own first attempt may have made the condition fail. Only a claim can find that out, from its value.
  if (answer.doubt !== undefined && answer.status >= 400 && call.settleMs === undefined) throw answer.doubt;
  return answer;
}

function requestOf(call: ChangeCall): NodeRequest {
  const { method, key, path, condition, ttl, body, signal, isRenewal, settleMs, isInLine, isData, isLock, isForced } =
    call;
  return {
    method,
    path: withQuery(path, queryOf(call)),
    headers: headersOf(condition),
    value: { key, ttl, condition, isInLine, isData, isLock, isForced, unconfirmedSeconds: call.unconfirmedSeconds },
    body,
    signal,
    isRenewal,
    settleMs,
    isGuarded: ONE_TAG.test(condition),
    // If other claims are waiting, the node refuses without a vote. That wouldn't settle the first attempt.
    repeat: isInLine ? () => requestOf({ ...call, isInLine: false }) : undefined,
  };
}

function queryOf({ ttl, isInLine, isData, isLock, isForced, unconfirmedSeconds }: ChangeCall): string {
  const unconfirmed = unconfirmedSeconds !== undefined && `${UNCONFIRMED_PARAMETER}=${unconfirmedSeconds}`;
  const marks = [isInLine && 'in_line=true', isData && 'hold=false', isLock && 'lock=true', isForced && 'force=true'];
  return [ttl !== undefined && `ttl=${ttl}`, ...marks, unconfirmed].filter(Boolean).join('&');
}

function headersOf(condition: string): Readonly<Record<string, string>> {
  if (condition === '') return {};
  return condition === IF_ABSENT ? { 'if-none-match': '*' } : { 'if-match': condition };
}

/** Builds the result of a conditional write. Returns `undefined` if the condition failed. */
export function decided(key: string, asked: AskedTtl, answer: ClientAnswer): Decided | undefined {
  const { status, facts } = answer;
  if (status === 412) return undefined;
  // Upstream nodes ignore the condition and always write.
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
