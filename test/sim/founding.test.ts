import { expect, test } from 'vitest';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { counting } from './world/job-cluster.js';
import { SimDisk } from './world/node.js';
import { at, isReady, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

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
])(
  'new nodes %j of %j pass the probe, but start no cluster until one more starts',
  async (machines, seeds, missing) => {
    const { site, nodes, claim } = await startSome(machines, seeds);
    const why = expect.stringContaining(`${missing} missing`);
    for (const node of nodes) {
      const { cluster, jobs, state } = node.core;
      expect([isReady(node), state.now.cluster, await site.put(node, 'k')]).toEqual([true, 'seeking', 202]);
      expect((await claim(node)).kind).toBe('undecided');
      expect((await site.result(cluster.calls.read('k'))).kind).toBe('unreached');
      expect((await site.result(jobs.run(counting()))).kind).toBe('undecided');
      expect(await site.next(node)).toEqual({ ok: false, detail: why, command: 'repram-node begin' });
    }
    const last = site.start('last', machines.length + 1, { seeds });
    await site.run(6);
    expect([(await claim()).kind, nodes[0].core.state.now.isCutOff]).toEqual(['written', false]);
    expect([await site.put(last, 'other'), last.get('k') !== undefined]).toEqual([201, true]);
  },
);

test.each([[[1]], [[1, 2]]])('`begin` lets nodes %j go on', async (machines) => {
  const { site, nodes, claim } = await startSome(machines, [1, 2, 3, 4, 5]);
  expect(nodes.at(-1).begin()).toBe(true);
  await site.run(2);
  expect([(await claim()).kind, await site.put(nodes[0], 'k')]).toEqual(['written', 201]);
});

test("nodes that aren't seeds don't make up for a missing seed", async () => {
  const { site, nodes, claim } = await startSome([1, 3, 4], [1, 2]);
  expect(nodes.map((node) => node.core.state.now.cluster)).toEqual(['seeking', 'seeking', 'seeking']);
  expect(nodes[1].begin()).toBe(true);
  await site.run(6);
  expect([site.clusters, (await claim()).kind]).toEqual([['n1 n3 n4'], 'written']);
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
  ['only itself as a seed', [1], {}],
  ['--start-alone', [1, 2, 3], { config: { startAlone: true } }],
])('a node with %s decides alone', async (_, seeds, options) => {
  const { claim } = await startSome([1], seeds, options);
  expect((await claim()).kind).toBe('written');
});

test.each([
  ['has run alone', true, 'written'],
  ['has only waited', false, 'undecided'],
])('a node that %s does the same after a restart', async (_, startAlone, kind) => {
  const disk = new SimDisk();
  const seeds = [1, 2, 3];
  const { site, nodes, claim } = await startSome([1], seeds, { disk, config: { startAlone } });
  await site.stop(nodes[0]);
  const restarted = site.start('n1', 1, { seeds, disk });
  await site.run(6);
  expect([isReady(restarted), (await claim(restarted)).kind]).toEqual([true, kind]);
});

test('a node that joins a running cluster needs no other seeds', async () => {
  const { site } = await startSome([1, 2], [1, 2]);
  const node = site.start('n3', 3, { seeds: [1, 7, 8, 9] });
  expect(await site.put(node, 'k')).toBe(201);
});

function ordersOf(items) {
  if (items.length < 2) return [items];
  return items.flatMap((item) => ordersOf(items.filter((each) => each !== item)).map((rest) => [item, ...rest]));
}

/** Starts the machines in this order. Each entry of `seedsOf` lists one machine's seeds. */
async function startInOrder(order, seedsOf, pauseS, seed) {
  const site = new Site(undefined, seed);
  const nodes = [];
  for (const machine of order) {
    nodes.push(site.start(`n${machine}`, machine, { seeds: seedsOf[machine], config: { inbound: 'auto' } }));
    await site.run(pauseS);
    // A serial rollout starts the next node only then.
    if (pauseS > 3) expect(await site.world.runUntil(() => nodes.every(isReady), 10_000), `${order}`).toBe(true);
  }
  return { site, nodes };
}

/** Every node votes on the same list, and no first list was ever replaced by a rival. */
async function expectOneCluster(site, label) {
  const { nodes } = site.world;
  const listOf = (node) => node.core.cluster.voterTable.list;
  const eras = new Set();
  const haveAllVotes = () => {
    for (const node of nodes) if (listOf(node)) eras.add(listOf(node).era.by);
    return nodes.every((node) => node.isReady && listOf(node)?.voters.length === nodes.length);
  };
  expect([await site.world.runUntil(haveAllVotes, 20_000), eras.size], label).toEqual([true, 1]);
  expect((await site.result(nodes[0].core.cluster.calls.change(LOCK))).kind, label).toBe('written');
}

const PAUSES_S = [0, 0.3, 4];

test.each([
  ['the same list', { 1: [1, 2, 3], 2: [1, 2, 3], 4: [1, 2, 3] }],
  ['each other', { 1: [2, 3], 2: [1, 3], 3: [1, 2] }],
  ['a ring', { 1: [2], 2: [3], 3: [4], 4: [1] }],
  ['a chain', { 1: [], 2: [1], 3: [2] }],
  ['a chain that ends in a pair', { 1: [2], 2: [1], 3: [2] }],
  ['a star', { 1: [1], 2: [1], 3: [1] }],
  ['lists with a dead seed', { 1: [2, 9], 2: [3, 9], 3: [1, 9] }],
])('nodes whose seeds are %s form one cluster in every start order', async (_, seedsOf) => {
  const machines = Object.keys(seedsOf).map(Number);
  for (const [seed, order] of ordersOf(machines).entries()) {
    for (const pauseS of PAUSES_S) {
      const { site } = await startInOrder(order, seedsOf, pauseS, seed);
      await expectOneCluster(site, `${order}, ${pauseS} s apart`);
    }
  }
});

test('a chain whose last seed is down starts no cluster in any order, until that seed starts', async () => {
  const seedsOf = { 1: [9], 2: [1], 3: [2], 4: [3] };
  for (const [seed, order] of ordersOf([1, 2, 3, 4]).entries()) {
    for (const pauseS of PAUSES_S) {
      const { site, nodes } = await startInOrder(order, seedsOf, pauseS, seed);
      await site.run(5);
      const states = nodes.map((node) => `${node.core.state.now.cluster} ${isReady(node)}`);
      expect(states, `${order}, ${pauseS} s apart`).toEqual(nodes.map(() => 'seeking true'));
      site.start('n9', 9);
      await expectOneCluster(site, `${order}, ${pauseS} s apart`);
    }
  }
});

test('a node that lacks its seeds is named by the others, and they go on once it has stopped', async () => {
  const site = new Site();
  const stray = site.start('stray', 4, { seeds: [1, 8, 9, 10] });
  site.start('n1', 1, { seeds: [1, 2, 3] });
  await site.run(4);
  const node = site.start('n2', 2, { seeds: [1, 2, 3] });
  await site.run(6);
  expect((await site.next(node)).detail).toContain('stray is still waiting');
  await site.stop(stray);
  await site.run(6);
  expect(await site.put(node, 'k')).toBe(201);
});

test.each([
  ['its only seed', [5], 'written'],
  ['one of its two seeds', [5, 6], 'written'],
  ['one of its three seeds', [5, 6, 7], 'undecided'],
  ['not its seed', [6], 'undecided'],
])('a node meets a later upstream node that is %s', async (_, seeds, kind) => {
  const { site, nodes, claim } = await startSome([1], seeds);
  startUpstream(site.world, { id: 'old', enclave: 'default', address: at(5), flavour: 'go', seeds: [at(1)] });
  await site.run(10);
  expect([nodes[0].peers, isReady(nodes[0]), (await claim()).kind]).toEqual([['old'], true, kind]);
  expect(await site.put(nodes[0], 'k')).toBe(kind === 'written' ? 201 : 202);
});

test('a node starts no cluster if its only seed admits it, but can then not be reached', async () => {
  const site = new Site();
  const seed = site.start('seed', 1, { seeds: [3], config: { address: '10.0.0.9' } });
  const joiner = site.start('joiner', 2, { seeds: [1] });
  await site.run(20);
  expect([seed, joiner].map((node) => node.core.state.now.cluster)).toEqual(['seeking', 'seeking']);
});
