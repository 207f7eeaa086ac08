import { expect, test, vi } from 'vitest';
import { ClaimLost, connect, type Repram, type Task } from '../../../src/client/index.js';
import { answerCallsWith, answerWith, asked, hang, unreached, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const after = (ms: number, json: object): Promise<Response> =>
  new Promise((resolve) => setTimeout(() => resolve(Response.json(json)), ms));
const taken = (waitedMs: number) => ({
  task: { id: 'a', attempts: 1, fence: 1, value: 'x', lease: 3, waited_ms: waitedMs },
});
const queue = () => connect('http://a', { onWarning() {} }).queue('jobs', { lease: '1h' });
const calls = (name: string) => asked.filter(({ path }) => path.includes(name));

test('a lease has the length that the node granted, and starts after the wait', async () => {
  answerCallsWith(({ path }) => (path.includes('/take') ? after(10_000, taken(9500)) : unreached()));
  const [task] = await Promise.all([queue().take({ wait: 15 }), vi.advanceTimersByTimeAsync(12_400)]);
  expect(task?.signal.aborted).toBe(false);
  await vi.advanceTimersByTimeAsync(200);
  expect(task?.signal.reason).toBeInstanceOf(ClaimLost);
  expect([await task?.done(), calls('/done')]).toEqual([false, []]);
});

test('a lease renews itself until the node says that it has ended', async () => {
  answerWith(({ path }) => Response.json(path.includes('/take') ? taken(0) : { lease: 3 }));
  const task = await queue().take();
  await vi.advanceTimersByTimeAsync(10_000);
  expect(task?.signal.aborted).toBe(false);
  answerWith(() => new Response('ended', { status: 409 }));
  await vi.advanceTimersByTimeAsync(1100);
  expect(task?.signal.reason.message).toContain('the nodes have ended it');
});

test('a task that arrives after its lease has run out is not handed out', async () => {
  answerWith(({ path }) => (path.includes('/take') ? after(3500, taken(0)) : Response.json({})));
  await Promise.all([expect(queue().take()).rejects.toThrow('longer lease'), vi.advanceTimersByTimeAsync(8000)]);
  expect(calls('/release')).toHaveLength(1);
});

test('done reports an unknown outcome that is settled only after the lease', async () => {
  answerWith(() => Response.json(taken(0)));
  const task = await queue().take();
  answerWith(() => new Response('unknown', { status: 504 }));
  const failed = expect(task?.done()).rejects.toMatchObject({ name: 'OutcomeUnknown' });
  await vi.advanceTimersByTimeAsync(3500);
  answerWith(() => new Response('ended', { status: 409 }));
  await Promise.all([failed, vi.advanceTimersByTimeAsync(1000)]);
});

const longTask = (id = 'a') => ({ task: { ...taken(0).task, id, lease: 60 }, more: true });

test.each(['done', 'retry', 'postpone', 'setAside', 'release'] as const)('%s outlasts a restart', async (ending) => {
  answerWith(() => Response.json(longTask()));
  const task = await queue().take();
  answerWith(unreached);
  const ended = task?.[ending]();
  await vi.advanceTimersByTimeAsync(3000);
  const back = vi.fn(() => Response.json({ set_aside: false }));
  answerCallsWith(back);
  await vi.advanceTimersByTimeAsync(300);
  expect([await ended, back.mock.calls.length]).toEqual([ending === 'release' ? undefined : true, 1]);
});

test.each([
  ['lease', taken(0), 3000],
  ['timeout', longTask(), 30_000],
])('done stops trying at the end of the %s', async (_, answer, ms) => {
  answerWith(() => Response.json(answer));
  const task = await queue().take();
  answerWith(unreached);
  const failed = expect(task?.done()).rejects.toMatchObject({ name: 'NotReachable' });
  await Promise.all([failed, vi.advanceTimersByTimeAsync(ms)]);
  expect(calls('/done').at(-1)?.ms).toBeGreaterThan(ms - 1000);
});

test.each([
  ['return', 'before', () => {}],
  ['return', 'after', () => {}],
  ['fail', 'after', () => Promise.reject(new Error('failed'))],
  ['are interrupted', 'after', (stop: AbortSignal) => stop.throwIfAborted()],
])('a worker whose node hangs stops within one timeout if its tasks %s %s the stop', async (_, when, end) => {
  answerWith(() => Response.json(longTask(String(asked.length))));
  const stop = new AbortController();
  const onError = vi.fn();
  const onEnd = vi.fn();
  const run = vi.fn(() => after(5000, {}).then(() => end(stop.signal)));
  const client = connect('http://a');
  void client
    .queue('jobs')
    .work(run, { concurrency: 8, signal: stop.signal, onError })
    .then(() => client.close())
    .then(onEnd);
  await vi.advanceTimersByTimeAsync(1000);
  answerWith(hang);
  await vi.advanceTimersByTimeAsync(when === 'before' ? 4001 : 0);
  stop.abort();
  await vi.advanceTimersByTimeAsync(when === 'before' ? 30_001 : 34_001);
  expect([run.mock.calls.length, onEnd.mock.calls.length]).toEqual([8, 1]);
});

test('a long wait takes several polls', async () => {
  const waitOf = ({ path }: { readonly path: string }): number => Number(/wait=(\d+)ms/.exec(path)?.[1] ?? 0);
  answerCallsWith((call) => after(waitOf(call), { task: null }));
  const [task] = await Promise.all([queue().take({ wait: 45 }), vi.advanceTimersByTimeAsync(45_000)]);
  expect([task, calls('/take').map(waitOf)]).toEqual([undefined, [0, 20_000, 20_000, 5000]]);
});

test('work outlasts an outage, even if the only node that answers has no queues', async () => {
  const old = (path: string) =>
    path === '/v1/health' ? Response.json({}) : new Response('Not found', { status: 404 });
  answerWith(({ host, path }) => (host === 'old' ? old(path) : unreached()));
  const stop = new AbortController();
  const onError = vi.fn();
  const working = connect('http://old,http://new')
    .queue('jobs')
    .work(() => stop.abort(), { signal: stop.signal, onError });
  await vi.advanceTimersByTimeAsync(2500);
  answerWith(() => Response.json(taken(0)));
  await Promise.all([working, vi.advanceTimersByTimeAsync(1000)]);
  expect([onError.mock.calls.length, calls('/done').length]).toEqual([3, 1]);
});

test('a burst of adds is sent in parts, and may take longer than the timeout', async () => {
  answerWith(() => after(400, { results: Array.from({ length: 64 }, () => ({ status: 201, added: true })) }));
  const jobs = connect('http://a', { timeout: 1 }).queue('jobs');
  const adds = Promise.all(Array.from({ length: 260 }, () => jobs.add('x')));
  await Promise.all([expect(adds).resolves.toHaveLength(260), vi.advanceTimersByTimeAsync(2100)]);
  expect(calls('/add').map(({ body }) => JSON.parse(body).tasks.length)).toEqual([64, 64, 64, 64, 4]);
});

test.each([
  ['no response', unreached],
  ['an unknown outcome', () => new Response('unknown', { status: 504 })],
])('a result that waits for room outlasts %s', async (_, outage) => {
  answerWith(() => Response.json(taken(0)));
  const task = await queue().take();
  answerWith(() => new Response('full', { status: 507, headers: { 'X-REPRAM-Error': 'no_room_for_result' } }));
  const done = task?.done();
  await vi.advanceTimersByTimeAsync(60_000);
  answerWith(outage);
  await vi.advanceTimersByTimeAsync(15_000);
  answerWith(() => Response.json({ done: true }));
  await Promise.all([expect(done).resolves.toBe(true), vi.advanceTimersByTimeAsync(11_000)]);
});

const refusal = (status: number, code: string) => new Response('no', { status, headers: { 'x-repram-error': code } });

test.each([
  ['time limit', () => Response.json({ lease: 3, set_aside: false }), 1],
  ['cancelled', () => refusal(409, 'task_cancelled'), 0],
])('work leaves a function that hangs at the time limit: %s', async (reason, answer, retries) => {
  answerCallsWith(({ path }) =>
    path.includes('/take') ? Response.json({ task: { ...taken(0).task, time_limit: 2 } }) : answer(),
  );
  const stop = new AbortController();
  const working = queue().work(() => new Promise(() => {}), {
    signal: stop.signal,
    onError: (error) => stop.abort(error),
  });
  await Promise.all([working, vi.advanceTimersByTimeAsync(2100)]);
  expect(stop.signal.reason.message).toContain(reason);
  expect(calls('/retry')).toHaveLength(retries);
  expect(calls('/take')[0]?.path).toMatch(/lease_id=\w{16}--/);
});

const NEVER = new Promise(() => {});

test.each([
  ['the nodes end its lease', () => refusal(409, 'lease_lost'), 'lease_lost'],
  ['its task is requeued', () => refusal(409, 'task_requeued'), 'lease_lost'],
  ['its task is cancelled', () => refusal(409, 'task_cancelled'), 'task_cancelled'],
  ['its lease runs out', unreached, 'lease_lost'],
])('work leaves a function that hangs if %s', async (_, renewal, code) => {
  answerCallsWith(({ path }) => (path.includes('/renew') ? renewal() : Response.json({ ...taken(0), done: true })));
  const stop = new AbortController();
  const onError = vi.fn();
  const run = vi.fn().mockReturnValueOnce(NEVER);
  run.mockImplementation(() => stop.abort());
  await Promise.all([queue().work(run, { signal: stop.signal, onError }), vi.advanceTimersByTimeAsync(3100)]);
  const [first] = run.mock.calls[0];
  expect(onError.mock.calls).toEqual([[first.signal.reason, first]]);
  expect(first.signal.reason).toMatchObject({ name: 'ClaimLost', code });
  expect([run.mock.calls.length, calls('/done').length, calls('/retry').length]).toEqual([2, 1, 0]);
});

test('a stopping worker leaves a function that has lost its lease, and ignores its later error', async () => {
  answerCallsWith(({ path }) => (path.includes('/take') ? Response.json(taken(0)) : refusal(409, 'lease_lost')));
  const stop = new AbortController();
  const onError = vi.fn();
  const run = async (): Promise<never> => {
    stop.abort();
    await after(5000, {});
    throw new Error('late');
  };
  await Promise.all([queue().work(run, { signal: stop.signal, onError }), vi.advanceTimersByTimeAsync(1100)]);
  await vi.advanceTimersByTimeAsync(5000);
  expect(onError.mock.calls.map(([error]) => error.name)).toEqual(['ClaimLost']);
});

test.each([
  ['its own done finds the task cancelled', (task: Task) => task.done()],
  ['the client closes', (_: Task, client: Repram) => client.close()],
])('work still waits for its function if %s', async (_, lose) => {
  answerCallsWith(({ path }) => (path.includes('/take') ? Response.json(taken(0)) : refusal(409, 'task_cancelled')));
  const client = connect('http://a');
  const stop = new AbortController();
  const events: string[] = [];
  const run = async (task: Task): Promise<void> => {
    stop.abort();
    await lose(task, client);
    await after(5000, {});
    events.push(`returned after ${task.signal.reason.name}`);
  };
  const working = client.queue('jobs').work(run, { signal: stop.signal, onError() {} });
  await Promise.all([working.then(() => events.push('ended')), vi.advanceTimersByTimeAsync(6000)]);
  expect(events).toEqual(['returned after ClaimLost', 'ended']);
});

test.each([
  [409, 'task_cancelled', false],
  [413, 'result_too_large', 'TooLarge'],
])('a repeated done that gets %i has not succeeded', async (status, code, expected) => {
  answerWith(() => Response.json(taken(0)));
  const task = await connect('http://a,http://b').queue('jobs').take();
  answerWith(() => (calls('/done').length < 2 ? new Response('unknown', { status: 504 }) : refusal(status, code)));
  expect([await task?.done().catch((error: Error) => error.name), calls('/done').length]).toEqual([expected, 2]);
});
