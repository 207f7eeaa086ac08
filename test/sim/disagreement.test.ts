import { describe, expect, it } from 'vitest';
import type { SimConfig, SimNode } from './world/node.js';
import { World } from './world/world.js';

/** Tests replicas that can never be identical because they differ in storage limit, TTL limits or clock. */

const VALUES = 20;
const VALUE_BYTES = 100_000;
/** One anti-entropy session every ten seconds for ten minutes, plus some slack. */
const MOST_SESSIONS = 70;

async function threeNodes(world: World, config: Partial<SimConfig>): Promise<readonly [SimNode, SimNode, SimNode]> {
  const first = world.startNode({ id: 'n1' });
  const second = world.startNode({ id: 'n2', seeds: [first.address] });
  const other = world.startNode({ id: 'n3', seeds: [first.address], config });
  await world.run(20_000);
  return [first, second, other];
}

async function write(world: World, node: SimNode, ttlSeconds: number, bytes: number): Promise<void> {
  for (let i = 0; i < VALUES; i++) {
    world.clients.put(node, `default/${i}`, ttlSeconds, bytes);
    await world.run(100);
  }
}

/** Total bytes that repair has sent and received on all nodes. */
function moved(nodes: readonly SimNode[]): number {
  const directions = ['received', 'given'].map((direction) => ({ direction }));
  return nodes
    .flatMap(({ metrics }) => directions.map((labels) => metrics.value('repram_repair_bytes_total', labels)))
    .reduce((sum, bytes) => sum + bytes, 0);
}

function sessions({ metrics }: SimNode): number {
  return ['equal', 'repaired', 'differs', 'failed']
    .map((outcome) => metrics.value('repram_repair_sessions_total', { outcome }))
    .reduce((sum, count) => sum + count, 0);
}

describe('repair settles', () => {
  it.each<[string, Partial<SimConfig>, number]>([
    ['has a lower maximum TTL', { maxTtlSeconds: 300 }, VALUE_BYTES],
    ['has room for only some of the values', { maxStorageBytes: 1_000_000 }, VALUE_BYTES],
  ])('if one node %s', async (_which, config, bytes) => {
    const world = new World(14);
    const nodes = await threeNodes(world, config);
    await write(world, nodes[0], 7200, bytes);
    await world.run(400_000);
    const before = { moved: moved(nodes), sessions: nodes.map(sessions) };
    await world.run(600_000);
    expect(moved(nodes) - before.moved).toBeLessThan(VALUE_BYTES);
    const counts = nodes.map((node, index) => sessions(node) - (before.sessions[index] ?? 0));
    expect(Math.max(...counts)).toBeLessThan(MOST_SESSIONS);
  });
});

describe('an overwrite', () => {
  it('is acknowledged even if it closely follows another', async () => {
    const world = new World(8);
    world.network.setBase({ delay: { kind: 'uniform', minMs: 0, maxMs: 30 } });
    const writer = world.startNode({ id: 'n1' });
    world.startNode({ id: 'n2', seeds: [writer.address] });
    await world.run(20_000);
    const writes = [];
    for (let i = 0; i < 30; i++) {
      writes.push(world.clients.put(writer, 'default/hot', 3600));
      await world.run(5);
    }
    await world.run(20_000);
    expect(writes.filter(({ status }) => status !== 201)).toEqual([]);
  });

  it('is not lost if it goes through a newly started node whose clock is behind', async () => {
    const world = new World(17);
    const nodes = await threeNodes(world, {});
    world.kill(nodes[2]);
    world.jumpClock(nodes[2], -3_600_000);
    await world.run(2000);
    world.clients.put(nodes[0], 'default/k', 3600);
    await world.run(2000);
    const again = world.startNode({ id: 'n3', address: nodes[2].address, seeds: [nodes[0].address] });
    const second = world.clients.put(again, 'default/k', 3600);
    await world.run(20_000);
    expect(second.status).toBe(201);
    const all = [nodes[0], nodes[1], again];
    expect(all.map((node) => world.clients.get(node, 'default/k')?.value)).toEqual(all.map(() => second.value));
  });
});

describe('a value', () => {
  it('expires everywhere at the TTL returned to its writer, even if other nodes have a higher minimum TTL', async () => {
    const world = new World(11);
    const nodes = await threeNodes(world, { minTtlSeconds: 300 });
    const brief = world.startNode({ id: 'n4', seeds: [nodes[0].address], config: { minTtlSeconds: 1 } });
    await world.run(5000);
    const written = world.clients.put(brief, 'default/brief', 5);
    await world.run(6000);
    expect(written.status).toBe(201);
    for (let second = 0; second < 100; second++) {
      expect([...nodes, brief].filter((node) => node.get('default/brief') !== undefined)).toEqual([]);
      await world.run(1000);
    }
  });

  it('of the maximum size reaches a node over a 1.5 MB/s link', async () => {
    const world = new World(21);
    const [first, second, other] = await threeNodes(world, {});
    for (const one of [first, second]) {
      world.network.setLink(one.machine, other.machine, { bytesPerSecond: 1_500_000 });
      world.network.setLink(other.machine, one.machine, { bytesPerSecond: 1_500_000 });
    }
    world.clients.put(first, 'default/large', 7200, 10_000_000);
    await world.run(300_000);
    expect(other.get('default/large')?.bytes.byteLength).toBe(10_000_000);
  });
});
