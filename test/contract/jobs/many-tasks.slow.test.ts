import { randomUUID } from 'node:crypto';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { connect, createSecret, TooLarge } from '../../../src/client/index.js';
import { ask, json } from '../support/ask.js';
import { TreeNodes } from '../support/tree-nodes.js';

const tree = new TreeNodes();
let ports: readonly number[];
beforeEach(async () => {
  if (ports !== undefined) return;
  const members = await tree.substrates('a', 'b');
  ports = [...members, await tree.child('child', members)].map(({ port }) => port);
  await expect.poll(async () => (await ask(ports[2], 'DELETE', '/v1/data/none')).status).toBe(404);
});
afterAll(() => tree.stop());

const post = (path: string, body: unknown = '', headers: string[] = [], port = ports[1]) =>
  ask(port, 'POST', `/v1/queues/${path}`, { body: typeof body === 'string' ? body : JSON.stringify(body), headers });

function clientOf(port: number, options = {}) {
  const client = connect(`http://127.0.0.1:${port}`, options);
  onTestFinished(() => client.close());
  return client;
}

async function countOf(port: number, call: string): Promise<number> {
  const { body } = await ask(port, 'GET', '/metrics');
  return Number(new RegExp(`repram_calls_total{call="${call}",outcome="ok"} (\\d+)`).exec(String(body))?.[1]);
}

test('each task of a list has its own options and result', async () => {
  const tasks = [
    { value: 'first', id: 'a' },
    { value: 'twin', id: 'a' },
    { value_base64: '/wA=', ttl: 120, max_attempts: 2 },
    { value: 'later', delay: '5m' },
    { value: 'x', ttl: 'soon' },
    { value: 'x', queue: 'other' },
    { value: { nested: true } },
    { value: 'x', value_base64: 'AA==' },
    { value_base64: '!!!!' },
    { value: 'x', first: 'true' },
    'text',
  ];
  const { results } = json(await post('mixed/add-many?ttl=10m', { tasks }));
  expect(results.map(({ status }) => status)).toEqual([201, 200, 201, 201, 400, 400, 400, 400, 400, 400, 400]);
  expect(results.slice(0, 3)).toMatchObject([{ id: 'a', added: true, ttl: 600 }, { added: false }, { ttl: 120 }]);
  expect(results[4]).toEqual({ status: 400, code: 'invalid_request', error: expect.stringContaining('Invalid ttl') });
  expect(json(await post('mixed/take')).task).toMatchObject({ value: 'first' });
  expect(json(await post('mixed/take')).task).toMatchObject({ value_base64: '/wA=', max_attempts: 2 });
  expect(json(await post('mixed/take')).task).toBeNull();
});

test.each([
  ['no JSON', 400],
  ['null', 400],
  [[{ value: 'x' }], 400],
  [{ tasks: [{ value: 'x' }], ttl: 5 }, 400],
  [{ tasks: Array.from({ length: 101 }, () => ({})) }, 413],
  [{ tasks: [{ value: 'x'.repeat(61_440) }] }, 413],
])('a bad list adds nothing (%#)', async (body, status) => {
  const answer = await post('bad/add-many', body);
  expect([answer.status, String(answer.body)]).toEqual([
    status,
    expect.stringMatching(/expected JSON|100 tasks and 61440/),
  ]);
  expect(json(await ask(ports[1], 'GET', '/v1/queues/bad')).waiting).toBe(0);
});

test('a repeated list adds no task twice, also after the task is done', async () => {
  const tasks = [{ value: 'a' }, { value: 'b', request_id: randomUUID() }, { value: 'c', id: 'own' }];
  const add = async (port: number) => json(await post('twice/add-many', { tasks }, ['Idempotency-Key: 1'], port));
  const first = await add(ports[0]);
  const { id, lease_id } = json(await post('twice/take')).task;
  const finished = json(
    await post('twice/done-many', {
      tasks: [
        { id, lease_id },
        { id: 'own', lease_id },
      ],
    }),
  );
  expect(finished.results).toMatchObject([
    { status: 200, done: true },
    { status: 409, code: 'lease_lost' },
  ]);
  expect(await add(ports[2])).toEqual(first);
  expect(json(await ask(ports[1], 'GET', '/v1/queues/twice')).waiting).toBe(2);
});

test.each([
  ['a member', 1, {}],
  ['an attached node, encrypted', 2, { secret: createSecret() }],
  ['HTTP', 0, { WebSocket: false }],
])('addMany splits a long list and keeps its order, through %s', async (_, at, options) => {
  const queue = clientOf(ports[at], options).queue(randomUUID());
  // One large value is text and the other is binary. Between them are more tasks than one request may hold.
  const values = Array.from({ length: 120 }, (_, index) => Buffer.alloc(index % 111 === 5 ? 59_000 : 9, 10 * index));
  const tasks = [...values, Buffer.alloc(70_000)].map((value) => ({ value }));
  const { results } = await queue.addMany(tasks).catch((error) => error);
  expect(results.pop()).toEqual({ id: undefined, added: false, error: expect.any(TooLarge) });
  expect(results.every(({ added }) => added)).toBe(true);
  const stop = new AbortController();
  const worked = [];
  const work = (task) => worked.push([task.id, Buffer.from(task.bytes())]) === values.length && stop.abort();
  await queue.work(work, { signal: stop.signal });
  expect(worked).toEqual(values.map((value, index) => [results[index].id, value]));
});

test('the adds and the finished tasks of one tick share a request, and count as calls of their own', async () => {
  const queue = clientOf(ports[1]).queue('tick', { resultTtl: '1m' });
  const counts = () => Promise.all(['add', 'add_many', 'done', 'done_many'].map((call) => countOf(ports[1], call)));
  const before = await counts();
  const added = await Promise.all(['a', 'b', 'c'].map((value) => queue.add(value)));
  const tasks = [await queue.take(), await queue.take(), await queue.take()];
  await queue.cancel(added[1].id);
  expect(await Promise.all(tasks.map((task) => task.done({ of: task.text() })))).toEqual([true, false, true]);
  expect((await queue.wait(added[2].id)).result.json()).toEqual({ of: 'c' });
  expect((await counts()).map((count, at) => count - before[at])).toEqual([3, 1, 2, 1]);
});
