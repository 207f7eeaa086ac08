import { expect, test } from 'vitest';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { SimDisk } from './world/node.js';
import { network, OPEN, OpenSite } from './world/open-site.js';
import { ALL_WORK, NONE_WORK } from './world/operated-site.js';
import { isReady } from './world/site.js';

test('only roots vote, so volunteers can vanish without a trace', async () => {
  const site = await network([1, 2, 3], [4, 5, 6, 7]);
  await site.join([8], { config: {}, seeds: [1] });
  await site.join([9, 10], { enclave: 'theirs' });
  expect(site.votersOf(8)).toBe('n1 n2 n3');
  expect(site.world.nodes.every(isReady)).toBe(true);
  await site.vanish(4, 5, 6, 9, 10);
  await site.stop(site.node(7));
  await site.expectHealthy(1);
  expect(await site.next(site.node(1))).toEqual({ ok: true, detail: 'all 3 roots are ready' });
});

test('volunteers vote until there is a third root, and again when there is none', async () => {
  const site = await network([1, 2], [3, 4]);
  expect(site.votersOf(1)).toBe('n1 n2 n3 n4');
  for (const [roots, voters] of [
    [[1, 2, 4], 'n1 n2 n4'],
    [[1, 2], 'n1 n2 n3 n4'],
  ] as const) {
    site.publish(...roots);
    await site.result(site.node(1).omega?.refresh() as Promise<void>);
    await site.expectHealthy(45);
    expect(site.votersOf(1)).toBe(voters);
  }
});

test.each(['stops', 'dies'])('no volunteer takes the seat of a root that %s', async (how) => {
  const site = await network([1, 2, 3], [4, 5, 6]);
  await (how === 'stops' ? site.stop(site.node(3)) : site.vanish(3));
  await site.run(300);
  await site.join([7]);
  expect(isReady(site.node(7))).toBe(true);
  expect(site.votersOf(1)).toBe(how === 'stops' ? 'n1 n2' : 'n1 n2 n3');
  await site.vanish(4, 5, 6);
  expect(await site.calls(site.node(7))).toEqual(ALL_WORK);
  await site.join([3]);
  await site.expectHealthy(5);
  expect(site.votersOf(1)).toBe('n1 n2 n3');
});

test('roots that restart without their root list admit each other, and give no volunteer a vote', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  // Nodes of this release would pass their list on to each restarted root.
  await site.join([1, 2, 3, 4], { config: { ...OPEN, protocol: PREVIOUS_PROTOCOL } });
  await site.run(10);
  site.world.discovery.weather = 'down';
  for (const machine of [1, 2, 3]) {
    await site.stop(site.node(machine));
    await site.join([machine], { seeds: [1, 2, 3], config: { ...OPEN, cacheDir: '/empty' } });
    await site.run(10);
    expect(site.node(machine).core.cluster.members.roots.isAwaited).toBe(true);
  }
  await site.run(30);
  expect(site.votersOf(1)).toBe('n1 n2 n3');
  expect(await site.calls(site.node(3))).toEqual(ALL_WORK);
  site.start('stranger', 5, { seeds: [1, 2, 3] });
  await site.run(10);
  expect(site.node(1).peers).not.toContain('stranger');
  site.world.discovery.weather = 'truth';
  await site.result(Promise.all(site.world.nodes.map((node) => node.omega?.refresh())));
  await site.run(45);
  expect(site.votersOf(1)).toBe('n1 n2 n3');
});

test('an idle volunteer finds the new voters after all the previous roots are gone', async () => {
  const site = await network([1, 2, 3], [4, 5, 6, 7]);
  site.publish(5, 6, 7);
  for (const machines of [[4], [5, 6, 7], [1, 2, 3]]) {
    await site.result(Promise.all(machines.map((machine) => site.node(machine).omega?.refresh())));
    await site.run(20);
  }
  await site.vanish(1, 2, 3);
  await site.run(20);
  expect(site.votersOf(4)).toBe('n5 n6 n7');
  expect(await site.calls(site.node(4))).toEqual(ALL_WORK);
});

test('running roots hand their votes to the roots of a newer list', async () => {
  const site = await network([1, 2, 3], [4]);
  site.publish(1, 5, 6);
  await site.join([5, 6]);
  await site.expectHealthy(45);
  expect([site.votersOf(4), site.removed]).toEqual(['n1 n5 n6', []]);
});

test.each([
  { dead: [1, 2, 3], roots: [6, 7, 8] },
  { dead: [1, 2, 3, 5], roots: [6, 7, 8] },
  { dead: [2, 3], roots: [1, 7, 8] },
  { dead: [2, 3], roots: [1] },
  { dead: [3], roots: [1, 2] },
  { dead: [1, 2, 3], roots: [4, 5] },
])('a list of $roots restores a network that has lost $dead', async ({ dead, roots }) => {
  const site = await network([1, 2, 3], [4, 5]);
  await site.put(site.node(4), 'kept');
  await site.vanish(...dead);
  site.publish(...roots);
  await site.join(roots.filter((machine) => machine > 5));
  await site.expectHealthy(120);
  expect(site.clusters).toEqual([site.holders('kept')]);
  // Only roots remove dropped roots, and roots that started afterwards have never heard of them.
  const known = roots.some((machine) => machine <= 5) ? dead.filter((machine) => machine <= 3) : [];
  expect(site.removed).toEqual(known.map((machine) => `n${machine}`));
});

test('new roots get rid of dead voters that only a data directory remembers', async () => {
  const site = await network([1, 2, 3], []);
  const disk = new SimDisk();
  await site.join([4], { disk });
  await site.vanish(1, 2, 3, 4);
  site.publish(6, 7, 8);
  await site.join([4], { disk });
  await site.join([6, 7, 8]);
  await site.expectHealthy(120);
  expect(site.votersOf(4)).toBe('n6 n7 n8');
});

test('a replayed list removes nobody, even on nodes that have seen no other list', async () => {
  const site = new OpenSite();
  site.publish(1, 4, 5);
  await site.join([1, 4, 5]);
  for (const machine of [1, 4, 5]) site.world.discovery.cutOff.add(site.node(machine).machine);
  site.publish(1, 2, 3, 6);
  await site.join([2, 3, 6]);
  await site.vanish(2, 3, 6);
  await site.run(120);
  expect(site.removed).toEqual([]);
});

test('volunteers that are cut off from the new roots remove nobody', async () => {
  const site = await network([1, 2, 3], [4, 5, 6]);
  site.cut([5, 6]);
  site.publish(4);
  await site.run(120);
  expect(site.removed).toEqual([]);
  expect(await site.calls(site.node(5))).toEqual(NONE_WORK);
});

test('a dropped root that was only cut off returns as a volunteer', async () => {
  const site = await network([1, 2, 3], [4]);
  site.cut([3]);
  site.publish(1, 2, 4);
  await site.run(120);
  expect(site.removed).toEqual(['n3']);
  site.heal();
  await site.expectHealthy();
  expect([site.clusters, site.votersOf(3)]).toEqual([['n1 n2 n3 n4'], 'n1 n2 n4']);
});

test('volunteers vote again if a newer list drops a root that has stopped', async () => {
  const site = await network([1, 2, 3], [4]);
  await site.stop(site.node(3));
  site.publish(1, 2);
  await site.expectHealthy(60);
  expect(site.votersOf(1)).toBe('n1 n2 n4');
});

test('a dropped root is removed although it saw the newer list before it died', async () => {
  const site = await network([1, 2, 3], [4]);
  await site.vanish(1, 2);
  site.publish(4, 7, 8);
  await site.run(45);
  await site.vanish(3);
  await site.join([7, 8]);
  await site.expectHealthy(120);
  expect(site.removed).toEqual(['n1', 'n2', 'n3']);
});
