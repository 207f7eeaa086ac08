import { getHeapStatistics } from 'node:v8';
import { MAX_KEY_BYTES } from '../basics/limits.js';
import { type Assertions, assertionsOf } from '../ports/assertions.js';
import { type Clock, counters, type Log, type LogFields, type Ports } from '../ports/ports.js';
import { MAX_PAGED_BYTES } from './value-pages.js';

/**
 * Per-entry overhead in bytes that counts towards the storage cap, on top of the key and value. It covers the growth of
 * resident memory while a store fills (see docs/reference/limits.md). Long values have their own buffer, which
 * costs more. All nodes of a cluster should count alike, so that equal caps hold the same values.
 */
const ENTRY_OVERHEAD_BYTES = 256;
const BUFFER_OVERHEAD_BYTES = 272;

/**
 * The per-entry overhead that counts towards the heap cap, on top of the key. Most entries use no heap at all. The cap
 * is for those that do: entries with a long value, and keys that `RangeIndex` keeps sorted.
 */
const HEAP_OVERHEAD_BYTES = 144;

/** The maximum footprint of an entry, excluding its value. */
const MAX_FOOTPRINT_BESIDES = ENTRY_OVERHEAD_BYTES + BUFFER_OVERHEAD_BYTES + MAX_KEY_BYTES;

/** Returns how many bytes an entry counts towards the storage cap. */
export function footprint(keyBytes: number, valueBytes: number): number {
  const buffer = valueBytes > MAX_PAGED_BYTES ? BUFFER_OVERHEAD_BYTES : 0;
  return ENTRY_OVERHEAD_BYTES + buffer + keyBytes + valueBytes;
}

/** Maximum size of V8's young generation, which is not available for entries. */
const YOUNG_BYTES = 48 * 1024 * 1024;

/** The fraction of V8's old generation that entries may use. V8 aborts the process if it can't free enough memory. */
const HEAP_SHARE = 3 / 4;

/** The maximum size of a `Map`, such as the one that holds long values. */
const MAX_ENTRIES = 2 ** 24;

function heapCap(): number {
  const { heap_size_limit: limitBytes } = getHeapStatistics();
  const oldBytes = Math.max(limitBytes - YOUNG_BYTES, limitBytes / 2);
  return Math.min(oldBytes * HEAP_SHARE, MAX_ENTRIES * HEAP_OVERHEAD_BYTES);
}

export interface StorageCaps {
  /** Maximum bytes for all entries, including keys and overhead. 0 means no limit. */
  readonly maxBytes: number;
  /** Maximum heap bytes for all entries. The default is derived from V8's heap limit. */
  readonly maxHeapBytes?: number;
  /** Whether to limit what one client address may use. The answer may change at any time. */
  readonly hasFairShare?: () => boolean;
}

/** A warning is logged at `NEARLY_FULL` of a cap. It is not repeated until usage has fallen below `RELIEVED`. */
const NEARLY_FULL = 0.9;
const RELIEVED = 0.8;

/** Minimum time between log lines about a full store, in milliseconds. */
const FULL_LOG_PERIOD_MS = 60_000;

/** How long a store counts as full after rejecting a write, even though expiring values have made some room. */
const FULL_FOR_MS = 60_000;

/** Tracks the store's memory use against its caps, and warns before the store is full. */
export class StorageUse {
  /** Infinity if there is no cap. */
  readonly maxBytes: number;
  readonly #maxHeapBytes: number;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #assertions: Assertions;
  readonly #mayEvict: () => boolean;
  readonly #counters;
  #entries = 0;
  #bytes = 0;
  #heapBytes = 0;
  /** The part of both counts that is only set aside. */
  #reservedBytes = 0;
  #isNearlyFull = false;
  #fullLoggedMs = Number.NEGATIVE_INFINITY;
  #lastRefusal: { readonly atMs: number; readonly share: number } | undefined;

  /** @param mayEvict while this returns true, reaching the cap is normal */
  constructor(
    ports: Pick<Ports, 'clock' | 'log' | 'metrics' | 'assertions'>,
    caps: StorageCaps,
    mayEvict: () => boolean,
  ) {
    const { clock, log, metrics } = ports;
    this.#assertions = assertionsOf(ports);
    this.#mayEvict = mayEvict;
    const { maxBytes, maxHeapBytes = heapCap() } = caps;
    this.maxBytes = maxBytes === 0 ? Number.POSITIVE_INFINITY : maxBytes;
    this.#maxHeapBytes = maxHeapBytes;
    this.#clock = clock;
    this.#log = log;
    metrics.gauge('repram_store_bytes', 'Bytes that count towards the storage cap.', () => this.bytes);
    if (maxBytes > 0) metrics.gauge('repram_store_max_bytes', 'The storage cap in bytes.', () => maxBytes);
    this.#counters = counters(metrics, {
      repram_store_rejected_full_total: 'Writes rejected because the store was full.',
    });
  }

  /** Room that is set aside counts only as far as it exists. */
  get bytes(): number {
    return Math.max(this.#bytes - this.#reservedBytes, Math.min(this.#bytes, this.maxBytes));
  }

  /** Whether the store is rejecting writes. One oversized value doesn't make a store with plenty of room full. */
  get isFull(): boolean {
    const last = this.#lastRefusal;
    if (last === undefined || Math.min(last.share, this.#share) < RELIEVED) return false;
    return this.#share >= last.share || this.#clock.monotonicMs() - last.atMs < FULL_FOR_MS;
  }

  /** The fraction in use of whichever cap is closer to being reached. */
  get #share(): number {
    return Math.max(this.#bytes / this.maxBytes, this.#heapBytes / this.#maxHeapBytes);
  }

  /** The size of the largest new value that would fit, even with the longest key. */
  get capacity(): number {
    if (!this.#hasHeapFor(MAX_KEY_BYTES)) return 0;
    return Math.max(0, this.maxBytes - this.#bytes - MAX_FOOTPRINT_BESIDES);
  }

  /**
   * Returns whether an entry fits.
   *
   * @param formerBytes the size of the value that it replaces, if any
   * @param share the fraction of the caps that may be filled
   */
  hasRoomFor(keyBytes: number, valueBytes: number, formerBytes: number | undefined, share: number): boolean {
    const isAdded = formerBytes === undefined;
    const growth = footprint(keyBytes, valueBytes) - (isAdded ? 0 : footprint(keyBytes, formerBytes));
    if (growth > 0 && this.#bytes + growth > this.maxBytes * share) return false;
    return !isAdded || this.#hasHeapFor(keyBytes, share);
  }

  /** Returns the bytes that are free below this fraction of the caps. The heap cap assumes entries like those stored. */
  roomBelow(share: number): number {
    const byHeap = this.#heapBytes > 0 ? (this.#maxHeapBytes * this.#bytes) / this.#heapBytes : this.maxBytes;
    return Math.min(this.maxBytes, byHeap) * share - this.#bytes;
  }

  add(keyBytes: number, valueBytes: number): void {
    this.#entries += 1;
    this.#count(footprint(keyBytes, valueBytes), HEAP_OVERHEAD_BYTES + keyBytes);
    this.#warnIfNearlyFull();
  }

  /** Counts heap that isn't part of an entry. `bytes` may be negative. */
  addBeside(bytes: number): void {
    this.#count(bytes, bytes);
    if (bytes > 0) this.#warnIfNearlyFull();
  }

  /** Sets room aside. A negative number gives it back. */
  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
    this.addBeside(bytes);
  }

  hasRoomWithReserve(bytes: number): boolean {
    return bytes <= 0 || this.hasRoomBeside(bytes - this.#reservedBytes, 1);
  }

  #count(bytes: number, heapBytes: number): void {
    const isCounted = this.#bytes + bytes >= 0 && this.#heapBytes + heapBytes >= 0;
    if (!this.#assertions.holds(isCounted, 'a byte count is never negative')) return;
    this.#bytes += bytes;
    this.#heapBytes += heapBytes;
  }

  hasRoomBeside(bytes: number, share: number): boolean {
    return this.#bytes + bytes <= this.maxBytes * share && this.#heapBytes + bytes <= this.#maxHeapBytes * share;
  }

  #warnIfNearlyFull(): void {
    const share = this.#share;
    if (share < RELIEVED) this.#isNearlyFull = false;
    if (share < NEARLY_FULL || this.#isNearlyFull || this.#mayEvict()) return;
    this.#isNearlyFull = true;
    this.#log.warn('storage is nearly full; writes will be rejected at 95 % of the cap', this.#facts());
  }

  remove(keyBytes: number, valueBytes: number): void {
    this.#entries -= 1;
    this.#count(-footprint(keyBytes, valueBytes), -HEAP_OVERHEAD_BYTES - keyBytes);
  }

  /** Records a write that was rejected because the store is full. */
  refuse(): void {
    this.#counters.repram_store_rejected_full_total.inc();
    if (this.#mayEvict()) return;
    const nowMs = this.#clock.monotonicMs();
    this.#lastRefusal = { atMs: nowMs, share: this.#share };
    if (nowMs - this.#fullLoggedMs < FULL_LOG_PERIOD_MS) return;
    this.#fullLoggedMs = nowMs;
    this.#log.warn('storage is full, rejecting writes', this.#facts());
  }

  #hasHeapFor(keyBytes: number, share = 1): boolean {
    return this.#heapBytes + HEAP_OVERHEAD_BYTES + keyBytes <= this.#maxHeapBytes * share;
  }

  /** Log fields for whichever cap is closer to being reached. */
  #facts(): LogFields {
    const entries = this.#entries;
    const bytes = this.#bytes;
    const heapBytes = this.#heapBytes;
    if (bytes / this.maxBytes >= heapBytes / this.#maxHeapBytes) return { entries, bytes, maxBytes: this.maxBytes };
    return { entries, heapBytes, maxHeapBytes: this.#maxHeapBytes, raisedBy: 'NODE_OPTIONS=--max-old-space-size' };
  }
}
