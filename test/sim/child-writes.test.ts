import { describe, expect, test } from 'vitest';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { plainWrite } from '../support/plain-write.js';
import { cluster } from './world/job-cluster.js';

const VALUE = Buffer.alloc(10_000);
const SMALL = { maxStorageBytes: 500_000 };
const write = ({ core }, key, value = VALUE) => plainWrite(core.cluster.calls, key, value, 600);

async function withChild(size, configOf, config = {}) {
  const { site, nodes } = await cluster(size, configOf);
  const child = site.start('child', size + 1, { seeds: [1], config: { inbound: 'false', ...config } });
  await site.run(3);
  expect(child.core.tree.transient.status.parent.id).toBe('n1');
  return { site, nodes, child };
}

describe.each([1, 2, 3, 5])('%i full members', (size) => {
  test("refuse a child's write like their own, and no node keeps it", async () => {
    const { site, nodes, child } = await withChild(size, () => SMALL);
    await site.result(write(child, 'small', Buffer.from('old')));
    for (let at = 0; (await site.result(write(nodes[0], `k${at}`))) === 'quorum'; at++);
    await site.run(1);
    expect(await site.result(Promise.all([write(child, 'new'), write(child, 'small')]))).toEqual(['full', 'full']);
    expect(await site.result(write(child, 'k0'))).toBe('quorum');
    await site.run(30);
    for (const { core } of [...nodes, child])
      expect([core.store.get('new'), core.store.get('small').bytes.length]).toEqual([undefined, 3]);
  });
});

test('a small parent passes writes on to members that have room', async () => {
  const { site, nodes, child } = await withChild(3, (machine) => (machine === 1 ? SMALL : {}));
  for (let at = 0; at < 60; at++) expect(await site.result(write(child, `k${at}`))).toBe('quorum');
  expect([...nodes, child].map(({ core }) => core.store.get('k59') !== undefined)).toEqual([false, true, true, true]);
});

test("with --replication 1, a child still needs its parent's quorum", async () => {
  const { site, nodes, child } = await withChild(3, undefined, { replication: 1 });
  for (const node of nodes.slice(1)) site.world.kill(node);
  expect(await site.result(write(child, 'k'))).toBe('pending');
  expect([nodes[0], child].map(({ core }) => core.store.get('k')?.bytes.length)).toEqual([10_000, 10_000]);
});

test('a small parent uses its reserve if the quorum needs its copy', async () => {
  const { site, nodes, child } = await withChild(3, (machine) => (machine === 1 ? SMALL : {}));
  for (let at = 0; (await site.result(write(nodes[0], `k${at}`))) === 'quorum'; at++);
  site.world.kill(nodes[2]);
  expect(await site.result(write(child, 'before the eviction'))).toBe('quorum');
  await site.run(20);
  expect(await site.result(write(child, 'after it'))).toBe('quorum');
});

test('a small child passes on a burst that exceeds its size', async () => {
  const { site, nodes, child } = await withChild(3, undefined, SMALL);
  const outcomes = await site.result(Promise.all(Array.from({ length: 100 }, (_, at) => write(child, `k${at}`))));
  expect([new Set(outcomes), nodes[0].core.store.held.values]).toEqual([new Set(['quorum']), 100]);
});

test('a small child with fair share stores every write of a burst that it has accepted', async () => {
  const { site, child } = await withChild(3, undefined, { ...SMALL, fairShare: 'true' });
  const outcomes = await site.result(Promise.all(Array.from({ length: 100 }, (_, at) => write(child, `k${at}`))));
  expect(outcomes).toEqual(outcomes.map((_, at) => (child.core.store.get(`k${at}`) ? 'quorum' : 'full')));
  expect(new Set(outcomes).size).toBe(2);
});

test("a child's writes stay out of the members' reserve if one full member doesn't answer", async () => {
  const { site, nodes, child } = await withChild(3, () => SMALL);
  for (let at = 0; (await site.result(write(nodes[0], `k${at}`))) === 'quorum'; at++);
  site.world.kill(nodes[2]);
  expect(await site.result(write(child, 'new'))).not.toBe('quorum');
  expect(nodes.slice(0, 2).map(({ core }) => core.store.get('new'))).toEqual([undefined, undefined]);
});

test('overwrites that are under way take no room from new keys', async () => {
  const { site, child } = await withChild(3, undefined, SMALL);
  await site.result(write(child, 'k'));
  const writes = [...Array.from({ length: 100 }, () => write(child, 'k')), write(child, 'new')];
  expect(new Set(await site.result(Promise.all(writes)))).toEqual(new Set(['quorum']));
});

test("a distant child's copy of a conditional write expires with its parent's", async () => {
  const { site, world, nodes } = await cluster(1);
  const child = site.start('child', 2, { seeds: [1], config: { inbound: 'false' } });
  await site.run(3);
  world.network.setLink(nodes[0].machine, child.machine, { delay: { kind: 'uniform', minMs: 200, maxMs: 200 } });
  await site.result(child.core.cluster.calls.writeIf('key', Buffer.from('x'), 30, IF_ABSENT));
  await site.run(1);
  const leftMs = ({ core }) => core.store.get('key').expiresAtMs - core.clock.nowMs();
  expect(Math.abs(leftMs(child) - leftMs(nodes[0]))).toBeLessThanOrEqual(5);
});
