import { expect, test, vi } from 'vitest';
import { startMany, World } from './world/world.js';

test.each([0, 1, 3])('an idle node wakes no reconciler while %i of five nodes are dead', async (dead) => {
  const world = new World(7);
  const nodes = await startMany(world, 5);
  for (const node of nodes.splice(5 - dead)) world.kill(node);
  await world.run(60_000);
  const reconcile = vi.fn();
  for (const { core } of nodes) core.state.reconcilers.add(reconcile);
  await world.run(60_000);
  expect(reconcile).not.toHaveBeenCalled();
});

test('without a majority, unrelated changes cause no requests for the voter list', async () => {
  const world = new World(7);
  const [first, second, ...others] = await startMany(world, 5);
  for (const node of others) world.kill(node);
  await world.run(30_000);
  const asked = () => second.metrics.value('repram_replica_questions_total', { op: 'voters' });
  const before = asked();
  first.core.cluster.roster.become({});
  await world.run(5000);
  expect(asked()).toBe(before);
});
