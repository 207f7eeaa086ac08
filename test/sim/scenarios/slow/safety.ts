import { Contention } from '../contention.js';
import { lock } from '../programs/claims.js';
import { counter } from '../programs/counters.js';
import type { Program } from '../programs/program.js';
import { conclude, finish } from '../programs/programs.js';
import type { Subject } from '../programs/subject.js';
import { queue } from '../programs/tasks.js';
import { plainValue } from '../programs/values.js';
import { pick } from '../random.js';
import { Workload } from '../workload.js';
import { PROGRAM_KEYS, type Stage } from './stage.js';

/**
 * Makes calls through all nodes during `act`, including the slow node. They aren't timed, but the oracle and the
 * sequential model check their results. `act` must end its faults.
 */
export async function withSafetyChecks({ world, cluster, programs }: Stage, act: () => Promise<void>): Promise<void> {
  const loads = [
    new Workload(world, { perSecond: 2, hosts: () => cluster.nodes }),
    new Contention(world, { nodes: () => cluster.nodes, clients: 1, keys: 1 }),
  ];
  const subjects = [queue('checked'), ...[plainValue, lock, counter].map((kind) => kind(PROGRAM_KEYS + kind.name))];
  let isOver = false;
  const use = async (program: Program): Promise<void> => {
    while (!isOver) {
      const { read, changes } = pick(program.rng, subjects) as Subject;
      await pick(program.rng, [read, ...changes])?.(program);
      await program.pause(600 * programs.length);
    }
  };
  for (const load of loads) load.start();
  const work = Promise.all(programs.map(use));
  await act();
  isOver = true;
  for (const load of loads) load.stop();
  await finish(world, work);
  await conclude(cluster, programs[0] as Program, subjects);
}
