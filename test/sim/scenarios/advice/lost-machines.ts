import { running, SimCluster } from '../cluster.js';
import { chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { withCheckUp } from './check-up.js';

/** Only the check-up, so that many seeds are cheap. */
export const lostMachines: Scenario = withCheckUp(
  {
    name: 'lost-machines',
    summary: '2 to 9 nodes lose any number of machines for good; the advice of status restores every call',
    isUnrestricted: true,
    play: async (world) => {
      const rng = world.fork('plan');
      const haveDisks = chance(rng, 0.5);
      const config = {
        isUnnamed: !haveDisks && chance(rng, 0.5),
        removeDeadAfterMs: pick(rng, [undefined, undefined, undefined, 10_000, 45_000]),
      };
      const cluster = new SimCluster(world, { haveDisks, config });
      await running(cluster, pick(rng, [2, 3, 3, 3, 4, 5, 5, 9]) ?? 3);
      cluster.addTransients(Number(chance(rng, 0.3)));
      await cluster.startAll();
      await world.run(10_000);
    },
  },
  1,
);
