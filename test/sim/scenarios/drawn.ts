import type { HostPort } from '../../../src/basics/address.js';
import { SeededRng } from '../../support/ports.js';
import { FLAVOURS } from '../upstream/wire.js';
import { type SimUpstream, startUpstream } from '../world/upstream-host.js';
import type { World, WorldOptions } from '../world/world.js';
import { forkSeed } from '../world/world.js';
import { AFTER_FAULTS_MS, Buggify, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { SimCluster } from './cluster.js';
import { between, chance, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';
import { Workload } from './workload.js';

const SECRET = 'of the simulated cluster';

/** Whether this run's cluster signs its messages. */
function hasSecret(seed: number): boolean {
  return chance(new SeededRng(forkSeed(seed, 'secret')), 0.3);
}

/** Returns the world options for a randomized cluster. */
export function drawWorld(seed: number): WorldOptions {
  return hasSecret(seed) ? { secret: SECRET } : {};
}

/** Builds a random cluster: 5 to 20 nodes in one or two enclaves, some with small storage limits. */
function drawCluster(world: World): SimCluster {
  const rng = world.fork('mixed');
  const cluster = new SimCluster(world, {
    seeds: wholeBetween(rng, 1, 4),
    config: { replication: wholeBetween(rng, 2, 5) },
  });
  // Prefer small clusters, because the cost of a run grows with the square of the node count.
  const count = Math.min(wholeBetween(rng, 5, 20), wholeBetween(rng, 5, 20));
  const ofSecond = chance(rng, 0.3) ? wholeBetween(rng, 1, count - 2) : 0;
  const hasSmallStores = chance(rng, 0.2);
  for (let i = 0; i < count; i++) {
    const isSmall = hasSmallStores && chance(rng, 0.4);
    cluster.add(
      1,
      i < ofSecond ? 'second' : 'default',
      isSmall ? { maxStorageBytes: wholeBetween(rng, 4000, 60_000) } : {},
    );
  }
  return cluster;
}

/** The main randomized scenario, meant to be run with thousands of seeds. */
export const mixed: Scenario = {
  name: 'mixed',
  summary: '5 to 20 nodes in 1 or 2 enclaves; 40 to 90 s of writes and reads with random faults, then rest',
  world: drawWorld,
  play: async (world, oracle) => {
    const rng = world.fork('plan');
    const cluster = drawCluster(world);
    const workload = new Workload(world, { perSecond: between(rng, 1, 6), hosts: () => cluster.nodes });
    const faults = new Buggify(world, cluster, { perSecond: 0.6, corruption: hasSecret(world.seed) });
    await cluster.startAll();
    workload.start();
    if (chance(rng, 0.5)) await world.run(between(rng, 0, 10_000));
    faults.start();
    await world.run(Math.min(between(rng, 40_000, 90_000), between(rng, 40_000, 90_000)));
    workload.stop();
    await faults.stop();
    await oracle.atRest({ withinMs: AFTER_FAULTS_MS, equalWithinMs: EQUAL_AFTER_FAULTS_MS });
  },
};

function hasOldNodes(seed: number): boolean {
  return chance(new SeededRng(forkSeed(seed, 'old nodes')), 0.25);
}

/** Up to three upstream nodes that use the cluster's seeds and suffer the same link faults. */
class OldNodes {
  readonly #world: World;
  readonly #seeds: readonly HostPort[];
  #nodes: readonly SimUpstream[] = [];

  constructor(world: World, cluster: SimCluster) {
    this.#world = world;
    this.#seeds = cluster.seats[0]?.seeds ?? [];
  }

  get nodes(): readonly SimUpstream[] {
    return this.#nodes;
  }

  start(): void {
    const count = wholeBetween(this.#world.fork('old nodes'), 1, 3);
    this.#nodes = Array.from({ length: count }, (_, i) => this.#start(i));
  }

  /**
   * Restarts upstream nodes that every repram-node has forgotten, as an operator would have to. An upstream node that
   * knows two peers never introduces itself again, and its pings don't include its address.
   */
  restartForgotten(): void {
    const isRemembered = ({ id }: SimUpstream) =>
      this.#world.nodes.some(({ core }) => core.cluster.members.get(id) !== undefined);
    this.#nodes = this.#nodes.map((old, i) => {
      if (isRemembered(old)) return old;
      this.#world.kill(old);
      return this.#start(i, old.address);
    });
  }

  #start(index: number, address = this.#world.freeAddress()): SimUpstream {
    const { secret } = drawWorld(this.#world.seed);
    return startUpstream(this.#world, {
      id: `old${index + 1}`,
      address,
      enclave: 'default',
      seeds: this.#seeds,
      flavour: FLAVOURS[index % FLAVOURS.length] ?? 'go',
      minTtl: 1,
      ...(secret !== undefined && { secret }),
    });
  }
}

/**
 * Injects every kind of fault in quick succession, so that recoveries are interrupted by new faults. Runs with upstream
 * nodes get more time to converge, because upstream nodes keep announcing dead nodes until their own pings fail.
 */
export const rough: Scenario = {
  name: 'rough',
  summary:
    'like mixed, but with every kind of fault, up to 2 per second and 60 s long; a quarter of the seeds add upstream nodes',
  world: drawWorld,
  play: async (world, oracle) => {
    const rng = world.fork('plan');
    const cluster = drawCluster(world);
    await cluster.startAll();
    const old = new OldNodes(world, cluster);
    const hasOld = hasOldNodes(world.seed);
    if (hasOld) old.start();
    const hosts = () => [...cluster.nodes, ...old.nodes];
    const workload = new Workload(world, { perSecond: between(rng, 1, 6), hosts });
    const faults = new Buggify(world, cluster, {
      perSecond: 2,
      kindShare: 1,
      longLinkShare: 0.2,
      // Wire v1 doesn't sign its join responses, so corruption would go undetected.
      corruption: hasSecret(world.seed) && !hasOld,
      others: old.nodes.map(({ machine }) => machine),
    });
    workload.start();
    faults.start();
    await world.run(between(rng, 50_000, 90_000));
    workload.stop();
    await faults.stop();
    old.restartForgotten();
    await oracle.atRest({
      equalWithinMs: EQUAL_AFTER_FAULTS_MS,
      ...(!hasOld && { withinMs: AFTER_FAULTS_MS }),
    });
  },
};
