// Tasks that expire unfinished are counted once, through every node, and for a day.
import { expect, test } from 'vitest';
import { adding, cluster, generating, queue, times } from './world/job-cluster.js';

const HOUR_S = 3600;

async function setUp(size = 3) {
  const all = await cluster(size);
  const addShort = async (count, prefix = 't', node = undefined) => {
    for (const id of times(count, (index) => prefix + index)) await all.run(adding(id, { ttlSeconds: 2 }), node);
  };
  const expired = async (node = undefined) => (await all.run({ kind: 'stats', queue }, node)).expired;
  const metrics = (nodes = all.nodes) => nodes.map((node) => node.metrics.value('repram_queue_tasks_expired_total'));
  return { ...all, addShort, expired, metrics };
}

test('every node reports the count, also once the queue is empty', async () => {
  const { site, nodes, run, addShort, expired } = await setUp();
  const child = site.start('child', 20, { seeds: [3], config: { inbound: 'false' } });
  await addShort(7);
  await site.run(3);
  expect(await expired()).toBe(7);
  await site.run(90);
  for (const node of [...nodes, child]) {
    expect([await expired(node), node.core.jobs.copies.expiredIn(queue)]).toEqual([7, 7]);
    expect((await run({ kind: 'queues', prefix: '' }, node)).queues).toMatchObject([
      { name: queue, waiting: 0, expired: 7 },
    ]);
  }
  expect((await run({ kind: 'queues', prefix: 'other' })).queues).toEqual([]);
});

test.each([0, 2, 4, 6, 8, 20])("the count survives the coordinator's crash %i s after the adds", async (seconds) => {
  const { site, world, voters, addShort, expired, metrics } = await setUp();
  await addShort(5);
  await site.run(seconds);
  await expired();
  world.kill(voters[0]);
  await site.run(30);
  await addShort(2, 'later', voters[2]);
  await site.run(30);
  expect([await expired(voters[1]), await expired(voters[2])]).toEqual([7, 7]);
  expect(metrics(voters.slice(1))).toEqual([7, 7]);
});

test('the count survives a rolling restart', async () => {
  const { site, world, nodes, restart, addShort, expired, metrics } = await setUp();
  await addShort(3);
  await site.run(30);
  let last = nodes[0];
  for (const node of nodes) {
    world.kill(node);
    last = restart(node);
    await site.run(30);
  }
  expect(await expired(last)).toBe(3);
  expect(metrics([last])).toEqual([0]);
});

test('tasks that were done, cancelled or set aside do not count, but a task that lost its worker does', async () => {
  const { site, run, take, addShort, expired, metrics } = await setUp();
  await addShort(4);
  await run({ kind: 'done', ...(await take()) });
  await run({ kind: 'retry', ...(await take()), data: undefined, delayMs: 10_000 });
  await take();
  await run({ kind: 'cancel', queue, id: 't3', requestId: 'c'.repeat(16) });
  await site.run(60);
  expect(await expired()).toBe(1);
  expect(metrics()).toEqual([2, 2, 2]);
});

test('the metric counts a task that was set aside once it expires, even if it is read after its end', async () => {
  const { site, run, take, expired, metrics } = await setUp();
  await run(adding('a', { ttlSeconds: 12, maxAttempts: 1 }));
  await take();
  await site.run(11);
  expect(await run({ kind: 'stats', queue })).toMatchObject({ aside: 1 });
  expect(metrics()).toEqual([0, 0, 0]);
  await site.run(1.5);
  await expired();
  await run({ kind: 'get', queue, id: 'a' });
  await site.run(60);
  expect(metrics()).toEqual([1, 1, 1]);
  expect((await run({ kind: 'queues', prefix: '' })).queues).toEqual([]);
});

test('a task that awaits a retry counts only if it expires before that retry starts', async () => {
  const { site, run, take, expired } = await setUp();
  await run(adding('a', { ttlSeconds: 30 }));
  await run({ kind: 'retry', ...(await take()), data: undefined, delayMs: 20_000 });
  await site.run(25);
  expect(await expired()).toBe(0);
  await site.run(10);
  expect(await expired()).toBe(1);
});

test('a task counts once if it is read after its end, or if a new task takes its id', async () => {
  const { site, run, addShort, expired, metrics } = await setUp();
  await addShort(2);
  await site.run(2.5);
  await run({ kind: 'get', queue, id: 't0' });
  await run(adding('t1'));
  await site.run(60);
  expect(await expired()).toBe(2);
  expect(metrics()).toEqual([2, 2, 2]);
});

test('an expiry counts for a day', async () => {
  const { site, run, addShort, expired } = await setUp(1);
  await addShort(1);
  await site.run(12 * HOUR_S);
  await addShort(2);
  await site.run(11.9 * HOUR_S);
  expect(await expired()).toBe(3);
  await site.run(1.2 * HOUR_S);
  expect(await expired()).toBe(2);
  await site.run(12 * HOUR_S);
  expect((await run({ kind: 'queues', prefix: '' })).queues).toEqual([]);
});

test.each([
  ['the coordinator is cut off too briefly to notice', 0, 2, 2.2, 'cut'],
  ['the coordinator notices a partition only after the TTL', 0, 2, 12, 'cut'],
  ['the coordinator is cut off for longer than a receipt lasts', 0, 20, 100, 'cut'],
  ['another voter is cut off', 2, 20, 30, 'cut'],
  ['another voter is cut off for longer than the key lasts', 2, 20, 100, 'cut'],
  ['the coordinator is frozen', 0, 20, 30, 'frozen'],
  ['another voter is frozen for longer than the key lasts', 2, 20, 100, 'frozen'],
])('a finished task does not count if %s', async (_, place, ttlSeconds, awaySeconds, how) => {
  const { site, world, nodes, voters, run, take, addShort, metrics } = await setUp();
  const counts = () => nodes.map(({ core }) => core.jobs.copies.expiredIn(queue));
  await site.run(20);
  await run(generating({ ttlSeconds }), voters[1]);
  await site.run(0.3);
  if (how === 'cut') site.cut([nodes.indexOf(voters[place]) + 1]);
  else world.stall(voters[place], awaySeconds * 1000);
  world.after(awaySeconds * 1000, () => site.heal());
  expect(await run({ kind: 'done', ...(await take(voters[1])) }, voters[1])).toMatchObject({ state: 'done' });
  const seen = [];
  for (let second = 1; second < awaySeconds + 30; second++) {
    await site.run(1);
    seen.push(...counts());
    // A node needs a few seconds to notice that it is cut off.
    if (second < 5) seen.length = 0;
  }
  expect(Math.max(...seen)).toBe(0);
  expect(metrics()).toEqual([0, 0, 0]);
  await addShort(1);
  await site.run(30);
  expect(counts()).toEqual([1, 1, 1]);
  expect(metrics()).toEqual([1, 1, 1]);
});

test.each([0, 2])('the metric omits a last attempt that finished while voter %i was cut off', async (place) => {
  const { site, nodes, voters, run, take, metrics } = await setUp();
  await run(adding('a', { ttlSeconds: 20, maxAttempts: 1 }));
  const task = await take();
  await site.run(0.3);
  site.cut([nodes.indexOf(voters[place]) + 1]);
  expect(await run({ kind: 'done', ...task }, voters[1])).toMatchObject({ state: 'done' });
  await site.run(100);
  site.heal();
  await site.run(90);
  expect(metrics()).toEqual([0, 0, 0]);
});

test('the majority counts the tasks that do expire during a partition', async () => {
  const { site, nodes, voters, addShort, expired, metrics } = await setUp();
  await addShort(3);
  site.cut([nodes.indexOf(voters[0]) + 1]);
  await site.run(60);
  expect(metrics(voters)).toEqual([0, 3, 3]);
  site.heal();
  await site.run(30);
  expect(await expired(voters[0])).toBe(3);
});

test('a lone node counts the tasks that expired while it slept', async () => {
  const { site, world, nodes, addShort, expired, metrics } = await setUp(1);
  await addShort(3);
  world.stall(nodes[0], 100_000);
  await site.run(110);
  expect(await expired()).toBe(3);
  expect(metrics()).toEqual([3]);
});
