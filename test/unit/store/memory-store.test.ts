import { beforeEach, describe, expect, it } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import { DELETED, lockOrigin } from '../../../src/basics/version.js';
import { MAX_EXPIRED_VERSIONS } from '../../../src/store/expiry.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { footprint } from '../../../src/store/storage-use.js';
import { entry } from '../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { longestKey } from '../../support/retained.js';
import { VirtualClock } from '../../support/virtual-clock.js';

let clock: VirtualClock;
let metrics: ReadableMetrics;
let log: RecordingLog;
let store: MemoryStore;

function open(maxBytes = 0, maxHeapBytes?: number): void {
  clock = new VirtualClock();
  metrics = new ReadableMetrics();
  log = new RecordingLog();
  store = new MemoryStore({ clock, metrics, log }, { maxBytes, ...(maxHeapBytes && { maxHeapBytes }) });
}

beforeEach(() => open());

const make = (parts: Parameters<typeof entry>[1] = {}): Entry => entry(clock.nowMs(), parts);
const put = (parts: Parameters<typeof entry>[1] = {}) => store.put(make(parts));
const read = (key = 'k'): string | undefined => {
  const found = store.get(key);
  return found && Buffer.from(found.bytes).toString();
};
const at = (ms: number, logical = 0, origin = 'n') => ({ ms, logical, origin });
const held = (): [number, number] => [metrics.value('repram_store_entries'), metrics.value('repram_store_bytes')];

it('notifies listeners of each released value, whether overwritten or expired', () => {
  const gone: string[] = [];
  store.onRelease(({ bytes }) => gone.push(Buffer.from(bytes).toString()));
  put({ text: 'overwritten' });
  put({ text: 'expired', expiresAtMs: clock.nowMs() + 1000 });
  put({ key: 'other' });
  expect(gone).toEqual(['overwritten']);
  store.start();
  clock.advance(2000);
  store.stop();
  expect(gone).toEqual(['overwritten', 'expired']);
});

it('walks only over the entries that a listing returns', () => {
  const keys = Array.from({ length: 600 }, (_, number) => `k${String(number).padStart(3, '0')}`);
  const lock = (ms: number) => at(ms, 0, lockOrigin('n'));
  for (const key of keys) put({ key, version: lock(1) });
  for (const key of keys.slice(0, 400)) put({ key, version: at(2, 0, `${DELETED}n`) });
  for (const key of keys.slice(300, 599)) put({ key, version: at(3) });
  expect(store.keys({ looks: 300 })).toEqual({ keys: keys.slice(300) });
  expect(store.keys({ looks: 1, onlyLocks: true })).toEqual({ keys: ['k599'] });

  put({ key: 'k000', version: lock(4) });
  store.forget('k599');
  expect(store.keys({ looks: 1, onlyLocks: true })).toEqual({ keys: ['k000'] });
  expect(store.keys({ limit: 2 }).keys).toEqual(['k000', 'k300']);
});

it('overwrites a short value in place, even while observed, unless it was read', () => {
  const places = new Set<ArrayBufferLike>();
  store.onRelease(({ bytes }) => places.add(bytes.buffer));
  const stop = store.observe({ stored: () => undefined, removed: () => undefined });
  const write = () => {
    for (let i = 0; i < 200; i++) put({ text: 'x'.repeat(1000) });
  };
  write();
  expect(places.size).toBe(1);
  const former = read();
  write();
  expect([places.size > 1, former]).toEqual([true, 'x'.repeat(1000)]);
  stop();
});

describe('reading', () => {
  it('stops at the scan limit, and returns a cursor', () => {
    for (const key of ['a', 'b', 'c']) put({ key, expiresAtMs: clock.nowMs() + 1000 });
    for (const key of ['d', 'e']) put({ key });
    clock.advance(1000);
    expect(store.keys({ looks: 2 })).toEqual({ keys: [], nextCursor: 'b' });
    expect(store.keys({ looks: 2, cursor: 'b' })).toEqual({ keys: ['d'], nextCursor: 'd' });
    expect(store.keys({ looks: 2, cursor: 'd' })).toEqual({ keys: ['e'] });
  });
});

describe('versions', () => {
  it('limits the bytes of expired versions, and counts each key once', () => {
    const expire = (key: string) => put({ key, version: at(9), expiresAtMs: clock.nowMs() });
    for (let i = 0; i < 4000; i++) expire(longestKey(0));
    expect(metrics.value('repram_expired_versions_forgotten_total') ?? 0).toBe(0);
    for (let i = 1; i < 4000; i++) expire(longestKey(i));
    expect(put({ key: longestKey(0), version: at(5) })).toBe('stored');
    expect(put({ key: longestKey(1000), version: at(5) })).toBe('stale');
  });

  it('remembers a limited number of expired versions, and forgets the oldest first', () => {
    const outcomes = new Set<string>();
    for (let i = 0; i <= MAX_EXPIRED_VERSIONS; i++) {
      outcomes.add(put({ key: `k${i}`, version: at(9), expiresAtMs: clock.nowMs() }));
    }
    expect([...outcomes]).toEqual(['expired']);
    expect(put({ key: 'k0', version: at(5) })).toBe('stored');
    expect(put({ key: 'k1', version: at(5) })).toBe('stale');
    expect(metrics.value('repram_expired_versions_forgotten_total')).toBe(1);
  });
});

describe('ownership', () => {
  it.each([1, 2048, 2049, 5000])('never pins the larger buffer that a value of %i bytes arrived in', (length) => {
    const larger = Buffer.alloc(100_000, 'a');
    put({ bytes: larger.subarray(3, 3 + length) });
    larger.fill('b');
    expect(read()).toBe('a'.repeat(length));
    expect(store.get('k')?.bytes.buffer.byteLength).toBe(length > 2048 ? length : 65_536);
  });

  it("adopts a long value's buffer without copying if the value fills it", () => {
    const bytes = new Uint8Array(2049);
    put({ bytes });
    expect(store.get('k')?.bytes.buffer).toBe(bytes.buffer);
  });

  it('distinguishes keys that would be equal in UTF-8', () => {
    put({ key: 'k\ud800', text: 'a' });
    put({ key: 'k\ufffd', text: 'b' });
    expect([read('k\ud800'), read('k\ufffd')]).toEqual(['a', 'b']);
  });
});

describe('the storage cap', () => {
  it('warns when nearly full, and not again until a fifth has been freed', () => {
    open(10 * footprint(1, 0));
    const fill = (...keys: readonly string[]) => {
      for (const key of keys) put({ key, text: '', expiresAtMs: clock.nowMs() + 1000 });
      return log.messages('warn').length;
    };
    expect(fill('0', '1', '2', '3', '4', '5', '6', '7')).toBe(0);
    expect(fill('8', '9')).toBe(1);
    expect(log.lines.at(-1)).toMatchObject({ message: expect.stringContaining('nearly full'), fields: { entries: 9 } });
    expect(fill('8', '9')).toBe(1);
    store.start();
    clock.advance(3000);
    expect(fill('0', '1')).toBe(1);
    expect(fill('2', '3', '4', '5', '6', '7', '8')).toBe(2);
  });

  it('reserves headroom for writes that other replicas have accepted', () => {
    open(100 * footprint(1, 0));
    let count = 0;
    const key = () => String.fromCharCode(count);
    for (; store.hasRoomForNew(key(), 0); count++) put({ key: key(), text: '' });
    expect(count).toBe(95);
    while (put({ key: key(), text: '' }) === 'stored') count++;
    expect(count).toBe(100);
    expect([store.hasRoomForNew('\0', 0), store.hasRoomForNew('\0', 1)]).toEqual([true, false]);
  });

  it('has a separate heap limit for keys, which applies even without a cap', () => {
    open(0, 1000);
    const key = (first: string) => first.padEnd(400, 'x');
    expect([put({ key: key('a') }), put({ key: key('b') })]).toEqual(['stored', 'full']);
    expect([put({ key: key('a'), text: 'x'.repeat(5000) }), store.capacity]).toEqual(['stored', 0]);
    expect(log.lines.at(-1)?.fields).toMatchObject({ entries: 1, maxHeapBytes: 1000 });
  });

  it('logs rejected writes once a minute, without the key', () => {
    open(1);
    const refuse = () => put({ key: 'secret' });
    refuse();
    refuse();
    expect(log.messages('warn')).toHaveLength(1);
    clock.advance(60_000);
    refuse();
    expect(log.messages('warn')).toHaveLength(2);
    expect(JSON.stringify(log.lines)).not.toContain('secret');
  });
});

describe('sweeping', () => {
  it('frees expired entries within two seconds, and nothing else', () => {
    store.start();
    for (let i = 0; i < 50; i++) put({ key: `k${i}`, expiresAtMs: clock.nowMs() + 100 * (i + 1) });
    clock.advance(2000);
    expect(held()[0]).toBeLessThanOrEqual(40);
    expect(store.keys({}).keys).toHaveLength(30);
    clock.advance(5000);
    expect(held()).toEqual([0, 0]);
    expect(metrics.value('repram_store_expired_total')).toBe(50);
  });

  it('frees many entries in batches, yielding between them', () => {
    store.start();
    const expiresAtMs = clock.nowMs() + 1000;
    for (let i = 0; i < 5000; i++) put({ key: `k${i}`, expiresAtMs });
    const seen: number[] = [];
    clock.advance(1999);
    const watch = (): void => {
      seen.push(held()[0]);
      if (held()[0] > 0) clock.setTimer(0, watch);
    };
    clock.setTimer(1, watch);
    clock.advance(1);
    expect(seen.length).toBeGreaterThanOrEqual(10);
    expect(Math.max(...seen.map((count, i) => (seen[i - 1] ?? 5000) - count))).toBeLessThanOrEqual(500);
    expect(held()).toEqual([0, 0]);
  });

  it('starts only one timer, and clears it on stop', () => {
    store.start();
    store.start();
    expect(clock.pendingTimers).toBe(1);
    clock.advance(5000);
    store.stop();
    store.stop();
    expect(clock.pendingTimers).toBe(0);
    put({ ttlSeconds: 1 });
    clock.advance(10_000);
    expect(held()[0]).toBe(1);
    store.start();
    clock.advance(1000);
    expect(held()[0]).toBe(0);
  });
});

describe('a marker', () => {
  const DAY_MS = 86_400_000;
  let old: Entry;
  let short: Entry;

  beforeEach(() => {
    old = make({ text: 'old', ttlSeconds: 86_400, version: at(1) });
    short = make({ text: 'short', ttlSeconds: 5, version: at(2) });
    store.start();
  });

  it.each([
    ['first', () => [old, short]],
    ['last', () => [short, old]],
  ])('blocks an older value that arrived %s, however many other keys expire', (_, order) => {
    for (const each of order()) store.put(each);
    clock.advance(10_000);
    for (let i = 0; i <= MAX_EXPIRED_VERSIONS; i++) put({ key: `other${i}`, expiresAtMs: 1 });
    clock.advance(DAY_MS - 11_000);
    expect([store.put(old), read()]).toEqual(['stale', undefined]);
  });

  it('holds no bytes, is hidden from readers, and counts towards the cap until the older value would have expired', () => {
    const removed: string[] = [];
    store.observe({ stored: () => undefined, removed: (_, why) => removed.push(why) });
    store.put(old);
    store.put(short);
    clock.advance(7000);
    expect(store.entryOrMarker('k')).toMatchObject({
      bytes: new Uint8Array(0),
      version: at(2),
      keptUntilMs: old.expiresAtMs,
    });
    expect([store.entry('k'), store.keys({}).keys]).toEqual([undefined, []]);
    expect(store.held).toEqual({ values: 0, bytes: footprint(1, 0) });
    clock.advance(DAY_MS);
    expect([store.entryOrMarker('k'), held(), removed]).toEqual([undefined, [0, 0], ['expired']]);
    expect(metrics.value('repram_store_expired_total')).toBe(1);
  });

  it("carries over to the key's next value", () => {
    store.put(old);
    store.put(short);
    clock.advance(7000);
    put({ text: 'next', ttlSeconds: 5, version: at(3) });
    expect([read(), store.held.values]).toEqual(['next', 1]);
    clock.advance(3_600_000);
    expect(store.entryOrMarker('k')?.version).toEqual(at(3));
  });

  it('is not needed if each value outlives the previous one', () => {
    store.put(short);
    clock.advance(1000);
    put({ ttlSeconds: 5, version: at(3) });
    clock.advance(7000);
    expect(held()).toEqual([0, 0]);
  });

  it('from another replica is rejected if the store is full', () => {
    open(1);
    expect(store.put({ ...make({ text: '', expiresAtMs: 1 }), keptUntilMs: clock.nowMs() + DAY_MS })).toBe('full');
  });

  it('is created when an unknown older value arrives within the maximum TTL', () => {
    store = new MemoryStore({ clock, metrics: new ReadableMetrics(), log }, { maxBytes: 0 }, 86_400);
    store.start();
    store.put(short);
    clock.advance(3_600_000);
    expect([store.entryOrMarker('k'), store.put(old), store.entryOrMarker('k')?.version]).toEqual([
      undefined,
      'stale',
      at(2),
    ]);
  });
});
