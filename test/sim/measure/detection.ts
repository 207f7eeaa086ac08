import type { MemberEvent } from '../../../src/gossip/peers/member.js';
import { selfInfo } from '../../../src/gossip/peers/self.js';
import { sample } from '../../../src/ports/ports.js';
import type { SimConfig, SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import { World } from '../world/world.js';
import type { MeasuredFigures, Measurement } from './results.js';

/**
 * In a cluster from `standingCluster`, the nodes' periodic timers start within this window, which is one topology sync
 * interval.
 */
export const PHASES_MS = 30_000;

const PORT = 8080;

/**
 * Creates nodes that already know each other, like a long-running cluster. They have no seeds. Their periodic timers
 * start at random times within `PHASES_MS`, so they don't run in lockstep.
 */
export function standingCluster(world: World, size: number, config: Partial<SimConfig> = {}): readonly SimNode[] {
  const nodes = Array.from({ length: size }, (_, index) => {
    const address = { host: `10.1.${index >> 8}.${index & 255}`, port: PORT };
    return world.makeNode({ id: `n${index + 1}`, address, config });
  });
  for (const node of nodes) introduce(node, nodes);
  const rng = world.fork('phases');
  for (const node of nodes) world.adopt(node, 1 + rng.next() * (PHASES_MS - 1));
  return nodes;
}

/** Starts all nodes at once, with the first node as their seed. */
export function startedCluster(world: World, size: number, config: Partial<SimConfig> = {}): readonly SimNode[] {
  const seeds = [world.freeAddress()];
  return Array.from({ length: size }, () => world.startNode({ seeds, config }));
}

/** Marks the other nodes as verified members of `node`, so that it doesn't probe them all as newcomers. */
function introduce(node: SimNode, others: readonly SimNode[]): void {
  const { cluster } = node.core;
  const { members } = cluster;
  for (const other of others) {
    members.learn(selfInfo(other.self), 'direct');
    members.answered(other.id);
  }
  cluster.life.stop();
}

/** By this time, the all-to-all connections opened at startup have closed. */
const SETTLED_MS = PHASES_MS + 65_000;

/** From this cluster size up, 1% of the nodes fail in a single run, instead of one node in each of many runs. */
const MANY = 300;

/**
 * From this cluster size up, topology sync is off while the failure detector is measured. Sync plays no part in
 * detection, and would make up 90% of the messages.
 */
const SYNCS_BELOW = 100;
const NEVER_MS = 24 * 60 * 60 * 1000;

type NodeFault = (world: World, victim: SimNode) => void;

/** Records when each survivor evicts each failed node. */
class Evictions implements WorldObserver {
  /** When each victim failed and when each survivor evicted it, in world time. Bounded by the number of nodes. */
  readonly #goneMs = new Map<string, number>();
  readonly #evictedMs = new Map<string, Map<string, number>>();
  readonly #survivors: ReadonlySet<string>;
  readonly #world: World;
  #evictions = 0;

  constructor(world: World, survivors: ReadonlySet<string>) {
    this.#world = world;
    this.#survivors = survivors;
  }

  get evictions(): number {
    return this.#evictions;
  }

  gone(victim: SimNode): void {
    this.#goneMs.set(victim.id, this.#world.elapsedMs);
    this.#evictedMs.set(victim.id, new Map());
  }

  memberChanged(node: SimNode, { kind, member }: MemberEvent): void {
    const by = kind === 'evicted' ? this.#evictedMs.get(member.id) : undefined;
    if (by === undefined || by.has(node.id) || !this.#survivors.has(node.id)) return;
    by.set(node.id, this.#world.elapsedMs);
    this.#evictions++;
  }

  /**
   * Returns how long the survivors took to evict each failed node, in milliseconds. Reports the first eviction, the
   * last one, and the full list.
   */
  figures(): MeasuredFigures {
    const delaysMs = [...this.#goneMs].map(([victim, goneMs]) =>
      [...(this.#evictedMs.get(victim) ?? [])].map(([, atMs]) => atMs - goneMs),
    );
    return {
      firstMs: delaysMs.map((delays) => Math.min(...delays)),
      lastMs: delaysMs.map((delays) => Math.max(...delays)),
      eachMs: delaysMs.flat(),
    };
  }
}

/**
 * Returns how many seeds to run. They add up to 30 node failures in clusters of up to 100 nodes, and about ten in
 * larger ones.
 */
function seedsAt(size: number): number {
  if (size <= 100) return 30;
  return size <= 300 ? 4 : 1;
}

function detectionOf(name: string, fault: NodeFault): Measurement {
  return {
    name,
    seeds: seedsAt,
    take: async (size, seed) => {
      const world = new World(seed);
      const nodes = standingCluster(world, size, size < SYNCS_BELOW ? {} : { syncIntervalMs: NEVER_MS });
      await world.run(SETTLED_MS);
      const rng = world.fork('victims');
      const victims = sample(rng, nodes, size < MANY ? 1 : Math.floor(size / 100));
      const survivors = new Set(nodes.filter((node) => !victims.includes(node)).map(({ id }) => id));
      const evictions = new Evictions(world, survivors);
      world.observe(evictions);
      for (const victim of victims) {
        world.after(rng.next() * 1000, () => {
          evictions.gone(victim);
          fault(world, victim);
        });
      }
      const limitMs = 60_000 + 2000 * size;
      const all = victims.length * survivors.size;
      if (!(await world.runUntil(() => evictions.evictions >= all, limitMs))) {
        throw new Error(`not evicted by all survivors within ${limitMs} ms`);
      }
      return evictions.figures();
    },
  };
}

/** SIGKILL: the node's machine refuses connections. */
export const KILLED: Measurement = detectionOf('killed', (world, victim) => world.kill(victim));

/** The node's machine loses power, so nothing answers. */
export const SILENT: Measurement = detectionOf('silent', (world, victim) => world.cutPower(victim));

/** SIGSTOP: connections are accepted but never answered. */
export const STOPPED: Measurement = detectionOf('stopped', (world, victim) => world.stall(victim, NEVER_MS));
