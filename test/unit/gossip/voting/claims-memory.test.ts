import { expect, test } from 'vitest';
import { ClusterClock } from '../../../../src/gossip/cluster-clock.js';
import { ClaimsMemory, leftSince } from '../../../../src/gossip/voting/claims-memory.js';
import { RecordingLog } from '../../../support/ports.js';
import { settle, VirtualClock } from '../../../support/virtual-clock.js';
import { ERA, FakeClaimsFile, listOf, voterNamed } from '../../../support/voter-bench.js';

const VOTERS = [{ id: 'a', address: 'host:8080' }];

/** Creates the memory of a process that finds the record `former` on disk. */
function remembering(former) {
  const now = { monotonicMs: 1000, wallMs: 1_000_000, clusterMs: 1_000_000 };
  const records = [];
  const clock = { monotonicMs: () => now.monotonicMs, wallMs: () => now.wallMs, clusterMs: () => now.clusterMs };
  const write = async (record) => void records.push(record);
  return { now, records, memory: new ClaimsMemory({ clock, log: new RecordingLog() }, { former, write }, 'aaaa') };
}

test("a new record lasts until the previous process's votes have expired", async () => {
  const { now, records, memory } = remembering({ leftMs: 50_000, voters: VOTERS });
  now.monotonicMs += 10_000;
  memory.covers(5000);
  await Promise.resolve();
  expect(records).toEqual([{ leftMs: 40_000, voters: VOTERS, clusterMs: 1_040_000, instances: ['aaaa'] }]);
});

test.each([
  ['the wall clock', 'wallMs'],
  ['cluster time', 'clusterMs'],
])('rewrites a record before relying on it if %s jumps past its expiry', async (_, clock) => {
  const { now, records, memory } = remembering(undefined);
  expect(memory.covers(20_000)).toBe(false);
  await Promise.resolve();
  expect(memory.covers(20_000)).toBe(true);
  now[clock] += 60_000;
  expect(memory.covers(20_000)).toBe(false);
  await Promise.resolve();
  expect([records.length, memory.covers(20_000)]).toEqual([2, true]);
});

test('covers nothing while writes fail, logs that once, and retries until it is stopped', async () => {
  const [clock, log] = [new VirtualClock(), new RecordingLog()];
  const disk = { fault: 'the disk is full', writes: 0 };
  const write = async () => {
    disk.writes++;
    return disk.fault;
  };
  const memory = new ClaimsMemory({ clock: new ClusterClock(clock), log }, { former: undefined, write }, 'aaaa');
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
  const diskless = new ClaimsMemory({ clock: new VirtualClock(), log: new RecordingLog() }, undefined, 'aaaa');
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
    now.clusterMs += ms;
    return [memory.covers(20_000), records.length];
  };
  expect(coversAfter(5000)).toEqual([true, 1]);
  expect(coversAfter(1)).toEqual([true, 2]);
});

test('a list that changes during a write is saved by a second write', async () => {
  const { records, memory } = remembering(undefined);
  const lists = [listOf('a'), listOf('b', { number: 2 })];
  for (const list of lists) memory.knows(list, 0);
  await Promise.resolve();
  expect(records.map(({ list }) => list)).toEqual(lists);
});

test("an operator can discard the previous process's record", () => {
  const { memory } = remembering({ leftMs: 50_000, voters: VOTERS });
  expect([memory.leftMs, memory.formerVoters]).toEqual([50_000, VOTERS]);
  memory.forget();
  expect([memory.leftMs, memory.formerVoters]).toEqual([0, []]);
});

const PROMISE = { after: { era: ERA, number: 1 }, ballot: { ms: 5, logical: 0, origin: 'a1' } };

/** Creates the memory of the process `instance`, with a real cluster clock. */
function opening(former, instance = 'aaaa') {
  const [clock, file] = [new ClusterClock(new VirtualClock()), new FakeClaimsFile(former)];
  return { clock, file, memory: new ClaimsMemory({ clock, log: new RecordingLog() }, file, instance) };
}

test('saves the voters in the form that earlier releases read, next to the list', async () => {
  const { file, memory } = opening(undefined);
  memory.knows(listOf('a'), 0);
  await memory.flush();
  expect(file.saved.map(({ voters }) => voters)).toEqual([[{ id: 'a', address: 'a.test:8080' }]]);
});

test('the record lasts as long as decisions may exist that this node has not learned', async () => {
  const { clock, file, memory } = opening(undefined);
  memory.knows(listOf('self'), clock.monotonicMs() + 45_000);
  await memory.flush();
  expect(file.saved).toMatchObject([{ leftMs: 45_000 }]);
});

test('a promise made during a write is confirmed only by the write that contains it', async () => {
  const { file, memory } = opening(undefined);
  const releaseList = file.hold();
  memory.knows(listOf('self'), 0);
  const releasePromise = file.hold();
  let isSaved: boolean | undefined;
  void memory.promises(PROMISE).then((result) => {
    isSaved = result;
  });
  releaseList();
  await settle();
  expect([isSaved, file.saved.length]).toEqual([undefined, 1]);
  releasePromise();
  await settle();
  expect([isSaved, file.saved.map(({ promised }) => promised)]).toEqual([true, [undefined, PROMISE]]);
});

test('a promise fails on a full disk, and succeeds at once without a data directory', async () => {
  const { clock, file, memory } = opening(undefined);
  file.fault = 'the disk is full';
  const diskless = new ClaimsMemory({ clock, log: new RecordingLog() }, undefined, 'aaaa');
  expect([await memory.promises(PROMISE), await diskless.promises(PROMISE)]).toEqual([false, true]);
});

test("a restarted node answers for its previous process only once it has restored that process's promise", async () => {
  const former = { leftMs: 0, voters: [], list: listOf('self a'), instances: ['aaaa'], promised: PROMISE };
  const { file, memory } = opening(former, 'bbbb');
  expect(memory.isOwn(voterNamed('self'))).toBe(false);
  expect(memory.restore()).toEqual({ list: former.list, promised: PROMISE });
  expect(former.list.voters.map((voter) => memory.isOwn(voter))).toEqual([true, false]);
  memory.knows(former.list, 0);
  await memory.flush();
  expect(file.saved).toMatchObject([{ instances: ['bbbb', 'aaaa'], promised: PROMISE }]);
});

test('after many restarts, the record keeps the last eight processes and the one on the list', async () => {
  const list = listOf('self');
  let record = { leftMs: 0, voters: [], list, instances: ['aaaa'] };
  for (let restart = 1; restart <= 20; restart++) {
    const { file, memory } = opening(record, `${restart}`);
    memory.restore();
    memory.knows(list, 0);
    await memory.flush();
    [record] = file.saved;
  }
  expect(record.instances).toEqual(['20', '19', '18', '17', '16', '15', '14', '13', 'aaaa']);
});

test('cluster time does not go back in a restart, even if it was ahead of the wall clock', () => {
  const aheadMs = new VirtualClock().nowMs() + 3_600_000;
  const { clock } = opening({ leftMs: 20_000, voters: [], clusterMs: aheadMs + 20_000 });
  expect(clock.clusterMs()).toBeGreaterThanOrEqual(aheadMs);
});
