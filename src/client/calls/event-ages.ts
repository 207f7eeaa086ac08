import { STALE_ANSWER_MS, type Stopwatch, stopwatch } from '../time.js';

/**
 * Tells how long ago a node recorded an event, which may have waited in a socket or been replayed. It follows the node's
 * clock with a stopwatch, so the two machines' clocks needn't agree. In doubt, an age is too high.
 */
export class EventAges {
  #nodeMs = Number.NaN;
  #since: Stopwatch = stopwatch();

  /** Notes that the node's clock showed `nodeMs` after `since` started. */
  set(nodeMs: number, since: Stopwatch = stopwatch()): void {
    this.#nodeMs = nodeMs;
    this.#since = since;
  }

  /** Returns milliseconds, or 0 for an event that is on time. */
  of(atMs: number): number {
    const ageMs = this.#nodeMs + this.#since() - atMs;
    if (ageMs < 0) this.set(atMs);
    return ageMs >= STALE_ANSWER_MS ? ageMs : 0;
  }
}
