import { expect, onTestFinished, test, vi } from 'vitest';
import { BadUsage, connect, Full, NotReachable, OutcomeUnknown, TasksNotAdded } from '../../../src/client/index.js';
import { answerWith, asked, hang, skipClusterChoice, unreached, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const ADDED = { id: 'id', added: true, ttl: 60 };
const queue = (urls = 'http://a') => connect(urls, { onWarning() {} }).queue('jobs');
const isList = ({ path }) => path.includes('/add-many');
const singles = () => asked.filter(({ path }) => path.includes('/add?'));
const results = (...statuses: number[]) =>
  Response.json({
    results: statuses.map((status) => (status === 201 ? { status, ...ADDED } : { status, error: 'no' })),
  });
const refusal = (status: number, text = 'no') => new Response(text, { status, headers: { 'X-REPRAM-Node': '1' } });

async function settled(promise, ms = 60_000) {
  const [result] = await Promise.all([promise, vi.advanceTimersByTimeAsync(ms)]);
  return result;
}

test('a task that its list has not settled goes on alone, and keeps its own error', async () => {
  answerWith((call) => (isList(call) ? results(201, 507, 504) : refusal(507)));
  const jobs = queue();
  const outcomes = await settled(Promise.allSettled(['a', 'b', 'c'].map((value) => jobs.add(value))));
  expect(outcomes.map(({ value, reason }) => value ?? reason)).toEqual([
    ADDED,
    expect.any(Full),
    expect.any(OutcomeUnknown),
  ]);
  // The task in doubt waits for the list's deadline.
  expect(
    singles()
      .map(({ ms }) => ms > 800)
      .slice(0, 2),
  ).toEqual([false, true]);
});

test.each([504, 200])('after a %i without results, tasks are repeated singly under the same ids', async (status) => {
  answerWith((call) => (isList(call) ? refusal(status) : Response.json(ADDED, { status: 201 })));
  expect(await settled(queue().addMany([{ value: 'a' }, { value: 'b' }]))).toEqual([ADDED, ADDED]);
  const [list, ...others] = asked.filter(isList);
  const ids = singles().map(({ path }) => /request_id=([\w-]+)$/.exec(path)?.[1]);
  expect([others, JSON.parse(list.body).tasks.map(({ request_id }) => request_id)]).toEqual([[], ids]);
});

test.each([503, 504])('addMany repeats its tasks in order after a %i, however long that takes', async (status) => {
  const values = Array.from({ length: 20 }, (_, at) => `${at}`);
  const added = [];
  answerWith(async (call) => {
    if (isList(call)) return results(...values.map(() => status));
    if (singles().length === 1) return refusal(504);
    await new Promise((resolve) => setTimeout(resolve, 2000));
    added.push(Buffer.from(call.body).toString());
    return Response.json(ADDED, { status: 201 });
  });
  await settled(queue().addMany(values.map((value) => ({ value }))));
  expect(added).toEqual(values);
});

test('addMany does not wait for a timeout for each task that it repeats', async () => {
  answerWith((call) => (isList(call) ? results(...Array(20).fill(504)) : hang(call)));
  const tasks = Array.from({ length: 20 }, (_, at) => ({ value: 'x', id: `${at}` }));
  const adding = queue().addMany(tasks);
  await settled(expect(adding).rejects.toThrow(TasksNotAdded), 65_000);
});

async function resultsOf(adding: Promise<unknown>): Promise<TasksNotAdded['results']> {
  const error = await settled(adding.catch((thrown: unknown) => thrown));
  expect(error).toBeInstanceOf(TasksNotAdded);
  return (error as TasksNotAdded).results;
}

test('addMany does not repeat a task without room behind a later task', async () => {
  answerWith((call) => (isList(call) ? results(507, 201, 507) : Response.json(ADDED, { status: 201 })));
  const outcomes = await resultsOf(queue().addMany([{ value: 'a' }, { value: 'b' }, { value: 'c' }]));
  expect(outcomes).toEqual([{ id: expect.any(String), added: false, error: expect.any(Full) }, ADDED, ADDED]);
  expect(singles().map(({ body }) => Buffer.from(body).toString())).toEqual(['c']);
});

test.each([400, 507])('the other repeats keep their order after one has failed with %i', async (status) => {
  const added: string[] = [];
  answerWith(async (call) => {
    if (isList(call)) return results(503, 503, 503);
    const value = Buffer.from(call.body).toString();
    if (value === 'refused') return refusal(status);
    if (value === 'slow') await new Promise((resolve) => setTimeout(resolve, 200));
    added.push(value);
    return Response.json(ADDED, { status: 201 });
  });
  await resultsOf(queue().addMany([{ value: 'refused' }, { value: 'slow' }, { value: 'quick' }]));
  expect(added).toEqual(['slow', 'quick']);
});

test('after an outage, the tasks that were not repeated keep their own outcome', async () => {
  answerWith((call) => (isList(call) ? results(504, 504, 504, 503) : hang(call)));
  const tasks = ['a', 'b', 'c', 'd'].map((id) => ({ value: 'x', id }));
  const adding = resultsOf(queue().addMany(tasks));
  const [outcomes] = await Promise.all([adding, vi.advanceTimersByTimeAsync(65_000)]);
  expect(outcomes.map(({ added }) => added)).toEqual([undefined, undefined, undefined, false]);
  expect(singles().filter(({ path }) => path.includes('&id=d'))).toEqual([]);
});

test('a task in doubt is not repeated once its finished task may be forgotten', async () => {
  answerWith((call) => {
    if (!isList(call)) return Response.json(ADDED, { status: 201 });
    vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 56_000);
    onTestFinished(() => vi.restoreAllMocks());
    return results(201, 504);
  });
  const [, late] = await resultsOf(queue().addMany([{ value: 'a' }, { value: 'b' }]));
  expect([late, singles()]).toEqual([
    { id: expect.any(String), added: undefined, error: expect.any(OutcomeUnknown) },
    [],
  ]);
});

test('a single add is repeated with the same request id', async () => {
  answerWith(() => (singles().length === 1 ? refusal(504) : Response.json(ADDED, { status: 201 })));
  await settled(queue().add('a'));
  const [first, ...repeats] = singles().map(({ path }) => path);
  expect([first, repeats]).toEqual([expect.stringMatching(/add\?request_id=[\w-]+$/), [first]]);
});

test('if a proxy rejects a list, each add fails with an error that names the path', async () => {
  const fetch = vi.fn(async () => new Response('no', { status: 404 }));
  const jobs = connect('http://a', { fetch }).queue('jobs');
  const outcomes = await settled(Promise.allSettled([jobs.add('a'), jobs.add('b')]));
  const reason = { code: 'not_a_node', message: expect.stringContaining('must pass on POST /v1/queues/jobs/add-many') };
  expect(outcomes).toMatchObject([{ reason }, { reason }]);
  expect(fetch).toHaveBeenCalledOnce();
});

test.each([
  ['is down', unreached],
  ['is busy', () => refusal(503)],
])('a list moves on whole if its node %s', async (_, fail) => {
  skipClusterChoice();
  answerWith(({ host }) => (host === 'a' ? fail() : results(201, 201)));
  expect(await settled(queue('http://a,http://b').addMany([{ value: 'a' }, { value: 'b' }]))).toEqual([ADDED, ADDED]);
  expect([singles(), asked.findLast(isList).host]).toEqual([[], 'b']);
});

test('a signal ends only its own add, which is not repeated', async () => {
  const stop = new AbortController();
  answerWith((call) => {
    stop.abort(new Error('stopped'));
    return isList(call) ? results(503, 503) : Response.json(ADDED, { status: 201 });
  });
  const jobs = queue();
  const outcomes = await settled(Promise.allSettled([jobs.add('a', { signal: stop.signal }), jobs.add('b')]));
  expect([outcomes[0].reason.message, outcomes[1].value, singles().length]).toEqual(['stopped', ADDED, 1]);
});

test('addMany sends no further lists to a cluster that is down', async () => {
  answerWith(unreached);
  const failures = await resultsOf(
    queue().addMany(Array.from({ length: 1000 }, (_, at) => ({ value: 'x', id: `${at}` }))),
  );
  expect([failures.length, asked.filter(isList).length]).toEqual([1000, 1]);
  expect(failures[0]).toEqual({ id: '0', added: false, error: expect.any(NotReachable) });
  expect(failures[999]).toMatchObject({ id: '999', added: false, error: { code: 'not_reachable' } });
});

test.each([['abc'], [['a']], [[{ value: 'a' }, { value: 'b', wait: 1 }]], [[{ data: 'a' }]]])(
  'addMany refuses %j before it sends anything',
  async (tasks) => {
    await expect(queue().addMany(tasks)).rejects.toThrow(BadUsage);
    expect(asked).toEqual([]);
  },
);
