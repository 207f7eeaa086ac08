import { describe, expect, test } from 'vitest';
import { SimCluster } from './scenarios/cluster.js';
import { World } from './world/world.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
const STALE = 'repram_stale_messages_total';

/** Starts a cluster that signs its messages, with one node per clock offset. */
async function signing(offMs: readonly number[], lines: string[] = []): Promise<SimCluster> {
  const onEvent = ({ text }: { readonly text: string }): void => void lines.push(text);
  const world = new World(7, { secret: 'of five nodes', onEvent });
  const cluster = new SimCluster(world);
  for (const [at, heldSlot] of cluster.add(offMs.length).entries())
    cluster.machine(heldSlot).wall.offsetMs = offMs[at] ?? 0;
  await cluster.startAll();
  await cluster.allKnowAllWithin(15_000);
  return cluster;
}

describe.each([HOUR_MS, -YEAR_MS])('a node whose clock is off by %i ms', (offMs) => {
  test('works normally in a cluster that signs its messages', async () => {
    const cluster = await signing([0, 0, offMs]);
    const { world } = cluster;
    await world.run(20_000);
    const before = cluster.nodes.map(({ metrics }) => metrics.value(STALE));
    for (const writer of [...cluster.nodes, ...cluster.nodes]) {
      const write = world.clients.put(writer, 'default/k', 600);
      await world.run(1000);
      const read = cluster.nodes.map((node) => world.clients.get(node, 'default/k')?.value);
      expect([write.status, ...read]).toEqual([201, write.value, write.value, write.value]);
    }
    await world.run(598_000);
    expect(cluster.nodes.map((node) => node.get('default/k') !== undefined)).toEqual([true, true, true]);
    await world.run(2000);
    expect(cluster.nodes.map((node) => node.get('default/k') !== undefined)).toEqual([false, false, false]);
    expect(cluster.nodes.map(({ metrics }) => metrics.value(STALE))).toEqual(before);
  });

  test('catches up and triggers a clock warning that names it', async () => {
    const lines: string[] = [];
    const cluster = await signing([0, 0], lines);
    const { world } = cluster;
    const [first] = cluster.nodes;
    if (first === undefined) throw new Error('no node');
    for (let i = 0; i < 50; i++) world.clients.put(first, `default/${i}`, 3600);
    const [heldSlot] = cluster.add(1);
    if (heldSlot === undefined) throw new Error('no slot');
    cluster.machine(heldSlot).wall.offsetMs = offMs;
    cluster.start(heldSlot);
    await world.run(20_000);
    expect(heldSlot.node?.core.store.keys({}).keys).toHaveLength(50);
    expect(lines.some((line) => line.includes('clock skew with a peer') && line.includes('peer=n3'))).toBe(true);
  });
});
