import { type Entry, type ExpiredVersion, endOf, expiredEntry } from '../basics/entry.js';
import { isReservedKey, RESERVED_PREFIX } from '../basics/reserved-keys.js';
import { ownedText } from '../basics/text.js';
import { compareVersions, type Version } from '../basics/version.js';
import { type Assertions, assertionsOf } from '../ports/assertions.js';
import type { Restamp } from '../ports/cluster-clock.js';
import { type Clock, counters, type Ports, type Timer } from '../ports/ports.js';
import type {
  EvictionPolicy,
  Inventory,
  KeyPage,
  KeyQuery,
  LogKeeper,
  Purpose,
  PutOutcome,
  Store,
  StoreObserver,
} from '../ports/store.js';
import { Ticker } from '../ports/timers.js';
import { EvictionOrder } from './eviction.js';
import { ExpiredVersions, ExpiryIndex } from './expiry.js';
import { FairShare } from './fair-share.js';
import { KeyIndex } from './key-index.js';
import { RangeIndex } from './range-index.js';
import { DELETIONS_PER_FREE_BYTE, SCARCE_SHARE, SHARES, shareFor } from './room.js';
import { NONE } from './slot-lists.js';
import { type KeyedSlot, Slots } from './slots.js';
import { footprint, type StorageCaps, StorageUse } from './storage-use.js';

/** Sorts after every task, because the names of queues are ASCII. */
const LAST_RESERVED = `${RESERVED_PREFIX}\u{10ffff}`;

/** The listings that show an entry. A lock is also listed as a value. */
type Listing = 'none' | 'value' | 'lock';

/** Time between sweeps, in milliseconds. */
const PERIOD_MS = 1000;
/** Entries removed before yielding to the event loop. About a millisecond of work. */
const SWEEP_SLICE = 500;

/** Maximum number of expired entries freed before digests are read. About ten milliseconds of work. */
const FREED_FOR_DIGESTS = 5000;

/**
 * The node's in-memory store of values, deletions and markers, bounded by `StorageCaps`. If two writes conflict, the
 * higher version wins.
 *
 * Entries live in `Slots`, which finds them by key. `KeyIndex` orders the values for listing, `ExpiryIndex` for sweeping and
 * `RangeIndex` for anti-entropy. The clock must not jump (see `ClusterClock`).
 */
export class MemoryStore implements Store {
  eviction: EvictionPolicy | undefined;
  readonly #clock: Clock;
  readonly #assertions: Assertions;
  readonly #use: StorageUse;
  readonly #slots = new Slots();
  /** Both have only values, so that a listing never walks over deletions. */
  readonly #keys = new KeyIndex(this.#slots);
  readonly #locks = new KeyIndex(this.#slots);
  readonly #expiry = new ExpiryIndex(this.#slots);
  readonly #evictionOrder = new EvictionOrder(this.#slots);
  readonly #ranges: RangeIndex;
  readonly #expiredVersions: ExpiredVersions;
  readonly #sweeper: Ticker;
  #nextSlice: Timer | undefined;
  readonly #shares: FairShare;
  readonly #hasFairShare: StorageCaps['hasFairShare'];
  readonly #counters;
  /** The number of values under clients' keys. */
  #values = 0;
  readonly #bytesByKind = { values: 0, deletions: 0, tasks: 0, finishedTasks: 0 };
  /** What the logs of queues count besides their entries. */
  #logBytes = 0;
  readonly forgettableBytes = { values: 0, tasks: 0 };
  /** The last slot that `nextDeletions` has looked at. */
  #searchedSlot = -1;
  #onRelease: ((entry: Entry) => void) | undefined;
  /** At most four: for clients that wait for a value, watch keys or wait for a claim, and for attached caches. */
  #observers: readonly StoreObserver[] = [];
  #reservedObservers: readonly StoreObserver[] = [];
  #keeper: LogKeeper | undefined;

  /** @param maxTtlSeconds how long expired versions are remembered, until a value with a longer TTL arrives */
  constructor(ports: Pick<Ports, 'clock' | 'log' | 'metrics' | 'assertions'>, caps: StorageCaps, maxTtlSeconds = 0) {
    const { clock, metrics } = ports;
    this.#clock = clock;
    this.#assertions = assertionsOf(ports);
    this.#use = new StorageUse(ports, caps, () => this.eviction?.mayEvict === true);
    this.#shares = new FairShare(metrics);
    this.#hasFairShare = caps.hasFairShare;
    this.#expiredVersions = new ExpiredVersions(ports, maxTtlSeconds);
    this.#ranges = new RangeIndex(ports, this.#slots, () => this.#sweep(FREED_FOR_DIGESTS));
    this.#sweeper = new Ticker(clock, PERIOD_MS, () => this.#sweepInSlices());
    metrics.gauge(
      'repram_store_entries',
      'Stored entries, including deletions, markers and expired entries not yet swept.',
      () => this.#slots.size,
    );
    this.#counters = counters(metrics, {
      repram_store_expired_total: 'Entries removed because they expired.',
      repram_store_rejected_share_total: 'Writes rejected because their address had used its fair share.',
      repram_store_stale_writes_total: 'Writes ignored because a newer version was already stored.',
    });
  }

  /**
   * Calls `listener` just before the store releases an entry. After that, only responses in progress still use the
   * value. The listener must not keep the entry.
   */
  onRelease(listener: (entry: Entry) => void): void {
    this.#onRelease = listener;
  }

  get isObserved(): boolean {
    return this.#observers.length > 0;
  }

  observe(observer: StoreObserver): () => void {
    this.#observers = [...this.#observers, observer];
    return () => {
      this.#observers = this.#observers.filter((other) => other !== observer);
    };
  }

  /** Notifies `observer` of every change to a reserved key. */
  observeReserved(observer: StoreObserver): void {
    this.#reservedObservers = [observer, ...this.#reservedObservers];
  }

  /** Call this before `observeReserved`. */
  setKeeper(keeper: LogKeeper): void {
    this.#keeper = keeper;
    this.#reservedObservers = [keeper];
  }

  /** Starts freeing expired entries in the background. Reads and writes work even if this is never called. */
  start(): void {
    this.#sweeper.start();
  }

  stop(): void {
    this.#sweeper.stop();
    this.#nextSlice?.cancel();
  }

  /**
   * Stores an entry unless the key already has a newer version. If the versions are equal, the later arrival wins. That
   * matters for upstream nodes, which use one version for all their writes within a second.
   *
   * A write that has already expired on arrival still removes the previous value, as it did on the replicas that
   * received it in time.
   *
   * The store remembers the winning version until the losing write would have expired, whichever arrived first.
   */
  put(entry: Entry): PutOutcome {
    const nowMs = this.#clock.nowMs();
    const current = this.#current(entry.key, nowMs);
    this.#expiredVersions.allowFor(entry.ttlSeconds);
    if (this.#isSuperseded(entry, current)) {
      this.#counters.repram_store_stale_writes_total.inc();
      this.keepVersion(entry.key, endOf(entry));
      return 'stale';
    }
    if (isReservedKey(entry.key) && this.#keeper?.refuses(entry)) return 'stale';
    const formerEndMs = current === undefined ? 0 : this.#slots.endMs(current);
    if (nowMs >= entry.expiresAtMs) {
      const owner = current === undefined ? undefined : this.#shares.ownerOf(current);
      if (current !== undefined) this.#remove(current);
      return this.#remember(ownedText(entry.key), entry, Math.max(formerEndMs, endOf(entry)), owner);
    }
    if (!this.#makeRoom(entry, current, nowMs)) {
      this.#use.refuse();
      return 'full';
    }
    const slot = current ?? this.#add(entry);
    if (current === undefined) this.#tellStored(slot, entry.key);
    else if (!this.#replace(slot, entry, formerEndMs)) return 'stale';
    if (!this.#shares.isIdle) this.#shares.stored(slot, this.#slots.hashOf(entry.key), this.#footprintOf(slot), nowMs);
    return 'stored';
  }

  hasRoomFor(key: string, valueBytes: number, purpose: Purpose): boolean {
    const nowMs = this.#clock.nowMs();
    return this.#freeFor(Buffer.byteLength(key), valueBytes, this.#current(key, nowMs), nowMs, purpose);
  }

  growthFor(key: string, valueBytes: number): number {
    const slot = this.#slots.find(key);
    return footprint(Buffer.byteLength(key), valueBytes) - (slot === undefined ? 0 : this.#footprintOf(slot));
  }

  hasRoomForNew(key: string, valueBytes: number): boolean {
    const hasRoom = this.hasRoomFor(key, valueBytes, 'new');
    if (!hasRoom) this.#use.refuse();
    return hasRoom;
  }

  admitsFrom(address: string, key: string, valueBytes: number): boolean {
    return this.lackOfRoomFor(address, key, valueBytes) === undefined;
  }

  /** Like `admitsFrom`, but says why a write is refused. An admitted write is charged to the address once it is stored. */
  lackOfRoomFor(address: string, key: string, valueBytes: number): 'full' | 'share' | undefined {
    if (!this.hasRoomForNew(key, valueBytes)) return 'full';
    if (!this.hasFairShare) return undefined;
    const nowMs = this.#clock.nowMs();
    const current = this.#current(key, nowMs);
    const bytes = footprint(Buffer.byteLength(key), valueBytes);
    const growth = this.growthFor(key, valueBytes);
    let isFair = this.#isWithinShare(address, current, bytes, growth);
    if (!isFair && this.#sweep(SWEEP_SLICE) > 0) isFair = this.#isWithinShare(address, current, bytes, growth);
    // An address beyond its share can't take over entries, or two addresses could take turns to fill the store.
    if (isFair) this.#shares.note(this.#slots.hashOf(key), address, bytes, nowMs);
    if (isFair || growth <= 0) return undefined;
    this.#counters.repram_store_rejected_share_total.inc();
    return 'share';
  }

  /** Like `lackOfRoomFor`, for bytes that get no key of their own. The caller charges them with `chargeBeside`. */
  lackOfRoomBeside(address: string, bytes: number): 'full' | 'share' | undefined {
    if (!this.admitsBeside(bytes, 'new')) return 'full';
    if (!this.hasFairShare || this.#isWithinShare(address, undefined, bytes, bytes)) return undefined;
    this.#counters.repram_store_rejected_share_total.inc();
    return 'share';
  }

  /** A negative number gives the bytes back. */
  chargeBeside(address: string, bytes: number): void {
    this.#shares.add(address, bytes);
  }

  get hasFairShare(): boolean {
    return this.#hasFairShare?.() ?? false;
  }

  /** When storage is scarce, an address may use no more than the free space left. So the largest users fail first. */
  #isWithinShare(address: string, current: number | undefined, bytes: number, growth: number): boolean {
    if (growth <= this.#use.roomBelow(SCARCE_SHARE)) return true;
    return this.#shares.bytesOf(address, current) + bytes <= this.#use.roomBelow(SHARES.new) - growth;
  }

  keepVersion(key: string, untilMs: number): void {
    const slot = this.#slots.find(key);
    if (slot === undefined) {
      const expired = this.#expiredVersions.get(key);
      if (expired !== undefined) this.#remember(ownedText(key), expiredEntry(key, expired), untilMs);
    } else if (untilMs > this.#slots.endMs(slot)) {
      this.#unlink(slot, key);
      this.#slots.extend(slot, untilMs);
      this.#link(slot, key);
    }
  }

  forget(key: string): void {
    const slot = this.#slots.find(key);
    if (slot !== undefined) this.#remove(slot, 'deleted');
    this.#expiredVersions.delete(key);
  }

  evict(key: string): void {
    const slot = this.#slots.find(key);
    if (slot !== undefined) this.#remove(slot, 'evicted');
  }

  restamp(restamp: Restamp): void {
    this.#expiredVersions.restamp(restamp);
    for (const slot of this.#slots.used()) {
      const former = this.#slots.versionOf(slot);
      const version = restamp(former);
      if (version === former) continue;
      const key = this.#slots.keyOf(slot);
      this.#ranges.remove(slot, key);
      this.#slots.setReading(slot, version);
      this.#ranges.add(slot, key);
      if (!this.#hasNoValue(slot, this.#clock.nowMs())) this.#tellStored(slot, key);
    }
  }

  get(key: string): Entry | undefined {
    const slot = this.#slots.find(key);
    return slot === undefined || this.#hasNoValue(slot, this.#clock.nowMs())
      ? undefined
      : this.#slots.entryAt(slot, key);
  }

  entry(key: string): Entry | undefined {
    const slot = this.#slots.find(key);
    return slot === undefined || this.#isExpired(slot, this.#clock.nowMs())
      ? undefined
      : this.#slots.entryAt(slot, key);
  }

  entryOrMarker(key: string): Entry | undefined {
    const slot = this.#slots.find(key);
    const nowMs = this.#clock.nowMs();
    return slot === undefined || nowMs >= this.#slots.endMs(slot) ? undefined : this.#slots.recordAt(slot, key, nowMs);
  }

  expired(key: string): ExpiredVersion | undefined {
    const slot = this.#slots.find(key);
    if (slot === undefined) return this.#expiredVersions.get(key);
    const expiresAtMs = this.#slots.expiresAtMs(slot);
    return this.#clock.nowMs() >= expiresAtMs ? { version: this.#slots.versionOf(slot), expiresAtMs } : undefined;
  }

  lastVersion(key: string): Version | undefined {
    const slot = this.#slots.find(key);
    return slot === undefined ? this.#expiredVersions.get(key)?.version : this.#slots.versionOf(slot);
  }

  keys(query: KeyQuery): KeyPage {
    const nowMs = this.#clock.nowMs();
    const limit = query.limit ?? Number.POSITIVE_INFINITY;
    const keys: string[] = [];
    let looks = 0;
    let seen = '';
    for (const [key, slot] of this.#listed(query)) {
      if (isReservedKey(key) && query.cursor !== LAST_RESERVED) return this.#keysAfterReserved(query, keys);
      if (looks++ === query.looks) return { keys, nextCursor: seen };
      seen = key;
      if (this.#hasNoValue(slot, nowMs)) continue;
      const last = keys.at(-1);
      if (keys.length >= limit) return last === undefined ? { keys } : { keys, nextCursor: last };
      keys.push(key);
    }
    return { keys };
  }

  #listed({ prefix = '', cursor, onlyLocks }: KeyQuery): Iterable<KeyedSlot> {
    return (onlyLocks ? this.#locks : this.#keys).after(prefix, cursor);
  }

  countValues(prefix: string): number {
    const nowMs = this.#clock.nowMs();
    return [...this.#keys.after(prefix, undefined)].filter(([, slot]) => !this.#hasNoValue(slot, nowMs)).length;
  }

  /** Completes a page without scanning the reserved keys. */
  #keysAfterReserved(query: KeyQuery, keys: readonly string[]): KeyPage {
    const rest = this.keys({ ...query, cursor: LAST_RESERVED });
    const last = keys.at(-1);
    if (last === undefined) return rest;
    return rest.keys.length === 0 && rest.nextCursor === undefined ? { keys } : { keys, nextCursor: last };
  }

  /**
   * The number of stored values, and the bytes that count towards the storage cap. The number includes expired values
   * that haven't been swept yet. The bytes also include tasks, deletions, markers and a voter's registers.
   */
  get held(): { readonly values: number; readonly bytes: number } {
    return { values: this.#values, bytes: this.#use.bytes };
  }

  /** What the entries count towards the storage cap. Markers count as deletions. */
  get bytesByKind(): Readonly<Record<'values' | 'deletions' | 'tasks' | 'finishedTasks', number>> {
    return this.#bytesByKind;
  }

  get copyBytes(): number {
    return Object.values(this.#bytesByKind).reduce((sum, bytes) => sum + bytes, this.#logBytes);
  }

  get maxBytes(): number {
    return this.#use.maxBytes;
  }

  get isFull(): boolean {
    return this.#use.isFull;
  }

  get capacity(): number {
    return this.#use.capacity;
  }

  countBeside(bytes: number): void {
    this.#use.addBeside(bytes);
  }

  countLog(heapBytes: number, reservedBytes: number): void {
    this.#use.addBeside(heapBytes);
    this.#use.reserve(reservedBytes);
    this.#logBytes += heapBytes + reservedBytes;
  }

  hasRoomWithReserve(bytes: number): boolean {
    return this.#use.hasRoomWithReserve(bytes);
  }

  hasRoomBeside(bytes: number, purpose: Purpose): boolean {
    return this.#use.hasRoomBeside(bytes, SHARES[purpose]);
  }

  admitsBeside(bytes: number, purpose: Purpose): boolean {
    const hasRoom = this.hasRoomBeside(bytes, purpose);
    if (!hasRoom) this.#use.refuse();
    return hasRoom;
  }

  /**
   * For writes with `cache=true`. Reaching their limit is normal, so it doesn't make the store count as full.
   *
   * @param parentShare see `Uplink.parentShare`
   */
  hasRoomForCache(key: string, valueBytes: number, parentShare = 1): boolean {
    if (parentShare < SHARES.cache) return true;
    const slot = this.#slots.find(key);
    const formerBytes = slot === undefined ? undefined : this.#slots.lengthOf(slot);
    return this.#use.hasRoomFor(Buffer.byteLength(key), valueBytes, formerBytes, SHARES.cache);
  }

  get expiryTurnover(): number {
    return this.#expiredVersions.turnover;
  }

  get maxForgettableBytes(): number {
    return DELETIONS_PER_FREE_BYTE * Math.max(0, this.#use.roomBelow(SHARES.new));
  }

  get size(): number {
    return this.#slots.size;
  }

  nextDeletions(looks: number, beforeMs: number): readonly Entry[] {
    const found: Entry[] = [];
    for (let left = Math.min(looks, this.size); left > 0; left--) {
      const slot = this.#slots.usedAfter(this.#searchedSlot);
      this.#searchedSlot = slot;
      if (this.#slots.isValue(slot)) continue;
      const entry = this.#slots.withoutValueAt(slot, this.#slots.keyOf(slot));
      if ((this.#slots.isMarker(slot) ? entry.expiresAtMs : entry.createdMs) < beforeMs) found.push(entry);
    }
    return found;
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

  #isSuperseded({ key, version }: Entry, current: number | undefined): boolean {
    const known = current === undefined ? this.#expiredVersions.get(key)?.version : this.#slots.versionOf(current);
    return known !== undefined && compareVersions(version, known) < 0;
  }

  /** Returns the key's slot if it contains a live entry or a marker. An expired entry is freed first. */
  #current(key: string, nowMs: number): number | undefined {
    const slot = this.#slots.find(key);
    if (slot === undefined || nowMs < this.#slots.dueMs(slot)) return slot;
    this.#expire(slot);
    return this.#slots.find(key);
  }

  /** Returns whether the entry fits if it replaces the one in `current`. Frees as many expired entries as necessary. */
  #makeRoom(entry: Entry, current: number | undefined, nowMs: number): boolean {
    if (this.#freeFor(Buffer.byteLength(entry.key), entry.bytes.byteLength, current, nowMs, 'copy')) return true;
    const mayUseReserve = isReservedKey(entry.key) && this.#keeper?.mayUseReserve(entry) === true;
    return mayUseReserve && this.hasRoomWithReserve(this.growthFor(entry.key, entry.bytes.byteLength));
  }

  #freeFor(
    keyBytes: number,
    valueBytes: number,
    current: number | undefined,
    nowMs: number,
    purpose: Purpose,
  ): boolean {
    const formerBytes = current === undefined ? undefined : this.#slots.lengthOf(current);
    const share = shareFor(purpose, valueBytes, formerBytes);
    while (!this.#use.hasRoomFor(keyBytes, valueBytes, formerBytes, share)) {
      const expired = this.#expiry.firstExpired(nowMs);
      if (expired !== NONE) this.#expire(expired);
      else if (footprint(keyBytes, valueBytes) > this.maxBytes * share || !this.#evictOne(current)) return false;
    }
    return true;
  }

  #evictOne(kept: number | undefined): boolean {
    const slot = this.eviction?.mayEvict ? this.#evictionOrder.next(this.eviction, kept) : undefined;
    if (slot === undefined) return false;
    this.#remove(slot, 'evicted');
    this.eviction?.evicted();
    return true;
  }

  #add(entry: Entry, isMarker = false): number {
    const slot = this.#slots.add(entry, isMarker);
    this.#relist(slot, entry.key, 'none');
    this.#link(slot, entry.key);
    return slot;
  }

  #replace(slot: number, entry: Entry, formerEndMs: number): boolean {
    if (!this.#assertions.holds(!this.#isSuperseded(entry, slot), 'a stored version never falls')) return false;
    const wasDeleted = this.#slots.isDeletion(slot);
    const listing = this.#listingOf(slot);
    this.#onRelease?.(this.#slots.peekAt(slot, entry.key));
    this.#unlink(slot, entry.key);
    this.#slots.replace(slot, entry);
    this.#slots.extend(slot, formerEndMs);
    this.#relist(slot, entry.key, listing);
    this.#link(slot, entry.key);
    if (!(wasDeleted && this.#slots.isDeletion(slot))) this.#tellStored(slot, entry.key);
    return true;
  }

  /**
   * Remembers the version of an expired entry whose key has no slot. An older write may still be alive until
   * `keptUntilMs`, so a marker is stored if that time is in the future. Returns `full` if the marker doesn't fit.
   *
   * @param owner the address that is charged for the marker
   */
  #remember(
    key: string,
    { version, expiresAtMs, ttlSeconds }: Omit<Entry, 'bytes'>,
    keptUntilMs: number,
    owner?: string,
  ): 'expired' | 'full' {
    const needsMarker = keptUntilMs > this.#clock.nowMs();
    const getsMarker = needsMarker && this.#use.hasRoomFor(Buffer.byteLength(key), 0, undefined, SHARES.copy);
    if (!getsMarker) {
      this.#expiredVersions.add(key, { version, expiresAtMs });
      return needsMarker ? 'full' : 'expired';
    }
    const slot = this.#add({ ...expiredEntry(key, { version, expiresAtMs }, ttlSeconds), keptUntilMs }, true);
    this.#shares.charge(slot, owner, this.#footprintOf(slot));
    return 'expired';
  }

  #remove(slot: number, why: 'expired' | 'deleted' | 'evicted' = 'expired'): void {
    const key = this.#slots.keyOf(slot);
    const isValue = this.#slots.isValue(slot);
    this.#onRelease?.(this.#slots.peekAt(slot, key));
    this.#relist(slot, key, this.#listingOf(slot), 'none');
    this.#unlink(slot, key);
    this.#shares.release(slot);
    this.#slots.remove(slot);
    // The indexes of tasks and places must follow the store, even if nothing has changed for clients.
    if (!isValue || (why === 'evicted' && !isReservedKey(key))) return;
    for (const observer of this.#observersOf(key)) observer.removed(key, why === 'expired' ? why : 'deleted');
  }

  #listingOf(slot: number): Listing {
    if (!this.#slots.isValue(slot)) return 'none';
    return this.#slots.isLock(slot) ? 'lock' : 'value';
  }

  /** Moves a slot from its former listing to another. */
  #relist(slot: number, key: string, former: Listing, listing = this.#listingOf(slot)): void {
    if (listing === former) return;
    if (former === 'none') this.#keys.add(key, slot);
    if (listing === 'none') this.#keys.delete(key, slot);
    if (former === 'lock') this.#locks.delete(key, slot);
    if (listing === 'lock') this.#locks.add(key, slot);
  }

  /** Adds an entry to the indexes that refer to it by slot. */
  #link(slot: number, key: string): void {
    this.#expiry.add(slot);
    this.#ranges.add(slot, key);
    this.#count(slot, key, 1);
    this.#use.add(this.#slots.keyLengthOf(slot), this.#slots.lengthOf(slot));
  }

  #footprintOf(slot: number): number {
    return footprint(this.#slots.keyLengthOf(slot), this.#slots.lengthOf(slot));
  }

  #count(slot: number, key: string, sign: 1 | -1): void {
    const bytes = sign * this.#footprintOf(slot);
    const isValue = this.#slots.isValue(slot);
    const isReserved = isReservedKey(key);
    if (!isValue) this.forgettableBytes[isReserved ? 'tasks' : 'values'] += bytes;
    if (isReserved) {
      this.#bytesByKind[isValue ? 'tasks' : 'finishedTasks'] += bytes;
    } else if (isValue) {
      this.#values += sign;
      this.#bytesByKind.values += bytes;
    } else {
      this.#bytesByKind.deletions += bytes;
    }
  }

  #observersOf(key: string): readonly StoreObserver[] {
    return isReservedKey(key) ? this.#reservedObservers : this.#observers;
  }

  #tellStored(slot: number, key: string): void {
    const observers = this.#observersOf(key);
    if (observers.length === 0) return;
    const entry = this.#slots.peekAt(slot, this.#slots.keyOf(slot));
    const isDeletion = this.#slots.isDeletion(slot);
    for (const observer of observers) {
      if (isDeletion) observer.removed(entry.key, 'deleted');
      else observer.stored(entry);
    }
  }

  /** Removes an entry from the indexes. The entry must still be in its slot. */
  #unlink(slot: number, key: string): void {
    this.#expiry.remove(slot);
    this.#ranges.remove(slot, key);
    this.#count(slot, key, -1);
    this.#use.remove(this.#slots.keyLengthOf(slot), this.#slots.lengthOf(slot));
  }

  #expire(slot: number): void {
    const entry = this.#slots.peekAt(slot, this.#slots.keyOf(slot));
    if (!this.#slots.isMarker(slot)) this.#counters.repram_store_expired_total.inc();
    const owner = this.#shares.ownerOf(slot);
    this.#remove(slot);
    this.#remember(entry.key, entry, endOf(entry), owner);
  }

  /**
   * Yields to the event loop between slices, so even a million expiries in one second don't delay requests. Sweeping only
   * reclaims memory, since reads already skip expired entries.
   */
  #sweepInSlices(): void {
    this.#nextSlice?.cancel();
    const isMore = this.#sweep(SWEEP_SLICE) === SWEEP_SLICE;
    this.#nextSlice = isMore ? this.#clock.setTimer(0, () => this.#sweepInSlices()) : undefined;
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
