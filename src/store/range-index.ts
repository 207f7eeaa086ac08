import { BTree } from '../basics/btree.js';
import type { Entry } from '../basics/entry.js';
import { ownedText } from '../basics/text.js';
import type { Clock, Ports } from '../ports/ports.js';
import type { Inventory } from '../ports/store.js';
import { BRANCHES, branchOf, DIGEST_BYTES, EntryHash, LEAVES, LEAVES_PER_BRANCH } from '../wire/key-space.js';
import { NONE, SlotLists } from './slot-lists.js';
import type { KeyedSlot, Slots } from './slots.js';

/** A leaf with more entries than this is kept sorted. Random keys never fill a leaf that much, but crafted keys can. */
export const MAX_UNORDERED: number = 1024;

/**
 * A leaf is no longer kept sorted once it shrinks to this size. This is well below `MAX_UNORDERED`, to prevent
 * flapping.
 */
const MIN_ORDERED: number = MAX_UNORDERED / 2;

/** Compares by UTF-16 code unit, like `<`. Replicas page through a leaf's entries in this order. */
function compareUnits(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** The slots of a leaf, sorted by key. */
type Ordered = BTree<string, number>;

/**
 * Keeps the entries of large leaves sorted by key, so that reading one page doesn't require sorting the whole leaf.
 * Small leaves are sorted when they are read, and take only four bytes here. Memory for large leaves is bounded by the
 * size of the store.
 */
class LeafOrder {
  readonly #slots: Slots;
  readonly #sizes = new Uint32Array(LEAVES);
  readonly #ordered = new Map<number, Ordered>();

  constructor(slots: Slots) {
    this.#slots = slots;
  }

  /** Adds an entry to `leaf`. `list` returns the slots of all entries of the leaf, including this one. */
  add(leaf: number, slot: number, key: string, list: () => Iterable<number>): void {
    const size = this.#resize(leaf, 1);
    const ordered = this.#ordered.get(leaf);
    if (ordered !== undefined) ordered.set(ownedText(key), slot);
    else if (size > MAX_UNORDERED) this.#ordered.set(leaf, this.#inOrder(list()));
  }

  remove(leaf: number, key: string): void {
    const size = this.#resize(leaf, -1);
    if (size > MIN_ORDERED) this.#ordered.get(leaf)?.delete(key);
    else this.#ordered.delete(leaf);
  }

  /** The keys and slots of a large leaf in order, starting at `key`. `undefined` if the leaf is small. */
  from(leaf: number, key: string): Iterable<KeyedSlot> | undefined {
    return this.#ordered.get(leaf)?.entries(key);
  }

  #resize(leaf: number, by: 1 | -1): number {
    const size = (this.#sizes[leaf] ?? 0) + by;
    this.#sizes[leaf] = size;
    return size;
  }

  #inOrder(slots: Iterable<number>): Ordered {
    const ordered: Ordered = new BTree<string, number>(undefined, compareUnits);
    for (const slot of slots) ordered.set(this.#slots.keyOf(slot), slot);
    return ordered;
  }
}

/**
 * The store's index for anti-entropy: a digest for every key range, updated on each change, and a list of the entries
 * in each leaf. The cost of a read depends on how much it returns, not on the size of the store. Uses 330 KiB plus
 * memory proportional to the store.
 */
export class RangeIndex implements Inventory {
  readonly #clock: Clock;
  readonly #freeExpired: () => void;
  readonly #hash = new EntryHash();
  readonly #slots: Slots;
  readonly #lists = new SlotLists();
  /** The slot of the first entry of each leaf. */
  readonly #heads = new Int32Array(LEAVES).fill(NONE);
  readonly #order: LeafOrder;
  /**
   * Each digest is stored as its high half followed by its low half. A branch's digest is the XOR of its leaves, and
   * the root is the XOR of the branches.
   */
  readonly #leaves = new Uint32Array(2 * LEAVES);
  readonly #branches = new Uint32Array(2 * BRANCHES);
  readonly #root = new Uint32Array(2);

  /** @param freeExpired removes expired entries, and is called once before digests are read */
  constructor(ports: Pick<Ports, 'clock'>, slots: Slots, freeExpired: () => void) {
    this.#clock = ports.clock;
    this.#slots = slots;
    this.#order = new LeafOrder(slots);
    this.#freeExpired = freeExpired;
  }

  add(slot: number, key: string): void {
    const leaf = this.#toggle(slot, key);
    this.#lists.prepend(slot, this.#heads[leaf] ?? NONE);
    this.#heads[leaf] = slot;
    this.#order.add(leaf, slot, key, () => this.#list(leaf));
  }

  /** Removes an entry, which must be in the index. */
  remove(slot: number, key: string): void {
    const leaf = this.#toggle(slot, key);
    const head = this.#lists.remove(slot);
    if (head !== undefined) this.#heads[leaf] = head;
    this.#order.remove(leaf, key);
  }

  root(): Uint8Array {
    this.#freeExpired();
    return bytesOf(this.#root);
  }

  branches(): Uint8Array {
    this.#freeExpired();
    return bytesOf(this.#branches);
  }

  leaves(branches: readonly number[]): Uint8Array {
    this.#freeExpired();
    const width = 2 * LEAVES_PER_BRANCH;
    const halves = new Uint32Array(branches.length * width);
    for (const [at, branch] of branches.entries()) {
      halves.set(this.#leaves.subarray(branch * width, (branch + 1) * width), at * width);
    }
    return bytesOf(halves);
  }

  entries(leaf: number): readonly Entry[] {
    const nowMs = this.#clock.nowMs();
    const entries: Entry[] = [];
    for (const slot of this.#list(leaf))
      if (this.#slots.endMs(slot) > nowMs) entries.push(this.#slots.recordAt(slot, this.#slots.keyOf(slot), nowMs));
    return entries;
  }

  count(leaf: number, what: 'entries' | 'values' = 'entries'): number {
    const slots = this.#slots;
    const nowMs = this.#clock.nowMs();
    let count = 0;
    for (let slot = this.#heads[leaf] ?? NONE; slot !== NONE; slot = this.#lists.after(slot)) {
      if (what === 'values' ? slots.isValue(slot) && slots.expiresAtMs(slot) > nowMs : slots.endMs(slot) > nowMs)
        count++;
    }
    return count;
  }

  *after(leaf: number, cursor: string): Generator<Entry, void, undefined> {
    const nowMs = this.#clock.nowMs();
    for (const [key, slot] of this.#order.from(leaf, cursor) ?? this.#sorted(leaf)) {
      if (key > cursor && this.#slots.endMs(slot) > nowMs) yield this.#slots.recordAt(slot, key, nowMs);
    }
  }

  #sorted(leaf: number): readonly KeyedSlot[] {
    const slots = Array.from(this.#list(leaf), (slot): KeyedSlot => [this.#slots.keyOf(slot), slot]);
    return slots.sort((a, b) => compareUnits(a[0], b[0]));
  }

  *#list(leaf: number): Generator<number, void, undefined> {
    for (let slot = this.#heads[leaf] ?? NONE; slot !== NONE; slot = this.#lists.after(slot)) yield slot;
  }

  /** Adds the hash of an entry to its digests, or removes it, since XOR is its own inverse. Returns the leaf. */
  #toggle(slot: number, key: string): number {
    const hash = this.#slots.hashInto(this.#hash, slot, key);
    const { leaf } = hash;
    toggle(this.#leaves, leaf, hash);
    toggle(this.#branches, branchOf(leaf), hash);
    toggle(this.#root, 0, hash);
    return leaf;
  }
}

function toggle(digests: Uint32Array, at: number, { high, low }: EntryHash): void {
  digests[2 * at] = (digests[2 * at] ?? 0) ^ high;
  digests[2 * at + 1] = (digests[2 * at + 1] ?? 0) ^ low;
}

function bytesOf(halves: Uint32Array): Uint8Array {
  const bytes = new Uint8Array((halves.length / 2) * DIGEST_BYTES);
  const view = new DataView(bytes.buffer);
  for (const [at, half] of halves.entries()) view.setUint32(at * 4, half);
  return bytes;
}
