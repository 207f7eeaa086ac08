import { expect, test } from 'vitest';
import { ClusterClock } from '../../../../src/gossip/cluster-clock.js';
import { Decider } from '../../../../src/gossip/voting/decider.js';
import { MAX_REGISTERS, Registers } from '../../../../src/gossip/voting/registers.js';
import { ReadableMetrics, SeededRng } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test("a new key is rejected immediately if the voters' registers are full", async () => {
  const store = { capacity: 100, lastVersion: () => undefined };
  const ports = {
    clock: new ClusterClock(new VirtualClock()),
    metrics: new ReadableMetrics(),
    rng: new SeededRng(1),
    store,
  };
  const registers = new Registers(ports);
  const steps = [];
  const ask = async (step) => {
    steps.push(step.kind);
    const result = registers.take(step);
    return result.kind === 'full' ? result : { kind: 'majority', told: [result] };
  };
  const decider = new Decider(ports, { id: 'a', instance: 'a' }, { ask }, 5000, () => undefined);
  const create = (key) => decider.decide(key, { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds: 1 }) });
  const ballot = { ms: 1, logical: 0, origin: 'a' };
  for (let i = 0; i < MAX_REGISTERS; i++) registers.take({ kind: 'prepare', key: `${i}`, ballot });
  expect([await create('one more'), steps]).toEqual([{ kind: 'full' }, ['prepare']]);
  expect(await create('7')).toMatchObject({ kind: 'changed' });
  registers.stop();
});

test('a proposer prepares again if the voter list changes before the accept phase', async () => {
  const steps = [];
  const polls = {
    list: { number: 1 },
    async ask({ kind }) {
      steps.push(`${kind} under ${this.list.number}`);
      if (steps.length === 1) this.list = { number: 2 };
      return { kind: 'majority', told: [] };
    },
  };
  const ports = { clock: new ClusterClock(new VirtualClock()), rng: new SeededRng(1) };
  const decider = new Decider(ports, { id: 'a', instance: 'a' }, polls, 5000, () => undefined);
  await decider.decide('k', { plan: () => ({ bytes: new Uint8Array(1), ttlSeconds: 1 }) });
  expect(steps).toEqual(['prepare under 1', 'prepare under 2', 'accept under 2']);
});

const ballot = (ms, origin = 'a') => ({ ms, logical: 0, origin });

/** Creates a voter's registers. `stored` holds the version of each key in its store. */
function voter() {
  const time = new VirtualClock();
  const clock = new ClusterClock(time);
  const [stored, unshared] = [new Map(), []];
  const store = { capacity: 100, lastVersion: (key) => stored.get(key) };
  const registers = new Registers({ clock, metrics: new ReadableMetrics(), store });
  registers.onUnshared = (key) => void unshared.push(key);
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

test('another proposer must wait 25 ms after a prepare, unless the accept arrives first', () => {
  const { time, prepare, accept } = voter();
  prepare('slow', ballot(1));
  prepare('quick', ballot(1));
  accept('quick', ballot(1));
  time.advance(24);
  expect([prepare('slow', ballot(2, 'b')).kind, prepare('quick', ballot(2, 'b')).kind]).toEqual(['refused', 'told']);
  time.advance(1);
  expect(prepare('slow', ballot(2, 'b')).kind).toBe('told');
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

test('a key is forgotten a minute after it expires, but its promise still holds', () => {
  const { time, stored, accept, look, prepare } = voter();
  accept('k', ballot(5));
  stored.set('k', ballot(5));
  time.advance(119_000);
  expect(look('k').accepted).toEqual(ballot(5));
  time.advance(31_000);
  stored.clear();
  expect([look('k'), prepare('k', ballot(4))]).toEqual([{ kind: 'told' }, { kind: 'refused', promised: ballot(5) }]);
});

test('pages include every accepted key, and repeat a key that changed in between', () => {
  const { registers, accept, prepare } = voter();
  prepare('only promised', ballot(1));
  for (let i = 0; i < 2049; i++) accept(`${i}`, ballot(1));
  const first = registers.page();
  accept('0', ballot(2));
  const second = registers.page(first.next);
  expect([first.records.length, first.isLast]).toEqual([2048, false]);
  expect([second.records.map(({ key }) => key), second.isLast]).toEqual([['2048', '0'], true]);
});

test("a new voter keeps the highest ballot for each key, and the other voter's minimum ballot", () => {
  const { registers, look, prepare } = voter();
  for (const ms of [2, 3, 1]) registers.learn([{ key: 'k', accepted: ballot(ms) }], ballot(ms));
  expect(look('k').accepted).toEqual(ballot(3));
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
