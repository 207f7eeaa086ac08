import type { Entry, ExpiredVersion } from '../basics/entry.js';
import type { Version } from '../basics/version.js';
import type { Restamp } from './cluster-clock.js';

/**
 * The result of a write.
 *
 * - `stored`: it is now the newest local version of its key.
 * - `stale`: a newer version is stored. The write still counts as applied.
 * - `expired`: it had already expired when it arrived.
 * - `full`: it would exceed the storage limit. The store is unchanged.
 */
export type PutOutcome = 'stored' | 'stale' | 'expired' | 'full';

/**
 * What room is needed for. Each purpose may fill a different share of the storage cap.
 *
 * - `votes`: records of votes beyond their own budget.
 * - `cache`: a write with `cache=true`.
 * - `new`: a client's write that no other replica has yet.
 * - `result`: the result of a finished task.
 * - `change`: a value that a voter is asked to accept.
 * - `copy`: a value that other replicas may have accepted.
 */
export type Purpose = 'votes' | 'cache' | 'new' | 'result' | 'change' | 'copy';

/** Lets the logs of queues overrule the store on reserved keys. */
export interface LogKeeper extends StoreObserver {
  /** Whether the entry is outdated, although its key has no newer version. */
  refuses(entry: Entry): boolean;
  /** Whether the entry may use the room that `Store.reserve` has set aside. */
  mayUseReserve(entry: Entry): boolean;
}

/**
 * Called synchronously during each change. An observer may read the store but must not write to it. Only the `LogKeeper`,
 * which is called last, may change other keys in `stored`.
 */
export interface StoreObserver {
  /** A value was stored, replacing any previous value of its key. The entry is only valid until the next write. */
  stored(entry: Entry): void;
  /**
   * Called when a key loses its value. An expiry is reported when the memory is freed, which may be some time later. A
   * deletion is reported even if the key had no value, unless it was already deleted.
   */
  removed(key: string, why: 'expired' | 'deleted'): void;
}

/** Lets a full store make room by dropping entries that other nodes have. */
export interface EvictionPolicy {
  readonly mayEvict: boolean;
  /** This node's own writes are evicted last. */
  isOwn(version: Version): boolean;
  /** An own write is never evicted while it has no quorum. */
  isUnconfirmed(version: Version): boolean;
  /** Called during the write that needed the room. */
  evicted(): void;
}

/** The arguments of `Store.keys`. */
export interface KeyQuery {
  readonly prefix?: string;
  readonly cursor?: string;
  readonly limit?: number;
  readonly looks?: number;
  readonly onlyLocks?: true;
}

/** One page of keys. `nextCursor` is set if there are more. */
export interface KeyPage {
  readonly keys: readonly string[];
  readonly nextCursor?: string;
}

/**
 * The local key-value store. No method returns an expired value, even if it hasn't been swept yet. Deletions are
 * replicated like other entries but are invisible to readers.
 */
export interface Store {
  /**
   * Applies a write unless a newer version is stored. The store may keep a reference to `entry.bytes`, so don't modify
   * them afterwards. A slice of a larger buffer is copied.
   */
  put(entry: Entry): PutOutcome;
  hasRoomFor(key: string, valueBytes: number, purpose: Purpose): boolean;
  /** Returns how many bytes the write would add to the store. */
  growthFor(key: string, valueBytes: number): number;
  /** Like `hasRoomFor` with `new`. If there is no room, a rejected write is counted. */
  hasRoomForNew(key: string, valueBytes: number): boolean;
  /**
   * Whether a new write from this client address may be stored. It may not use the reserve (see `hasRoomForNew`), nor
   * more than the address's fair share. A write that doesn't make the store grow is always admitted.
   */
  admitsFrom(address: string, key: string, valueBytes: number): boolean;
  /** Whether `admitsFrom` limits what one address may use. */
  readonly hasFairShare: boolean;
  /** Returns the key's value. Hides deletions. */
  get(key: string): Entry | undefined;
  /** Returns the key's value or its deletion, for replication. */
  entry(key: string): Entry | undefined;
  /** Returns the key's entry or its marker, for repair. */
  entryOrMarker(key: string): Entry | undefined;
  /**
   * Makes `lastVersion` remember the key until `untilMs`, because another replica may have an older version until then.
   */
  keepVersion(key: string, untilMs: number): void;
  /** Drops the key and its version. Unlike a deletion, this isn't replicated, and any version may be stored next. */
  forget(key: string): void;
  /** Drops this node's copy. The value hasn't changed, so clients aren't told. */
  evict(key: string): void;
  eviction: EvictionPolicy | undefined;
  /** Notifies `observer` of every change to a client's key. Returns a function that unsubscribes it. */
  observe(observer: StoreObserver): () => void;
  readonly isObserved: boolean;
  /** The storage cap in bytes, or infinity if there is none. */
  readonly maxBytes: number;
  /** The room that another node needs for all entries, and to follow the logs of the queues. */
  readonly copyBytes: number;
  /** Corrects every version, including those of expired entries. Values and expiry times stay. Scans the whole store. */
  restamp(restamp: Restamp): void;
  /** Returns the key's expired version, if it is still remembered and nothing newer is stored. */
  expired(key: string): ExpiredVersion | undefined;
  /**
   * Returns the key's latest version, even if its entry has expired, as long as the store still remembers it. That
   * version supersedes all older ones.
   */
  lastVersion(key: string): Version | undefined;
  /**
   * Lists keys that have a value, sorted by their UTF-8 bytes. Returns up to `limit` keys that start with `prefix` and
   * come after `cursor`. Reserved keys are left out.
   *
   * `looks` limits how many keys are scanned, including expired keys that haven't been swept. If that limit is hit, the
   * page may be short or empty, and has a cursor to continue from.
   */
  keys(query: KeyQuery): KeyPage;
  /** Counts the values whose keys start with the prefix, which may be reserved. */
  countValues(prefix: string): number;
  /** Size in bytes of the largest value that still fits, for any key. */
  readonly capacity: number;
  /** Counts heap that is used outside the store towards the storage cap. A negative number gives it back. */
  countBeside(bytes: number): void;
  /** Counts the heap of a queue's log, and sets room aside for that log. Negative numbers give them back. */
  countLog(heapBytes: number, reservedBytes: number): void;
  /** Whether the bytes fit below the cap if they may use that room. */
  hasRoomWithReserve(bytes: number): boolean;
  /** Whether `countBeside` would stay within the purpose's share of the cap. */
  hasRoomBeside(bytes: number, purpose: Purpose): boolean;
  /** Like `hasRoomBeside`. If there is no room, a rejected write is counted. */
  admitsBeside(bytes: number, purpose: Purpose): boolean;
  readonly inventory: Inventory;
  /** The room that deletions and markers take. */
  readonly forgettableBytes: Readonly<Record<'values' | 'tasks', number>>;
  /** Beyond this many such bytes of either kind, they take room that will soon be needed. */
  readonly maxForgettableBytes: number;
  /** Rises as values expire. The store remembers an expired version at least until this has risen by 0.5. */
  readonly expiryTurnover: number;
  /** The number of entries and markers. */
  readonly size: number;
  /** Looks at the next `looks` entries, in a circle. Returns the deletions and markers from before the local time. */
  nextDeletions(looks: number, beforeMs: number): readonly Entry[];
}

/**
 * Summarizes a store's contents, including deletions and markers, so that two nodes can compare them. Keys are grouped
 * into the ranges of `wire/key-space.ts`. A range's digest is the 8-byte XOR of its entries' hashes, or zero if
 * the range is empty.
 *
 * Digests exclude entries that expired before the current second, unless so many expired at once that the sweep is
 * still running.
 */
export interface Inventory {
  /** Returns the digest of the whole store. */
  root(): Uint8Array;
  /** Returns the concatenated digests of all branches. */
  branches(): Uint8Array;
  /** Returns the concatenated leaf digests of the given branches, in order. */
  leaves(branches: readonly number[]): Uint8Array;
  /** Returns a leaf's live entries and markers, in no particular order. */
  entries(leaf: number): readonly Entry[];
  /** Counts what `entries` would return, or only the live values among them. Far faster than reading them. */
  count(leaf: number, what?: 'entries' | 'values'): number;
  /**
   * Iterates over a leaf's entries after `key`, in UTF-16 code unit order. Keys are never empty, so `''` yields all
   * entries. The cost depends on the number of entries read, not on the leaf's size. Don't write while iterating.
   */
  after(leaf: number, key: string): Iterable<Entry>;
}
