import { describe, expect, it, vi } from 'vitest';
import { isLock } from '../../src/basics/version.js';
import { Polls } from '../../src/consensus/deciding/polls.js';
import { plainWrite } from '../support/plain-write.js';
import { outcomeOf, REFUSED, start } from './lock-stage.js';
import { recovered } from './scenarios/jobs/jobs.js';
import { between, wholeBetween } from './scenarios/random.js';

const TTL_S = 100;
const storesLock = ({ node }) => isLock(node.core.store.lastVersion('lock') ?? { origin: '' });
const storesData = ({ node }) => Buffer.from(node.core.store.get('lock')?.bytes ?? []).toString() === 'data';

describe('a write through a member that has missed a lock', () => {
  /** The last member hears of the lock 0.3 s late, but its own messages are fast. */
  async function missed(size: number) {
    const stage = await start(size, {}, true);
    for (let from = 0; from < size - 1; from++) stage.slow(from, size - 1, 300);
    await stage.world.run(10_000);
    const lock = await stage.run(() => stage.clients[0].claim('lock', { ttl: TTL_S }));
    await stage.world.run(100);
    expect(storesLock(stage.cluster.seats[size - 1])).toBe(false);
    // On such slow links, a client would send a second attempt, and could then only say that the first is unconfirmed.
    const { calls } = stage.cluster.seats[size - 1].node.core.cluster;
    return { ...stage, lock, write: () => plainWrite(calls, 'lock', Buffer.from('data'), 600) };
  }

  it.each([3, 4, 5, 9])('is refused and undone on %i members', async (size) => {
    const { world, cluster, clients, run, lock, write } = await missed(size);
    const writing = write();
    expect(await world.runUntil(() => storesData(cluster.seats[0]), 1000)).toBe(true);
    expect(await run(() => writing)).toBe('locked');
    await world.run(20_000);
    expect(cluster.seats.every(storesLock)).toBe(true);
    expect(lock.signal.aborted).toBe(false);
    await run(() => lock.release());
    expect(await run(() => clients[1].claim('lock', { wait: 0 }))).toBeDefined();
  });

  it.each([3, 4, 5])('is refused on %i members while a minority that has the lock is frozen', async (size) => {
    const { world, cluster, clients, run, lock, write } = await missed(size);
    for (const { node } of cluster.seats.slice(1, Math.ceil(size / 2))) world.stall(node, 8000);
    expect(await run(write)).toBe('locked');
    await world.run(20_000);
    expect([cluster.seats.every(storesLock), lock.signal.aborted]).toEqual([true, false]);
    await run(() => lock.release());
    expect(await run(() => clients[1].claim('lock', { wait: 0 }))).toBeDefined();
  });

  it('never shows in a current listing', async () => {
    const { world, clients, run, write } = await missed(3);
    const writing = write();
    await world.run(50);
    const first = await run(() => clients[0].list('lo', { values: true })[Symbol.asyncIterator]().next());
    expect([first.value.text(), await run(() => writing)]).toEqual([expect.stringContaining('holder'), 'locked']);
  });

  it("doesn't starve the holder if more writes follow than that member can settle", async () => {
    const { world, cluster, program, clients, slow, run } = await start(3, {}, true);
    for (const from of [0, 1]) slow(from, 2, 300);
    await world.run(10_000);
    const lock = await run(() => clients[0].claim('lock'));
    const writes = [];
    for (let count = 0; count < 200; count++) {
      writes.push(outcomeOf(program.connect([cluster.seats[2]], false).put('lock', 'data')));
      await world.run(100);
    }
    expect(await run(() => Promise.all(writes))).not.toContain('written');
    expect(lock.signal.aborted).toBe(false);
  });

  it('is refused if that member has just restarted, and another did so earlier', async () => {
    const { world, cluster, program, clients, slow, run } = await start(3, {}, true);
    const lock = await run(() => clients[0].claim('lock', { ttl: 600 }));
    await cluster.leave(cluster.seats[1]);
    cluster.start(cluster.seats[1]);
    await recovered(cluster);
    await world.run(10_000);
    world.kill(cluster.seats[2].node);
    for (const from of [0, 1]) slow(from, 2, 300);
    cluster.start(cluster.seats[2]);
    expect(await run(() => outcomeOf(program.connect([cluster.seats[2]], false).put('lock', 'data')))).toBe(REFUSED);
    await world.run(20_000);
    expect(lock.signal.aborted).toBe(false);
  });

  it.each([3, 5])('breaks the lock on %i members if it is forced', async (size) => {
    const { world, cluster, clients, run, lock } = await missed(size);
    await run(() => clients[size - 1].put('lock', 'data', { force: true }));
    await world.run(20_000);
    expect(cluster.seats.every(storesData)).toBe(true);
    expect(lock.signal.reason).toMatchObject({ code: 'lease_lost' });
  });
});

describe("a cut-off member's unconfirmed write", () => {
  async function overtaken(size: number, ttl = TTL_S) {
    const stage = await start(size, {}, true);
    const { world, cluster, clients, cutOff, run } = stage;
    cutOff(size - 1);
    const lock = await run(() => clients[0].claim('lock', { ttl: TTL_S }));
    const endMs = world.clock.monotonicMs() + 1000 * TTL_S;
    await world.run(6000);
    await run(() => clients[size - 1].put('lock', 'data', { ttl, quorum: false }));
    world.network.heal();
    expect(await world.runUntil(() => cluster.seats.slice(0, size - 1).some(storesData), 20_000)).toBe(true);
    return { ...stage, lock, endMs };
  }

  it.each([3, 4, 5])('never shows in a current read on %i members, and the holder keeps the lock', async (size) => {
    const { world, cluster, clients, run, lock } = await overtaken(size);
    const values = await run(() => Promise.all(clients.map((client) => client.get('lock'))));
    for (const value of values) expect(value).toContain('holder');
    await world.run(2000 * TTL_S);
    expect(lock.signal.aborted).toBe(false);
    expect(cluster.seats.every(storesLock)).toBe(true);
  });

  it("doesn't stop the holder from releasing the lock", async () => {
    const { clients, run, lock } = await overtaken(3);
    await run(() => lock.release());
    expect(await run(() => clients[2].claim('lock', { wait: 0 }))).toBeDefined();
  });

  it.each([20, 2 * TTL_S])("doesn't change when the lock expires, if its own TTL is %i s", async (ttl) => {
    const { world, clients, run, lock, endMs } = await overtaken(3, ttl);
    lock.stopRenewing();
    await run(() => clients[1].claim('lock', { wait: 2 * TTL_S }));
    expect(Math.abs(world.clock.monotonicMs() - endMs)).toBeLessThan(2000);
  });
});

it('a voter that has missed a lock gets its fence from the vote that ends it', async () => {
  const { world, cluster, clients, cutOff, run } = await start(3, {}, true);
  await run(() => clients[1].claim('first lock', { ttl: 600 }));
  await world.run(1000);
  cutOff(2);
  const lock = await run(() => clients[0].claim('lock', { ttl: 600 }));
  lock.stopRenewing();
  world.kill(cluster.seats[0].node);
  await world.run(1500);
  world.network.heal();
  await run(() => clients[1].delete('lock', { force: true }));
  await world.run(30_000);
  const registers = cluster.seats.slice(1, 3).map(({ node }) => node.metrics.value('repram_registers'));
  expect(registers).toEqual([2, 2]);
});

describe('a lock whose end one voter has missed', () => {
  const ENDS = {
    release: (_, lock) => lock.release(),
    'forced delete': (client) => client.delete('lock', { force: true }),
    'forced put': (client) => client.put('lock', 'data', { force: true }),
  };
  const AFTERWARDS = {
    nothing: async () => undefined,
    'a crash': async ({ world, cluster }) => world.kill(cluster.seats[1].node),
    'a restart': async ({ world, cluster }) => {
      world.kill(cluster.seats[1].node);
      cluster.start(cluster.seats[1]);
      await recovered(cluster);
    },
  };

  /** The other voters have forgotten the key when the write comes. */
  async function ended(end: string) {
    const stage = await start(3, {}, true);
    const { world, cluster, clients, cutOff, run } = stage;
    const lock = await run(() => clients[0].claim('lock', { ttl: 600 }));
    await world.run(1000);
    cutOff(2);
    await run(() => ENDS[end](clients[0], lock));
    await world.run(30_000);
    await run(() => clients[0].put('lock', 'data', { ttl: 600 }));
    world.network.heal();
    expect(await world.runUntil(() => cluster.seats.every(storesData), 60_000)).toBe(true);
    return stage;
  }

  const cases = Object.keys(ENDS).flatMap((end) => Object.keys(AFTERWARDS).map((fault) => [end, fault]));
  it.each(cases)("doesn't return after a %s and %s", async (end, fault) => {
    const stage = await ended(end);
    await AFTERWARDS[fault](stage);
    for (const at of [2, 0, 2, 0]) {
      await stage.run(() => stage.cluster.seats[at].node.core.cluster.calls.backend.lineage('lock'));
      expect(await stage.run(() => stage.clients[at].get('lock'))).toBe('data');
    }
  });

  it.each(Object.keys(AFTERWARDS))("doesn't block the key after %s", async (fault) => {
    const stage = await ended('release');
    const { world, clients, run } = stage;
    await world.run(10_000);
    await AFTERWARDS[fault](stage);
    expect(await run(() => clients[2].delete('lock'))).toBe(true);
    expect(await run(() => clients[2].claim('lock', { wait: 0 }))).toBeDefined();
  });

  it.each([3, 5])("doesn't return on %i members, if that voter's clock stood still", async (size) => {
    const { world, cluster, clients, run } = await start(size, {}, true);
    const paused = cluster.seats[size - 1];
    const lock = await run(() => clients[0].claim('lock'));
    await world.run(1000);
    const pauseMs = 40_000;
    const monotonicMs = paused.node.clock.monotonicMs.bind(paused.node.clock);
    const fromMs = monotonicMs();
    world.stall(paused.node, pauseMs);
    paused.node.clock.monotonicMs = () => Math.max(fromMs, monotonicMs() - pauseMs);
    cluster.machine(paused).wall.offsetMs -= pauseMs;
    await world.run(4000);
    await run(() => lock.release());
    await world.run(32_000);
    await run(() => clients[0].put('lock', 'data', { ttl: 600 }));
    for (const ms of [6000, 6000, 40_000]) {
      await world.run(ms);
      for (const at of [size - 1, 0]) expect(await run(() => clients[at].get('lock'))).toBe('data');
    }
  });

  it.each(Object.keys(ENDS))("doesn't return after a %s, if that voter froze just before its commit", async (end) => {
    const { world, cluster, program, clients, run } = await start(3, {}, true);
    const [a, b, frozen] = cluster.seats;
    const holder = program.connect([frozen, a, b], true);
    await run(async () => (await holder.claim('first lock', { ttl: 600 })).release());
    await world.run(1000);
    const { commit } = Polls.prototype;
    const thawMs = world.elapsedMs + 16_000;
    const spy = vi.spyOn(Polls.prototype, 'commit').mockImplementationOnce(function (...args) {
      world.stall(frozen.node, 16_000);
      frozen.node.process.input(() => commit.apply(this, args));
      return cluster.seats.map(({ id }) => id);
    });
    const lock = await run(() => holder.claim('lock', { ttl: 600 })).finally(() => spy.mockRestore());
    await run(() => ENDS[end](clients[0], lock));
    await world.run(thawMs - 500 - world.elapsedMs);
    await run(() => clients[0].put('lock', 'data', { ttl: 600 }));
    await world.run(20_000);
    for (const client of clients) expect(await run(() => client.get('lock'))).toBe('data');
  });
});

describe('if a claim and a write race, one succeeds, and its result lasts', () => {
  const holderOf = (lock) => (lock === undefined ? 'no holder' : lock.signal.aborted ? 'lost' : 'held');

  it.each([
    [3, 0],
    [3, 1],
    [4, 0],
    [5, 0],
    [5, 2],
    [20, 0],
  ])('on %i members, of which %i are dead', async (size, dead) => {
    const { world, cluster, clients, run } = await start(size, {}, true);
    const rng = world.fork('races');
    for (const { node } of cluster.seats.slice(1, 1 + dead)) world.kill(node);
    const usable = clients.toSpliced(1, dead);
    await world.run(15_000);
    world.network.setBase({ delay: { kind: 'uniform', minMs: 0.2, maxMs: 6 } });
    const soon = async (call) => {
      await world.clock.sleep(between(rng, 0, 12));
      return call(usable[wholeBetween(rng, 0, usable.length - 1)]);
    };
    const races = [];
    for (let round = 0; round < 150; round++) {
      const key = `lock-${round}`;
      const claiming = soon((client) => client.claim(key, { wait: 0 }).catch(() => undefined));
      const writing = soon((client) => outcomeOf(client.put(key, 'data', { ttl: 600 })));
      const [lock, write] = await run(() => Promise.all([claiming, writing]));
      races.push({ key, lock, write });
    }
    await world.run(20_000);
    const ends = new Set();
    for (const { key, lock, write } of races) {
      const value = await run(() => clients[0].get(key));
      ends.add(`${holderOf(lock)}, ${write}, ${value === 'data' ? value : 'no data'}`);
    }
    expect([...ends].sort()).toEqual([`held, ${REFUSED}, no data`, 'no holder, written, data']);
  });
});
