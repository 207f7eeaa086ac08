import { beforeEach, describe, expect, it } from 'vitest';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { RangeIndex } from '../../../src/store/range-index.js';
import { Slots } from '../../../src/store/slots.js';
import { BRANCHES, DIGEST_BYTES, EntryHash, LEAVES, LEAVES_PER_BRANCH, leafOf } from '../../../src/wire/key-space.js';
import { entry } from '../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

let clock: VirtualClock;
let store: MemoryStore;

beforeEach(() => {
  clock = new VirtualClock();
  store = open();
});

function open(): MemoryStore {
  return new MemoryStore({ clock, metrics: new ReadableMetrics(), log: new RecordingLog() }, { maxBytes: 0 });
}

const put = (key: string, parts: Parameters<typeof entry>[1] = {}) =>
  store.put(entry(clock.nowMs(), { key, ...parts }));
const keysIn = (leaf: number) => store.inventory.entries(leaf).map(({ key }) => key);
const hex = (digest: Uint8Array) => Buffer.from(digest).toString('hex');

/** Returns `count` keys that hash to the same leaf. */
function keysOfOneLeaf(count: number): readonly string[] {
  const keys: string[] = [];
  for (let i = 0; keys.length < count; i++) if (leafOf(`k/${i}`) === leafOf('k/0')) keys.push(`k/${i}`);
  return keys;
}

describe("a store's digests", () => {
  it('match the protocol, so that other releases compute the same values', () => {
    const hash = new EntryHash().take('naïve/☃').mix(1_795_215_340_123, 7, 'node-1');
    expect([hash.leaf, hash.high, hash.low]).toMatchInlineSnapshot(`
      [
        9214,
        433299649,
        2433926412,
      ]
    `);
    put('naïve/☃', { version: { ms: 1_795_215_340_123, logical: 7, origin: 'node-1' } });
    const digest = [hash.high, hash.low].map((half) => half.toString(16).padStart(8, '0')).join('');
    expect(hex(store.inventory.root())).toBe(digest);
  });

  it('depend on the key and every part of the version, but not on the value or TTL', () => {
    const version = { ms: 1_795_215_340_123, logical: 7, origin: 'node-1' };
    const rootOf = (parts: Parameters<typeof entry>[1]) => {
      store = open();
      put('key', parts);
      return hex(store.inventory.root());
    };
    const root = rootOf({ version });
    const others = [
      { version: { ...version, ms: version.ms + 2 ** 32 } },
      { version: { ...version, ms: version.ms + 1 } },
      { version: { ...version, logical: 8 } },
      { version: { ...version, origin: 'node-2' } },
      { version, key: 'kez' },
    ].map(rootOf);
    expect(new Set([root, ...others]).size).toBe(6);
    expect(rootOf({ version, text: 'other', ttlSeconds: 900 })).toBe(root);
  });
});

describe('leaf digests', () => {
  it('free expired entries once per request, not once per branch, because freeing blocks', () => {
    let freed = 0;
    const index = new RangeIndex({ clock }, new Slots(), () => freed++);
    expect(index.leaves(Array.from({ length: BRANCHES }, (_, branch) => branch))).toHaveLength(LEAVES * DIGEST_BYTES);
    expect(freed).toBe(1);
  });

  it('are returned in the order of the requested branches', () => {
    put('key');
    const branch = Math.floor(leafOf('key') / LEAVES_PER_BRANCH);
    const alone = store.inventory.leaves([branch]);
    const empty = store.inventory.leaves([(branch + 1) % BRANCHES]);
    expect(hex(store.inventory.leaves([branch, (branch + 1) % BRANCHES]))).toBe(hex(alone) + hex(empty));
    expect(hex(store.inventory.leaves([(branch + 1) % BRANCHES, branch]))).toBe(hex(empty) + hex(alone));
  });
});

describe('the entries of a leaf', () => {
  it('are counted with markers, or as live values only', () => {
    const [first = '', second = ''] = keysOfOneLeaf(2);
    const counts = () => ['entries', 'values'].map((what) => store.inventory.count(leafOf(first), what));
    put(first, { ttlSeconds: 10 });
    put(second, { ttlSeconds: 20 });
    put(second, { ttlSeconds: 5 });
    expect(counts()).toEqual([2, 2]);
    clock.advance(5000);
    expect(counts()).toEqual([2, 1]);
    clock.advance(5000);
    expect(counts()).toEqual([1, 0]);
  });

  it('stay correct through writes, overwrites and expiry', () => {
    const keys = keysOfOneLeaf(4);
    const leaf = leafOf('k/0');
    for (const [at, key] of keys.entries()) put(key, { ttlSeconds: 10 + at });
    expect(keysIn(leaf).sort()).toEqual([...keys].sort());
    const [first = '', second = '', third = '', fourth = ''] = keys;
    put(third, { ttlSeconds: 5 });
    expect(keysIn(leaf).sort()).toEqual([...keys].sort());
    clock.advance(5000);
    // The third key has expired. It remains as a marker until its first value would have expired.
    expect(store.inventory.entries(leaf).find(({ key }) => key === third)?.bytes).toHaveLength(0);
    clock.advance(5000);
    store.inventory.root();
    expect(keysIn(leaf).sort()).toEqual([second, third, fourth].sort());
    clock.advance(2000);
    expect(keysIn(leaf)).toEqual([fourth]);
    clock.advance(60_000);
    store.inventory.root();
    expect(keysIn(leaf)).toEqual([]);
    put(first);
    expect(keysIn(leaf)).toEqual([first]);
  });
});
