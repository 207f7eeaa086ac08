// Counts the tasks that expired before a worker finished them, so that no task disappears quietly.

const HOUR_MS = 3_600_000;
/** An expiry counts for the rest of its hour, and for 24 more. */
export const KEPT_HOURS = 25;

export interface Tally {
  /** In hours of log time. */
  readonly hour: number;
  /** The expiries in that hour, and in the hours before it. Empty if there were none. */
  readonly counts: readonly number[];
}

export const NO_TALLY: Tally = { hour: 0, counts: [] };

/** Moves a tally forward to `nowMs`, and adds the new expiries. */
export function extended(tally: Tally, nowMs: number, expired: number): Tally {
  if (expired === 0 && tally.counts.length === 0) return tally;
  const hour = Math.max(tally.hour, Math.floor(nowMs / HOUR_MS));
  const countAt = (back: number): number =>
    (tally.counts[back - (hour - tally.hour)] ?? 0) + (back === 0 ? expired : 0);
  const counts = Array.from({ length: KEPT_HOURS }, (_, back) => countAt(back));
  return { hour, counts: counts.slice(0, counts.findLastIndex(Boolean) + 1) };
}

export function totalOf(tally: Tally, nowMs: number): number {
  return extended(tally, nowMs, 0).counts.reduce((sum, count) => sum + count, 0);
}

/** Returns when the tally no longer counts anything. */
export function endOfTally({ hour, counts }: Tally): number {
  return counts.length === 0 ? 0 : (hour - counts.findIndex(Boolean) + KEPT_HOURS) * HOUR_MS;
}
