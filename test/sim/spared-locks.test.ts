import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Decider } from '../../src/consensus/deciding/decider.js';
import { plainWrite } from '../support/plain-write.js';
import { outcomeOf, REFUSED, start } from './lock-stage.js';

describe('a plain write spares a lock', () => {
  it.each([3, 5, 9])('on each of %i busy members, as soon as the claim has returned', async (size) => {
    const { clients, run } = await start(size);
    const outcomes = new Set();
    await run(async () => {
      for (let round = 0; round < 120; round++) {
        const lock = await clients[0].claim(`lock-${round}`);
        outcomes.add(await outcomeOf(clients[round % size].put(`lock-${round}`, 'data')));
        await lock.release();
      }
    });
    expect([...outcomes]).toEqual([REFUSED]);
  });

  it('through an attached node that lacks it, unless the write is forced', async () => {
    const { clients, slow, run } = await start(3);
    slow(0, 3, 100);
    const outcomes = await run(async () => {
      await Promise.all([clients[0].claim('spared'), clients[0].claim('forced')]);
      const puts = [clients[3].put('spared', 'data'), clients[3].put('forced', 'data', { force: true })];
      return Promise.all(puts.map(outcomeOf));
    });
    expect(outcomes).toEqual([REFUSED, 'written']);
    for (const client of [clients[0], clients[3]]) {
      const values = await run(() => client.getMany(['spared', 'forced'], { quorum: false }));
      expect([...values.values()].map((entry) => entry.text() === 'data')).toEqual([false, true]);
    }
  });

  it('but not a released one, which only the parent still has', async () => {
    const { clients, slow, run } = await start(3);
    slow(0, 3, 100);
    slow(1, 0, 50);
    slow(2, 0, 50);
    const outcome = await run(async () => {
      const lock = await clients[1].claim('lock');
      await clients[0].wait('lock', { quorum: false });
      await lock.release();
      return outcomeOf(clients[3].put('lock', 'data'));
    });
    expect(outcome).toBe('written');
  });

  it('of the next holder, even if a quorum has just seen the key free', async () => {
    const { world, clients, slow, run } = await start(3);
    for (const other of [0, 1]) {
      slow(other, 2, 50);
      slow(2, other, 20);
    }
    const [outcome, lock] = await run(async () => {
      const first = await clients[0].claim('lock');
      await world.clock.sleep(500);
      await first.release();
      const claiming = world.clock.sleep(80).then(() => clients[0].claim('lock'));
      return Promise.all([outcomeOf(clients[2].put('lock', 'data')), claiming]);
    });
    await world.run(10_000);
    expect([outcome, lock.signal.aborted]).toEqual([REFUSED, false]);
  });

  it('that a cut-off member still has, without saying that it is held', async () => {
    const { world, cluster, clients, run } = await start(3);
    const lock = await run(() => clients[0].claim('lock', { ttl: 600 }));
    await world.run(1000);
    const [a, b, c, child] = cluster.seats.map((seat) => cluster.machine(seat));
    world.network.partition([[a, b, child], [c]]);
    await run(() => lock.release());
    expect(await run(() => plainWrite(cluster.seats[2].node.core.cluster.calls, 'lock', Buffer.from('data'), 60))).toBe(
      'unsure',
    );
  });

  it('on a member that has just restarted', async () => {
    const { world, cluster, clients, run } = await start(3);
    await run(() => clients[0].claim('lock', { ttl: 600 }));
    const seat = cluster.seats[2];
    world.kill(seat.node);
    cluster.start(seat);
    const { store, cluster: restarted } = seat.node.core;
    expect(store.get('lock')).toBeUndefined();
    const writes = ['lock', 'free'].map((key) => plainWrite(restarted.calls, key, Buffer.from('data'), 600));
    expect(await run(() => Promise.all(writes))).toEqual(['locked', 'quorum']);
  });

  it('on a member that had no room for it', async () => {
    const { world, cluster, clients, run } = await start(3, { maxStorageBytes: 100_000 });
    const { store } = cluster.seats[2].node.core;
    const keys = Array.from({ length: 200 }, (_, at) => `filler-${at}`);
    await run(() => Promise.all(keys.map((key) => clients[0].put(key, 'x'.repeat(1000)))));
    const lock = await run(() => clients[0].claim('lock', { value: 'x'.repeat(50_000) }));
    await world.run(1000);
    expect(store.get('lock')).toBeUndefined();
    await run(() => Promise.all(keys.slice(0, 20).map((key) => clients[0].delete(key))));
    expect(await run(() => outcomeOf(clients[2].put('lock', 'data')))).toBe(REFUSED);
    await world.run(10_000);
    expect(lock.signal.aborted).toBe(false);
  });

  it('that was granted while the write was on its way', async () => {
    const { world, clients, slow, run } = await start(3);
    slow(2, 0, 100);
    slow(2, 1, 100);
    const [outcome, lock] = await run(() =>
      Promise.all([
        outcomeOf(clients[2].put('lock', 'data')),
        world.clock.sleep(20).then(() => clients[0].claim('lock')),
      ]),
    );
    await world.run(10_000);
    expect([outcome, lock.signal.aborted]).toEqual([REFUSED, false]);
  });
});

describe('a lock', () => {
  const TTL_S = 120;

  it.each([0, 3])('is free at once after a forced write through node %i', async (at) => {
    const { world, clients, run } = await start(3);
    await run(() => clients[1].claim('lock', { ttl: TTL_S }));
    await world.run(1000);
    await run(() => clients[at].put('lock', 'data', { force: true, ttl: 1 }));
    await world.run(2000);
    expect(await run(() => clients[2].claim('lock', { wait: 0 }))).toBeDefined();
  });

  it("that has been released doesn't make later writes vote, even under the next list", async () => {
    const { world, cluster, clients, run } = await start(3);
    await run(async () => (await clients[0].claim('lock', { ttl: TTL_S })).release());
    const { voterTable } = cluster.seats[0].node.core.cluster;
    const { list } = voterTable;
    expect(await world.runUntil(() => voterTable.list !== list, 60_000)).toBe(true);
    await world.run(2000);
    const asked = vi.spyOn(Decider.prototype, 'decide');
    onTestFinished(() => asked.mockRestore());
    for (const client of clients) await run(() => client.put('lock', 'data').then(() => client.get('lock')));
    expect(asked).not.toHaveBeenCalled();
  });

  it('that is gone gets no fence from a refused renewal', async () => {
    const { world, cluster, run } = await start(3);
    const renewal = { ifMatch: '"old"', isLock: true };
    const { calls } = cluster.seats[0].node.core.cluster;
    expect(await run(() => calls.writeIf('lock', Buffer.of(1), 600, renewal))).toMatchObject({ kind: 'unmet' });
    await world.run(30_000);
    expect(cluster.seats.slice(0, 3).map(({ node }) => node.metrics.value('repram_registers'))).toEqual([0, 0, 0]);
  });

  it("that has been released doesn't stop a cut-off member's local write", async () => {
    const { world, clients, cutOff, run } = await start(3);
    await run(async () => (await clients[0].claim('lock', { ttl: TTL_S })).release());
    await world.run(1000);
    cutOff(2);
    await run(() => clients[2].put('lock', 'data', { quorum: false }));
    expect(await run(() => clients[2].get('lock', { quorum: false }))).toBe('data');
  });

  it('is replaced by a forced local write, even without a majority', async () => {
    const { world, cluster, clients, run } = await start(3);
    await run(() => clients[0].claim('lock', { ttl: TTL_S }));
    await world.run(1000);
    const [a, b, c, child] = cluster.seats.map((seat) => cluster.machine(seat));
    world.network.partition([[a, b, child], [c]]);
    await run(() => clients[2].put('lock', 'data', { force: true, quorum: false }));
    expect(await run(() => clients[2].get('lock', { quorum: false }))).toBe('data');
  });
});
