import { createRequire } from 'node:module';
import type sortedBtree from 'sorted-btree';

type Module = typeof sortedBtree;

/**
 * An in-memory sorted map (B+ tree). The package is CommonJS marked as an ES module, so Node.js, Vitest and bundlers
 * each import its default export differently. `require` behaves the same everywhere.
 */
export const BTree: Module['default'] = (createRequire(import.meta.url)('sorted-btree') as Module).default;
export type BTree<K, V> = sortedBtree.default<K, V>;

/** Matches the UTF-16 code units from U+D800 up. Their order differs from code point order because of surrogates. */
const HIGH_UNITS = /[\ud800-\uffff]/g;
const SURROGATES = 0x800;
const AFTER_SURROGATES = 0xe000;

/**
 * Remaps a well-formed string so that JavaScript's UTF-16 comparison sorts it in UTF-8 byte order, which is code point
 * order. Most strings are returned unchanged.
 */
export function sortable(text: string): string {
  return text.replace(HIGH_UNITS, (unit) => {
    const code = unit.charCodeAt(0);
    return String.fromCharCode(code < AFTER_SURROGATES ? code + (0x10000 - AFTER_SURROGATES) : code - SURROGATES);
  });
}

function compare(a: string, b: string): number {
  if (a < b) return -1;
  return a === b ? 0 : 1;
}

/** Maximum number of keys per tree node. Larger than the package's default, which makes writes faster. */
const NODE_SIZE = 256;

/** Maps keys to slots, sorted by the keys' UTF-8 bytes. The store's size bounds the index. */
export class KeyIndex {
  readonly #tree: BTree<string, number> = new BTree<string, number>(undefined, compare, NODE_SIZE);

  add(key: string, slot: number): void {
    this.#tree.set(sortable(key), slot);
  }

  delete(key: string): void {
    this.#tree.delete(sortable(key));
  }

  /**
   * Yields the slots of the keys that start with `prefix` and come after `cursor`, in ascending order. The first costs
   * O(log n) and each further one O(1).
   */
  *from(prefix: string, cursor: string | undefined): Generator<number, void, undefined> {
    const [first, after] = [sortable(prefix), cursor === undefined ? undefined : sortable(cursor)];
    for (const [key, slot] of this.#tree.entries(after !== undefined && after > first ? after : first)) {
      if (key === after) continue;
      if (!key.startsWith(first)) return;
      yield slot;
    }
  }
}
