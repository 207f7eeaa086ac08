import { expect, test } from 'vitest';
import { DELETED, lockOrigin } from '../../../../src/basics/version.js';
import { Registers } from '../../../../src/consensus/memory/registers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entryOf, LOWEST, mayYieldToLock } from '../../../../src/wire/votes.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const LOCK_MS = 600_000;

function voter(time = new VirtualClock(), votes = 10_000_000) {
  const base = { clock: new ClusterClock(time), metrics: new ReadableMetrics(), log: new RecordingLog() };
  const store = new MemoryStore(base, { maxBytes: 1_000_000 });
  const registers = new Registers({ ...base, store, budgets: { votes } });
  const startMs = base.clock.clusterMs();
  const fenceMs = base.clock.nowMs() + LOCK_MS;
  const version = (ms, origin = 'a') => ({ ms: startMs + ms, logical: 0, origin });
  const value = (ms, origin, former = []) => {
    const times = { ttlSeconds: 600, expiresAtMs: fenceMs, untilMs: fenceMs };
    return { version: version(ms, origin), former, ...times, bytes: Uint8Array.of(1) };
  };
  const promise = (key = 'k') => registers.take({ kind: 'prepare', key, ballot: version(1), fenceMs });
  const release = () => {
    const decided = value(2, `${DELETED}a`);
    registers.take({ kind: 'accept', key: 'k', ballot: version(2), decided, fenceMs });
    store.put(entryOf('k', decided));
    return { key: 'k', version: decided.version };
  };
  const warns = () => registers.mayOvertake('k', version(10 * LOCK_MS));
  return { time, store, registers, fenceMs, version, value, promise, release, warns };
}

test('a promise alone fences the key until the lock would have expired', async () => {
  const { time, registers, promise, warns } = voter();
  promise();
  await time.run(LOCK_MS);
  expect(warns()).toBe(true);
  await time.run(20_000);
  expect([warns(), registers.table.size]).toEqual([false, 0]);
});

test('a voter that has only accepted the release keeps that vote, and no purge drops it', async () => {
  const { time, registers, release } = voter();
  const deletion = release();
  await time.run(LOCK_MS / 2);
  expect(registers.table.dropVotesUpTo(deletion)).toBe(false);
  expect(registers.look('k').accepted).toBeDefined();
  await time.run(LOCK_MS);
  expect(registers.table.size).toBe(0);
});

test('a voter that has missed a purge keeps its fence and its ballot', () => {
  const { store, registers, version, promise, release, warns } = voter();
  promise();
  release();
  store.forget('k');
  registers.table.dropMissedVotes(version(3).ms);
  expect(warns()).toBe(true);
  expect(registers.look('k')).toMatchObject({ accepted: version(2), decided: undefined });
});

test('a voter stops warning once it knows a later decision, but keeps the fence', () => {
  const { registers, fenceMs, version, value, promise, warns } = voter();
  const commit = (ms) => registers.commit({ kind: 'commit', key: 'k', ballot: version(ms), decided: value(ms) });
  promise();
  commit(0);
  expect(warns()).toBe(true);
  commit(2);
  expect([warns(), registers.look('k').fenceMs]).toEqual([false, fenceMs]);
});

test('a new voter copies a fence that has no vote', () => {
  const old = voter();
  old.promise();
  const fresh = voter(old.time);
  fresh.registers.learn(old.registers.table.page().records, LOWEST);
  expect([fresh.registers.look('k').fenceMs, fresh.warns()]).toEqual([old.fenceMs, true]);
});

test('a fenced voter takes only an offer that passes its fence on', () => {
  const { registers, fenceMs, version, value, promise } = voter();
  promise();
  const offer = (ms, rest) =>
    registers.take({ kind: 'offer', key: 'k', ballot: version(ms), decided: value(ms), ...rest }).kind;
  expect([offer(2, {}), offer(3, { fenceMs: fenceMs - 5000 }), offer(4, { fenceMs })]).toEqual([
    'declined',
    'declined',
    'accepted',
  ]);
});

test("fences take a share of the votes' budget, and then storage", () => {
  const { store, registers, promise } = voter(undefined, 100_000);
  for (let at = 0; at < 500; at++) promise(`k${at}`);
  expect(registers.table.budget.ownBytes).toBeLessThan(30_000);
  expect(registers.table.budget.ownBytes + store.held.bytes).toBeGreaterThan(500 * 640);
});

test('a plain write on a fenced key is final only after a majority has accepted one later ballot', () => {
  const { version, value } = voter();
  const mayBeLocked = true;
  const write = version(5);
  const yields = (first, second = {}, stored = write) => mayYieldToLock([first, second], stored);
  const later = { mayBeLocked, accepted: version(6) };
  const inherited = { mayBeLocked, accepted: version(6, 'a+b') };
  const earlier = { mayBeLocked, accepted: version(4) };
  expect([yields({ mayBeLocked }), yields(later), yields(inherited, inherited), yields(earlier, earlier)]).toEqual([
    true,
    true,
    true,
    true,
  ]);
  expect([yields({}), yields(later, later), yields({ mayBeLocked, decided: value(5) })]).toEqual([false, false, false]);
  expect(yields({ mayBeLocked }, {}, version(5, lockOrigin('a')))).toBe(false);
});
