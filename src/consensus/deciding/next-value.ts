// Builds the values and deletions that a proposer asks the voters to accept.

import { DELETED, isLasting, LASTING, lockOrigin } from '../../basics/version.js';
import { holdOf, KEEP_TTL, type NewValue } from '../../wire/conditional-change.js';
import { type Ballot, type Decided, withReceipts } from '../../wire/votes.js';
import { formerOf } from './key-state.js';
import { receiptsOf } from './receipts.js';

/** Where a new decision stands in its key's history. */
export interface Position {
  /** Becomes the decision's version. */
  readonly ballot: Ballot;
  /** The state that the decision replaces. */
  readonly newest: Decided | undefined;
  /** How many earlier versions the decision may record. */
  readonly historyLength: number;
  readonly nowMs: number;
}

export function nextValue(position: Position, value: NewValue, nodeId: string): Decided {
  const { ballot, newest, historyLength, nowMs } = position;
  const kept = value.ttlSeconds === KEEP_TTL ? newest : undefined;
  const ttlSeconds = value.ttlSeconds === KEEP_TTL ? secondsLeft(newest, nowMs) : value.ttlSeconds;
  // Add 1 ms because the current millisecond may be almost over, and the value must not expire early.
  const expiresAtMs = kept?.expiresAtMs ?? nowMs + 1 + ttlSeconds * 1000;
  return {
    version: { ms: ballot.ms, logical: ballot.logical, origin: value.isLock ? lockOrigin(nodeId) : nodeId },
    former: formerOf(newest, historyLength),
    ttlSeconds,
    holdSeconds: holdOf(ttlSeconds, value.holdSeconds),
    expiresAtMs,
    untilMs: Math.max(expiresAtMs, newest?.untilMs ?? 0),
    bytes: value.bytes,
  };
}

/** A kept TTL counts from now, because watchers and upstream nodes take a value's age from it. */
function secondsLeft(kept: Decided | undefined, nowMs: number): number {
  if (kept === undefined) return 1;
  return Math.max(1, Math.min(kept.ttlSeconds, Math.ceil((kept.expiresAtMs - nowMs) / 1000)));
}

/** A deletion expires only after the deleted value has expired on every replica. */
export function nextDeletion(position: Position, lastingSeconds = 0): Decided {
  const { ballot, newest, historyLength, nowMs } = position;
  const ttlSeconds = Math.max(1, lastingSeconds, Math.ceil(((newest?.untilMs ?? nowMs) - nowMs) / 1000));
  const lasts = lastingSeconds > 0 || (newest !== undefined && isLasting(newest.version));
  const untilMs = nowMs + ttlSeconds * 1000;
  return {
    version: { ms: ballot.ms, logical: ballot.logical, origin: DELETED + ballot.origin + (lasts ? LASTING : '') },
    former: formerOf(newest, historyLength),
    ttlSeconds,
    expiresAtMs: untilMs,
    untilMs,
  };
}

/** Copies the last decision's receipts to a state that no call created. */
export function inheriting(state: Decided, last: Decided | undefined): Decided {
  return withReceipts(state, receiptsOf(last));
}
