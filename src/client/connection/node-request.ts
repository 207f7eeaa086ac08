import type { AskedTtl, RequestBody } from '../arguments.js';

export interface NodeRequest {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'DELETE';
  /** Includes the query string. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: RequestBody | undefined;
  /** The same call in the form that a session needs. Set only for calls that read or write a value. */
  readonly value?: ValueCall;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the client's timeout. */
  readonly timeoutMs?: number | undefined;
  /** How long the node may hold a long poll. This time doesn't count toward the timeout. */
  readonly waitsMs?: number;
  /** Skips the health check before a conditional write. A lease can handle an unknown outcome, but has little time. */
  readonly isRenewal?: boolean | undefined;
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
}
