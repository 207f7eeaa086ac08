import { expect, test } from 'vitest';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { candidate, TransientBench } from '../../../support/transient-bench.js';

test("a child follows the weakness in its parent's views", async () => {
  const bench = new TransientBench();
  const parent = bench.at('a');
  await bench.start();
  const view = { type: 'view', replicas: 3, members: [], maxTtlSeconds: 600 } as const;
  expect(bench.transient.weakness).toBeUndefined();
  parent.say({ ...view, weakness: 'upstream' });
  expect(bench.transient.weakness).toBe('upstream');
  parent.say(view);
  expect(bench.transient.weakness).toBeUndefined();
});

test('beside a parent of 0.9.0, the upstream members in the welcome count while they are listed', async () => {
  const bench = new TransientBench();
  const parent = bench.at('a', { protocol: PREVIOUS_PROTOCOL, members: [candidate('go')] });
  await bench.start();
  expect(bench.transient.weakness).toBe('upstream');
  parent.view(1, []);
  expect(bench.transient.weakness).toBeUndefined();
});
