import { checkReconciled } from '../../oracle/reconciled.js';
import { SimDisk, type SimNode } from '../../world/node.js';
import { reached } from '../cluster.js';
import type { Scenario } from '../scenario.js';

const WITHIN_MS = 60_000;

/** The target stops being a learner without any change of its state in the member tables. */
export const deadMigrationSource: Scenario = {
  name: 'dead-migration-source',
  summary: 'the source of a migration dies while the target copies; the target gets its vote at once',
  play: async (world) => {
    const a = world.startNode({ id: 'a', disk: new SimDisk() });
    const join = (id: string, config = {}): SimNode =>
      world.startNode({ id, disk: new SimDisk(), seeds: [a.address], config });
    join('b');
    const source = join('c');
    const voters = (): string => a.core.cluster.listChanger.report.running.toSorted().join();
    await reached(world, 'three nodes vote', () => voters() === 'a,b,c', WITHIN_MS);
    for (let at = 0; at < 40; at++) world.clients.put(a, `default/k${at}`, 3600, 100_000);
    await world.run(5000);

    const target = join('d', { repairBandwidth: 256 * 1024 });
    await reached(world, 'the target has joined', () => target.peers.length === 3, WITHIN_MS);
    target.process.input(() => void target.core.migrations.begin({ source: 'c', target: 'd' }));
    await reached(world, 'the target is a learner', () => target.core.state.now.isLearner, WITHIN_MS);
    world.kill(source);
    await reached(world, 'the migration ends', () => a.core.migrations.all()[0]?.state === 'done', WITHIN_MS);
    const atTheEnd = voters();
    await checkReconciled(world);
    if (atTheEnd !== 'a,b,d') world.violated('the target of a migration votes', `the running voters were ${atTheEnd}`);
    await world.run(0);
  },
};
