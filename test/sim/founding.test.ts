import { expect, test } from 'vitest';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { counting } from './world/job-cluster.js';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

const LOCK = { key: 'lock', value: { bytes: Buffer.from('v'), ttlSeconds: 60 }, condition: HELD_IF_ABSENT };

/** Starts some of the seeds. The others' machines refuse connections. */
async function startSome(machines, seeds, options = {}) {
  const site = new Site();
  const nodes = await site.startAll('n', machines, () => ({ seeds, ...options }));
  const claim = async (node = nodes[0]) => site.result(node.core.cluster.calls.change(LOCK));
  return { site, nodes, claim };
}

test.each([
  [[1], [1, 2], '10.0.0.2:8080 is'],
  [[1], [1, 2, 3], '10.0.0.2:8080 and 10.0.0.3:8080 are'],
  [[1, 2], [1, 2, 3, 4, 5], '10.0.0.3:8080, 10.0.0.4:8080 and 10.0.0.5:8080 are'],
])('new nodes %j of %j are ready, but decide nothing until one more starts', async (machines, seeds, missing) => {
  const { site, nodes, claim } = await startSome(machines, seeds);
  const why = expect.stringContaining(`${missing} missing`);
  for (const node of nodes) {
    const { cluster, jobs, state } = node.core;
    expect([node.isReady, state.now.isCutOff, await site.put(node, 'k')]).toEqual([true, true, 202]);
    expect(await claim(node)).toEqual({ kind: 'undecided', why });
    expect(await site.result(cluster.calls.read('k'))).toMatchObject({ kind: 'unreached', why });
    expect(await site.result(jobs.run(counting()))).toMatchObject({ why });
    expect(await site.next(node)).toEqual({ ok: false, detail: why, command: 'repram-node begin' });
  }
  const last = site.start('last', machines.length + 1, { seeds });
  await site.run(6);
  expect([(await claim()).kind, nodes[0].core.state.now.isCutOff]).toEqual(['written', false]);
  expect([await site.put(last, 'other'), last.get('k') !== undefined]).toEqual([201, true]);
});

test.each([[[1]], [[1, 2]]])('`begin` lets nodes %j go on', async (machines) => {
  const { site, nodes, claim } = await startSome(machines, [1, 2, 3, 4, 5]);
  expect(nodes.at(-1).begin()).toBe(true);
  await site.run(2);
  expect([(await claim()).kind, await site.put(nodes[0], 'k')]).toEqual(['written', 201]);
});

test('one `begin` is enough for new nodes that wait for silent seeds', async () => {
  const site = new Site();
  site.cut([1, 6]);
  const [node] = await site.startAll('n', [1, 6], () => ({ seeds: [1, 2, 3] }));
  expect([node.isReady, node.begin()]).toEqual([false, true]);
  await site.run(5);
  expect([(await site.result(node.core.cluster.calls.change(LOCK))).kind, await site.put(node, 'k')]).toEqual([
    'written',
    201,
  ]);
});

test('`begin` beside a node that is rejoining its cluster creates no second voter list', async () => {
  const { site, claim } = await startSome([1, 2, 3], [1, 2, 3]);
  expect((await claim()).kind).toBe('written');
  const former = site.start('former', 4, { seeds: [1, 2, 3], config: { inbound: 'auto' } });
  await site.run(6);
  const { formation } = former.core;
  formation.reachability.giveUp('inbound');
  await site.run(6);
  site.cut([4, 6]);
  formation.dialable(undefined);
  const node = site.start('new', 6, { seeds: [1, 2, 3, 4] });
  // The new node hasn't heard of the voter list yet.
  await site.world.runUntil(() => node.core.cluster.members.get('former')?.verified === true, 6000);
  expect([node.isReady, node.begin()]).toEqual([false, true]);
  await site.run(5);
  expect([node.core.cluster.listChanger.list.era.losses, (await claim(node)).kind]).toEqual([0, 'undecided']);
});

test.each([
  ['no seeds', [], {}],
  ['only loopback seeds', [{ host: '127.0.0.1', port: 8081 }], {}],
  ['--start-alone', [1, 2, 3], { config: { startAlone: true } }],
])('a node with %s decides alone', async (_, seeds, options) => {
  const { claim } = await startSome([1], seeds, options);
  expect((await claim()).kind).toBe('written');
});

test.each([
  ['has run alone', true, 'written'],
  ['has only waited', false, 'undecided'],
])('a node that %s does the same after a restart', async (_, startAlone, kind) => {
  const [disk, seeds] = [new SimDisk(), [1, 2, 3]];
  const { site, nodes, claim } = await startSome([1], seeds, { disk, config: { startAlone } });
  await site.stop(nodes[0]);
  const restarted = site.start('n1', 1, { seeds, disk });
  await site.run(6);
  expect([restarted.isReady, (await claim(restarted)).kind]).toEqual([true, kind]);
});

test('a node that joins a running cluster needs no other seeds', async () => {
  const { site } = await startSome([1, 2], [1, 2]);
  const node = site.start('n3', 3, { seeds: [1, 7, 8, 9] });
  expect(await site.put(node, 'k')).toBe(201);
});
