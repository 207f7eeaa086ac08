import type { RequestBody } from '../arguments.js';
import { OPERATIONS } from '../session-format.js';
import type { AskedTtl } from '../ttls.js';

export interface NodeRequest {
  /** The caller can do without an exact TTL or a task's error, so the call doesn't look for an upgraded node. */
  readonly hasFallback?: boolean | undefined;
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  /** Includes the query string, except the part in `job`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: RequestBody | undefined;
  /** The same call in the form that a session needs. Set only for calls that read or write a value. */
  readonly value?: ValueCall;
  readonly job?: JobCall;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the client's timeout. */
  readonly timeoutMs?: number | undefined;
  /** How long the node may hold a long poll. This time doesn't count toward the timeout. */
  readonly waitsMs?: number;
  /** Skips the health check before a conditional write. A lease can handle an unknown outcome, but has little time. */
  readonly isRenewal?: boolean | undefined;
  /** The call needs a version or a lease that ends with it, so it can be repeated before its deadline has passed. */
  readonly isGuarded?: boolean | undefined;
}

interface ValueCall {
  readonly key: string;
  readonly ttl?: AskedTtl;
  readonly isQuorum?: boolean;
  /** The version the caller already has. */
  readonly known?: string | undefined;
  /** How long to wait for a new version, in seconds. */
  readonly waitS?: number;
  /**
   * The condition of a conditional write or a delete, in session format. These calls must not be applied twice, so they
   * fail over to another node only if the first attempt certainly had no effect.
   */
  readonly condition?: string;
  /** Makes a create fail while other claims wait for the key. */
  readonly isInLine?: boolean | undefined;
}

/** A call on a counter, a queue or a claim's line. */
export interface JobCall {
  /** One of `OPERATIONS`. */
  readonly operation: number;
  /** The key, or the queue's name. */
  readonly subject: string;
  /** Called just before each request is sent, because a take's wait and lease depend on that moment. */
  query(url: string): string;
}

/** Whether the call ends with `OutcomeUnknown` once it may have been applied. Only its caller may repeat it. */
export function isSentOnce({ method, value, job }: NodeRequest): boolean {
  return job === undefined ? value?.condition !== undefined : method === 'POST' && job.operation !== OPERATIONS.TURN;
}

/** Whether each attempt of the call carries a deadline. */
export function isChange(call: NodeRequest): boolean {
  return call.method === 'PUT' || isSentOnce(call);
}

/** Calls on queues can settle an unknown outcome, so they don't test a connection before they use it. */
export function isOnQueue({ job }: NodeRequest): boolean {
  return job !== undefined && job.operation !== OPERATIONS.INCREMENT;
}

export function pathOf({ path, job }: NodeRequest, url: string): string {
  return withQuery(path, job?.query(url));
}

export function withQuery(path: string, query: string | undefined): string {
  return query ? `${path}${path.includes('?') ? '&' : '?'}${query}` : path;
}
