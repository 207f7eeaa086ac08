import { expect, onTestFinished, test } from 'vitest';
import { MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { ConditionalWriter } from '../../../src/consensus/conditional-writer.js';
import { Decider } from '../../../src/consensus/deciding/decider.js';
import { Polls } from '../../../src/consensus/deciding/polls.js';
import { Registers } from '../../../src/consensus/memory/registers.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import { LEAST_BUDGETS } from '../../../src/runtime/memory-plan.js';
import { decodeCbor, encodeCbor } from '../../../src/wire/cbor.js';
import { measuredPeers } from '../../support/measured-peers.js';
import { ReadableMetrics, SeededRng } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const LARGEST = new Uint8Array(MAX_VALUE_BYTES);
const VERSION = { ms: 1, logical: 0, origin: 'a' };

/** A small voter that has no voter list, so it answers every admitted write with `undecided`. */
function smallVoter() {
  const time = new VirtualClock();
  const stored = new Map();
  const store = {
    capacity: Number.POSITIVE_INFINITY,
    lastVersion: (key) => stored.get(key),
    countBeside() {},
    get: () => undefined,
    hasRoomFor: () => true,
    growthFor: (_, bytes) => bytes,
  };
  const clock = new ClusterClock(time);
  const ports = { clock, metrics: new ReadableMetrics(), rng: new SeededRng(1), store, budgets: LEAST_BUDGETS };
  const registers = new Registers(ports);
  onTestFinished(() => registers.table.stop());
  const conditional = new ConditionalWriter(
    ports,
    {},
    { adopter: {}, changer: {}, unshared: registers.table.unshared },
  );
  const calls = new Calls(ports, { ttl: { maxSeconds: 60 } }, { conditional }, conditional);
  const untilMs = clock.nowMs() + 60_000;
  const decided = { version: VERSION, former: [], ttlSeconds: 60, expiresAtMs: untilMs, untilMs, bytes: LARGEST };
  const accept = (key) => registers.take({ kind: 'accept', key, ballot: VERSION, decided });
  const write = async (bytes) => (await calls.writeIf('k', bytes, 60, {})).kind;
  return { time, ports, stored, registers, calls, accept, write };
}

test('a large message is encoded into a buffer of about its own size, which is not reused', () => {
  const first = encodeCbor({ steps: LARGEST, op: 'vote' });
  const second = encodeCbor({ steps: new Uint8Array(100_000).fill(1) });
  encodeCbor({ op: 'look' });
  // The slack shows that this is the buffer that the library wrote into, not a copy of a larger one.
  expect(first.buffer.byteLength - first.byteLength).toSatisfy((slack) => slack > 0 && slack < 8192);
  const bounds = { maxBytes: 2 * MAX_VALUE_BYTES, maxValues: 8 };
  expect(Buffer.compare(decodeCbor(first, bounds).steps, LARGEST)).toBe(0);
  expect(decodeCbor(second, bounds).steps.every((byte) => byte === 1)).toBe(true);
});

test('a voter drops the large values that reached its store when it accepts the next one', () => {
  const { stored, registers, accept } = smallVoter();
  accept('stored');
  accept('waiting');
  stored.set('stored', VERSION);
  accept('next');
  const [first, second] = registers.table.page().records.map(({ decided }) => decided.bytes?.byteLength);
  expect([first, second]).toEqual([undefined, MAX_VALUE_BYTES]);
});

test('accepted values that have not reached the store hold off large writes, but not small ones', async () => {
  const { stored, accept, write } = smallVoter();
  accept('a');
  accept('b');
  expect([await write(LARGEST), await write(new Uint8Array(1))]).toEqual(['overloaded', 'undecided']);
  stored.set('a', VERSION);
  expect(await write(LARGEST)).toBe('undecided');
});

test('a failed allocation does not use up the budget', async () => {
  const { calls, write } = smallVoter();
  calls.backend = { decide: () => Promise.reject(new RangeError('Array buffer allocation failed')) };
  await expect(write(LARGEST)).rejects.toThrow(RangeError);
  calls.backend = { decide: async () => ({ kind: 'unknown' }) };
  expect(await write(LARGEST)).toBe('unknown');
});

test('a small vote does not wait for a large value that is on its way to the voter', async () => {
  const { time, ports } = smallVoter();
  const list = { era: 1, number: 1, voters: [{ id: 'b', instance: 'b' }] };
  const ask = async (_voter, { steps }) =>
    steps[0].kind === 'accept' ? new Promise(() => undefined) : { results: [{ kind: 'told' }] };
  const polls = new Polls(ports.clock, measuredPeers(ports.clock, 'a', list), { list, mayUseList: true, ask });
  void polls.ask({ kind: 'accept', key: 'large', ballot: VERSION, decided: { bytes: LARGEST } });
  await time.run(10);
  const outcomes = [];
  void polls.ask({ kind: 'look', key: 'lock', ballot: VERSION }).then(({ kind }) => outcomes.push(kind));
  await time.run(10);
  expect(outcomes).toEqual(['majority']);
});

test('a proposer sends a large value only a few times a second', async () => {
  const { time, ports } = smallVoter();
  let accepts = 0;
  const ask = async ({ kind }) => {
    if (kind !== 'accept') return { kind: 'majority', told: [{ kind: 'told' }] };
    accepts++;
    return { kind: 'silent' };
  };
  const decider = new Decider(
    { ...ports, registers: { look: () => ({}) } },
    { id: 'a', instance: 'a' },
    { roundTripMs: 0, ask },
    5000,
    () => undefined,
  );
  void decider.decide('k', { plan: () => ({ bytes: LARGEST, ttlSeconds: 60 }) });
  await time.run(1000);
  expect(accepts).toBeOneOf([3, 4]);
});
