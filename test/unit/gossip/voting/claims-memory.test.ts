import { expect, test } from 'vitest';
import { ClaimsMemory, leftSince } from '../../../../src/gossip/voting/claims-memory.js';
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

test.each([
  ['both clocks agree', { wallMs: 110_000, upMs: 60_000 }, 20_000],
  ['the wall clock jumped forward', { wallMs: 900_000, upMs: 60_000 }, 20_000],
  ['the wall clock jumped back', { wallMs: 0, upMs: 60_000 }, 30_000],
  ['the machine rebooted', { wallMs: 110_000, upMs: 1000 }, 20_000],
  ['the record has expired', { wallMs: 200_000, upMs: 150_000 }, 0],
])('a saved duration never ends early: %s', (_, now, leftMs) => {
  expect(leftSince(30_000, { wallMs: 100_000, upMs: 50_000 }, now)).toBe(leftMs);
});

test('a node counts as new only if it has a data directory without a record', () => {
  const diskless = new ClaimsMemory({ clock: new VirtualClock(), log: new RecordingLog() }, undefined);
  const restarted = remembering({ leftMs: 0, voters: VOTERS }).memory;
  expect([remembering(undefined).memory.isNew, restarted.isNew, diskless.isNew]).toEqual([true, false, false]);
  expect(diskless.covers(60_000)).toBe(true);
});

test('one record serves five seconds of votes, and is renewed before it runs out', async () => {
  const { now, records, memory } = remembering(undefined);
  memory.covers(20_000);
  await Promise.resolve();
  const coversAfter = (ms) => {
    now.monotonicMs += ms;
    now.wallMs += ms;
    return [memory.covers(20_000), records.length];
  };
  expect(coversAfter(5000)).toEqual([true, 1]);
  expect(coversAfter(1)).toEqual([true, 2]);
});

test('voters that change during a write are saved by a second write', async () => {
  const { records, memory } = remembering(undefined);
  memory.knows([]);
  memory.knows(VOTERS);
  await Promise.resolve();
  expect(records.map(({ voters }) => voters)).toEqual([[], VOTERS]);
});

test("an operator can discard the previous process's record", () => {
  const { memory } = remembering({ leftMs: 50_000, voters: VOTERS });
  expect([memory.leftMs, memory.formerVoters]).toEqual([50_000, VOTERS]);
  memory.forget();
  expect([memory.leftMs, memory.formerVoters]).toEqual([0, []]);
});
