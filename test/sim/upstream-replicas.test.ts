// An upstream node is a replica without a vote.
import { describe, expect, test } from 'vitest';
import { isLock } from '../../src/basics/version.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { at, isReady, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

const bytes = (text) => Buffer.from(text);
const textAt = (host, key) => host.get(key) && Buffer.from(host.get(key).bytes).toString();
const votersOf = (node) => node.core.cluster.voterTable.list?.voters.map(({ id }) => id).sort();

/** Starts upstream nodes on the first machines. */
async function stage(count, flavour = 'sopholeth', seed = 1) {
  const site = new Site(undefined, seed);
  const upstream = [];
  for (let machine = 1; machine <= count; machine++) {
    const seeds = upstream.map(({ address }) => address);
    upstream.push(
      startUpstream(site.world, { id: `u${machine}`, address: at(machine), enclave: 'default', seeds, flavour }),
    );
    await site.run(1);
  }
  const cutLink = (a, b) => {
    const { network } = site.world;
    network.setLink(network.machineAt(at(a)), network.machineAt(at(b)), { path: 'silent' });
    network.setLink(network.machineAt(at(b)), network.machineAt(at(a)), { path: 'silent' });
  };
  const lock = (node, key) =>
    site.result(
      node.change({
        key,
        condition: { ifNoneMatch: '*', isLock: true },
        value: { bytes: bytes('holder'), ttlSeconds: 60 },
      }),
    );
  return { site, upstream, cutLink, lock };
}

describe.each(['sopholeth', 'go', 'ts'])('beside %s', (flavour) => {
  test.each([1, 2, 4])('%i of our nodes all vote, and make locks and current reads', async (count) => {
    const { site, lock } = await stage(4, flavour);
    const nodes = await site.startAll('n', [5, 6, 7, 8].slice(0, count), () => ({ seeds: [1] }));
    await site.run(5);
    for (const node of nodes) {
      expect([votersOf(node), isReady(node)]).toEqual([nodes.map(({ id }) => id), true]);
      expect(node.core.cluster.calls.weakness).toBeUndefined();
      expect((await lock(node, `lock-${node.id}`)).kind).toBe('written');
      expect(await site.put(node, node.id)).toBe(201);
      expect((await site.result(nodes[0].readOnQuorum(node.id))).kind).toBe('found');
    }
  });

  test('upstream copies never replace a majority of the voters', async () => {
    const { site, upstream } = await stage(2, flavour);
    const nodes = await site.startAll('n', [3, 4, 5], () => ({ seeds: [1] }));
    site.cut([4, 5]);
    expect(await site.put(nodes[0], 'k')).toBe(202);
    expect(textAt(upstream[0], 'k')).toBe('k');
    expect((await site.result(nodes[0].readOnQuorum('k'))).kind).toBe('unreached');
  });

  test('two of our nodes that join at once through different seeds elect one list', async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const { site } = await stage(3, flavour, seed);
      const nodes = [site.start('n4', 4, { seeds: [1] }), site.start('n5', 5, { seeds: [3] })];
      const eras = new Set();
      await site.world.runUntil(() => {
        for (const { core } of nodes) if (core.cluster.voterTable.list) eras.add(core.cluster.voterTable.list.era.by);
        return false;
      }, 10_000);
      expect([eras.size, votersOf(nodes[0])], `seed ${seed}`).toEqual([1, ['n4', 'n5']]);
    }
  });
});

test('a node that cannot reach the only voter elects nobody, and confirms nothing', async () => {
  const { site, cutLink, lock } = await stage(2);
  const [first] = await site.startAll('n', [3], () => ({ seeds: [1] }));
  expect((await lock(first, 'lock')).kind).toBe('written');
  cutLink(3, 4);
  const [second] = await site.startAll('n', [4], () => ({ seeds: [1] }));
  await site.run(300);
  expect([votersOf(second), isReady(second), await site.put(second, 'k')]).toEqual([undefined, false, 202]);
  expect(second.core.cluster.listChanger.awaited).toEqual(['n3']);
  site.heal();
  await site.run(60);
  expect(votersOf(second)).toEqual(['n3', 'n4']);
});

test('a node waits for a dead stranger only until the upstream members have evicted it', async () => {
  const { site, upstream } = await stage(3);
  site.world.kill(upstream[2]);
  const [node] = await site.startAll('n', [4], () => ({ seeds: [1] }));
  expect(votersOf(node)).toBeUndefined();
  await site.run(150);
  expect([votersOf(node), isReady(node)]).toEqual([['n4'], true]);
});

test("a sole voter's write needs an upstream copy, unless no upstream node can take it", async () => {
  const { site, upstream } = await stage(2);
  const [node] = await site.startAll('n', [3], () => ({ seeds: [1] }));
  expect(await site.result(node.put('large', new Uint8Array(200_000), 600))).toBe(201);
  site.cut([3]);
  const statuses = Promise.all(['plain', 'a/b', '..'].map((key) => node.put(key, bytes('x'), 600)));
  expect(await site.result(statuses)).toEqual([202, 201, 201]);
  expect(upstream.map((host) => host.get('large'))).toEqual([undefined, undefined]);
});

test.each([
  ['sopholeth', ['plain']],
  ['ts', ['plain', 'a/b']],
])('%s gets only the keys that it takes', async (flavour, expected) => {
  const { site, upstream } = await stage(1, flavour);
  const [node] = await site.startAll('n', [2], () => ({ seeds: [1] }));
  const keys = [];
  const answer = upstream[0].answer.bind(upstream[0]);
  upstream[0].answer = (request) => {
    const { type, key } = JSON.parse(Buffer.from(request.body).toString());
    if (type === 'PUT') keys.push(key);
    return answer(request);
  };
  for (const key of ['plain', 'a/b', '\u{10ffff}queue/q/1']) expect(await site.put(node, key)).toBe(201);
  await site.run(5);
  expect(keys).toEqual(expected);
});

test('a write that a full Sopholeth node has refused arrives once it has room', async () => {
  const { site, upstream } = await stage(1);
  const [node] = await site.startAll('n', [2, 3], () => ({ seeds: [1] }));
  upstream[0].node.limitStorage(0);
  expect(await site.put(node, 'k')).toBe(201);
  await site.run(5);
  upstream[0].node.limitStorage(Number.POSITIVE_INFINITY);
  await site.run(3);
  expect(textAt(upstream[0], 'k')).toBe('k');
});

test.each([1, 3])('a lock on %i voters beats a write that starts on an upstream node', async (count) => {
  const { site, upstream, lock } = await stage(2);
  const nodes = await site.startAll('n', [3, 4, 5].slice(0, count), () => ({ seeds: [1] }));
  for (let round = 0; round < 30; round++) {
    const key = `lock${round}`;
    const locking = lock(nodes[0], key);
    // The first rounds race with the vote.
    const writing = site.world.clock.sleep(round * 0.2).then(() => upstream[0].put(key, bytes('data'), 600));
    const { kind } = await locking;
    await site.result(writing);
    if (kind !== 'written') continue;
    const read = await site.result(nodes.at(-1).readOnQuorum(key));
    expect(isLock(read.entry.version), key).toBe(true);
    expect((await lock(nodes.at(-1), key)).kind).not.toBe('written');
  }
  await site.run(10);
  expect(nodes.map((node) => textAt(node, 'lock29'))).toEqual(nodes.map(() => 'holder'));
});

test('beside 0.10.0, an enclave with upstream nodes keeps its rules until the last such member has gone', async () => {
  const { site } = await stage(1);
  const [old] = await site.startAll('n', [2], () => ({ seeds: [1], config: { protocol: PREVIOUS_PROTOCOL } }));
  const nodes = await site.startAll('n', [3, 4, 5], () => ({ seeds: [1] }));
  await site.run(20);
  expect([votersOf(nodes[0]).length, nodes[0].core.cluster.calls.weakness]).toEqual([3, 'upstream']);
  await site.stop(old);
  site.start('n2', 2, { seeds: [1] });
  await site.run(20);
  expect([votersOf(nodes[0]).length, nodes[0].core.cluster.calls.weakness]).toEqual([4, undefined]);
});

test('an upstream node that takes the id and address of a voter gets no vote', async () => {
  const { site } = await stage(0);
  const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1] }));
  site.world.kill(nodes[2]);
  startUpstream(site.world, { id: 'n3', address: at(3), enclave: 'default', seeds: [at(1)], flavour: 'sopholeth' });
  await site.run(20);
  expect([votersOf(nodes[0]), await site.put(nodes[0], 'k')]).toEqual([['n1', 'n2'], 201]);
});
