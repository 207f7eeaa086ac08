import type { Clock, Counter, Ports, Timer } from '../../gossip/ports/ports.js';
import {
  type Entry,
  type ExpiredVersion,
  endOf,
  expiredEntry,
  type Inventory,
  type KeyPage,
  type KeyQuery,
  type PutOutcome,
  type Store,
} from '../../gossip/ports/store.js';
import { Ticker } from '../../gossip/timers.js';
import { compareVersions, type Version } from '../../gossip/version.js';
import { ownedText } from '../../gossip/wire/fields.js';
import { ExpiredVersions, ExpiryIndex } from './expiry.js';
import { KeyIndex } from './key-index.js';
import { RangeIndex } from './range-index.js';
import { NONE } from './slot-lists.js';
import { Slots } from './slots.js';
import { type StorageCaps, StorageUse } from './storage-use.js';

/** Time between two sweeps, in milliseconds. */
const PERIOD_MS = 1000;
/** Entries removed without a pause: about a millisecond of work. */
const SWEEP_SLICE = 500;

/**
 * Frees expired entries once a second. It works in slices and lets the event loop run in between, so that even a
 * million expiries in one second delay no request. It only frees memory: readers never see an expired entry, swept or
 * not.
 */
class Sweeper {
  readonly #clock: Clock;
  readonly #sweep: (limit: number) => number;
  readonly #ticker: Ticker;
  #next: Timer | undefined;

  /** @param sweep removes at most `limit` expired entries and returns how many it removed */
  constructor(ports: Pick<Ports, 'clock'>, sweep: (limit: number) => number) {
    this.#clock = ports.clock;
    this.#sweep = sweep;
    this.#ticker = new Ticker(ports.clock, PERIOD_MS, () => this.#work());
  }

  /** Does nothing if the sweeper is running. */
  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
    this.#next?.cancel();
  }

  #work(): void {
    this.#next?.cancel();
    const isMore = this.#sweep(SWEEP_SLICE) === SWEEP_SLICE;
    this.#next = isMore ? this.#clock.setTimer(0, () => this.#work()) : undefined;
  }
}

/** Is told of changes while they are made: it may read the store, and must not write to it. */
export interface StoreObserver {
  /** The store holds this value now, in place of any other one of its key. It may change with the next write. */
  stored(entry: Entry): void;
  /**
   * There is no value for this key any more. Of one that has expired, it is told when the memory is freed, some time later; a
   * deletion is told of even where there was none.
   */
  removed(key: string, why: 'expired' | 'deleted'): void;
}

/**
 * The share of the storage cap that new writes may fill. The rest is for those that other replicas have taken meanwhile: otherwise
 * each would be full of other values, and a node that restarts could not hold them all.
 */
const NEW_SHARE = 0.95;

/** Most expired entries that are freed before digests are read: some ten milliseconds of work. */
const FREED_FOR_DIGESTS = 5000;

/** Entries in memory, bounded by `StorageCaps`. Its clock must not jump: see `ClusterClock`. */
export class MemoryStore implements Store {
  readonly #clock: Clock;
  readonly #use: StorageUse;
  /** The slots of all entries by key. */
  readonly #entries = new Map<string, number>();
  readonly #keys = new KeyIndex();
  readonly #slots = new Slots();
  readonly #expiry = new ExpiryIndex(this.#slots);
  readonly #ranges: RangeIndex;
  readonly #expiredVersions: ExpiredVersions;
  readonly #sweeper: Sweeper;
  readonly #expired: Counter;
  readonly #staleWrites: Counter;
  /** How many of the entries are values, and not deletions or markers. */
  #values = 0;
  #onRelease: ((entry: Entry) => void) | undefined;
  /** Bounded by the parts of a node that observe: one for those who wait for values, one for those who watch keys. */
  #observers: readonly StoreObserver[] = [];

  /** @param maxTtlSeconds the longest TTL of this node: see `ExpiredVersions` */
  constructor(ports: Pick<Ports, 'clock' | 'log' | 'metrics'>, caps: StorageCaps, maxTtlSeconds = 0) {
    const { clock, metrics } = ports;
    this.#clock = clock;
    this.#use = new StorageUse(ports, caps);
    this.#expiredVersions = new ExpiredVersions(ports, maxTtlSeconds);
    this.#ranges = new RangeIndex(ports, this.#slots, () => this.#sweep(FREED_FOR_DIGESTS));
    this.#sweeper = new Sweeper({ clock }, (limit) => this.#sweep(limit));
    metrics.gauge(
      'repram_store_entries',
      'Entries held, including deletions, markers and expired ones not yet swept.',
      () => this.#entries.size,
    );
    this.#expired = metrics.counter('repram_store_expired_total', 'Entries removed because their time was over.');
    this.#staleWrites = metrics.counter('repram_store_stale_writes_total', 'Writes older than the version held.');
  }

  /**
   * Has `listener` called with each entry that the store is about to let go of. From then on, only answers in progress
   * use its value. The listener must not keep the entry.
   */
  onRelease(listener: (entry: Entry) => void): void {
    this.#onRelease = listener;
  }

  /** Has `observer` told of every change, until the function that is returned is called. */
  observe(observer: StoreObserver): () => void {
    this.#observers = [...this.#observers, observer];
    return () => {
      this.#observers = this.#observers.filter((other) => other !== observer);
    };
  }

  /** Starts freeing expired entries. Reads and writes work without it. */
  start(): void {
    this.#sweeper.start();
  }

  stop(): void {
    this.#sweeper.stop();
  }

  /**
   * If two versions are equal, the one that arrives later is kept. An older implementation gives all its writes of
   * one second the same version, and the order of arrival is then the best guess at the order of writing.
   *
   * A write that has expired still removes the older version that it supersedes. On replicas that it reached in time
   * it did the same and has expired since, so the old value disappears from all of them.
   *
   * Whichever of two versions arrives first, the newer one is kept until the older one would have ended.
   */
  put(entry: Entry, isNew = false): PutOutcome {
    const nowMs = this.#clock.nowMs();
    const current = this.#current(entry.key, nowMs);
    if (this.#isSuperseded(entry, current)) {
      this.#staleWrites.inc();
      this.keepVersion(entry.key, endOf(entry));
      return 'stale';
    }
    const formerEndMs = current === undefined ? 0 : this.#slots.endMs(current);
    if (nowMs >= entry.expiresAtMs) {
      if (current !== undefined) this.#remove(current);
      return this.#remember(ownedText(entry.key), entry, Math.max(formerEndMs, endOf(entry)));
    }
    if (!this.#makeRoom(entry, current, nowMs, isNew ? NEW_SHARE : 1)) {
      this.#use.refuse();
      return 'full';
    }
    if (current === undefined) this.#tellStored(this.#add(entry, ownedText(entry.key)));
    else this.#replace(current, entry, formerEndMs);
    return 'stored';
  }

  keepVersion(key: string, untilMs: number): void {
    const slot = this.#entries.get(key);
    if (slot === undefined) {
      const expired = this.#expiredVersions.get(key);
      if (expired !== undefined) this.#remember(ownedText(key), expiredEntry(key, expired), untilMs);
    } else if (untilMs > this.#slots.endMs(slot)) {
      this.#unlink(slot);
      this.#slots.extend(slot, untilMs);
      this.#link(slot);
    }
  }

  get(key: string): Entry | undefined {
    const slot = this.#entries.get(key);
    return slot === undefined || this.#hasNoValue(slot, this.#clock.nowMs()) ? undefined : this.#slots.entryAt(slot);
  }

  entry(key: string): Entry | undefined {
    const slot = this.#entries.get(key);
    return slot === undefined || this.#isExpired(slot, this.#clock.nowMs()) ? undefined : this.#slots.entryAt(slot);
  }

  entryOrMarker(key: string): Entry | undefined {
    const [slot, nowMs] = [this.#entries.get(key), this.#clock.nowMs()];
    return slot === undefined || nowMs >= this.#slots.endMs(slot) ? undefined : this.#slots.recordAt(slot, nowMs);
  }

  expired(key: string): ExpiredVersion | undefined {
    const slot = this.#entries.get(key);
    if (slot === undefined) return this.#expiredVersions.get(key);
    const expiresAtMs = this.#slots.expiresAtMs(slot);
    return this.#clock.nowMs() >= expiresAtMs ? { version: this.#slots.versionOf(slot), expiresAtMs } : undefined;
  }

  lastVersion(key: string): Version | undefined {
    const slot = this.#entries.get(key);
    return slot === undefined ? this.#expiredVersions.get(key)?.version : this.#slots.versionOf(slot);
  }

  keys(query: KeyQuery): KeyPage {
    const nowMs = this.#clock.nowMs();
    const limit = query.limit ?? Number.POSITIVE_INFINITY;
    const keys: string[] = [];
    let [looks, seen] = [0, ''];
    for (const slot of this.#keys.from(query.prefix ?? '', query.cursor)) {
      if (looks++ === query.looks) return { keys, nextCursor: seen };
      const key = this.#slots.keyOf(slot);
      seen = key;
      if (this.#hasNoValue(slot, nowMs)) continue;
      const last = keys.at(-1);
      if (keys.length >= limit) return last === undefined ? { keys } : { keys, nextCursor: last };
      keys.push(key);
    }
    return { keys };
  }

  /** How many values there are, expired ones not yet swept included, and the bytes that count towards the cap: deletions and markers take some, too. */
  get held(): { readonly values: number; readonly bytes: number } {
    return { values: this.#values, bytes: this.#use.bytes };
  }

  /** The cap in bytes; infinite without one. */
  get maxBytes(): number {
    return this.#use.maxBytes;
  }

  get capacity(): number {
    return this.#use.capacity;
  }

  get inventory(): Inventory {
    return this.#ranges;
  }

  #isExpired(slot: number, nowMs: number): boolean {
    return nowMs >= this.#slots.expiresAtMs(slot);
  }

  #hasNoValue(slot: number, nowMs: number): boolean {
    return this.#isExpired(slot, nowMs) || this.#slots.isDeletion(slot);
  }

  #isSuperseded(entry: Entry, current: number | undefined): boolean {
    const known =
      current === undefined ? this.#expiredVersions.get(entry.key)?.version : this.#slots.versionOf(current);
    return known !== undefined && compareVersions(entry.version, known) < 0;
  }

  /** The slot of a key, which holds a live entry or a marker. Anything else is freed first. */
  #current(key: string, nowMs: number): number | undefined {
    const slot = this.#entries.get(key);
    if (slot === undefined || nowMs < this.#slots.dueMs(slot)) return slot;
    this.#expire(slot);
    return this.#entries.get(key);
  }

  /** Whether an entry has room, in place of the one in `current`. Frees as many expired entries as necessary. */
  #makeRoom({ key, bytes: { byteLength } }: Entry, current: number | undefined, nowMs: number, share: number): boolean {
    const keyBytes = Buffer.byteLength(key);
    const formerBytes = current === undefined ? undefined : this.#slots.lengthOf(current);
    while (!this.#use.hasRoomFor(keyBytes, byteLength, formerBytes, share)) {
      const expired = this.#expiry.firstExpired(nowMs);
      if (expired === NONE) return false;
      this.#expire(expired);
    }
    return true;
  }

  #add(entry: Entry, key: string, isMarker = false): number {
    const slot = this.#slots.add(entry, key, isMarker);
    this.#entries.set(key, slot);
    this.#keys.add(key, slot);
    this.#link(slot);
    return slot;
  }

  #replace(slot: number, entry: Entry, formerEndMs: number): void {
    this.#onRelease?.(this.#slots.peekAt(slot));
    this.#unlink(slot);
    this.#slots.replace(slot, entry);
    this.#slots.extend(slot, formerEndMs);
    this.#link(slot);
    this.#tellStored(slot);
  }

  /**
   * Remembers the version of an expired entry whose key has no slot: as a marker, if an older version may live until
   * `keptUntilMs`. `full`: there is no room for that marker.
   */
  #remember(
    key: string,
    { version, expiresAtMs, ttlSeconds }: Omit<Entry, 'bytes'>,
    keptUntilMs: number,
  ): 'expired' | 'full' {
    const needsMarker = keptUntilMs > this.#clock.nowMs();
    const getsMarker = needsMarker && this.#use.hasRoomFor(Buffer.byteLength(key), 0, undefined, 1);
    if (getsMarker) this.#add({ ...expiredEntry(key, { version, expiresAtMs }, ttlSeconds), keptUntilMs }, key, true);
    else this.#expiredVersions.add(key, { version, expiresAtMs });
    return needsMarker && !getsMarker ? 'full' : 'expired';
  }

  #remove(slot: number): void {
    const key = this.#slots.keyOf(slot);
    const isValue = this.#slots.isValue(slot);
    this.#onRelease?.(this.#slots.peekAt(slot));
    this.#entries.delete(key);
    this.#keys.delete(key);
    this.#unlink(slot);
    this.#slots.remove(slot);
    if (isValue) for (const observer of this.#observers) observer.removed(key, 'expired');
  }

  /** Adds an entry to the indexes that refer to it by slot. */
  #link(slot: number): void {
    this.#expiry.add(slot);
    this.#ranges.add(slot);
    if (this.#slots.isValue(slot)) this.#values++;
    this.#use.add(Buffer.byteLength(this.#slots.keyOf(slot)), this.#slots.lengthOf(slot));
  }

  #tellStored(slot: number): void {
    if (this.#observers.length === 0) return;
    const entry = this.#slots.peekAt(slot);
    const isDeletion = this.#slots.isDeletion(slot);
    for (const observer of this.#observers) {
      if (isDeletion) observer.removed(entry.key, 'deleted');
      else observer.stored(entry);
    }
  }

  /** Removes it from them, while it is still in its slot. */
  #unlink(slot: number): void {
    this.#expiry.remove(slot);
    this.#ranges.remove(slot);
    if (this.#slots.isValue(slot)) this.#values--;
    this.#use.remove(Buffer.byteLength(this.#slots.keyOf(slot)), this.#slots.lengthOf(slot));
  }

  #expire(slot: number): void {
    const entry = this.#slots.peekAt(slot);
    if (!this.#slots.isMarker(slot)) this.#expired.inc();
    this.#remove(slot);
    this.#remember(entry.key, entry, endOf(entry));
  }

  #sweep(limit: number): number {
    const nowMs = this.#clock.nowMs();
    for (let swept = 0; swept < limit; swept++) {
      const expired = this.#expiry.firstExpired(nowMs);
      if (expired === NONE) return swept;
      this.#expire(expired);
    }
    return limit;
  }
}
