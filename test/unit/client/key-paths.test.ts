import { describe, expect, test } from 'vitest';
import { dataPath } from '../../../src/api/client/exchange.js';
import { KeyPaths } from '../../../src/client/key-paths.js';
import { originalTag } from '../../../src/contract/http-api.js';

const reply = (status: number, text = '', headers = ['x-repram-node']) => ({
  status,
  body: Buffer.from(text),
  headers,
});
type Scripted = ReturnType<typeof reply>;

const INVALID = reply(400, 'Invalid key', ['x-repram-node', 'x-repram-error']);
const MISSING = reply(404);
const WRITTEN = reply(201, 'OK');
const OF_PROXY = reply(404, '<html>', []);

/** Sends one call, answers its requests with `replies` in order, and returns their paths and the result. */
async function send(key: string, replies: readonly Scripted[], paths = new KeyPaths(), url = 'http://a') {
  const sent: string[] = [];
  const answer = async (path: string) => replies[sent.push(path) - 1] as Scripted;
  const result = await paths.send<Scripted>(url, `${dataPath(key)}?ttl=9`, {
    send: answer,
    get: (path) => answer(`probe ${path}`),
    hasHeader: ({ headers }, name) => headers.includes(name.toLowerCase()),
  });
  return { sent, result };
}

test.each([
  ['inbox/1', 'inbox/1'],
  ['a b/ü+&=', 'a%20b/%C3%BC%2B%26%3D'],
  ['.a/..b/...', '.a/..b/...'],
])('the key %j goes in the path', async (key, path) => {
  expect(await send(key, [MISSING])).toEqual({ sent: [`/v1/data/${path}?ttl=9`], result: MISSING });
});

test.each(['a//b', '/a', 'a/', 'a/./b', '../a', 'a/..', 'a%2Fb', 'a?b', 'a#b', 'a;b', 'a\\b', 'a\0', 'a\n', '\x7f'])(
  'the key %j goes in the query, and a missing key costs one request',
  async (key) => {
    const missing = reply(404, '', ['x-repram-node', 'x-repram-key']);
    const sent = [`/v1/data/?key=${encodeURIComponent(key)}&ttl=9`];
    expect(await send(key, [missing])).toEqual({ sent, result: missing });
  },
);

describe('if the node does not know the query form', () => {
  test.each([
    ['a node that rejects the query', INVALID],
    ['an upstream TypeScript node', reply(404, 'Not Found')],
    ['a Go node', reply(404, '404 page not found', [])],
  ])('%s gets the key in the path after a probe', async (_name, rejection) => {
    expect(await send('100%', [rejection, MISSING, WRITTEN])).toEqual({
      sent: ['/v1/data/?key=100%25&ttl=9', 'probe /v1/data/%25', '/v1/data/100%25?ttl=9'],
      result: WRITTEN,
    });
  });

  test('a passed probe counts only for that node and that kind of key', async () => {
    const paths = new KeyPaths();
    await send('100%', [INVALID, MISSING, WRITTEN], paths);
    expect((await send('a/b?', [WRITTEN], paths)).sent).toEqual(['/v1/data/a/b%3F?ttl=9']);
    expect((await send('100%', [INVALID, INVALID], paths, 'http://b')).result).toBe('rewritten');
    const { sent } = await send('..', [INVALID, MISSING, WRITTEN], paths);
    expect(sent.slice(1)).toEqual(['probe /v1/data/.%2F', '/v1/data/%2E%2E?ttl=9']);
  });

  test.each([
    ['arrives as an invalid key', INVALID],
    ['arrives as an unknown path', reply(404, 'Not Found')],
    ['is rejected by a proxy', OF_PROXY],
    ['gets a login page', reply(200, '<html>', [])],
  ])('the key is not sent if the probe %s', async (_name, probe) => {
    expect(await send('a//b', [INVALID, probe])).toMatchObject({ sent: { length: 2 }, result: 'rewritten' });
  });

  test("an upstream node's refusal of slashes is not blamed on a proxy", async () => {
    const refusal = reply(400, 'a key must not contain "/"');
    expect((await send('a//b', [refusal, refusal])).result).toBe(refusal);
    expect((await send('..', [refusal, refusal])).result).toBe('dots');
  });

  test('a rate limit or a wrong URL is reported as such', async () => {
    expect((await send('a//b', [INVALID, reply(429)])).result?.status).toBe(429);
    expect((await send('a//b', [OF_PROXY, OF_PROXY])).result).toBe(OF_PROXY);
  });
});

test('an ETag that a compressing proxy altered is restored', () => {
  for (const tag of ['"1a-2b"', 'W/"1a-2b"', '"1a-2b-gzip"', 'W/"1a-2b-zstd"'])
    expect(originalTag(tag)).toBe('"1a-2b"');
  for (const tag of ['"1a-br"', 'W/"other"', '']) expect(originalTag(tag)).toBe(tag);
});
