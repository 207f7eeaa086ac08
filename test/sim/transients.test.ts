import { expect, it } from 'vitest';
import { readinessOf } from '../../src/api/status/readiness.js';
import { watch } from './oracle/oracle.js';
import { running, SimCluster } from './scenarios/cluster.js';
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

it('a new node accepts no attached nodes while it waits for its seeds, for at most a second', async () => {
  const world = new World(3);
  const dark = world.network.machineAt({ host: '10.9.9.9', port: 8080 });
  dark.hasPower = false;
  const node = world.startNode({ seeds: [dark.address] });
  const lone = world.startNode();
  await world.run(900);
  expect([node.core.tree.mayAccept, lone.core.tree.mayAccept]).toEqual([false, true]);
  await world.run(200);
  expect(node.core.tree.mayAccept).toBe(true);
});

it('a transient reports that its parent is cut off, and moves as soon as it can reach the majority', async () => {
  const world = new World(3);
  const [parent, ...others] = (await running(new SimCluster(world), 3)).nodes;
  if (parent === undefined) throw new Error('no parent');
  const child = world.startNode({ seeds: [parent.address], config: { inbound: 'false' } });
  await world.run(5000);
  const majority = others.map(({ machine }) => machine);
  world.network.partition([[parent.machine, child.machine], majority]);
  expect(await world.runUntil(() => child.core.state.now.isCutOff, 10_000)).toBe(true);
  await world.run(20_000);
  expect(readinessOf(child.core).text).toContain(`[+] tree: attached to ${parent.id}, which is cut off`);
  const write = world.clients.put(child, 'k', 600);
  world.network.heal();
  world.network.partition([[parent.machine], majority]);
  expect(await world.runUntil(() => others.every((node) => node.get(write.key) !== undefined), 15_000)).toBe(true);
  expect([child.core.state.now.isCutOff, parent.core.state.now.isCutOff]).toEqual([false, true]);
});

it('a transient does not flap between its own enclave, which has no majority, and another enclave', async () => {
  const world = new World(3);
  const oracle = watch(world);
  const cluster = new SimCluster(world);
  const [abroad, home, lost] = [...cluster.add(1, 'other'), ...cluster.add(2)];
  await running(cluster, 0);
  if (!abroad || !home || !lost) throw new Error('no seats');
  await world.run(5000);
  world.network.partition([[cluster.machine(lost)], [cluster.machine(home), cluster.machine(abroad)]]);
  const child = world.startNode({ seeds: [abroad.address], config: { inbound: 'false' } });
  world.network.partition([[cluster.machine(lost)], [child.machine]]);
  await world.run(60_000);
  expect([oracle.tree.parentOf(child)?.id, child.core.state.now.isCutOff]).toEqual([home.id, true]);
  expect(oracle.tree.welcomes(child)).toBeLessThanOrEqual(2);
});

it('a transient gives its values back to the only member of its enclave, while that member waits for "begin"', async () => {
  const world = new World(3);
  const cluster = new SimCluster(world);
  const [, only] = [...cluster.add(1, 'other'), ...cluster.add(1)];
  await running(cluster, 0);
  if (!only?.node) throw new Error('no seats');
  const child = world.startNode({ seeds: [only.address], config: { inbound: 'false' } });
  await world.run(5000);
  const write = world.clients.put(child, 'k', 600);
  await world.run(2000);
  world.kill(only.node);
  cluster.start(only);
  await world.run(30_000);
  expect(only.node.core.formation.isSettled).toBe(false);
  expect(world.clients.get(only.node, 'k')?.value).toBe(write.value);
});
