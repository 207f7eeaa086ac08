import { AFTER_FAULTS_MS, Buggify, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { running, SimCluster } from './cluster.js';
import { between } from './random.js';
import type { Scenario } from './scenario.js';
import { Workload } from './workload.js';

const MINUTE_MS = 60_000;
const SECOND_MS = 1000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Service time per request. At `SLOW_MS` most probes are answered in time; at `TOO_SLOW_MS` almost none are. */
const SLOW_MS = 50;
const TOO_SLOW_MS = 700;

export const oneSlowNode: Scenario = {
  name: 'one-slow-node',
  summary:
    'one of 50 nodes is slow, then too slow, for 40 s each; no other node is evicted, and it rejoins once it is fast',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 50);
    const slow = cluster.nodes[25];
    if (slow === undefined) return;
    let evictions = 0;
    world.observe({
      memberChanged: (node, { kind, member }) => {
        if (kind !== 'evicted') return;
        if (member.id === slow.id) evictions++;
        else if (node !== slow)
          world.violated('one slow node does not harm the others', `${node.id} evicts ${member.id}`);
      },
    });
    const workload = new Workload(world, { perSecond: 1, hosts: () => cluster.nodes.filter((node) => node !== slow) });
    workload.start();
    for (const serviceMs of [SLOW_MS, TOO_SLOW_MS]) {
      slow.machine.serviceMs = serviceMs;
      await world.run(40 * SECOND_MS);
      world.note('reached', `${evictions} evictions of ${slow.id} at ${serviceMs} ms per request`);
      if (serviceMs === SLOW_MS && evictions > 0)
        world.violated('a slow node that answers in time is not evicted', `${evictions} evictions`);
    }
    slow.machine.serviceMs = 0;
    slow.machine.servingUntilMs = 0;
    workload.stop();
    await cluster.allKnowAllWithin(30 * SECOND_MS);
    evictions = 0;
    await oracle.atRest();
    if (evictions > 0) world.violated('a recovered node does not flap', `${evictions} evictions`);
    await world.run(0);
  },
};

export function loss(percent: number, count: number): Scenario {
  return {
    name: `loss-${percent}`,
    summary: `${count} nodes lose ${percent} % of requests and responses for 2 minutes; all replicas are complete afterwards`,
    play: async (world, oracle) => {
      const cluster = await running(new SimCluster(world), count);
      const workload = new Workload(world, { perSecond: 10, hosts: () => cluster.nodes });
      world.network.setBase({ loss: percent / 100 });
      workload.start();
      await world.run(2 * MINUTE_MS);
      workload.stop();
      world.network.heal();
      await oracle.atRest({
        replicas: 'complete',
        withinMs: AFTER_FAULTS_MS,
        equalWithinMs: EQUAL_AFTER_FAULTS_MS,
      });
    },
  };
}

/** Wall clocks must not affect when values expire or which write wins. */
export const clockSkew: Scenario = {
  name: 'clock-skew',
  summary:
    '8 nodes start with clocks up to a day off, which jump by up to an hour under load; all replicas are complete at rest',
  play: async (world, oracle) => {
    const rng = world.fork('clock-skew');
    const cluster = new SimCluster(world);
    for (const seat of cluster.add(8)) cluster.machine(seat).wall.offsetMs = Math.round(between(rng, -DAY_MS, DAY_MS));
    await running(cluster, 0);
    const workload = new Workload(world, { perSecond: 15, keys: 5, hosts: () => cluster.nodes });
    workload.start();
    for (let i = 0; i < 10; i++) {
      await world.run(5 * SECOND_MS);
      const node = cluster.nodes[i % cluster.nodes.length];
      if (node !== undefined) world.jumpClock(node, Math.round(between(rng, -HOUR_MS, HOUR_MS)));
    }
    workload.stop();
    await oracle.atRest({ replicas: 'complete' });
  },
};

export const randomEverything: Scenario = {
  name: 'random-everything',
  summary: 'ten minutes of every kind of fault on 12 nodes in 2 enclaves under load; replicas are equal afterwards',
  play: async (world, oracle) => {
    const cluster = new SimCluster(world);
    cluster.add(8);
    cluster.add(4, 'second');
    const workload = new Workload(world, { perSecond: 8, hosts: () => cluster.nodes });
    const faults = new Buggify(world, cluster, { perSecond: 0.6, kindShare: 1, corruption: true });
    await cluster.startAll();
    workload.start();
    faults.start();
    await world.run(10 * MINUTE_MS);
    workload.stop();
    await faults.stop();
    await oracle.atRest({ withinMs: AFTER_FAULTS_MS, equalWithinMs: EQUAL_AFTER_FAULTS_MS });
  },
  world: () => ({ secret: 'of ten bad minutes' }),
};
