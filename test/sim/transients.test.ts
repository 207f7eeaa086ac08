import { expect, it } from 'vitest';
import { watch } from './oracle/oracle.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

function carried(): { readonly world: World; readonly parent: SimNode; readonly child: SimNode } {
  const world = new World(3);
  const parent = world.startNode();
  const child = world.startNode({ seeds: [parent.address], config: { inbound: 'false' } });
  return { world, parent, child };
}

it('a transient attaches to a member and is not listed as a peer', async () => {
  const { world, parent, child } = carried();
  const oracle = watch(world);
  expect(await world.runUntil(() => oracle.tree.parentOf(child) === parent, 1000)).toBe(true);
  await world.run(5000);
  expect([world.members, world.transients]).toEqual([[parent], [child]]);
  expect([parent.peers, child.peers]).toEqual([[], []]);
});

it('a transient can write as soon as it is attached, without waiting for seeds that it never contacts', async () => {
  const { world, parent, child } = carried();
  await world.run(100);
  const write = world.clients.put(child, 'k', 60);
  await world.run(100);
  expect(write.status).toBe(201);
  expect(world.clients.get(parent, 'k')?.value).toBe(write.value);
});

it('a new node accepts no children while it waits for its seeds, for at most a second', async () => {
  const world = new World(3);
  const dark = world.network.machineAt({ host: '10.9.9.9', port: 8080 });
  dark.hasPower = false;
  const [node, lone] = [world.startNode({ seeds: [dark.address] }), world.startNode()];
  await world.run(900);
  expect([node.core.tree.mayAccept, lone.core.tree.mayAccept]).toEqual([false, true]);
  await world.run(200);
  expect(node.core.tree.mayAccept).toBe(true);
});
