import { UNCONFIRMED_PARAMETER } from '../../contract/http-api.js';
import { IF_ABSENT } from '../../contract/session-format.js';
import { dataPath, flag, type RequestBody } from '../arguments.js';
import { type ConditionalRequest, withQuery } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { Refused } from '../errors.js';
import { type AskedTtl, checkExact, secondsIn, type TtlWarnings } from '../ttls.js';
import type { Decided, ForceOptions, HoldOptions } from '../types.js';
import { ChangeLists } from './change-lists.js';
import { withTimeLeft } from './time-left.js';

/** Matches a single ETag, but not a list or `*`. */
const ONE_TAG = /^"[^"]*"$/;

export interface ChangeCall
  extends Pick<ConditionalRequest, 'signal' | 'isRenewal' | 'isOptional' | 'settleMs' | 'lastTry'> {
  readonly key: string;
  /** `IF_ABSENT`, an `If-Match` value, or empty for no condition. */
  readonly condition: string;
  readonly ttl?: AskedTtl;
  /** A call without a body is a delete. */
  readonly body?: RequestBody;
  /** Makes a create fail while other claims wait for the key. Needs a `ttl`. */
  readonly isInLine?: boolean | undefined;
  readonly isData?: boolean | undefined;
  readonly isLongHeld?: boolean | undefined;
  readonly isLock?: boolean | undefined;
  readonly isForced?: boolean | undefined;
  /** May share a request with other calls. */
  readonly isListed?: boolean | undefined;
  /** For a delete: see `UNCONFIRMED_PARAMETER`. */
  readonly unconfirmedSeconds?: number | undefined;
}

export type ChangeMarks = Pick<ChangeCall, 'isData' | 'isLongHeld' | 'isForced'>;

export function marksOf({ hold, force }: HoldOptions & ForceOptions): ChangeMarks {
  return { isData: hold === false, isLongHeld: flag('hold', hold), isForced: flag('force', force) };
}

/** Performs conditional writes and deletes, each at most once. It doesn't order them: see `WriteOrder`. */
export class Changes {
  readonly #nodes: Nodes;
  readonly #lists: ChangeLists;
  readonly #warnings: TtlWarnings;

  constructor(nodes: Nodes, warnings: TtlWarnings) {
    this.#nodes = nodes;
    this.#lists = new ChangeLists(nodes);
    this.#warnings = warnings;
  }

  async ask(call: ChangeCall): Promise<ClientAnswer> {
    const answer = await (call.isListed && !call.isForced ? this.#lists : this.#nodes).ask(requestOf(call));
    // Our own first attempt may have made the condition fail. Only a claim can find that out, from its value.
    if (answer.doubt !== undefined && answer.status >= 400 && call.settleMs === undefined) throw answer.doubt;
    return answer;
  }

  /** Returns `undefined` only if the write certainly had no effect. */
  write(call: ChangeCall): Promise<Decided | undefined> {
    const write = async () => this.resultOf(call, await this.ask(call));
    // A lease keeps its own time.
    return call.isLock ? write() : withTimeLeft(this.#nodes, call, write);
  }

  /** Reads the answer to a write, and warns if the node has adjusted its TTL. */
  resultOf({ key, ttl: asked }: ChangeCall, { status, facts }: ClientAnswer): Decided | undefined {
    if (status === 412) return undefined;
    const seconds = secondsIn(asked) ?? 0;
    const { ttl = seconds, expiresIn, version, fence } = facts;
    // An upstream node gets such a call only if a proxy hid it from our health check. It ignores the condition.
    if (fence === undefined) {
      const message = `the node does not support conditional writes and wrote '${key}' unconditionally`;
      throw new Refused(message, status, 'option_ignored');
    }
    checkExact(key, asked, ttl);
    this.#warnings.check('value', key, asked, ttl);
    return { key, ttl, ...(ttl < seconds && { adjusted: 'cut' }), expiresIn, version, fence };
  }

  async delete(call: ChangeCall): Promise<boolean> {
    const unconfirmedSeconds = this.#nodes.unconfirmed.secondsLeft(call.key);
    // `*` would fail if only a cut-off node has the value.
    const condition = call.condition === '*' && unconfirmedSeconds !== undefined ? '' : call.condition;
    return (await this.ask({ ...call, condition, unconfirmedSeconds })).status === 200;
  }
}

function requestOf(call: ChangeCall): ConditionalRequest {
  const { key, condition, ttl, body, signal, isRenewal, settleMs } = call;
  const { isInLine, isData, isLongHeld, isLock, isForced, unconfirmedSeconds } = call;
  return {
    type: 'conditional',
    method: body === undefined ? 'DELETE' : 'PUT',
    path: withQuery(dataPath(key), queryOf(call)),
    headers: headersOf(condition),
    value: { key, ttl, condition, isInLine, isData, isLongHeld, isLock, isForced, unconfirmedSeconds },
    body,
    signal,
    isRenewal,
    isOptional: call.isOptional,
    lastTry: call.lastTry,
    settleMs,
    isGuarded: ONE_TAG.test(condition),
    // If other claims are waiting, the node refuses without a vote. That wouldn't settle the first attempt.
    repeat: isInLine ? () => requestOf({ ...call, isInLine: false }) : undefined,
  };
}

function queryOf({ ttl, isInLine, isData, isLongHeld, isLock, isForced, unconfirmedSeconds }: ChangeCall): string {
  const unconfirmed = unconfirmedSeconds !== undefined && `${UNCONFIRMED_PARAMETER}=${unconfirmedSeconds}`;
  const hold = (isData && 'hold=false') || (isLongHeld && 'hold=true');
  const marks = [isInLine && 'in_line=true', hold, isLock && 'lock=true', isForced && 'force=true'];
  return [ttl !== undefined && `ttl=${ttl}`, ...marks, unconfirmed].filter(Boolean).join('&');
}

function headersOf(condition: string): Readonly<Record<string, string>> {
  if (condition === '') return {};
  return condition === IF_ABSENT ? { 'if-none-match': '*' } : { 'if-match': condition };
}
