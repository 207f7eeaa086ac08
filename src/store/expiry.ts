import { BTree } from '../basics/btree.js';
import type { Entry, ExpiredVersion } from '../basics/entry.js';
import { textBytes } from '../basics/text.js';
import type { Restamp } from '../ports/cluster-clock.js';
import { type Clock, counters, type Ports } from '../ports/ports.js';
import { NONE, SlotLists } from './slot-lists.js';
import type { Slots } from './slots.js';

/**
 * The entries that expire in the same second, as a linked list with the newest at the head. The index never contains an
 * empty bucket.
 */
interface Bucket {
  head: number;
}

/**
 * Finds expired entries without scanning the others. Entries are grouped into one list per second, and the seconds in
 * use are kept sorted. Adding and removing cost O(log seconds), an overwritten entry leaves nothing behind, and a clock
 * jump doesn't require visiting empty seconds. The store's size bounds the index.
 */
export class ExpiryIndex {
  readonly #slots: Slots;
  readonly #lists = new SlotLists();
  readonly #seconds: BTree<number, Bucket> = new BTree<number, Bucket>(undefined, (a, b) => a - b);

  constructor(slots: Slots) {
    this.#slots = slots;
  }

  add(slot: number): void {
    const second = this.#secondOf(slot);
    const bucket = this.#seconds.get(second);
    this.#lists.prepend(slot, bucket?.head ?? NONE);
    if (bucket === undefined) this.#seconds.set(second, { head: slot });
    else bucket.head = slot;
  }

  /** Removes an entry, which must be in the index. */
  remove(slot: number): void {
    const head = this.#lists.remove(slot);
    if (head !== undefined) this.#setHead(this.#secondOf(slot), head);
  }

  /**
   * Returns the slot of an expired entry from the oldest one-second bucket, or `NONE`. A bucket counts as expired only
   * after its whole second has passed.
   */
  firstExpired(nowMs: number): number {
    const second = this.#seconds.minKey();
    if (second === undefined || (second + 1) * 1000 > nowMs) return NONE;
    return this.#seconds.get(second)?.head ?? NONE;
  }

  #setHead(second: number, head: number): void {
    const bucket = this.#seconds.get(second);
    if (head === NONE) this.#seconds.delete(second);
    else if (bucket !== undefined) bucket.head = head;
  }

  #secondOf(slot: number): number {
    return Math.floor(this.#slots.dueMs(slot) / 1000);
  }
}

/**
 * Minimum time to remember the version of an expired entry. It matches the longest time a message may be in transit.
 */
export const EXPIRED_MEMORY_MS = 60_000;

/** Maximum number of expired versions to remember. Each takes about 200 bytes, plus its key and origin. */
export const MAX_EXPIRED_VERSIONS = 32_768;

/** Maximum bytes of their keys and origins. This limit comes first if a key and its origin average over 192 bytes. */
export const MAX_EXPIRED_TEXT_BYTES: number = 6 * 1024 * 1024;

function shareOf(versions: number, bytes: number): number {
  return Math.max(versions / MAX_EXPIRED_VERSIONS, bytes / MAX_EXPIRED_TEXT_BYTES);
}

/**
 * Remembers the versions of recently expired entries that left no marker. An older write of the same key may still
 * arrive, because it is in transit or waiting on a partitioned node. This is a local precaution and isn't replicated.
 */
export class ExpiredVersions {
  /** See `Store.expiryTurnover`. */
  turnover = 0;
  readonly #clock: Clock;
  #memoryMs: number;
  readonly #counters;
  /** Keyed by the entry's key, in the order the entries were removed. Above either limit, the oldest are dropped. */
  readonly #versions = new Map<string, ExpiredVersion>();
  #textBytes = 0;

  /** @param maxTtlSeconds the longest TTL, which limits how long an outdated write can still arrive */
  constructor(ports: Pick<Ports, 'clock' | 'metrics'>, maxTtlSeconds: number) {
    this.#clock = ports.clock;
    this.#memoryMs = Math.max(EXPIRED_MEMORY_MS, maxTtlSeconds * 1000);
    this.#counters = counters(ports.metrics, {
      repram_expired_versions_forgotten_total:
        'Versions of expired entries forgotten within a minute because too many entries expired.',
    });
  }

  /** Called with the TTL of each write, because other nodes may grant longer TTLs than this node. */
  allowFor(ttlSeconds: number): void {
    this.#memoryMs = Math.max(this.#memoryMs, ttlSeconds * 1000);
  }

  /** Remembers the version of an expired entry. `key` must not share memory with a longer string: see `ownedText`. */
  add(key: string, { version, expiresAtMs }: Pick<Entry, 'version' | 'expiresAtMs'>): void {
    this.delete(key);
    this.#versions.set(key, { version, expiresAtMs });
    const bytes = textBytes(key) + textBytes(version.origin);
    this.#textBytes += bytes;
    if (shareOf(this.#versions.size, this.#textBytes) > 0.5) this.turnover += shareOf(1, bytes);
    this.#forget();
  }

  /** The expired version of a key, if it is still remembered. */
  get(key: string): ExpiredVersion | undefined {
    const expired = this.#versions.get(key);
    return expired === undefined || this.#isOver(expired) ? undefined : expired;
  }

  restamp(restamp: Restamp): void {
    for (const [key, { version, expiresAtMs }] of this.#versions)
      this.#versions.set(key, { version: restamp(version), expiresAtMs });
  }

  #forget(): void {
    for (const [key, expired] of this.#versions) {
      const fits = this.#versions.size <= MAX_EXPIRED_VERSIONS && this.#textBytes <= MAX_EXPIRED_TEXT_BYTES;
      if (fits && !this.#isOver(expired)) return;
      this.delete(key);
      if (this.#clock.nowMs() < expired.expiresAtMs + EXPIRED_MEMORY_MS)
        this.#counters.repram_expired_versions_forgotten_total.inc();
    }
  }

  delete(key: string): void {
    const expired = this.#versions.get(key);
    if (expired === undefined) return;
    this.#versions.delete(key);
    this.#textBytes -= textBytes(key) + textBytes(expired.version.origin);
  }

  #isOver({ expiresAtMs }: ExpiredVersion): boolean {
    return this.#clock.nowMs() >= expiresAtMs + this.#memoryMs;
  }
}
