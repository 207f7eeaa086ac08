// Deletes that must outrank a write that got 202.
import { expect, test } from 'vitest';
import { isLasting } from '../../src/basics/version.js';
import { readRequestId } from '../../src/wire/request-id.js';
import { cluster, newId, times } from './world/job-cluster.js';
import type { SimNode } from './world/node.js';
import { OPEN, OpenSite } from './world/open-site.js';
import type { Site } from './world/site.js';

const CAP = 100_000;
const ATTACHED = { seeds: [1], config: { inbound: 'false' } };

async function remove(site: Site, node: SimNode, key: string, unconfirmedSeconds?: number, id?: string) {
  const { calls } = node.core.cluster;
  return (await site.result(calls.delete(key, { unconfirmedSeconds }, undefined, readRequestId(id)))).kind;
}

function write(site: Site, node: SimNode, key: string, ttlSeconds: number, size = 1) {
  return site.result(node.put(key, Buffer.alloc(size), ttlSeconds));
}

/** Returns the minutes for which each node keeps a lasting deletion of the key. */
function minutesKept(nodes: readonly SimNode[], key: string) {
  return nodes.map(({ core: { store, clock } }) => {
    const entry = store.entry(key);
    return entry && isLasting(entry.version) && Math.round((entry.expiresAtMs - clock.nowMs()) / 60_000);
  });
}

/** Deletes absent keys until that fails. Long keys fill a store sooner. */
async function fillWithDeletions(site: Site, node: SimNode) {
  for (let count = 0; count < 1000; count++) {
    const kind = await remove(site, node, `${node.id}/${count}`.padEnd(1000), 600);
    if (kind !== 'absent') return kind;
  }
  return 'never refused';
}

test.each([
  ['an absent key', false],
  ['a value with a shorter TTL', true],
])('a delete of %s outranks the write on a cut-off node', async (_, exists) => {
  const { site, nodes } = await cluster(3);
  if (exists) await write(site, nodes[0], 'k', 30);
  site.cut([3]);
  expect(await write(site, nodes[2], 'k', 600)).toBe(202);
  expect(await remove(site, nodes[0], 'k', 600)).toBe(exists ? 'deleted' : 'absent');
  await site.run(60);
  expect(minutesKept(nodes.slice(0, 2), 'k')).toEqual([9, 9]);
  site.heal();
  await site.run(60);
  expect(site.holders('k')).toBe('');
  expect(await write(site, nodes[2], 'k', 600)).toBe(201);
});

test('an ordinary delete of an absent key stores nothing, and neither does a failed condition', async () => {
  const { site, nodes } = await cluster(3);
  expect(await remove(site, nodes[0], 'k')).toBe('absent');
  const conditional = nodes[0].core.cluster.calls.delete('k', { ifMatch: '"a-b"', unconfirmedSeconds: 600 });
  expect((await site.result(conditional)).kind).toBe('unmet');
  await site.run(2);
  expect(nodes.map(({ core }) => core.store.entry('k'))).toEqual([undefined, undefined, undefined]);
});

test('a repeat says again that the key was absent, and spares a later value', async () => {
  const { site, nodes } = await cluster(3);
  await site.run(12);
  const id = newId();
  expect(await remove(site, nodes[0], 'k', 600, id)).toBe('absent');
  expect(await remove(site, nodes[1], 'k', 599, id)).toBe('absent');
  await site.put(nodes[0], 'k');
  for (const node of nodes) expect(await remove(site, node, 'k', 598, id)).toBe('absent');
  expect(site.holders('k')).toBe('n1 n2 n3');
});

test.each(['a member', 'an attached node'])('deletions from %s stop at the storage cap', async (kind) => {
  const { site, nodes } = await cluster(3, () => ({ maxStorageBytes: CAP }));
  const node = kind === 'a member' ? nodes[0] : site.start('child', 4, ATTACHED);
  await site.run(3);
  await site.put(node, 'k');
  expect(await fillWithDeletions(site, node)).toBe('full');
  for (const { core } of nodes) expect(core.store.held.bytes).toBeLessThanOrEqual(0.95 * CAP);
  expect([await remove(site, node, 'absent'), await remove(site, node, 'k', 600)]).toEqual(['absent', 'deleted']);
});

test.each([
  ['member', {}, 'full'],
  ['attached node', ATTACHED.config, 'absent'],
])('a full %s deletes a value that only the others have', async (_, config, ofAbsentKey) => {
  const { site, nodes } = await cluster(3);
  const small = site.start('small', 4, { seeds: [1], config: { ...config, maxStorageBytes: CAP } });
  await site.run(10);
  for (const key of times(100, (at) => `fill/${at}`.padEnd(1000))) await write(site, nodes[0], key, 600);
  const key = times(100, (at) => `fill/${at}`.padEnd(1000)).find((each) => !small.core.store.entry(each));
  expect(await remove(site, small, key, 1200)).toBe('deleted');
  expect(await remove(site, small, key, 1200)).toBe('absent');
  await site.run(2);
  expect(minutesKept(nodes, key)).toEqual([20, 20, 20]);
  expect(await remove(site, small, 'absent'.padEnd(1000), 600)).toBe(ofAbsentKey);
});

test.each([
  ['a volunteer', { config: OPEN }],
  ['an attached node', ATTACHED],
])('deletions from %s fill only its share of a root', async (_, options) => {
  const site = new OpenSite();
  site.publish(1, 2, 3);
  await site.join([1, 2, 3], { config: { ...OPEN, maxStorageBytes: CAP } });
  await site.join([4], options);
  await site.run(10);
  await site.put(site.node(4), 'k');
  expect(await fillWithDeletions(site, site.node(4))).toBe('full');
  await site.run(30);
  expect(site.node(1).core.store.held.bytes).toBeLessThan(0.85 * CAP);
  expect(await remove(site, site.node(4), 'k', 600)).toBe('deleted');
  expect(await remove(site, site.node(1), 'other', 600)).toBe('absent');
});
