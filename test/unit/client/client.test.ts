import { runInNewContext } from 'node:vm';
import { expect, test, vi } from 'vitest';
import {
  BadUsage,
  Busy,
  connect,
  Full,
  NotReachable,
  NotReadable,
  Refused,
  TooLarge,
} from '../../../src/client/index.js';
import { answerWith, asked, hang, reset, skipClusterChoice, unreached, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const FACTS = { etag: '"1"', 'x-original-ttl': '300', 'x-remaining-ttl': '299' };
const found = (body: string | Uint8Array<ArrayBuffer>, status = 200) => new Response(body, { status, headers: FACTS });
const hosts = () => asked.map(({ host }) => host);

test('tries the node that answered last first, and fails over to the next', async () => {
  skipClusterChoice();
  const repram = connect(['a', 'http://b:1/proxy/']);
  answerWith(({ host }) => (host === 'a:8080' ? unreached() : found('x')));
  expect(await repram.get('k')).toBe('x');
  expect(await repram.get('k')).toBe('x');
  expect(hosts()).toEqual(['a:8080', 'b:1', 'b:1']);
  expect(asked.at(-1)?.path).toBe('/proxy/v1/data/k?current=true');
  answerWith(unreached);
  await expect(repram.get('k')).rejects.toThrow(/b:1.*: connection refused.*; .*a:8080.*: connection refused/);
  await expect(repram.get('k')).rejects.toBeInstanceOf(NotReachable);
});

const dataCalls = () =>
  asked.filter(({ path }) => path.startsWith('/v1/data')).map(({ host, ms }) => `${host[0]} ${ms}`);

test('moves on from a hanging node after one second if there are others', async () => {
  skipClusterChoice();
  const call = connect(['a', 'b', 'c']).get('k');
  answerWith((call) => (call.host === 'c:8080' ? found('x') : hang(call)));
  await vi.advanceTimersByTimeAsync(2000);
  expect(await call).toBe('x');
  expect(dataCalls()).toEqual(['a 0', 'c 1000']);
});

test('retries a briefly stalled node if the other node fails the call', async () => {
  skipClusterChoice();
  const call = connect(['a', 'b']).get('k');
  answerWith((call) =>
    call.host === 'b:8080' ? new Response('Full', { status: 507 }) : dataCalls().length < 3 ? hang(call) : found('x'),
  );
  await vi.advanceTimersByTimeAsync(1000);
  expect(await call).toBe('x');
  expect(dataCalls()).toEqual(['a 0', 'b 1000', 'a 1000']);
});

test('fails after ten seconds if the only node hangs', async () => {
  answerWith(hang);
  const call = expect(connect('a').put('k', 'v')).rejects.toThrow(
    /^the write of 'k' is unconfirmed, but may still take effect: cannot reach http:\/\/a:8080: the node has been unresponsive/,
  );
  await vi.advanceTimersByTimeAsync(10_000);
  await call;
  expect(vi.getTimerCount()).toBe(0);
});

test('gives a slow but healthy node its share of the timeout', async () => {
  skipClusterChoice();
  const call = connect(['a', 'b'], { timeout: 10 }).put('k', 'v');
  answerWith((call) => (call.path === '/v1/health' || call.host === 'b:8080' ? found('x', 201) : hang(call)));
  await vi.advanceTimersByTimeAsync(5000);
  await call;
  expect(dataCalls()).toEqual(['a 0', 'b 5000']);
});

test('retries a call whose connection was closed by a node restart', async () => {
  const repram = connect('a');
  answerWith(() => found('x'));
  await repram.get('k');
  answerWith(() => (asked.length === 2 ? reset() : found('y')));
  expect(await repram.get('k')).toBe('y');
});

test('waits for Retry-After before retrying a busy node', async () => {
  const repram = connect('a', { timeout: '5s' });
  const busy = (seconds: number) =>
    new Response('Slow down', { status: 429, headers: { 'retry-after': `${seconds}` } });
  answerWith(({ ms }) => (ms < 2000 ? busy(2) : found('x')));
  const call = repram.get('k');
  await vi.advanceTimersByTimeAsync(2000);
  expect(await call).toBe('x');
  expect(asked.map(({ ms }) => ms)).toEqual([0, 2000]);
  answerWith(() => busy(60));
  await expect(repram.get('k')).rejects.toThrow(
    'http://a:8080 returned 429: Slow down; cannot retry within the 5 s timeout',
  );
  await expect(repram.get('k')).rejects.toBeInstanceOf(Busy);
});

test('does not retry a rejected conditional write when too little time is left for the answer', async () => {
  const blocked = () => new Response('this key is blocked', { status: 503, headers: { 'retry-after': '1' } });
  answerWith((call) => (asked.length === 1 ? found('ok') : call.ms < 2000 ? blocked() : hang(call)));
  const told = expect.objectContaining({ name: 'Busy', message: expect.stringContaining('this key is blocked') });
  const create = expect(connect('a', { timeout: '2.1s' }).create('k', 'v')).rejects.toEqual(told);
  await vi.advanceTimersByTimeAsync(2100);
  await create;
  expect(asked.map(({ ms }) => ms)).toEqual([0, 0, 1000]);
});

test('throws Busy if the retry of a busy node hangs or comes too late', async () => {
  const busy = () => new Response('Slow down', { status: 503, headers: { 'retry-after': '1' } });
  const repram = connect('a', { timeout: '1.5s' });
  const told = expect.objectContaining({ name: 'Busy', message: expect.stringContaining('within the 1.5 s timeout') });
  answerWith((call) => (asked.length === 1 ? busy() : hang(call)));
  const silent = expect(repram.get('k')).rejects.toEqual(told);
  await vi.advanceTimersByTimeAsync(1500);
  await silent;

  answerWith(busy);
  const late = expect(repram.get('k')).rejects.toEqual(told);
  await vi.advanceTimersByTimeAsync(500);
  const now = performance.now();
  // The process stalls until after the call's deadline.
  vi.spyOn(performance, 'now').mockReturnValue(now + 5000);
  await vi.advanceTimersByTimeAsync(500);
  await late;
  expect(dataCalls()).toHaveLength(3);
});

test.each([
  [400, Refused, 1],
  [413, TooLarge, 1],
  [507, Full, 2],
])(
  'maps %i to its own error class, and fails over only if another node might answer differently',
  async (status, type, count) => {
    skipClusterChoice();
    answerWith(() => new Response('No', { status }));
    const error = await connect(['a', 'b'])
      .put('k', 'v')
      .catch((error: unknown) => error);
    expect(error).toBeInstanceOf(type);
    expect(error).toMatchObject({ status, message: `http://a:8080 returned ${status}: No` });
    expect(asked).toHaveLength(count);
  },
);

test('put reports the TTL, quorum and version of the write', async () => {
  answerWith(() => new Response('OK', { status: 202, headers: FACTS }));
  const repram = connect('a', { onWarning: () => {}, quorum: false, exactTtl: false });
  const written = { key: 'a b/../ü%#?', ttl: 300, quorum: false, version: '"1"' };
  expect(await repram.put(written.key, 'v', { ttl: 60 })).toEqual({ ...written, adjusted: 'raised' });
  expect(await repram.put(written.key, 'v', { ttl: '2h' })).toEqual({ ...written, adjusted: 'cut' });
  expect(await repram.put(written.key, 'v', { ttl: '5m' })).toEqual(written);
  expect(asked[0]?.path).toBe('/v1/data/?key=a%20b%2F..%2F%C3%BC%25%23%3F&ttl=60');
});

test('reads a value as text, JSON or bytes, and returns undefined for a missing key', async () => {
  const repram = connect('a');
  answerWith(() => found('\ufeff{"a":1}'));
  expect(await repram.get('k')).toBe('\ufeff{"a":1}');
  expect(await repram.getJson('k')).toEqual({ a: 1 });
  answerWith(() => found(new Uint8Array([255])));
  expect(await repram.getBytes('k')).toEqual(new Uint8Array([255]));
  await expect(repram.get('k')).rejects.toThrow("the value of 'k' is not valid UTF-8; read it as bytes");
  answerWith(() => found('{'));
  await expect(repram.getJson('k')).rejects.toBeInstanceOf(NotReadable);
  answerWith(() => new Response(null, { status: 404 }));
  expect([await repram.get('k'), await repram.getJson('k'), await repram.exists('k')]).toEqual([
    undefined,
    undefined,
    false,
  ]);
});

test('rejects bad arguments with a helpful message and sends nothing', async () => {
  const repram = connect('a');
  const ring: object[] = [];
  ring.push(ring);
  const mistakes: readonly [unknown, RegExp][] = [
    [
      repram.put('k', 'v', { tll: 60 } as object),
      /^unknown option 'tll' for put; valid options are ttl, exactTtl, quorum, cache, force, signal$/,
    ],
    [repram.put('k', 'v', 60 as unknown as object), /^options for put must be an object, got 60/],
    [
      repram.put('k', 'v', { ttl: '10 minutes' }),
      /^option 'ttl' must be a duration such as '30s', '10m'.*; got '10 minutes'$/,
    ],
    [repram.put('k', undefined), /^value must be a string, bytes or JSON-serializable; got undefined$/],
    [repram.put('k', Promise.resolve(1)), /got a Promise \(did you forget to await it\?\)$/],
    [repram.put('k', new Map([[1, 2]])), /got a Map; convert it with Object.fromEntries\(\)$/],
    [repram.put('k', new Uint8Array(10 * 1024 * 1024 + 1)), /^value must be at most 10485760 bytes/],
    [repram.get(undefined as unknown as string), /^key must be a non-empty string; got undefined$/],
    [repram.get('\ud800'), /an unpaired surrogate/],
    [repram.put('k', 'a\ud83d'), /^value must be valid Unicode/],
    [repram.put('k', { n: 1n }), /^value must be a string, bytes or JSON-serializable: .*BigInt/],
    [repram.claim('k', { value: ring }), /^the value of a lock must be .*: .*circular/],
    [repram.get('ü'.repeat(513)), /^key must be 1 to 1024 bytes/],
  ];
  for (const [call, message] of mistakes) await expect(call).rejects.toThrow(message);
  expect(() => repram.keys({ prefix: 'a' } as unknown as string)).toThrow(
    /^the first argument of keys must be a prefix string/,
  );
  expect(() => repram.watch('a\ud83d')).toThrow(/^prefix must be valid Unicode/);
  expect(() => connect('a', { onWarning: true as never })).toThrow(BadUsage);
  expect(() => connect('ftp://a')).toThrow(BadUsage);
  expect(() => connect([])).toThrow(/at least one node/);
  expect(asked).toEqual([]);
});

test('keys() also works as a promise, and sends its request only once', async () => {
  answerWith(() => Response.json({ keys: ['a'] }));
  const listing: Promise<string[]> = connect('a').keys();
  const ended = vi.fn();
  expect([await listing.finally(ended), await listing, ended.mock.calls.length]).toEqual([['a'], ['a'], 1]);
  expect(asked).toHaveLength(1);
  answerWith(unreached);
  expect(
    await connect('a')
      .keys()
      .catch(() => 'caught'),
  ).toBe('caught');
});

test('adds one listener to a signal shared by many calls', async () => {
  answerWith(() => found('x'));
  const { signal } = new AbortController();
  const listen = vi.spyOn(signal, 'addEventListener');
  const repram = connect('a');
  await Promise.all(Array.from({ length: 20 }, () => repram.get('k', { signal })));
  expect(listen).toHaveBeenCalledOnce();
});

test('recognizes bytes from another realm, as in test runners', async () => {
  const bodies: unknown[] = [];
  vi.stubGlobal('fetch', async (_url: string, { body }: RequestInit) => {
    bodies.push(new Uint8Array(await (body as Blob).arrayBuffer()));
    return new Response('OK', { status: 201, headers: { ...FACTS, 'x-repram-node': '1.0.0' } });
  });
  const repram = connect('a');
  await repram.put('k', runInNewContext('new Uint8Array([1, 2]).buffer'));
  await repram.put('k', runInNewContext('new Uint8Array([1, 2])'));
  // Like jsdom's Blob, which `fetch` doesn't recognize.
  const blob = { [Symbol.toStringTag]: 'Blob', arrayBuffer: async () => new Uint8Array([1, 2]).buffer };
  await repram.put('k', blob);
  expect(bodies).toEqual(Array(3).fill(new Uint8Array([1, 2])));
});

test('keys() can be iterated page by page or awaited as an array', async () => {
  const pages = [{ keys: ['a', 'b'], next_cursor: 'b' }, { keys: ['c'] }];
  answerWith(({ path }) => Response.json(pages[path.includes('cursor=b') ? 1 : 0]));
  const repram = connect('a');
  expect(await repram.keys()).toEqual(['a', 'b', 'c']);
  for await (const key of repram.keys('a')) if (key === 'b') break;
  expect(asked.map(({ path }) => path)).toEqual([
    '/v1/keys?prefix=&limit=1000&current=true',
    '/v1/keys?prefix=&limit=1000&cursor=b&current=true',
    '/v1/keys?prefix=a&limit=1000&current=true',
  ]);
});
