import { beforeEach, describe, expect, test } from 'vitest';
import type { SimNode } from './world/node.js';
import { startMany, World } from './world/world.js';

const SECOND_MS = 1000;
const VALUES = 50;
const QUIET_MS = 30 * SECOND_MS;

let world: World;
let a: SimNode;
let b: SimNode;
let c: SimNode;
let d: SimNode;
let e: SimNode;

/** Partitions d and e from the others, so that writes to them are stored only on their side. */
beforeEach(async () => {
  world = new World(11);
  [a, b, c, d, e] = await startMany(world, 5);
  world.network.partition([[a, b, c].map(machineOf), [d, e].map(machineOf)]);
  await world.run(QUIET_MS);
});

const machineOf = ({ machine }: SimNode) => machine;
const held = (node: SimNode, prefix = 'k'): number => node.core.store.keys({ prefix: `${prefix}/` }).keys.length;
const isTold = (node: SimNode): boolean => node.core.state.now.removal !== undefined;
const mayRestart = (node: SimNode): boolean => node.core.cluster.repair.removalHandOver?.isDone === true;

async function write(node: SimNode, prefix = 'k', ttlSeconds = 600): Promise<void> {
  const writes = Array.from({ length: VALUES }, (_, i) => world.clients.put(node, `${prefix}/${i}`, ttlSeconds));
  await world.run(6 * SECOND_MS);
  expect(new Set(writes.map(({ status }) => status))).toEqual(new Set([[d, e].includes(node) ? 202 : 201]));
}

async function stop(node: SimNode): Promise<void> {
  void world.leave(node);
  expect(await world.runUntil(() => node.process.hasEnded, 12 * SECOND_MS)).toBe(true);
}

async function remove(...nodes: readonly SimNode[]): Promise<void> {
  for (const { id } of nodes) {
    const answer = a.core.operations.remove(id, { force: false });
    await world.run(8 * SECOND_MS);
    expect(await answer).toMatchObject({ kind: 'accepted' });
  }
}

describe('a node that was removed while it was cut off', () => {
  test('hands over its last copies before asking to be restarted', async () => {
    await write(d);
    await remove(d, e);
    expect([held(a), isTold(d)]).toEqual([0, false]);
    world.network.heal();
    expect(await world.runUntil(() => mayRestart(d) && mayRestart(e), 60 * SECOND_MS)).toBe(true);
    expect([a, b, c].map((node) => held(node)).filter((count) => count === VALUES).length).toBeGreaterThanOrEqual(2);
    await world.run(QUIET_MS);
    expect([a, b, c].map((node) => [held(node), node.peers.length])).toEqual(Array(3).fill([VALUES, 2]));
  });

  test('hands over its last copies if it is stopped before learning of its removal', async () => {
    await write(d);
    world.kill(e);
    await remove(d);
    world.network.heal();
    await stop(d);
    expect(d.leftBehind).toBe(0);
    expect([a, b, c].map((node) => held(node)).filter((count) => count === VALUES).length).toBeGreaterThanOrEqual(2);
  });

  test('reports how many values are lost if it is stopped while no member is reachable', async () => {
    await write(d);
    await remove(d, e);
    await stop(e);
    await stop(d);
    expect([e.leftBehind, d.leftBehind]).toEqual([0, VALUES]);
  });

  test('leaves nothing behind if it is stopped after the handover, even if cut off again', async () => {
    await write(d);
    await remove(d, e);
    world.network.heal();
    expect(await world.runUntil(() => mayRestart(d), 60 * SECOND_MS)).toBe(true);
    world.network.partition([[a, b, c, e].map(machineOf), [d].map(machineOf)]);
    await stop(d);
    expect(d.leftBehind).toBe(0);
  });

  test('does not bring back values that have since expired or been overwritten', async () => {
    await write(d, 'old');
    await write(d, 'short', 300);
    await write(a, 'old');
    const news = world.clients.get(a, 'old/0')?.value;
    await remove(d, e);
    await world.run(300 * SECOND_MS);
    world.network.heal();
    expect(await world.runUntil(() => mayRestart(d), 60 * SECOND_MS)).toBe(true);
    expect([world.clients.get(a, 'old/0')?.value, held(a, 'old'), held(a, 'short')]).toEqual([news, VALUES, 0]);
  });

  test('hands over its values to new members if all the members it knew were replaced', async () => {
    await write(d);
    await remove(d, e);
    const f = world.startNode({ id: 'f', seeds: [b.address] });
    await world.run(QUIET_MS);
    for (const node of [a, b, c, e]) world.kill(node);
    const g = world.startNode({ id: 'g', address: a.address, seeds: [f.address] });
    await world.run(QUIET_MS);
    world.network.heal();
    expect(await world.runUntil(() => mayRestart(d), 120 * SECOND_MS)).toBe(true);
    await world.run(QUIET_MS);
    expect([held(f), held(g), f.peers, g.peers]).toEqual([VALUES, VALUES, ['g'], ['f']]);
  });

  test('waits until a member has room for its values', async () => {
    await write(d);
    await remove(d, e);
    for (const node of [a, e]) world.kill(node);
    const config = { maxStorageBytes: 1 };
    const full = world.startNode({ id: 'full', address: a.address, seeds: [b.address], config });
    await world.run(QUIET_MS);
    for (const node of [b, c]) world.kill(node);
    world.network.heal();
    await world.run(2 * QUIET_MS);
    expect([isTold(d), d.core.cluster.repair.removalHandOver?.left]).toEqual([true, VALUES]);
    const roomy = world.startNode({ id: 'roomy', address: b.address, seeds: [full.address] });
    expect(await world.runUntil(() => mayRestart(d), 60 * SECOND_MS)).toBe(true);
    expect(held(roomy)).toBe(VALUES);
  });
});
