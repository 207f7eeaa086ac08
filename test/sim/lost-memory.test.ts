import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { readinessOf } from '../../src/api/status/readiness.js';
import { ListAdopter } from '../../src/consensus/list/list-adopter.js';
import { KEEP_TTL } from '../../src/wire/conditional-change.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { adding, taking } from './world/job-cluster.js';
import { SimDisk } from './world/node.js';
import { isReady, Site } from './world/site.js';

const queue = 'jobs';
let ids = 0;
const newId = () => String(++ids).padStart(16, '0');

/** Nodes are named by their machines. Calls go to the first running node. */
async function cluster(size, { hasDisks = true, configOf = () => ({}) } = {}) {
  const site = new Site();
  const { world } = site;
  const machines = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = {};
  const disks = {};
  const start = (machine, config = configOf(machine)) => {
    if (hasDisks) disks[machine] ??= new SimDisk();
    nodes[machine] = site.start(`n${machine}`, machine, { seeds: machines, disk: disks[machine], config });
  };
  const ready = async (list) =>
    expect(await world.runUntil(() => list.every((at) => isReady(nodes[at])), 60_000)).toBe(true);
  const crash = async (...list) => {
    for (const machine of list) world.kill(nodes[machine]);
    for (const machine of list) start(machine);
    await ready(list);
  };
  const first = () => Object.values(nodes).find((node) => world.nodes.includes(node));
  const run = (call) => site.result(first().core.jobs.run(call));
  const count = async () => {
    const { kind, counts } = await run({ kind: 'increment', key: 'hits', steps: [{ by: 1, ttlSeconds: 86_400 }] });
    return counts?.[0].value ?? kind;
  };
  const task = { kind: 'add', queue, ttlSeconds: 3600, delayMs: 0, maxAttempts: 5 };
  const add = async (id, size = 1) => (await run({ ...task, id, requestId: newId(), data: Buffer.alloc(size) })).kind;
  const take = async (leaseSeconds) => (await run({ kind: 'take', queue, leaseId: newId(), leaseSeconds })).kind;
  const claim = async (key, ttlSeconds = 3600) => {
    const value = { bytes: Buffer.from(key), ttlSeconds };
    return (await site.result(first().change({ key, condition: HELD_IF_ABSENT, value }))).kind;
  };
  const read = async (key) => (await site.result(first().readOnQuorum(key))).kind;
  const votesIn = async (seconds) => {
    let votes = 0;
    world.observe({ asked: (_, { op }) => op === 'vote' && votes++ });
    await site.run(seconds);
    return votes;
  };
  for (const machine of machines) start(machine);
  await site.run(6);
  return { site, world, nodes, machines, start, ready, crash, count, add, take, claim, read, votesIn };
}

describe('counters and waiting tasks', () => {
  test.each([
    [1, 1, 1],
    [1, 3, 2],
    [2, 3, 2],
    [3, 3, 1],
    [5, 5, 1],
  ])('work as soon as %i of %i nodes are ready after a graceful restart', async (stopped, size, next) => {
    const { site, world, nodes, machines, start, ready, count, add, take } = await cluster(size);
    expect([await count(), await add('a')]).toEqual([1, 'added']);
    const restarted = machines.slice(0, stopped);
    await site.result(Promise.all(restarted.map((machine) => world.leave(nodes[machine]))));
    for (const machine of restarted) start(machine);
    await ready(restarted);
    expect([await count(), await add('a'), await take(10)]).toEqual([next, 'added', 'leased']);
  });

  test.each([
    ['at once with', true, 0],
    ['after a minute without', false, 61],
  ])('go on from the surviving copy %s data directories', async (_, hasDisks, seconds) => {
    const { site, crash, count, add, take, claim } = await cluster(3, { hasDisks });
    expect([await count(), await add('a')]).toEqual([1, 'added']);
    await site.run(1);
    await crash(1, 2);
    await site.run(seconds);
    expect([await count(), await take(10), await claim('lock')]).toEqual([2, 'leased', 'written']);
  });

  test('go on from a vote that only a frozen node has', async () => {
    const { site, world, nodes, crash, count } = await cluster(3);
    world.network.setLink(nodes[1].machine, nodes[2].machine, { path: 'silent' });
    const counted = nodes[1].core.cluster.conditional.update('hits', {
      plan: () => ({ bytes: Buffer.from('7'), ttlSeconds: 3600, holdSeconds: 0 }),
    });
    void counted.then(() => world.network.setLink(nodes[1].machine, nodes[3].machine, { path: 'silent' }));
    expect((await site.result(counted)).kind).toBe('changed');
    world.stall(nodes[3], 20_000);
    const restarted = crash(1);
    for (const other of [2, 3]) world.network.setLink(nodes[1].machine, nodes[other].machine, undefined);
    await restarted;
    await site.run(30);
    expect(await count()).toBe(8);
  });
});

test('a lease blocks its queue until the lease ends, and no other queue', async () => {
  const { site, nodes, crash, add, take } = await cluster(3);
  expect([await add('leased'), await take(90), await add('waiting')]).toEqual(['added', 'leased', 'added']);
  await crash(1, 2, 3);
  await site.run(70);
  expect([await add('leased'), await add('waiting')]).toEqual(['added', 'added']);
  expect(await take(300)).toBe('undecided');
  const onOther = async (call) => (await site.result(nodes[1].core.jobs.run({ ...call, queue: 'other' }))).kind;
  expect([await onOther(adding('a')), await onOther(taking())]).toEqual(['added', 'leased']);
  await site.run(31);
  expect([await take(300), await take(300)]).toEqual(['leased', 'leased']);
});

test.each([
  ['a long claim', 10, 'leased'],
  ['a long lease', 500, 'undecided'],
])('in a new era after %s, later voters wait only for the old lease limit', async (_, leaseSeconds, outcome) => {
  const { site, crash, add, take, claim } = await cluster(3, { hasDisks: false });
  expect([await claim('lock'), await add('a'), await take(leaseSeconds)]).toEqual(['written', 'added', 'leased']);
  for (const lost of [[2, 3], [2], [3]]) {
    await crash(...lost);
    await site.run(5);
  }
  await site.run(61);
  expect([await add('b'), await take(10), await claim('other-lock')]).toEqual(['added', outcome, 'undecided']);
});

test('data can change while blocked voters change their list', async () => {
  const { site, world, crash, count, claim } = await cluster(3, { hasDisks: false });
  expect(await claim('lock')).toBe('written');
  await crash(2, 3);
  await site.run(5);
  const electedMs = world.elapsedMs + 200;
  const mayRead = vi.spyOn(ListAdopter.prototype, 'mayRead', 'get');
  mayRead.mockImplementation(() => world.elapsedMs > electedMs);
  onTestFinished(() => mayRead.mockRestore());
  expect([await count(), await claim('other-lock')]).toEqual([1, 'undecided']);
});

test("a task that is added again during a block doesn't get a second lease when the block is dropped", async () => {
  const { site, world, nodes, crash, add, take } = await cluster(3);
  const run = async (machine, call) => (await site.result(nodes[machine].core.jobs.run({ queue, ...call }))).kind;
  const task = { kind: 'add', id: 'job', ttlSeconds: 3600, delayMs: 0, maxAttempts: 5, data: Buffer.alloc(1) };
  world.stall(nodes[1], 25_000);
  await site.run(20);
  expect(await run(2, { ...task, requestId: newId() })).toBe('added');
  expect(await run(2, { kind: 'take', leaseId: newId(), leaseSeconds: 540 })).toBe('leased');
  world.stall(nodes[2], 70_000);
  await crash(3);
  expect(await add('job')).toBe('added');
  await site.run(100);
  expect(nodes[1].core.cluster.listChanger.blocked).toBeUndefined();
  expect(await take(10)).toBe('undecided');
  await site.run(540);
  expect(await take(10)).toBe('leased');
});

describe.each([true, false])('a frozen voter ends the block when it returns (data directories: %s)', (hasDisks) => {
  test.each(['crash', 'crash crash crash', 'join', 'join crash'])('after a crash and then: %s', async (steps) => {
    const { site, world, nodes, start, ready, crash, claim } = await cluster(3, { hasDisks });
    expect(await claim('lock')).toBe('written');
    const thawMs = world.elapsedMs + 70_000;
    world.stall(nodes[3], 70_000);
    await crash(1);
    for (const step of steps.split(' ')) {
      if (step === 'join') start(4);
      await (step === 'join' ? ready([4]) : crash(1));
    }
    expect(await claim('lock')).toBe('undecided');
    await world.run(thawMs - world.elapsedMs + 15_000);
    expect(
      Object.values(nodes)
        .filter(({ core }) => core.cluster.listChanger.blocked)
        .map(({ id }) => id),
    ).toEqual([]);
    expect([await claim('lock'), await claim('other')]).toEqual(['unmet', 'written']);
    const { list } = nodes[1].core.cluster.listChanger;
    await site.run(10);
    expect(nodes[1].core.cluster.listChanger.list).toBe(list);
  });
});

test("a node that stopped during another node's stall still counts when it returns", async () => {
  const { site, world, nodes, start, ready, claim } = await cluster(3);
  world.stall(nodes[3], 8000);
  await site.stop(nodes[2]);
  await site.run(15);
  world.kill(nodes[1]);
  start(2);
  await site.run(10);
  await ready([2]);
  expect(await claim('lock')).toBe('written');
});

test.each(['returns', 'is given up'])('reads wait until the only voter with the values %s', async (end) => {
  const { site, world, nodes, start, read } = await cluster(3);
  await site.stop(nodes[3]);
  expect(await site.put(nodes[1], 'note')).toBe(201);
  world.stall(nodes[2], 50_000);
  world.kill(nodes[1]);
  for (const machine of [1, 3]) start(machine);
  await site.run(30);
  expect(await read('note')).toBe('unreached');
  expect(JSON.stringify(readinessOf(nodes[1].core))).toMatch(/n2.*repram-node begin/);
  if (end === 'is given up') expect(nodes[1].core.cluster.listChanger.beginNow()).toBe(true);
  await site.run(end === 'returns' ? 30 : 5);
  expect(await read('note')).toBe(end === 'returns' ? 'found' : 'absent');
});

test('a full voter comes to rest near its cap', async () => {
  const maxStorageBytes = 2 ** 20;
  const configOf = (machine) => (machine === 3 ? { maxStorageBytes } : {});
  const { site, nodes, add, take, claim, votesIn } = await cluster(3, { configOf });
  for (let index = 0; index < 100; index++) expect(await add(`t${index}`, 40_000)).toBe('added');
  expect(await claim('changes the list')).toBe('written');
  for (let index = 0; index < 100; index++) expect(await take(50)).toBe('leased');
  await site.run(5);
  expect(await votesIn(10)).toBe(0);
  expect(nodes[3].core.store.held.bytes / maxStorageBytes).toSatisfy((share) => share > 0.9 && share < 1.25);
});

test('after --max-ttl is lowered, a counter goes on and a claim stays taken', async () => {
  const { site, nodes, machines, start, ready, count, claim, read, votesIn } = await cluster(3);
  expect([await count(), await claim('lock')]).toEqual([1, 'written']);
  await site.run(11);
  for (const machine of machines) {
    await site.stop(nodes[machine]);
    start(machine, { minTtlSeconds: 1, maxTtlSeconds: 10 });
    await ready([machine]);
  }
  await site.run(12);
  expect(await votesIn(5)).toBe(0);
  expect([await count(), await read('lock'), await claim('lock')]).toEqual([2, 'found', 'unmet']);
});

describe('after two of three voters crash', () => {
  const value = { bytes: Buffer.from('x'), ttlSeconds: 3600 };

  test('data can change after ten seconds, but a claim stays blocked', async () => {
    const { site, nodes, crash, claim } = await cluster(3);
    const write = async (condition) =>
      (await site.result(nodes[1].change({ key: 'session', condition: { ...condition, isData: true }, value }))).kind;
    expect([await write({ ifNoneMatch: '*' }), await claim('lock')]).toEqual(['written', 'written']);
    await site.run(1);
    await crash(1, 2);
    await site.run(10);
    expect([await write({ ifMatch: '*' }), await claim('lock')]).toEqual(['written', 'undecided']);
  });

  test.each([true, false])('only a delete without a hold passes the block (disks: %s)', async (hasDisks) => {
    const { site, nodes, crash, claim, read } = await cluster(3, { hasDisks });
    const remove = async (condition) => (await site.result(nodes[3].change({ key: 'old', condition }))).kind;
    await claim('old');
    await site.run(1);
    await crash(1, 2);
    await site.run(5);
    expect([await remove({}), await read('old')]).toEqual(['undecided', 'found']);
    expect([await remove({ isData: true }), await read('old'), await claim('old')]).toEqual([
      'deleted',
      'absent',
      'undecided',
    ]);
  });
});

test('idle data keeps no register, and goes on after every voter has restarted in turn', async () => {
  const { site, nodes, machines, crash, count, add, take, claim } = await cluster(3);
  await add('task');
  await claim('lock');
  for (const machine of machines) {
    expect(await count()).toBe(machine);
    await site.run(16);
    expect(machines.map((at) => nodes[at].metrics.value('repram_registers'))).toEqual([1, 1, 1]);
    await crash(machine);
  }
  expect([await count(), await take(5), await claim('lock')]).toEqual([4, 'leased', 'unmet']);
});

test("a voter with a lower maximum TTL doesn't end idle data for the others", async () => {
  const { site, world, nodes, start, ready } = await cluster(3);
  const count = async (machine, key) => {
    const plan = (present) => ({
      bytes: Buffer.of((present?.bytes[0] ?? 0) + 1),
      ttlSeconds: present ? KEEP_TTL : 3600,
      holdSeconds: 0,
    });
    return (await site.result(nodes[machine].core.cluster.conditional.update(key, { plan }))).entry.bytes[0];
  };
  for (const key of ['early', 'late', 'read', 'session', 'gone']) await count(1, key);
  await site.run(16);
  await site.result(world.leave(nodes[3]));
  start(3, { minTtlSeconds: 1, maxTtlSeconds: 40 });
  await ready([3]);
  await site.run(3);
  expect(await count(3, 'early')).toBe(2);
  const deletion = await site.result(nodes[3].change({ key: 'gone', condition: {} }));
  expect(deletion.entry.ttlSeconds).toBeGreaterThan(3500);
  await site.run(60);
  expect(nodes[3].core.store.get('session')?.ttlSeconds).toBe(3600);
  expect([await count(1, 'early'), await count(3, 'late')]).toEqual([3, 2]);
  expect((await site.result(nodes[3].readOnQuorum('read'))).kind).toBe('found');
  expect((await site.result(nodes[3].change({ key: 'session', condition: {} }))).kind).toBe('deleted');
});

test('a full voter still changes and deletes idle data, within its cap', async () => {
  const maxStorageBytes = 2 ** 20;
  const { site, world, nodes, count, add, take } = await cluster(3, {
    configOf: (machine) => (machine === 3 ? { maxStorageBytes } : {}),
  });
  expect([await count(), await add('task')]).toEqual([1, 'added']);
  await site.run(16);
  for (const size of [20_000, 1000, 1])
    for (let each = 0; each < 55; each++) await site.result(nodes[1].put(newId(), Buffer.alloc(size), 3600));
  world.kill(nodes[2]);
  await site.run(20);
  expect(nodes[3].core.store.capacity).toBe(0);
  expect([await count(), await take(10)]).toEqual([2, 'leased']);
  expect((await site.result(nodes[1].change({ key: 'hits', condition: {} }))).kind).toBe('deleted');
  expect(nodes[3].core.store.held.bytes).toBeLessThanOrEqual(maxStorageBytes);
});

describe('with a voter that has no room for the values', () => {
  const SMALL = { maxStorageBytes: 200_000 };

  /** n3 has restarted with little memory. */
  async function lacking() {
    const parts = await cluster(3);
    const { site, world, nodes, start, count } = parts;
    for (let each = 0; each < 20; each++) await site.result(nodes[1].put(`v${each}`, Buffer.alloc(50_000), 3600));
    expect(await count()).toBe(1);
    await site.run(16);
    const restart = async () => {
      world.kill(nodes[3]);
      start(3, SMALL);
      await site.run(20);
    };
    await restart();
    const covers = () => [1, 2, 3].map((machine) => nodes[machine].core.cluster.listChanger.cover);
    const reads = (machine) =>
      site.result(Promise.all(Array.from({ length: 20 }, (_, each) => nodes[machine].readOnQuorum(`v${each}`))));
    const kinds = async (machine) => [...new Set((await reads(machine)).map(({ kind }) => kind))];
    return { ...parts, restart, covers, kinds };
  }

  test('the others copy everything, so that one of them can fail', async () => {
    const { site, world, nodes, covers, kinds } = await lacking();
    expect(covers()).toEqual(['whole', 'whole', 'lacking']);
    world.kill(nodes[2]);
    await site.run(20);
    expect([await kinds(1), await kinds(3)]).toEqual([['found'], ['found']]);
  });

  test('the last large voter goes on after that voter restarts too, and reports the possible loss', async () => {
    const { site, world, nodes, restart, kinds } = await lacking();
    world.kill(nodes[2]);
    await site.run(20);
    await restart();
    expect(await kinds(1)).toEqual(['found']);
    expect(nodes[1].core.cluster.listChanger.lostAtMs).toBeDefined();
  });
});

test('concurrent quorum reads of current copies share one request', async () => {
  const { site, world, claim, nodes } = await cluster(3);
  await claim('there');
  await site.run(1);
  const asked = [];
  world.observe({ asked: (_, { op }) => ['vote', 'read'].includes(op) && asked.push(op) });
  const outcomes = await site.result(Promise.all(['there', 'missing'].map((key) => nodes[1].readOnQuorum(key))));
  expect([outcomes.map(({ kind }) => kind), asked]).toEqual([['found', 'absent'], ['vote']]);
});
