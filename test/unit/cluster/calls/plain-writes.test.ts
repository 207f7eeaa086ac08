import { expect, test } from 'vitest';
import { lockOrigin } from '../../../../src/basics/version.js';
import { PlainWrites } from '../../../../src/cluster/calls/plain-writes.js';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { OVERTAKEN } from '../../../../src/wire/loss-warnings.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Writes through a parent that refuses every unforced write. A new lock overtakes the first write that it takes. */
async function writeUnderOutdatedLock(isForced: boolean) {
  const clock = new ClusterClock(new VirtualClock());
  const ports = { clock, log: new RecordingLog(), metrics: new ReadableMetrics(), budgets: FULL_BUDGETS };
  const version = { ms: clock.clusterMs(), logical: 0, origin: 'child' };
  const entry = { key: 'k', version, createdMs: clock.nowMs() };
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
  const parts = {
    formation: { arrival: () => undefined },
    adopter: { mayBeLocked: () => false, rightToVote: { lacksFences: false } },
  };
  const writes = new PlainWrites(ports, { writeTimeoutMs: 5000 }, parts, { backend, storesLock: () => false, writeIf });
  const value = { key: 'k', bytes: Uint8Array.of(1), ttlSeconds: 60, isForced };
  return { outcome: await new Promise((resolve) => writes.begin(value, resolve)), attempts };
}

test('the voters decide a write that the parent has refused', async () => {
  expect(await writeUnderOutdatedLock(false)).toEqual({ outcome: 'quorum', attempts: ['plain', 'vote'] });
});

test("a client's forced write is put to a vote if a lock overtook it", async () => {
  expect(await writeUnderOutdatedLock(true)).toEqual({ outcome: 'quorum', attempts: ['forced', 'forced vote'] });
});
