import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import { FairShare, MAX_NOTES, NOTE_MS } from '../../../src/store/fair-share.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { footprint, type StorageCaps } from '../../../src/store/storage-use.js';
import { entry } from '../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { forAll } from '../../support/property.js';
import { VirtualClock } from '../../support/virtual-clock.js';

/** The footprint of each test entry, which is a hundredth of the cap. */
const UNIT = 1000;

function open(caps: Partial<StorageCaps> = {}) {
  const clock = new VirtualClock();
  const metrics = new ReadableMetrics();
  const ports = { clock, metrics, log: new RecordingLog() };
  const store = new MemoryStore(ports, { maxBytes: 100 * UNIT, hasFairShare: () => true, ...caps });
  const sizeOf = (key: string, bytes = UNIT): number => bytes - footprint(key.length, 0);
  /** Stores an entry that arrives from another node. */
  const replicate = (key: string, bytes = UNIT, parts: Partial<Entry> = {}) =>
    store.put(entry(clock.nowMs(), { key, bytes: new Uint8Array(sizeOf(key, bytes)), ...parts }));
  const write = (address: string, key: string, bytes = UNIT, parts: Partial<Entry> = {}) =>
    store.lackOfRoomFor(address, key, sizeOf(key, bytes)) ?? replicate(key, bytes, parts);
  /** Writes new keys until one is refused, and returns how many were stored. */
  const fill = (address: string, prefix = address, parts: Partial<Entry> = {}): number => {
    let count = 0;
    while (write(address, `${prefix}${count}`, UNIT, parts) === 'stored') count++;
    return count;
  };
  return { clock, metrics, store, replicate, write, fill };
}

test('each address leaves as much room as it holds, and the node does not count as full', () => {
  const { store, metrics, fill } = open();
  expect(['a', 'b', 'c', 'd'].map((address) => fill(address))).toEqual([80, 7, 4, 2]);
  expect(store.isFull).toBe(false);
  expect(metrics.value('repram_store_rejected_share_total')).toBe(4);
  expect(metrics.value('repram_store_rejected_full_total')).toBe(0);
});

test('without fair share, only the reserve is protected', () => {
  const { store, fill } = open({ hasFairShare: () => false });
  expect(fill('a')).toBe(95);
  expect([store.admitsFrom('b', 'b', 1), store.admitsFrom('b', 'a0', 1), store.isFull]).toEqual([false, true, true]);
});

test('follows a switch at run time', () => {
  let isOn = true;
  const { fill } = open({ hasFairShare: () => isOn });
  expect(fill('a')).toBe(80);
  isOn = false;
  expect(fill('a', 'more')).toBe(15);
});

test('uses the heap cap if there is no byte cap', () => {
  const { store, fill } = open({ maxBytes: 0, maxHeapBytes: 14_700 });
  expect([fill('a'), fill('b'), store.isFull]).toEqual([80, 7, false]);
});

test('admits a write that does not grow, but does not hand its entry to an address beyond its share', () => {
  const { write, fill } = open();
  fill('a');
  const held = fill('b');
  expect([write('a', 'a0'), write('a', 'a0', UNIT + 1)]).toEqual(['stored', 'share']);
  for (let at = 0; at < held; at++) expect(write('a', `b${at}`)).toBe('stored');
  expect(fill('b', 'more')).toBe(0);
});

test.each([true, false])('frees expired entries before it refuses (fair share: %s)', (isOn) => {
  const { clock, fill, write } = open({ hasFairShare: () => isOn });
  fill('a', 'a', { ttlSeconds: 1 });
  clock.advance(2000);
  expect(write('a', 'next')).toBe('stored');
});

test('an address cannot shed its usage by overwriting through another node', () => {
  const { replicate, fill } = open();
  const held = fill('a');
  for (let at = 0; at < held; at++) replicate(`a${at}`, UNIT + 1);
  expect(fill('a', 'more')).toBe(0);
});

test('an address is not blamed for what others write to its keys', () => {
  const { store, replicate, write } = open();
  write('victim', 'stored');
  store.admitsFrom('victim', 'never stored', 1);
  replicate('stored', 40 * UNIT);
  replicate('never stored', 40 * UNIT);
  expect(write('victim', 'next')).toBe('stored');
});

test('a small write does not hide a larger one that is still waiting', () => {
  const { store, replicate, write } = open();
  store.admitsFrom('a', 'k', 79 * UNIT);
  write('b', 'k');
  replicate('k', 79.5 * UNIT);
  expect([write('a', 'next'), write('b', 'next')]).toEqual(['share', 'stored']);
});

test('an address is charged for the markers that its values leave', () => {
  const { clock, write } = open();
  let count = 0;
  for (; write('a', `a${count}`) === 'stored'; count++) {
    write('a', `a${count}`, UNIT, { ttlSeconds: 1 });
    clock.advance(1100);
  }
  expect(count).toBeGreaterThan(250);
  expect([write('a', 'next'), write('b', 'next')]).toEqual(['share', 'stored']);
});

test('forgets a note that is too old, or the oldest ones if there are too many', () => {
  const metrics = new ReadableMetrics();
  const shares = new FairShare(metrics);
  for (let hash = 0; hash <= MAX_NOTES; hash++) shares.note(hash, 'a', 300, 0);
  shares.stored(0, 0, 300, 0);
  shares.stored(1, MAX_NOTES, 300, 0);
  shares.stored(2, MAX_NOTES - 1, 300, NOTE_MS);
  expect([0, 1, 2].map((slot) => shares.ownerOf(slot))).toEqual([undefined, 'a', undefined]);
  expect(metrics.value('repram_store_share_notes_dropped_total')).toBe(MAX_NOTES / 10);
});

const ADDRESSES = ['a', 'b', 'c'];
const SLOTS = [0, 1, 2, 5000];
const STEP = fc.record({
  kind: fc.constantFrom('note', 'write', 'replicate', 'remove'),
  slot: fc.constantFrom(...SLOTS),
  address: fc.constantFrom(...ADDRESSES),
  bytes: fc.integer({ min: 257, max: 300 }),
  pauseMs: fc.constantFrom(0, NOTE_MS),
});

forAll([fc.array(STEP, { size: 'medium' })])('charges stay within what is stored and what was asked for', (steps) => {
  const shares = new FairShare(new ReadableMetrics());
  const sizes = new Map<number, number>();
  const asked = new Map<string, number>();
  const chargeOf = (slot: number, owner = shares.ownerOf(slot) ?? ''): number =>
    shares.bytesOf(owner) - shares.bytesOf(owner, slot);
  const askedBy = (owner: string | undefined, slot: number): number => asked.get(`${owner}${slot}`) ?? 0;
  let nowMs = 0;
  for (const { kind, slot, address, bytes, pauseMs } of steps) {
    nowMs += pauseMs;
    if (kind === 'note' || kind === 'write') {
      shares.note(slot, address, bytes, nowMs);
      asked.set(`${address}${slot}`, Math.max(bytes, askedBy(address, slot)));
    }
    if (kind === 'write' || kind === 'replicate') {
      const least = kind === 'write' ? bytes : Math.min(bytes, chargeOf(slot));
      shares.stored(slot, slot, bytes, nowMs);
      sizes.set(slot, bytes);
      expect(chargeOf(slot)).toBeGreaterThanOrEqual(least);
    }
    if (kind === 'remove' && sizes.delete(slot)) shares.release(slot);
    const most = Math.min(sizes.get(slot) ?? 0, askedBy(shares.ownerOf(slot), slot));
    expect(chargeOf(slot)).toBeLessThanOrEqual(most);
    const sums = ADDRESSES.map((owner) => SLOTS.reduce((sum, each) => sum + chargeOf(each, owner), 0));
    expect(ADDRESSES.map((owner) => shares.bytesOf(owner))).toEqual(sums);
  }
  for (const slot of SLOTS) {
    shares.stored(slot, slot, 300, 0);
    shares.release(slot);
  }
  expect(shares.isIdle).toBe(true);
});
