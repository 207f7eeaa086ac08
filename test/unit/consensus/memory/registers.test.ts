import { expect, test } from 'vitest';
import { DELETED, LOCKED } from '../../../../src/basics/version.js';
import { Decider } from '../../../../src/consensus/deciding/decider.js';
import { Registers } from '../../../../src/consensus/memory/registers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entryOf } from '../../../../src/wire/votes.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** A single voter with a real store of `maxBytes`. It stores each decision unless `state.isSpreading` is false. */
function voterWithStore(maxBytes, votes = 10_000_000, options = {}) {
  const time = new VirtualClock();
  const base = { clock: new ClusterClock(time), metrics: new ReadableMetrics(), log: new RecordingLog() };
  const store = new MemoryStore(base, { maxBytes });
  const ports = { ...base, rng: new SeededRng(1), store, budgets: { votes } };
  const registers = new Registers(ports, options);
  const state = { isSpreading: true };
  const ask = async (step) => {
    const result = registers.take(step);
    return result.kind === 'full' ? result : { kind: 'majority', told: [result] };
  };
  const spread = (entry) =>
    void (state.isSpreading && registers.table.unshared.moveToStore(entry, () => store.put(entry)));
  const decider = new Decider(
    { ...ports, registers },
    { id: 'a', instance: 'a' },
    {
      roundTripMs: 0,
      pauseMs: 0,
      ask,
      offer: () => undefined,
      list: { era: {}, voters: [{ id: 'a' }], longestSeconds: 3600 },
    },
    5000,
    spread,
  );
  const write = (key, ttlSeconds) =>
    decider.decide(key, { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds }), ttlSeconds });
  const remove = (key) => decider.decide(key, { plan: () => 'nothing' });
  return { ...base, time, store, registers, state, decider, write, remove };
}

test('held values take a share of the budget, then storage, and never the room for deletes', async () => {
  const { clock, write, remove, store, registers } = voterWithStore(100_000, 100_000);
  const plain = { bytes: new Uint8Array(1), ttlSeconds: 60, expiresAtMs: clock.nowMs() + 60_000, version: ballot(1) };
  for (let at = 0; at < 300; at++) store.put({ ...plain, key: `k${at}` });
  let count = 0;
  while ((await write(`k${count}`, 3600)).kind === 'changed') count++;
  expect([count > 40, store.held.bytes > 94_000, registers.table.budget.pauseMs]).toEqual([true, true, 0]);
  expect([(await write('k0', 3600)).kind, (await remove('k299')).kind]).toEqual(['changed', 'changed']);
});

test('new locks stop before the storage cap, with its warning', async () => {
  const fill = async (keyLength) => {
    const { write, remove, store, log } = voterWithStore(1_000_000);
    const keyAt = (at) => `${at}`.padEnd(keyLength, 'x');
    let count = 0;
    while ((await write(keyAt(count), 3600)).kind === 'changed') count++;
    expect([store.held.bytes / 1_000_000, store.isFull]).toEqual([expect.closeTo(0.95, 1), true]);
    expect(log.lines.map(({ message }) => message)).toEqual([
      expect.stringContaining('nearly full'),
      expect.stringContaining('storage is full'),
    ]);
    // A holder can still renew and release.
    expect([(await write(keyAt(0), 3600)).kind, (await remove(keyAt(1))).kind]).toEqual(['changed', 'changed']);
    return count;
  };
  expect(await fill(10)).toBeGreaterThan(3 * (await fill(1000)));
});

test('a finished delete keeps only its entry in the store, which still hides the old value', async () => {
  const { time, write, remove, store, registers, decider } = voterWithStore(1_000_000);
  const old = (await write('task', 3600)).entry;
  await write('held', 3600);
  await remove('task');
  time.advance(9000);
  expect(registers.table.size).toBe(2);
  time.advance(6000);
  expect([registers.table.get('task'), registers.table.size]).toEqual([undefined, 1]);
  expect(store.held.bytes).toBe(256 + 4 + 256 + 4 + 1);
  // A voter that missed the delete passes its old decision on.
  const decided = { ...old, former: [], untilMs: old.expiresAtMs };
  registers.learn([{ key: 'task', accepted: old.version, decided }], old.version);
  expect(await decider.keepWithoutVote('task', { plan: () => 'keep' })).toMatchObject({
    kind: 'kept',
    present: undefined,
  });
  // The decision is old, so it goes with the next sweep.
  time.advance(5000);
  expect(registers.table.size).toBe(1);
});

test('a delete keeps its register if the store lacks it, or if a later ballot has confirmed it', async () => {
  const { time, clock, write, remove, store, registers, state } = voterWithStore(1_000_000);
  await write('unstored', 3600);
  state.isSpreading = false;
  await remove('unstored');
  const untilMs = clock.nowMs() + 3_600_000;
  const version = { ms: clock.clusterMs(), logical: 0, origin: `${DELETED}a` };
  const decided = { version, former: [], ttlSeconds: 3600, expiresAtMs: untilMs, untilMs };
  registers.take({ kind: 'accept', key: 'confirmed', ballot: { ...version, ms: version.ms + 5 }, decided });
  store.put(entryOf('confirmed', decided));
  time.advance(60_000);
  expect(registers.table.size).toBe(2);
});

test('a voter keeps its own expiry for a write that keeps the expiry, but not for a renewal', () => {
  const { clock, registers, accept, look } = voter();
  for (const key of ['kept', 'renewed']) accept(key, ballot(1));
  const expiresAtMs = clock.nowMs() + 60_000;
  const later = expiresAtMs + 30;
  const decided = { version: ballot(2), former: [ballot(1)], ttlSeconds: 60, expiresAtMs: later, untilMs: later };
  registers.take({ kind: 'accept', key: 'kept', ballot: ballot(2), decided, keepsExpiry: true });
  registers.take({ kind: 'accept', key: 'renewed', ballot: ballot(2), decided });
  expect([look('kept').decided.expiresAtMs, look('renewed').decided.expiresAtMs]).toEqual([expiresAtMs, later]);
});

test('a proposer prepares again if the voter list changes before the accept phase', async () => {
  const steps = [];
  const polls = {
    roundTripMs: 0,
    pauseMs: 0,
    list: { era: {}, number: 1, voters: [{ id: 'a' }] },
    offer: () => undefined,
    async ask({ kind }) {
      steps.push(`${kind} under ${this.list.number}`);
      if (steps.length === 1) this.list = { ...this.list, number: 2 };
      return { kind: 'majority', told: [{ kind: 'told' }] };
    },
  };
  const ports = { clock: new ClusterClock(new VirtualClock()), rng: new SeededRng(1), registers: { look: () => ({}) } };
  const decider = new Decider(ports, { id: 'a', instance: 'a' }, polls, 5000, () => undefined);
  await decider.decide('k', { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds: 1 }) });
  expect(steps).toEqual(['prepare under 1', 'prepare under 2', 'accept under 2']);
});

const ballot = (ms, origin = 'a') => ({ ms, logical: 0, origin });

/** Creates a voter's registers. `stored` holds the version of each key in its store. */
function voter() {
  const time = new VirtualClock();
  const clock = new ClusterClock(time);
  const stored = new Map();
  const unshared = [];
  const store = {
    capacity: 100,
    get: () => undefined,
    lastVersion: (key) => stored.get(key),
    countBeside() {},
    hasRoomFor: (_, bytes) => bytes <= store.capacity,
    hasRoomForNew: () => true,
    growthFor: (_, bytes) => bytes,
  };
  const registers = new Registers(
    { clock, metrics: new ReadableMetrics(), store },
    { onUnshared: (key) => void unshared.push(key) },
  );
  const prepare = (key, ballot) => registers.take({ kind: 'prepare', key, ballot });
  const look = (key) => registers.take({ kind: 'look', key, ballot: ballot(0) });
  const accept = (key, ballot, bytes = new Uint8Array(1)) => {
    const untilMs = clock.nowMs() + 60_000;
    const decided = { version: ballot, former: [], ttlSeconds: 60, expiresAtMs: untilMs, untilMs, bytes };
    return registers.take({ kind: 'accept', key, ballot, decided });
  };
  return { time, clock, stored, unshared, registers, prepare, look, accept };
}

test('a promise refuses lower ballots for that key only', () => {
  const { prepare, accept } = voter();
  prepare('k', ballot(5));
  const refusal = { kind: 'refused', promised: ballot(5) };
  expect([prepare('k', ballot(4)), accept('k', ballot(4))]).toEqual([refusal, refusal]);
  expect([accept('k', ballot(5)).kind, accept('other', ballot(4)).kind]).toEqual(['accepted', 'accepted']);
});

test.each([
  ['both values', 1000, 1000],
  ['the newer value if both are too large', 6_000_000, undefined],
])('a voter reports a plain write below its accepted value, with %s', (_, size, sent) => {
  const { clock, store, registers } = voterWithStore(100_000_000);
  const untilMs = clock.nowMs() + 60_000;
  const value = { former: [], ttlSeconds: 60, expiresAtMs: untilMs, untilMs, bytes: new Uint8Array(size) };
  registers.take({ kind: 'accept', key: 'k', ballot: ballot(2), decided: { ...value, version: ballot(2) } });
  store.put(entryOf('k', { ...value, version: ballot(1) }));
  const { held, decided } = registers.take({ kind: 'prepare', key: 'k', ballot: ballot(3), withValue: true });
  expect([held.version, held.bytes?.length, decided.bytes.length]).toEqual([ballot(1), sent, size]);
});

test('a value that does not fit in the store is rejected and leaves no trace', () => {
  const { accept, look } = voter();
  expect([accept('k', ballot(1), new Uint8Array(101)), look('k')]).toEqual([{ kind: 'full' }, { kind: 'told' }]);
});

test('an accepted value is known to be decided once it is in the store', () => {
  const { stored, accept, look } = voter();
  accept('k', ballot(1));
  expect(look('k').isDecided).toBeUndefined();
  stored.set('k', ballot(1));
  expect(look('k')).toMatchObject({ accepted: ballot(1), isDecided: true });
});

test('an accepted value is reported if it has not reached the store after a second', () => {
  const { time, stored, unshared, accept } = voter();
  accept('stored', ballot(1));
  accept('lost', ballot(1));
  stored.set('stored', ballot(1));
  time.advance(1000);
  expect(unshared).toEqual(['lost']);
});

test('only as many accepted values are reported as fit in the store together', () => {
  const { time, stored, unshared, accept } = voter();
  for (const key of ['a', 'b', 'c']) accept(key, ballot(1), new Uint8Array(40));
  time.advance(1000);
  expect(unshared.splice(0)).toEqual(['a', 'b']);
  stored.set('a', ballot(1));
  time.advance(1000);
  expect(unshared).toEqual(['b', 'c']);
});

test('a key is forgotten 10 s after it expires, but its promise still holds', () => {
  const { time, stored, accept, look, prepare } = voter();
  accept('k', ballot(5));
  stored.set('k', ballot(5));
  time.advance(69_000);
  expect(look('k').accepted).toEqual(ballot(5));
  time.advance(6000);
  stored.clear();
  expect([look('k'), prepare('k', ballot(4))]).toEqual([{ kind: 'told' }, { kind: 'refused', promised: ballot(5) }]);
});

test('pages include every accepted key, and repeat a key that changed in between', () => {
  const { registers, accept, prepare } = voter();
  prepare('only promised', ballot(1));
  for (let i = 0; i < 2049; i++) accept(`${i}`, ballot(1));
  const first = registers.table.page();
  accept('0', ballot(2));
  const second = registers.table.page(first.next);
  expect([first.records.length, first.isLast]).toEqual([2048, false]);
  expect([second.records.map(({ key }) => key), second.isLast]).toEqual([['2048', '0'], true]);
});

test("a new voter keeps the highest ballot for each key, and the other voter's minimum ballot", () => {
  const { registers, look, prepare } = voter();
  for (const ms of [2, 3, 1]) registers.learn([{ key: 'k', accepted: ballot(ms) }], ballot(ms));
  expect(look('k').accepted).toEqual(ballot(3, 'a++'));
  expect(prepare('unknown', ballot(2))).toEqual({ kind: 'refused', promised: ballot(3) });
});

test('a plain write may be overtaken only by a higher promise that can change the key, or after a restart', () => {
  const { clock, registers, prepare } = voter();
  const nowMs = clock.nowMs();
  prepare('changing', ballot(nowMs));
  prepare('concluding', ballot(nowMs, 'a='));
  const mayOvertake = (key, ms) => registers.mayOvertake(key, ballot(ms, 'b'));
  expect([mayOvertake('changing', nowMs), mayOvertake('unknown', nowMs - 1)]).toEqual([true, true]);
  expect([mayOvertake('changing', nowMs + 1), mayOvertake('concluding', nowMs)]).toEqual([false, false]);
});

test('beside a node of 0.10.0, a voter either warns a write of an older lock, or refuses that lock', () => {
  const { clock, store, registers } = voterWithStore(1_000_000, undefined, { countsLocks: () => true });
  const ms = clock.clusterMs();
  const bytes = Uint8Array.of(1);
  const value = (version) => ({
    version,
    former: [],
    ttlSeconds: 9,
    expiresAtMs: ms + 9000,
    untilMs: ms + 9000,
    bytes,
  });
  const claim = (key) =>
    registers.take({ kind: 'accept', key, ballot: ballot(ms), decided: value(ballot(ms, LOCKED)) });
  const isWarned = (key) => {
    store.put(entryOf(key, value(ballot(ms + 1))));
    return registers.mayOvertake(key, ballot(ms + 1));
  };
  expect([claim('lock first').kind, isWarned('lock first')]).toEqual(['accepted', true]);
  expect([isWarned('write first'), claim('write first').kind]).toEqual([false, 'refused']);
});

test('an outranked offer is declined only if this voter has never taken it', () => {
  const { registers, prepare } = voter();
  const offer = (origin) => {
    const decided = { version: ballot(1, origin), former: [], ttlSeconds: 1, expiresAtMs: 0, untilMs: 0 };
    return registers.take({ kind: 'offer', key: 'k', ballot: decided.version, decided }).kind;
  };
  expect([offer('a'), offer('a')]).toEqual(['accepted', 'refused']);
  prepare('k', ballot(2));
  expect([offer('a'), offer('b')]).toEqual(['refused', 'declined']);
});

test('learning an old decision does not shorten the memory of a fresh promise', () => {
  const { time, clock, registers, prepare } = voter();
  const old = ballot(clock.clusterMs());
  const untilMs = clock.nowMs();
  prepare('k', old);
  for (let seconds = 0; seconds < 20; seconds++) {
    time.advance(1000);
    prepare('k', ballot(clock.clusterMs()));
  }
  const decided = { version: old, former: [], ttlSeconds: 1, expiresAtMs: untilMs, untilMs };
  registers.learn([{ key: 'k', accepted: old, decided }], ballot(0));
  registers.table.page();
  expect(registers.mayOvertake('k', ballot(clock.clusterMs() - 1))).toBe(true);
});

test('a key has a long history only while it is busy', async () => {
  const { time, write, registers } = voterWithStore(1_000_000);
  const historyAfter = async (pauseMs) => {
    for (let count = 0; count < 40; count++) {
      time.advance(pauseMs);
      await write('k', 60);
    }
    return registers.table.get('k').decided.former.length;
  };
  expect([await historyAfter(5), await historyAfter(500)]).toEqual([32, 8]);
});

test('a sweep yields to other work, and still forgets every expired key', async () => {
  const sizes = new Set();
  const onForgotten = () => time.setTimer(0, () => sizes.add(registers.table.size));
  const { time, write, registers } = voterWithStore(100_000_000, undefined, { onForgotten });
  for (let at = 0; at < 2500; at++) await write(`key${at}`, 1);
  time.advance(16_000);
  expect([...sizes]).toEqual([1500, 500, 0]);
});

test("a full voter never takes an offer that it has declined, and still promises other proposers' lower ballots", () => {
  const { store, registers } = voterWithStore(10_000);
  const offer = (ms) => {
    const version = ballot(ms, 'a');
    const decided = { version, former: [], ttlSeconds: 1, expiresAtMs: 0, untilMs: 0, bytes: new Uint8Array(1) };
    return registers.take({ kind: 'offer', key: 'new', ballot: version, decided }).kind;
  };
  store.countBeside(10_000);
  expect(offer(5)).toBe('declined');
  expect(registers.take({ kind: 'prepare', key: 'other', ballot: ballot(4, 'b') }).kind).toBe('told');
  store.countBeside(-10_000);
  expect([offer(5), offer(6)]).toEqual(['declined', 'accepted']);
});
