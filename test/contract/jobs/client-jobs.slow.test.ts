import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { Cipher } from '../../../src/client/cipher.js';
import {
  BadUsage,
  ClaimLost,
  type ConnectOptions,
  connect,
  createSecret,
  NotEncrypted,
  type Repram,
  type Task,
  TooLarge,
} from '../../../src/client/node.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { FakeWorld } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
const clients: Repram[] = [];
let names = 0;
const newName = (): string => `name-${names++}`;
const EMPTY = { waiting: 0, running: 0, delayed: 0, setAside: 0, expired: 0 };

function client(options: ConnectOptions = {}, urls = [node.url]): Repram {
  clients.push(connect(urls, options));
  return clients.at(-1) as Repram;
}

/** Returns a client with two URLs for the node. `fault` handles the matching requests to the first URL. */
function faulty(path: string, fault: (send: () => Promise<Response>) => Promise<Response>): Repram {
  const through: typeof fetch = (url, init) => {
    const send = () => fetch(String(url).replace('/first', ''), init);
    return String(url).includes('/first') && String(url).includes(path) ? fault(send) : send();
  };
  return client({ fetch: through }, [`${node.url}/first`, node.url]);
}

async function crashAfter(send: () => Promise<Response>): Promise<Response> {
  await (await send()).text();
  throw new Error('connection reset');
}

const answering = (status: number) => async () => new Response('no', { status, headers: { 'x-repram-node': '1' } });

beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterEach(() => Promise.all(clients.splice(0).map((each) => each.close())));
afterAll(() => node.stop());

describe.each([
  ['a session', {}],
  ['HTTP', { WebSocket: false }],
] as const)('over %s', (_, options) => {
  test('each increment gets its own number, up to the limit', async () => {
    const repram = client(options);
    const key = `${newName()}/a b+&é`;
    // A waiting take opens the session.
    expect(await repram.queue(newName()).take({ wait: '50ms' })).toBeUndefined();
    const counts = await Promise.all([1, 2, 3, 4].map(() => repram.increment(key, { by: 2, limit: 6 })));
    expect(counts.map(({ counted, value }) => counted && value).sort()).toEqual([2, 4, 6, false]);
    expect(await repram.get(key)).toBe('6');
  });

  test.each([false, createSecret()] as const)('a producer gets each result or error (%#)', async (secret) => {
    const jobs = client({ ...options, secret }).queue(newName(), { resultTtl: 60 });
    const runs: Record<string, (task: Task) => unknown> = {
      json: () => ({ signal: 'green' }),
      empty: (task) => task.done({ signal: task.signal }),
      large: () => 'x'.repeat(70_000),
      map: () => new Map(),
      long: (task) => task.setAside(new Error('é'.repeat(600))),
    };
    void jobs.work((task) => runs[task.id]?.(task), { onError() {} });
    const [json, empty, ...failed] = await Promise.all(
      Object.keys(runs).map(async (id) => jobs.wait((await jobs.add('x', { id })).id)),
    );
    expect([json?.result?.json(), empty?.result?.text(), empty?.result?.json()]).toEqual([
      { signal: 'green' },
      '',
      undefined,
    ]);
    const errors = [
      expect.stringContaining('at most 61440'),
      expect.stringContaining('Map'),
      'é'.repeat(secret ? 490 : 512),
    ];
    expect(failed).toMatchObject(errors.map((error) => ({ state: 'setAside', attempts: 1, error })));
    expect((await jobs.listSetAside()).map(({ error }) => error)).toEqual(expect.arrayContaining(errors));
    const stranger = client({ secret: createSecret() }).queue(jobs.name);
    expect((await stranger.get('long'))?.error).toContain("can't be read");
  });

  test('tasks can be postponed, listed, cancelled and cleared', async () => {
    const repram = client(options);
    const jobs = repram.queue(`${newName()}.`);
    for (const id of 'abc') await jobs.add('x', { id });
    expect(await jobs.wait('a', { for: '10ms' })).toBeUndefined();
    await (await jobs.take())?.postpone({ delay: 60 });
    const { value, ...status } = await jobs.get('a');
    const age = expect.any(Number);
    const dueIn = expect.closeTo(60, -1);
    expect([value.text(), status]).toEqual(['x', { id: 'a', state: 'delayed', attempts: 0, age, dueIn }]);
    expect(await (await jobs.take())?.done(new Map())).toBe(true);
    const task = await jobs.take();
    expect(await repram.queues({ prefix: jobs.name })).toMatchObject([{ name: jobs.name, delayed: 1, running: 1 }]);
    expect([await jobs.cancel('c'), await jobs.cancel('c'), await task?.done()]).toEqual([true, false, false]);
    expect(task?.signal.reason.message).toContain('cancelled');
    expect([await jobs.clear(), await jobs.get('a')]).toEqual([1, undefined]);
    await expect(jobs.wait('other')).rejects.toThrow('resultTtl');
  });

  test("a task that is aborted with the worker's signal uses no attempt", async () => {
    const jobs = client(options).queue(newName());
    const stop = new AbortController();
    const { id } = await jobs.add('x');
    const run = (): void => {
      stop.abort();
      stop.signal.throwIfAborted();
    };
    await jobs.work(run, { signal: stop.signal });
    expect(await jobs.get(id)).toMatchObject({ state: 'waiting', attempts: 0 });
  });

  test('a task that throws is set aside, and the worker goes on', async () => {
    const jobs = client(options).queue(newName(), { maxAttempts: 2 });
    const stop = new AbortController();
    const seen = [] as string[];
    const errors = [] as unknown[];
    const run = (task: Task): void => {
      seen.push(`${task.id} ${task.attempts}`);
      if (task.json<{ last: boolean }>().last) stop.abort();
    };
    const working = jobs.work(run, { signal: stop.signal, retryDelay: 0, onError: (error) => errors.push(error) });
    await jobs.add(new Uint8Array([255, 10, 0]), { id: 'bad &+' });
    expect(await jobs.add('again', { id: 'bad &+' })).toMatchObject({ id: 'bad &+', added: false });
    await jobs.add({ last: true }, { id: 'good' });
    await working;
    expect([seen, errors.length]).toEqual([['bad &+ 1', 'bad &+ 2', 'good 1'], 2]);
    expect(await jobs.stats()).toEqual({ ...EMPTY, setAside: 1 });
    expect((await jobs.listSetAside()).map((task) => [...task.bytes()])).toEqual([[255, 10, 0]]);
    expect([await jobs.restore('bad &+'), await jobs.restore('bad &+')]).toEqual([true, false]);
  });

  test('1,000 idle workers leave room for other calls, and take nothing after they stop', async () => {
    const jobs = client(options).queue(newName());
    const stop = new AbortController();
    const working = jobs.work(() => undefined, { concurrency: 1000, signal: stop.signal });
    await jobs.add('first');
    await expect.poll(() => jobs.stats()).toEqual(EMPTY);
    expect(await jobs.take({ wait: '10ms' })).toBeUndefined();
    stop.abort();
    await working;
    await jobs.add('second');
    expect((await jobs.take())?.attempts).toBe(1);
  });

  test('close() ends takes, and returns held tasks without using an attempt', async () => {
    const repram = client(options);
    const jobs = repram.queue(newName());
    await jobs.add('task');
    const task = await jobs.take({ wait: 60 });
    await Promise.all([expect(jobs.take({ wait: 60 })).rejects.toThrow(BadUsage), repram.close()]);
    expect(task?.signal.reason).toBeInstanceOf(ClaimLost);
    expect((await client().queue(jobs.name).take())?.attempts).toBe(1);
  });
});

test.each(['/add', '/take', '/done', '/retry'])("a crash during %s doesn't reach the program", async (path) => {
  const jobs = faulty(path, crashAfter).queue(newName());
  expect((await jobs.add('task')).added).toBe(true);
  expect(await (await jobs.take())?.retry()).toBe(true);
  const task = await jobs.take();
  expect([task?.attempts, await task?.done(), await jobs.stats()]).toEqual([2, true, EMPTY]);
});

test('an increment counts once, however its first node fails', async () => {
  const key = newName();
  for (const [at, fault] of [crashAfter, answering(504), answering(503), answering(404)].entries())
    expect((await faulty('/increment', fault).increment(key)).value).toBe(at + 1);
});

test('work rejects if the nodes have no queues or the token is wrong', async () => {
  const work = (status: number) =>
    client({ fetch: (url) => answering(String(url).endsWith('/v1/health') ? 200 : status)() })
      .queue('jobs')
      .work(() => undefined);
  await expect(work(404)).rejects.toThrow('does not support counters or queues');
  await expect(work(401)).rejects.toThrow('REPRAM_CLIENT_TOKEN');
});

test('a take that is aborted while its task is on the way returns the task', async () => {
  const stop = new AbortController();
  const jobs = faulty('/take', (send) => send().finally(() => stop.abort(new Error('stop')))).queue(newName());
  await jobs.add('task');
  await expect(jobs.take({ signal: stop.signal })).rejects.toThrow('stop');
  expect((await client().queue(jobs.name).take())?.attempts).toBe(1);
});

test('a worker that lost its lease cannot remove a newer task with the same id', async () => {
  let leaseId = '';
  const jobs = faulty('/take', async (send) => {
    const response = await send();
    leaseId = new URL(response.url).searchParams.get('lease_id') ?? '';
    return response;
  }).queue(newName());
  await jobs.add('old', { id: 'same' });
  const stalled = await jobs.take();
  await fetch(`${node.url}/v1/queues/${jobs.name}/release?lease_id=${leaseId}`, { method: 'POST' });
  expect(await (await jobs.take())?.done()).toBe(true);
  await jobs.add('new', { id: 'same' });
  expect(await stalled?.done()).toBe(false);
  expect((await jobs.take())?.text()).toBe('new');
});

test("tasks are encrypted, and one that can't be decrypted doesn't end work", async () => {
  const secret = createSecret();
  const stop = new AbortController();
  const seen = [] as unknown[];
  const plain = client().queue(newName());
  const jobs = client({ secret }).queue(plain.name);
  const { id } = await jobs.add('hidden');
  const stored = ((await plain.take()) as Task).bytes();
  const decrypted = await new Cipher([secret]).decrypt(`\u{10FFFF}queue/${plain.name}/${id}`, stored);
  expect(Buffer.from(decrypted).toString()).toBe('hidden');
  await plain.add('forged', { maxAttempts: 1 });
  await jobs.add('real', { id: 'own' });
  await jobs.work((task) => seen.push(task.text()) && stop.abort(), {
    signal: stop.signal,
    onError: (error) => seen.push(error),
  });
  expect(seen).toEqual([expect.any(NotEncrypted), 'real']);
  await expect(client({ secret }).increment('n')).rejects.toThrow("can't be encrypted");
});

test('bad arguments say what is allowed', async () => {
  const jobs = client().queue('jobs');
  expect(() => client().queue('a/b')).toThrow('1 to 128');
  await expect(client().increment('n', { by: 0.5 })).rejects.toThrow('whole number');
  await expect(jobs.add('x', { id: '' })).rejects.toThrow(BadUsage);
  await expect(jobs.add('é'.repeat(31_000))).rejects.toThrow(TooLarge);
  await expect(jobs.add('x', { ttl: 5, delay: 5 })).rejects.toThrow('shorter');
  await expect(jobs.work(() => undefined, { concurrency: 0 })).rejects.toThrow('from 1 to');
});

describe('an agent', () => {
  // Each call gets a new client, because the tools must keep no state.
  const call = (name: string, args: Record<string, unknown>) =>
    callTool(`repram_${name}`, args, { notes: client(), signal: new AbortController().signal });

  test('takes a task with one call and finishes it with another', async () => {
    const queue = newName();
    const { id } = await call('add_task', { queue, data: 'task', max_attempts: 1, id: '', ttl_seconds: 0 });
    const first = await call('take_task', { queue, lease_seconds: 900 });
    expect(first).toMatchObject({ id, data: 'task', attempts: 1, lease_seconds: 900 });
    const finish = ({ lease_id }, retry = false) => call('finish_task', { queue, id, lease_id, retry });
    expect(await finish(first, true)).toEqual({ finished: true, state: 'set_aside' });
    expect(await call('queue_stats', { queue, list_set_aside: true })).toMatchObject({
      set_aside: 1,
      set_aside_tasks: [{ id, data: 'task' }],
    });
    expect(await call('restore_task', { queue, id })).toEqual({ restored: true });
    const second = await call('take_task', { queue });
    expect([(await finish(first)).finished, (await finish(second)).state]).toEqual([false, 'done']);
    expect(await call('take_task', { queue })).toMatch(/^null/);
  });

  test('counts with placeholders, and down to zero', async () => {
    const key = newName();
    expect(await call('increment', { key, by: 0, limit: 0 })).toMatchObject({ counted: true, value: 1 });
    expect(await call('increment', { key, by: -2, not_below_zero: true })).toMatchObject({ counted: false, value: 1 });
  });
});

describe('the command line', () => {
  const run = (...args: string[]) => new FakeWorld({ client: client() }).run(...args);

  test('increment fails at the limit', async () => {
    const args = ['increment', newName(), '--by', '-2', '--limit', '-3'];
    expect([await run(...args), await run(...args)]).toMatchObject([
      { code: 0, stdout: '-2\n' },
      { code: 1, stdout: '-2\n' },
    ]);
  });

  test('work passes each task to a command, and stops on a signal', async () => {
    const name = newName();
    const world = new FakeWorld({ client: client() });
    expect((await run('queue', 'add', name, 'good 1', '--id', 'good')).stdout).toBe('good\n');
    await run('queue', 'add', name, 'wrong', '--id', 'bad', '--max-attempts', '1');
    // This must use no attempt.
    expect((await run('work', name, '--', './no-such-program')).code).toBe(127);
    const check = `const { env } = process; process.exit(fs.readFileSync(0, 'utf8') === env.REPRAM_TASK_ID + ' ' + env.REPRAM_TASK_ATTEMPTS ? 0 : 7)`;
    const working = world.run('work', name, '--concurrency', '2', '--', process.execPath, '-e', check);
    await expect.poll(() => node.client.queue(name).stats()).toEqual({ ...EMPTY, setAside: 1 });
    world.signal('SIGTERM');
    expect(await working).toMatchObject({ code: 0, stderr: expect.stringContaining('exited with 7') });
    expect((await run('queue', 'set-aside', name)).stdout).toMatch(/^bad\t1\t.*\twrong\tthe command exited with 7\n$/);
    for (const code of [0, 1]) expect((await run('queue', 'restore', name, 'bad')).code).toBe(code);
    expect(JSON.parse((await run('queue', 'stats', name, '--json')).stdout)).toMatchObject({
      waiting: 1,
      set_aside: 0,
    });
  });
});
