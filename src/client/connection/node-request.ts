import { CURRENT_PARAMETER, LOCKS_PATH } from '../../contract/http-api.js';
import { OPERATIONS } from '../../contract/session-format.js';
import type { RequestBody } from '../arguments.js';
import type { ClientAnswer } from '../entry.js';
import type { Stopwatch } from '../time.js';
import type { AskedTtl } from '../ttls.js';
import type { Deadline } from './deadlines.js';
import { canBeInDoubt, type Kind } from './retry-policy.js';
import type { Marks } from './session-frames.js';

/** Long-poll duration. Proxies may close connections that stay idle for longer. */
export const POLL_MS = 20_000;

/** Statuses that are returned to the caller instead of being treated as errors. */
const EXPECTED = {
  GET: [200, 304, 404],
  HEAD: [200, 304, 404],
  PUT: [201, 202],
  POST: [200],
  DELETE: [200, 404, 412],
} as const;
const EXPECTED_OF_JOB: readonly number[] = [200, 201, 409];
const EXPECTED_OF_CHANGE: readonly number[] = [200, 201, 412];

/** What the client asks of a node. `type` says which fields it has, and `kindOf` says how it is retried. */
export type NodeRequest = PlainRequest | ReadRequest | PutRequest | ConditionalRequest | JobRequest | ListRequest;

/** A request about one value. */
export type ValueRequest = ReadRequest | PutRequest | ConditionalRequest;

interface BaseRequest {
  /** Includes the query string, except a wait, `isCurrent` and the part in `job`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: RequestBody | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the client's timeout. */
  readonly timeoutMs?: number | undefined;
  /** Makes the call a long poll until this time on the monotonic clock. The wait doesn't count toward the timeout. */
  readonly untilMs?: number | undefined;
  /** The caller can do without the answer, so the call doesn't wait for a busy node that is cut off. */
  readonly isOptional?: boolean | undefined;
}

/** The fields of a change that can travel in a list, and then go on alone. */
interface Listable {
  /** Replaces the client's own numbering, so that a list and its keys can share one id. */
  readonly requestId?: string;
  /** Set if a list has already carried this call, and may have taken effect. */
  readonly earlier?: EarlierAttempt | undefined;
}

/** Any read that sessions don't carry, such as a listing or a health check. */
export interface PlainRequest extends BaseRequest {
  readonly type: 'plain';
  readonly method: 'GET' | 'HEAD' | 'POST';
  /** Makes a read see every confirmed change. See `CURRENT_PARAMETER`. `isLocal` tells false from unset. */
  readonly isCurrent?: boolean | undefined;
}

/** Reads one value, or waits for it. */
export interface ReadRequest extends BaseRequest, Pick<PlainRequest, 'isCurrent'> {
  readonly type: 'read';
  readonly method: 'GET' | 'HEAD';
  readonly value: ValueCall;
}

/** Writes one value without a condition. */
export interface PutRequest extends BaseRequest, Listable {
  readonly type: 'put';
  readonly method: 'PUT';
  readonly value: ValueCall;
}

/** A conditional write or a delete. The nodes vote on it. */
export interface ConditionalRequest extends BaseRequest, Listable {
  readonly type: 'conditional';
  readonly method: 'PUT' | 'DELETE';
  readonly value: ValueCall & { readonly condition: string };
  /** See `isGuarded`. */
  readonly isGuarded?: boolean | undefined;
  /** Skips the health check before the write. A lease can handle an unknown outcome, but has little time. */
  readonly isRenewal?: boolean | undefined;
  /** Set while acquiring a claim: the timeout that starts when an outcome is unknown. */
  readonly settleMs?: number | undefined;
  /** Once this aborts, the call sends no repeats. Unlike `signal`, it lets the attempt in flight end. */
  readonly lastTry?: AbortSignal | undefined;
  /** Returns the request to send after an unknown outcome, if that differs. */
  readonly repeat?: (() => ConditionalRequest) | undefined;
}

/** A call on a counter, a queue or a claim's line. */
export interface JobRequest extends BaseRequest, Pick<Listable, 'earlier'> {
  readonly type: 'job';
  readonly method: 'GET' | 'POST';
  readonly job: JobCall;
  /** See `isGuarded`. */
  readonly isGuarded?: boolean | undefined;
  /** Set for an `add` that names no id. See `REPEAT_ADD_MS`. */
  readonly hasGeneratedId?: boolean | undefined;
  /** Set if the request adds or finishes many tasks. */
  readonly isList?: boolean | undefined;
}

/** Changes many values. */
export interface ListRequest extends BaseRequest {
  readonly type: 'list';
  readonly method: 'POST';
  readonly list: ListCall;
  readonly requestId: string;
  /** Set if one of the changes is local. That keeps the list on the given URLs. */
  readonly isLocal: boolean;
}

export interface ListCall {
  readonly hasPuts: boolean;
  /** Set when an attempt is sent. */
  deadline?: Deadline;
}

export interface EarlierAttempt {
  readonly cause: Error;
  /** Set if it had the same request id. */
  readonly deadline?: Deadline | undefined;
  /** Runs from before it was sent. */
  readonly age: Stopwatch;
  /** Waits for its deadline, if that may not have passed yet. */
  readonly waitOut?: ((signal: AbortSignal | undefined) => Promise<void>) | undefined;
}

/** A call on a value, in the form that a session needs. */
interface ValueCall extends Marks {
  readonly key: string;
  readonly ttl?: AskedTtl;
  /** The version the caller already has. */
  readonly known?: string | undefined;
  /** The condition of a conditional write or a delete, in session format. */
  readonly condition?: string;
  /** Changes the key even if it is a lock. */
  readonly isForced?: boolean | undefined;
  /** Marks a plain write that needs no quorum. */
  readonly isLocal?: boolean;
  /** For a delete: see `UNCONFIRMED_PARAMETER`. */
  readonly unconfirmedSeconds?: number | undefined;
}

export interface JobCall {
  /** One of `OPERATIONS`. */
  readonly operation: number;
  /** The key, or the queue's name. */
  readonly subject: string;
  /** Called just before each request is sent, because a take's wait and lease depend on that moment. */
  query(url: string, waitMs: number): string;
}

export function kindOf(call: NodeRequest): Kind {
  switch (call.type) {
    case 'plain':
    case 'read':
      return 'read';
    case 'put':
      return 'put';
    case 'conditional':
      return call.isGuarded || call.settleMs !== undefined ? 'exclusive' : 'change';
    case 'job':
      if (call.method === 'GET' || call.job.operation === OPERATIONS.TURN) return 'read';
      return call.job.operation === OPERATIONS.INCREMENT ? 'change' : 'queue';
    case 'list':
      return 'change';
  }
}

/** Names what the call needs from a node, if upstream nodes don't have it. */
export function featureOf(call: NodeRequest): string | undefined {
  switch (call.type) {
    case 'plain':
      return call.path.startsWith(LOCKS_PATH) ? 'locks' : undefined;
    case 'read':
    case 'put':
      return undefined;
    case 'conditional':
      if (call.value.isLock) return 'locks';
      return call.method === 'DELETE' ? 'deletes' : 'conditional writes';
    case 'job':
      return call.job.operation === OPERATIONS.TURN ? 'locks' : 'counters or queues';
    case 'list':
      return 'conditional writes';
  }
}

export function isAboutValue(call: NodeRequest): call is ValueRequest {
  return call.type === 'read' || call.type === 'put' || call.type === 'conditional';
}

/** The key or the queue that a call is about. Empty if it has none, or many. */
export function subjectOf(call: NodeRequest): string {
  if (call.type === 'job') return call.job.subject;
  return isAboutValue(call) ? call.value.key : '';
}

/** Whether the caller asked for one node's own copy, with `quorum: false`. */
export function isLocal(call: NodeRequest): boolean {
  switch (call.type) {
    case 'plain':
    case 'read':
      return call.isCurrent === false && !isQuorumRead(call);
    case 'put':
      return call.value.isLocal === true;
    case 'list':
      return call.isLocal;
    default:
      return false;
  }
}

export function isQuorumRead(call: NodeRequest): boolean {
  return call.type === 'read' && call.value.isQuorum === true;
}

/** Whether the call needs a version or a lease that ends with it, so it can be repeated before its deadline has passed. */
export function isGuarded(call: NodeRequest): boolean {
  return (call.type === 'conditional' || call.type === 'job') && call.isGuarded === true;
}

/** A list is never repeated once it may have taken effect. Its changes then go on alone. */
export function isList(call: NodeRequest): boolean {
  return call.type === 'list' || (call.type === 'job' && call.isList === true);
}

export function hasGeneratedId(call: NodeRequest): boolean {
  return call.type === 'job' && call.hasGeneratedId === true;
}

export function earlierAttemptOf(call: NodeRequest): EarlierAttempt | undefined {
  return call.type === 'put' || call.type === 'conditional' || call.type === 'job' ? call.earlier : undefined;
}

export function lastTryOf(call: NodeRequest): AbortSignal | undefined {
  return call.type === 'conditional' ? call.lastTry : undefined;
}

/** Whether an unanswered attempt leaves the call's outcome unknown. */
export function risksDoubt(call: NodeRequest): boolean {
  return canBeInDoubt(kindOf(call));
}

/** Whether each attempt of the call carries a deadline. */
export function isChange(call: NodeRequest): boolean {
  return kindOf(call) !== 'read';
}

/** Calls on queues can settle an unknown outcome, so they don't test a connection before they use it. */
export function isOnQueue(call: NodeRequest): boolean {
  return call.type === 'job' && call.job.operation !== OPERATIONS.INCREMENT;
}

/** How long the node may hold a request that is sent now. Nodes wait for a value only for whole seconds. */
export function waitMsOf({ type, untilMs }: NodeRequest): number {
  if (untilMs === undefined) return 0;
  const ms = Math.max(0, Math.min(Math.ceil(untilMs - performance.now()), POLL_MS));
  return type === 'job' ? ms : 1000 * Math.ceil(ms / 1000);
}

export function pathOf(call: NodeRequest, url: string, canFailOver: boolean): string {
  const waitMs = waitMsOf(call);
  switch (call.type) {
    case 'plain':
    case 'read': {
      const path = call.isCurrent ? withQuery(call.path, `${CURRENT_PARAMETER}=true`) : call.path;
      return waitMs > 0 ? withFailover(withQuery(path, `wait=${waitMs / 1000}s`), canFailOver) : path;
    }
    case 'put':
      return withFailover(call.path, canFailOver);
    case 'conditional':
      return call.path;
    case 'job':
      return withQuery(call.path, call.job.query(url, waitMs));
    case 'list':
      return withFailover(call.path, canFailOver && call.list.hasPuts);
  }
}

/**
 * Says that the client has other nodes. A node that is cut off then ends a wait or a watch early, and assumes that a
 * plain write was repeated elsewhere.
 */
export function withFailover(path: string, canFailOver: boolean): string {
  return canFailOver ? withQuery(path, 'failover=true') : path;
}

export function isExpected({ type, method }: NodeRequest, status: number, code: unknown): boolean {
  if (type === 'job') return EXPECTED_OF_JOB.includes(status) && code !== 'key_is_lock';
  const isConditional = type === 'conditional' && method === 'PUT';
  return (isConditional ? EXPECTED_OF_CHANGE : (EXPECTED[method] as readonly number[])).includes(status);
}

/** Whether a write lacks its quorum, and the node hasn't said that it can't promise confirmed writes. */
export function isUnconfirmed({ status, isWeak }: ClientAnswer): boolean {
  return status === 202 && !isWeak;
}

export function withQuery(path: string, query: string | undefined): string {
  return query ? `${path}${path.includes('?') ? '&' : '?'}${query}` : path;
}
