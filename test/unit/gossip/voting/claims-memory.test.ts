import { expect, test } from 'vitest';
import { ClaimsMemory } from '../../../../src/gossip/voting/claims-memory.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const VOTERS = [{ id: 'a', address: 'host:8080' }];

/** Creates the memory of a process that finds the record `former` on disk. */
function remembering(former) {
  const now = { monotonicMs: 1000, wallMs: 1_000_000 };
  const records = [];
  const clock = { monotonicMs: () => now.monotonicMs, wallMs: () => now.wallMs };
  const write = async (record) => void records.push(record);
  return { now, records, memory: new ClaimsMemory({ clock, log: new RecordingLog() }, { former, write }) };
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

test('covers nothing while writes fail, logs that once, and retries until it is stopped', async () => {
  const [clock, log] = [new VirtualClock(), new RecordingLog()];
  clock.wallMs = () => clock.nowMs();
  const disk = { fault: 'the disk is full', writes: 0 };
  const write = async () => {
    disk.writes++;
    return disk.fault;
  };
  const memory = new ClaimsMemory({ clock, log }, { former: undefined, write });
  memory.covers(60_000);
  await clock.run(3000);
  expect([memory.covers(60_000), memory.isFailing, disk.writes]).toEqual([false, true, 4]);
  expect(log.lines).toMatchObject([{ level: 'error', fields: { reason: 'the disk is full' } }]);
  memory.stop();
  await clock.run(3000);
  expect(disk.writes).toBe(4);
  disk.fault = undefined;
  memory.start();
  await clock.run(3000);
  expect([memory.isFailing, disk.writes, memory.covers(55_000)]).toEqual([false, 5, true]);
});
