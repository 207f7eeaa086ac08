import { expect, test } from 'vitest';
import { TransientBench } from '../../../support/transient-bench.js';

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
