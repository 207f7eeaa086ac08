import { running, type Seat, SimCluster } from '../cluster.js';
import { Callers } from '../jobs/callers.js';
import { recovered } from '../jobs/jobs.js';
import { between } from '../random.js';
import type { Scenario } from '../scenario.js';

const ROUNDS = 6;

export const missedSegments: Scenario = {
  name: 'missed-segments',
  summary:
    'one voter misses a segment, and the other is cut off before its commit; the head must wait for a second copy',
  isUnrestricted: true,
  play: async (world) => {
    const rng = world.fork('missed segments');
    const cluster = await running(new SimCluster(world), 3);
    await recovered(cluster);
    const callers = new Callers(world);
    const { voters = [] } = cluster.members[0]?.core.cluster.listChanger.list ?? {};
    const seats = voters.map(({ id }) => cluster.seats.find((seat) => seat.id === id));
    const [coordinator, ...others] = seats as [Seat, Seat, Seat];
    const cutOff = (away: Seat): void => {
      const sides = [[away], cluster.seats.filter((seat) => seat !== away)];
      world.network.heal();
      world.network.partition(sides.map((side) => side.map((seat) => cluster.machine(seat))));
    };
    const add = async (): Promise<void> => {
      const id = callers.newId();
      const task = { id, requestId: id, data: Buffer.from(id), ttlSeconds: 3600, delayMs: 0, maxAttempts: 1 };
      await callers.call({ kind: 'add', queue: 'jobs', ...task }, coordinator.node);
    };
    for (let round = 0; round < ROUNDS; round++) {
      cutOff(others[0]);
      await world.run(between(rng, 1000, 12_000));
      void add().then(() => {
        cutOff(others[1]);
        return add();
      });
      await world.run(8000);
      world.network.heal();
      await recovered(cluster);
      await world.run(5000);
    }
  },
};
