import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { Cipher } from '../../src/client/cipher.js';
import {
  BadUsage,
  ClaimLost,
  type ConnectOptions,
  connect,
  createSecret,
  NotEncrypted,
  OutcomeUnknown,
  type Repram,
  type Task,
  TooLarge,
} from '../../src/client/node.js';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from './support/test-node.js';

let node: RunningNode;
const clients: Repram[] = [];
let names = 0;
const newName = (): string => `name-${names++}`;
const EMPTY = { waiting: 0, running: 0, delayed: 0, setAside: 0 };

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
});
afterEach(() => Promise.all(clients.splice(0).map((each) => each.close())));
afterAll(() => node.stop());

describe.each([
  ['a session', {}],
  ['HTTP', { WebSocket: false }],
] as const)('over %s', (_, options) => {
  test('each increment gets its own number, up to the limit', async () => {
    const [repram, key] = [client(options), `${newName()}/a b+&é`];
    // A waiting take opens the session.
    expect(await repram.queue(newName()).take({ wait: '50ms' })).toBeUndefined();
    const counts = await Promise.all([1, 2, 3, 4].map(() => repram.increment(key, { by: 2, limit: 6 })));
    expect(counts.map(({ counted, value }) => counted && value).sort()).toEqual([2, 4, 6, false]);
    expect(await repram.get(key)).toBe('6');
  });

  test('a task that throws is set aside, and the worker goes on', async () => {
    const jobs = client(options).queue(newName(), { maxAttempts: 2 });
    const [stop, seen, errors] = [new AbortController(), [] as string[], [] as unknown[]];
    const run = (task: Task): void => {
      seen.push(`${task.id} ${task.attempts}`);
      if (task.json<{ last: boolean }>().last) stop.abort();
    };
    const working = jobs.work(run, { signal: stop.signal, retryDelay: 0, onError: (error) => errors.push(error) });
    await jobs.add(new Uint8Array([255, 10, 0]), { id: 'bad &+' });
    expect(await jobs.add('again', { id: 'bad &+' })).toEqual({ id: 'bad &+', added: false });
    await jobs.add({ last: true }, { id: 'good' });
    await working;
    expect([seen, errors.length]).toEqual([['bad &+ 1', 'bad &+ 2', 'good 1'], 2]);
    expect(await jobs.stats()).toEqual({ ...EMPTY, setAside: 1 });
    expect((await jobs.listSetAside()).map((task) => [...task.bytes()])).toEqual([[255, 10, 0]]);
    expect([await jobs.restore('bad &+'), await jobs.restore('bad &+')]).toEqual([true, false]);
  });

  test('1,000 idle workers leave room for other calls, and take nothing after they stop', async () => {
    const [jobs, stop] = [client(options).queue(newName()), new AbortController()];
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

test('an increment fails over only if it certainly did not count', async () => {
  const key = newName();
  await expect(faulty('/increment', crashAfter).increment(key)).rejects.toThrow(OutcomeUnknown);
  await expect(faulty('/increment', answering(504)).increment(key)).rejects.toThrow(OutcomeUnknown);
  expect((await faulty('/increment', answering(503)).increment(key)).value).toBe(2);
  expect((await faulty('/increment', answering(404)).increment(key)).value).toBe(3);
});

test('work rejects if the nodes are too old or the token is wrong', async () => {
  const work = (status: number) =>
    client({ fetch: answering(status) })
      .queue('jobs')
      .work(() => undefined);
  await expect(work(404)).rejects.toThrow('upgrade the node');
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
  const [secret, stop, seen] = [createSecret(), new AbortController(), [] as unknown[]];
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
