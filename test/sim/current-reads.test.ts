// Quorum reads and listings see every change that was confirmed before they began, on every kind of node.
import { describe, expect, test } from 'vitest';
import { isLock } from '../../src/basics/version.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { Site } from './world/site.js';

const DAY_S = 86_400;
const text = (value: string) => Buffer.from(value);

async function cluster(size = 3, seed = 1, configOf = (_machine: number): object => ({})) {
  const site = new Site(undefined, seed);
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = await site.startAll('n', machines, (machine) => ({ seeds: machines, config: configOf(machine) }));
  const child = site.start('child', 20, { seeds: [size], config: { inbound: 'false' } });
  await site.run(15);
  const list = async (node, limit = 1000) => {
    const keys: string[] = [];
    for (let cursor: string | undefined = ''; cursor !== undefined; ) {
      const page = await site.result(node.core.cluster.calls.list({ prefix: 'k', limit, ...(cursor && { cursor }) }));
      if (page.kind !== 'listed') return page.kind;
      for (const item of page.items) keys.push(`${item.key}=${await textOf(node, item)}`);
      cursor = page.nextCursor;
    }
    return keys;
  };
  const textOf = async ({ core: { cluster } }, item) =>
    String(Buffer.from((cluster.calls.copyOf(item) ?? (await site.result(cluster.calls.read(item.key))).entry).bytes));
  const read = async (node, key) => {
    const outcome = await site.result(node.readOnQuorum(key));
    return outcome.kind === 'found' ? String(Buffer.from(outcome.entry.bytes)) : outcome.kind;
  };
  return { site, nodes, child, list, read };
}

describe.each([3, 4, 5])('with %i voters', (size) => {
  test.each([1, 2, 3])('a listing on any node shows each change at once (seed %i)', async (seed) => {
    const { site, nodes, child, list } = await cluster(size, seed);
    const rng = site.world.fork('test');
    const all = [...nodes, child];
    const expected = new Map<string, string>();
    const pick = (items) => items[Math.floor(rng.next() * items.length)];
    for (let step = 0; step < 60; step++) {
      const node = pick(all);
      const key = `k${pick([1, 2, 3, 4, 5, 6, 7])}`;
      const bytes = text(`v${step}`);
      const kind = pick(['put', 'change', 'delete']);
      const value = kind === 'change' ? { bytes, ttlSeconds: 600 } : undefined;
      const outcome = await site.result(
        kind === 'put' ? node.put(key, bytes, 600) : node.change({ key, condition: {}, value }),
      );
      expect([201, 'written', 'deleted', 'absent']).toContain(outcome.kind ?? outcome);
      if (kind === 'delete') expected.delete(key);
      else expected.set(key, `${key}=v${step}`);
      expect(await list(pick(all), pick([1, 3, 100]))).toEqual([...expected.values()].sort());
    }
  });
});

test('a listing shows a decision whose proposer was cut off before it told the others', async () => {
  const { site, nodes, list } = await cluster();
  const [first, second, third] = nodes;
  await site.put(first, 'k-deleted');
  await site.run(1);
  const create = first.change({ key: 'k-new', condition: {}, value: { bytes: text('new'), ttlSeconds: 60 } });
  const deleted = first.change({ key: 'k-deleted', condition: {} });
  void Promise.all([create, deleted]).then(() => site.world.kill(first));
  await site.result(Promise.all([create, deleted]));
  expect([await list(third), await list(second)]).toEqual([['k-new=new'], ['k-new=new']]);
});

test('a node that is cut off lists nothing and reads nothing, and neither does its child', async () => {
  const { site, nodes, child, list, read } = await cluster();
  await site.put(nodes[0], 'key');
  site.cut([3, 20]);
  for (const node of [nodes[2], child])
    expect([await list(node), await read(node, 'key')]).toEqual(['unreached', 'unreached']);
});

test('a read that finds an expired overwrite ends the older value on a majority', async () => {
  const { site, nodes, read } = await cluster(3, 1, () => ({ minTtlSeconds: 1 }));
  const [first, second] = nodes;
  await site.put(first, 'key');
  await site.run(1);
  site.cut([1]);
  void first.put('key', text('brief'), 1);
  await site.run(1.1);
  site.heal();
  expect(await read(first, 'key')).toBe('absent');
  site.cut([1]);
  expect(await read(second, 'key')).toBe('absent');
});

test("an attached node doesn't return its own unconfirmed write", async () => {
  const { site, nodes, child, read } = await cluster();
  await site.put(nodes[0], 'key');
  await site.run(1);
  const version = { ms: child.core.clock.clusterMs() + 1, logical: 0, origin: 'child' };
  child.core.store.put({ ...child.core.store.get('key'), bytes: text('unconfirmed'), version });
  expect(await read(child, 'key')).toBe('key');
});

test('reads go on if one voter is dead, and another has no room for the value', async () => {
  const { site, nodes, read } = await cluster(3, 1, (machine) => (machine === 2 ? { maxStorageBytes: 100_000 } : {}));
  const large = 'x'.repeat(200_000);
  expect(await site.result(nodes[0].put('key', text(large), 600))).toBe(201);
  site.world.kill(nodes[2]);
  await site.run(5);
  expect([await read(nodes[0], 'key'), await read(nodes[1], 'key')].map((value) => value.length)).toEqual([
    200_000, 200_000,
  ]);
});

test('a frozen voter delays no read of a fresh write', async () => {
  const { site, nodes, read } = await cluster();
  site.world.network.partition([[nodes[2].machine], [nodes[0].machine, nodes[1].machine]]);
  for (let round = 0; round < 10; round++) {
    const startMs = site.world.trueMs;
    void nodes[0].put('key', text(`v${round}`), 600);
    await site.run(0.0001);
    await read(nodes[round % 2], 'key');
    expect(site.world.trueMs - startMs).toBeLessThan(200);
  }
});

test('a lock keeps its mark on every node, also if an attached node takes it', async () => {
  const { site, nodes, child } = await cluster();
  const value = { bytes: text('x'), ttlSeconds: 60 };
  await site.result(child.change({ key: 'lock', condition: { ifNoneMatch: '*', isLock: true }, value }));
  await site.result(child.change({ key: 'created', condition: { ifNoneMatch: '*' }, value }));
  await site.run(1);
  for (const { core } of [...nodes, child])
    expect(['lock', 'created'].map((key) => isLock(core.store.get(key).version))).toEqual([true, false]);
});

test('a value for a month with a hold is held for a day, so the TTL limit of the voters stays at a day', async () => {
  const { site, nodes } = await cluster(3, 1, () => ({ maxTtlSeconds: 400 * DAY_S }));
  const value = { bytes: text('x'), ttlSeconds: 30 * DAY_S };
  const outcome = await site.result(nodes[0].change({ key: 'once', condition: HELD_IF_ABSENT, value }));
  expect([outcome.kind, outcome.entry.ttlSeconds]).toEqual(['written', 30 * DAY_S]);
  expect(nodes[0].core.cluster.voterTable.list.longestSeconds).toBe(DAY_S);
});

test.each([
  [{}, undefined],
  [{ replication: 2 }, 'replication'],
  [{ writeTimeoutMs: 0 }, 'write-timeout'],
])('a member with %j has the weakness %s', async (config, weakness) => {
  const { nodes } = await cluster(3, 1, () => config);
  expect(nodes[0].core.cluster.calls.weakness).toBe(weakness);
});

test('a listing shows no value that only its own node has', async () => {
  const { site, nodes } = await cluster();
  const { calls } = nodes[0].core.cluster;
  await site.result(nodes[0].put('k', text('old'), 600));
  await site.run(1);
  const [item] = (await site.result(calls.list({ prefix: 'k', limit: 10 }))).items;
  expect(calls.copyOf(item)).toBeDefined();
  void nodes[0].put('k', text('new'), 600);
  expect(calls.copyOf(item)).toBeUndefined();
});

test('a full voter lists the keys that it lacks without reading each', async () => {
  const { site, nodes } = await cluster(3, 1, (machine) => (machine === 1 ? { maxStorageBytes: 4000 } : {}));
  for (let at = 0; at < 300; at++) await site.result(nodes[1].put(`k${at}`, text('x'), 600));
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 15, maxMs: 25 } });
  const startMs = site.world.trueMs;
  const { items } = await site.result(nodes[0].core.cluster.calls.list({ prefix: 'k', limit: 1000 }));
  expect([items.length, site.world.trueMs - startMs < 200]).toEqual([300, true]);
});
