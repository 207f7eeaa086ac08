import { expect, test } from 'vitest';
import type { Doubts } from '../../../../src/api/data/held-expiries.js';
import { KeyChanges, LINGER_MS, MAX_KEPT_CHANGES } from '../../../../src/api/data/key-changes.js';
import { DELETED } from '../../../../src/basics/version.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { longestKey } from '../../../support/retained.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function setUp(doubts?: Doubts) {
  const virtual = new VirtualClock();
  const clock = new ClusterClock(virtual);
  const store = new MemoryStore({ clock, log: new RecordingLog(), metrics: new ReadableMetrics() }, { maxBytes: 0 });
  const changes = new KeyChanges(clock, new ReadableMetrics(), store, () => undefined, undefined, doubts);
  const write = (key: string, ttlSeconds = 600) => store.put(entry(clock.nowMs(), { key, ttlSeconds }));
  return { virtual, store, changes, write };
}

test('records writes and expiries while there is a reader, and briefly afterwards', () => {
  const { virtual, store, changes, write } = setUp();
  write('before');
  const begin = changes.lastId;
  changes.begin();
  store.start();
  write('k', 1);
  virtual.advance(3000);
  expect(changes.after(begin).events).toMatchObject([
    { id: begin + 1, kind: 'written', key: 'k', size: 5, original_ttl: 1, remaining_ttl: 1 },
    { id: begin + 2, kind: 'expired', key: 'k' },
  ]);
  store.stop();
  changes.end();
  virtual.advance(LINGER_MS - 1);
  write('late');
  expect(changes.after(begin + 2)).toMatchObject({ hasGap: false, events: [{ key: 'late' }] });
  virtual.advance(1);
  write('unseen');
  expect(changes.after(begin + 3)).toMatchObject({ hasGap: true, events: [] });
});

test('reports a deletion once, and not again when its record expires', () => {
  const { virtual, store, changes, write } = setUp();
  const begin = changes.lastId;
  changes.begin();
  write('k', 2);
  const nowMs = virtual.nowMs();
  store.put(entry(nowMs, { key: 'k', text: '', ttlSeconds: 1, version: { ms: nowMs, logical: 1, origin: DELETED } }));
  virtual.advance(3000);
  write('next');
  const { events } = changes.after(begin);
  expect(events).toMatchObject([
    { kind: 'written', key: 'k' },
    { kind: 'deleted', key: 'k' },
    { kind: 'written', key: 'next' },
  ]);
  expect(Object.keys(events[1] ?? {}).sort()).toEqual(['at', 'id', 'key', 'kind']);
});

test('drops the oldest changes above the limit', () => {
  const { changes, write } = setUp();
  const begin = changes.lastId;
  changes.begin();
  for (let i = 0; i <= MAX_KEPT_CHANGES; i++) write('k');
  const { hasGap, from, events } = changes.after(begin);
  expect([hasGap, from, events.length]).toEqual([true, begin + 1, MAX_KEPT_CHANGES]);
});

test('gives each change its own time', () => {
  const { virtual, changes, write } = setUp();
  const begin = changes.lastId;
  changes.begin();
  for (const ms of [0, 0, 1]) {
    virtual.advance(ms);
    write('k');
  }
  expect(changes.after(begin).events.map(({ at }) => virtual.nowMs() - Date.parse(at))).toEqual([1, 1, 0]);
});

test.each([
  ['plain ASCII', 'k'.repeat(1024), 2044],
  ['quotes', '"'.repeat(1024), 1363],
  ['backslashes', '\\'.repeat(1024), 1363],
  ['two bytes per character', longestKey(0), 1364],
  ['control characters', '\u0001'.repeat(1024), 584],
])('limits the bytes of keys with %s, and regains its capacity afterwards', (_, key, kept) => {
  const { changes, write } = setUp();
  const begin = changes.lastId;
  changes.begin();
  for (let i = 0; i < 3000; i++) write(key);
  const { hasGap, from, events } = changes.after(begin);
  expect([hasGap, from, events.length]).toEqual([true, begin + 3000 - kept, kept]);
  for (let i = 0; i < MAX_KEPT_CHANGES; i++) write('k'.repeat(100));
  expect(changes.after(begin + 3000).hasGap).toBe(false);
});

test.for([
  ['has caught up', 20_000, false],
  ['has been offline for 30 s', 29_000, true],
] as const)('a woken node reports the keys that nobody renewed once it %s', ([, quietMs, isOffline]) => {
  const node = { isCatchingUp: true, isCutOff: isOffline };
  const { virtual, store, changes, write } = setUp({
    isCatchingUp: () => node.isCatchingUp,
    isCutOff: () => node.isCutOff,
  });
  store.start();
  for (const key of ['renewed', 'ended']) write(key, 1);
  changes.begin();
  const begin = changes.lastId;
  const reported = () => changes.after(begin).events.map(({ kind, key }) => `${kind} ${key}`);
  virtual.advance(3000);
  node.isCatchingUp = !isOffline;
  virtual.advance(quietMs - 3000);
  write('renewed');
  expect(reported()).toEqual(['written renewed']);
  node.isCatchingUp = false;
  virtual.advance(5000);
  expect(reported()).toEqual(['written renewed', 'expired ended']);
});
