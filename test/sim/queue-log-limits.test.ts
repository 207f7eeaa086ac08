// The log of a queue on nodes that are full, restarted or drifting, and beside rows that keep its garbage alive.
import { expect, test } from 'vitest';
import { adding, cluster, generating, newId, queue, taking, times } from './world/job-cluster.js';

const STATS = { kind: 'stats', queue };
const MIB = 1024 * 1024;

async function setUp(size, configOf = undefined) {
  const all = await cluster(size, configOf);
  const { site, world, run, take, restart } = all;
  const finish = async (node = undefined) => {
    const { id, leaseId } = await take(node);
    expect(await run({ kind: 'done', queue, id, leaseId }, node)).toMatchObject({ kind: 'ok' });
  };
  const listed = async (node = undefined) => (await run({ kind: 'tasks', queue }, node)).tasks?.map(({ id }) => id);
  const restartAll = (nodes) => {
    for (const node of nodes) world.kill(node);
    return nodes.map(restart);
  };
  const cut = (node) => site.cut([Number(node.id.slice(1))]);
  return { ...all, finish, listed, restartAll, cut };
}

test('a queue that fits survives a rolling restart', async () => {
  const { site, voters, run, restartAll } = await setUp(3, () => ({ maxStorageBytes: 2 * MIB }));
  for (const id of 'abc') await run(adding(id, { data: Buffer.alloc(60_000), delayMs: 3_000_000 }));
  const list = (calls) => run({ kind: 'list', queue, calls }, voters[0]);
  const ids = times(1200, newId);
  for (let i = 0; i < ids.length; i += 100) await list(ids.slice(i, i + 100).map((id) => generating({}, id)));
  for (let i = 0; i < ids.length; i += 100)
    await site.result(
      Promise.all(
        ids.slice(i, i + 100).map((id) => voters[0].core.jobs.run({ kind: 'cancel', queue, id, requestId: newId() })),
      ),
    );
  await site.run(70);
  for (let i = 0; i < 100; i++) expect(await site.result(voters[0].put(`k${i}`, Buffer.alloc(10_000), 3600))).toBe(201);
  const nodes = [...voters];
  for (const i of [2, 1, 0]) {
    [nodes[i]] = restartAll([nodes[i]]);
    await site.run(30);
  }
  expect(await run(STATS, nodes[0])).toMatchObject({ delayed: 3 });
});

test('a voter is cut off after a loss, and brings no finished task back', async () => {
  const { site, voters, run, finish, listed, restartAll, cut } = await setUp(3);
  await run(generating());
  await site.run(1);
  const nodes = [...restartAll(voters.slice(0, 2)), voters[2]];
  await site.run(60);
  cut(nodes[2]);
  await site.run(2);
  await finish(nodes[1]);
  await site.run(90);
  site.heal();
  await site.run(40);
  expect(await listed(nodes[1])).toEqual([]);
});

test('a lease does not end early on a voter whose clock runs fast', async () => {
  const { site, world, voters, run, take } = await setUp(3);
  await run(adding('a'));
  // 5 % for 300 s stands for 50 ppm for 3.5 days.
  const { clock } = voters[1].core.jobs.logs;
  const nowMs = clock.nowMs.bind(clock);
  const startMs = nowMs();
  clock.nowMs = () => nowMs() + Math.floor(0.05 * Math.min(nowMs() - startMs, 300_000));
  await site.run(300);
  await take(voters[0], taking(10));
  await site.run(0.5);
  world.kill(voters[0]);
  await site.run(0.5);
  expect(await take(voters[1])).toBeUndefined();
});

test('one address with many queues leaves room for others', async () => {
  const { site, nodes } = await setUp(1, () => ({ maxStorageBytes: MIB, fairShare: 'true' }));
  const { jobs } = nodes[0].core;
  for (let round = 0; round < 10; round++) {
    for (let i = 0; i < 40; i++)
      await site.result(jobs.run(generating({ queue: `q${round}.${i}`, ttlSeconds: 1 }), 'large'));
    await site.run(70);
  }
  expect(await site.result(jobs.run(generating(), 'small'))).toMatchObject({ kind: 'added' });
});

test('a call on full nodes does not wait for a copy of the whole log', async () => {
  const { site, world, nodes, voters, run, take } = await setUp(3, () => ({ maxStorageBytes: 8 * MIB }));
  while ((await run(generating({ data: Buffer.alloc(30_000) }), voters[0])).kind === 'added');
  await site.run(10);
  for (const store of nodes.map(({ core }) => core.store))
    store.countBeside(Math.ceil(0.976 * store.maxBytes - store.held.bytes));
  const { id, leaseId } = await take(voters[0], taking(3000));
  let segments = 0;
  world.observe({ stored: (_, { key }) => (segments += Number(key.endsWith('#'))) });
  for (let i = 0; i < 200; i++) {
    segments = 0;
    const outcome = await run({ kind: 'renew', queue, id, leaseId, leaseSeconds: 3000 }, voters[0]);
    expect(outcome.kind).toBe('leased');
    // Each vote stores a head on three nodes.
    expect(segments / 3).toBeLessThan(5);
  }
});

test.each([2, 4])('a queue that fills half of %i voters refuses more tasks, and drains', async (size) => {
  const { voters, run, finish, listed } = await setUp(size, (at) => ({ maxStorageBytes: (at % 2 ? 1 : 8) * MIB }));
  const large = voters.find(({ core }) => core.store.maxBytes > MIB);
  const add = () => run(generating({ data: Buffer.alloc(50_000) }), large);
  let added = 0;
  let outcome = await add();
  for (; outcome.kind === 'added'; outcome = await add()) added++;

  expect(outcome).toEqual({ kind: 'full' });
  expect(await run(STATS, large)).toMatchObject({ waiting: added });
  for (let i = 0; i < added; i++) await finish(large);
  expect(await listed(large)).toEqual([]);
});

test('a lone node runs other work while it cleans a long log', async () => {
  const { site, world, nodes, run, finish } = await setUp(1);
  for (let i = 0; i < 50; i++) await run(generating({ data: Buffer.alloc(60_000), delayMs: 3_000_000 }));
  let inTurn = 0;
  let most = 0;
  const endTurn = () => {
    inTurn = 0;
  };
  world.observe({
    stored: (_, { key }) => {
      if (!key.endsWith('#')) return;
      if (inTurn++ === 0) nodes[0].core.clock.setTimer(0, endTurn);
      most = Math.max(most, inTurn);
    },
  });
  for (let i = 0; i < 60; i++) {
    await run(generating({ data: Buffer.alloc(60_000) }));
    await finish();
    await site.run(0.01);
  }
  expect(most).toBeLessThan(10);
});

const holds = ({ core }, text) =>
  [...core.jobs.logs.all()].some((log) =>
    [...log.segments()].some(({ name }) => Buffer.from(log.bytesOf(name) ?? []).includes(text)),
  );

test.each(['delayed', 'finished'])('a payload does not outlive its TTL beside a %s task', async (other) => {
  const { site, nodes, run, finish } = await setUp(1);
  await run(generating({ ttlSeconds: 86_400, delayMs: other === 'delayed' ? 80_000_000 : 0 }));
  if (other === 'finished') await finish();
  await run(generating({ data: Buffer.from('SECRET'), ttlSeconds: other === 'delayed' ? 5 : 70 }));
  await site.run(1800);
  expect(holds(nodes[0], 'SECRET')).toBe(false);
});

test('takes of tasks with long ids keep a segment within 64 KiB', async () => {
  const { site, world, nodes, run } = await setUp(3);
  for (let i = 0; i < 3; i++)
    await run({
      kind: 'list',
      queue,
      calls: times(100, (j) => adding(`${i}.${j}`.padEnd(256, 'x'), { data: Buffer.alloc(1) })),
    });
  const sizes = [];
  world.observe({ stored: (_, { bytes }) => sizes.push(bytes.byteLength) });
  const lists = times(3, () =>
    nodes[0].core.jobs.run({ kind: 'list', queue, calls: times(90, () => ({ ...taking(), worker: 'w'.repeat(40) })) }),
  );
  await site.result(Promise.all(lists));
  expect(Math.max(...sizes)).toBeLessThanOrEqual(64 * 1024);
});
