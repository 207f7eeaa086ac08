import type { HostPort } from '../../../src/basics/address.js';
import { FLAVOURS } from '../upstream/wire.js';
import { type SimUpstream, startUpstream } from '../world/upstream-host.js';
import type { World } from '../world/world.js';
import { reached, running, SimCluster } from './cluster.js';
import type { Scenario } from './scenario.js';
import { expectStatus, Workload } from './workload.js';

const MINUTE_MS = 60_000;

/**
 * Time allowed for the member lists to become correct. Upstream nodes need the longest, because they ping only every 30
 * s.
 */
const ALL_TOGETHER_MS = 35_000;

export const oldAndNew: Scenario = {
  name: 'old-and-new',
  summary:
    '4 older and 5 current nodes under load; an upstream node dies and its peers keep announcing it; current nodes still return 201',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 5);
    const old = startOld(world, 4, addressesOf(cluster), 3);
    await reached(world, 'current nodes list the upstream nodes', () => isKnownToOurs(world), ALL_TOGETHER_MS);
    const workload = new Workload(world, { perSecond: 6, hosts: () => world.hosts });
    workload.start();
    await world.run(MINUTE_MS);
    const [dead] = old;
    if (dead !== undefined) world.kill(dead);
    await reached(world, 'current nodes have evicted the dead node', () => isKnownToOurs(world), ALL_TOGETHER_MS);
    for (let i = 0; i < 4; i++) {
      await expectStatus(world, cluster.seats, 201, `in round ${i} after the upstream node died`);
      await world.run(MINUTE_MS / 2);
    }
    workload.stop();
    await oracle.atRest();
  },
};

/** Maximum requests per second from each current node while two upstream nodes answer each other in a loop. */
const CALM_PER_NODE_SECOND = 5;

/** Upstream nodes send their first SYNC 30 s after starting. */
const STORM_BEGINS_MS = 35_000;
const OBSERVED_MS = 20_000;

/**
 * Two upstream nodes answer each other's SYNCs forever. This happens if they know too few peers for the replication
 * factor.
 */
export const oldStorm: Scenario = {
  name: 'old-storm',
  summary: '2 upstream nodes with too few peers flood each other with SYNCs; the current node does not join in',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world, { config: { replication: 5 } }), 1);
    startOld(world, 2, addressesOf(cluster), 5);
    await reached(world, 'current nodes list the upstream nodes', () => isKnownToOurs(world), ALL_TOGETHER_MS);
    await world.run(STORM_BEGINS_MS);
    const machines = new Set(world.nodes.map(({ machine }) => machine));
    let ours = 0;
    let theirs = 0;
    world.observe({
      sent: ({ from }) => {
        if (machines.has(from)) ours++;
        else theirs++;
      },
    });
    await world.run(OBSERVED_MS);
    world.note('reached', `requests in 20 s: ${ours} from current nodes, ${theirs} from upstream nodes`);
    if (theirs < 1000)
      world.violated('upstream nodes flood each other', `only ${theirs} requests, too few for a meaningful test`);
    if (ours > (CALM_PER_NODE_SECOND * OBSERVED_MS) / 1000)
      world.violated('a flood between upstream nodes does not spread', `${ours} requests from current nodes`);
    for (const host of world.hosts) if (host.kind === 'upstream') world.kill(host);
    await oracle.atRest();
  },
};

/** The writes of upstream nodes have no version, so only their message id shows that they are duplicates. */
export const oldDuplicates: Scenario = {
  name: 'old-duplicates',
  summary: 'the network duplicates every write of an upstream node; current nodes apply each write once',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 2);
    const old = startOld(world, 1, addressesOf(cluster), 3);
    await reached(world, 'current nodes list the upstream nodes', () => isKnownToOurs(world), ALL_TOGETHER_MS);
    world.network.setBase({ duplication: 1 });
    const workload = new Workload(world, { perSecond: 6, hosts: () => old });
    workload.start();
    await world.run(5000);
    workload.stop();
    world.network.heal();
    await oracle.atRest();
  },
};

function addressesOf(cluster: SimCluster): readonly HostPort[] {
  return cluster.seats.map(({ address }) => address);
}

function startOld(
  world: World,
  count: number,
  seeds: readonly HostPort[],
  replication: number,
): readonly SimUpstream[] {
  return Array.from({ length: count }, (_, i) =>
    startUpstream(world, {
      id: `old${i + 1}`,
      enclave: 'default',
      seeds,
      flavour: FLAVOURS[i % FLAVOURS.length] ?? 'go',
      replication,
      minTtl: 1,
    }),
  );
}

function isKnownToOurs(world: World): boolean {
  const others = world.hosts.map(({ id }) => id).sort();
  return world.nodes.every(({ id, peers }) => peers.join() === others.filter((other) => other !== id).join());
}
