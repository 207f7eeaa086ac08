// Only for 0.10.0.
import { expect, test } from 'vitest';
import { keyOfTask } from '../../src/jobs/older/older-format.js';
import { storeOlderTask } from './scenarios/jobs/upgrade.js';
import { cluster, newId, queue, taking } from './world/job-cluster.js';

test('a finished task stays finished if its key of 0.10.0 outlasts a long outage', async () => {
  const { site, world, nodes, run, take } = await cluster(3);
  const id = newId();
  const hasKey = ({ core }) => core.store.get(keyOfTask(queue, id)) !== undefined;
  storeOlderTask(nodes, id);
  const { leaseId } = await take();
  expect(await run({ kind: 'done', queue, id, leaseId })).toMatchObject({ kind: 'ok' });

  world.network.partition(nodes.map(({ machine }) => [machine]));
  await site.run(70);
  expect(nodes.every(hasKey)).toBe(true);
  site.heal();

  expect(await world.runUntil(() => !nodes.some(hasKey), 120_000)).toBe(true);
  expect(await run(taking())).toMatchObject({ kind: 'empty' });
});
