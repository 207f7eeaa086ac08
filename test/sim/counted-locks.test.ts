// Only for nodes of 0.10.0. Delete this file with `src/consensus/deciding/counted-locks.ts`.
import { describe, expect, it } from 'vitest';
import { CountingPeriod } from '../../src/consensus/list/counting-period.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { plainWrite } from '../support/plain-write.js';
import { outcomeOf, REFUSED, start } from './lock-stage.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { between } from './scenarios/random.js';

const DAY_MS = 86_400_000;

describe('beside a node of 0.10.0, a replaced lock that too few voters can prove', () => {
  const TTL_S = 120;

  /** The last member hears of the lock late, so it takes the write. Meanwhile, a minority with the lock is frozen. */
  async function overtaken(size: number, ttl: number) {
    const started = await start(size, { protocol: PREVIOUS_PROTOCOL }, true);
    const { world, cluster, clients, slow, run } = started;
    for (let from = 0; from < size - 1; from++) slow(from, size - 1, 300);
    await world.run(10_000);
    const lock = await run(() => clients[0].claim('lock', { ttl: TTL_S }));
    const endMs = world.clock.monotonicMs() + 1000 * TTL_S - 100;
    await world.run(100);
    for (const { node } of cluster.seats.slice(1, Math.ceil(size / 2))) world.stall(node, 5000);
    const { calls } = cluster.seats[size - 1].node.core.cluster;
    expect(await run(() => plainWrite(calls, 'lock', Buffer.from('data'), ttl))).toBe('quorum');
    for (let from = 0; from < size - 1; from++) slow(from, size - 1, 0.2);
    await world.run(5000);
    return { ...started, lock, endMs };
  }

  async function expectNextHolderAtEnd({ world, clients, run, endMs }) {
    await run(() => clients[1].claim('lock', { wait: 2 * TTL_S }));
    expect(world.clock.monotonicMs() - endMs).toBeGreaterThan(0);
    expect(world.clock.monotonicMs() - endMs).toBeLessThan(5000);
  }

  it.each([3, 4, 5])('gets no second holder on %i members when that write expires', async (size) => {
    await expectNextHolderAtEnd(await overtaken(size, 20));
  });

  it.each([3, 5])('gets none on %i members if they have voted on that write', async (size) => {
    const scene = await overtaken(size, 20);
    const { world, cluster, clients, run } = scene;
    await run(() =>
      Promise.all(cluster.seats.slice(0, size).map(({ node }) => node.core.cluster.calls.backend.lineage('lock'))),
    );
    expect(await run(() => clients[0].get('lock'))).toBe('data');
    await world.run(40_000);
    expect(await run(() => clients[0].get('lock'))).toBeUndefined();
    await expectNextHolderAtEnd(scene);
  });

  it('gets none after a graceful restart of all members', async () => {
    const scene = await overtaken(3, 20);
    const { world, cluster } = scene;
    await world.run(3000);
    const members = cluster.seats.slice(0, 3);
    for (const { node } of members) void world.leave(node);
    expect(await world.runUntil(() => members.every(({ node }) => node.process.hasEnded), 60_000)).toBe(true);
    for (const seat of members) cluster.start(seat);
    await expectNextHolderAtEnd(scene);
  });

  it('refuses the changes that a lock refuses', async () => {
    const { clients, run } = await overtaken(3, 600);
    const etag = await run(() => clients[0].getEntry('lock'));
    for (const change of [
      () => clients[0].delete('lock'),
      () => clients[1].delete('lock', { etag }),
      () => clients[2].update('lock', () => 'new'),
      () => clients[3].replace('lock', 'new', { etag }),
    ])
      expect(await run(() => outcomeOf(change()))).toBe(REFUSED);
    expect(await run(() => clients[0].get('lock'))).toBe('data');
  });

  it.each([
    ['delete', 0, (client) => client.delete('lock', { force: true })],
    ['delete', 40_000, (client) => client.delete('lock', { force: true })],
    [
      'delete of one version',
      0,
      async (client) => client.delete('lock', { force: true, etag: await client.getEntry('lock') }),
    ],
    ['update', 40_000, (client) => client.update('lock', () => 'new', { force: true, initialTtl: 1 })],
  ])('is free after a forced %s %i ms later', async (_, laterMs, change) => {
    const { world, clients, run, endMs } = await overtaken(3, 20);
    await world.run(laterMs);
    await run(() => change(clients[3]));
    await world.run(2000);
    await run(() => clients[1].claim('lock'));
    expect(world.clock.monotonicMs()).toBeLessThan(endMs);
  });

  it('is lost for its holder, and its key holds data once its time is over', async () => {
    const { world, clients, run, lock } = await overtaken(3, 600);
    await world.run(1000 * TTL_S);
    expect(lock.signal.reason).toMatchObject({ code: 'lease_lost' });
    expect(await run(() => clients[0].get('lock'))).toBe('data');
    expect(await run(() => clients[0].delete('lock'))).toBe(true);
  });
});

it('beside a node of 0.10.0, a refused claim blocks no put while a voter is down', async () => {
  const { world, cluster, clients, run } = await start(3, { protocol: PREVIOUS_PROTOCOL }, true);
  world.stall(cluster.seats[1].node, DAY_MS);
  await world.run(3000);
  world.network.setBase({ delay: { kind: 'uniform', minMs: 0.2, maxMs: 6 } });
  const rng = world.fork('races');
  const soon = (call) => world.clock.sleep(between(rng, 0, 12)).then(call);
  async function race(at) {
    const key = `lock-${at}`;
    await world.clock.sleep(at * 15);
    const [lock] = await Promise.all([
      soon(() => clients[at % 2 ? 0 : 2].claim(key, { wait: 0, ttl: 600 }).catch(() => undefined)),
      soon(() => outcomeOf(clients[[2, 0, 3, 3][at % 4]].put(key, 'data', { ttl: 600 }))),
    ]);
    await lock?.release();
    await world.clock.sleep(1000);
    return outcomeOf(clients[0].put(key, 'later'));
  }
  const outcomes = await run(() => Promise.all(Array.from({ length: 100 }, (_, at) => race(at))));
  expect(new Set(outcomes)).toEqual(new Set(['written']));
});

describe('votes for locks are counted', () => {
  const counting = ({ seats }) => seats.slice(0, 3).map(({ node }) => node.core.cluster.polls.countsLocks);

  it('by no node of a new cluster', async () => {
    expect(counting((await start(3)).cluster)).toEqual([false, false, false]);
  });

  it('after an upgrade, even by nodes that have restarted since', async () => {
    const { world, cluster } = await start(3, { protocol: PREVIOUS_PROTOCOL }, true);
    for (const seat of cluster.seats.slice(0, 3).reverse()) {
      await cluster.leave(seat);
      seat.config = {};
      cluster.start(seat);
      await recovered(cluster);
      await world.run(2000);
    }
    expect(counting(cluster)).toEqual([true, true, true]);
  });

  it('until a day after the last node of 0.10.0 has gone', () => {
    const state = { nowMs: 0, members: [{ protocol: PREVIOUS_PROTOCOL }], onEvent: () => undefined };
    const members = { enclavePeers: () => state.members, subscribe: (onEvent) => Object.assign(state, { onEvent }) };
    const period = new CountingPeriod({ monotonicMs: () => state.nowMs }, { members });
    state.onEvent();
    Object.assign(state, { nowMs: 10 * DAY_MS, members: [] }).onEvent();
    state.nowMs += DAY_MS - 1;
    expect(period.leftMs).toBe(1);
    state.nowMs += 1;
    expect(period.leftMs).toBe(0);
  });
});
