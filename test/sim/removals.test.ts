import { beforeEach, describe, expect, test } from 'vitest';
import type { SimNode } from './world/node.js';
import { startUpstream } from './world/upstream-host.js';
import { startMany, World } from './world/world.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

let world: World;
let a: SimNode;
let b: SimNode;
let c: SimNode;

beforeEach(async () => {
  world = new World(5);
  [a, b, c] = (await startMany(world, 3)) as [SimNode, SimNode, SimNode];
});

/** Shifts the machine's clock by `ms` and restarts the node on it. */
function restart(node: SimNode, ms: number, seed: SimNode | { readonly address: SimNode['address'] } = a): SimNode {
  world.kill(node);
  world.jumpClock(node, ms);
  return world.startNode({ id: node.id, address: node.address, seeds: [seed.address] });
}

describe('a node that is removed while paused and refutes its death on waking', () => {
  async function hangsAndIsRemoved(node: SimNode, hangsMs: number): Promise<void> {
    world.stall(node, hangsMs);
    await world.run(hangsMs - SECOND_MS);
    world.remove(a, node.id);
    await world.run(2 * MINUTE_MS);
  }

  test.each([
    [0, 30_000],
    [HOUR_MS, 5000],
    [HOUR_MS, 30_000],
    [HOUR_MS, 60_000],
  ])('stays removed with its clock %i ms ahead and a pause of %i ms', async (aheadMs, hangsMs) => {
    const ahead = restart(c, aheadMs);
    await world.run(MINUTE_MS);
    await hangsAndIsRemoved(ahead, hangsMs);
    expect([ahead.core.state.now.removal?.id, a.peers, b.peers]).toEqual(['n3', ['n2'], ['n1']]);
  });

  test('stays removed after an incarnation conflict with an earlier process whose clock was ahead', async () => {
    const former = restart(c, 24 * HOUR_MS);
    await world.run(MINUTE_MS);
    const present = restart(former, -24 * HOUR_MS);
    await world.run(HOUR_MS);
    await hangsAndIsRemoved(present, 30_000);
    expect([present.core.state.now.removal?.id, a.peers, b.peers]).toEqual(['n3', ['n2'], ['n1']]);
  });
});

describe('a removed node that is deliberately restarted', () => {
  test.each([0, 120_000])(
    'joins through a seed that started after the removal, with its clock %i ms behind',
    async (behindMs) => {
      world.remove(a, c.id);
      await world.run(SECOND_MS);
      const late = world.startNode({ id: 'late', seeds: [a.address] });
      await world.run(35_000);
      const again = restart(c, -behindMs, late);
      await world.run(MINUTE_MS);
      expect([again.peers, late.peers]).toEqual([
        ['late', 'n1', 'n2'],
        ['n1', 'n2', 'n3'],
      ]);
    },
  );

  test('joins through an upstream node if no remaining member knew the previous process', async () => {
    const old = startUpstream(world, { id: 'old', enclave: 'default', seeds: [a.address], flavour: 'go' });
    await world.run(MINUTE_MS);
    world.remove(a, c.id);
    await world.run(SECOND_MS);
    const late = world.startNode({ id: 'late', seeds: [a.address] });
    await world.run(35_000);
    for (const node of [a, b]) world.kill(node);
    await world.run(5 * MINUTE_MS);
    const again = restart(c, -20 * MINUTE_MS, old);
    await world.run(10 * MINUTE_MS);
    expect([again.core.state.now.removal, again.peers, late.peers]).toEqual([
      undefined,
      ['late', 'old'],
      ['n3', 'old'],
    ]);
  });

  test('replaces the previous process even if that process wakes up later', async () => {
    world.stall(c, 40_000);
    await world.run(20_000);
    world.remove(a, c.id);
    await world.run(SECOND_MS);
    const again = world.startNode({ id: c.id, seeds: [a.address] });
    await world.run(3 * MINUTE_MS);
    expect([a, b].map((node) => node.core.cluster.members.get('n3')?.address)).toEqual([again.address, again.address]);
    expect([again.core.state.now.removal, c.core.state.now.removal?.id]).toEqual([undefined, 'n3']);
  });
});

test.each([0, 24 * HOUR_MS])(
  "gossip about a removal dies down, with the removed node's clock %i ms ahead",
  async (aheadMs) => {
    const ahead = restart(c, aheadMs);
    await world.run(MINUTE_MS);
    world.remove(a, ahead.id);
    await world.run(SECOND_MS);
    world.kill(ahead);
    for (let i = 0; i < 5; i++) world.startNode({ id: `late${i}`, seeds: [a.address] });
    await world.run(5 * MINUTE_MS);
    const sent = () => world.nodes.map(({ metrics }) => metrics.value('repram_messages_sent_total', { type: 'NEWS' }));
    const before = sent();
    await world.run(10 * MINUTE_MS);
    expect(sent()).toEqual(before);
  },
);
