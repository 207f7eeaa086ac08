import { expect, onTestFinished, test, vi } from 'vitest';
import { connect, type Repram } from '../../../../src/client/index.js';
import { answerWith, asked, hang, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

/** Each node's cluster id, or how it fails. A read returns the node's name. */
type States = Record<string, string | undefined | typeof hang>;

function open(states: States, peers: readonly string[] = []) {
  answerWith((call) => {
    const state = states[call.host.charAt(0)];
    if (typeof state === 'function') return state(call);
    if (call.path === '/v1/topology')
      return Response.json({ dead: peers.map((address) => ({ address, http_port: 8080 })) });
    if (call.method === 'GET' && call.path !== '/v1/health') return new Response(call.host.charAt(0));
    const headers = { 'x-repram-time': `${Date.now()}`, ...(state && { 'x-repram-cluster-id': state }) };
    return new Response('', {
      status: call.method === 'PUT' ? 201 : 200,
      headers: { ...headers, 'x-original-ttl': '1' },
    });
  });
  const onWarning = vi.fn();
  const repram = connect(Object.keys(states), { onWarning });
  onTestFinished(() => repram.close());
  return { repram, onWarning };
}

/** Makes the first call while only `a` answers. */
async function start(states: States, peers: readonly string[] = []) {
  const later = { ...states };
  const client = open(states, peers);
  for (const name of Object.keys(states).slice(1)) states[name] = unreached;
  await client.repram.put('k', 'x');
  Object.assign(states, later);
  return client;
}

const calledNodes = () => asked.flatMap(({ host, path }) => (path === '/v1/health' ? [] : host.charAt(0))).join('');

const CALLS = Object.entries<(repram: Repram) => Promise<unknown>>({
  get: (repram) => repram.get('k'),
  put: (repram) => repram.put('k', 'x'),
  increment: (repram) => repram.increment('k'),
  claim: (repram) => repram.claim('k'),
  wait: (repram) => repram.wait('k'),
  keys: (repram) => repram.keys(''),
  take: (repram) => repram.queue('q').take(),
  watch: (repram) => repram.watch('').next(),
  mirror: (repram) => repram.mirror('').ready(),
});

test.each(CALLS)('a first %s throws if no cluster has most of the nodes that answer', async (name, call) => {
  const { repram } = open({ a: unreached, b: 'two', c: 'one', d: unreached });
  const thrown = expect(call(repram)).rejects.toMatchObject({ code: 'different_clusters' });
  await Promise.all([thrown, vi.advanceTimersByTimeAsync(name === 'mirror' ? 60_000 : 100)]);
  expect(calledNodes()).toBe('');
});

test.each(CALLS)('a first %s skips a first URL that leads to another cluster', async (_, call) => {
  const { repram, onWarning } = open({ a: 'two', b: 'one', c: 'one' });
  void call(repram).catch(String);
  await vi.advanceTimersByTimeAsync(100);
  expect(asked.filter(({ host, path }) => host === 'a:8080' && !/health|topology/.test(path))).toEqual([]);
  expect(calledNodes()).toMatch(/[bc]/);
  expect(onWarning).toHaveBeenCalledWith(expect.stringContaining('http://a:8080 belongs to a different cluster'));
});

test.each<[string, States, string, number]>([
  ['a dead first node and a wrong second one', { a: unreached, b: 'two', c: 'one', d: 'one' }, 'c', 0],
  ['a dead node of two', { a: unreached, b: 'one' }, 'b', 0],
  ['a frozen last node of three', { a: 'one', b: 'one', c: hang }, 'a', 0],
  ['a frozen first node of three', { a: hang, b: 'one', c: 'one' }, 'b', 250],
  ['a frozen node of two', { a: 'one', b: hang }, 'a', 1000],
  ['nodes without an id', { a: undefined, b: undefined, c: hang }, 'a', 0],
  ['one node with an id', { a: undefined, b: undefined, c: 'one' }, 'a', 0],
])('the first call with %s', async (_, states, node, ms) => {
  const { repram } = open(states);
  const [value] = await Promise.all([repram.get('k'), vi.advanceTimersByTimeAsync(ms)]);
  expect([value, asked.at(-1)?.ms]).toEqual([node, ms]);
});

test('concurrent first calls share one survey, and one URL needs none', async () => {
  const { repram } = open({ a: 'one', b: 'one' });
  await Promise.all([repram.get('k'), repram.get('l')]);
  await open({ c: 'one' }).repram.get('k');
  expect(asked.map(({ host }) => host.charAt(0)).join('')).toBe('abaac');
});

test('a client chooses later if its first call finds no node, or a tie', async () => {
  const states: States = { a: unreached, b: unreached, c: unreached };
  const { repram } = open(states);
  await expect(repram.get('k')).rejects.toMatchObject({ code: 'not_reachable' });
  Object.assign(states, { a: 'two', b: 'one' });
  await expect(repram.get('k')).rejects.toMatchObject({ code: 'different_clusters' });
  states.c = 'one';
  expect(await repram.get('k')).toBe('b');
});

test('calls with short deadlines get past a frozen node', async () => {
  const { repram } = open({ a: hang, b: 'one' });
  const aborted = new AbortController();
  void repram.get('k', { signal: aborted.signal }).catch(String);
  await vi.advanceTimersByTimeAsync(50);
  aborted.abort();
  await vi.advanceTimersByTimeAsync(1000);
  expect(await repram.get('k')).toBe('b');
});

test('closing the client ends the survey', async () => {
  const { repram } = open({ a: 'one', b: hang });
  const aborted = new AbortController();
  void repram.get('k', { signal: aborted.signal }).catch(String);
  await vi.advanceTimersByTimeAsync(50);
  aborted.abort();
  await repram.close();
  await vi.advanceTimersByTimeAsync(0);
  expect(vi.getTimerCount()).toBe(0);
});

test("a framework's interruption passes through the survey", async () => {
  const interruption = Object.assign(new Error('this page is dynamic'), { digest: 'DYNAMIC_SERVER_USAGE' });
  await expect(open({ a: () => Promise.reject(interruption), b: 'one' }).repram.get('k')).rejects.toBe(interruption);
});

const OTHER = 'http://b:8080 belongs to a different cluster than http://a:8080';

test('a client skips the node of another cluster, and warns once', async () => {
  const states: States = { a: 'one', b: 'two', c: 'one' };
  const { repram, onWarning } = await start(states);
  states.a = unreached;
  expect(await repram.get('k')).toBe('c');
  states.c = unreached;
  await expect(repram.get('k')).rejects.toThrow(OTHER);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(OTHER));
});

test('a call waits for its silent node rather than move to another cluster', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  states.a = hang;
  await Promise.all([expect(repram.get('k')).rejects.toThrow(OTHER), vi.advanceTimersByTimeAsync(11_000)]);
  expect(asked.filter(({ host, path }) => host === 'b:8080' && path.startsWith('/v1/data'))).toEqual([]);
});

test('a watch keeps to the cluster too', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  states.a = unreached;
  await expect(repram.watch('').next()).rejects.toThrow(OTHER);
});

test('a node that names no cluster is used', async () => {
  const states: States = { a: 'one', b: undefined };
  const { repram } = await start(states);
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test('a client follows a new id, even if its first node never comes back', async () => {
  const states: States = { a: 'one', b: 'one', c: unreached };
  const { repram, onWarning } = await start(states);
  await vi.advanceTimersByTimeAsync(1000);
  Object.assign(states, { a: unreached, b: 'two', c: 'two' });
  await repram.put('k', 'x');
  states.b = unreached;
  expect(await repram.get('k')).toBe('c');
  expect(onWarning).not.toHaveBeenCalled();
});

test('a client follows a merge of the two clusters', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  await vi.advanceTimersByTimeAsync(3000);
  Object.assign(states, { a: unreached, b: 'one' });
  expect(await repram.get('k')).toBe('b');
});

test('a node with another id is used if our node is its peer', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states, ['a']);
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test.each([undefined, 'two'])('a client remembers its cluster after its node names the id %s', async (id) => {
  const states: States = { a: 'one', b: 'one' };
  const { repram } = await start(states);
  states.a = id;
  await repram.put('k', 'x');
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test.each([403, 404])('a node is used if its proxy answers health checks with %i', async (status) => {
  const scripted = fetch;
  const rejected = vi.fn(async () => new Response('', { status }));
  vi.stubGlobal('fetch', (url: string, init: RequestInit) =>
    url === 'http://b:8080/v1/health' ? rejected() : scripted(url, init),
  );
  const states: States = { a: 'one', b: 'one' };
  const { repram } = await start(states);
  states.a = unreached;
  expect([await repram.get('k'), await repram.get('k')]).toEqual(['b', 'b']);
  expect(rejected).toHaveBeenCalledOnce();
});
