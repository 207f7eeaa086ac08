import { expect, test } from 'vitest';
import { lockOrigin } from '../../../../src/basics/version.js';
import { PlainWrites } from '../../../../src/cluster/calls/plain-writes.js';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { OVERTAKEN } from '../../../../src/wire/loss-warnings.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function start() {
  const clock = new ClusterClock(new VirtualClock());
  const ports = { clock, log: new RecordingLog(), metrics: new ReadableMetrics(), budgets: FULL_BUDGETS };
  const version = { ms: clock.clusterMs(), logical: 0, origin: 'child' };
  const entry = { key: 'k', version, createdMs: clock.nowMs() };
  const parts = {
    formation: { arrival: () => undefined },
    adopter: { mayBeLocked: () => false, rightToVote: { lacksFences: false } },
  };
  const write = (node, isForced = false) => {
    const writes = new PlainWrites(ports, { writeTimeoutMs: 5000 }, parts, { storesLock: () => false, ...node });
    const value = { key: 'k', bytes: Uint8Array.of(1), ttlSeconds: 60, isForced };
    return new Promise((resolve) => writes.begin(value, resolve));
  };
  return { version, entry, write };
}

/** Writes through a parent that refuses every unforced write. A new lock overtakes the first write that it takes. */
async function writeUnderOutdatedLock(isForced: boolean) {
  const { version, entry, write } = start();
  const attempts = [];
  const backend = {
    hasCapacity: () => true,
    lineage: async () => [{ ...version, logical: 1, origin: lockOrigin('voter') }],
    write(value, done) {
      const isFirst = !attempts.includes('forced');
      attempts.push(value.isForced ? 'forced' : 'plain');
      if (value.isForced) done('quorum', entry, isFirst ? OVERTAKEN : undefined);
      else done('locked', undefined);
    },
  };
  const writeIf = async (_key, _bytes, _ttl, condition) => {
    attempts.push(condition.isForced ? 'forced vote' : 'vote');
    return { kind: 'written', entry };
  };
  return { outcome: await write({ backend, writeIf }, isForced), attempts };
}

test('the voters decide a write that the parent has refused', async () => {
  expect(await writeUnderOutdatedLock(false)).toEqual({ outcome: 'quorum', attempts: ['plain', 'vote'] });
});

test("a client's forced write is put to a vote if a lock overtook it", async () => {
  expect(await writeUnderOutdatedLock(true)).toEqual({ outcome: 'quorum', attempts: ['forced', 'forced vote'] });
});

test.each([
  ['a lock overtakes it', ['lock'], [], 'locked'],
  ['a lock overtakes it, and is renewed', ['lock', 'lock'], [], 'locked'],
  ['an update overtakes it, and a lock follows', ['update', 'lock'], [], 'unknown'],
  ['an update overtakes it, and its repeat is late', ['update'], ['late'], 'unknown'],
  ['an update overtakes it, and its repeat meets a lock', ['update'], ['locked'], 'unknown'],
  ['an update overtakes it, and its repeat has a quorum', ['update'], ['quorum'], 'quorum'],
])('a stored write is refused only if no current read can have seen it: %s', async (_, decisions, repeats, outcome) => {
  const { version, entry, write } = start();
  const originOf = (decision) => (decision === 'lock' ? lockOrigin('voter') : 'voter');
  const lineage = decisions.map((decision, at) => ({ ...version, logical: at + 1, origin: originOf(decision) }));
  const answers = [['quorum', entry, OVERTAKEN], ...repeats.map((end) => [end, end === 'quorum' ? entry : undefined])];
  const backend = {
    hasCapacity: () => true,
    lineage: async () => lineage.toReversed(),
    write: (_value, done) => done(...answers.shift()),
  };
  expect([await write({ backend }), answers]).toEqual([outcome, []]);
});
