import type { KnownWrite } from './known-write.js';

/** Determines whether expiry can explain a missing key. Each query takes O(log n). */
export class ExpirySearch {
  /** The writes' `high` bounds, in ascending order. */
  readonly #highs: readonly number[];
  /** Element i is the earliest expiry among the writes from index i on. */
  readonly #earliestMs: readonly number[];

  constructor(writes: readonly KnownWrite[]) {
    const byHigh = [...writes].sort((a, b) => (a.high < b.high ? -1 : Number(a.high > b.high)));
    const earliestMs: number[] = byHigh.map((write) => write.earliestExpiryMs);
    for (let i = earliestMs.length - 2; i >= 0; i--) {
      earliestMs[i] = Math.min(earliestMs[i] ?? 0, earliestMs[i + 1] ?? 0);
    }
    this.#highs = byHigh.map((write) => write.high);
    this.#earliestMs = earliestMs;
  }

  /** Whether any write may have expired by `clockMs`. Ignores writes that are provably older than `low`. */
  mayHaveExpired(low: number, clockMs: number): boolean {
    const earliestMs = this.#earliestMs[this.#firstNotOlder(low)];
    return earliestMs !== undefined && earliestMs <= clockMs;
  }

  #firstNotOlder(low: number): number {
    let from = 0;
    let to = this.#highs.length;
    while (from < to) {
      const middle = (from + to) >>> 1;
      if ((this.#highs[middle] ?? 0) < low) from = middle + 1;
      else to = middle;
    }
    return from;
  }
}
