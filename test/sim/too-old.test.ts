// Nodes of 0.9.0 and earlier are kept out. Here they run today's code, but announce protocol 18.

import { beforeEach, expect, test, vi } from 'vitest';
import { viewOf } from '../../src/api/status/cluster-view.js';
import { reportOf } from '../../src/api/status/own-report.js';
import { readinessOf } from '../../src/api/status/readiness.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { at, isReady, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

const ALL = [1, 2, 3];
const OLD = { protocol: PREVIOUS_PROTOCOL - 1 };

let site = new Site();
beforeEach(() => {
  site = new Site();
});

const refusedBy = (node) => node.core.cluster.members.tooOld.recent.map(({ id }) => id);
const lock = async (node) => {
  const change = { key: 'lock', condition: HELD_IF_ABSENT, value: { bytes: Buffer.from('x'), ttlSeconds: 60 } };
  return (await site.result(node.change(change)))?.kind;
};

test('a joiner that is too old is refused, and starts no cluster of its own', async () => {
  const nodes = await site.startAll('n', ALL, () => ({ seeds: ALL }));
  const old = site.start('old', 4, { seeds: ALL, config: OLD });
  await site.run(60);
  expect(nodes.map(refusedBy)).toEqual([['old'], ['old'], ['old']]);
  expect(nodes.map((node) => node.peers.length)).toEqual([2, 2, 2]);
  expect([isReady(old), await lock(old), await site.put(old, 'key')]).toEqual([false, 'undecided', 202]);
  expect(readinessOf(old.core).text).toContain('upgrade it to 0.10.0 first');
});

test('a node whose seed is too old waits, and joins once that seed is upgraded', async () => {
  const old = site.start('seed', 1, { config: OLD });
  await site.run(6);
  const node = site.start('new', 2, { seeds: [1] });
  await site.run(60);
  expect([isReady(node), await lock(node), refusedBy(node)]).toEqual([false, 'undecided', ['seed']]);
  expect(node.core.formation.alone?.cause).toBe('too-old');
  await site.stop(old);
  site.start('seed', 1, { config: { protocol: PREVIOUS_PROTOCOL } });
  await site.run(10);
  expect([site.clusters, isReady(node), refusedBy(node)]).toEqual([['new seed'], true, []]);
});

test('a restarted majority does not go on without a member that is too old, nor advise that', async () => {
  const disks = ALL.map(() => new SimDisk());
  const nodes = await site.startAll('n', ALL, (machine) => ({
    seeds: machine > 1 ? [1] : [],
    disk: disks[machine - 1],
  }));
  for (const node of nodes) site.world.kill(node);
  site.start('n3', 3, { disk: disks[2], config: OLD });
  const second = site.start('n2', 2, { disk: disks[1] });
  const first = site.start('n1', 1, { disk: disks[0] });
  await site.run(60);
  expect([isReady(first), isReady(second), first.core.formation.doubtCommand]).toEqual([false, false, undefined]);
  expect(first.core.formation.doubt).toContain('upgrade it to 0.10.0 first');
});

test('a node does not join through a seed of 0.10.0 whose enclave still has a node that is too old', async () => {
  const seed = site.start('seed', 1, { config: { protocol: PREVIOUS_PROTOCOL } });
  await site.run(6);
  // A real node of 0.10.0 admits the old node.
  const admitted = vi.spyOn(seed.core.cluster.members, 'refusesAsTooOld').mockReturnValue(false);
  const old = site.start('old', 2, { seeds: [1], config: OLD });
  await site.run(6);
  const node = site.start('new', 3, { seeds: [1] });
  await site.run(30);
  admitted.mockRestore();
  expect([seed.peers, old.peers, isReady(node), refusedBy(node)]).toEqual([['old'], ['seed'], false, ['old']]);
});

test('a member that is rolled back too far counts for no quorum', async () => {
  const [n1, n2, n3] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
  site.world.kill(n2);
  site.world.kill(n3);
  site.start('n3', 3, { seeds: ALL, config: OLD });
  await site.run(60);
  expect([await site.put(n1, 'key'), await lock(n1), site.holders('key')]).toEqual([202, 'undecided', 'n1']);
  const view = viewOf(n1.core, reportOf(n1.core), { answerOf: () => undefined });
  expect([view.assessment.advice, view.tips]).toEqual([expect.stringMatching(/^n3 runs .* 0.10.0 first$/), []]);
});

test('a node that an upstream node has described does not pass for an upstream node', async () => {
  const upstream = startUpstream(site.world, { id: 'go', address: at(9), flavour: 'go', seeds: [] });
  site.start('old', 1, { seeds: [upstream.address], config: OLD });
  await site.run(6);
  const node = site.start('new', 2, { seeds: [upstream.address] });
  await site.run(120);
  expect([node.peers, refusedBy(node), node.core.cluster.members.replicaCount()]).toEqual([['go'], ['old'], 2]);
  expect([await site.put(node, 'key'), site.holders('key')]).toEqual([201, 'new']);
});
