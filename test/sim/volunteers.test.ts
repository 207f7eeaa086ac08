// Careless volunteers of today's release. The scenario `lying-volunteer` has one that lies.

import { expect, test } from 'vitest';
import { ABSORBED_MS } from '../../src/ports/cluster-clock.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk, type SimNode } from './world/node.js';
import { network, OPEN, OpenSite } from './world/open-site.js';
import { ALL_WORK } from './world/operated-site.js';
import { at, isReady } from './world/site.js';

const DAY_MS = 86_400_000;
const MIB = 1024 * 1024;
const ROOTS = [1, 2, 3];

function lock(site: OpenSite, node: SimNode, key: string, ttlSeconds = 5, size = 1) {
  return site.result(node.change({ key, condition: HELD_IF_ABSENT, value: { bytes: Buffer.alloc(size), ttlSeconds } }));
}

function secondsLeft(node: SimNode, key: string): number {
  return ((node.core.store.get(key)?.expiresAtMs ?? 0) - node.core.clock.nowMs()) / 1000;
}

test.each([
  ['a volunteer', { config: OPEN }],
  ['a volunteer without the list', { config: {}, seeds: [1] }],
  ['an attached node', { config: { ...OPEN, inbound: 'false' } }],
  ['an attached node without the list', { config: { inbound: 'false' }, seeds: [1] }],
])('%s whose clock is a day ahead takes the time of the roots', async (_, options) => {
  const site = await network(ROOTS, []);
  site.world.network.machineAt(at(4)).wall.offsetMs = DAY_MS;
  await site.join([4], options);
  expect(await site.calls(site.node(4))).toEqual(ALL_WORK);
  for (const { core } of site.world.nodes) expect(core.clock.clusterMs() - site.world.trueMs).toBeLessThan(ABSORBED_MS);
});

test('the roots refuse the writes of a volunteer that keeps a wrong time, and no key is pinned', async () => {
  const site = await network(ROOTS, [4]);
  const volunteer = site.node(4);
  volunteer.core.clock.follow({ ms: site.world.trueMs + DAY_MS, logical: 0 });
  expect(await site.put(volunteer, 'shared')).toBe(202);
  expect((await lock(site, volunteer, 'lock')).kind).toBe('undecided');
  await site.run(30);
  expect(site.holders('shared')).toBe('n4');
  expect((await lock(site, site.node(1), 'lock')).entry.version.ms - site.world.trueMs).toBeLessThan(ABSORBED_MS);
});

test('a volunteer gets a claim that needs a higher TTL limit, without changing the list itself', async () => {
  const site = await network(ROOTS, [4]);
  const { era } = site.node(1).core.cluster.listChanger.list;
  const startMs = site.world.elapsedMs;
  expect((await lock(site, site.node(4), 'long', 3000)).kind).toBe('written');
  expect(site.world.elapsedMs - startMs).toBeLessThan(500);
  expect(site.node(1).core.cluster.listChanger.list).toMatchObject({ era, longestSeconds: 3600 });
});

test('what an offline volunteer does on its own has no effect on the others', async () => {
  const site = await network(ROOTS, [4, 5]);
  const { era } = site.node(1).core.cluster.listChanger.list;
  site.cut([4]);
  await site.run(60);
  expect(site.node(4).begin()).toBe(false);
  for (const id of ['n1', 'n2', 'n3', 'n5']) site.node(4).remove(id);
  site.heal();
  await site.run(60);
  for (const machine of [...ROOTS, 5]) {
    expect(site.node(machine).core.cluster.members.tombstones.all()).toEqual([]);
    expect(await site.calls(site.node(machine))).toEqual(ALL_WORK);
  }
  expect(site.node(1).core.cluster.listChanger.list.era).toEqual(era);
});

test('a reunion of the roots leaves a removed volunteer removed', async () => {
  const site = await network(ROOTS, [4]);
  site.cut([3, 4]);
  await site.run(40);
  for (const id of ['n3', 'n4']) site.node(1).remove(id);
  for (const id of ['n1', 'n2']) site.node(3).remove(id);
  await site.run(5);
  site.heal();
  await site.run(90);
  expect(site.node(1).peers).toEqual(['n2', 'n3']);
  expect(site.node(1).core.cluster.members.get('n4').state).toBe('removed');
});

test('a volunteer does not get the id of a root that is down, and a root takes its id back', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([1, 2]);
  site.start('n3', 7, { config: OPEN });
  await site.run(10);
  await site.join([3]);
  await site.run(10);
  expect([site.votersOf(1), site.node(1).core.cluster.members.get('n3').address]).toEqual(['n1 n2 n3', at(3)]);

  await site.kill(site.world.nodes.filter(({ id }) => id === 'n3'));
  const impostor = site.start('n3', 8, { config: OPEN });
  await site.run(30);
  expect([isReady(impostor), site.node(1).core.cluster.members.get('n3').address]).toEqual([false, at(3)]);
});

test('a volunteer waits for a root instead of starting a cluster of its own', async () => {
  const site = new OpenSite();
  site.publish(...ROOTS);
  await site.join([4]);
  expect(site.node(4).core.formation.doubt).toMatch(/^no root is answering/);
  expect(await site.put(site.node(4), 'early')).toBe(202);
  await site.join([1, 2]);
  await site.run(20);
  expect([site.votersOf(4), site.holders('early')]).toEqual(['n1 n2', 'n1 n2 n4']);
});

test('a root that was cut off copies what it missed from the roots, with the whole TTL', async () => {
  const site = await network(ROOTS, []);
  await site.join([4, 5, 6], { config: { ...OPEN, maxTtlSeconds: 600 } });
  site.cut([3]);
  await site.run(20);
  await site.put(site.node(1), 'note');
  // The volunteers reach it long before the other roots do.
  site.heal();
  const { network: links } = site.world;
  for (const other of [1, 2]) {
    links.setLink(site.node(3).machine, site.node(other).machine, { path: 'silent' });
    links.setLink(site.node(other).machine, site.node(3).machine, { path: 'silent' });
  }
  await site.run(60);
  expect(site.holders('note')).not.toContain('n3');
  for (const other of [1, 2]) {
    links.setLink(site.node(3).machine, site.node(other).machine);
    links.setLink(site.node(other).machine, site.node(3).machine);
  }
  await site.run(30);
  expect(secondsLeft(site.node(3), 'note')).toBeGreaterThan(3400);
});

test.each([true, false])('values return from a volunteer after all roots crash (disks: %s)', async (hasDisks) => {
  const site = new OpenSite();
  const disks = ROOTS.map(() => (hasDisks ? { disk: new SimDisk() } : {}));
  const startRoots = () => ROOTS.map((root, at) => site.start(`n${root}`, root, { config: OPEN, ...disks[at] }));
  site.publish(...ROOTS);
  const roots = startRoots();
  await site.join([4]);
  await site.put(site.node(1), 'kept');
  await site.kill(roots);
  startRoots();
  await site.expectHealthy();
  expect(site.holders('kept')).toBe('n1 n2 n3 n4');
});

async function smallRoots(...capsMib: number[]): Promise<OpenSite> {
  const site = new OpenSite();
  site.publish(...ROOTS);
  for (const [at, cap] of capsMib.entries())
    site.start(`n${at + 1}`, at + 1, { config: { ...OPEN, maxStorageBytes: cap * MIB } });
  await site.join([4, 5]);
  await site.run(5);
  return site;
}

/** Writes until the answer isn't 201, and returns the last key and status. */
async function fill(site: OpenSite, node: SimNode) {
  for (let count = 0; ; count++) {
    const key = `${node.id}/${count}`;
    const status = await site.result(node.put(key, Buffer.alloc(40_000), 3600));
    if (status !== 201) return { key, status };
  }
}

test('a volunteer passes on the 507 of the roots, leaves no copy, and locks nobody out', async () => {
  const site = await smallRoots(1, 1, 1);
  const { key, status } = await fill(site, site.node(4));
  await site.run(30);
  expect([status, site.holders(key)]).toEqual([507, '']);
  expect((await lock(site, site.node(4), 'lock', 5, 40_000)).kind).toBe('full');
  expect(await site.calls(site.node(5))).toEqual(ALL_WORK);
});

test('a volunteer answers 202 if the only root with room is silent, because it may have the write', async () => {
  const site = await smallRoots(1, 1, 10);
  site.world.network.setLink(site.node(3).machine, site.node(4).machine, { path: 'silent' });
  expect((await fill(site, site.node(4))).status).toBe(202);
});

test("the roots accept the last copy of another node's write soon after one of them has restarted", async () => {
  const site = await network(ROOTS, [4, 5]);
  await site.run(60);
  site.cut([4, 5]);
  await site.run(30);
  expect(await site.put(site.node(5), 'note')).toBe(202);
  await site.run(1);
  await site.kill([site.node(5), site.node(3)]);
  site.start('n3', 3, { config: OPEN });
  await site.run(2);
  site.heal();
  for (const [from, to] of [
    [3, 4],
    [4, 3],
  ])
    site.world.network.setLink(site.node(from).machine, site.node(to).machine, { path: 'silent' });
  await site.run(35);
  expect(site.holders('note')).toContain('n1 n2');
});

test('an attached node fills only its share of a root', async () => {
  const site = await smallRoots(1, 1, 1);
  await site.join([6], { config: { inbound: 'false', writeTimeoutMs: 500 }, seeds: [1] });
  await fill(site, site.node(6));
  await site.run(60);
  expect(site.node(1).core.store.held.bytes).toBeLessThan(0.92 * MIB);
  expect(await site.calls(site.node(5))).toEqual(ALL_WORK);
});

test("if one root has room for a volunteer's write, the others store it in their reserve", async () => {
  const site = await smallRoots(1, 1, 1.06);
  const { key, status } = await fill(site, site.node(4));
  await site.run(30);
  expect([status, site.holders(key)]).toEqual([507, '']);
  expect(site.node(1).core.store.held.values).toBe(site.node(3).core.store.held.values);
  expect(site.node(1).core.store.held.bytes).toBeGreaterThan(0.8 * MIB);
});

test('two roots start their cluster although the third has a wrong address and rejects them', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([3], { config: { ...OPEN, address: '10.0.0.9' } });
  await site.join([1, 2]);
  expect([site.votersOf(1), await site.put(site.node(2), 'key')]).toEqual(['n1 n2', 201]);
});

test('a former volunteer can write as an attached node', async () => {
  const site = await network([1, 2, 3], [4]);
  await site.stop(site.node(4));
  await site.join([4], { config: { ...OPEN, inbound: 'false' } });
  expect(await site.put(site.node(4), 'key')).toBe(201);
});

test('a root accepts no attached node until it can take its writes', async () => {
  const site = await network([1, 2, 3], []);
  await site.vanish(1);
  site.cut([1]);
  await site.join([1]);
  expect(site.node(1).core.tree.mayAccept).toBe(false);
  site.heal();
  await site.run(10);
  expect(site.node(1).core.tree.mayAccept).toBe(true);
});

test("the last root takes a volunteer's writes after an operator has removed the other roots", async () => {
  const site = await network(ROOTS, [4]);
  await site.vanish(2, 3);
  await site.run(10);
  for (const id of ['n2', 'n3']) site.node(1).remove(id);
  await site.run(30);
  expect([site.votersOf(4), await site.put(site.node(4), 'key')]).toEqual(['n1', 201]);
});
