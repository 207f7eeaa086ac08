import { expect, it } from 'vitest';
import { isWorthMoving } from '../../src/tree/substrate/rebalancer.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { running, SimCluster } from './scenarios/cluster.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { finish } from './scenarios/programs/programs.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

/** Starts one member for each count, with that many children. */
async function fleet(counts: readonly number[], { enclave = 'default', lastLimit = 100 } = {}) {
  const world = new World(1);
  const cluster = new SimCluster(world);
  const members = [...cluster.add(counts.length - 1), ...cluster.add(1, 'default', { maxChildren: lastLimit })];
  await recovered(await running(cluster, 0));
  const children = members.flatMap(({ address }, at) => cluster.addTransients(counts[at] ?? 0, enclave, {}, [address]));
  await cluster.startAll();
  await world.run(1000);
  const spread = () => members.map(({ node }) => node?.core.tree.substrate.children.length ?? 0);
  const moves = () =>
    cluster.transients.reduce((sum, { core }) => sum + core.tree.transient.status.reattachments.counts.goodbye, 0);
  const nextMover = async (withinMs: number) => {
    for (let ms = 0; ms < withinMs && !cluster.transients.some(isMoving); ms += 1000) await world.run(1000);
    return cluster.transients.find(isMoving);
  };
  return { world, cluster, members, children, spread, moves, nextMover };
}

function isMoving({ core }: SimNode): boolean {
  return core.tree.transient.status.state !== 'attached';
}

it('a move is never worth undoing', () => {
  const loads = [4, 12, 30].flatMap((max) =>
    Array.from({ length: max + 1 }, (_, size) => ({ size, room: max - size })),
  );
  const plus = ({ size, room }, more: number) => ({ size: size + more, room: room - more });
  for (const from of loads)
    expect(loads.filter((to) => isWorthMoving(from, to) && isWorthMoving(plus(to, 1), plus(from, -1)))).toEqual([]);
});

it('children even out without a needless move, and come to rest', async () => {
  const { world, spread, moves } = await fleet([16, 14, 0]);
  await world.run(35_000);
  const settled = spread();
  expect(Math.min(...settled)).toBeGreaterThanOrEqual(8);
  await world.run(35_000);
  expect([spread(), moves()]).toEqual([settled, settled[2]]);
});

it('many parents with old news do not flood an empty member', async () => {
  const { world, spread, moves } = await fleet([...Array(9).fill(3), 0]);
  await world.run(45_000);
  expect(spread().at(-1)).toBeOneOf([1, 2, 3]);
  expect(moves()).toBe(spread().at(-1));
});

it('a member with a higher limit gets only its share', async () => {
  const { world, spread } = await fleet([8, 0], { lastLimit: 1000 });
  await world.run(40_000);
  expect(spread()).toEqual([5, 3]);
});

it('children of another enclave stay', async () => {
  const { world, spread } = await fleet([4, 0], { enclave: 'other' });
  await world.run(20_000);
  expect(spread()).toEqual([4, 0]);
});

it('children that reach only one parent keep it, and are left alone in the end', async () => {
  const { world, cluster, members, children, spread, moves, nextMover } = await fleet([3, 0]);
  world.network.partition([children, members.slice(1)].map((seats) => seats.map((seat) => cluster.machine(seat))));
  expect(await nextMover(15_000)).toBeDefined();
  await world.run(790_000);
  expect([(await nextMover(610_000))?.id, spread(), moves()]).toEqual([undefined, [3, 0], 0]);
});

it('a child with an open conditional write stays, and a plain write survives a move', async () => {
  const { world, cluster, moves } = await fleet([4, 0, 0]);
  const callWhileMoving = async (call: (child: SimNode, key: string) => Promise<unknown>) => {
    await world.runUntil(() => cluster.transients.some(isMoving), 15_000);
    const child = cluster.transients.find(isMoving) as SimNode;
    const calls: Promise<unknown>[] = [];
    for (; isMoving(child); await world.run(1)) calls.push(call(child, `k${world.elapsedMs}`));
    await finish(world, Promise.all(calls));
    return [...new Set(await Promise.all(calls))];
  };
  const create = async ({ core }: SimNode, key: string) =>
    (await core.cluster.calls.writeIf(key, new Uint8Array(1), 300, HELD_IF_ABSENT)).kind;
  expect([await callWhileMoving(create), moves()]).toEqual([['written'], 0]);
  const put = async (child: SimNode, key: string) => {
    const write = world.clients.put(child, key, 300);
    await world.clock.sleep(500);
    return write.status;
  };
  expect([await callWhileMoving(put), moves()]).toEqual([[201], 1]);
});
