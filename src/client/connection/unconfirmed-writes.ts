import { MAX_WIRE_TTL_S } from '../../basics/limits.js';
import { DEFAULT_TTL_SECONDS } from '../../contract/http-api.js';
import { type AskedTtl, isExact, secondsIn } from '../ttls.js';

/** With the longest keys, a full table takes about 20 MiB. */
export const MAX_UNCONFIRMED_KEYS = 10_000;

/** The default `--min-ttl`. */
const USUAL_MIN_TTL_S = 300;

/** Estimates the TTL that a node has granted to a plain write, if the node didn't say. */
export function assumedTtl(asked: AskedTtl): number {
  const seconds = secondsIn(asked) ?? DEFAULT_TTL_SECONDS;
  return isExact(asked) ? seconds : Math.max(seconds, USUAL_MIN_TTL_S);
}

/**
 * The keys of one client's plain writes that got 202 or no answer. Such a write may be on a node that the voters can't
 * reach, so each delete of its key must outrank it. See `UNCONFIRMED_PARAMETER`.
 *
 * A key stays until that write expires. A later write doesn't settle it, because a delete of that later write would
 * leave a deletion that may be purged or expire too early.
 */
export class UnconfirmedWrites {
  /** When each key's writes have expired, on the `performance.now()` clock. The latest write comes last. */
  readonly #untilMs = new Map<string, number>();

  /** @param storedByMs the latest time at which a node may store the write, if that is in the future */
  add(key: string, ttlSeconds: number, storedByMs = 0): void {
    const nowMs = performance.now();
    const untilMs = Math.max(Math.max(nowMs, storedByMs) + ttlSeconds * 1000, this.#untilMs.get(key) ?? 0);
    this.#untilMs.delete(key);
    if (this.#untilMs.size >= MAX_UNCONFIRMED_KEYS) this.#makeRoom(nowMs);
    this.#untilMs.set(key, untilMs);
  }

  /** Returns how much longer an unconfirmed write to the key may live, or `undefined` if there is none. */
  secondsLeft(key: string): number | undefined {
    const untilMs = this.#untilMs.get(key);
    if (untilMs === undefined) return undefined;
    const seconds = Math.ceil((untilMs - performance.now()) / 1000);
    return seconds > 0 ? Math.min(seconds, MAX_WIRE_TTL_S) : undefined;
  }

  /** Drops the expired keys, and then the oldest. Freeing a tenth at once keeps the scans rare. */
  #makeRoom(nowMs: number): void {
    const keys = this.#untilMs;
    for (const [key, untilMs] of keys) if (untilMs <= nowMs) keys.delete(key);
    for (const key of keys.keys()) {
      if (keys.size <= 0.9 * MAX_UNCONFIRMED_KEYS) return;
      keys.delete(key);
    }
  }
}
