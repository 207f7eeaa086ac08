import { expect, test } from 'vitest';
import { running, type Seat, SimCluster } from './scenarios/cluster.js';
import { Program } from './scenarios/programs/program.js';
import { finish } from './scenarios/programs/programs.js';
import { World } from './world/world.js';

test('no put throws while a lone node is migrated, although the cutover confirms none', async () => {
  const world = new World(1);
  const cluster = await running(new SimCluster(world, { haveDisks: true }), 2);
  await world.run(5000);
  const [source, target] = cluster.seats as [Seat, Seat];
  const client = new Program(cluster, 'program').connect([target]);
  const failures: string[] = [];
  const write = async (): Promise<void> => {
    while (!source.node?.process.hasEnded) {
      await client.put('k', 'v').catch(({ name }: Error) => failures.push(name));
      await world.clock.sleep(500);
    }
  };
  void target.node?.core.migrations.begin({ source: source.id, target: target.id });
  await finish(world, write());
  expect(failures).toEqual([]);
});
