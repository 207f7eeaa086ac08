import { expect, test } from 'vitest';
import { ClaimsMemory } from '../../../../src/gossip/voting/claims-memory.js';

const VOTERS = [{ id: 'a', address: 'host:8080' }];

/** Creates the memory of a process that finds the record `former` on disk. */
function remembering(former) {
  const now = { monotonicMs: 1000, wallMs: 1_000_000 };
  const records = [];
  const clock = { monotonicMs: () => now.monotonicMs, wallMs: () => now.wallMs };
  const write = async (record) => void records.push(record);
  return { now, records, memory: new ClaimsMemory(clock, { former, write }) };
}

test("a new record lasts until the previous process's votes have expired", async () => {
  const { now, records, memory } = remembering({ leftMs: 50_000, voters: VOTERS });
  now.monotonicMs += 10_000;
  memory.covers(5000);
  await Promise.resolve();
  expect(records).toEqual([{ leftMs: 40_000, voters: VOTERS }]);
});

test('rewrites a record before relying on it if the wall clock jumps past its expiry', async () => {
  const { now, records, memory } = remembering(undefined);
  expect(memory.covers(20_000)).toBe(false);
  await Promise.resolve();
  expect(memory.covers(20_000)).toBe(true);
  now.wallMs += 60_000;
  expect(memory.covers(20_000)).toBe(false);
  await Promise.resolve();
  expect([records.length, memory.covers(20_000)]).toEqual([2, true]);
});
