// Only for nodes of 0.10.0. Delete this file with `deciding/counted-locks`, and use `isLockUnder` for `holdOutlasts`.
//
// If a count can't tell whether a replaced lock is in force, its holder may still rely on it. So the voters keep its hold.

import { compareVersions, isDeletion, isLock, isShareable, type Version } from '../../basics/version.js';
import { type Decided, holdLeftMs, isAdopted } from '../../wire/votes.js';

/**
 * Whether the decision is a lock that a stored value or deletion has replaced. It must get no further vote, or it could
 * be restored over a confirmed write. A shareable version doesn't count, because voters can't accept it instead.
 */
export function isOutdatedLock(decided: Decided | undefined, stored: Version | undefined): boolean {
  if (decided === undefined || stored === undefined || !isLock(decided.version)) return false;
  return compareVersions(stored, decided.version) > 0 && !isLock(stored) && !isShareable(stored);
}

/** Whether the decision's hold goes on under this stored version. */
export function holdOutlasts(decided: Decided | undefined, stored: Version): boolean {
  if (decided === undefined || isLock(stored) || isDeletion(stored)) return false;
  return isLock(decided.version) || isAdopted(decided);
}

/** Returns how much longer somebody may hold a lock that a plain write has replaced, or 0. */
export function replacedLockMs(decided: Decided | undefined, newest: Decided | undefined, nowMs: number): number {
  return newest && holdOutlasts(decided, newest.version) ? Math.max(0, holdLeftMs(decided, nowMs)) : 0;
}

/** Gives an adopted entry the rest of the lock's hold, because it will replace the lock in the registers too. */
export function withHoldOf(last: Decided | undefined, entry: Decided, nowMs: number): Decided {
  const leftMs = replacedLockMs(last, entry, nowMs);
  if (last === undefined || leftMs === 0) return entry;
  const seconds = entry.ttlSeconds + Math.ceil((nowMs + leftMs - entry.expiresAtMs) / 1000);
  // The entry is younger than the lock, so it never needs a longer hold, which the voter list might not allow.
  const holdSeconds = Math.max(1, Math.min(seconds, last.holdSeconds ?? last.ttlSeconds));
  return { ...entry, holdSeconds, untilMs: Math.max(entry.untilMs, last.untilMs) };
}
