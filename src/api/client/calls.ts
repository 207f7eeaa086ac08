import type { HttpRequest, OpenHttpStream } from '../../network/requests/http-call.js';
import type { NodeEventKind } from '../events/node-event.js';

export interface ApiClientPorts {
  readonly request: HttpRequest;
  /** Required for `events()`. */
  readonly openStream?: OpenHttpStream;
  /** Resolves after `ms`, or as soon as `signal` aborts. Defaults to a real timer. */
  readonly pause?: (ms: number, signal: AbortSignal) => Promise<void>;
  /** Whether a host is the machine that we run on. Without this, admin requests never move to loopback. */
  readonly isThisMachine?: (host: string) => Promise<boolean>;
}

export interface ApiClientOptions {
  /** Any form that `parseNodeUrl` accepts. */
  readonly url: string;
  /** Timeout for a whole call, including retries after a 429. */
  readonly timeoutMs: number;
  /** Sent only with cluster management calls. */
  readonly adminToken?: string | undefined;
  /** The client token, sent with all other calls. */
  readonly token?: string | undefined;
}

/** A stored value and its metadata. A field is `undefined` if its header is missing or invalid. */
export interface StoredValue {
  readonly bytes: Uint8Array;
  /** ISO 8601, exactly as the node sent it. */
  readonly createdAt: string | undefined;
  readonly originalTtlSeconds: number | undefined;
  readonly remainingTtlSeconds: number | undefined;
  /** The value's version, including the quotes. Upstream nodes don't send one. */
  readonly etag?: string | undefined;
}

/**
 * `stored`: the write reached a quorum (201). `pending`: the node stored the value, but a quorum did not acknowledge it
 * in time (202).
 */
export type PutResult = 'stored' | 'pending';

/**
 * Which copy a read returns. `one` returns the queried node's copy. `quorum` returns the newest copy from enough
 * replicas to see every `stored` write, and fails if too few respond. Upstream nodes ignore the option and always use
 * `one`.
 */
export type Consistency = 'one' | 'quorum';

export interface KeyQuery {
  readonly prefix?: string | undefined;
  readonly cursor?: string | undefined;
  readonly limit?: number | undefined;
}

export interface EventQuery {
  /** Limits the stream to these kinds. Defaults to all kinds. `hello` and `gap` are always sent. */
  readonly kinds?: readonly NodeEventKind[];
  /** Replays the buffered events after this id first. */
  readonly since?: number | undefined;
  /** Closes the stream. */
  readonly signal?: AbortSignal;
}

export interface JoinTokenOptions {
  /** How long the token is valid, such as `'30m'`. Defaults to one hour. */
  readonly ttl?: string | undefined;
  /** If true, the token admits only one process. */
  readonly once?: boolean | undefined;
}

export interface MigrationWish {
  /** Id of the node to replace. */
  readonly source: string;
  /** Id of the replacement node. */
  readonly target: string;
  /** Only checks whether the migration is possible. */
  readonly dryRun?: boolean | undefined;
}
