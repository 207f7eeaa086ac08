import { expect, test } from 'vitest';
import { running, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { finish } from './scenarios/programs/programs.js';
import { Stage } from './scenarios/slow/stage.js';
import { runInBursts } from './world/slowness.js';
import { World } from './world/world.js';

async function stageOf(seed: number): Promise<Stage> {
  const world = new World(seed);
  const cluster = await running(new SimCluster(world, { haveDisks: true }), 3);
  await recovered(cluster);
  await world.run(5000);
  return new Stage(cluster);
}

test('one long pause is not a stall', async () => {
  const { world, slowNode } = await stageOf(1);
  world.stall(slowNode, 8000);
  const isReported = () => slowNode.core.cluster.lag.isStalling || slowNode.self.majorityMs !== undefined;
  expect(await world.runUntil(isReported, 30_000)).toBe(false);
});

test('a client with several URLs leaves a stalling node, and the node recovers', async () => {
  const { world, cluster, slowNode, victim, programs } = await stageOf(1);
  const client = programs[0].connect([victim, ...cluster.seats.filter((seat) => seat !== victim)]);
  const writerOf = async (key: string) => {
    await finish(world, client.put(key, 'x'));
    await world.run(1000);
    return slowNode.core.store.lastVersion(key).origin;
  };
  // A client that starts during the stall would avoid the node from its first call.
  await writerOf('first');
  const stop = runInBursts(world, slowNode, 50, () => 350);
  expect(await writerOf('early')).toBe(victim.id);
  await world.run(12_000);
  await writerOf('told');
  expect(await writerOf('late')).not.toBe(victim.id);
  stop();
  await world.run(20_000);
  expect([slowNode.core.tree.sendsClientsAway, slowNode.self.stalls]).toEqual([false, undefined]);
});

test.each([1, 2, 3])('nodes that are all short of CPU settle on one coordinator (seed %i)', async (seed) => {
  const { world, cluster, rng, slowNode } = await stageOf(seed);
  for (const node of cluster.nodes) runInBursts(world, node, 30, () => 120 * rng.next());
  await world.run(30_000);
  const { latency, voterTable } = slowNode.core.cluster;
  const coordinator = () => voterTable.nodesOf(voterTable.list.voters).find((node) => !latency.isSlow(node));
  const first = coordinator();
  expect(await world.runUntil(() => coordinator() !== first, 300_000)).toBe(false);
});
