import { describe, expect, it } from 'vitest';
import { hashOfText } from '../../../../src/basics/hash.js';
import { bucketCount, nodeEntry, tombstoneEntry } from '../../../../src/gossip/topology/view.js';
import type { NodeInfo } from '../../../../src/wire/message.js';
import { infoOf } from '../../../support/cluster-bench.js';

describe('hashOfText', () => {
  it.each([
    ['', 0xab3e7c0b],
    ['a', 0x1a80b1b3],
    ['foobar', 0xc0da6dc],
    ['Größe 🙂', 0x676cdba4],
  ])('hashes %j to the value that the protocol requires', (text, hash) => {
    expect(hashOfText(text)).toBe(hash);
  });

  it('spreads ids that differ in the last character over all buckets', () => {
    const buckets = Array.from({ length: 1000 }, (_, i) => hashOfText(`node-${i}`) >>> 28);
    for (let bucket = 0; bucket < 16; bucket++) {
      const share = buckets.filter((other) => other === bucket).length;
      expect(share).toBeGreaterThan(30);
      expect(share).toBeLessThan(100);
    }
  });
});

describe('a view digest', () => {
  const entryOf = (info: NodeInfo) => nodeEntry(info, info.id);
  const tombstone = { id: 'a', incarnation: 1, removedAtMs: 5, expiresAtMs: 6, leftMs: 1, by: 'b' };

  it.each([
    [0, 1],
    [8, 1],
    [9, 2],
    [100, 16],
    [1000, 128],
    [10_000, 128],
  ])('of %i entries has %i buckets', (entries, buckets) => {
    expect(bucketCount(entries)).toBe(buckets);
  });

  it.each<[string, Partial<NodeInfo>]>([
    ['incarnation', { extension: { incarnation: 2, instance: 'x' } }],
    ['instance', { extension: { incarnation: 1, instance: 'y' } }],
    ['host', { address: 'elsewhere.test' }],
    ['port', { httpPort: 81 }],
    ['extension', { extension: { incarnation: 0, instance: '-' } }],
  ])("changes an entry's hash (mark) but not its position if the node's %s changes", (_what, change) => {
    const info = infoOf('a', { extension: { incarnation: 1, instance: 'x' } });
    expect(entryOf({ ...info, ...change }).mark).not.toBe(entryOf(info).mark);
    expect(entryOf({ ...info, ...change }).position).toBe(entryOf(info).position);
  });

  it('ignores the gossip port and enclave, which hearsay does not correct', () => {
    expect(entryOf(infoOf('a', { port: 1, enclave: 'other' }))).toEqual(entryOf(infoOf('a')));
  });

  it('gives a removed node the same position as a live node, but a different hash (mark)', () => {
    const live = entryOf(infoOf('a', { incarnation: 1 }));
    expect(tombstoneEntry(tombstone).position).toBe(live.position);
    expect(tombstoneEntry(tombstone).mark).not.toBe(live.mark);
    expect(tombstoneEntry({ ...tombstone, incarnation: 2 }).mark).not.toBe(tombstoneEntry(tombstone).mark);
  });

  it("ignores a removal's expiry, because clocks differ", () => {
    expect(tombstoneEntry({ ...tombstone, expiresAtMs: 9 }).mark).toBe(tombstoneEntry(tombstone).mark);
  });
});
