import { expect, test } from 'vitest';
import { MAX_VALUE_BYTES } from '../../src/basics/limits.js';
import { SimDisk } from './world/node.js';
import { at, Site } from './world/site.js';

const SMALL = { maxStorageBytes: 20_000 };

/** The first voters have no room for a value of 50,000 bytes. */
async function startUnequal(size: number, smallCount = Math.floor(size / 2) + 1) {
  const site = new Site();
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const optionsOf = (machine) => ({ seeds: [1], disk: new SimDisk(), config: machine <= smallCount ? SMALL : {} });
  const nodes = await site.startAll('n', machines, optionsOf);
  await site.run(3);
  return { site, nodes, large: nodes.at(-1) };
}

const changeOn = (site: Site, node, bytes: Buffer) =>
  site.result(node.core.cluster.calls.writeIf('k', bytes, 60, { isData: true, sparesLock: true }));

async function expectEverywhere(site: Site, nodes, text: string) {
  for (const node of nodes) {
    const { entry } = await site.result(node.readOnQuorum('k'));
    expect(Buffer.from(entry.bytes).toString()).toBe(text);
  }
}

test.each([3, 4, 5])(
  'a change that most of %i voters have no room for is refused, and its key goes on',
  async (size) => {
    const { site, nodes, large } = await startUnequal(size);
    expect(await changeOn(site, large, Buffer.from('old'))).toMatchObject({ kind: 'written' });

    expect(await changeOn(site, large, Buffer.alloc(50_000))).toEqual({ kind: 'full' });

    await expectEverywhere(site, nodes, 'old');
    expect(await changeOn(site, large, Buffer.from('new'))).toMatchObject({ kind: 'written' });
  },
);

test.each([2, 4, 6])('a change that half of %i voters have no room for is refused on every node', async (size) => {
  const { site, nodes, large } = await startUnequal(size, size / 2);
  expect(await changeOn(site, large, Buffer.from('old'))).toMatchObject({ kind: 'written' });

  for (const node of nodes) {
    expect(await changeOn(site, node, Buffer.alloc(50_000))).toEqual({ kind: 'full' });
    await expectEverywhere(site, nodes, 'old');
  }
  expect(await changeOn(site, large, Buffer.from('new'))).toMatchObject({ kind: 'written' });
  await expectEverywhere(site, nodes, 'new');
});

test.each([2, 4, 6])('racing changes that half of %i voters have no room for leave the old value', async (size) => {
  const { site, nodes, large } = await startUnequal(size, size / 2);
  await site.result(large.put('k', Buffer.from('old'), 60));

  const condition = { isData: true, sparesLock: true };
  const changes = nodes.map((node) => node.core.cluster.calls.writeIf('k', Buffer.alloc(50_000), 60, condition));

  expect(await site.result(Promise.all(changes))).toEqual(nodes.map(() => ({ kind: 'full' })));
  await expectEverywhere(site, nodes, 'old');
});

test('a refused change stays refused after a long absence of the only voter that had room for it', async () => {
  const { site, nodes, large } = await startUnequal(3);
  const [small] = nodes;
  await site.result(small.put('filler', Buffer.alloc(15_000), 3600));
  const change = small.core.cluster.calls.writeIf('k', Buffer.alloc(8000), 3600, { ifNoneMatch: '*' });
  expect(await site.result(change)).toEqual({ kind: 'full' });

  site.cut([3]);
  await site.result(small.put('filler', Buffer.alloc(1), 3600));
  await site.run(100);
  site.heal();
  await site.run(30);

  for (const node of [large, small]) expect((await site.result(node.readOnQuorum('k'))).entry).toBeUndefined();
});

test('a value survives if the only voter that stores it has also voted for another large value', async () => {
  const site = new Site();
  const bytes = Buffer.alloc(0.6 * MAX_VALUE_BYTES);
  const large = site.start('n1', 1, { seeds: [1], disk: new SimDisk() });
  await site.run(20);
  const { entry: old } = await changeOn(site, large, bytes);
  const small = site.start('n2', 2, { seeds: [1], disk: new SimDisk(), config: SMALL });
  await site.run(40);

  const vote = () => large.core.cluster.registers.look('k').decided?.version.ms;
  const unfinished = large.core.cluster.calls.writeIf('k', bytes, 60, { isData: true, sparesLock: true });
  expect(await site.world.runUntil(() => vote() > old.version.ms, 2000)).toBe(true);
  site.cut([2]);
  await site.result(unfinished);
  site.heal();

  const create = small.core.cluster.calls.writeIf('k', Buffer.from('new'), 60, { ifNoneMatch: '*' });
  expect(await site.result(create)).toMatchObject({ kind: 'unmet' });
  expect(large.core.store.get('k')?.version).toEqual(old.version);
});

test.each([3, 5])('a write that most of %i voters have no room for can be read', async (size) => {
  const { site, nodes, large } = await startUnequal(size);
  await site.result(large.put('k', Buffer.alloc(50_000), 60));
  for (const node of nodes.toReversed())
    expect(await site.result(node.readOnQuorum('k'))).toMatchObject({ kind: 'found' });
});

/** Drops all messages from one machine to another, until the returned function is called. */
function dropMessages({ world: { network } }: Site, from: number, to: number): () => void {
  const set = (conditions) => network.setLink(network.machineAt(at(from)), network.machineAt(at(to)), conditions);
  set({ loss: 1 });
  return () => set(undefined);
}

test('no read misses a value that an earlier read has returned with the help of a full voter', async () => {
  const { site, nodes, large } = await startUnequal(3, 1);
  dropMessages(site, 3, 2);
  void large.put('k', Buffer.alloc(50_000), 60);
  await site.run(0.01);
  expect(await site.result(large.readOnQuorum('k'))).toMatchObject({ kind: 'found' });
  expect(await site.result(nodes[0].readOnQuorum('k'))).toMatchObject({ kind: 'found' });
});

test.each([3, 5])('no read returns a put that a lock then refuses, while most of %i voters are full', async (size) => {
  const { site, nodes, large } = await startUnequal(size);
  const { clock } = site.world;
  site.world.after(140, dropMessages(site, size, 1));
  const value = { key: 'k', bytes: Buffer.alloc(50_000), ttlSeconds: 20 };
  const put = new Promise((resolve) => large.core.cluster.calls.begin(value, resolve));
  const read = clock.sleep(10).then(() => large.readOnQuorum('k'));
  const condition = { ifNoneMatch: '*', isLock: true };
  const lock = clock.sleep(150).then(() => nodes[0].core.cluster.calls.writeIf('k', Buffer.from('l'), 20, condition));

  const [putOutcome, { entry }] = await site.result(Promise.all([put, read, lock]));
  expect(putOutcome).toBe('locked');
  expect(entry?.bytes.length).not.toBe(50_000);
});
