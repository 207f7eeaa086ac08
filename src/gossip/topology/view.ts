import { hashOfText } from '../../basics/hash.js';
import { MAX_UPDATES } from '../../basics/limits.js';
import { type Rng, randomInt } from '../../ports/ports.js';
import type { MembershipUpdate, NodeInfo, Tombstone, ViewDigest } from '../../wire/message.js';
import { MAX_DIGEST_BUCKETS, nodesWithin } from '../../wire/node-info.js';
import { type Member, memberInfo } from '../peers/member.js';
import type { MemberTable } from '../peers/member-table.js';
import { type Self, selfInfo } from '../peers/self.js';
import type { Tombstones } from '../peers/tombstones.js';

/** Target number of entries per bucket. If one entry differs, the whole bucket is sent. */
const BUCKET_ENTRIES = 8;

const HASHES = 2 ** 32;

/** A node's entry in a digest. */
export interface ViewEntry<Item> {
  /** Hash of the node id. It selects the bucket and is the same on every node. */
  readonly position: number;
  /** Hash of the fields that all nodes should agree on. */
  readonly mark: number;
  readonly item: Item;
}

/** Creates the entry for a live node. It changes if the process, incarnation or address changes. */
export function nodeEntry<Item>(info: NodeInfo, item: Item): ViewEntry<Item> {
  const { id, extension, address, httpPort } = info;
  const identity = [id, extension?.incarnation ?? 0, extension?.instance ?? '', address, httpPort];
  return { position: hashOfText(id), mark: hashOfText(JSON.stringify(identity)), item };
}

export function tombstoneEntry(tombstone: Tombstone): ViewEntry<Tombstone> {
  const { id, incarnation } = tombstone;
  return { position: hashOfText(id), mark: hashOfText(JSON.stringify(['removed', id, incarnation])), item: tombstone };
}

/** Returns the number of buckets for a digest of `entries` entries. */
export function bucketCount(entries: number): number {
  let buckets = 1;
  while (buckets < MAX_DIGEST_BUCKETS && buckets * BUCKET_ENTRIES < entries) buckets *= 2;
  return buckets;
}

/**
 * Hashes the entries into `buckets` numbers. Each entry's `position` selects a bucket, and its `mark` is XORed into
 * that bucket. The order of the entries doesn't matter. The chance of missing a difference is 1 in 2^32.
 */
export function digestOf(entries: readonly ViewEntry<unknown>[], buckets: number): ViewDigest {
  const digest: number[] = Array(buckets).fill(0);
  for (const { position, mark } of entries) {
    const bucket = bucketOf(position, buckets);
    digest[bucket] = ((digest[bucket] ?? 0) ^ mark) >>> 0;
  }
  return digest;
}

/**
 * Returns the entries in the selected buckets, sorted by position. The order ensures that a truncated reply still syncs
 * a contiguous range, even if the next digest has a different number of buckets.
 */
export function entriesIn<Item>(
  entries: readonly ViewEntry<Item>[],
  buckets: readonly boolean[],
): readonly ViewEntry<Item>[] {
  return entries
    .filter(({ position }) => buckets[bucketOf(position, buckets.length)])
    .sort((a, b) => a.position - b.position);
}

function bucketOf(position: number, buckets: number): number {
  return Math.floor((position / HASHES) * buckets);
}

/** Size limit for the node list in a reply to a digest. Fits about 300 nodes. */
export const MAX_DIFFERENCE_BYTES: number = 64 * 1024;

/** The reply to a sync request. `nodes` is empty if both nodes have the same member list. */
export interface ViewAnswer {
  /** The replying node is the first entry in this list. */
  readonly nodes: readonly NodeInfo[];
  readonly updates: readonly MembershipUpdate[];
}

/** The part of the member table that is shared with other nodes. */
export interface KnownMembers extends Pick<MemberTable, 'live'> {
  readonly tombstones: Pick<Tombstones, 'all'>;
}

/** A cached entry and the fields it was computed from. */
interface CachedViewEntry {
  readonly address: Member['address'];
  readonly extension: Member['extension'];
  readonly entry: ViewEntry<Member>;
}

/**
 * The membership state that this node compares with its peers: its own description, the live members and the
 * tombstones.
 */
export class View {
  readonly #rng: Rng;
  readonly #self: Self;
  readonly #members: KnownMembers;
  /** Avoids hashing thousands of members for every exchange. Each entry lives as long as its member. */
  readonly #entries = new WeakMap<Member, CachedViewEntry>();

  constructor(rng: Rng, self: Self, members: KnownMembers) {
    this.#rng = rng;
    this.#self = self;
    this.#members = members;
  }

  digest(): ViewDigest {
    const entries = [this.#selfEntry(), ...this.#memberEntries(), ...this.#tombstoneEntries()];
    return digestOf(entries, bucketCount(entries.length));
  }

  /**
   * Returns the live members that are missing from a peer's reply although their bucket is included. The peer sends
   * every node it knows in each included bucket, so these members may be gone.
   */
  missingIn(nodes: readonly NodeInfo[], { length }: ViewDigest): readonly Member[] {
    const listed = new Set(nodes.map(({ id }) => id));
    // The peer always lists itself first, even if its bucket doesn't differ.
    const buckets = new Set(nodes.slice(1).map(({ id }) => bucketOf(hashOfText(id), length)));
    return this.#memberEntries()
      .filter(({ position, item }) => buckets.has(bucketOf(position, length)) && !listed.has(item.id))
      .map(({ item }) => item);
  }

  /**
   * Builds the reply to a sync request, with the entries from the buckets that differ. If they don't all fit, it sends
   * as many as possible, starting at a random entry.
   */
  answer(askerId: string, theirs: ViewDigest): ViewAnswer {
    const members = this.#memberEntries();
    const tombstones = this.#tombstoneEntries();
    const ours = digestOf([this.#selfEntry(), ...members, ...tombstones], theirs.length);
    const buckets = ours.map((bucket, at) => bucket !== theirs[at]);
    if (!buckets.includes(true)) return { nodes: [], updates: [] };
    const others = entriesIn(members, buckets).filter(({ item }) => item.id !== askerId);
    const infos = this.#rotated(others).map(({ item }) => memberInfo(item));
    const removed = this.#rotated(entriesIn(tombstones, buckets)).slice(0, MAX_UPDATES);
    return {
      nodes: nodesWithin([selfInfo(this.#self), ...infos], MAX_DIFFERENCE_BYTES),
      updates: removed.map(({ item }) => ({ kind: 'removed', tombstone: item })),
    };
  }

  /** Rotates the list to start at a random item, so that a truncated reply contains different items each time. */
  #rotated<Item>(items: readonly Item[]): readonly Item[] {
    if (items.length === 0) return items;
    const start = randomInt(this.#rng, items.length);
    return [...items.slice(start), ...items.slice(0, start)];
  }

  #selfEntry(): ViewEntry<Self> {
    return nodeEntry(selfInfo(this.#self), this.#self);
  }

  #memberEntries(): readonly ViewEntry<Member>[] {
    return this.#members.live().map((member) => this.#entryOf(member));
  }

  #tombstoneEntries(): readonly ViewEntry<Tombstone>[] {
    return this.#members.tombstones.all().map(tombstoneEntry);
  }

  #entryOf(member: Member): ViewEntry<Member> {
    const { address, extension } = member;
    const known = this.#entries.get(member);
    if (known?.address === address && isSame(known.extension, extension)) return known.entry;
    const entry = nodeEntry(memberInfo(member), member);
    this.#entries.set(member, { address, extension, entry });
    return entry;
  }
}

function isSame(a: Member['extension'], b: Member['extension']): boolean {
  return a === b || (a?.incarnation === b?.incarnation && a?.instance === b?.instance);
}
