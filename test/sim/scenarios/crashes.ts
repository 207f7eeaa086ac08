import { reached, running, type Seat, SimCluster } from './cluster.js';
import { between } from './random.js';
import type { Scenario } from './scenario.js';
import { expectStatus, Workload } from './workload.js';

/**
 * Time allowed to detect a crash. The first probe is sent as soon as the connections close, and two more follow, one
 * period apart.
 */
const CRASH_DETECTED_MS = 4000;

const ALL_TOGETHER_MS = 15_000;

/** A restarted node must get back its old values and receive the writes it missed. */
export const crashOfEach: Scenario = {
  name: 'crash-of-each',
  summary: '10 nodes are killed and restarted in turn; all detect each crash within 4 s; replicas are equal at rest',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 10);
    const workload = new Workload(world, { perSecond: 10, hosts: () => cluster.nodes });
    workload.start();
    for (const seat of cluster.seats) {
      await crashAndReturn(cluster, seat);
    }
    workload.stop();
    await oracle.atRest({ replicas: 'complete' });
  },
};

async function crashAndReturn(cluster: SimCluster, seat: Seat): Promise<void> {
  const { world } = cluster;
  if (seat.node !== undefined) world.kill(seat.node);
  const isOutOfAllLists = (): boolean => cluster.nodes.every(({ peers }) => !peers.includes(seat.id));
  await reached(world, 'all nodes detect a crash', isOutOfAllLists, CRASH_DETECTED_MS);
  cluster.start(seat);
  await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
}

/**
 * Each restart wipes a node's memory. Acknowledged writes must still survive, because peers refill each restarted node.
 */
export const rollingRestart: Scenario = {
  name: 'rolling-restart',
  summary: '5 nodes restart gracefully one by one under load; the only error clients see is 503 from the stopping node',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 5);
    const stopping = new Set<string>();
    world.observe({
      wrote: ({ host, status, id }) => {
        if (status === 201 || status === 202 || (status === 503 && stopping.has(host.id))) return;
        world.violated('a rolling restart goes unnoticed', `write ${id} at ${host.id} returned ${status}`);
      },
    });
    const workload = new Workload(world, { perSecond: 20, hosts: () => cluster.nodes });
    workload.start();
    for (const seat of cluster.seats) {
      await world.run(3000);
      stopping.add(seat.id);
      await cluster.leave(seat);
      for (const { host, status, id } of world.clients.writes.values()) {
        const isUnanswered = host === seat.node && status === undefined;
        if (isUnanswered)
          world.violated('a stopping node answers its pending writes first', `write ${id} at ${host.id}`);
      }
      stopping.delete(seat.id);
      cluster.start(seat);
      await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    }
    workload.stop();
    await oracle.atRest({ replicas: 'complete' });
  },
};

/** Three nodes restart with empty stores. */
export const majorityCrash: Scenario = {
  name: 'majority-crash',
  summary: '3 of 5 replicas crash; writes return 202 until they are back, then 201; replicas are equal at rest',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { config: { replication: 5 } }), 5);
    const survivors = cluster.seats.slice(0, 2);
    const victims = cluster.seats.slice(2);
    await expectStatus(world, cluster.seats, 201, 'before the crash');
    for (const { node } of victims) if (node !== undefined) world.kill(node);
    await expectStatus(world, survivors, 202, 'right after the crash');
    await world.run(30_000);
    await expectStatus(world, survivors, 202, 'after the evictions');
    for (const seat of victims) cluster.start(seat);
    await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    await expectStatus(world, cluster.seats, 201, 'after the restart');
    await oracle.atRest();
  },
};

/** Every node loses all its data, several times. */
export const restartStorm: Scenario = {
  name: 'restart-storm',
  summary: 'all 12 nodes are killed at once and restarted within 2 s, five times; replicas are equal at rest',
  play: async (world, oracle) => {
    const rng = world.fork('restart-storm');
    const cluster = await running(new SimCluster(world), 12);
    const workload = new Workload(world, { perSecond: 10, hosts: () => cluster.nodes });
    workload.start();
    for (let round = 0; round < 5; round++) {
      for (const seat of cluster.seats) {
        if (seat.node !== undefined) world.kill(seat.node);
        world.after(between(rng, 0, 2000), () => cluster.start(seat));
      }
      await world.run(2000);
      await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    }
    workload.stop();
    await oracle.atRest();
  },
};

const BEHIND_MS = 120_000;
const MINUTE_MS = 60_000;

/**
 * A node leaves gracefully and returns with its clock behind. Its seed has restarted in the meantime, so only the other
 * nodes remember its previous incarnation.
 */
export const returnBehind: Scenario = {
  name: 'return-behind',
  summary:
    'a node leaves, then returns with its clock 2 minutes behind through a seed that has forgotten it; all nodes list it',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { seeds: 1 }), 5);
    const [seed, , gone] = cluster.seats;
    if (seed?.node === undefined || gone?.node === undefined) return;
    await cluster.leave(gone);
    world.kill(seed.node);
    await world.run(MINUTE_MS / 2);
    cluster.start(seed);
    world.jumpClock(gone.node, -BEHIND_MS);
    cluster.start(gone);
    await cluster.allKnowAllWithin(MINUTE_MS);
    await oracle.atRest();
  },
};

/**
 * A node restarts twice with its clock behind. Each time, it picks an incarnation just above the one that its seed
 * reports. The second seed has missed the first restart, so the node picks the same incarnation again. All other nodes
 * have already received a goodbye for that incarnation.
 */
export const returnCollides: Scenario = {
  name: 'return-collides',
  summary: 'a node restarts with an incarnation that has already said goodbye; all nodes list it',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { seeds: 2 }), 5);
    const [deaf, other, gone] = cluster.seats;
    if (deaf === undefined || other?.node === undefined || gone?.node === undefined) return;
    world.kill(gone.node);
    world.jumpClock(gone.node, -BEHIND_MS);
    // Cut off one seed, so that it misses the first restart.
    const others = cluster.seats.filter((seat) => seat !== deaf);
    world.network.partition([[cluster.machine(deaf)], others.map((seat) => cluster.machine(seat))]);
    cluster.start(gone);
    await world.run(10_000);
    await cluster.leave(gone);
    // For the second restart, only the seed that was cut off is available.
    world.network.heal();
    world.kill(other.node);
    cluster.start(gone);
    await cluster.allKnowAllWithin(MINUTE_MS);
    await oracle.atRest();
  },
};
