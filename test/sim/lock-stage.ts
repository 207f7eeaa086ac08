import { running, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { Program } from './scenarios/programs/program.js';
import { finish } from './scenarios/programs/programs.js';
import { World } from './world/world.js';

export const REFUSED = 'key_is_lock';
const takes = (ms: number) => ({ delay: { kind: 'uniform', minMs: ms, maxMs: ms } }) as const;
export const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'written',
    (error) => error.code,
  );

/** Starts members and one attached node. Each client knows one node, and the last client has the attached one. */
export async function start(size: number, config = {}, haveDisks = false, seed = 1) {
  const world = new World(seed);
  const cluster = new SimCluster(world, { haveDisks });
  cluster.add(size - 1);
  cluster.add(1, 'default', config);
  await running(cluster, 0);
  await recovered(cluster);
  const [child] = cluster.addTransients(1, 'default', {}, [cluster.seats[0].address]);
  cluster.start(child);
  await world.run(10_000);
  world.network.setBase(takes(0.2));
  const program = new Program(cluster, 'program');
  program.wall.offsetMs = 0;
  const clients = cluster.seats.map((seat) => program.connect([seat], true));
  await finish(world, Promise.all(clients.map((client) => client.put('first', 'x'))));
  const slow = (from: number, to: number, ms: number) =>
    world.network.setLink(cluster.machine(cluster.seats[from]), cluster.machine(cluster.seats[to]), takes(ms));
  async function run<T>(work: () => Promise<T>): Promise<T> {
    const result = work();
    await finish(world, result);
    return result;
  }
  const cutOff = (at: number) => {
    const machines = cluster.seats.map((seat) => cluster.machine(seat));
    world.network.partition([machines.toSpliced(at, 1), [machines[at]]]);
  };
  return { world, cluster, program, clients, slow, cutOff, run };
}
