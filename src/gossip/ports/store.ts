import type { Version } from '../version.js';

/**
 * A value and everything known about it. Nobody writes over `bytes`.
 *
 * One whose version `isDeletion` has no value: it hides what older writes have left, for as long as that would have lived.
 *
 * An entry may replace a value that would have lived longer, and an absent replica may still hold that value. So when
 * such an entry expires, it stays as a **marker**: key and version without bytes. Only repair sees markers.
 */
export interface Entry {
  readonly key: string;
  readonly bytes: Uint8Array;
  /** Always `expiresAtMs - ttlSeconds * 1000`. */
  readonly createdMs: number;
  readonly ttlSeconds: number;
  /** By this node's own time, from when on the value is gone: see `ClusterClock.nowMs`. */
  readonly expiresAtMs: number;
  readonly version: Version;
  /** When its marker ends, by this node's own time. Absent if no older version is known to outlive the entry. */
  readonly keptUntilMs?: number | undefined;
}

/** When nothing is left of an entry, not even a marker. */
export function endOf({ expiresAtMs, keptUntilMs = 0 }: Entry): number {
  return Math.max(expiresAtMs, keptUntilMs);
}

/**
 * What became of a write.
 *
 * - `stored`: it is the newest version of its key here.
 * - `stale`: a newer version is held; the write counts as applied.
 * - `expired`: its time was over when it arrived.
 * - `full`: the storage cap leaves no capacity; what was held stays as it was.
 */
export type PutOutcome = 'stored' | 'stale' | 'expired' | 'full';

/** What is remembered of an entry for a while after its expiry. */
export interface ExpiredVersion {
  readonly version: Version;
  readonly expiresAtMs: number;
}

const EMPTY = new Uint8Array(0);

/** An entry without bytes for a version that has expired. */
export function expiredEntry(key: string, { version, expiresAtMs }: ExpiredVersion, ttlSeconds = 1): Entry {
  return { key, bytes: EMPTY, createdMs: expiresAtMs - ttlSeconds * 1000, ttlSeconds, expiresAtMs, version };
}

/** Which keys are asked for: see `Store.keys`. */
export interface KeyQuery {
  readonly prefix?: string;
  readonly cursor?: string;
  readonly limit?: number;
  readonly looks?: number;
}

/** One page of keys; `nextCursor` is set where more follow. */
export interface KeyPage {
  readonly keys: readonly string[];
  readonly nextCursor?: string;
}

/**
 * Where entries live. Expired is gone: no method returns a value at or past its expiry, swept or not. A deletion is an entry to
 * replicas, and nothing to readers.
 */
export interface Store {
  /**
   * Applies a write if its version is not below the version held. The store copies `entry.bytes` if they are part of
   * something longer, and nobody writes over them.
   *
   * @param isNew whether no other replica has it yet. Such writes leave some capacity to those that others have taken
   */
  put(entry: Entry, isNew?: boolean): PutOutcome;
  /** The value of a key. */
  get(key: string): Entry | undefined;
  /** What replicas move: the value, or its deletion. */
  entry(key: string): Entry | undefined;
  /** What repair moves: the entry, or its marker. */
  entryOrMarker(key: string): Entry | undefined;
  /** An older version of the key may live until `untilMs` on another replica, so `lastVersion` must last that long. */
  keepVersion(key: string, untilMs: number): void;
  /** The version of the key that has expired here, for as long as it is remembered, where nothing newer is held. */
  expired(key: string): ExpiredVersion | undefined;
  /** The version that is held, or remembered after its expiry. Older versions of the key do not count. */
  lastVersion(key: string): Version | undefined;
  /**
   * Keys with a value in ascending order of their UTF-8 bytes, beginning with `prefix` and after `cursor`; at most `limit` of
   * them where one is given.
   *
   * `looks` bounds how many keys are looked at, those without a value included. The page may then end early, even without a
   * key, and has a cursor to go on with.
   */
  keys(query: KeyQuery): KeyPage;
  /** Most bytes that a further value may have, whatever its key. */
  readonly capacity: number;
  /** What is held, by ranges of keys. */
  readonly inventory: Inventory;
}

/**
 * What a store holds, deletions and markers included, by the ranges of `replication/key-space.ts`, in a form that two nodes can compare. The digest of a
 * range is the XOR of the hashes of its entries, eight bytes; of a range without entries it is zero.
 *
 * What expired before the running second is in no digest, unless so much expired at once that freeing it takes longer.
 */
export interface Inventory {
  /** The digest of everything. */
  root(): Uint8Array;
  /** The digests of all branches, joined. */
  branches(): Uint8Array;
  /** The digests of the leaves of some branches, in their order, joined. */
  leaves(branches: readonly number[]): Uint8Array;
  /** The live entries and the markers of one leaf, in no order. */
  entries(leaf: number): readonly Entry[];
  /**
   * Those whose keys come after `key`, ascending by UTF-16 code unit; no key is empty, so that `''` gives all. Costs
   * what is read, however many share the leaf. Nothing may be written meanwhile.
   */
  after(leaf: number, key: string): Iterable<Entry>;
}
