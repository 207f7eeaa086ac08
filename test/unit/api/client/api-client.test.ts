import { describe, expect, test } from 'vitest';
import { ApiClient } from '../../../../src/api/client/api-client.js';
import type { ApiClientOptions } from '../../../../src/api/client/calls.js';
import type { RepramError } from '../../../../src/basics/error.js';
import type { HttpAnswer, HttpCall } from '../../../../src/network/requests/http-call.js';

/** The header by which a client recognizes a node. */
const NAMED = { 'x-repram-node': '1.0.0' };
const adminToken = 'a-token-of-the-tests';

/** Returns a client whose requests are answered by `answer`, and records its calls and pauses. */
function bench(answer: (call: HttpCall) => Partial<HttpAnswer>, options: Partial<ApiClientOptions> = {}) {
  const calls: HttpCall[] = [];
  const pauses: number[] = [];
  const request = async (call: HttpCall): Promise<HttpAnswer> => {
    calls.push(call);
    const { headers, ...rest } = answer(call);
    return { status: 201, body: new Uint8Array(), ...rest, headers: { ...NAMED, ...headers } };
  };
  const pause = async (ms: number) => void pauses.push(ms);
  const client = new ApiClient({ request, pause }, { url: 'http://a:1', timeoutMs: 5000, ...options });
  return { client, calls, pauses };
}

test('sends a TTL in seconds, which upstream nodes also understand', async () => {
  const { client, calls } = bench(() => ({}));
  for (const options of [{}, { ttlSeconds: 600 }, { ttl: '5m' }, { ttl: '1h' }, { ttl: '9'.repeat(400) }]) {
    await client.put('k', new Uint8Array(), options);
  }
  expect(calls.map(({ path }) => path.replace('/v1/data/k', ''))).toEqual([
    ...['', '?ttl=600', '?ttl=300', '?ttl=3600', '?ttl=2147483647'],
  ]);
});

test('rejects an invalid TTL or id without sending a request', async () => {
  const { client, calls } = bench(() => ({}));
  const lifetimes = [{ ttl: 'soon' }, { ttl: '' }, { ttlSeconds: 0 }, { ttlSeconds: -1 }, { ttlSeconds: Number.NaN }];
  const mistakes = [
    ...lifetimes.map((options) => client.put('k', new Uint8Array(), options)),
    ...['', 'a\nb', '\ud800', 'x'.repeat(257)].flatMap((id) => [
      client.node(id),
      client.operation(id),
      client.removeNode(id),
    ]),
  ];
  for (const call of mistakes) await expect(call).rejects.toMatchObject({ code: 'BAD_USAGE' });
  expect(calls).toEqual([]);
});

/** Each row has the responses (status/`Retry-After`), the timeout, the expected pauses and the outcome. */
test.each([
  ['retries after Retry-After', '429/2 429/ 429/0 201/', 10_000, [2000, 1000, 1000], 'stored'],
  ['gives up if the wait would exceed the timeout', '429/1 429/5', 6000, [1000], 429],
  ['does not retry other errors', '503/1', 10_000, [], 503],
] as const)('a rate-limited client %s', async (_, answers, timeoutMs, expected, outcome) => {
  const left = answers.split(' ').map((answer) => answer.split('/'));
  const { client, calls, pauses } = bench(
    () => {
      const [status, retryAfter] = left.shift() ?? [];
      return { status: Number(status), headers: { 'retry-after': retryAfter } };
    },
    { timeoutMs },
  );
  const done = client.put('k', new Uint8Array()).catch((error: RepramError) => error.meta['status']);
  expect([await done, pauses]).toEqual([outcome, expected]);
  expect(calls.at(-1)?.timeoutMs).toBe(timeoutMs - pauses.reduce((sum, ms) => sum + ms, 0));
});

test('retries a rate-limited event stream', async () => {
  const statuses = [429, 200];
  const openStream = async () => ({
    status: statuses.shift() ?? 500,
    headers: NAMED,
    body: (async function* () {
      yield Buffer.from('data: {"id":1,"at":"","kind":"hello","node_id":"n","members":[]}\n\n');
    })(),
  });
  const request = () => Promise.reject(new Error('unexpected request'));
  const client = new ApiClient({ request, openStream, pause: async () => undefined }, { url: 'a', timeoutMs: 5000 });
  const kinds: string[] = [];
  for await (const { kind } of client.events()) kinds.push(kind);
  expect(kinds).toEqual(['hello']);
});

test('sends the admin token only with cluster requests', async () => {
  const { client, calls } = bench(() => ({ status: 404 }), { adminToken: `${adminToken}\n` });
  expect([await client.node('b'), await client.operation('t'), await client.get('k')]).toEqual(
    Array(3).fill(undefined),
  );
  const headers = { authorization: `Bearer ${adminToken}` };
  expect(calls).toMatchObject([{ path: '/v1/cluster/nodes/b', headers }, { path: '/v1/cluster/tasks/t', headers }, {}]);
  expect(calls[2]).not.toHaveProperty('headers');
});

test.each(['short', 'a token of the tests', `${adminToken}\nx: y`])(
  'rejects the admin token %j without revealing it',
  (token) => {
    const create = () => bench(() => ({}), { adminToken: token });
    expect(create).toThrow('invalid admin token: expected 16 to 1024 letters');
    expect(create).not.toThrow(token);
  },
);

test('does not mistake a foreign response for a successful removal', async () => {
  const { client } = bench(() => ({ status: 200, body: Buffer.from('{"status":"ok"}') }));
  await expect(client.removeNode('b')).rejects.toThrow('is not a REPRAM node: unexpected response');
});

describe('a redirected client', () => {
  /** `places` maps each origin to the location it redirects to. */
  const sentOn = (places: Readonly<Record<string, string | undefined>>, options: Partial<ApiClientOptions> = {}) =>
    bench(({ origin }) => (origin in places ? { status: 307, headers: { location: places[origin] } } : {}), options);

  test('repeats the request, with its body, within the remaining timeout', async () => {
    const { client, calls } = sentOn({ 'http://a:1': 'http://b:2/v1/data/?key=%2E%2E&ttl=600' });
    expect(await client.put('..', Buffer.from('x'), { ttl: '10m' })).toBe('stored');
    const call = { method: 'PUT', path: '/v1/data/?key=%2E%2E&ttl=600', body: Buffer.from('x') };
    expect(calls).toMatchObject([
      { ...call, origin: 'http://a:1' },
      { ...call, origin: 'http://b:2' },
    ]);
    expect(calls[1]?.timeoutMs).toBeLessThanOrEqual(5000);
    expect(Number.isInteger(calls[1]?.timeoutMs)).toBe(true);
  });

  test('gives up on a redirect loop', async () => {
    const { client, calls } = sentOn({ 'http://a:1': 'http://b:2/v1/data/k', 'http://b:2': 'http://a:1/v1/data/k' });
    await expect(client.put('k', Buffer.from('x'))).rejects.toMatchObject({ meta: { status: 307 } });
    expect(calls).toHaveLength(4);
  });

  test.each([
    ...[undefined, '', '/v1/data/k', 'ftp://b:2/v1/data/k', 'http://user:secret@b:2/v1/data/k', 'http://b:99999/'],
  ])('does not follow a redirect to %j', async (location) => {
    const { client, calls } = sentOn({ 'http://a:1': location });
    await expect(client.get('k')).rejects.toMatchObject({ meta: { status: 307 } });
    expect(calls).toHaveLength(1);
  });

  test('never downgrades from HTTPS, and never sends the admin token to another node', async () => {
    const encrypted = sentOn({ 'https://a': 'http://b:2/v1/data/k' }, { url: 'https://a' });
    const order = sentOn({ 'http://a:1': 'http://b:2/v1/cluster/nodes/n' }, { adminToken });
    for (const call of [encrypted.client.get('k'), order.client.removeNode('n')]) {
      await expect(call).rejects.toMatchObject({ meta: { status: 307 } });
    }
    expect([encrypted.calls.length, order.calls.length]).toEqual([1, 1]);
  });

  test('names the node that it could not reach', async () => {
    const { client } = bench(({ origin }) => {
      if (origin === 'http://b:2') throw Object.assign(new Error('x'), { code: 'ECONNREFUSED' });
      return { status: 307, headers: { location: 'http://b:2/v1/data/k' } };
    });
    await expect(client.get('k')).rejects.toThrow(
      'cannot reach http://b:2 (redirected from http://a:1): connection refused',
    );
  });
});
