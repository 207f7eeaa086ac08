import type { SimHost } from '../world/host.js';
import type { World } from '../world/world.js';
import { running, SimCluster } from './cluster.js';
import type { Scenario } from './scenario.js';
import { expectStatus, Workload } from './workload.js';

/** Up to this cluster size a write is sent to every node. In larger clusters it is sent to a sample. */
const FULL_FAN_OUT_NODES = 11;

/**
 * All nodes start within a second and must list each other within `withinMs`. There are no faults, so replicas must be
 * equal.
 */
export function cleanStart(count: number, withinMs: number): Scenario {
  return {
    name: `clean-start-${count}`,
    summary: `${count} nodes start within a second and list each other within ${withinMs / 1000} s; writes reach ${
      count <= FULL_FAN_OUT_NODES ? 'everyone' : 'a quorum'
    }`,
    play: async (world, oracle) => {
      const cluster = new SimCluster(world);
      cluster.add(count);
      await cluster.startAll();
      await cluster.allKnowAllWithin(withinMs);
      const isForAll = count <= FULL_FAN_OUT_NODES;
      await writeAndRead(world, cluster.nodes, isForAll);
      await oracle.atRest({ replicas: isForAll ? 'complete' : 'equal' });
    },
  };
}

/**
 * Writes once on each of several nodes and expects 201. If `isForAll`, every node must also be able to read each write.
 */
async function writeAndRead(world: World, hosts: readonly SimHost[], isForAll: boolean): Promise<void> {
  const writers = hosts.slice(0, FULL_FAN_OUT_NODES);
  const writes = writers.map((host, i) => world.clients.put(host, `${host.enclave}/start-${i}`, 60));
  await world.run(2000);
  for (const { id, status, key, host, value } of writes) {
    if (status !== 201)
      world.violated('a healthy cluster returns 201', `write ${id} at ${host.id}: ${status ?? 'no answer'}`);
    if (!isForAll) continue;
    for (const other of hosts) {
      const read = world.clients.get(other, key);
      if (read?.value !== value) world.violated('a write reaches every node', `${other.id} is missing write ${id}`);
    }
  }
  await world.run(0);
}

const MINUTE_MS = 60_000;

/** With 101 nodes, a write goes to a sample of the nodes, which forward it. Repair reaches the rest. */
export const joinStorm: Scenario = {
  name: 'join-storm',
  summary: '100 nodes join through one node at the same time; all list each other within 20 s',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { seeds: 1 }), 1);
    for (const seat of cluster.add(100)) cluster.start(seat);
    await cluster.allKnowAllWithin(20_000);
    await expectStatus(world, cluster.seats.slice(0, 10), 201, 'after the storm');
    await oracle.atRest();
  },
};

export const enclaves: Scenario = {
  name: 'enclaves',
  summary:
    'two enclaves of 6 and 5 nodes in one cluster; no data crosses between them; all replicas are complete at rest',
  play: async (world, oracle) => {
    const cluster = new SimCluster(world);
    cluster.add(5, 'second');
    await running(cluster, 6);
    const workload = new Workload(world, { perSecond: 20, hosts: () => cluster.nodes });
    workload.start();
    await world.run(MINUTE_MS);
    workload.stop();
    await oracle.atRest({ replicas: 'complete' });
  },
};

/** A full node is allowed to miss writes. */
export const fullStorage: Scenario = {
  name: 'full-storage',
  summary:
    '2 of 5 nodes have room for only a few values; they return 507 until values expire, and the others return 201',
  play: async (world, oracle) => {
    const cluster = new SimCluster(world, { config: { replication: 3 } });
    cluster.add(3);
    const small = cluster.add(2, 'default', { maxStorageBytes: 20_000 });
    await cluster.startAll();
    await cluster.allKnowAllWithin(15_000);
    const [roomy] = cluster.nodes;
    if (roomy === undefined) return;
    const fillers = Array.from({ length: 20 }, (_, i) => world.clients.put(roomy, `default/filler-${i}`, 30, 4000));
    await world.run(6000);
    for (const { status, id } of fillers) {
      if (status !== 201) world.violated('a node with free space returns 201', `write ${id} returned ${status}`);
    }
    const tooLarge = small.flatMap(({ node }) =>
      node ? [world.clients.put(node, 'default/too-large', 30, 19_000)] : [],
    );
    await world.run(6000);
    for (const { status, host } of tooLarge) {
      if (status !== 507) world.violated('a full node returns 507', `${host.id} returned ${status}`);
    }
    await world.run(30_000);
    await expectStatus(world, small, 201, 'once there is room again');
    await oracle.atRest();
  },
};
