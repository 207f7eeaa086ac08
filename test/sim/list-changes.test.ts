import { describe, expect, test } from 'vitest';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { SimDisk } from './world/node.js';
import { isReady, Site } from './world/site.js';

const HOUR_S = 3600;
const upTo = (count) => Array.from({ length: count }, (_, index) => index + 1);

/** Node `n` has the id `n<n>` and its own disk, and normally runs on machine `n`. */
async function cluster(size) {
  const site = new Site();
  const nodes = [];
  const disks = [];
  const startOn = (n, machine) => {
    disks[n] ??= new SimDisk();
    nodes[n] = site.start(`n${n}`, machine, { seeds: upTo(size), disk: disks[n] });
  };
  const start = (...all) => all.map((n) => startOn(n, n));
  const kill = (...all) => all.map((n) => site.world.kill(nodes[n]));
  const change = async (n, request) => (await site.result(nodes[n].change(request)))?.kind;
  const create = (n, key, ttlSeconds = 5) =>
    change(n, { key, condition: HELD_IF_ABSENT, value: { bytes: Buffer.from(key), ttlSeconds } });
  const listOf = (n) => nodes[n].core.cluster.listChanger.list;
  /** Expects that the node serves writes and new locks, but doesn't grant the held lock. */
  const expectToServe = async (n) => {
    const key = `fresh ${site.world.elapsedMs}`;
    expect([await site.put(nodes[n], `plain ${key}`), await create(n, key)]).toEqual([201, 'written']);
    expect(await create(n, 'held')).not.toBe('written');
  };
  start(...upTo(size));
  await site.run(8);
  expect(await create(1, 'held', HOUR_S)).toBe('written');
  await site.run(1);
  return { site, nodes, disks, start, startOn, kill, change, create, listOf, expectToServe };
}

describe.each([3, 5])('a cluster of %i', (size) => {
  const minority = upTo(size >> 1);

  test('goes on if a minority crashes during a graceful restart of another node', async () => {
    const { site, nodes, start, kill, create, expectToServe } = await cluster(size);
    await site.stop(nodes[size]);
    await site.run(70);
    kill(...minority);
    start(size);
    await site.run(6);
    await expectToServe(size);
    expect(await create(size, 'held')).toBe('unmet');
  });

  test.each([0.03, 0.12, 0.3])('restarts with any majority after stops %s s apart', async (seconds) => {
    const { site, nodes, start, expectToServe } = await cluster(size);
    const stops = [];
    for (const n of upTo(size)) {
      stops.push(site.world.leave(nodes[n]));
      await site.run(seconds);
    }
    await site.result(Promise.all(stops));
    start(...upTo(minority.length + 1));
    await site.run(8);
    await expectToServe(1);
  });

  test('scales down to one node and back', async () => {
    const { site, nodes, start, listOf, expectToServe } = await cluster(size);
    for (let n = size; n > 1; n--) {
      await site.stop(nodes[n]);
      await expectToServe(1);
    }
    start(...upTo(size).slice(1));
    await site.run(8);
    await expectToServe(size);
    expect(listOf(1).voters).toHaveLength(size);
  });

  test('blocks only held keys if it needs a voter that has missed several lists', async () => {
    const { site, start, kill, create, expectToServe } = await cluster(size);
    kill(size);
    await site.run(5);
    for (const hours of [24, 12]) {
      expect(await create(1, `day ${hours}`, hours * HOUR_S)).toBe('written');
      kill(1);
      start(1);
      await site.run(20);
    }
    kill(...upTo(size - 1));
    start(size, ...minority);
    await site.run(25);
    await expectToServe(size);
    expect(await create(size, 'day 24')).toBe('undecided');
  });

  test('lowers its TTL limit once the long values are gone, and only then', async () => {
    const { site, change, create, listOf } = await cluster(size);
    expect(await create(size, 'day', 24 * HOUR_S)).toBe('written');
    const raised = listOf(size);
    await site.run(60);
    expect(listOf(size)).toBe(raised);
    for (const [key, seconds] of [
      ['day', HOUR_S],
      ['held', 60],
    ]) {
      expect(await change(2, { key, condition: {} })).toBe('deleted');
      await site.run(25);
      expect(listOf(size).longestSeconds).toBe(seconds);
    }
  });

  test('keeps a lock although a data directory is restored from before it was taken', async () => {
    const { site, nodes, disks, start, kill, create, expectToServe } = await cluster(size);
    const restore = disks[size].backUp();
    for (const n of minority) site.world.stall(nodes[n], 5000);
    expect(await create(size, 'later', HOUR_S)).toBe('written');
    kill(...upTo(size));
    restore();
    start(...upTo(size));
    await site.run(20);
    await expectToServe(1);
    expect(await create(1, 'later')).toBe('undecided');
  });
});

test.each([2, 3, 4, 5])('%i new machines go on after as many old ones are switched off one by one', async (size) => {
  const { site, nodes, start, expectToServe } = await cluster(size);
  start(...upTo(size).map((n) => n + size));
  await site.run(8);
  for (const n of upTo(size)) {
    site.world.cutPower(nodes[n]);
    await site.run(10);
  }
  await site.run(5);
  await expectToServe(2 * size);
});

test.each(['leave', 'kill'])('a "%s" at any moment of a handover blocks only the held keys', async (end) => {
  for (let ms = 0; ms < 240; ms += 20) {
    const { site, nodes, start, kill, expectToServe } = await cluster(3);
    site.world.network.setBase({ delay: { kind: 'uniform', minMs: 10, maxMs: 12 } });
    for (const n of [1, 2]) void site.world.leave(nodes[n]);
    await site.world.run(2000 + ms);
    if (end === 'kill') kill(1, 2, 3);
    else await site.stop(nodes[3]);
    await site.run(11);
    start(1, 2, 3);
    await site.run(10);
    await expectToServe(3);
  }
});

test('a long claim that races with a lower TTL limit is covered by the limit', async () => {
  for (let ms = 0; ms < 60; ms += 6) {
    const { site, change, create, disks, listOf } = await cluster(3);
    site.world.network.setBase({ delay: { kind: 'uniform', minMs: 5, maxMs: 15 } });
    await change(1, { key: 'held', condition: {} });
    const { number } = listOf(1);
    const hasPromised = () =>
      disks.some((disk) => disk.claims({ nowMs: () => 0 }, () => 0).former.promised?.after.number === number);
    expect(await site.world.runUntil(hasPromised, 30_000)).toBe(true);
    await site.world.run(ms);
    expect([await create(3, 'again', HOUR_S), listOf(3).longestSeconds]).toEqual(['written', HOUR_S]);
  }
});

test("a node at the only voter's old address doesn't take its place", async () => {
  const { site, nodes, start, startOn, create, expectToServe } = await cluster(3);
  for (const n of [3, 2, 1]) await site.stop(nodes[n]);
  startOn(2, 1);
  start(3);
  await site.run(90);
  expect([await create(2, 'held'), await site.put(nodes[2], 'plain')]).toEqual(['undecided', 202]);
  startOn(1, 2);
  await site.run(10);
  await expectToServe(2);
});

test('a child of another enclave gets 201 only from a majority of its own voters', async () => {
  const { site, nodes, kill, listOf } = await cluster(9);
  await site.startAll('p', [11, 12], () => ({ seeds: [1], config: { enclave: 'other' } }));
  const child = site.start('child', 13, { seeds: [11], config: { inbound: 'false' } });
  const { network } = site.world;
  network.partition([[child], nodes.slice(1)].map((group) => group.map(({ address }) => network.machineAt(address))));
  await site.run(10);
  const voters = listOf(1).voters.map(({ id }) => Number(id.slice(1)));
  expect(await site.put(child, 'before')).toBe(201);
  kill(...voters.slice(0, 4));
  expect(await site.put(child, 'after')).toBe(202);
});

describe('a cluster that has just started', () => {
  /** Starts the nodes `gapMs` apart. */
  async function starting(size, gapMs) {
    const site = new Site();
    const nodes = [];
    for (const n of upTo(size)) {
      nodes.push(site.start(`n${n}`, n, { seeds: upTo(size) }));
      await site.world.run(gapMs);
    }
    return { site, nodes };
  }

  test.each([2, 3, 5])('reports %i ready nodes only when all of them vote', async (size) => {
    for (const gapMs of [0, 3, 7, 20, 60]) {
      const { site, nodes } = await starting(size, gapMs);
      expect(await site.world.runUntil(() => nodes.every(isReady), 5000)).toBe(true);
      expect(nodes.map(({ core }) => core.cluster.listChanger.report.canVote)).toEqual(nodes.map(() => true));
    }
  });

  test.each([0, 1])('goes on if node %i of two stops while they elect their first list', async (at) => {
    const early = await starting(2, 0);
    await early.site.world.runUntil(() => early.nodes.some(({ core }) => core.cluster.listChanger.list), 5000);
    for (let aheadMs = 0; aheadMs < 8; aheadMs += 0.5) {
      const { site, nodes } = await starting(2, 0);
      await site.world.run(early.site.world.elapsedMs - aheadMs);
      await site.stop(nodes[at]);
      await site.run(5);
      expect([aheadMs, await site.put(nodes[1 - at], 'key')]).toEqual([aheadMs, 201]);
    }
  });
});
