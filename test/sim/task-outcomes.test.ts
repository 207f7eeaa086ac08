import { expect, test } from 'vitest';
import { adding, cluster, newId, queue, times } from './world/job-cluster.js';

const getting = (id) => ({ kind: 'get', queue, id });
const cancelling = (id) => ({ kind: 'cancel', queue, id, requestId: newId() });
const ending = (kind, { id, leaseId }, text = undefined) => ({
  kind,
  queue,
  id,
  leaseId,
  delayMs: 0,
  leaseSeconds: 10,
  data: text && Buffer.from(text),
});
const waitOn = ({ core }, id) => core.jobs.outcomes.begin({ queue, id }).result;
const textOf = (bytes) => Buffer.from(bytes).toString();

test('a wait sends nothing, and gets its result on any node even if the id is reused at once', async () => {
  const { site, nodes, run, take, asked } = await cluster(3);
  const child = site.start('child', 4, { seeds: [1], config: { inbound: 'false' } });
  await site.run(3);
  await run(adding('a', { resultSeconds: 20 }), child);
  const waits = [...nodes, child].map((node) => waitOn(node, 'a'));
  await site.run(1);
  asked.length = 0;
  await site.run(30);
  expect(asked).toEqual([]);
  await run(ending('done', await take(), 'result'));
  expect(await run(adding('a'))).toMatchObject({ isNew: true });
  expect((await site.result(Promise.all(waits))).map(({ data }) => textOf(data))).toEqual(times(4, () => 'result'));
});

test.each([20, undefined])('with a result TTL of %s, a wait sees every kind of end', async (resultSeconds) => {
  const { site, nodes, run, take } = await cluster(3);
  const ids = times(4, newId);
  for (const id of ids) await run(adding(id, { requestId: id, resultSeconds, ttlSeconds: 15, maxAttempts: 1 }));
  const waits = ids.map((id) => waitOn(nodes[1], id));
  await run(ending('done', await take()));
  await take();
  await run(cancelling(ids[2]));
  const states = ['done', 'aside', 'cancelled', 'expired'];
  expect((await site.result(Promise.all(waits))).map(({ state }) => state)).toEqual(states);
  await site.run(2);
  for (const [at, id] of ids.entries()) expect((await run(getting(id))).state).toBe(resultSeconds && states[at]);
  expect(await run({ kind: 'stats', queue })).toMatchObject({ waiting: 0, aside: 0 });
  expect(await run({ kind: 'queues', prefix: '' })).toMatchObject({
    queues: [{ name: queue, waiting: 0, aside: 0, expired: 1 }],
  });
  await site.run(20);
  for (const id of ids) expect(await run(getting(id))).toMatchObject({ kind: 'unmet' });
});

test.each(['stays', 'restarts', 'dies', 'is cut off'])(
  'a first wait learns the outcome for a minute after the end, if the coordinator %s',
  async (fate) => {
    const { site, voters, run, take, restart } = await cluster(3);
    const [coordinator, ...others] = voters;
    const ids = times(5, newId);
    for (const id of ids.slice(0, 4)) await run(adding(id, { requestId: id, ttlSeconds: 60, maxAttempts: 1 }));
    await site.run(58);
    await run(ending('done', await take(), 'not kept'));
    await run(ending('retry', await take()));
    await run(cancelling(ids[2]));
    if (fate === 'is cut off') site.cut([Number(coordinator.id.slice(1))]);
    else if (fate !== 'stays') site.world.kill(coordinator);
    await site.run(1);
    if (fate === 'restarts') others.push(restart(coordinator));
    const outcomesOn = (node) => site.result(Promise.all(ids.map((id) => waitOn(node, id))));
    await site.run(55);
    for (const node of others) {
      const outcomes = await outcomesOn(node);
      expect(outcomes.map(({ kind, state = kind }) => state)).toEqual([
        'done',
        'aside',
        'cancelled',
        'expired',
        'unmet',
      ]);
      expect(outcomes[0]).toEqual({ kind: 'task', state: 'done', attempts: 1, mark: expect.any(String) });
    }
    await site.run(10);
    for (const node of others) expect(await outcomesOn(node)).toEqual(ids.map(() => ({ kind: 'unmet' })));
  },
);

test('a wait gets no result after the result TTL', async () => {
  const { site, nodes, run, take } = await cluster(1);
  await run(adding('a', { resultSeconds: 5 }));
  await run(ending('done', await take(), 'result'));
  await site.run(6);
  expect(await site.result(waitOn(nodes[0], 'a'))).toEqual({ kind: 'unmet' });
});

test('an expired task is counted although its id is reused, and a task whose receipt a node missed is not', async () => {
  const { site, nodes, run, take } = await cluster(3);
  await run(adding('a', { ttlSeconds: 1 }));
  await site.run(2);
  await run(adding('a', { delayMs: 1_000_000 }));
  // A node that is cut off drops the expiries that aren't in the tally yet.
  await site.run(8);
  const id = newId();
  await run(adding(id, { requestId: id }));
  const task = await take();
  site.cut([2]);
  expect(await run(ending('done', task))).toMatchObject({ state: 'done' });
  await site.run(80);
  site.heal();
  await site.run(120);
  expect(nodes.map(({ core }) => core.jobs.copies.usage.tasks)).toEqual([1, 1, 1]);
  expect(nodes.map(({ metrics }) => metrics.value('repram_queue_tasks_expired_total'))).toEqual([1, 1, 1]);
});

test('a task keeps its last error, which a former worker cannot replace', async () => {
  const { site, run, take } = await cluster(3);
  await run(adding('a', { maxAttempts: 3 }));
  const lost = await take();
  await site.run(11);
  const second = await take();
  expect(await run(getting('a'))).toMatchObject({ state: 'running', attempts: 2, failure: 'worker_lost' });
  await run(ending('retry', second, 'second'));
  await run(ending('retry', lost, 'late'));
  await run(ending('postpone', await take()));
  expect(textOf((await run(getting('a'))).message)).toBe('second');
  expect(await run(ending('retry', await take(), 'third'))).toMatchObject({ state: 'aside' });
  expect(textOf((await run({ kind: 'aside', queue })).tasks[0].message)).toBe('third');
});

test('a time limit ends renewals, and a retry after the TTL says that the task has expired', async () => {
  const { site, run, take } = await cluster(3);
  await run(adding('a', { limitSeconds: 3, ttlSeconds: 7, maxAttempts: 5, resultSeconds: 9 }));
  const first = await take();
  await site.run(2);
  expect(await run(ending('renew', first))).toMatchObject({ kind: 'leased' });
  await site.run(1.1);
  for (const kind of ['renew', 'done']) expect(await run(ending(kind, first))).toMatchObject({ why: 'time_limit' });
  await site.run(2);
  const second = await take();
  await site.run(3.1);
  expect(await run(ending('retry', second))).toMatchObject({ state: 'expired' });
  expect(await run(getting('a'))).toMatchObject({ state: 'expired', failure: 'time_limit' });
});

test('a repeated cancel leaves the next task alone, and clear empties only its queue', async () => {
  const { site, nodes, run, take } = await cluster(3);
  await run(adding('a'));
  const task = await take();
  const cancel = cancelling('a');
  await run(cancel);
  expect(await run(ending('renew', task))).toMatchObject({ why: 'cancelled' });
  await run(adding('a'));
  expect(await run(ending('done', task))).toMatchObject({ why: 'cancelled' });
  expect(await run(cancel)).toMatchObject({ kind: 'ok' });
  expect(await take()).toMatchObject({ id: 'a' });
  await site.result(Promise.all(times(120, (at) => nodes[0].core.jobs.run(adding(`t${at}`, { delayMs: at * 9 })))));
  await run(adding('a', { queue: 'other' }));
  expect(await run({ kind: 'clear', queue })).toMatchObject({ count: 121 });
  expect(await run({ kind: 'queues', prefix: '' })).toMatchObject({ queues: [{ name: 'other', waiting: 1 }] });
});

test.each(['restore', 'renew'])("a task's error lasts as long as the task after a %s", async (kind) => {
  const { site, run, take } = await cluster(3);
  await run(adding('a', { ttlSeconds: 5, maxAttempts: kind === 'restore' ? 1 : 2 }));
  await run(ending('retry', await take(), 'broken'));
  if (kind === 'restore') await run({ kind, queue, id: 'a', ttlSeconds: 60 });
  else await run({ ...ending(kind, await take()), leaseSeconds: 60 });
  await site.run(50);
  expect(textOf((await run(getting('a'))).message ?? '')).toBe('broken');
});
