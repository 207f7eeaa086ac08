import { firstIndex } from '../../basics/search.js';
import { compareKeys } from '../../basics/text.js';

const BLOCK_KEYS = 512;

/** A set of keys in the order in which nodes list them. The client has no dependencies, so it can't use `BTree`. */
export class SortedKeys {
  /** No block is empty. A full block is split, so a change moves few keys. */
  readonly #blocks: string[][] = [];

  /** The key must be new. */
  add(key: string): void {
    const [index, at] = this.#placeOf(key);
    const block = this.#blocks[index];
    if (block === undefined) return void this.#blocks.push([key]);
    block.splice(at, 0, key);
    if (block.length === BLOCK_KEYS) this.#blocks.splice(index + 1, 0, block.splice(BLOCK_KEYS / 2));
  }

  /** The key must be in the set. */
  delete(key: string): void {
    const [index, at] = this.#placeOf(key);
    const block = this.#blocks[index] as string[];
    block.splice(at, 1);
    if (block.length === 0) this.#blocks.splice(index, 1);
  }

  /** Returns the first `limit` keys that start with `prefix` and come after `after`. */
  under(prefix: string, after: string, limit: number): string[] {
    const keys: string[] = [];
    let [index, at] = this.#placeOf(compareKeys(after, prefix) > 0 ? after : prefix);
    for (; index < this.#blocks.length; index++, at = 0)
      for (const block = this.#blocks[index] as string[]; at < block.length; at++) {
        const key = block[at] as string;
        if (keys.length === limit || !key.startsWith(prefix)) return keys;
        if (key !== after) keys.push(key);
      }
    return keys;
  }

  #placeOf(key: string): [block: number, at: number] {
    const blocks = this.#blocks;
    const index = firstIndex(blocks.length - 1, (at) => compareKeys(blocks[at]?.at(-1) as string, key) < 0);
    const block = blocks[index] ?? [];
    return [index, firstIndex(block.length, (at) => compareKeys(block[at] as string, key) < 0)];
  }
}
