import { describe, expect, test } from 'vitest';
import { MAX_TASK_BYTES } from '../../src/jobs/calls.js';
import { headKeyOf } from '../../src/jobs/log/log-keys.js';
import { OUTCOME_S } from '../../src/jobs/tasks/task.js';
import { adding, cluster, counting, generating, newId, queue, taking, taskIn, times } from './world/job-cluster.js';

describe.each([1, 2, 3, 5, 9])('%i nodes', (size) => {
  test('decide increments from all nodes together, and stop at the limit', async () => {
    const { site, nodes, asked } = await cluster(size);
    const calls = times(900, (index) => nodes[index % size].core.jobs.run(counting({ limit: 800 })));
    const counts = (await site.result(Promise.all(calls))).map(({ counts: [count] }) => count);
    const numbers = counts.filter(({ refusal }) => !refusal).map(({ value }) => value);
    expect(numbers.sort((a, b) => a - b)).toEqual(times(800, (index) => index + 1));
    expect(asked.length).toBeLessThanOrEqual(8 * size);
  });

  test('send nothing for 1,000 idle workers, and wake one for a new task', async () => {
    const { site, nodes, run, asked } = await cluster(size);
    const woken = [];
    for (let index = 0; index < 1000; index++)
      void nodes[index % size].core.jobs.takes.begin(taking()).result.then(({ outcome }) => woken.push(outcome.kind));
    await site.run(1);
    // The first takes share a few questions about the head.
    expect(asked.splice(0).filter((op) => op === 'vote').length).toBeLessThanOrEqual(4 * size);
    await site.run(5);
    expect(asked).toEqual([]);
    await run(adding('a'));
    await site.run(1);
    expect(woken).toEqual(['leased']);
    expect(asked.filter((op) => op === 'job').length).toBeLessThanOrEqual(size + 1);
  });
});

test('a listing includes suspects in their place, and continues on the next coordinator', async () => {
  const { site, world, voters, run } = await cluster(3);
  for (const id of ['a', 'b', 'c']) await run(adding(id));
  for (const delayMs of [50_000, 40_000]) await run(adding(`d${delayMs}`, { delayMs }));
  const first = taking();
  await run(first);
  await run({ ...taking(), leaseSeconds: 1, worker: 'ada' });
  await run({ kind: 'release', queue, leaseId: first.leaseId });
  await site.run(2);
  const { tasks, cursor } = await run({ kind: 'tasks', queue, size: 4 });
  expect(tasks).toMatchObject([
    { id: 'a' },
    { id: 'b', failure: 'worker_lost', worker: 'ada' },
    { id: 'c' },
    { id: 'd40000' },
  ]);
  world.kill(voters[0]);
  expect((await run({ kind: 'tasks', queue, cursor }, voters[2])).tasks).toMatchObject([{ id: 'd50000' }]);
});

test('every member and an attached node read, list and requeue the largest task', async () => {
  const { site, nodes, run } = await cluster(3);
  const child = site.start('child', 4, { seeds: [1], config: { inbound: 'false' } });
  await site.run(3);
  await run(adding('a', { data: Buffer.alloc(MAX_TASK_BYTES, 255) }));
  for (const node of [...nodes, child]) {
    await run({ ...taking(), worker: node.id }, node);
    const { own, worker, attemptId } = await run({ kind: 'get', queue, id: 'a' }, node);
    expect([own.data.length, own.data[0], worker]).toEqual([MAX_TASK_BYTES, 255, node.id]);
    expect((await run({ kind: 'tasks', queue }, node)).tasks).toMatchObject([{ attempts: 1, attemptId }]);
    expect((await run({ kind: 'requeue', queue, id: 'a', attemptId, ttlSeconds: 60 }, node)).kind).toBe('ok');
  }
});

describe.each([3, 5])('the order of tasks on %i nodes', (size) => {
  test.each(['kill', 'cutPower'])("survives the coordinator's %s", async (fault) => {
    const { world, voters, run, take } = await cluster(size);
    for (let index = 0; index < 40; index++) await run(adding(`t${index}`), voters[0]);
    for (let index = 0; index < 39; index++) await take(voters[0]);
    await run(adding('t40'), voters[0]);
    world[fault](voters[0]);
    const sinceMs = world.elapsedMs;
    const node = voters[2];
    await run(adding('t41'), node);
    expect(world.elapsedMs - sinceMs).toBeLessThan(2500);
    expect([await take(node), await take(node), await take(node)].map(({ id }) => id)).toEqual(['t39', 't40', 't41']);
  });

  test('survives the return of a coordinator that was cut off', async () => {
    const { site, world, voters, run, take } = await cluster(size);
    await take();
    site.cut([Number(voters[0].id.slice(1))]);
    await site.run(15);
    expect(await run(taking(), voters[0])).toMatchObject({ kind: 'undecided' });
    await run(adding('first', { ttlSeconds: 60 }), voters[1]);
    site.heal();
    await world.runUntil(() => voters[0].core.state.now.majority !== 'lost', 30_000);
    await run(adding('second', { ttlSeconds: 60 }), voters[0]);
    expect((await take(voters[0])).id).toBe('first');
  });
});

test.each(['generated', 'chosen'])('a list with %s ids keeps its order if the coordinator is frozen', async (ids) => {
  const { site, world, voters, run } = await cluster(3);
  const calls = times(50, (at) => (ids === 'chosen' ? adding(`t${at}`) : generating()));
  world.stall(voters[0], 400);
  await run({ kind: 'list', queue, calls }, voters[1]);
  await site.run(3);
  expect((await run({ kind: 'tasks', queue })).tasks.map(({ id }) => id)).toEqual(calls.map(({ id }) => id));
});

test('a counter keeps its expiry, and a busy one does not push cluster time ahead', async () => {
  const { site, nodes, run } = await cluster(1);
  const { clock, jobs } = nodes[0].core;
  await run(counting({ ttlSeconds: 2 }));
  await site.run(1);
  const flood = async () => {
    for (let count = 0; count < 500; count++) await jobs.run(counting());
  };
  await site.result(flood());
  expect(clock.clusterMs() - clock.nowMs()).toBeLessThan(2);
  expect(await run(counting())).toMatchObject({ counts: [{ value: 502 }] });
  await site.run(1.1);
  expect(await run(counting())).toMatchObject({ counts: [{ value: 1 }] });
});

test('a task returns when its lease ends, is set aside after its last attempt, and can be put back', async () => {
  const { site, nodes, run, take } = await cluster(3);
  await run(adding('a'));
  const first = await take();
  const { outcome, waitedMs } = await site.result(nodes[1].core.jobs.takes.begin(taking()).result);
  expect(waitedMs).toBeCloseTo(10_000, -2);
  expect(taskIn(outcome)).toMatchObject({ id: 'a', attempts: 2 });
  expect(await run({ kind: 'done', ...first })).toMatchObject({ kind: 'unmet' });
  await site.run(11);
  expect(await take()).toBeUndefined();
  expect(await run({ kind: 'aside', queue })).toMatchObject({ tasks: [{ id: 'a', attempts: 2 }] });
  await run({ kind: 'restore', queue, id: 'a', ttlSeconds: 1 });
  expect(await take()).toMatchObject({ id: 'a', attempts: 1 });
});

test('a repeated add or take has no second effect', async () => {
  const { run, take } = await cluster(3);
  const id = newId();
  const add = adding(id, { requestId: id });
  const request = taking();
  await run(add);
  await run(adding('other'));
  await run(request);
  const task = await take(undefined, request);
  expect(task).toMatchObject({ id, attempts: 1 });
  await run({ kind: 'done', ...task });
  expect(await run(add)).toMatchObject({ isNew: true });
  expect([(await take()).id, await take()]).toEqual(['other', undefined]);
});

test('a late add brings back none of the last 16 tasks with its id, and a new add works at once', async () => {
  const { nodes, run, take } = await cluster(3);
  const adds = times(17, () => adding('a'));
  for (const add of adds) {
    expect(await run(add)).toMatchObject({ isNew: true });
    expect(await run(adding('a'))).toMatchObject({ isNew: false });
    expect(await run(adds[0])).toMatchObject({ isNew: add !== adds[16] });
    const task = await take();
    expect(Buffer.from(task.data).toString()).toBe('a');
    expect(await run({ kind: 'done', ...task })).toMatchObject({ kind: 'ok' });
  }
  for (const add of adds.slice(1)) expect(await run(add, nodes[1])).toMatchObject({ isNew: true });
  expect(await take()).toBeUndefined();
  expect(nodes[0].core.jobs.logs.get(queue).ledger.get('a').standing.marks).toHaveLength(16);
});

test("a finished task with its own id costs no more than a deletion after 5 minutes, and doesn't return", async () => {
  const { site, nodes, run, take } = await cluster(3);
  const add = adding('a');
  const bytes = () => nodes.map(({ core }) => core.store.held.bytes);
  await run(add);
  await run({ kind: 'done', ...(await take()) });
  await site.run(290);
  expect(nodes[0].core.jobs.logs.get(queue).ledger.get('a')).toBeDefined();
  await site.run(40);
  expect(nodes[0].core.jobs.logs.get(queue)?.ledger.get('a')).toBeUndefined();
  expect(Math.max(...bytes())).toBeLessThanOrEqual(300);
  expect(await take()).toBeUndefined();
});

test("a worker's late calls change neither a finished task nor the next task with its id", async () => {
  const { run, take } = await cluster(3);
  await run(adding('a'));
  const task = await take();
  await run({ kind: 'done', ...task });
  for (const next of [() => run(adding('a')), take, take]) {
    for (const kind of ['renew', 'retry', 'release', 'restore', 'done'])
      expect(
        await run({ kind, queue, id: task.id, leaseId: task.leaseId, leaseSeconds: 10, delayMs: 0 }),
      ).toMatchObject({ kind: 'unmet' });
    await next();
  }
});

test('a running task outlives its TTL, a waiting one is counted as expired, and nothing is left', async () => {
  // The tally of expired tasks ends with the maximum TTL.
  const { site, nodes, run, take } = await cluster(3, () => ({ minTtlSeconds: 1, maxTtlSeconds: OUTCOME_S }));
  for (const id of ['running', 'waiting']) await run(adding(id, { ttlSeconds: 3 }));
  const task = await take();
  await site.run(6);
  expect(await take()).toBeUndefined();
  expect(await run({ kind: 'done', ...task })).toMatchObject({ kind: 'ok' });
  await site.run(30);
  expect(nodes.map(({ metrics }) => metrics.value('repram_queue_tasks_expired_total'))).toEqual([1, 1, 1]);
  await site.run(2 * OUTCOME_S);
  expect(nodes.map(({ core }) => core.store.held.bytes)).toEqual([0, 0, 0]);
});

test.each([
  [1, 60_000],
  [3, 10],
  [3, 5000],
  [5, 5000],
])('workers can empty %i nodes that a burst of %i-byte tasks has filled', async (size, bytes) => {
  const { site, nodes, run, take } = await cluster(size, () => ({ maxStorageBytes: 150_000 + 5 * bytes }));
  const adds = times(150, (index) =>
    nodes[index % size].core.jobs.run(adding(`t${index}`, { data: Buffer.alloc(bytes) })),
  );
  const kinds = (await site.result(Promise.all(adds))).map(({ kind }) => kind);
  expect(kinds).toEqual(expect.arrayContaining(['added', 'full']));
  const left = new Set(kinds.flatMap((kind, index) => (kind === 'added' ? [`t${index}`] : [])));
  while (left.size > 0 && site.world.elapsedMs < 120_000) {
    const task = await take();
    if (task === undefined) await site.run(1);
    else if ((await run({ kind: 'done', ...task })).kind === 'ok') left.delete(task.id);
  }
  expect(left.size).toBe(0);
});

test.each([{ maxStorageBytes: 200_000 }, { maxTtlSeconds: 20, minTtlSeconds: 1 }])(
  'a coordinator with %j hides no task, even from its own workers',
  async (config) => {
    const { site, nodes, voters, run } = await cluster(3, (machine) => (machine === 1 ? config : {}));
    expect(voters[0].id).toBe('n1');
    await site.result(nodes[1].put('filler', Buffer.alloc(180_000), 3600));
    const { result } = nodes[0].core.jobs.takes.begin(taking());
    expect(await run(adding('a', { data: Buffer.alloc(30_000), delayMs: 30_000 }))).toMatchObject({ kind: 'added' });
    expect(taskIn((await site.result(result)).outcome)).toMatchObject({ id: 'a' });
  },
);

test('a coordinator that has stalled runs no abandoned call', async () => {
  const { site, world, voters, run, take } = await cluster(3);
  await run(adding('first'));
  await site.run(1);
  world.stall(voters[0], 3000);
  const id = newId();
  const lease = taking();
  const calls = [adding(id, { requestId: id }), lease].map((call) => voters[2].core.jobs.run(call));
  const [, first] = await site.result(Promise.all(calls));
  for (const task of [taskIn(first, lease), await take(voters[2])]) await run({ kind: 'done', ...task }, voters[2]);
  await run(adding('last'), voters[2]);
  await site.run(5);
  expect(await run({ kind: 'stats', queue })).toMatchObject({ waiting: 1, running: 0 });
});

test('overlapping takes with one lease id get one task, and a delay beyond the TTL sets it aside', async () => {
  const { site, nodes, run } = await cluster(3);
  for (const id of ['a', 'b']) await run(adding(id));
  const call = taking();
  const tasks = (await site.result(Promise.all(nodes.map(({ core }) => core.jobs.run(call))))).map((outcome) =>
    taskIn(outcome, call),
  );
  expect(tasks.map(({ id }) => id)).toEqual(['a', 'a', 'a']);
  expect(await run({ kind: 'retry', ...tasks[0], delayMs: 4_000_000 })).toMatchObject({ isSetAside: true });
});

test('tasks whose votes were lost with a majority do not hold up newer tasks', async () => {
  const { site, world, voters, run, take, restart } = await cluster(3);
  await run(adding('old'));
  for (const node of voters.slice(0, 2)) world.kill(node);
  for (const node of voters.slice(0, 2)) restart(node);
  await site.run(30);
  expect(await run(adding('new'), voters[2])).toMatchObject({ kind: 'added' });
  expect([(await take(voters[2]))?.id, (await take(voters[2]))?.id]).toContain('new');
});

test("an attached node's old copy brings no task back, and is dropped", async () => {
  const { site, nodes, run, take, restart } = await cluster(1);
  const child = site.start('child', 2, { seeds: [1], config: { inbound: 'false' } });
  for (const id of ['finished', 'lost']) await run(adding(id));
  await site.put(nodes[0], 'plain');
  await site.run(3);
  const copy = child.core.store.get(headKeyOf(queue));
  const entries = [{ ...copy, bytes: Buffer.from(copy.bytes) }];
  site.cut([2]);
  await site.run(30);
  await run({ kind: 'done', ...(await take()) });
  await site.stop(nodes[0]);
  const parent = restart(nodes[0]);
  site.heal();
  await site.run(20);
  expect(site.holders('plain')).toBe('child n1');
  expect(child.core.jobs.copies.names).toEqual([]);
  expect(child.metrics.value('repram_queue_tasks_expired_total')).toBe(0);
  expect(child.core.store.inventory.root()).toEqual(parent.core.store.inventory.root());

  // The parent doesn't take a child's copy of a task.
  const request = { op: 'give', from: 'child', enclave: child.self.enclave, entries };
  expect(parent.core.cluster.replica.receiveOfAttached(request).answer).toMatchObject({ taken: 1, stored: 0 });
  expect(await run(taking(), child)).toMatchObject({ kind: 'empty' });

  const { result } = child.core.jobs.takes.begin(taking());
  await run(adding('new', { delayMs: 25_000 }), parent);
  expect(taskIn((await site.result(result)).outcome)).toMatchObject({ id: 'new' });
});

describe('stats and the list of set-aside tasks', () => {
  const small = { maxStorageBytes: 200_000 };
  const brief = { maxTtlSeconds: 20, minTtlSeconds: 1 };

  test.each([small, brief])('are complete although a voter has %j, also after its restart', async (config) => {
    const { site, world, nodes, run, take, restart } = await cluster(3, (machine) => (machine === 1 ? config : {}));
    for (let index = 0; index < 30; index++) await run(adding(`t${index}`, { data: Buffer.alloc(8000) }));
    await run(adding('failed', { queue: 'other', data: Buffer.alloc(30_000), maxAttempts: 1 }));
    await run({ ...taking(1), queue: 'other' });
    await site.run(25);
    for (const node of nodes) {
      expect(await run({ kind: 'stats', queue }, node)).toMatchObject({ waiting: 30 });
      expect(await run({ kind: 'aside', queue: 'other' }, node)).toMatchObject({ tasks: [{ id: 'failed' }] });
    }
    world.kill(nodes[0]);
    const restarted = restart(nodes[0]);
    await site.run(10);
    // The restarted node comes first once the others have restarted too.
    for (const node of config === brief ? nodes.slice(1) : []) {
      world.kill(node);
      restart(node);
      await site.run(10);
    }
    expect(await run({ kind: 'stats', queue }, restarted)).toMatchObject({ waiting: 30 });
    expect(await take(restarted)).toBeDefined();
  });

  test.each([1, 3])('work on %i equally full nodes', async (size) => {
    const { site, nodes, run } = await cluster(size, () => small);
    let waiting = 0;
    while ((await run(adding(`t${waiting}`, { data: Buffer.alloc(8000) }))).kind === 'added') waiting++;
    for (const node of nodes) await site.result(node.put('more', Buffer.alloc(30_000), 60));
    expect(nodes.every(({ core }) => core.store.isFull)).toBe(true);
    expect(await run({ kind: 'stats', queue })).toMatchObject({ waiting });
    expect(await run({ kind: 'aside', queue })).toMatchObject({ tasks: [] });
    expect(await run({ ...taking(), queue: 'unused' })).toMatchObject({ kind: 'empty' });
  });
});

test('a repeated add finds a finished task for 10 s, however short its TTLs are', async () => {
  const { site, run, take } = await cluster(3);
  const add = adding('short', { ttlSeconds: 2, resultSeconds: 1 });
  await run(add);
  const lease = taking(2);
  await run(lease);
  await run({ kind: 'done', queue, id: 'short', leaseId: lease.leaseId });
  await site.run(9);
  await run(add);
  expect(await take()).toBeUndefined();
});
