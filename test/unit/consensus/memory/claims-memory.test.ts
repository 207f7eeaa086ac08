import { expect, test } from 'vitest';
import { Blocks } from '../../../../src/consensus/memory/blocks.js';
import { ClaimsMemory } from '../../../../src/consensus/memory/claims-memory.js';
import { leftSince } from '../../../../src/consensus/memory/claims-record.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { RecordingLog } from '../../../support/ports.js';
import { settle, VirtualClock } from '../../../support/virtual-clock.js';
import { ERA, FakeClaimsFile, listOf, voterNamed } from '../../../support/voter-bench.js';

const VOTERS = [{ id: 'a', address: 'host:8080' }];

/** Returns a vote for a value that has `leftMs` to live. */
function valueFor(leftMs, { monotonicMs }, key = '1') {
  return [{ key, decided: { version: { origin: 'a' }, expiresAtMs: monotonicMs + leftMs } }];
}

/** Creates the memory of a process that finds the record `former` on disk. */
function remembering(former) {
  const now = { monotonicMs: 1000, wallMs: 1_000_000, clusterMs: 1_000_000 };
  const records = [];
  const clock = {
    setTimer: () => ({ cancel: () => undefined }),
    nowMs: () => now.monotonicMs,
    monotonicMs: () => now.monotonicMs,
    wallMs: () => now.wallMs,
    clusterMs: () => now.clusterMs,
  };
  const write = async (record) => void records.push(record);
  const file = { former, write, writeKeys: async () => undefined };
  return { now, records, memory: new ClaimsMemory({ clock, log: new RecordingLog() }, file, 'aaaa') };
}

test("a new record lasts until the previous process's votes have expired", async () => {
  const { now, records, memory } = remembering({ leftMs: 50_000, voters: VOTERS });
  now.monotonicMs += 10_000;
  memory.covers(valueFor(5000, now));
  await settle();
  expect(records).toMatchObject([{ leftMs: 40_000, voters: VOTERS, clusterMs: 1_040_000, instances: ['aaaa'] }]);
});

test.each([
  ['the wall clock', 'wallMs'],
  ['cluster time', 'clusterMs'],
])('rewrites a record before relying on it if %s jumps past its expiry', async (_, clock) => {
  const { now, records, memory } = remembering(undefined);
  expect(memory.covers(valueFor(20_000, now))).toBe(false);
  await settle();
  expect(memory.covers(valueFor(20_000, now))).toBe(true);
  now[clock] += 60_000;
  expect(memory.covers(valueFor(20_000, now))).toBe(false);
  await settle();
  expect([records.length, memory.covers(valueFor(20_000, now))]).toEqual([2, true]);
});

test('covers nothing while writes fail, logs that once, and retries until it is stopped', async () => {
  const clock = new VirtualClock();
  const log = new RecordingLog();
  const disk = { fault: 'the disk is full', writes: 0 };
  const write = async () => {
    disk.writes++;
    return disk.fault;
  };
  const own = new ClusterClock(clock);
  const memory = new ClaimsMemory({ clock: own, log }, { write, writeKeys: async () => undefined }, 'aaaa');
  const now = { monotonicMs: own.nowMs() };
  memory.covers(valueFor(60_000, now));
  await clock.run(3000);
  expect([memory.covers(valueFor(60_000, now)), memory.disk.isFailing, disk.writes]).toEqual([false, true, 4]);
  expect(log.lines).toMatchObject([{ level: 'error', fields: { reason: 'the disk is full' } }]);
  memory.stop();
  await clock.run(3000);
  expect(disk.writes).toBe(4);
  disk.fault = undefined;
  memory.start();
  await clock.run(3000);
  expect([memory.disk.isFailing, disk.writes, memory.covers(valueFor(55_000, now))]).toEqual([false, 5, true]);
});

test.each([
  ['both clocks agree', { wallMs: 110_000, upMs: 60_000 }, 20_000],
  ['the wall clock jumped forward', { wallMs: 900_000, upMs: 60_000 }, 20_000],
  ['the wall clock jumped back', { wallMs: 0, upMs: 60_000 }, 30_000],
  ['the machine rebooted', { wallMs: 110_000, upMs: 1000 }, 29_000],
  ['the wall clock jumped during a reboot', { wallMs: 900_000, upMs: 4000 }, 26_000],
  ['the record has expired', { wallMs: 200_000, upMs: 150_000 }, 0],
])('a saved duration never ends early: %s', (_, now, leftMs) => {
  expect(leftSince(30_000, { wallMs: 100_000, upMs: 50_000 }, now)).toBe(leftMs);
});

test('a node counts as new only if it has a data directory without a record', () => {
  const diskless = new ClaimsMemory({ clock: new VirtualClock(), log: new RecordingLog() }, undefined, 'aaaa');
  const restarted = remembering({ leftMs: 0, voters: VOTERS }).memory;
  expect([remembering(undefined).memory.isNew, restarted.isNew, diskless.isNew]).toEqual([true, false, false]);
  expect(diskless.covers(valueFor(60_000, { monotonicMs: 0 }))).toBe(true);
});

test('one record serves five seconds of votes, and is renewed before it runs out', async () => {
  const { now, records, memory } = remembering(undefined);
  memory.covers(valueFor(20_000, now));
  await settle();
  const coversAfter = async (ms) => {
    now.monotonicMs += ms;
    now.wallMs += ms;
    now.clusterMs += ms;
    const isCovered = memory.covers(valueFor(20_000, now));
    await settle();
    return [isCovered, records.length];
  };
  expect(await coversAfter(5000)).toEqual([true, 1]);
  expect(await coversAfter(1)).toEqual([true, 2]);
});

test('a list that changes during a write is saved by a second write', async () => {
  const { records, memory } = remembering(undefined);
  const lists = [listOf('a'), listOf('b', { number: 2 })];
  for (const list of lists) memory.knows(list, []);
  await settle();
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
function opening(former, instance = 'aaaa', formerKeys = undefined) {
  const time = new VirtualClock();
  const clock = new ClusterClock(time);
  const file = new FakeClaimsFile(former, formerKeys);
  return { time, clock, file, memory: new ClaimsMemory({ clock, log: new RecordingLog() }, file, instance, Number) };
}

test('saves the voters in the form that earlier releases read, next to the list', async () => {
  const { file, memory } = opening(undefined);
  memory.knows(listOf('a'), []);
  await memory.flush();
  expect(file.saved.map(({ voters }) => voters)).toEqual([[{ id: 'a', address: 'a.test:8080' }]]);
});

test('the record lasts as long as decisions may exist that this node has not learned', async () => {
  const { clock, file, memory } = opening(undefined);
  memory.knows(listOf('self'), [Blocks.of(clock.monotonicMs() + 45_000)]);
  await memory.flush();
  expect(file.saved).toMatchObject([{ leftMs: 45_000 }]);
});

test('a promise made during a write is confirmed only by the write that contains it', async () => {
  const { file, memory } = opening(undefined);
  const releaseList = file.hold();
  memory.knows(listOf('self'), []);
  await settle();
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
  expect(memory.restore()).toMatchObject({ list: former.list, promised: PROMISE });
  expect(former.list.voters.map((voter) => memory.isOwn(voter))).toEqual([true, false]);
  memory.knows(former.list, []);
  await memory.flush();
  expect(file.saved).toMatchObject([{ instances: ['bbbb', 'aaaa'], promised: PROMISE }]);
});

test('after many restarts, the record keeps the last eight processes and the one on the list', async () => {
  const list = listOf('self');
  let record = { leftMs: 0, voters: [], list, instances: ['aaaa'] };
  for (let restart = 1; restart <= 20; restart++) {
    const { file, memory } = opening(record, `${restart}`);
    memory.restore();
    memory.knows(list, []);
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

const HOUR_MS = 3_600_000;

/** A node that has voted for a short claim on key 1, and for an hour on the keys 2 and 3. */
async function voted() {
  const { time, clock, file, memory } = opening(undefined);
  const vote = (key, leftMs) => valueFor(leftMs, { monotonicMs: clock.nowMs() }, key)[0];
  const rows = [vote('1', 15_000), vote('2', HOUR_MS), vote('3', HOUR_MS)];
  memory.knows(listOf('self'), []);
  expect(memory.covers(rows)).toBe(false);
  await memory.cover(rows, { aborted: false });
  return { time, file, memory, rows, vote };
}

/** Returns for how many seconds the next process blocks the keys 1 to 4. */
function waitsAfterRestart({ saved, keys }) {
  const { clock, memory } = opening(saved.at(-1), 'bbbb', keys);
  const secondsOf = (hash) => Math.round((memory.formerBlocks.untilOf(hash) - clock.monotonicMs()) / 1000);
  return [1, 2, 3, 4].map(secondsOf);
}

test('after a crash, a long TTL blocks only its own key, and not once the key was deleted', async () => {
  const { time, file, memory } = await voted();
  expect(waitsAfterRestart(file)).toEqual([25, 3610, 3610, 25]);
  memory.release({ key: '3' });
  time.advance(20);
  await settle();
  expect(waitsAfterRestart(file)).toEqual([25, 3610, 25, 25]);
});

test('after a graceful stop, only live values block their keys', async () => {
  const { file, memory, rows } = await voted();
  await memory.keepOnly(rows.slice(0, 2));
  expect(waitsAfterRestart(file)).toEqual([15, 3600, 0, 0]);
  expect(memory.covers(rows.slice(2))).toBe(false);
});

test('without the journal, as for an earlier release, the longest TTL blocks every key', async () => {
  const { file } = await voted();
  expect(waitsAfterRestart({ saved: file.saved })).toEqual([3610, 3610, 3610, 3610]);
});

test('a key that is released while it is being saved is not covered', async () => {
  const { memory, vote } = await voted();
  const rows = [vote('4', HOUR_MS)];
  memory.covers(rows);
  memory.release({ key: '4' });
  await settle();
  expect(memory.covers(rows)).toBe(false);
});

test("a second restart keeps the first process's keys, until the node has learned what they hold", async () => {
  const first = await voted();
  const { file, memory } = opening(first.file.saved.at(-1), 'bbbb', first.file.keys);
  memory.restore();
  memory.knows(listOf('self'), []);
  await settle();
  expect(waitsAfterRestart(file)).toEqual([25, 3610, 3610, 25]);
  memory.knows(listOf('self'), [], true);
  await settle();
  expect(waitsAfterRestart(file).map((seconds) => Math.max(0, seconds))).toEqual([0, 0, 0, 0]);
});

test('a journal of many deleted keys is rewritten', async () => {
  const { file, memory, vote } = await voted();
  for (let from = 10; from < 30_000; from += 1000) {
    const rows = Array.from({ length: 1000 }, (_, at) => vote(`${from + at}`, HOUR_MS));
    await memory.cover(rows, { aborted: false });
    for (const { key } of rows) memory.release({ key });
  }
  await settle();
  expect([file.keys.size < 10_000, waitsAfterRestart(file)]).toEqual([true, [25, 3610, 3610, 25]]);
});
