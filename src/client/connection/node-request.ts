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

export interface NodeRequest {
  /** The caller can do without the answer, so the call doesn't wait for a busy node that is cut off. */
  readonly isOptional?: boolean | undefined;
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  /** Includes the query string, except a wait, `isCurrent` and the part in `job`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: RequestBody | undefined;
  /** The same call in the form that a session needs. Set only for calls that read or write a value. */
  readonly value?: ValueCall;
  readonly job?: JobCall;
  readonly list?: ListCall;
  /** Replaces the client's own numbering, so that a list and its keys can share one id. */
  readonly requestId?: string;
  /** Makes a read see every confirmed change. See `CURRENT_PARAMETER`. `isLocal` tells false from unset. */
  readonly isCurrent?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the client's timeout. */
  readonly timeoutMs?: number | undefined;
  /** Makes the call a long poll until this time on the monotonic clock. The wait doesn't count toward the timeout. */
  readonly untilMs?: number | undefined;
  /** Skips the health check before a conditional write. A lease can handle an unknown outcome, but has little time. */
  readonly isRenewal?: boolean | undefined;
  /** The call needs a version or a lease that ends with it, so it can be repeated before its deadline has passed. */
  readonly isGuarded?: boolean | undefined;
  /** Set for an `add` that names no id. See `REPEAT_ADD_MS`. */
  readonly hasGeneratedId?: boolean | undefined;
  /** Set while acquiring a claim: the timeout that starts when an outcome is unknown. */
  readonly settleMs?: number | undefined;
  /** Once this aborts, the call sends no repeats. Unlike `signal`, it lets the attempt in flight end. */
  readonly lastTry?: AbortSignal | undefined;
  /** Returns the request to send after an unknown outcome, if that differs. */
  readonly repeat?: (() => NodeRequest) | undefined;
  /** Ends the call once an attempt may have taken effect, because the caller has its own way to go on. */
  readonly isOnce?: boolean | undefined;
  /** Set if another request has already carried this call, and may have taken effect. */
  readonly earlier?: EarlierAttempt | undefined;
}

/** A list of changes. */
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

/** A call on a counter, a queue or a claim's line. */
export interface JobCall {
  /** One of `OPERATIONS`. */
  readonly operation: number;
  /** The key, or the queue's name. */
  readonly subject: string;
  /** Called just before each request is sent, because a take's wait and lease depend on that moment. */
  query(url: string, waitMs: number): string;
}

export function kindOf({ method, value, job, list, isGuarded, settleMs }: NodeRequest): Kind {
  if (list !== undefined) return 'change';
  if (job !== undefined) {
    if (method !== 'POST' || job.operation === OPERATIONS.TURN) return 'read';
    return job.operation === OPERATIONS.INCREMENT ? 'change' : 'queue';
  }
  if (value?.condition === undefined) return method === 'PUT' ? 'put' : 'read';
  return isGuarded || settleMs !== undefined ? 'exclusive' : 'change';
}

/** Names what the call needs from a node, if upstream nodes don't have it. */
export function featureOf({ method, path, value, job, list }: NodeRequest): string | undefined {
  if (job !== undefined && job.operation !== OPERATIONS.TURN) return 'counters or queues';
  if (job !== undefined || value?.isLock || path.startsWith(LOCKS_PATH)) return 'locks';
  if (method === 'DELETE') return 'deletes';
  return list !== undefined || value?.condition !== undefined ? 'conditional writes' : undefined;
}

/** Whether the caller asked for one node's own copy, with `quorum: false`. */
export function isLocal({ isCurrent, value }: NodeRequest): boolean {
  return value?.isLocal ?? (isCurrent === false && !value?.isQuorum);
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
export function isOnQueue({ job }: NodeRequest): boolean {
  return job !== undefined && job.operation !== OPERATIONS.INCREMENT;
}

/** How long the node may hold a request that is sent now. Nodes wait for a value only for whole seconds. */
export function waitMsOf({ untilMs, job }: NodeRequest): number {
  if (untilMs === undefined) return 0;
  const ms = Math.max(0, Math.min(Math.ceil(untilMs - performance.now()), POLL_MS));
  return job === undefined ? 1000 * Math.ceil(ms / 1000) : ms;
}

export function pathOf(call: NodeRequest, url: string, canFailOver: boolean): string {
  const { job, isCurrent } = call;
  const waitMs = waitMsOf(call);
  if (job !== undefined) return withQuery(call.path, job.query(url, waitMs));
  const path = isCurrent ? withQuery(call.path, `${CURRENT_PARAMETER}=true`) : call.path;
  if (waitMs > 0) return withFailover(withQuery(path, `wait=${waitMs / 1000}s`), canFailOver);
  return withFailover(path, canFailOver && (call.list?.hasPuts ?? kindOf(call) === 'put'));
}

/**
 * Says that the client has other nodes. A node that is cut off then ends a wait or a watch early, and assumes that a
 * plain write was repeated elsewhere.
 */
export function withFailover(path: string, canFailOver: boolean): string {
  return canFailOver ? withQuery(path, 'failover=true') : path;
}

export function isExpected({ method, value, job }: NodeRequest, status: number, code: unknown): boolean {
  if (job !== undefined) return EXPECTED_OF_JOB.includes(status) && code !== 'key_is_lock';
  const isConditional = method === 'PUT' && value?.condition !== undefined;
  return (isConditional ? EXPECTED_OF_CHANGE : (EXPECTED[method] as readonly number[])).includes(status);
}

/** Whether a write lacks its quorum, and the node hasn't said that it can't promise confirmed writes. */
export function isUnconfirmed({ status, isWeak }: ClientAnswer): boolean {
  return status === 202 && !isWeak;
}

export function withQuery(path: string, query: string | undefined): string {
  return query ? `${path}${path.includes('?') ? '&' : '?'}${query}` : path;
}
