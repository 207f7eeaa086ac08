/**
 * - `quorum`: answered with 201.
 * - `pending`: answered with 202. The receiving node stores the value.
 * - `refused`: answered with 503, 507 or another rejection. No read may ever return the value.
 * - `unknown`: no answer. The write may or may not have happened, or may still happen.
 */
export type WriteOutcome = 'quorum' | 'pending' | 'refused' | 'unknown';

/** Orders writes by `ms`, then `logical`, then `origin`. The higher version wins. */
export interface WriteVersion {
  readonly ms: number;
  readonly logical: number;
  /** The id of the writing node. Ids are compared by UTF-16 code unit. */
  readonly origin: string;
}

/** A write as its client saw it. All times are in milliseconds on the history's single clock. */
export interface WriteOperation {
  readonly kind: 'write';
  readonly node: string;
  /** The process that accepted the write, as in `ReadOperation.instance`. Absent if the client can't tell. */
  readonly instance?: string | undefined;
  readonly key: string;
  /** Unique among the writes to this key. */
  readonly value: string;
  /** The effective TTL, after clamping. */
  readonly ttlSeconds: number;
  readonly invokedMs: number;
  /**
   * When the answer arrived. If the outcome is unknown, this may instead be the latest time at which the write could
   * take effect.
   */
  readonly completedMs?: number | undefined;
  readonly outcome: WriteOutcome;
  readonly version?: WriteVersion | undefined;
  /** The exact expiry time, if known. */
  readonly expiresAtMs?: number | undefined;
}

/** A read that was answered. */
export interface ReadOperation {
  readonly kind: 'read';
  readonly node: string;
  /** Identifies the process that answered. Changes with every restart of the node. */
  readonly instance: string;
  readonly key: string;
  /** Undefined if the key was not found. */
  readonly value: string | undefined;
  readonly invokedMs: number;
  readonly completedMs: number;
}

export type Operation = WriteOperation | ReadOperation;
