import { durationText } from '../../basics/duration.js';
import { firstIndex } from '../../basics/search.js';
import type { BlockedKey } from '../../wire/votes.js';

/** Hashes a key to an integer. All nodes must use the same function. */
export type KeyHash = (key: string) => number;

const NEVER_MS = Number.NEGATIVE_INFINITY;

/**
 * The keys for which a voter must grant no claim yet, and until when. A key is blocked if it may have a conditional value that
 * the voter couldn't learn, for example because the other voters restarted. The block ends when that value expires.
 *
 * Immutable. Keys are stored as hashes, and times are monotonic.
 */
export class Blocks {
  static readonly NONE: Blocks = Blocks.of(NEVER_MS);

  /** Until this time, every key is blocked. */
  readonly allMs: number;
  /** From this time on, no key is blocked. */
  readonly endMs: number;
  /** The keys that are blocked beyond `allMs`, in ascending order. Bounded by the registers of the earlier voters. */
  readonly #hashes: Float64Array;
  readonly #untilMs: Float64Array;

  private constructor(allMs: number, hashes: Float64Array, untilMs: Float64Array) {
    this.allMs = allMs;
    this.endMs = untilMs.reduce((latestMs, ms) => Math.max(latestMs, ms), allMs);
    this.#hashes = hashes;
    this.#untilMs = untilMs;
  }

  /** @param keys maps a key's hash to the time until which it is blocked */
  static of(allMs: number, keys: ReadonlyMap<number, number> = new Map()): Blocks {
    const untilOf = (hash: number): number => keys.get(hash) ?? allMs;
    const hashes = Float64Array.from(keys.keys())
      .filter((hash) => untilOf(hash) > allMs)
      .sort();
    return new Blocks(allMs, hashes, hashes.map(untilOf));
  }

  /** Combines `sources`, so that each key is blocked until it is free in at least `count` of them. */
  static untilFreeIn(count: number, sources: readonly Blocks[]): Blocks {
    const pick = (times: number[]): number => times.sort((a, b) => a - b)[count - 1] ?? NEVER_MS;
    const allMs = pick(sources.map((source) => source.allMs));
    const cursors = sources.map((source) => ({ source, at: 0 }));
    const hashes: number[] = [];
    const untilMs: number[] = [];
    for (;;) {
      let hash = Number.POSITIVE_INFINITY;
      for (const { source, at } of cursors) hash = Math.min(hash, source.#hashes[at] ?? hash);
      if (hash === Number.POSITIVE_INFINITY) break;
      const times = cursors.map((cursor) => {
        const { source, at } = cursor;
        return source.#hashes[at] === hash ? (source.#untilMs[cursor.at++] as number) : source.allMs;
      });
      const ms = pick(times);
      if (ms <= allMs) continue;
      hashes.push(hash);
      untilMs.push(ms);
    }
    return new Blocks(allMs, Float64Array.from(hashes), Float64Array.from(untilMs));
  }

  /** Union: each key is blocked until the later of its two times. */
  or(other: Blocks): Blocks {
    if (other === this || other.endMs <= this.allMs) return this;
    return this.endMs <= other.allMs ? other : Blocks.untilFreeIn(2, [this, other]);
  }

  /** Intersection: each key is blocked until the earlier of its two times. */
  and(other: Blocks): Blocks {
    if (other === this || this.endMs <= other.allMs) return this;
    return other.endMs <= this.allMs ? other : Blocks.untilFreeIn(1, [this, other]);
  }

  /** Returns the time until which the key with this hash is blocked. */
  untilOf(hash: number): number {
    const at = this.#firstFrom(hash);
    return this.#hashes[at] === hash ? (this.#untilMs[at] as number) : this.allMs;
  }

  /** Counts the individually listed keys that are still blocked after `ms`. */
  countAfter(ms: number): number {
    return this.endMs <= ms ? 0 : this.#untilMs.reduce((count, untilMs) => count + Number(untilMs > ms), 0);
  }

  /** Yields the keys that are blocked after `ms`, in ascending order, starting at the hash `from`. */
  *keysAfter(ms: number, from = 0): Generator<BlockedKey, void, undefined> {
    for (let at = this.#firstFrom(from); at < this.#hashes.length; at++) {
      const untilMs = this.#untilMs[at] as number;
      if (untilMs > ms) yield [this.#hashes[at] as number, untilMs];
    }
  }

  #firstFrom(hash: number): number {
    return firstIndex(this.#hashes.length, (at) => (this.#hashes[at] as number) < hash);
  }
}

/** What a node reports while it can't grant claims on some keys or on any. */
export interface Blocked {
  /** Time until the keys are free again. */
  readonly seconds: number;
  /** Number of blocked keys. Absent if all keys are blocked. */
  readonly keys?: number | undefined;
  /**
   * Set if waiting doesn't end the block, so `seconds` only says when to try again. Has the ids of the voters whose return
   * could end it.
   */
  readonly missing?: readonly string[] | undefined;
  /** Set if this node has asked the members, and no voter's return can end the block. */
  readonly lost?: true | undefined;
}

/** @param command `begin` in quotes, perhaps with a URL */
export function beginAdvice(command: string): string {
  return `if nobody holds a lock from before and no missing voter still runs, ${command} ends the wait; otherwise it may grant a lock twice`;
}

export const BEGIN_ADVICE = beginAdvice('"repram-node begin"');

export const LOSS_TEXT = 'values and tasks may be lost, counters may start again, and finished tasks may run again';

/** Says what is blocked and for how long, and then why. */
export function blockedText({ seconds, keys, missing, lost }: Blocked): string {
  const others = 'conditional writes and deletes with a hold wait too';
  if (missing !== undefined) return `locks are blocked for ${proofText(missing, lost)}; ${others}`;
  if (keys === undefined) return `locks are blocked for ${waitText(seconds)}; ${others}`;
  const named = keys === 1 ? '1 key' : `${keys} keys`;
  return `locks, conditional writes and deletes of ${named} are blocked for up to ${waitText(seconds)}`;
}

function proofText(missing: readonly string[], lost: true | undefined): string {
  const text = "as long as the voters can't rule out an unknown holder";
  const directories = missing.length === 1 ? 'directory' : 'directories';
  if (missing.length > 0) return `${text}: they need the old data ${directories} of ${missing.join(', ')}`;
  return lost ? `${text}: too many data directories were lost` : text;
}

export function leasesBlockedText(seconds: number): string {
  return `taking tasks is blocked for ${waitText(seconds, 'leases')}`;
}

export function waitText(seconds: number, held: 'locks' | 'leases' = 'locks'): string {
  const time = durationText(1000 * seconds, Math.ceil);
  return `${time}: most voters have restarted or were removed, and older ${held} may still be held`;
}
