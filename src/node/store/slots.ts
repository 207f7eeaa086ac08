import { type Entry, endOf } from '../../gossip/ports/store.js';
import type { EntryHash } from '../../gossip/replication/repair/key-space.js';
import { isDeletion, type Version } from '../../gossip/version.js';
import { ownedText } from '../../gossip/wire/fields.js';
import { grown } from './slot-lists.js';
import { ValuePages, type ValuePlace } from './value-pages.js';

/** The columns of a slot's row in `#numbers`. */
const EXPIRES_AT_MS = 0;
const TTL_SECONDS = 1;
const VERSION_MS = 2;
const VERSION_LOGICAL = 3;
const END_MS = 4;
const NUMBERS = 5;

/**
 * An entry's hash only includes its marker if the marker outlives the value by at least this long. The margin is needed
 * because expiry times differ between replicas by a few milliseconds.
 */
const KEPT_IN_DIGEST_MS = 1000;

const NO_VALUE: ValuePlace = { buffer: new ArrayBuffer(0), offset: 0, length: 0 };

/** Maximum number of node ids to intern. A cluster only reaches this limit if ids are forged. */
const MAX_ORIGINS = 4096;

/**
 * Stores entries in numbered slots, which the indexes refer to. There may be millions of entries and the garbage
 * collector visits every object, so an entry is a row in a set of arrays. `Entry` objects are created on demand. Freed
 * slots are reused, so memory is bounded by the peak number of entries.
 */
export class Slots {
  readonly #values = new ValuePages();
  readonly #keys: string[] = [];
  readonly #origins: string[] = [];
  #numbers = new Float64Array(NUMBERS * 1024);
  /** Contains 1 for each slot that holds a marker (see `Entry`). */
  #markers = new Uint8Array(1024);
  readonly #free: number[] = [];
  /**
   * Interned ids of the nodes that wrote entries. Without interning, every entry would keep its own copy of the id.
   * Bounded by `MAX_ORIGINS`.
   */
  readonly #names = new Map<string, string>();

  /**
   * Stores an entry in a free slot and returns the slot.
   *
   * @param key a copy of `entry.key` that shares no memory with a longer string (see `ownedText`)
   */
  add(entry: Entry, key: string, isMarker = false): number {
    const slot = this.#free.pop() ?? this.#keys.length;
    this.#keys[slot] = key;
    this.#set(slot, entry);
    this.#markers[slot] = Number(isMarker);
    this.#values.set(slot, entry.bytes);
    return slot;
  }

  /** Replaces the slot's entry with another entry for the same key. */
  replace(slot: number, entry: Entry): void {
    this.#set(slot, entry);
    this.#markers[slot] = 0;
    this.#values.replace(slot, entry.bytes);
  }

  /** Frees a slot. The slot must not be in any list. */
  remove(slot: number): void {
    this.#values.remove(slot);
    this.#keys[slot] = '';
    this.#origins[slot] = '';
    this.#free.push(slot);
  }

  keyOf(slot: number): string {
    return this.#keys[slot] as string;
  }

  /** The length of the slot's value in bytes. */
  lengthOf(slot: number): number {
    return this.#values.lengthOf(slot);
  }

  expiresAtMs(slot: number): number {
    return this.#number(slot, EXPIRES_AT_MS);
  }

  /** Returns the time at which both the entry and its marker have expired. */
  endMs(slot: number): number {
    return this.#number(slot, END_MS);
  }

  /** Keeps the entry's marker until at least `endMs`. The slot must not be in any index. */
  extend(slot: number, endMs: number): void {
    this.#numbers[NUMBERS * slot + END_MS] = Math.max(endMs, this.endMs(slot));
  }

  /** Returns the time at which the slot must be freed: when the marker or the value in it expires. */
  dueMs(slot: number): number {
    return this.isMarker(slot) ? this.endMs(slot) : this.expiresAtMs(slot);
  }

  isMarker(slot: number): boolean {
    return this.#markers[slot] === 1;
  }

  versionOf(slot: number): Version {
    return {
      ms: this.#number(slot, VERSION_MS),
      logical: this.#number(slot, VERSION_LOGICAL),
      origin: this.#origins[slot] as string,
    };
  }

  isDeletion(slot: number): boolean {
    return isDeletion({ origin: this.#origins[slot] as string });
  }

  /** Whether the slot contains a value, possibly expired, rather than a deletion or a marker. */
  isValue(slot: number): boolean {
    return !this.isMarker(slot) && !this.isDeletion(slot);
  }

  /**
   * Hashes the key, the version, and whether the entry needs a marker. Including the marker lets anti-entropy find
   * replicas that don't know about it yet.
   */
  hashInto(hash: EntryHash, slot: number): EntryHash {
    const needsMarker = this.endMs(slot) - this.expiresAtMs(slot) >= KEPT_IN_DIGEST_MS;
    const origin = needsMarker ? `${this.#origins[slot]}+` : (this.#origins[slot] as string);
    return hash.take(this.keyOf(slot)).mix(this.#number(slot, VERSION_MS), this.#number(slot, VERSION_LOGICAL), origin);
  }

  /** Returns a snapshot of the entry that stays valid when the slot changes. */
  entryAt(slot: number): Entry {
    return this.#entry(slot, this.#values.read(slot));
  }

  /** Like `entryAt`, but omits an expired value even if it hasn't been freed yet. */
  recordAt(slot: number, nowMs: number): Entry {
    return nowMs < this.expiresAtMs(slot) ? this.entryAt(slot) : this.#entry(slot, NO_VALUE);
  }

  /** Like `entryAt`, but the value is only valid until the next write. */
  peekAt(slot: number): Entry {
    return this.#entry(slot, this.#values.peek(slot));
  }

  #entry(slot: number, value: ValuePlace): Entry {
    const [key, ttlSeconds] = [this.keyOf(slot), this.#number(slot, TTL_SECONDS)];
    return new HeldEntry(key, ttlSeconds, this.expiresAtMs(slot), this.endMs(slot), this.versionOf(slot), value);
  }

  #set(slot: number, entry: Entry): void {
    const { ttlSeconds, expiresAtMs, version } = entry;
    const row = NUMBERS * slot;
    if (row >= this.#numbers.length) this.#numbers = grown(this.#numbers, row + NUMBERS);
    if (slot >= this.#markers.length) this.#markers = grown(this.#markers, slot + 1);
    this.#numbers[row + EXPIRES_AT_MS] = expiresAtMs;
    this.#numbers[row + END_MS] = endOf(entry);
    this.#numbers[row + TTL_SECONDS] = ttlSeconds;
    this.#numbers[row + VERSION_MS] = version.ms;
    this.#numbers[row + VERSION_LOGICAL] = version.logical;
    this.#origins[slot] = this.#shared(version.origin);
  }

  #number(slot: number, column: number): number {
    return this.#numbers[NUMBERS * slot + column] as number;
  }

  #shared(name: string): string {
    const known = this.#names.get(name);
    if (known !== undefined) return known;
    if (this.#names.size >= MAX_ORIGINS) this.#names.clear();
    const owned = ownedText(name);
    this.#names.set(owned, owned);
    return owned;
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
