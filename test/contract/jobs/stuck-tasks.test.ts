import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { type ConnectOptions, connect, createSecret } from '../../../src/client/node.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { FakeWorld } from '../../unit/cli/harness.js';
import { ask, json } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterAll(() => node.stop());

function queueOf(options: ConnectOptions = {}, name: string = randomUUID()) {
  const client = connect(node.url, { onWarning: () => {}, ...options });
  onTestFinished(() => client.close());
  return client.queue(name);
}

test('lists each state in order, with workers and errors, across pages', async () => {
  const queue = queueOf({ name: 'ada é' });
  for (const id of ['failed', 'running', 'w1']) await queue.add(id, { id });
  for (const [id, delay] of Object.entries({ late: 600, soon: 60 })) await queue.add(id, { id, delay });
  await queue.add('w2', { id: 'w2' });
  await (await queue.take()).setAside('no');
  await queue.take({ lease: 20 });
  expect(await queue.listTasks()).toMatchObject([
    { id: 'running', state: 'running', attempts: 1, worker: 'ada é', leaseEndsIn: expect.closeTo(20, -1) },
    { id: 'w1', state: 'waiting', attempts: 0, worker: undefined, attemptId: undefined },
    { id: 'w2' },
    { id: 'soon', state: 'delayed', dueIn: expect.closeTo(60, -1) },
    { id: 'late' },
    { id: 'failed', state: 'setAside', error: 'no', worker: 'ada é' },
  ]);
  expect((await queue.listTasks({ state: 'delayed' })).map((task) => task.text())).toEqual(['soon', 'late']);
  const ids = [];
  for (let cursor = ''; cursor !== undefined; ) {
    const page = json(await ask(node.port, 'GET', `/v1/queues/${queue.name}/tasks?page_size=1${cursor}`));
    ids.push(...page.tasks.map(({ id }) => id));
    cursor = page.next_cursor && `&cursor=${page.next_cursor}`;
  }
  expect(ids).toEqual(['running', 'w1', 'w2', 'soon', 'late', 'failed']);
});

test.each(['tasks?cursor=1.2', 'tasks?state=done', 'tasks?state=constructor', 'tasks?page_size=101'])(
  'rejects %s',
  async (path) => expect((await ask(node.port, 'GET', `/v1/queues/q/${path}`)).status).toBe(400),
);

test('a requeue ends only the attempt that it names, and gives it back', async () => {
  const queue = queueOf();
  await queue.add('x', { id: 'a', maxAttempts: 1, ttl: 20 });
  const first = await queue.take();
  const { attemptId } = await queue.get('a');
  expect(await queue.requeue('a')).toBe(true);
  expect(await queue.requeue('a')).toBe(false);
  expect(await queue.listTasks()).toMatchObject([{ state: 'waiting', attempts: 0, expiresIn: expect.closeTo(60, -1) }]);
  const second = await queue.take();
  expect([second.attempts, second.fence > first.fence]).toEqual([1, true]);
  expect(await queue.requeue('a', { attemptId })).toBe(false);
  expect([await first.done(), await second.done()]).toEqual([false, true]);
});

test('a requeue frees a worker whose function hangs', async () => {
  const queue = queueOf();
  await queue.addMany(['a', 'b'].map((id) => ({ id, value: 'x', resultTtl: 60 })));
  const onError = vi.fn();
  const run = vi.fn().mockImplementationOnce(({ id }) => queue.requeue(id).then(() => new Promise(() => {})));
  void queue.work(run, { lease: 3, onError });
  expect([(await queue.wait('a')).state, (await queue.wait('b')).state]).toEqual(['done', 'done']);
  expect(onError.mock.calls[0]).toMatchObject([{ name: 'ClaimLost', code: 'lease_lost' }, { id: 'a' }]);
});

test.each([
  [20, undefined, 86_400],
  [20, 600, 600],
  [600, 20, 600],
])('a task with a TTL of %i s that is restored for %s s has %i s left', async (ttl, asked, left) => {
  const queue = queueOf();
  await queue.add('x', { id: 'a', ttl });
  await (await queue.take()).setAside();
  await queue.restore('a', { ttl: asked });
  expect(await queue.listTasks()).toMatchObject([{ state: 'waiting', expiresIn: expect.closeTo(left, -1) }]);
});

test('only a client with the secret reads a listed value', async () => {
  const queue = queueOf({ secret: createSecret(), name: false });
  await queue.add('hidden', { id: 'a' });
  await queue.take();
  expect([(await queue.listTasks())[0].text(), (await queue.get('a')).value.text()]).toEqual(['hidden', 'hidden']);
  const [task] = await queueOf({}, queue.name).listTasks();
  expect(task.worker).toBeUndefined();
  expect(() => task.text()).toThrow(/secret/);
});

test('a worker has its name on every task', async () => {
  const queue = queueOf({ name: 'bob' });
  await queue.addMany([1, 2, 3].map((value) => ({ value })));
  const stop = new AbortController();
  const seen = [];
  await queue.work(async ({ id }) => seen.push((await queue.get(id)).worker) === 3 && stop.abort(), {
    signal: stop.signal,
  });
  expect(seen).toEqual(['bob', 'bob', 'bob']);
});

test('the shell finds a task and puts it back', async () => {
  const queue = queueOf({ name: 'cy' });
  const run = (verb: string, ...args: string[]) =>
    new FakeWorld({ client: node.client }).run('queue', verb, queue.name, ...args);
  for (const id of ['a', 'b']) await queue.add(id.repeat(5000), { id });
  await queue.take();
  expect((await run('tasks', '--state', 'running')).stdout).toMatch(/^a\trunning\t\d+s\t1\tcy\t\d+s\t-\ta+…\t-\n$/);
  const { next_cursor: cursor } = JSON.parse((await run('tasks', '--limit', '1', '--json')).stdout);
  expect(JSON.parse((await run('tasks', '--cursor', cursor, '--json')).stdout).tasks).toMatchObject([{ id: 'b' }]);
  const task = JSON.parse((await run('get', 'a', '--json')).stdout);
  expect(task).toMatchObject({ worker: 'cy', data: btoa('a'.repeat(5000)) });
  for (const code of [0, 1]) expect((await run('requeue', 'a', '--attempt-id', task.attempt_id)).code).toBe(code);
});

test("an agent finds another agent's task and puts it back", async () => {
  const queue = randomUUID();
  const context = { notes: node.client, signal: new AbortController().signal, agent: 'planner' };
  const call = (name: string, args = {}) => callTool(`repram_${name}`, { queue, ...args }, context);
  await call('add_task', { data: 'x', id: 'a' });
  await call('take_task');
  const { tasks } = await call('list_tasks');
  expect(tasks).toMatchObject([{ id: 'a', state: 'running', worker: 'planner', data: 'x' }]);
  for (const requeued of [true, false])
    expect(await call('requeue_task', { id: 'a', attempt_id: tasks[0].attempt_id })).toMatchObject({ requeued });
});

test("a nameless agent's task doesn't name the server as its worker, and states have the tools' spelling", async () => {
  const queue = randomUUID();
  const context = { notes: node.client, signal: new AbortController().signal };
  const call = (name: string, args = {}) => callTool(`repram_${name}`, { queue, ...args }, context);
  await call('add_task', { data: 'x' });
  await call('take_task');
  expect((await call('list_tasks', { state: 'running' })).tasks).toMatchObject([{ worker: undefined }]);
  expect((await call('list_tasks', { state: 'set_aside' })).tasks).toEqual([]);
  await expect(call('list_tasks', { state: 'failed' })).rejects.toThrow('running, waiting, delayed or set_aside');
});
