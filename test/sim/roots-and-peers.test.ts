import { expect, onTestFinished, test, vi } from 'vitest';
import { SimDisk } from './world/node.js';
import { NodeLog } from './world/node-log.js';
import { network, OPEN, OpenSite } from './world/open-site.js';
import { at, isReady } from './world/site.js';

test('a node with --peers trusts nobody during its first refresh, and joins its peers if that fails', async () => {
  const site = new OpenSite();
  site.world.discovery.weather = 'silent';
  await site.join([1], { config: { network: 'public' } });
  const node = site.world.startNode({ id: 'n2', address: at(2), config: OPEN, seeds: [at(1)] });
  const { roots } = node.core.cluster.members;
  await site.run(1);
  expect([roots.isPending, roots.trusts(at(9))]).toEqual([true, false]);
  await site.run(20);
  expect([isReady(node), site.votersOf(2)]).toEqual([true, 'n1 n2']);

  site.world.discovery.weather = 'truth';
  site.publish(1, 2);
  await site.result(node.omega?.refresh() as Promise<void>);
  expect([roots.trusts(at(1)), roots.trusts(at(9))]).toEqual([true, false]);
});

test('a node joins through the roots only if its running peers are all volunteers', async () => {
  const site = await network([1, 2, 3], [4]);
  const start = (machine: number, peers: number[]) =>
    site.world.startNode({ id: `n${machine}`, address: at(machine), config: OPEN, seeds: peers.map((n) => at(n)) });
  const nodes = [start(5, [4]), start(6, [4, 9]), start(7, [4, 1]), start(8, [9])];
  await site.run(20);
  expect(nodes.map(isReady)).toEqual([true, true, true, false]);
  expect(nodes.map(({ omega }) => omega?.ownSeeds().length)).toEqual([3, 3, 0, 0]);
});

test('only a root without a data directory warns about claims, and only once', async () => {
  const warn = vi.spyOn(NodeLog.prototype, 'warn');
  onTestFinished(() => warn.mockRestore());
  const site = new OpenSite();
  site.publish(1, 2);
  site.world.startNode({ id: 'n1', address: at(1), config: OPEN, disk: new SimDisk() });
  const warnings = () => warn.mock.calls.filter(([text]) => text.includes('may forget locks'));
  await site.run(5);
  expect(warnings()).toEqual([]);
  await site.join([2, 3]);
  site.publish(1, 2);
  await site.result(site.node(2).omega?.refresh() as Promise<void>);
  expect(warnings()).toHaveLength(1);
});
