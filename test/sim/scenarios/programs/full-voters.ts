import { running, SimCluster } from '../cluster.js';
import { recovered } from '../jobs/jobs.js';
import type { Scenario } from '../scenario.js';
import { counter } from './counters.js';
import { Program } from './program.js';
import { finish } from './programs.js';
import { TTL_S } from './subject.js';

const SMALL = { maxStorageBytes: 30_000 };
/** Long enough for the voters to forget the counter's register. */
const IDLE_MS = 16_000;

export const fullVoters: Scenario = {
  name: 'full-voters',
  summary: 'two large nodes stop, and leave two full voters as a majority; then the third large node crashes',
  isUnrestricted: true,
  async play(world) {
    world.resetObservers();
    const cluster = new SimCluster(world, { haveDisks: true });
    const large = cluster.add(3);
    const small = cluster.add(2, 'default', SMALL);
    await running(cluster, 0);
    await recovered(cluster);
    const program = new Program(cluster, 'p1');
    const seen = counter('seen');
    const missed = counter('missed');
    program.client = program.connect(large);
    const fill = async (): Promise<void> => {
      for (const size of [2000, 100, 1])
        for (let at = 0; at < 25; at++)
          await program.client.put(`filler/${size}/${at}`, 'x'.repeat(size), { ttl: TTL_S });
    };
    await finish(world, fill());
    // A full voter keeps its record of a decision, so the small nodes must not hear of one counter.
    world.network.partition([large, small].map((side) => side.map((seat) => cluster.machine(seat))));
    await world.run(IDLE_MS);
    for (const change of missed.changes) await finish(world, change(program));
    await world.run(IDLE_MS);
    world.network.heal();
    await world.run(2 * IDLE_MS);
    await recovered(cluster);
    for (const change of seen.changes) await finish(world, change(program));
    await world.run(IDLE_MS);
    for (const seat of large.slice(0, 2)) await cluster.leave(seat);
    await world.run(3000);
    const readOnSmall = async (): Promise<void> => {
      for (const seat of small) {
        program.client = program.connect([seat]);
        for (const { read } of [seen, missed]) await finish(world, read(program));
      }
    };
    await readOnSmall();
    // Reads prefer the last large voter. Without it, they may fail, but must not miss a counter.
    for (const { node } of large.slice(2)) if (node) world.kill(node);
    await readOnSmall();
    for (const { histories, invariant } of [seen, missed])
      for (const history of histories) history.check(world, invariant);
  },
};
