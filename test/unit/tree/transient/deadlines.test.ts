import { expect, test, vi } from 'vitest';
import { encodeReplicaAnswer } from '../../../../src/wire/replica-codec.js';
import { TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

const DELETION = { key: 'k', condition: {} };

test('the repeat of a late change has a deadline, and is unknown only after it', async () => {
  const bench = new TransientBench(['a']);
  const a = bench.at('a');
  const ended = vi.fn();
  const sentMs = bench.clock.nowMs();
  await bench.start();
  void bench.transient.change(DELETION).then(ended);
  const sender = { from: 'a', instance: a.instance, sentMs, clusterMs: sentMs };
  const body = encodeReplicaAnswer({ op: 'change', outcome: { kind: 'late' }, ...sender });
  a.say({ type: 'answer', id: a.got('ask').at(-1).id, status: 'ok', body });
  await settle();
  const changes = a.questions.filter(({ op }) => op === 'change');
  expect(changes.map(({ untilMs }) => untilMs - sentMs)).toEqual([1000, 10_000]);
  a.link.end();
  await bench.clock.run(10_000);
  expect(ended).not.toHaveBeenCalled();
  await bench.clock.run(10);
  expect(ended).toHaveBeenCalledWith({ kind: 'unknown' });
});

test.each([
  [4000, 2000],
  [30_000, 8500],
  [1_000_000, 10_000],
])('a change of %i bytes gets %i ms, and is unknown only after that', async (size, allowedMs) => {
  const bench = new TransientBench(['a']);
  const a = bench.at('a');
  const ended = vi.fn();
  const sentMs = bench.clock.nowMs();
  await bench.start();
  const value = { bytes: new Uint8Array(size), ttlSeconds: 60 };
  void bench.transient.change({ key: 'k', condition: { ifNoneMatch: '*' }, value }).then(ended);
  expect(a.questions.find(({ op }) => op === 'change').untilMs - sentMs).toBe(allowedMs);
  a.link.end();
  await bench.clock.run(allowedMs);
  expect(ended).not.toHaveBeenCalled();
  await bench.clock.run(10);
  expect(ended).toHaveBeenCalledWith({ kind: 'unknown' });
});
