import { MAX_TASK_BYTES } from '../../../../src/jobs/calls.js';
import type { Rng } from '../../../../src/ports/ports.js';
import type { World } from '../../world/world.js';
import { reached, running, type Seat, SimCluster } from '../cluster.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Callers } from './callers.js';
import { Counting } from './counting.js';
import { Endings } from './endings.js';
import { outage } from './outage.js';
import { Working } from './working.js';

export const ALL_DONE = 'counters work, and every confirmed task is done or set aside';

const RECOVERY_MS = 90_000;
const CROWDED_BYTES = 600_000;
/** After this long, the workers have made room for the task that probes the end of an outage. */
const DRAINING_MS = 10_000;

/** One worker for each. The longest lease outlasts a restart. */
const LEASES_SECONDS = [3, 3, 3, 3, 3, 15];

type Fault = (cluster: SimCluster, victim: Seat, rng: Rng) => Promise<void>;

/** Waits until every voter runs and has learned, so that another node may fail. */
export function recovered({ world, members }: SimCluster): Promise<number> {
  const isWhole = (): boolean =>
    members.every(({ isReady, hasLearned, core }) => {
      const { voters = [] } = core.cluster.listChanger.list ?? {};
      const running = voters.filter(({ instance }) => members.some(({ self }) => self.instance === instance));
      return isReady && hasLearned && running.length === Math.min(7, members.length);
    });
  return reached(world, 'the voters recover', isWhole, RECOVERY_MS);
}

const FAULTS: readonly Fault[] = [
  async (cluster, victim, rng) => {
    if (victim.node) cluster.world[chance(rng, 0.5) ? 'kill' : 'cutPower'](victim.node);
    await cluster.world.run(between(rng, 100, 8000));
    cluster.machine(victim).hasPower = true;
    cluster.start(victim);
  },
  async (cluster) => {
    for (const seat of cluster.seats) {
      await cluster.leave(seat);
      cluster.start(seat);
      await recovered(cluster);
    }
  },
  async (cluster, victim, rng) => {
    const { world, seats } = cluster;
    const away = seats.filter((seat) => seat === victim || chance(rng, 0.25));
    const sides = [away, seats.filter((seat) => !away.includes(seat))];
    world.network.partition(sides.map((side) => side.map((seat) => cluster.machine(seat))));
    await world.run(between(rng, 500, 15_000));
    world.network.heal();
  },
  async (cluster, victim, rng) => {
    const link = [cluster.machine(pick(rng, cluster.seats) ?? victim), cluster.machine(victim)] as const;
    cluster.world.network.setLink(...link, { path: 'silent' });
    await cluster.world.run(10_000);
    cluster.world.network.setLink(...link, undefined);
  },
  async ({ world }, { node }, rng) => {
    const ms = between(rng, 300, 9000);
    if (node) world.stall(node, ms);
    await world.run(ms);
  },
  async ({ world }) => {
    world.network.setBase({ loss: 0.05, delay: { kind: 'uniform', minMs: 1, maxMs: 80 }, duplication: 0.3 });
    await world.run(8000);
    world.network.setBase({});
  },
  async (cluster, victim, rng) => {
    // A node takes its time from the wall clock when it starts, and the cluster time then jumps.
    if (victim.node) cluster.world.jumpClock(victim.node, between(rng, 1000, 30_000));
    await cluster.leave(victim);
    cluster.start(victim);
  },
];

export const jobs: Scenario = {
  name: 'jobs',
  summary: 'counters and a queue on 3 to 9 nodes and a transient, with crashes, partitions, restarts and dying workers',
  isUnrestricted: true,
  play: (world) => play(world, false),
};

export const crowdedJobs: Scenario = {
  name: 'crowded-jobs',
  summary: 'like jobs, but lists of large tasks keep the nodes full, so that they must clean their log to work',
  isUnrestricted: true,
  play: (world) => play(world, true),
};

async function play(world: World, isCrowded: boolean): Promise<void> {
  const rng = world.fork('jobs');
  const options = { haveDisks: chance(rng, 0.7), config: isCrowded ? { maxStorageBytes: CROWDED_BYTES } : {} };
  const cluster = await running(
    new SimCluster(world, options),
    pick(rng, isCrowded ? [3, 3, 5] : [3, 4, 5, 5, 9]) ?? 5,
  );
  cluster.addTransients(1);
  await cluster.startAll();
  await recovered(cluster);
  const callers = new Callers(world);
  const counters = [new Counting(callers, 'counter/open'), new Counting(callers, 'counter/limited', 200)] as const;
  const working = new Working(callers);
  for (const counter of [...counters, ...counters, ...counters]) void counter.run();
  for (let count = 0; count < 2; count++) void working.produce();
  for (const seconds of LEASES_SECONDS) void working.work(seconds);
  const endings = new Endings(callers);
  // Each of its tasks has a queue of its own, and together they would fill a small node for good.
  if (isCrowded) void working.crowd();
  else void endings.run();
  await strike(cluster, rng, (load) => (isCrowded ? undefined : rush(callers, counters, working, load)));
  working.isCrowding = false;
  const outages = world.fork('outage');
  if (chance(outages, 0.5)) {
    await world.run(between(outages, 500, 3000) + (isCrowded ? DRAINING_MS : 0));
    callers.outage.fromMs = world.elapsedMs;
    await outage(cluster, callers, counters[0], outages);
    callers.outage.untilMs = world.elapsedMs;
    await world.run(5000);
  }
  working.isAdding = false;
  endings.isRunning = false;
  for (const counter of counters) counter.isRunning = false;
  await world.run(10_000);
  let isOver = false;
  void finish(callers, counters, working).then(() => {
    isOver = true;
  });
  await reached(world, ALL_DONE, () => isOver, RECOVERY_MS);
  working.checkLeases();
  await world.run(0);
}

/** Causes four faults, one after the other. Some start during a rush of calls. */
async function strike(cluster: SimCluster, rng: Rng, rush: (load: Rng) => Promise<void> | undefined): Promise<void> {
  const { world } = cluster;
  const load = world.fork('load');
  for (let faults = 0; faults < 4; faults++) {
    await world.run(between(rng, 500, 3000));
    const first = cluster.members[0]?.core.cluster.listChanger.list?.voters[0];
    const victim = chance(rng, 0.6) ? cluster.seats.find(({ id }) => id === first?.id) : pick(rng, cluster.seats);
    if (chance(load, 0.12)) await rush(load);
    if (victim) await pick(rng, FAULTS)?.(cluster, victim, rng);
    await recovered(cluster);
  }
}

/** Sends one node more calls than it starts at once. Returns while some may still be running. */
async function rush(callers: Callers, counters: readonly Counting[], working: Working, rng: Rng): Promise<void> {
  const node = callers.anyNode();
  const [tasks, bytes] = chance(rng, 0.5) ? [140, 0] : [10, MAX_TASK_BYTES];
  callers.world.note('fault', `rush of increments and ${tasks} tasks`, node?.id);
  for (let count = 0; count < tasks; count++) void working.add(bytes, node);
  for (let count = 0; count < 100; count++)
    callers.world.after(between(rng, 0, 20), () => void pick(rng, counters)?.increment(count % 2 ? node : undefined));
  await callers.world.run(between(rng, 0, 30));
}

async function finish(callers: Callers, counters: readonly Counting[], working: Working): Promise<void> {
  for (const counter of counters) while (!(await counter.increment())) await callers.pause(500, 1000);
  await working.restore();
  while (!(await working.isFinished())) await callers.pause(500, 1000);
}
