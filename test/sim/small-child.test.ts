import { describe, expect, test, vi } from 'vitest';
import { Waits } from '../../src/api/data/waits.js';
import { WatchRoutes } from '../../src/api/data/watch-routes.js';
import { hasNews } from '../../src/store/entry-facts.js';
import { plainWrite } from '../support/plain-write.js';
import { ReadableMetrics } from '../support/ports.js';
import { adding, cluster, taking, taskIn, times } from './world/job-cluster.js';

const CAP = 50_000;
const LARGE = 'x'.repeat(2000);
const NOTHING = () => undefined;

async function laptop({ fillSeconds = 3600 } = {}) {
  const { site, nodes, run } = await cluster(3);
  const child = site.start('child', 4, { seeds: [1], config: { inbound: 'false', maxStorageBytes: CAP } });
  const { core } = child;
  const { lookups } = core.cluster.calls;
  const put = (node, key, text, ttl = 3600) =>
    site.result(plainWrite(node.core.cluster.calls, key, Buffer.from(text), ttl));
  let filled = 0;
  const fill = async () => {
    for (let at = 0; at < 60; at++) await put(nodes[0], `other/${filled++}`, LARGE, fillSeconds);
    await site.run(2);
  };
  await fill();
  expect([core.state.now.isCache, child.isReady]).toEqual([true, true]);
  const ports = { clock: core.clock, metrics: new ReadableMetrics() };
  const elsewhere = { lookups, missedWrites: core.cluster.repair.missedWrites };
  const node = { isLeaving: NOTHING, isCutOff: NOTHING, watchParent: () => NOTHING };
  const waits = new Waits(ports, core.store, { ...elsewhere, ...node });
  const until = async (isMet, ms = 30_000) => expect(await site.world.runUntil(isMet, ms)).toBe(true);
  return {
    ...{ site, nodes, child, core, run, put, fill, until },
    remove: (key) => site.result(nodes[0].core.cluster.calls.delete(key)),
    read: async (key) => {
      const { kind, entry } = await site.result(lookups.find(key));
      return entry ? Buffer.from(entry.bytes).toString() : kind;
    },
    list: async (prefix) => {
      const { kind, keys } = await site.result(lookups.keys({ prefix, limit: 500 }));
      return keys ?? kind;
    },
    wait: (key, known) => waits.hold({ key, address: '', isNews: (entry) => hasNews(known, entry) }, 300_000, NOTHING),
    watch: async (prefix) => {
      const events = follow(new WatchRoutes(ports, 'child', core, {}), prefix);
      await site.run(6);
      events.length = 0;
      return events;
    },
    offline: async (during) => {
      site.cut([4]);
      await until(() => core.tree.transient.status.offline && !core.tree.transient.status.parent);
      await during();
      site.heal();
      await until(() => !core.state.now.isCutOff);
    },
  };
}

function follow(routes, prefix) {
  const events = [];
  const poll = async (since) => {
    const text = String(await routes.poll({ prefixes: [prefix] }, since, 60_000, NOTHING));
    const all = [...text.matchAll(/^data: (.*)$/gm)].map(([, json]) => JSON.parse(json));
    events.push(...all.slice(1).map(({ kind, key = '' }) => `${kind} ${key}`.trim()));
    void poll(all.at(-1).id);
  };
  void poll();
  return events;
}

describe('a cache', () => {
  test('passes on writes of any size, and reads them back', async () => {
    const { nodes, child, core, put, read } = await laptop();
    for (const text of ['hi', LARGE, 'y'.repeat(2 * CAP)]) {
      expect(await put(child, 'note', text)).toBe('quorum');
      expect([await read('note'), nodes[0].get('note').bytes.length]).toEqual([text, text.length]);
    }
    expect([core.store.held.bytes <= CAP, core.store.isFull]).toEqual([true, false]);
    expect(child.get('note')).toBeUndefined();
  });

  test('serves nothing that has changed while it was offline', async () => {
    const { site, nodes, child, put, read, list, remove, offline, wait, watch } = await laptop();
    for (const key of ['n/changed', 'n/deleted', 'n/awaited']) await put(child, key, 'old');
    const events = await watch('n/');
    const created = wait('n/new');
    const deleted = wait('n/awaited', '*');
    await offline(async () => {
      for (const key of ['n/changed', 'n/new']) await put(nodes[0], key, 'new');
      for (const key of ['n/deleted', 'n/awaited']) await remove(key);
      expect([await read('n/changed'), await read('n/new')]).toEqual(['old', 'unsure']);
    });
    expect(await list('n/')).toEqual(['n/changed', 'n/new']);
    expect([await read('n/changed'), await read('n/deleted')]).toEqual(['new', 'absent']);
    expect([(await site.result(created)).bytes.length, (await site.result(deleted)).bytes.length]).toEqual([3, 0]);
    expect(events).toContain('gap');
    // It has dropped its copies, and keeps no value that it reads while a client watches.
    await offline(async () => expect([await read('n/changed'), await read('n/deleted')]).toEqual(['unsure', 'unsure']));
  });

  test('drops the copies from before it reattached, even if nobody reads them', async () => {
    const { site, child, put, read, remove, offline } = await laptop();
    for (const key of ['deleted', 'read']) await put(child, key, 'old');
    await offline(() => remove('deleted'));
    await site.run(2);
    expect(await read('read')).toBe('old');
    await offline(async () => expect([await read('deleted'), await read('read')]).toEqual(['unsure', 'old']));
  });

  test("doesn't report another laptop's write that has lost to an evicted one", async () => {
    const { site, nodes, child, put, fill, watch, until } = await laptop();
    const other = site.start('other', 5, { seeds: [1], config: { inbound: 'false' } });
    await site.run(3);
    site.cut([5]);
    await until(() => !other.core.tree.transient.status.parent);
    await put(other, 'n/k', 'old');
    await put(nodes[0], 'n/k', 'new');
    await fill();
    const events = await watch('n/');
    site.heal();
    const strangers = nodes.filter(({ id }) => id !== child.core.tree.transient.status.parent.id);
    site.world.network.partition([[other.machine], strangers.map(({ machine }) => machine)]);
    await until(() => other.core.tree.transient.status.outbox.writes === 0);
    await site.run(6);
    expect([child.get('n/k'), events]).toEqual([undefined, []]);
  });

  test('replaces an older value with a write that has expired offline', async () => {
    const { site, nodes, child, put, offline } = await laptop();
    await put(nodes[0], 'note', 'old');
    await offline(() => put(child, 'note', 'brief', 1).then(() => site.run(2)));
    await site.run(30);
    expect(site.holders('note')).toBe('');
  });

  test('compares nothing until the data fits, and then catches up', async () => {
    const { site, nodes, child, core, put, fill, until } = await laptop({ fillSeconds: 100 });
    await put(nodes[0], 'lasting', LARGE);
    await fill();
    const spies = nodes.map((node) => vi.spyOn(node.core.cluster.replica, 'receiveOfAttached'));
    await site.run(60);
    expect(new Set(spies.flatMap(({ mock }) => mock.calls.map(([{ op }]) => op)))).toEqual(new Set(['digest']));
    expect(child.get('lasting')).toBeUndefined();
    await until(() => core.cluster.calls.lookups.isSure, 60_000);
    expect(child.get('lasting')).toBeDefined();
  });

  test("reports expiries and the parent's repairs, but neither evictions nor reads", async () => {
    const { site, nodes, put, read, fill, watch } = await laptop();
    await put(nodes[0], 'n/brief', LARGE, 30);
    const events = await watch('n/');
    await fill();
    expect(await read('n/brief')).toBe(LARGE);
    await site.run(30);
    const entry = { ...nodes[0].get('other/1'), key: 'n/repaired', bytes: Buffer.from('copy') };
    for (const { core } of nodes) core.cluster.applier.merge(entry);
    await site.run(30);
    expect(events).toEqual(['expired n/brief', 'written n/repaired']);
  });
});

test('a cache reports a gap if its parent has too many changes to tell', async () => {
  const { site, nodes, watch } = await laptop();
  const events = await watch('n/');
  const entry = { ...nodes[0].get('other/1'), key: 'n/huge', bytes: Buffer.alloc(600_000) };
  for (const { core } of nodes) core.cluster.applier.merge(entry);
  await site.run(5);
  expect(events).toEqual(['gap']);
});

test('an offline cache gives all its room to unconfirmed writes, answers at once, and loses none', async () => {
  const { site, nodes, child, put, list, offline } = await laptop();
  const keys = times(20, (at) => `n/${at + 10}`);
  await offline(async () => {
    const startMs = site.world.elapsedMs;
    for (const key of keys) expect(await put(child, key, LARGE)).toBe('pending');
    expect(await put(child, 'n/too much', LARGE.repeat(3))).toBe('full');
    expect(await list('n/')).toBe('unsure');
    expect(site.world.elapsedMs - startMs).toBeLessThan(2000);
  });
  await site.run(2);
  expect(nodes[1].core.store.keys({ prefix: 'n/' }).keys).toEqual(keys);
});

test('a cache answers more waits than it can look up at once', async () => {
  const { site, nodes, wait } = await laptop();
  const keys = times(1100, (at) => `n/${at}`);
  await site.result(
    Promise.all(keys.map((key) => plainWrite(nodes[0].core.cluster.calls, key, Buffer.from('x'), 600))),
  );
  await site.run(2);
  expect((await site.result(Promise.all(keys.map((key) => wait(key))))).map(({ key }) => key)).toEqual(keys);
});

test('a cache evicts its own notes last', async () => {
  const { child, put, fill } = await laptop();
  await put(child, 'note', LARGE);
  await fill();
  expect(child.get('note')).toBeDefined();
});

test('a cache offers a turn only when the claim is free, whatever its store says', async () => {
  const { site, nodes, child, core, put, fill, remove } = await laptop();
  await put(nodes[0], 'lock', 'held');
  await fill();
  expect(child.get('lock')).toBeUndefined();
  const onTurn = vi.fn();
  void core.jobs.turns.begin('lock', 'request', 0).result.then(onTurn);
  await site.run(10);
  expect(onTurn).not.toHaveBeenCalled();
  await remove('lock');
  await site.run(0.5);
  expect(onTurn).toHaveBeenCalledWith(true);
});

test('a worker on a cache gets a delayed task that was evicted', async () => {
  const { site, core, run, fill } = await laptop();
  await run(adding('late', { delayMs: 20_000 }));
  await fill();
  expect(taskIn((await site.result(core.jobs.takes.begin(taking()).result)).outcome).id).toBe('late');
});

test('a node that starts offline reads its own notes, lists nothing, and says since when it is offline', async () => {
  const { site } = await cluster(1);
  const { core } = site.start('child', 4, { seeds: [9], config: { inbound: 'false' } });
  const sinceMs = core.clock.wallMs();
  await site.run(10);
  expect(await plainWrite(core.cluster.calls, 'note', Buffer.from('hi'), 600)).toBe('pending');
  expect((await core.cluster.calls.lookups.find('note')).kind).toBe('found');
  expect((await core.cluster.calls.lookups.keys({ prefix: '', limit: 9 })).kind).toBe('unsure');
  expect(core.tree.transient.status.offline.sinceMs).toBeCloseTo(sinceMs, -2);
});

test('an offline node that has all the data lists from its memory', async () => {
  const { site, nodes } = await cluster(1);
  await site.put(nodes[0], 'note');
  const child = site.start('child', 4, { seeds: [1], config: { inbound: 'false' } });
  const { state, cluster: own } = child.core;
  await site.run(10);
  site.cut([4]);
  expect(await site.world.runUntil(() => state.now.parent === 'offline', 60_000)).toBe(true);
  expect(await own.calls.lookups.keys({ prefix: '', limit: 9 })).toEqual({ kind: 'listed', keys: ['note'] });
  expect(state.now.isCutOff).toBe(true);
});

test("a cache's waiter keeps its place if that was withdrawn between two parents", async () => {
  const { site, nodes, core, put } = await laptop();
  await put(nodes[0], 'lock', 'held');
  void core.jobs.turns.begin('lock', 'request', 0);
  await site.run(2);
  const parent = nodes.find(({ id }) => id === core.tree.transient.status.parent.id);
  const listed = () => nodes.filter((node) => node !== parent).map((node) => node.core.jobs.turns.hasWaiters('lock'));
  site.cut([4]);
  parent.core.jobs.places.withdrawChild(core.self.instance);
  await site.run(1.2);
  expect(listed()).not.toContain(true);
  site.world.kill(parent);
  site.heal();
  await site.run(20);
  expect(listed()).not.toContain(false);
});

test('a node stays a cache while the segments of a queue would fit, but not its index of the tasks', async () => {
  const { site, nodes, run } = await cluster(1);
  const maxStorageBytes = 500_000;
  const { state } = site.start('child', 4, { seeds: [1], config: { inbound: 'false', maxStorageBytes } }).core;
  await site.run(5);
  for (let batch = 0; batch < 12; batch++) {
    const calls = times(50, (at) => adding(`task ${batch} ${at}`, { data: Buffer.alloc(300) }));
    await run({ kind: 'list', queue: 'jobs', calls });
  }
  expect(nodes[0].core.store.bytesByKind.tasks).toBeLessThan(0.8 * maxStorageBytes);
  expect(await site.world.runUntil(() => state.now.isCache, 5000)).toBe(true);
  expect(await site.world.runUntil(() => !state.now.isCache, 30_000)).toBe(false);

  await run({ kind: 'clear', queue: 'jobs' });
  expect(await site.world.runUntil(() => !state.now.isCache, 120_000)).toBe(true);
});
