import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RequestIds } from '../../../../src/client/connection/request-ids.js';
import { connect, OutcomeUnknown } from '../../../../src/client/index.js';
import {
  answerWith,
  asked,
  type FetchCall,
  hang,
  reset,
  type Script,
  skipClusterChoice,
  unreached,
  useScriptedFetch,
} from '../scripted-fetch.js';

useScriptedFetch();

const changes = () => asked.filter(({ method }) => method !== 'GET');
const idOf = ({ path }: FetchCall) => path.split('request=')[1]?.split('.');
const spanOf = ({ headers }: FetchCall) => headers['X-REPRAM-Deadline'].split('-').map(Number);
const trace = () => asked.map(({ host, method }) => `${host[0]} ${method}`);

/** Answers any change with a count of 1, if it arrives before its deadline. */
function node(call: FetchCall): Response {
  const nowMs = Math.floor(1e12 + performance.now());
  const headers = {
    'x-repram-time': `${nowMs}`,
    ...{ etag: '"2"', 'x-original-ttl': '3600', 'x-fencing-number': '1' },
  };
  if (call.method === 'GET') return new Response('{}', { headers });
  const [fromMs, untilMs] = spanOf(call);
  // A real request takes at least a millisecond to arrive.
  if (nowMs + 1 < fromMs || nowMs > untilMs)
    return new Response('late', { status: 408, headers: { ...headers, 'x-repram-error': 'deadline_passed' } });
  return Response.json({ counted: true, value: 1 }, { status: call.method === 'PUT' ? 201 : 200, headers });
}

/** Node `a` is healthy, but fails every change. */
function failChanges(fail: Script, others: Script = node): void {
  answerWith((call) => {
    if (call.host !== 'a:8080') return others(call);
    return call.method === 'GET' ? node(call) : fail(call);
  });
}

async function outcomeOf(call: Promise<unknown>, ms = 40_000): Promise<unknown> {
  const outcome = call.catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(ms);
  return outcome;
}

test('serials of a key never fall, and the oldest open one moves up as calls end', () => {
  const ids = new RequestIds();
  const numbers = (id: Parameters<RequestIds['close']>[0]) => ids.textOf(id, undefined).replace(/^\w{16}\./, '');
  const [first, other, second, third] = ['k', 'other', 'k', 'k'].map((key) => ids.open(key, 1000));
  expect([first, other, second, third].map(numbers)).toEqual(['1.1', '2.2', '2.1', '3.1']);
  ids.close(second);
  expect(numbers(third)).toBe('3.1');
  ids.close(first);
  expect(numbers(third)).toBe('3.3');
  ids.close(third);
  expect(numbers(ids.open('k', 1000))).toBe('5.5');
});

test('an abandoned call loses its id, but a slow call keeps its id', () => {
  const ids = new RequestIds();
  for (const timeoutMs of [1000, 15_000]) ids.open('k', performance.now() + timeoutMs);
  vi.advanceTimersByTime(20_000);
  expect(ids.textOf(ids.open('k', performance.now()), undefined)).toMatch(/\.3\.2$/);
});

test.each<[string, Script]>([
  ['breaks the connection', reset],
  ['answers 504', () => new Response('', { status: 504 })],
  ['never answers', hang],
])('if a node %s, another gets the same id after the deadline', async (_, fail) => {
  failChanges(fail);
  expect(await outcomeOf(connect(['a', 'b']).increment('k'))).toMatchObject({ value: 1 });
  const [first, repeat] = changes();
  expect(changes().map(({ host }) => host[0])).toEqual(['a', 'b']);
  expect(idOf(repeat)).toEqual([...idOf(first), `${spanOf(first)[0]}`]);
  expect(spanOf(repeat)[0]).toBeGreaterThan(spanOf(first)[1]);
});

test('concurrent calls share one health check, and a pause needs no other', async () => {
  answerWith(node);
  const repram = connect('a');
  await Promise.all([repram.increment('k'), repram.create('l', 'x'), repram.delete('m')]);
  await vi.advanceTimersByTimeAsync(60_000);
  await repram.increment('k');
  expect(trace().filter((line) => line === 'a GET')).toHaveLength(1);
  expect(changes().map((call) => idOf(call).length)).toEqual([3, 3, 3, 3]);
});

test('a call goes on if the call whose health check it shares is aborted', async () => {
  answerWith((call) => (asked.length === 1 ? hang(call) : node(call)));
  const repram = connect('a');
  const abort = new AbortController();
  const calls = Promise.allSettled([repram.increment('k', { signal: abort.signal }), repram.increment('k')]);
  await vi.advanceTimersByTimeAsync(1);
  abort.abort();
  expect((await calls).map(({ status }) => status)).toEqual(['rejected', 'fulfilled']);
});

test.each([400, 401, 429, 503, 507])('a %i for the repeat says nothing about the first attempt', async (status) => {
  failChanges(reset, (call) => (call.method === 'GET' ? node(call) : new Response('', { status })));
  expect(await outcomeOf(connect(['a', 'b']).create('k', 'x'))).toBeInstanceOf(OutcomeUnknown);
});

test.each([
  [0, 10_000],
  [2000, 9000],
])('repeats end when the nodes forget the first result, %i ms after the first answer', async (ageMs, limitMs) => {
  failChanges(() => new Response('', { status: 504 }));
  const repram = connect('a');
  await outcomeOf(repram.get('k'), ageMs);
  expect(await outcomeOf(repram.increment('k'), 11_000)).toBeInstanceOf(OutcomeUnknown);
  expect(changes().length).toBeGreaterThan(2);
  expect(changes().at(-1)?.ms).toBeLessThan(ageMs + limitMs);
});

test('with an id, a failed condition on the repeat is the result', async () => {
  failChanges(reset, (call) => (call.method === 'GET' ? node(call) : new Response('', { status: 412 })));
  expect(await outcomeOf(connect(['a', 'b']).replace('k', 'x', { etag: '"1"' }))).toBeUndefined();
});

test('the repeat of a claim leaves the line', async () => {
  failChanges(reset);
  const repram = connect(['a', 'b']);
  expect(await outcomeOf(repram.claim('k', { ttl: '1h' }), 2000)).toMatchObject({ fence: 1 });
  expect(changes().map(({ path }) => path.includes('in_line'))).toEqual([true, false]);
  await outcomeOf(repram.close());
});

/** Only the health checks for other nodes find an open connection, which is the worst case for a call. */
function slowLines(roundTripMs: number, needsHandshakes: boolean): void {
  const delay = (ms: number, call: FetchCall) =>
    Promise.race([hang(call), new Promise((resolve) => setTimeout(resolve, ms))]);
  answerWith(async (call) => {
    await delay(roundTripMs * (needsHandshakes && call.host === 'a:8080' ? 1.5 : 0.5), call);
    const response = node(call);
    await delay(roundTripMs / 2, call);
    return response;
  });
}

test.each([1200, 1800, 2600].flatMap((ms) => [[ms, false] as const, [ms, true] as const]))(
  'with three URLs and a round trip of %i ms, first changes stay with their node (handshakes: %s)',
  async (roundTripMs, needsHandshakes) => {
    // The choice would prefer the nodes that answer much sooner.
    if (needsHandshakes) skipClusterChoice();
    slowLines(roundTripMs, needsHandshakes);
    expect(await outcomeOf(connect(['a', 'b', 'c']).put('k', 'x'))).toMatchObject({ quorum: true });
    expect(await outcomeOf(connect(['a', 'b', 'c']).increment('k'))).toMatchObject({ value: 1 });
    expect(new Set(changes().map(({ host }) => host))).toEqual(new Set(['a:8080']));
  },
);

test('a claim that has expired during the failover is written again', async () => {
  failChanges(hang, (call) => {
    if (call.method === 'GET' && call.path !== '/v1/health') return new Response(null, { status: 404 });
    const response = node(call);
    response.headers.set('x-original-ttl', '1');
    return response;
  });
  const repram = connect(['a', 'b']);
  const claim = await outcomeOf(repram.claim('k', { ttl: '1s' }), 15_000);
  await outcomeOf(repram.close());
  expect(claim).toMatchObject({ fence: 1 });
});

test('a call in doubt returns to a node that failed before the doubt', async () => {
  answerWith((call) => {
    if (call.host === 'a:8080') return changes().length === 0 ? unreached() : node(call);
    return call.method === 'GET' ? node(call) : reset();
  });
  expect(await outcomeOf(connect(['a', 'b']).increment('k'))).toMatchObject({ value: 1 });
});

/** The only node dies during the first change, and is down for 3 s. */
function restartAs(restarted: Script): void {
  answerWith((call) => {
    if (asked.length <= 2) return call.method === 'GET' ? node(call) : reset();
    return call.ms < 3000 ? unreached() : restarted(call);
  });
}

test('a call in doubt outlasts a restart of its only node', async () => {
  restartAs(node);
  expect(await outcomeOf(connect('a').increment('k'))).toMatchObject({ value: 1 });
});

describe('an add in doubt', () => {
  /** Time that the nodes count, but `performance.now()` doesn't. */
  let pausedMs = 0;
  /** The part of it that the wall clock counts too. */
  let sleptMs = 0;
  let added = 0;

  function queueNode(call: FetchCall): Response {
    const nowMs = Math.floor(1e12 + performance.now() + pausedMs);
    const headers = { 'x-repram-time': `${nowMs}` };
    if (call.method === 'GET') return new Response('{}', { headers });
    const [fromMs, untilMs] = spanOf(call);
    if (nowMs + 1 < fromMs || nowMs > untilMs)
      return new Response('late', { status: 408, headers: { ...headers, 'x-repram-error': 'deadline_passed' } });
    added++;
    return Response.json({ id: 't', added: true, ttl: 3600 }, { status: 201, headers });
  }

  /** Returns a queue whose client has heard the cluster time. */
  async function queue() {
    pausedMs = 0;
    sleptMs = 0;
    added = 0;
    vi.spyOn(Date, 'now').mockImplementation(() => Math.floor(1e12 + performance.now() + sleptMs));
    onTestFinished(() => void vi.restoreAllMocks());
    answerWith(queueNode);
    const tasks = connect('a', { timeout: '5m' }).queue('q');
    await outcomeOf(tasks.add('first'));
    added = 0;
    return tasks;
  }

  function loseNextAnswer(meanwhile: () => void): void {
    answerWith(() => {
      meanwhile();
      answerWith(queueNode);
      return reset();
    });
  }

  function suspend(ms: number, isOnWallClock: boolean): void {
    pausedMs += ms;
    if (isOnWallClock) sleptMs += ms;
  }

  test.each([
    ['a short sleep', 30_000, true, undefined, 1],
    ['a long sleep', 60_000, true, undefined, 0],
    ['a long pause that only the nodes notice', 60_000, false, undefined, 0],
    ['a long sleep, with an id of its own', 60_000, true, 'mine', 1],
  ])('after %s', async (_, ms, isOnWallClock, id, repeats) => {
    const tasks = await queue();
    loseNextAnswer(() => suspend(ms, isOnWallClock));
    const outcome = await outcomeOf(tasks.add('x', { id }));
    expect([added, outcome instanceof OutcomeUnknown]).toEqual([repeats, repeats === 0]);
  });

  test('is repeated if the sleep came before the call', async () => {
    const tasks = await queue();
    suspend(3_600_000, true);
    loseNextAnswer(() => {});
    expect(await outcomeOf(tasks.add('x'))).toMatchObject({ added: true });
  });

  test('ends after 55 s however long the timeout is, and no deadline ends later', async () => {
    const tasks = await queue();
    const startMs = 1e12 + performance.now();
    answerWith((call) => (call.method === 'GET' ? queueNode(call) : reset()));
    expect(await outcomeOf(tasks.add('x'), 56_000)).toBeInstanceOf(OutcomeUnknown);
    expect(Math.max(...changes().map((call) => spanOf(call)[1])) - startMs).toBeCloseTo(55_000, -1);
  });
});
