import { expect, test } from 'vitest';
import { Waits } from '../../../../src/api/data/waits.js';
import { MissedWrites } from '../../../../src/replication/receiving/missed-writes.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { longestKey } from '../../../support/retained.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function setUp(isCutOff = () => false) {
  const ports = { clock: new VirtualClock(), log: new RecordingLog(), metrics: new ReadableMetrics() };
  const store = new MemoryStore(ports, { maxBytes: 0 });
  const watchParent = () => () => undefined;
  const elsewhere = { lookups: { isSure: true }, missedWrites: new MissedWrites({ ...ports, store }) };
  const waits = new Waits(ports, store, { ...elsewhere, isLeaving: () => false, isCutOff, watchParent });
  const hold = (address: string, key: string, ms: number) =>
    waits.hold({ key, address, isNews: (found) => found !== undefined }, ms, () => undefined);
  return { ...ports, store, waits, hold };
}

test('wakes every request that waits for a key, and leaves no timers behind', async () => {
  const { clock, metrics, store, hold } = setUp();
  const waiting = Array.from({ length: 1000 }, (_, i) => hold(`192.0.2.${i % 250}`, 'k', 60_000));
  const late = hold('192.0.2.1', 'other', 60_000);
  store.put(entry(clock.nowMs()));
  while (metrics.value('repram_waits') > 1) {
    await Promise.resolve();
    clock.advance(1);
  }
  await Promise.all(waiting);
  expect(clock.monotonicMs()).toBeLessThan(1000);
  clock.advance(60_100);
  await late;
  expect([metrics.value('repram_waits'), clock.pendingTimers]).toEqual([0, 0]);
});

test('answers requests that time out together in batches', async () => {
  const { clock, metrics, hold } = setUp();
  const waiting = Array.from({ length: 1000 }, (_, i) => hold(`192.0.2.${i % 250}`, 'k', 1000));
  clock.advance(1000);
  await Promise.race(waiting);
  expect(metrics.value('repram_waits')).toBeGreaterThan(900);
  clock.advance(100);
  await Promise.all(waiting);
  expect([metrics.value('repram_waits'), clock.pendingTimers]).toEqual([0, 0]);
});

test('limits waiting requests in total and per address', () => {
  const { metrics, waits, hold } = setUp();
  waits.limitConnections(16);
  for (const address of ['192.0.2.1', '192.0.2.1', '192.0.2.2', '192.0.2.3']) void hold(address, 'k', 1000);
  expect(waits.whyCannotWait('192.0.2.1')).toBe(
    'Too many requests from this address are waiting for values: the limit is 2',
  );
  expect(waits.whyCannotWait('192.0.2.2')).toBeUndefined();
  for (const address of ['4', '5', '6', '7']) void hold(`192.0.2.${address}`, 'k', 1000);
  expect(waits.whyCannotWait('192.0.2.8')).toBe('Too many requests are waiting for values: the limit is 8');
  expect(metrics.value('repram_waits_refused_total')).toBe(2);
});

test('ends waits early while the node is cut off, but only for clients that have other nodes', async () => {
  let isCutOff = false;
  const { clock, metrics, waits } = setUp(() => isCutOff);
  const hold = (wantsCutOff: boolean) =>
    void waits.hold({ key: 'k', address: '192.0.2.1', isNews: () => false, wantsCutOff }, 60_000, () => undefined);
  const waitingAfter = async (ms: number) => {
    clock.advance(ms);
    await Promise.resolve();
    return metrics.value('repram_waits');
  };
  hold(true);
  hold(false);
  expect(await waitingAfter(10_000)).toBe(2);
  isCutOff = true;
  expect(await waitingAfter(200)).toBe(1);
  // A client that found no better node must not spin.
  hold(true);
  expect([await waitingAfter(1900), await waitingAfter(200)]).toEqual([2, 1]);
});

test('limits the bytes of keys by counting a long key several times', async () => {
  const { clock, metrics, waits, hold } = setUp();
  waits.limitConnections(32);
  const waiting = [hold('192.0.2.1', longestKey(1), 1000)];
  expect(waits.whyCannotWait('192.0.2.1')).toContain('from this address');
  for (const i of [2, 3, 4]) waiting.push(hold(`192.0.2.${i}`, longestKey(i), 1000));
  expect([waits.whyCannotWait('192.0.2.5'), metrics.value('repram_waits')]).toEqual([expect.stringContaining('16'), 4]);
  clock.advance(1100);
  await Promise.all(waiting);
  expect(waits.whyCannotWait('192.0.2.1')).toBeUndefined();
});
