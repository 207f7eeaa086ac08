import { createHash, randomBytes } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { requestText } from '../hostile/input.js';
import { ask, json } from '../support/ask.js';
import { expectBaseHeaders } from '../support/base-headers.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { startTestNode } from '../support/test-node.js';

const MAX_VALUE_BYTES = 10 * 1024 * 1024;

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

const put = (key: string, body: string | Uint8Array = 'x', headers: readonly string[] = []) =>
  ask(node.port, 'PUT', `/v1/data/${key}`, { body, headers });
const get = (key: string) => ask(node.port, 'GET', `/v1/data/${key}`);

describe('a value', () => {
  test('is returned with its metadata', async () => {
    const beforeMs = Date.now();
    expect(await put('hello', 'world', ['X-TTL: 600'])).toMatchObject({ status: 201, body: Buffer.from('OK') });
    const answer = await get('hello');
    expect(answer).toMatchObject({ status: 200, body: Buffer.from('world') });
    expect(answer.headers).toMatchObject({
      'content-type': 'application/octet-stream',
      'content-length': '5',
      'x-original-ttl': '600',
    });
    expect(answer.headers['x-remaining-ttl']).toMatch(/^(600|599|598)$/);
    const created = answer.headers['x-created-at'] ?? '';
    expect(new Date(created).toISOString()).toBe(created);
    expect(Date.parse(created)).toBeGreaterThanOrEqual(beforeMs - 1000);
    expectBaseHeaders(answer.headers);
  });

  test('returns only its headers for HEAD', async () => {
    await put('headed', 'value');
    const full = await get('headed');
    const head = await ask(node.port, 'HEAD', '/v1/data/headed');
    const comparable = ({ headers }: typeof full) => ({ ...headers, date: '', 'x-remaining-ttl': '' });
    expect(head.status).toBe(200);
    expect(comparable(head)).toEqual({ ...comparable(full), 'x-value-size': '5' });
    expect(head.body).toHaveLength(0);
  });

  test('returns an empty 404 for GET and HEAD if it does not exist', async () => {
    expect(await get('never')).toMatchObject({ status: 404, body: Buffer.alloc(0) });
    expect(await ask(node.port, 'HEAD', '/v1/data/never')).toMatchObject({ status: 404 });
  });

  test('can be empty, binary or overwritten', async () => {
    await put('empty', '');
    expect(await get('empty')).toMatchObject({
      status: 200,
      body: Buffer.alloc(0),
      headers: { 'content-length': '0' },
    });
    const binary = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
    await put('binary', binary);
    expect((await get('binary')).body).toEqual(binary);
    await put('binary', 'text now');
    expect((await get('binary')).body.toString()).toBe('text now');
  });

  test('can be 10 MiB', async () => {
    const value = randomBytes(MAX_VALUE_BYTES);
    expect((await put('large', value)).status).toBe(201);
    expect(digest((await get('large')).body)).toBe(digest(value));
  });

  test('can be sent with chunked encoding', async () => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText('PUT', '/v1/data/chunked', ['Transfer-Encoding: chunked']));
    connection.send('3\r\nabc\r\n2;ext=1\r\nde\r\n0\r\nX-Trailer: y\r\n\r\n');
    expect(statusOf(await connection.answer())).toBe(201);
    connection.close();
    expect((await get('chunked')).body.toString()).toBe('abcde');
  });
});

describe('a body with a Content-Encoding', () => {
  test.each(['/v1/read', '/v1/change', '/v1/queues/q/add', '/v1/queues/q/add-many', '/v1/cluster/join', '/mcp'])(
    'gets 415 from %s',
    async (path) => {
      const answer = await ask(node.port, 'POST', path, {
        body: '{}',
        headers: ['Host: localhost', 'Content-Encoding: gzip', 'Content-Type: application/json'],
      });
      expect([answer.status, answer.headers['accept-encoding']]).toEqual([415, 'identity']);
    },
  );

  test('is stored if the encoding is identity', async () => {
    expect((await put('identity', 'x', ['Content-Encoding: identity'])).status).toBe(201);
  });
});

describe('a write with an invalid or unsupported header', () => {
  test.each([
    ['If-Match: 1', 400],
    ['If-Match: "1', 400],
    ['If-None-Match: *, "1"', 400],
    ['if-match:', 400],
    ['If-Unmodified-Since: Thu, 01 Jan 2026 00:00:00 GMT', 501],
    ['Content-Range: bytes 3-5/6', 400],
    ['Content-Encoding: gzip', 415],
    ['Content-Encoding: identity, br', 415],
  ])('is rejected and stores nothing: %s → %i', async (header, status) => {
    await put('conditional', 'before');
    const answer = await put('conditional', 'after', [header]);
    const [name] = header.split(':');
    expect([answer.status, answer.body.toString()]).toEqual([
      status,
      expect.stringMatching(new RegExp(`^(Invalid ${name}|${name} is not supported)`, 'i')),
    ]);
    expect((await get('conditional')).body.toString()).toBe('before');
  });
});

describe('a client that half-closes after its request', () => {
  test('receives the whole response, even for the largest value', async () => {
    await ask(node.port, 'PUT', '/v1/data/long', { body: Buffer.alloc(MAX_VALUE_BYTES, 'x') });
    const connection = await RawConnection.open(node.port);
    connection.socket.end(requestText('GET', '/v1/data/long'));
    const answer = await connection.answer();
    expect(typeof answer === 'string' ? answer : answer.body.byteLength).toBe(MAX_VALUE_BYTES);
    expect(await connection.ended()).toBe(true);
  });
});

describe('a value that is too large', () => {
  test('is rejected while the client is still sending, and the connection stays usable', async () => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText('PUT', '/v1/data/huge', [`Content-Length: ${MAX_VALUE_BYTES + 1}`]));
    const half = Buffer.alloc(MAX_VALUE_BYTES / 2);
    connection.send(half);
    expect(statusOf(await connection.answer())).toBe(413);
    connection.send(half);
    connection.send('x');
    connection.send(requestText('GET', '/v1/health'));
    expect(statusOf(await connection.answer())).toBe(200);
    connection.close();
    expect((await get('huge')).status).toBe(404);
  });

  test('is rejected at the first byte over the limit if it is chunked', async () => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText('PUT', '/v1/data/huge', ['Transfer-Encoding: chunked']));
    connection.send(`${MAX_VALUE_BYTES.toString(16)}\r\n`);
    connection.send(Buffer.alloc(MAX_VALUE_BYTES));
    connection.send('\r\n1\r\nx\r\n');
    const answer = await connection.answer();
    expect(statusOf(answer)).toBe(413);
    connection.close();
    expect((await get('huge')).status).toBe(404);
  });

  test.each([
    ['/v1/data/huge', 413],
    ['/v1/data/', 400],
    ['/v1/status', 405],
    ['/nowhere', 404],
  ])(
    'is read to the end if sent to %s with Connection: close, so a proxy that is still sending sees the %i',
    async (target, status) => {
      const connection = await RawConnection.open(node.port);
      connection.send(requestText('PUT', target, ['Connection: close', `Content-Length: ${MAX_VALUE_BYTES + 1}`]));
      expect(statusOf(await connection.answer())).toBe(status);
      const failure = await new Promise((resolve) =>
        connection.socket.write(Buffer.alloc(MAX_VALUE_BYTES + 1), resolve),
      );
      expect(failure ?? undefined).toBeUndefined();
      expect(await connection.ended()).toBe(true);
    },
  );

  test('has its connection closed if the client keeps sending', async () => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText('PUT', '/v1/data/huge', ['Content-Length: 1000000000000']));
    expect(statusOf(await connection.answer())).toBe(413);
    for (let sent = 0; sent < 40; sent++) connection.send(Buffer.alloc(1024 * 1024));
    expect(await connection.ended()).toBe(true);
  });

  test('gets no 100 Continue, and the connection closes after the response', async () => {
    const connection = await RawConnection.open(node.port);
    const length = `Content-Length: ${MAX_VALUE_BYTES + 1}`;
    connection.send(requestText('PUT', '/v1/data/huge', ['Expect: 100-continue', length]));
    expect(await connection.answer()).toMatchObject({ status: 413, headers: { connection: 'close' } });
    expect(await connection.ended()).toBe(true);
  });
});

describe('100 Continue', () => {
  test('is sent for an acceptable body, and the connection stays open', async () => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText('PUT', '/v1/data/asked', ['Expect: 100-continue', 'Content-Length: 3']));
    expect(statusOf(await connection.answer())).toBe(100);
    connection.send('yes');
    expect(statusOf(await connection.answer())).toBe(201);
    connection.send(requestText('GET', '/v1/data/asked'));
    expect(await connection.answer()).toMatchObject({ status: 200, body: Buffer.from('yes') });
    connection.close();
  });

  test.each([
    ['PUT', '/v1/data/%zz', 400],
    ['PATCH', '/v1/data/k', 405],
    ['PUT', '/v1/health', 405],
    ['POST', '/nowhere', 404],
  ])('is not sent for %s %s → %i', async (method, target, status) => {
    const connection = await RawConnection.open(node.port);
    connection.send(requestText(method, target, ['Expect: 100-continue', 'Content-Length: 3']));
    expect(statusOf(await connection.answer())).toBe(status);
    connection.close();
  });
});

describe('TTL', () => {
  const MIN = '300';
  const MAX = '34560000';
  const DEFAULT = '3600';

  test.each([
    ['the default if none is given', '', [], DEFAULT],
    ['?ttl=', '?ttl=600', [], '600'],
    ['X-TTL', '', ['X-TTL: 700'], '700'],
    ['?ttl= over X-TTL', '?ttl=600', ['X-TTL: 700'], '600'],
    ['X-TTL if ?ttl= is empty', '?ttl=', ['X-TTL: 700'], '700'],
    ['the default if X-TTL is empty', '', ['X-TTL: '], DEFAULT],
    ['the same ?ttl= twice', '?ttl=600&ttl=600', [], '600'],
    ['?ttl= among other parameters', '?a=b&ttl=600&c', [], '600'],
    ['a valid ?ttl= despite an invalid X-TTL', '?ttl=600', ['X-TTL: soon'], '600'],
    ['seconds', '?ttl=600s', [], '600'],
    ['minutes', '', ['X-TTL: 10m'], '600'],
    ['hours', '?ttl=1.5h', [], '5400'],
    ['a value with whitespace', '?ttl=%20600', [], '600'],
    ['a value with leading zeros', '?ttl=000600', [], '600'],
    ['the minimum for a value below it', '?ttl=1', [], MIN],
    ['exactly the minimum', '?ttl=300', [], '300'],
    ['exactly the maximum', '?ttl=34560000', [], '34560000'],
    ['the maximum for a value above it', '?ttl=34560001', [], MAX],
    ['the maximum for a value above 2^53', '?ttl=99999999999999999999', [], MAX],
    ['the maximum for 400 digits', `?ttl=${'9'.repeat(400)}`, [], MAX],
  ] as const)('uses %s', async (_, query, headers, expected) => {
    expect((await put(`ttl${query}`, 'x', headers)).status).toBe(201);
    expect((await get('ttl')).headers['x-original-ttl']).toBe(expected);
  });

  test.each([
    ['zero', '?ttl=0', []],
    ['zero, even with a valid X-TTL', '?ttl=0', ['X-TTL: 700']],
    ['negative', '?ttl=-600', []],
    ['an unknown unit', '?ttl=1w', []],
    ['an exponent', '?ttl=6e2', []],
    ['hexadecimal', '?ttl=0x258', []],
    ['text', '?ttl=soon', []],
    ['a unit without a number', '?ttl=m', []],
    ['text in X-TTL', '', ['X-TTL: soon']],
    ['two different ?ttl= values', '?ttl=600&ttl=700', []],
    ['two different X-TTL headers', '', ['X-TTL: 600', 'X-TTL: 700']],
    ['a sign', '?ttl=%2B600', []],
    ['invalid percent-encoding', '?ttl=%zz', []],
    ['non-ASCII digits', '?ttl=%D9%A6%D9%A0%D9%A0', []],
  ] as const)('rejects %s, names the parameter and writes nothing', async (_, query, headers) => {
    const { status, body } = await put(`no-ttl${query}`, 'x', headers);
    expect([status, body.toString()]).toEqual([
      400,
      expect.stringMatching(
        /^Invalid (ttl|X-TTL) ".+": expected a positive duration, such as 300, 300s, 5m, 1h or 7d$/,
      ),
    ]);
    expect((await get('no-ttl')).status).toBe(404);
  });
});

describe('keys', () => {
  test.each([
    ['a slash', 'a/b/c', 'a/b/c'],
    ['only dots', '..', '..'],
    ['dots and slashes', '../../etc/passwd', '../../etc/passwd'],
    ['a double slash', 'a//b', 'a//b'],
    ['an encoded slash, which equals a plain one', 'a%2Fb%2Fc', 'a/b/c'],
    ['NUL', 'nul%00nul', 'nul\0nul'],
    ['a plus, which is not decoded as a space', 'a+b', 'a+b'],
    ['a space', 'a%20b', 'a b'],
    ['emoji', '%F0%9F%94%A5', '🔥'],
    ['an encoded question mark', 'what%3F', 'what?'],
    ['the name of an inherited object property', '__proto__', '__proto__'],
    ['1024 bytes', 'k'.repeat(1024), 'k'.repeat(1024)],
    ['1024 bytes of emoji', '%F0%9F%94%A5'.repeat(256), '🔥'.repeat(256)],
  ])('can contain %s', async (name, encoded, key) => {
    expect((await put(encoded, name)).status).toBe(201);
    expect((await get(encoded)).body.toString()).toBe(name);
    const listed = json(await ask(node.port, 'GET', `/v1/keys?prefix=${encodeURIComponent(key)}`));
    expect(listed['keys']).toContain(key);
  });
});

describe('listing', () => {
  const keys = ['list/a', 'list/b', 'list/b/c', 'list/é', 'list/\u{ff5e}', 'list/🔥'];
  const page = async (query: string) => json(await ask(node.port, 'GET', `/v1/keys?${query}`));

  beforeAll(async () => {
    for (const key of [...keys].reverse()) await put(encodeURIComponent(key));
  });

  test('is sorted by bytes', async () => {
    expect(await page('prefix=list/')).toEqual({ keys });
  });

  test('is paginated without gaps', async () => {
    const seen: unknown[] = [];
    let cursor = '';
    for (let pages = 0; pages < keys.length; pages++) {
      const { keys: found, next_cursor } = await page(`prefix=list/&limit=2&cursor=${encodeURIComponent(cursor)}`);
      seen.push(...(found as unknown[]));
      if (next_cursor === undefined) break;
      cursor = next_cursor as string;
    }
    expect(seen).toEqual(keys);
  });

  test('is complete even if it is long', async () => {
    const long = Array.from({ length: 200 }, (_, i) => `long/${String(i).padStart(1000, '0')}`);
    for (const key of long) await put(encodeURIComponent(key));
    const list = async (query: string) => (await fetch(`${node.url}/v1/keys?${query}`)).json();
    expect(await list('prefix=long/')).toEqual({ keys: long });
    expect(await list('prefix=long/&limit=199')).toEqual({ keys: long.slice(0, 199), next_cursor: long[198] });
    const head = await ask(node.port, 'HEAD', '/v1/keys?prefix=long/');
    expect(head).toMatchObject({ status: 200, headers: { 'content-type': 'application/json' } });
  });

  test.each(['', '99999999999999999999'])('is complete with limit=%s', async (limit) => {
    expect(await page(`prefix=list/&limit=${limit}`)).toEqual({ keys });
  });

  test.each(['0', '-1', '1.5', 'abc', '1e1', '%', '1&limit=2'])('is rejected with limit=%s', async (limit) => {
    const answer = await fetch(`${node.url}/v1/keys?prefix=list/&limit=${limit}`);
    expect([answer.status, await answer.text()]).toEqual([
      400,
      expect.stringMatching(/^Invalid limit ".*positive integer/),
    ]);
  });

  test('continues after a cursor that is not a key, and starts at the prefix if the cursor precedes it', async () => {
    expect(await page('prefix=list/&cursor=list/b!')).toEqual({ keys: keys.slice(2) });
    expect(await page('prefix=list/&cursor=a')).toEqual({ keys });
    expect(await page('prefix=list/&cursor=zzz')).toEqual({ keys: [] });
    expect(await page('prefix=nothing/here')).toEqual({ keys: [] });
  });
});

function digest(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}
