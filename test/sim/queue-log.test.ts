// What the log of a queue does without a call: it stays small, ends, and survives losses.
import { describe, expect, test } from 'vitest';
import { adding, cluster, generating, queue, taking, times } from './world/job-cluster.js';

const STATS = { kind: 'stats', queue };

async function setUp(size: number, configOf = undefined) {
  const all = await cluster(size, configOf);
  const { run, take } = all;
  const finish = async (node = undefined) => {
    const { id, leaseId } = await take(node);
    expect(await run({ kind: 'done', queue, id, leaseId }, node)).toMatchObject({ kind: 'ok' });
    return id;
  };
  const listed = async (node = undefined) => (await run({ kind: 'tasks', queue }, node)).tasks?.map(({ id }) => id);
  return { ...all, finish, listed, machineOf: (node) => Number(node.id.slice(1)) };
}

describe.each([1, 2, 3, 5, 9])('a new task on %i nodes', (size) => {
  test('is seen at once, and starts after those that were confirmed before it, whichever nodes got them', async () => {
    const { nodes, run, take } = await setUp(size);
    const calls = times(2 * size, () => generating());
    for (const [at, call] of calls.entries()) {
      await run(call, nodes[(at * 7) % size]);
      expect(await run(STATS, nodes[at % size])).toMatchObject({ waiting: at + 1 });
    }
    for (const { id } of calls) expect((await take()).id).toBe(id);
  });
});

test('a burst of adds shares a few votes', async () => {
  const { site, voters, run, asked } = await setUp(3);
  await run(generating());
  asked.length = 0;
  await site.result(Promise.all(times(100, () => voters[1].core.jobs.run(generating()))));
  expect(asked.filter((op) => op === 'vote').length).toBeLessThanOrEqual(6);
});

test('an old task does not keep the garbage behind it, and keeps its data and its error', async () => {
  const { site, nodes, run, take, finish } = await setUp(3);
  await run(adding('old'));
  await run({ kind: 'retry', ...(await take()), delayMs: 1_000_000, data: Buffer.from('broken') });
  for (let round = 0; round < 100; round++) {
    await run(generating({ data: Buffer.alloc(20_000) }));
    await finish();
  }
  await site.run(5);
  for (const { core } of nodes) expect(core.store.held.bytes).toBeLessThan(200_000);
  const [{ data, message }] = (await run({ kind: 'tasks', queue })).tasks;
  expect([data, message].map((bytes) => Buffer.from(bytes).toString())).toEqual(['old', 'broken']);
});

test.each([5, 100, 400])('a voter that was away for %i s brings no finished task back', async (seconds) => {
  const { site, voters, run, take, finish, machineOf } = await setUp(3);
  for (let count = 0; count < 3; count++) await run(generating());
  await site.run(1);
  site.cut([machineOf(voters[0])]);
  for (let count = 0; count < 3; count++) await finish(voters[1]);
  await site.run(seconds);
  site.heal();
  for (let second = 0; second < 20; second++) {
    await site.run(1);
    expect(await take(voters[second % 3])).toBeUndefined();
  }
  expect(voters.map(({ core }) => core.jobs.copies.usage.tasks)).toEqual([0, 0, 0]);
});

test('a voter that has missed segments fetches them before it votes, so one more failure loses nothing', async () => {
  const { site, world, voters, run, listed, machineOf } = await setUp(3);
  const ids = times(40, (at) => `t${at}`);
  site.cut([machineOf(voters[1])]);
  for (const id of ids.slice(0, -1)) await run(adding(id), voters[0]);
  site.heal();
  site.cut([machineOf(voters[2])]);
  while ((await run(adding(ids.at(-1)), voters[0])).kind !== 'added') await site.run(1);
  world.kill(voters[0]);
  site.heal();
  await site.run(10);
  expect(await listed(voters[1])).toEqual(ids);
});

test('a cut-off or restarted node never reports old counts', async () => {
  const { site, world, voters, run, restart, machineOf } = await setUp(3);
  await run(adding('a'));
  site.cut([machineOf(voters[0])]);
  await run(adding('b'), voters[1]);
  for (const call of [STATS, { kind: 'tasks', queue }, { kind: 'queues', prefix: '' }, taking()])
    expect((await run(call, voters[0])).kind).toMatch(/^(undecided|unknown)$/);
  world.kill(voters[0]);
  site.heal();
  const node = restart(voters[0]);
  const counts = new Set();
  for (let step = 0; step < 50; step++) {
    counts.add((await run(STATS, node)).waiting);
    await site.run(0.05);
  }
  expect([...counts].filter((count) => count !== undefined)).toEqual([2]);
});

test('a burst of calls that each move a large payload keeps the segments small', async () => {
  const { site, world, nodes, run, take } = await setUp(1);
  const ids = times(20, (at) => `t${at}`);
  for (const id of ids) {
    await run(adding(id, { data: Buffer.alloc(60_000), ttlSeconds: 100 }));
    await run({ kind: 'retry', ...(await take()), data: undefined, delayMs: 200_000 });
  }
  const sizes = [];
  world.observe({ stored: (_, { bytes }) => sizes.push(bytes.byteLength) });
  const restores = ids.map((id) => nodes[0].core.jobs.run({ kind: 'restore', queue, id, ttlSeconds: 3600 }));
  expect((await site.result(Promise.all(restores))).map(({ kind }) => kind)).toEqual(ids.map(() => 'ok'));
  expect(Math.max(...sizes)).toBeLessThanOrEqual(64 * 1024);
  await site.run(300);
  expect(await take()).toMatchObject({ id: 't0', data: { length: 60_000 } });
});

test('a list that fits only in part into its coordinator goes to the next voter as a whole', async () => {
  const { voters, run, listed } = await setUp(3, (machine) => (machine === 1 ? { maxStorageBytes: 60_000 } : {}));
  const calls = [adding('large', { data: Buffer.alloc(40_000) }), adding('small')];
  const { outcomes } = await run({ kind: 'list', queue, calls });
  expect([voters[0].id, outcomes.map(({ kind }) => kind)]).toEqual(['n1', ['added', 'added']]);
  expect(await listed()).toEqual(['large', 'small']);
});

describe('after most voters have restarted', () => {
  test('the queue goes on from the survivor, and adds pass the block', async () => {
    const { site, world, voters, run, take, listed, restart } = await setUp(3);
    for (const id of ['leased', 'a']) await run(adding(id));
    const leasedMs = world.elapsedMs;
    await take(undefined, taking(90));
    await site.run(1);
    for (const node of voters.slice(0, 2)) world.kill(node);
    for (const node of voters.slice(0, 2)) restart(node);
    await site.run(20);
    expect(await run(adding('b'), voters[2])).toMatchObject({ kind: 'added' });
    expect(await listed(voters[2])).toEqual(['leased', 'a', 'b']);
    let task = await take(voters[2]);
    for (; task === undefined; task = await take(voters[2])) await site.run(1);
    expect(task.id).toBe('leased');
    expect(world.elapsedMs - leasedMs).toBeGreaterThan(90_000);
  });

  test('a member that returns with the old log adds its tasks to the new one, once', async () => {
    const { site, world, voters, run, finish, take, listed, restart, machineOf } = await setUp(3);
    for (const id of ['finished', 'old']) await run(adding(id));
    await finish();
    await site.run(1);
    site.cut([machineOf(voters[2])]);
    for (const node of voters.slice(0, 2)) world.kill(node);
    const [node] = voters.slice(0, 2).map(restart);
    while ((await run(adding('new'), node)).kind !== 'added') await site.run(1);
    site.heal();
    await site.run(90);
    expect(await listed(voters[2])).toEqual(['old', 'new']);
    expect([await finish(node), await finish(node)]).toEqual(['old', 'new']);
    await site.run(120);
    expect(await take(voters[2])).toBeUndefined();
  });

  test('a segment that nobody has is skipped, and the other tasks stay', async () => {
    const { site, world, voters, run, listed, restart } = await setUp(3);
    for (const id of ['a', 'lost', 'b']) await run(adding(id));
    await site.run(1);
    const { jobs, store } = voters[2].core;
    const log = jobs.logs.get(queue);
    for (const node of voters.slice(0, 2)) world.kill(node);
    store.forget(log.headKey + log.ledger.get('lost').segment.name);
    for (const node of voters.slice(0, 2)) restart(node);
    await site.run(30);
    expect(await listed(voters[2])).toEqual(['a', 'b']);
  });

  test('a lost segment does not stop a queue that fills its nodes', async () => {
    const { site, world, voters, run, restart } = await setUp(3, () => ({ maxStorageBytes: 2 ** 21 }));
    let count = 0;
    while ((await run(adding(`t${count}`, { data: Buffer.alloc(10_000) }))).kind === 'added') count++;
    await site.run(1);
    const { jobs, store } = voters[2].core;
    const log = jobs.logs.get(queue);
    for (const node of voters.slice(0, 2)) world.kill(node);
    store.forget(log.headKey + log.ledger.get('t5').segment.name);
    for (const node of voters.slice(0, 2)) restart(node);
    await site.run(40);
    expect(await run(STATS, voters[2])).toMatchObject({ waiting: count - 1 });
  });
});

test("the coordinator's crash pauses none of 2,000 queues for long", async () => {
  const { site, world, voters } = await setUp(3);
  const { jobs } = voters[2].core;
  const names = times(2000, (at) => `q${at}`);
  await site.result(Promise.all(names.map((name) => jobs.run(generating({ queue: name })))));
  world.kill(voters[0]);
  const sinceMs = world.elapsedMs;
  const takes = Promise.all(names.map((name) => jobs.run({ ...taking(), queue: name })));
  const [outcomes, tookMs] = await site.result(takes.then((all) => [all, world.elapsedMs - sinceMs]));
  expect(new Set(outcomes.map(({ kind }) => kind))).toEqual(new Set(['leased']));
  expect(tookMs).toBeLessThan(1000);
});
