import { describe, expect, test } from 'vitest';
import { usageOf } from '../../src/api/status/usage.js';
import { MAX_EXPIRED_VERSIONS } from '../../src/store/expiry.js';
import { PREVIOUS_PROTOCOL } from '../../src/wire/protocol.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { adding, cluster, newId, times } from './world/job-cluster.js';
import { runInBursts } from './world/slowness.js';

const CAP = 40_000;

async function setUp(size = 3, configOf = () => ({})) {
  const parts = await cluster(size, (machine) => ({ maxStorageBytes: CAP, ...configOf(machine) }));
  const { site, nodes } = parts;
  const calls = (node) => node.core.cluster.calls;
  const remove = async (key, node = nodes[0]) =>
    expect((await site.result(calls(node).delete(key))).kind).toBe('deleted');
  const until = async (isMet, ms = 60_000) => expect(await site.world.runUntil(isMet, ms)).toBe(true);
  let count = 0;
  /** Writes and deletes enough keys to make room short. */
  const churn = async (node = nodes[0], keys = 60) => {
    for (const key of times(keys, () => `churn/${count++}`)) {
      expect(await site.put(node, key)).toBe(201);
      await remove(key, node);
    }
  };
  const purged = async (key, members = nodes) => {
    await until(() => members.every(({ core }) => core.store.lastVersion(key) === undefined));
    await site.run(3);
  };
  return {
    ...{ ...parts, calls, remove, until, churn, purged },
    /** Writes and deletes ten keys a second, and fails if a write finds no room. */
    churnFor: async (seconds) => {
      for (let second = 0; second < seconds; second++) {
        await churn(nodes[0], 10);
        await site.run(1);
      }
    },
    purge: async (key, members = nodes) => {
      await remove(key, members[0]);
      await churn(members[0]);
      await purged(key, members);
    },
    laptop: async (config = {}, machine = 9) => {
      const node = site.start(`laptop${machine}`, machine, {
        seeds: [1, 2, 3],
        config: { inbound: 'false', ...config },
      });
      await site.run(8);
      return node;
    },
    /** Cuts off a machine, and waits until it has noticed. */
    isolate: async (machine) => {
      site.cut([machine]);
      await site.run(35);
    },
    lost: (node) => node.metrics.value('repram_writes_lost_total'),
    read: async (node, key) => (await site.result(calls(node).read(key))).kind,
    /** Runs for a while, and fails as soon as one of the nodes has the key. */
    staysGone: async (key, members = nodes) =>
      expect(await site.world.runUntil(() => members.some((node) => node.get(key)), 45_000)).toBe(false),
  };
}

describe.each([1, 3, 5])('%i members', (size) => {
  test('are empty soon after all their values are deleted', async () => {
    const { site, nodes, remove, until } = await setUp(size);
    let count = 0;
    while ((await site.put(nodes[0], `k${count}`)) === 201) count++;
    for (let at = 0; at < count; at++) await remove(`k${at}`, nodes[at % size]);
    await until(() => nodes.every(({ core }) => core.store.held.bytes < CAP / 5), 20_000);
  });
});

test('deletions stay while there is room', async () => {
  const { site, nodes, remove } = await setUp();
  await site.put(nodes[0], 'k');
  await remove('k');
  await site.run(60);
  expect(nodes.map(({ core }) => core.store.size)).toEqual([1, 1, 1]);
});

test('finished tasks are forgotten within two minutes, however much room there is', async () => {
  const { site, nodes, laptop, run, take, remove, until } = await setUp(3, () => ({ maxStorageBytes: 0 }));
  const away = await laptop();
  await site.put(nodes[0], 'k');
  await remove('k');
  site.cut([9]);
  expect(await site.put(away, 'sent')).toBe(202);
  for (const requestId of times(40, newId)) {
    await run(adding(requestId, { requestId }));
    const { queue, id, leaseId } = await take();
    await run({ kind: 'done', queue, id, leaseId });
  }
  await until(() => nodes.every(({ core }) => core.store.bytesByKind.tasks === 0), 120_000);
  // Only the deletion of the queue's head is left.
  await until(() => nodes.every(({ core }) => core.store.bytesByKind.finishedTasks === 0), 90_000);
  site.heal();
  await until(() => site.holders('sent') === 'laptop9 n1 n2 n3');
  expect(nodes.map(({ core }) => core.store.size)).toEqual([2, 2, 2]);
});

describe.each([
  ['a laptop', {}, 'laptop9 n1 n2 n3'],
  ['a laptop that is a cache', { maxStorageBytes: 4000 }, 'n1 n2 n3'],
])('%s that was away', (_, config, holders) => {
  test('drops the deleted values, and keeps its own writes', async () => {
    const { site, nodes, laptop, isolate, remove, purge, until, read, staysGone } = await setUp();
    const away = await laptop(config);
    for (const key of times(20, (at) => `kept/${at}`)) await site.put(nodes[1], key);
    await site.put(nodes[1], 'theirs');
    await site.put(away, 'own');
    await isolate(9);
    expect(await site.put(away, 'offline')).toBe(202);
    await site.put(nodes[2], 'theirs');
    await remove('own');
    await purge('theirs');
    expect([site.holders('theirs'), site.holders('own')]).toEqual([away.id, away.id]);
    site.heal();
    await until(() => away.core.tree.transient.status.parent);
    expect([await read(away, 'theirs'), await read(away, 'kept/0')]).toEqual(['absent', 'found']);
    await staysGone('own');
    expect((await site.result(away.core.cluster.calls.lookups.find('own'))).kind).toBe('absent');
    expect(['theirs', 'own', 'offline'].map((key) => site.holders(key))).toEqual(['', '', holders]);
  });
});

describe.each([
  ['a laptop', 9, {}],
  ['a cache', 9, { maxStorageBytes: 8000 }],
  ['a member', 3, undefined],
])('the unconfirmed writes of %s that missed a purge', (_, machine, config) => {
  test('count, unless they may have been deleted', async () => {
    const { site, nodes, laptop, remove, purge, lost, staysGone, until } = await setUp();
    const [away, others] = config ? [await laptop(config), nodes] : [nodes[2], nodes.slice(0, 2)];
    const write = (node, key, text) => site.result(node.put(key, Buffer.from(text), 3600));
    for (const key of times(40, (at) => `kept/${at}`)) await site.put(nodes[0], key);
    for (const key of ['edited', 'logout', 'sent edit', 'overwritten']) await write(away, key, 'old');
    await site.run(2);
    site.cut([machine]);
    await Promise.all(
      ['sent edit', 'sent new']
        .map((key) => away.put(key, Buffer.from('offline'), 3600))
        .map((put) => site.result(put)),
    );
    await site.run(35);
    for (const key of ['new', 'new', 'edited', 'logout', 'overwritten']) await write(away, key, 'offline');
    await site.run(1);
    await write(nodes[0], 'overwritten', 'later');
    await remove('kept/0');
    await purge('logout', others);
    site.heal();
    await staysGone('logout', others);
    await until(() => away.get('logout') === undefined);
    const textOf = (key) => others.map((node) => String(Buffer.from(node.get(key)?.bytes ?? 'none')));
    const keys = ['new', 'edited', 'sent edit', 'overwritten', 'sent new', 'kept/0'];
    const texts = ['offline', 'offline', 'offline', 'later', 'none', 'none'];
    expect(keys.map(textOf)).toEqual(texts.map((text) => others.map(() => text)));
    expect(lost(away)).toBe(2);
  });
});

test('a voter that has missed a purge brings no deleted value back, by a read or by a vote', async () => {
  const { site, nodes, calls, isolate, purge, remove, read } = await setUp();
  const [first, second, away] = nodes;
  const value = { bytes: Buffer.from('v'), ttlSeconds: 3600 };
  const change = (node, key, condition) => calls(node).change({ key, value, condition });
  await site.result(change(away, 'lock', HELD_IF_ABSENT));
  await site.result(change(away, 'held', HELD_IF_ABSENT));
  await site.put(away, 'k');
  await site.run(1);
  await isolate(3);
  await remove('lock');
  await purge('k', [first, second]);
  site.heal();
  site.cut([2]);
  const kinds = new Set();
  for (const _ of times(40, () => 0)) {
    for (const node of [away, first]) {
      kinds.add(await read(node, 'k'));
      kinds.add((await site.result(change(node, 'lock', { ifMatch: '*', isLongHeld: true }))).kind);
      kinds.add((await site.result(change(node, 'held', HELD_IF_ABSENT))).kind);
    }
    await site.run(0.25);
  }
  expect([...kinds].filter((kind) => kind !== 'unreached' && kind !== 'undecided').sort()).toEqual(['absent', 'unmet']);
  expect([site.holders('k'), site.holders('lock')]).toEqual(['', '']);
});

test.each([1, 2])('with a dead voter, nothing is purged while voter %i lacks values', async (small) => {
  const { site, nodes, isolate, churn } = await setUp(3, (machine) =>
    machine === small ? { maxStorageBytes: 4000 } : {},
  );
  const large = nodes[2 - small];
  for (const key of times(20, (at) => `kept/${at}`)) await site.put(large, key);
  site.cut([small]);
  await churn(large);
  await isolate(3);
  site.heal();
  site.cut([3]);
  const before = large.core.store.size;
  await site.run(40);
  expect([usageOf(large.core).purge_obstacle, large.core.store.size]).toEqual([
    `a voter is dead, and n${small} may lack values`,
    before,
  ]);
});

test('a purge outlasts a renewal of the same voters', async () => {
  const { site, nodes, voters, churn, until } = await setUp();
  const { applier, listChanger } = voters[0].core.cluster;
  const { purges } = applier;
  await churn();
  await until(() => purges.stamp.checkedMs > 0);
  const { number } = listChanger.list;
  await site.result(listChanger.allow(40_000, false));
  expect([listChanger.list.number, purges.stamp.ms]).toEqual([number + 1, 0]);
  await site.run(1.5);
  const count = (outcome) =>
    nodes.reduce((sum, { metrics }) => sum + metrics.value('repram_purges_total', { outcome }), 0);
  expect([count('done'), count('failed')]).toEqual([1, 0]);
});

test("a delete outranks its client's write on a node that is away, also after purges", async () => {
  const { site, nodes, calls, isolate, churn, purged, staysGone } = await setUp();
  const [first, second, away] = nodes;
  await isolate(3);
  expect(await site.put(away, 'k')).toBe(202);
  await site.run(1);
  expect((await site.result(calls(first).delete('k', { unconfirmedSeconds: 3600 }))).kind).toBe('absent');
  await churn();
  await purged('churn/0', [first, second]);
  site.heal();
  await staysGone('k', [first, second]);
  expect(site.holders('k')).toBe('');
});

test('a write that is resent after its deletion stays deleted', async () => {
  const { site, nodes, laptop, purge, until, staysGone } = await setUp();
  const away = await laptop();
  void away.put('k', Buffer.from('v'), 3600);
  await until(() => nodes.some((node) => node.get('k')));
  site.cut([9]);
  await site.run(1);
  await purge('k');
  expect(away.core.tree.transient.status.outbox.writes).toBe(1);
  site.heal();
  await staysGone('k');
  expect([site.holders('k'), away.core.tree.transient.status.outbox.writes]).toEqual(['', 0]);
});

test.each(['before', 'after'])(
  'a rolling restart %s the purge loses nothing, and brings nothing back',
  async (when) => {
    const { site, nodes, laptop, restart, remove, churn, purged, staysGone } = await setUp();
    const away = await laptop();
    for (const key of ['kept', 'k']) await site.put(away, key);
    site.cut([9]);
    const roll = async () => {
      for (const [at, node] of nodes.entries()) {
        await site.stop(node);
        nodes[at] = restart(node);
        await site.run(8);
      }
    };
    await remove('k');
    if (when === 'before') await roll();
    await churn();
    await purged('k');
    if (when === 'after') await roll();
    site.heal();
    await staysGone('k');
    expect([site.holders('k'), site.holders('kept')]).toEqual(['', 'laptop9 n1 n2 n3']);
  },
);

test('a member that was removed while it was away hands over only what it wrote meanwhile', async () => {
  const { site, nodes, isolate, purge, staysGone } = await setUp();
  const [first, second, away] = nodes;
  await site.put(away, 'k');
  await isolate(3);
  await site.put(away, 'meanwhile');
  first.core.cluster.roster.remove('n3');
  await purge('k', [first, second]);
  site.heal();
  await staysGone('k', [first, second]);
  expect(site.holders('meanwhile')).toBe('n1 n2 n3');
});

test('with smaller quorums, a dead member stops purges, and is named', async () => {
  const { site, nodes, isolate, churn } = await setUp(3, () => ({ replication: 1, isReplicationSet: true }));
  await isolate(3);
  await churn();
  await site.run(40);
  expect(usageOf(nodes[0].core).detail).toContain('deleted keys cannot be freed, because n3 is dead');
  expect(nodes[0].core.store.size).toBe(60);
});

test('a small member copies old values once a purge has made room', async () => {
  const { site, nodes, remove, until } = await setUp(3, (machine) =>
    machine === 3 ? { maxStorageBytes: CAP / 2 } : {},
  );
  const keys = times(100, (at) => `k${at}`);
  for (const key of keys) await site.put(nodes[0], key);
  await site.put(nodes[0], 'k0');
  expect(site.holders('k99')).toBe('n1 n2');
  for (const key of keys.slice(0, 90)) await remove(key);
  await until(() => nodes[2].core.store.held.values === 10);
});

test.each([
  [3, 1],
  [3, 2],
  [3, 3],
  [5, 3],
])('all of %i members get their room back if member %i is small', async (size, small) => {
  const { site, nodes, remove } = await setUp(size, (machine) => ({
    maxStorageBytes: machine === small ? CAP / 5 : 4 * CAP,
  }));
  // The small member has room for few of these deletions. All of them would fill the others twice.
  for (const [at, key] of times(1200, (at) => `churn/${at}`).entries()) {
    expect(await site.put(nodes[small % size], key)).toBe(201);
    await remove(key, nodes[small % size]);
    if (at % 10 === 9) await site.run(1);
  }
  await site.run(60);
  const { store, cluster } = nodes[small - 1].core;
  expect([store.held.bytes < CAP / 10, cluster.voteBudget.ownBytes]).toEqual([true, 0]);
});

test.each([0, 1])("quick restarts in turn don't stop purges, if each takes %f s", async (downS) => {
  const { site, nodes, restart, churn, until } = await setUp(3, () => ({ maxStorageBytes: 4 * CAP }));
  for (let turn = 0; turn < 36; turn++) {
    const at = turn % 3;
    const other = nodes[(turn + 1) % 3];
    for (let tries = 0; !(await site.next(other)).ok; tries++) {
      expect(tries).toBeLessThan(300);
      await site.run(0.1);
    }
    await site.stop(nodes[at]);
    await churn(other, 20 + 10 * downS);
    await site.run(downS);
    nodes[at] = restart(nodes[at]);
    await until(() => nodes[at].isReady);
    await site.run(1);
  }
});

test("released locks don't start purges that would spare them", async () => {
  const { site, nodes, calls, remove } = await setUp();
  const purges = () => nodes.map(({ metrics }) => metrics.value('repram_purges_total', { outcome: 'done' }));
  for (const key of times(60, (at) => `lock/${at}`.padEnd(900, 'x'))) {
    const claim = calls(nodes[0]).writeIf(key, Buffer.of(1), 600, { ifNoneMatch: '*', isLock: true });
    if ((await site.result(claim)).kind === 'written') await remove(key);
  }
  const { forgettableBytes, maxForgettableBytes } = nodes[0].core.store;
  expect(forgettableBytes.values).toBeGreaterThan(maxForgettableBytes);
  await site.run(30);
  const before = purges();
  await site.run(60);
  expect(purges()).toEqual(before);
});

test("a small member doesn't interrupt a purge that takes seconds to send", async () => {
  const { site, nodes, remove, until } = await setUp(3, (machine) => ({
    maxStorageBytes: machine === 3 ? CAP : 100 * CAP,
  }));
  for (const key of times(1000, (at) => `${at}/`.padEnd(900, 'x'))) {
    expect(await site.put(nodes[0], key)).toBe(201);
    await remove(key);
  }
  site.world.network.setBase({ delay: { kind: 'uniform', minMs: 250, maxMs: 250 } });
  await until(() => nodes[0].core.store.size < 400);
});

test("a leader that keeps freezing doesn't stop purges", async () => {
  const { site, voters, churn } = await setUp(3, () => ({ maxStorageBytes: 2 * CAP }));
  runInBursts(site.world, voters[0], 700, () => 3000);
  for (let second = 0; second < 90; second++) {
    await churn(voters[1], 8);
    await site.run(1);
  }
});

test("the leader's long write timeout doesn't delay the others' purge", async () => {
  const { site, nodes, voters, churn } = await setUp(3, (machine) => (machine === 3 ? {} : { writeTimeoutMs: 30_000 }));
  await churn();
  await site.run(20);
  expect([voters[0].id, nodes[2].metrics.value('repram_store_purged_total') >= 60]).toEqual(['n1', true]);
});

test('a voter of the previous release leads the purges of the other members', async () => {
  const { site, nodes, voters, churn } = await setUp(3, (machine) =>
    machine <= 2 ? { protocol: PREVIOUS_PROTOCOL } : {},
  );
  await churn();
  await site.run(20);
  const leaders = nodes.filter(({ metrics }) => metrics.value('repram_purges_total', { outcome: 'done' }) > 0);
  expect([voters[0].id, leaders.map(({ id }) => id)]).toEqual(['n1', ['n1']]);
});

test('purges go on if a different member freezes each time', async () => {
  const { site, nodes, churn } = await setUp(3, () => ({ maxStorageBytes: 4 * CAP }));
  for (let turn = 0; turn < 24; turn++) {
    site.world.stall(nodes[turn % 3], 5000);
    for (let second = 0; second < 7; second++) {
      await churn(nodes[(turn + 1) % 3], 10);
      await site.run(1);
    }
  }
});

test.each([
  ['a member', 6000, 500, 4 * CAP],
  ['a member', 20_000, 600, 4 * CAP],
  ['a small member', 2000, 100, CAP / 5],
])("%s that keeps freezing for %i ms doesn't stop purges", async (_, pauseMs, runMs, cap) => {
  const { site, nodes, churnFor } = await setUp(3, (machine) => ({ maxStorageBytes: machine === 3 ? cap : 4 * CAP }));
  runInBursts(site.world, nodes[2], runMs, () => pauseMs);
  await churnFor(180);
  expect(nodes[0].core.store.held.bytes).toBeLessThan(3 * CAP);
});

test('a released lock stays free, and a held lock stays held', async () => {
  const { site, nodes, calls, purge } = await setUp();
  const value = { bytes: Buffer.from('v'), ttlSeconds: 3600 };
  const claim = (node, key) => site.result(calls(node).change({ key, value, condition: HELD_IF_ABSENT }));
  await claim(nodes[0], 'held');
  const first = await claim(nodes[0], 'released');
  await purge('released');
  for (const node of nodes) expect((await claim(node, 'held')).kind).toBe('unmet');
  expect((await claim(nodes[2], 'released')).entry.version.ms).toBeGreaterThan(first.entry.version.ms);
});

test('two halves that have both purged are different eras, so neither drops anything', async () => {
  const { site, nodes, purge, until } = await setUp(4);
  for (const key of ['kept', 'old0', 'old1']) await site.put(nodes[0], key);
  await site.run(1);
  for (const [at, half] of (await split(site, nodes)).entries()) {
    expect(await site.put(half[0], `new${at}`)).toBe(201);
    await purge(`old${at}`, half);
  }
  site.heal();
  await until(() => nodes.every(({ core }) => core.store.keys({}).keys.join() === 'kept,new0,new1,old0,old1'), 300_000);
});

test('a write that waits in an outbox for room arrives, although later writes were replaced', async () => {
  const { site, nodes, laptop, isolate, remove, until } = await setUp();
  const away = await laptop();
  await site.put(away, 'status');
  await isolate(9);
  await site.result(away.put('report', Buffer.alloc(9000), 3600));
  for (const _ of [1, 2]) await site.put(away, 'status');
  let count = 0;
  while ((await site.put(nodes[0], `k${count}`)) === 201) count++;
  site.heal();
  await site.run(40);
  expect(site.holders('report')).toBe(away.id);
  while (count-- > 0) await remove(`k${count}`);
  await until(() => site.holders('report') === 'laptop9 n1 n2 n3', 120_000);
});

test('a removed member that waits for room takes part in the purge, and then hands its values over', async () => {
  const { site, nodes, remove, until } = await setUp(4, (machine) => (machine === 4 ? { maxStorageBytes: 0 } : {}));
  const keys = times(170, (at) => `k${at}`);
  for (const key of [...keys, 'k0', 'k0']) await site.put(nodes[3], key);
  nodes[0].core.cluster.roster.remove('n4');
  await site.run(10);
  expect(keys.slice(120).map((key) => site.holders(key))).toContain('n4');
  for (const key of keys.slice(0, 120)) await remove(key);
  await until(() => nodes[0].core.store.held.values === 50, 120_000);
  expect([site.holders('k169'), site.holders('k5')]).toEqual([expect.stringContaining('n1'), '']);
});

test('after a power cut and a purge, a laptop still brings the lost values back', async () => {
  const { site, nodes, laptop, restart, churn, purged, until } = await setUp();
  await laptop();
  await site.put(nodes[0], 'kept');
  await site.run(1);
  site.cut([9]);
  for (const node of nodes) site.world.kill(node);
  const restarted = nodes.map(restart);
  await site.run(20);
  await churn(restarted[0]);
  await purged('churn/0', restarted);
  site.heal();
  await until(() => site.holders('kept') === 'laptop9 n1 n2 n3', 120_000);
});

test('two halves that have both purged lose nothing, even if their values fit on no single node', async () => {
  const { site, nodes, churn, purged } = await setUp(4);
  const halves = await split(site, nodes);
  const keys = times(240, (at) => `k${at}`);
  for (const [at, half] of halves.entries()) {
    for (const key of keys.slice(120 * at, 120 * (at + 1))) expect(await site.put(half[0], key)).toBe(201);
    await churn(half[0], 10);
    await purged(`churn/${10 * at}`, half);
  }
  site.heal();
  await site.run(200);
  expect([site.clusters, keys.filter((key) => site.holders(key) === '')]).toEqual([['n1 n2 n3 n4'], []]);
});

test('a laptop that restarts offline with a slow clock keeps its writes', async () => {
  const { site, laptop, purge, until } = await setUp();
  const first = await laptop();
  await site.put(first, 'k');
  await site.run(100);
  await site.put(first, 'k');
  await purge('k');
  await site.stop(first);
  site.cut([9]);
  site.world.jumpClock(first, -80_000);
  expect(await site.put(await laptop(), 'offline')).toBe(202);
  site.heal();
  await until(() => site.holders('offline') === 'laptop9 n1 n2 n3', 120_000);
});

/** Makes each half remove the other, and go on. */
async function split(site, nodes) {
  const halves = [nodes.slice(0, 2), nodes.slice(2)];
  site.cut([1, 2]);
  await site.run(40);
  for (const [at, half] of halves.entries())
    for (const { id } of halves[1 - at]) half[0].core.cluster.roster.remove(id);
  await site.run(10);
  for (const [node] of halves) node.begin();
  await site.run(5);
  return halves;
}

describe.each([
  ['a member', 3],
  ['a laptop', 9],
])('%s that returns', (_, machine) => {
  async function setUpAway(configOf?) {
    const parts = await setUp(3, configOf);
    const away = machine === 9 ? await parts.laptop() : parts.nodes[2];
    await parts.site.put(parts.nodes[0], 'k');
    await parts.site.run(1);
    return { ...parts, away };
  }

  test('undoes no delete, even if so many values have expired that the others forget it', async () => {
    const { site, nodes, away, isolate, remove, until, staysGone, lost } = await setUpAway(() => ({
      maxStorageBytes: 0,
    }));
    const members = nodes.filter((node) => node !== away);
    await site.result(nodes[0].put('session', Buffer.of(1), 300));
    await site.run(1);
    await isolate(machine);
    expect(await site.put(away, 'session')).toBe(202);
    await remove('session');
    await until(() => members.every(({ core }) => core.store.expired('session')), 600_000);
    await site.run(5);
    for (const { core, clock } of members) {
      const createdMs = clock.nowMs();
      const version = { ms: 1, logical: 0, origin: 'other' };
      const entry = { bytes: Buffer.of(1), createdMs, ttlSeconds: 1, expiresAtMs: createdMs + 1000, version };
      for (let at = 0; at < MAX_EXPIRED_VERSIONS + 100; at++) core.store.put({ ...entry, key: `hit/${at}` });
    }
    await site.run(30);
    expect(nodes[0].core.store.lastVersion('session')).toBeUndefined();
    site.heal();
    await staysGone('session', members);
    expect([away.get('session'), lost(away)]).toEqual([undefined, 1]);
  });

  test.each(['a partition', 'a pause', 'a purge'])(
    'after %s reads no deleted value, and misses no new one',
    async (way) => {
      const { site, nodes, away, calls, isolate, remove, purge, until } = await setUpAway();
      const { lookups } = calls(away);
      if (way === 'a pause') site.world.stall(away, 36_000);
      await isolate(machine);
      await (way === 'a purge' ? purge('k', nodes.slice(0, 2)) : remove('k'));
      await site.put(nodes[0], 'new');
      site.heal();
      while (away.process.isStalled || away.core.state.now.isCutOff) await site.world.run(1);
      expect(lookups.trusts('k', away.core.store.get('k'))).toBe(false);
      const [old, added, listing] = await site.result(
        Promise.all([lookups.find('k'), lookups.find('new'), lookups.keys({ prefix: 'k', limit: 10 })]),
      );
      expect([old.kind, added.kind, listing.keys]).toEqual(['absent', 'found', []]);
      await until(() => lookups.trustsAll, 20_000);
    },
  );
});

test('a laptop hears of a delete that its parent has no room for', async () => {
  const { site, nodes, laptop, remove } = await setUp();
  const child = await laptop();
  const parent = nodes.find(({ id }) => id === child.core.tree.transient.status.parent.id);
  const other = nodes.find((node) => node !== parent);
  parent.core.store.countBeside(CAP);
  await site.put(other, 'k');
  await site.run(0.1);
  expect([parent.get('k'), child.get('k') !== undefined]).toEqual([undefined, true]);
  await remove('k', other);
  await site.run(0.1);
  expect(child.get('k')).toBeUndefined();
});

test.each([0, 3, 6, 9])(
  'a new key stays on an offline laptop whose link is still open, %i s later',
  async (seconds) => {
    const { site, nodes, laptop, purge, until } = await setUp();
    const away = await laptop();
    await site.put(nodes[0], 'k');
    await site.run(seconds);
    site.cut([9]);
    void away.put('sent', Buffer.of(1), 3600);
    await until(() => away.core.state.now.parent === 'offline');
    expect([away.core.tree.transient.status.parent !== undefined, await site.put(away, 'new')]).toEqual([true, 202]);
    await site.run(35);
    await purge('k');
    site.heal();
    await until(() => nodes.every((node) => node.get('new')));
  },
);
