import type { Oracle } from '../oracle/oracle.js';
import type { WriteOperation } from '../world/host.js';
import type { World } from '../world/world.js';
import { reached, running, type Seat, SimCluster } from './cluster.js';
import type { Scenario } from './scenario.js';
import { ANSWERED_MS, expectStatus } from './workload.js';

/**
 * Time allowed for the nodes to find each other again. They retry one dead member per second, and each seed at least
 * every 30 s.
 */
const ALL_TOGETHER_MS = 35_000;

const MINUTE_MS = 60_000;

/**
 * Time allowed for an isolated node to evict its peers. If no peer answers, the node assumes that its own link is at
 * fault. It then waits 27 probe periods, each four times as long as usual.
 */
export const ALONE_MS = 115_000;

export const totalIsolation: Scenario = {
  name: 'total-isolation',
  summary:
    '8 nodes are all cut off for 3 minutes; writes return 202; they reunite within 35 s and all replicas are complete',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 8);
    world.network.partition(cluster.seats.map((seat) => [cluster.machine(seat)]));
    await reached(world, 'every node is alone', () => cluster.nodes.every(({ peers }) => peers.length === 0), ALONE_MS);
    await expectStatus(world, cluster.seats, 202, 'alone');
    await world.run(3 * MINUTE_MS);
    world.network.heal();
    await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    await expectStatus(world, cluster.seats, 201, 'after the partition');
    await oracle.atRest({ replicas: 'complete' });
  },
};

export const isolationOfOne: Scenario = {
  name: 'isolation-of-one',
  summary:
    '1 of 8 nodes is cut off for 2 minutes; it returns 202, the others 201; it rejoins within 35 s with complete replicas',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 8);
    const one = cluster.seats.slice(4, 5);
    const others = cluster.seats.toSpliced(4, 1);
    world.network.partition([one, others].map((group) => group.map((seat) => cluster.machine(seat))));
    const isCutOff = (): boolean => cluster.nodes.every(({ id, peers }) => peers.length === (id === 'n5' ? 0 : 6));
    await reached(world, 'the isolated node is evicted everywhere', isCutOff, ALONE_MS);
    await expectStatus(world, others, 201, 'without the isolated node');
    await expectStatus(world, one, 202, 'alone');
    await world.run(2 * MINUTE_MS);
    world.network.heal();
    await cluster.allKnowAllWithin(ALL_TOGETHER_MS);
    await expectStatus(world, cluster.seats, 201, 'after the partition');
    await oracle.atRest({ replicas: 'complete' });
  },
};

const TWO_HALVES_MS = 300_000;

/** Time allowed for the two halves to reunite. A lost member is retried about every 10 s. */
const ONE_CLUSTER_MS = 15_000;

/** Time allowed for the replicas to become equal. The two halves compare their data as soon as they reconnect. */
const EQUAL_MS = 10_000;

const TTL_SECONDS = 3600;

/** Each half of the cluster writes some keys of its own and some keys that both halves share. */
const OWN_KEYS = 50;
const SHARED_KEYS = 50;
const PAUSE_MS = 20;

/**
 * With `--replication 2`, both halves have a quorum. Each shared key is written in one half and a second
 * later in the other, in alternating order. The later write must win.
 */
function twoHalves(path: 'silent' | 'refused'): Scenario {
  return {
    name: `two-halves-${path}`,
    summary: `6 nodes split in half for 5 minutes (${path}) with writes to both; they reunite in 15 s, are equal 10 s later, and newer writes win`,
    play: async (world, oracle) => {
      const cluster = await running(new SimCluster(world, { config: { replication: 2, isReplicationSet: true } }), 6);
      // While the list has at most three voters, `--replication 2` still needs a majority of them.
      const allVote = (): boolean =>
        cluster.nodes.every(({ core }) => core.cluster.listChanger.report.running.length === 6);
      await reached(world, 'all nodes vote', allVote, ONE_CLUSTER_MS);
      const left = cluster.seats.slice(0, 3);
      const right = cluster.seats.slice(3);
      const machines = [left, right].map((half) => half.map((seat) => cluster.machine(seat)));
      world.network.partition(machines, path);
      await reached(world, 'the halves have evicted each other', () => areApart(cluster), TWO_HALVES_MS);
      const newest = await writeToBoth(world, left, right);
      await world.run(Math.max(0, TWO_HALVES_MS - world.elapsedMs));
      world.network.heal();
      await cluster.allKnowAllWithin(ONE_CLUSTER_MS);
      await equalWithin(world, oracle, EQUAL_MS);
      for (const write of newest) expectKept(cluster, write);
      await oracle.atRest({ replicas: 'complete' });
    },
  };
}

export const HALVES: readonly Scenario[] = [twoHalves('silent'), twoHalves('refused')];

/** Waits until the replicas of each enclave are equal. Reports a violation on timeout. */
export function equalWithin(world: World, oracle: Oracle, withinMs: number): Promise<number> {
  const areEqual = (): boolean => oracle.difference === undefined;
  return reached(world, 'all replicas are equal', areEqual, withinMs, () => oracle.difference);
}

function areApart(cluster: SimCluster): boolean {
  return cluster.nodes.every(({ peers }) => peers.length === 2);
}

/** Writes to both halves and returns the newest write of each key. */
async function writeToBoth(
  world: World,
  left: readonly Seat[],
  right: readonly Seat[],
): Promise<readonly WriteOperation[]> {
  const newest: WriteOperation[] = [];
  for (let i = 0; i < OWN_KEYS; i++) {
    newest.push(...[left, right].map((half, side) => put(world, half, i, `default/own-${side}-${i}`)));
    await world.run(PAUSE_MS);
  }
  const sides = (i: number) => (i % 2 === 0 ? ([left, right] as const) : ([right, left] as const));
  for (let i = 0; i < SHARED_KEYS; i++) put(world, sides(i)[0], i, `default/shared-${i}`);
  await world.run(1000);
  for (let i = 0; i < SHARED_KEYS; i++) newest.push(put(world, sides(i)[1], i, `default/shared-${i}`));
  await world.run(ANSWERED_MS);
  for (const { id, status } of newest) {
    if (status !== 201) world.violated('each half has a quorum', `write ${id} returned ${status ?? 'nothing'}`);
  }
  return newest;
}

function put(world: World, half: readonly Seat[], i: number, key: string): WriteOperation {
  const node = half[i % half.length]?.node;
  if (node === undefined) throw new Error('the half has no node');
  return world.clients.put(node, key, TTL_SECONDS);
}

function expectKept({ world, nodes }: SimCluster, { id, key, value }: WriteOperation): void {
  for (const node of nodes) {
    const read = world.clients.get(node, key);
    if (read?.value === value) continue;
    world.violated(
      'the newer write of a key is kept',
      `${node.id} reads ${read?.value ?? 'nothing'} instead of write ${id}`,
    );
  }
}
