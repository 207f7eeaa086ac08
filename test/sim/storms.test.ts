import { expect, test } from 'vitest';
import { PHASES_MS, standingCluster } from './measure/detection.js';
import { Acquaintance } from './measure/traffic.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

const WATCHED_MS = 60_000;

interface Standing {
  readonly world: World;
  readonly nodes: readonly SimNode[];
  readonly acquaintance: Acquaintance;
  /** Requests sent since the cluster settled, by type. */
  readonly sent: Map<string, number>;
}

async function standing(size: number, config: Parameters<typeof standingCluster>[2] = {}): Promise<Standing> {
  const world = new World(1);
  const nodes = standingCluster(world, size, config);
  await world.run(PHASES_MS + 1000);
  const acquaintance = new Acquaintance();
  const sent = new Map<string, number>();
  world.observe(acquaintance);
  world.observe({ sent: ({ type }) => void sent.set(type, (sent.get(type) ?? 0) + 1) });
  return { world, nodes, acquaintance, sent };
}

/** Requests in an idle cluster: each node sends one probe per second and starts an anti-entropy session every 10 s. */
const rounds = (nodes: number): number => nodes * (WATCHED_MS + 2000) * (1 / 1000 + 1 / 10_000);

const total = (sent: ReadonlyMap<string, number>): number => [...sent.values()].reduce((a, b) => a + b, 0);

test('25 nodes join 50 at once without causing a message storm', async () => {
  const { world, nodes, acquaintance, sent } = await standing(50);
  const pairs = 2 * 50 * 25 + 25 * 24;
  const seeds = nodes.slice(0, 1).map(({ address }) => address);
  for (let i = 0; i < 25; i++) world.startNode({ seeds });
  expect(await world.runUntil(() => acquaintance.pairs === pairs, 2000)).toBe(true);
  await world.run(WATCHED_MS);
  expect(sent.get('PING')).toBeLessThan(rounds(75) + 1.2 * pairs);
  // A joiner probes each member it learns of. Beyond that, each node needs about ten exchanges.
  expect(sent.get('SYNC')).toBeLessThan(500 + 10 * 75);
  expect(total(sent)).toBeLessThan(rounds(75) + 1.5 * pairs);
});

test('two halves of a 20-node cluster reunite without causing a message storm', async () => {
  const seeds = [0, 1, 10, 11].map((index) => ({ host: `10.1.0.${index}`, port: 8080 }));
  const pairs = 2 * 10 * 10;
  const cluster = await standing(20, { peers: seeds });
  const { world, nodes, acquaintance, sent } = cluster;
  const machines = nodes.map(({ machine }) => machine);
  world.network.partition([machines.slice(0, 10), machines.slice(10)]);
  expect(await world.runUntil(() => acquaintance.pairs === -pairs, 600_000)).toBe(true);
  await world.run(WATCHED_MS);
  world.network.heal();
  sent.clear();
  expect(await world.runUntil(() => acquaintance.pairs === 0, 15_000)).toBe(true);
  await world.run(WATCHED_MS);
  expect(sent.get('SYNC')).toBeLessThan(30 * 20);
  expect(total(sent)).toBeLessThan(2 * rounds(20) + 8 * pairs);
});
