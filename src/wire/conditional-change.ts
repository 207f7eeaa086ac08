import type { Entry } from '../basics/entry.js';
import type { RequestId } from './request-id.js';

/**
 * The precondition of a write: `If-Match` and `If-None-Match`, in the syntax of RFC 9110 section 13.1. If both are set,
 * both must hold.
 */
export interface Condition {
  readonly ifMatch?: string | undefined;
  readonly ifNoneMatch?: string | undefined;
  /** The client says that the key is mere data, which nobody holds. See `NewValue.holdSeconds`. */
  readonly isData?: boolean | undefined;
  /** The client has asked for `hold=true`, so the new value is held for its whole TTL, as a lock is. */
  readonly isLongHeld?: boolean | undefined;
  /** The new value is a lock, so its version gets the mark `LOCKED`. */
  readonly isLock?: boolean | undefined;
  /** The change is refused if the key's value has the mark of a lock. */
  readonly sparesLock?: boolean | undefined;
  /** The change may end a lock. A forced delete also passes a block. */
  readonly isForced?: boolean | undefined;
  /** The client's node also rejects the write while other claims wait for the key. Never sent to other nodes. */
  readonly isInLine?: boolean | undefined;
  /**
   * Only for a delete: the client has an unconfirmed write to the key, which lives for at most this long. The deletion
   * then lasts that long too, even if the key has no value.
   */
  readonly unconfirmedSeconds?: number | undefined;
}

/** Holds only if the key has no value. */
export const IF_ABSENT: Condition = { ifNoneMatch: '*' };

/** Returns the part of a condition that stands for `hold=true` or `hold=false`. */
export function holdMark(hold: boolean): Condition {
  return hold ? { isLongHeld: true } : { isData: true };
}

/** As a TTL, keeps the expiry of the value that is replaced. The write fails if the key has no value. */
export const KEEP_TTL = 'keep';

/** The value of a conditional write. */
export interface NewValue {
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number | typeof KEEP_TTL;
  /**
   * How long somebody may hold the key through this value. If the voters lose the value, they block the key that long.
   * The default is the whole TTL, up to `MAX_HOLD_S`. It is 0 for mere data, such as a counter.
   */
  readonly holdSeconds?: number | undefined;
  /** Set if the hold is only what is left of an earlier one. The value grants nothing, so it passes a block. */
  readonly keepsHold?: boolean | undefined;
  readonly isLock?: boolean | undefined;
}

/** The longest hold. If the voters lose their memory, one long hold can block all locks for as long. */
export const MAX_HOLD_S = 86_400;

/** The hold of a client's value that is no lock. It covers a cron job that starts on several machines at once. */
export const BRIEF_HOLD_S = 15;

/** Returns the hold that a client has asked for. `undefined` stands for the value's whole TTL. */
export function holdAskedBy({ isData, isLock, isLongHeld }: Condition): number | undefined {
  if (isData) return 0;
  return isLock || isLongHeld ? undefined : BRIEF_HOLD_S;
}

/** Returns the hold to record for a value. `undefined` stands for its whole TTL. */
export function holdOf(ttlSeconds: number, holdSeconds: number = ttlSeconds): number | undefined {
  const seconds = Math.min(holdSeconds, MAX_HOLD_S);
  return seconds < ttlSeconds ? seconds : undefined;
}

/** A conditional write, or a conditional delete if `value` is absent. */
export interface ConditionalChange {
  readonly key: string;
  readonly condition: Condition;
  readonly value?: Pick<NewValue, 'bytes' | 'ttlSeconds'> | undefined;
  /** The deadline, in cluster time. */
  readonly untilMs?: number | undefined;
  readonly requestId?: RequestId | undefined;
}

/** Metadata of the current value, returned when a condition fails. */
export interface PresentValue extends Pick<Entry, 'createdMs' | 'ttlSeconds' | 'expiresAtMs'> {
  readonly tag: string;
}

/**
 * The result of a conditional write or delete.
 *
 * - `written`: a majority of the voters accepted the write. `isNew` is true if the key had no value. The fencing number
 *   is `entry.version.ms`, which increases with every conditional write of the key.
 * - `deleted`: a majority accepted the delete. `entry` is the deletion.
 * - `absent`: there was nothing to delete.
 * - `unmet`: the condition failed. `present` describes the current value, if any.
 * - `undecided`: no majority of the voters is available, or they block the key for another `blockedMs`. Nothing has
 *   changed.
 * - `unknown`: the voters were asked to accept the write, but no majority answered. It may have taken effect, or still
 *   might.
 * - `full`: there is no room for the value. Nothing has changed.
 * - `overloaded`: too many writes are pending. Nothing has changed.
 * - `late`: the deadline has passed. Nothing has changed.
 * - `locked`: the value is a lock, and the condition spares it. Nothing has changed.
 * - `reused`: a different request has used the request id. Nothing has changed.
 *
 * With `isReplay`, an earlier attempt has made the change. `entry` then has this attempt's bytes, so nobody may store it.
 */
export type ChangeOutcome =
  | { readonly kind: 'written'; readonly entry: Entry; readonly isNew: boolean; readonly isReplay?: true }
  | { readonly kind: 'unmet'; readonly present?: PresentValue | undefined }
  | { readonly kind: 'undecided'; readonly why: string; readonly blockedMs?: number | undefined }
  | { readonly kind: 'deleted'; readonly entry: Entry; readonly isReplay?: true }
  | { readonly kind: 'absent' | 'unknown' | 'full' | 'overloaded' | 'late' | 'locked' | 'reused' };
