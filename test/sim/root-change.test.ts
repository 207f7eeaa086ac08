import { expect, onTestFinished, test, vi } from 'vitest';
import { viewOf } from '../../src/api/status/cluster-view.js';
import { reportOf } from '../../src/api/status/own-report.js';
import { formatHostPort } from '../../src/basics/address.js';
import { ed25519 } from '../../src/host/omega-io/signing.js';
import { formatPublicKey } from '../../src/omega/root-list.js';
import { olderRootLists } from '../../src/operations/root-change.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { DAY_S, KEYS, OTHER_KEYS, signedLine } from '../support/root-lists.js';
import { PUBLIC_KEY } from './world/discovery.js';
import { adding, taking, taskIn } from './world/job-cluster.js';
import { SimDisk, type SimNode } from './world/node.js';
import { network, OPEN, OpenSite } from './world/open-site.js';
import { ALL_WORK } from './world/operated-site.js';
import { at } from './world/site.js';

const ATTACHED = { config: { ...OPEN, inbound: 'false' } } as const;
const TWO_KEYS = { config: { ...OPEN, omegaPublicKeys: [PUBLIC_KEY, formatPublicKey(OTHER_KEYS.publicKey)] } };
const PREVIOUS = { config: { ...OPEN, protocol: PREVIOUS_PROTOCOL } } as const;

function lineOf(site: OpenSite, roots: number[], days: number, keys = KEYS): string {
  const nodes = roots.map((machine) => formatHostPort(at(machine)));
  return signedLine({ nodes, keys, expiresS: Math.floor(site.world.trueMs / 1000) + days * DAY_S });
}

/** Publishes a list that only one node's DNS serves, and makes that node fetch it. */
async function refresh(site: OpenSite, machine: number, roots: number[], keys = KEYS): Promise<void> {
  const { discovery } = site.world;
  discovery.replayed ??= discovery.newest;
  const addresses = roots.map((root) => at(root));
  discovery.publish(addresses, site.world.trueMs / 1000 + 7 * DAY_S, keys);
  discovery.ownLists.set(site.node(machine).machine, discovery.newest as string);
  await site.result(site.node(machine).omega?.refresh() as Promise<void>);
}

/** The ids of the nodes whose list names other roots. */
function behind(site: OpenSite, roots: number[]): string[] {
  const wanted = roots.map((machine) => formatHostPort(at(machine))).sort();
  const hasIt = ({ omega }: SimNode): boolean => omega?.status().list?.nodes.toSorted().join() === wanted.join();
  return site.world.nodes.filter((node) => !hasIt(node)).map(({ id }) => id);
}

function warningOf(site: OpenSite, { core }: SimNode) {
  const answerOf = (id: string) => {
    const other = site.world.nodes.find((node) => node.id === id);
    return other && { role: other.core.tree.role, children: [], peers: [], ...reportOf(other.core) };
  };
  const { known, believed } = viewOf(core, reportOf(core), { answerOf });
  return olderRootLists(known, believed);
}

/** Makes a node answer older stamps with a line of its own choice. */
function lie(node: SimNode, line: string): void {
  const { rootLists } = node.core.cluster;
  rootLists.keeper = { line, offer: () => undefined };
  rootLists.spread({ expiresS: Number.MAX_SAFE_INTEGER, hash: 1 });
}

test.each([
  ['an old root', 1],
  ['a volunteer of another enclave', 11],
  ['an attached node', 13],
])('a list that %s fetches reaches every node within 10 s, although messages are lost', async (_, machine) => {
  const site = await network([1, 2, 3], [4, 5, 6, 7, 8, 9, 10]);
  await site.join([11, 12], { enclave: 'theirs' });
  await site.join([13, 14], ATTACHED);
  await site.run(5);
  site.world.network.setBase({ loss: 0.2 });
  await refresh(site, machine, [4, 5, 6]);
  await site.run(10);
  expect(behind(site, [4, 5, 6])).toEqual([]);
});

test('nodes that were cut off or down get the list when they are back, although their DNS lags', async () => {
  const site = await network([1, 2, 3], [4, 5, 6, 7]);
  const disk = new SimDisk();
  await site.join([8], { disk });
  await site.join([9], ATTACHED);
  await site.vanish(8);
  site.cut([7, 9]);
  await refresh(site, 1, [4, 5, 6]);
  await site.run(20);
  expect(behind(site, [4, 5, 6])).toEqual(['n7', 'n9']);
  for (const machine of [1, 2, 3]) await site.stop(site.node(machine));
  site.heal();
  site.start('n8', 8, { config: OPEN, disk });
  await site.run(10);
  expect(behind(site, [4, 5, 6])).toEqual([]);
  await site.expectHealthy(10);
});

test('a root that restarts without its list gets it from its peers, although DNS is down', async () => {
  const site = await network([1, 2, 3], [4]);
  site.world.discovery.weather = 'down';
  await site.stop(site.node(1));
  await site.join([1], { seeds: [2, 3], config: { ...OPEN, cacheDir: '/empty' } });
  await site.run(10);
  expect([behind(site, [1, 2, 3]), site.votersOf(1)]).toEqual([[], 'n1 n2 n3']);
});

test('the old roots can all be killed as soon as `next` names them', async () => {
  const site = await network([1, 2, 3], [4, 5, 6, 7]);
  await refresh(site, 1, [4, 5, 6]);
  const startMs = site.world.elapsedMs;
  let answer = await site.next(site.node(1));
  expect(answer.ok).toBe(false);
  while (!answer.ok && site.world.elapsedMs - startMs < 10_000) {
    await site.run(0.05);
    answer = await site.next(site.node(1));
  }
  expect(answer.detail).toContain('; the old roots n1, n2 and n3 may stop now');
  for (const machine of [1, 2, 3]) site.world.kill(site.node(machine));
  expect(await site.calls(site.node(7))).toEqual(ALL_WORK);
  expect(site.votersOf(7)).toBe('n4 n5 n6');
  await site.run(10);
  expect(await site.next(site.node(4))).toEqual({ ok: true, detail: 'all 3 roots are ready' });
});

test('`next` keeps an old root while a new root is not running', async () => {
  const site = await network([1, 2, 3], [4]);
  await refresh(site, 1, [1, 2, 5]);
  await site.run(20);
  expect(await site.next(site.node(1))).toEqual({
    ok: false,
    detail: `the root at ${formatHostPort(at(5))} is not running; start it before you stop n3`,
  });
  await site.join([5]);
  await site.run(10);
  expect(await site.next(site.node(5))).toEqual({
    ok: true,
    detail: 'all 3 roots are ready; the old root n3 may stop now',
  });
});

test('nodes that cannot verify the list are named, and block `next` only if the roots have changed', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([1, 2, 4], TWO_KEYS);
  await site.join([3]);
  await site.run(10);
  expect(warningOf(site, site.node(2))).toBeUndefined();
  await refresh(site, 1, [1, 2, 3], OTHER_KEYS);
  await site.run(10);
  expect(warningOf(site, site.node(2))?.nodes).toEqual(['n3']);
  expect((await site.next(site.node(2))).ok).toBe(true);
  await refresh(site, 1, [1, 3, 4], OTHER_KEYS);
  await site.run(10);
  expect((await site.next(site.node(1))).detail).toMatch(/^n3 still has an older root list/);
});

test('an attached node with an older list is named', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([1, 2, 3], TWO_KEYS);
  await site.join([4], ATTACHED);
  await refresh(site, 1, [1, 2, 3], OTHER_KEYS);
  await site.run(5);
  for (const machine of [1, 2, 3]) expect(warningOf(site, site.node(machine))?.nodes).toEqual(['n4']);
});

test('a root of 0.10.0 is sent no list, and blocks `next` until it has fetched the list itself', async () => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([1, 2, 4]);
  await site.join([3, 5], PREVIOUS);
  await site.run(10);
  await refresh(site, 1, [1, 3, 4]);
  await site.run(10);
  expect(behind(site, [1, 3, 4])).toEqual(['n3', 'n5']);
  const why = 'n3 runs 0.10.0, and gets lists only from its own source';
  expect(warningOf(site, site.node(1))?.detail).toBe(`n3 still has an older root list. ${why}`);
  expect(await site.next(site.node(1))).toEqual({ ok: false, detail: `n3 still has an older root list; ${why}` });
  site.world.discovery.replayed = undefined;
  await site.result(site.node(3).omega?.refresh() as Promise<void>);
  await site.run(10);
  expect((await site.next(site.node(1))).detail).toBe(
    'all 3 roots are ready; the old root n2 may stop now, but n5 may not know the new roots yet',
  );
});

test('`next` names a node whose parent cannot pass a list on', async () => {
  const site = await network([1, 2, 3], [4]);
  await site.join([5], { config: { network: 'public' }, seeds: [1] });
  for (const machine of [1, 2, 3, 4]) void site.node(machine).core.tree.substrate.releaseChildren(0);
  await site.join([6], ATTACHED);
  await site.run(10);
  await refresh(site, 1, [1, 2, 4]);
  await site.run(10);
  expect((await site.next(site.node(1))).detail).toMatch(/n3 may stop now, but n6 may not know the new roots yet$/);
});

test("a volunteer's forged lists cost few signature checks and no fetch, and delay no real list", async () => {
  const site = await network([1, 2, 3], [4, 5]);
  const forged = lineOf(site, [1, 2, 5], 9, OTHER_KEYS);
  const verify = vi.spyOn(ed25519, 'verify');
  onTestFinished(() => verify.mockRestore());
  const fetches = () => site.node(1).metrics.value('repram_omega_refreshes_total', { outcome: 'ok' });
  const before = fetches();
  site.node(5).core.cluster.roster.become({ rootListS: Number.MAX_SAFE_INTEGER });
  for (let tenth = 0; tenth < 600; tenth++) {
    lie(site.node(5), forged);
    await site.run(0.1);
  }
  // Each of the four other nodes checks one list every 10 s.
  expect(verify.mock.calls.length).toBeGreaterThan(0);
  expect(verify.mock.calls.length).toBeLessThanOrEqual(4 * 6);
  expect(fetches()).toBe(before);
  expect(warningOf(site, site.node(1))).toBeUndefined();
  await refresh(site, 4, [1, 2, 4]);
  await site.run(10);
  expect(behind(site, [1, 2, 4])).toEqual(['n5']);
});

test('made-up children share one budget, which does not limit the roots', async () => {
  const site = await network([1, 2, 3], [4]);
  const forged = lineOf(site, [1, 2, 4], 9, OTHER_KEYS);
  const { keeper } = site.node(4).core.cluster.rootLists;
  const verify = vi.spyOn(ed25519, 'verify');
  onTestFinished(() => verify.mockRestore());
  for (let child = 0; child < 1000; child++) keeper?.offer(forged, { id: `child ${child}`, kind: 'other' });
  expect(verify).toHaveBeenCalledTimes(16);
  site.publish(1, 2, 4);
  keeper?.offer(site.world.discovery.newest as string, { id: 'n1', kind: 'root' });
  expect(behind(site, [1, 2, 4])).toEqual(['n1', 'n2', 'n3']);
});

test.each([
  ['an older list', [1, 2, 4], 6],
  ["another network's list", [21, 22, 23], 9],
])('nobody takes %s from a volunteer, although the same key signed it', async (_, roots, days) => {
  const site = await network([1, 2, 3], [4, 5]);
  const line = lineOf(site, roots, days);
  lie(site.node(4), line);
  await site.run(30);
  expect(behind(site, [1, 2, 3])).toEqual([]);
});

test('a list of roots that no member has met spreads from an old root', async () => {
  const site = await network([1, 2, 3], [4, 5]);
  expect(await site.put(site.node(1), 'kept')).toBe(201);
  site.publish(6, 7, 8);
  await site.join([6, 7, 8]);
  await site.result(site.node(1).omega?.refresh() as Promise<void>);
  await site.run(10);
  expect(behind(site, [6, 7, 8])).toEqual([]);
  expect(site.holders('kept')).toBe('n1 n2 n3 n4 n5 n6 n7 n8');
});

test.each([
  ['at once', 0],
  ['after they have elected their own voters', 20],
])('the earlier nodes follow roots that never joined them, if they get the list %s', async (_, lateSeconds) => {
  const site = await network([1, 2, 3], [4, 5]);
  await site.join([9], ATTACHED);
  expect(await site.put(site.node(1), 'kept')).toBe(201);
  site.publish(6, 7, 8);
  await site.join([6, 7, 8]);
  await site.run(lateSeconds);
  await site.result(site.node(1).omega?.refresh() as Promise<void>);
  await site.run(15);
  for (const machine of [1, 2, 3, 4, 5, 6]) expect(site.votersOf(machine), `n${machine}`).toBe('n6 n7 n8');
  for (const machine of [1, 4, 6, 9]) expect(await site.calls(site.node(machine)), `n${machine}`).toEqual(ALL_WORK);
  expect(site.holders('kept')).toContain('n6 n7 n8');
});

test.each(['earlier nodes', 'new roots'])(
  'a queue keeps the tasks of both sides when the earlier nodes follow new roots, if the %s have added last',
  async (last) => {
    const site = await network([1, 2, 3], []);
    const run = (machine: number, call) => site.result(site.node(machine).core.jobs.run(call));
    await run(1, adding('old'));
    site.publish(6, 7, 8);
    await site.join([6, 7, 8]);
    await site.run(20);
    await run(6, adding('new'));
    await run(last === 'new roots' ? 6 : 1, adding('last'));
    await site.result(site.node(1).omega?.refresh() as Promise<void>);
    await site.run(60);
    const taken = [];
    for (let takes = 0; takes < 4; takes++) taken.push(taskIn(await run(6, taking()))?.id);
    expect(taken.sort()).toEqual(['last', 'new', 'old', undefined]);
  },
);
