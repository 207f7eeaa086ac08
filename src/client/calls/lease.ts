import { type Stopwatch, stopwatch } from '../time.js';

/** After the wall clock jumps forward, a claim has this long to renew itself, in milliseconds. */
const RECHECK_MS = 1000;

/** The wall clock has jumped if it gains this many milliseconds on the monotonic clock between two readings. */
const JUMP_MS = 100;

/**
 * Times one write of a claim. It starts before the write is sent, so the TTL on the nodes cannot have started earlier.
 *
 * If the wall clock jumps forward, the machine may have slept, or someone may have set the clock. Only a renewal can
 * tell. So the lease lasts for `RECHECK_MS` after a jump, but never beyond its TTL on the monotonic clock.
 */
export class Lease {
  readonly #sinceSent: Stopwatch = stopwatch();
  /** Includes any time that the machine may have slept. */
  readonly age: Stopwatch = () => this.#sinceSent() - this.#waitedMs;
  readonly #startMs: number = performance.now();
  #waitedMs = 0;
  /** How far the wall clock was ahead at the last reading. */
  #aheadMs = 0;
  /** When the last jump was noticed, counted from the start. */
  #jumpMs = Number.NEGATIVE_INFINITY;

  /** Leaves out the time that the request waited on the node before the lease was granted. */
  startLater(waitedMs: number): void {
    this.#waitedMs = Math.min(waitedMs, performance.now() - this.#startMs);
  }

  leftMs(ttlMs: number): number {
    const ageMs = this.age();
    const awakeMs = performance.now() - this.#startMs - this.#waitedMs;
    if (ageMs - awakeMs - this.#aheadMs > JUMP_MS) this.#jumpMs = awakeMs;
    this.#aheadMs = ageMs - awakeMs;
    return Math.min(ttlMs - awakeMs, Math.max(ttlMs - ageMs, this.#jumpMs + RECHECK_MS - awakeMs));
  }
}
