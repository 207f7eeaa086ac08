import type { WriteOperation, WriteVersion } from './operation.js';
import type { Skew } from './skew.js';
import { compareVersions } from './version-order.js';

/**
 * A write with bounds on its expiry and on its position among the key's writes. Write A is provably older than write B
 * if `A.high < B.low`.
 */
export interface KnownWrite {
  readonly operation: WriteOperation;
  readonly low: number;
  readonly high: number;
  /** The value can't have expired on a node whose clock is below this time. */
  readonly earliestExpiryMs: number;
  /**
   * No node may serve the value once its clock reaches this time. Equals `earliestExpiryMs` if the exact expiry is
   * known.
   */
  readonly latestExpiryMs: number;
}

/**
 * Computes the order and expiry bounds for each write to one key. `seenMs` gives the time at which each value was first
 * read. Its write must have happened by then.
 *
 * If any write has a known version, versions define the order, and a write without a version may be anywhere in it.
 * Otherwise real time defines the order, because a write takes its version from the clock while it runs. With
 * synchronised clocks, write A is older than write B if A finished in an earlier millisecond than B started. A hybrid
 * clock may run as far ahead as the fastest clock, but never falls behind its own node's clock.
 */
export function knownWrites(
  writes: readonly WriteOperation[],
  seenMs: ReadonlyMap<string, number>,
  skew: Skew,
): KnownWrite[] {
  const ranks = versionRanks(writes);
  return writes.map((operation) => {
    const happenedByMs = Math.min(
      operation.completedMs ?? Number.POSITIVE_INFINITY,
      seenMs.get(operation.value) ?? Number.POSITIVE_INFINITY,
    );
    const low = Math.floor(skew.earliest(operation.node, operation.invokedMs));
    const high = Math.floor(happenedByMs + skew.mostMs);
    const ttlMs = operation.ttlSeconds * 1000;
    return {
      operation,
      low: ranks === undefined ? low : (ranks.get(operation) ?? Number.NEGATIVE_INFINITY),
      high: ranks === undefined ? high : (ranks.get(operation) ?? Number.POSITIVE_INFINITY),
      earliestExpiryMs: operation.expiresAtMs ?? low + ttlMs,
      latestExpiryMs: operation.expiresAtMs ?? high + ttlMs,
    };
  });
}

/** Ranks the writes that have a version, or returns undefined if there are none. Equal versions share a rank. */
function versionRanks(writes: readonly WriteOperation[]): Map<WriteOperation, number> | undefined {
  const versioned = writes.flatMap((write) => (write.version === undefined ? [] : [{ write, version: write.version }]));
  if (versioned.length === 0) return undefined;
  versioned.sort((a, b) => compareVersions(a.version, b.version));
  const ranks = new Map<WriteOperation, number>();
  let rank = 0;
  let previous: WriteVersion | undefined;
  for (const { write, version } of versioned) {
    if (previous !== undefined && compareVersions(previous, version) !== 0) rank++;
    ranks.set(write, rank);
    previous = version;
  }
  return ranks;
}
