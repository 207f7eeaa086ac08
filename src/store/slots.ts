import { type Entry, endOf } from '../basics/entry.js';
import { type ClockReading, isDeletion, isLock, type Version } from '../basics/version.js';
import type { EntryHash } from '../wire/key-space.js';
import { EncodedKey } from './encoded-key.js';
import { HashIndex } from './hash-index.js';
import { Origins } from './origins.js';
import {
  END_MS,
  EXPIRES_AT_MS,
  IS_MARKER,
  ROW_BYTES,
  TTL_SECONDS,
  VERSION_LOGICAL,
  VERSION_MS,
  VERSION_ORIGIN,
} from './slot-row.js';
import { Table } from './table.js';
import { ValuePages, type ValuePlace } from './value-pages.js';

/**
 * An entry's hash only includes its marker if the marker outlives the value by at least this long. The margin is needed
 * because expiry times differ between replicas by a few milliseconds.
 */
const KEPT_IN_DIGEST_MS = 1000;

/** The value of `IS_MARKER` in a free slot. */
const FREE = -1;

const NO_VALUE: ValuePlace = { buffer: new ArrayBuffer(0), offset: 0, length: 0 };

export type KeyedSlot = readonly [key: string, slot: number];

/**
 * Stores entries in numbered slots, which the indexes refer to. There may be millions of entries and the garbage
 * collector visits every object, so an entry is a row of numbers plus a cell in a page. Key strings and `Entry` objects
 * are created on demand, and methods take the slot's key from a caller that already has it. Freed slots are reused, so
 * memory is bounded by the peak number of entries.
 */
export class Slots {
  readonly #rows = new Table(ROW_BYTES);
  readonly #values = new ValuePages(this.#rows);
  readonly #origins = new Origins();
  readonly #hashes = new HashIndex(this.#rows);
  readonly #free: number[] = [];
  readonly #key = new EncodedKey();
  readonly #hasKey = (slot: number): boolean => this.#values.compareKey(slot, this.#key) === 0;
  /** The last result of `find`, because a vote looks up its key several times in a row. */
  #foundKey: string | undefined;
  #found: number | undefined;

  /** The number of slots in use. */
  get size(): number {
    return this.#hashes.size;
  }

  /** Returns the slot of the key's entry. */
  find(key: string): number | undefined {
    if (key !== this.#foundKey) this.#found = this.#hashes.find(this.#key.take(key).hash, this.#hasKey);
    this.#foundKey = key;
    return this.#found;
  }

  /** Stores an entry in a free slot and returns the slot. The key must be new, and 1 to `MAX_KEY_BYTES` long. */
  add(entry: Entry, isMarker = false): number {
    const slot = this.#free.pop() ?? this.size;
    const key = this.#key.take(entry.key);
    this.#rows.reserve(slot);
    this.#set(slot, entry, isMarker);
    this.#values.set(slot, key, entry.bytes);
    this.#foundKey = undefined;
    this.#hashes.add(slot, key.hash);
    return slot;
  }

  /** Replaces the slot's entry with another entry for the same key. */
  replace(slot: number, entry: Entry): void {
    const formerOrigin = this.#rows.int32(slot, VERSION_ORIGIN);
    this.#set(slot, entry, false);
    this.#origins.release(formerOrigin);
    this.#values.replace(slot, this.#key.take(entry.key), entry.bytes);
  }

  /** Frees a slot. The slot must not be in any list. */
  remove(slot: number): void {
    this.#foundKey = undefined;
    this.#hashes.remove(slot);
    this.#values.remove(slot);
    this.#origins.release(this.#rows.int32(slot, VERSION_ORIGIN));
    this.#rows.setInt32(slot, IS_MARKER, FREE);
    this.#free.push(slot);
  }

  /** Iterates over the slots in use, in no particular order. */
  *used(): Iterable<number> {
    for (let slot = 0; slot < this.size + this.#free.length; slot++)
      if (this.#rows.int32(slot, IS_MARKER) !== FREE) yield slot;
  }

  /** Returns the next slot in use, wrapping around at the end. There must be one. */
  usedAfter(slot: number): number {
    const count = this.size + this.#free.length;
    let next = (slot + 1) % count;
    while (this.#rows.int32(next, IS_MARKER) === FREE) next = (next + 1) % count;
    return next;
  }

  /** Returns a 32-bit hash that clients can't predict. */
  hashOf(key: string): number {
    return this.#key.take(key).hash;
  }

  keyOf(slot: number): string {
    return this.#values.keyOf(slot);
  }

  /** Compares by UTF-8 bytes. Returns a negative number if the slot's key comes before `key`. */
  compareKey(slot: number, key: string): number {
    return this.#values.compareKey(slot, this.#key.take(key));
  }

  /** The length of the slot's key in bytes. */
  keyLengthOf(slot: number): number {
    return this.#values.keyLengthOf(slot);
  }

  /** The length of the slot's value in bytes. */
  lengthOf(slot: number): number {
    return this.#values.lengthOf(slot);
  }

  expiresAtMs(slot: number): number {
    return this.#rows.float64(slot, EXPIRES_AT_MS);
  }

  /** Returns the time at which both the entry and its marker have expired. */
  endMs(slot: number): number {
    return this.#rows.float64(slot, END_MS);
  }

  /** Keeps the entry's marker until at least `endMs`. The slot must not be in any index. */
  extend(slot: number, endMs: number): void {
    this.#rows.setFloat64(slot, END_MS, Math.max(endMs, this.endMs(slot)));
  }

  /** Returns the time at which the slot must be freed: when the marker or the value in it expires. */
  dueMs(slot: number): number {
    return this.isMarker(slot) ? this.endMs(slot) : this.expiresAtMs(slot);
  }

  isMarker(slot: number): boolean {
    return this.#rows.int32(slot, IS_MARKER) === 1;
  }

  versionOf(slot: number): Version {
    return {
      ms: this.#rows.float64(slot, VERSION_MS),
      logical: this.#rows.int32(slot, VERSION_LOGICAL),
      origin: this.#originOf(slot),
    };
  }

  /** Changes the time in the entry's version. The slot must not be in the `RangeIndex`. */
  setReading(slot: number, { ms, logical }: ClockReading): void {
    this.#rows.setFloat64(slot, VERSION_MS, ms);
    this.#rows.setInt32(slot, VERSION_LOGICAL, logical);
  }

  isDeletion(slot: number): boolean {
    return isDeletion({ origin: this.#originOf(slot) });
  }

  isLock(slot: number): boolean {
    return isLock({ origin: this.#originOf(slot) });
  }

  /** Whether the slot contains a value, possibly expired, rather than a deletion or a marker. */
  isValue(slot: number): boolean {
    return !this.isMarker(slot) && !this.isDeletion(slot);
  }

  /**
   * Hashes the key, the version, and whether the entry needs a marker. Including the marker lets anti-entropy find
   * replicas that don't know about it yet.
   */
  hashInto(hash: EntryHash, slot: number, key: string): EntryHash {
    const needsMarker = this.endMs(slot) - this.expiresAtMs(slot) >= KEPT_IN_DIGEST_MS;
    const { ms, logical, origin } = this.versionOf(slot);
    return hash.take(key).mix(ms, logical, needsMarker ? `${origin}+` : origin);
  }

  /** Returns a snapshot of the entry that stays valid when the slot changes. */
  entryAt(slot: number, key: string): Entry {
    return this.#entry(slot, key, this.#values.read(slot));
  }

  /** Like `entryAt`, but omits an expired value even if it hasn't been freed yet. */
  recordAt(slot: number, key: string, nowMs: number): Entry {
    return nowMs < this.expiresAtMs(slot) ? this.entryAt(slot, key) : this.withoutValueAt(slot, key);
  }

  withoutValueAt(slot: number, key: string): Entry {
    return this.#entry(slot, key, NO_VALUE);
  }

  /** Like `entryAt`, but the value is only valid until the next write. */
  peekAt(slot: number, key: string): Entry {
    return this.#entry(slot, key, this.#values.peek(slot));
  }

  #entry(slot: number, key: string, value: ValuePlace): Entry {
    const ttlSeconds = this.#rows.int32(slot, TTL_SECONDS);
    return new HeldEntry(key, ttlSeconds, this.expiresAtMs(slot), this.endMs(slot), this.versionOf(slot), value);
  }

  #set(slot: number, entry: Entry, isMarker: boolean): void {
    const { ttlSeconds, expiresAtMs, version } = entry;
    this.#rows.setFloat64(slot, EXPIRES_AT_MS, expiresAtMs);
    this.#rows.setFloat64(slot, END_MS, endOf(entry));
    this.#rows.setInt32(slot, TTL_SECONDS, ttlSeconds);
    this.#rows.setFloat64(slot, VERSION_MS, version.ms);
    this.#rows.setInt32(slot, VERSION_LOGICAL, version.logical);
    this.#rows.setInt32(slot, VERSION_ORIGIN, this.#origins.acquire(version.origin));
    this.#rows.setInt32(slot, IS_MARKER, Number(isMarker));
  }

  #originOf(slot: number): string {
    return this.#origins.nameOf(this.#rows.int32(slot, VERSION_ORIGIN));
  }
}

/** The `Entry` object that readers receive for a slot. */
class HeldEntry implements Entry {
  readonly key: string;
  readonly ttlSeconds: number;
  readonly expiresAtMs: number;
  readonly version: Version;
  readonly #endMs: number;
  readonly #value: ValuePlace;

  constructor(
    key: string,
    ttlSeconds: number,
    expiresAtMs: number,
    endMs: number,
    version: Version,
    value: ValuePlace,
  ) {
    this.key = key;
    this.ttlSeconds = ttlSeconds;
    this.expiresAtMs = expiresAtMs;
    this.version = version;
    this.#endMs = endMs;
    this.#value = value;
  }

  get createdMs(): number {
    return this.expiresAtMs - this.ttlSeconds * 1000;
  }

  get keptUntilMs(): number | undefined {
    return this.#endMs > this.expiresAtMs ? this.#endMs : undefined;
  }

  /** A view of the store's own memory. Callers must not modify it. */
  get bytes(): Uint8Array {
    const { buffer, offset, length } = this.#value;
    return new Uint8Array(buffer, offset, length);
  }
}
