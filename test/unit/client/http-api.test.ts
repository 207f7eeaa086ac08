import { expect, test } from 'vitest';
import { dataIn, eventsIn, parseNodeUrl, retryAfterMs } from '../../../src/contract/http-api.js';

test.each([
  ['localhost', 'http://localhost:8080', ''],
  ['localhost:80', 'http://localhost', ''],
  ['h:', 'http://h:8080', ''],
  ['HOST:8081', 'http://host:8081', ''],
  ['::1', 'http://[::1]:8080', ''],
  ['[::1]', 'http://[::1]:8080', ''],
  ['[2001:db8::1]:9', 'http://[2001:db8::1]:9', ''],
  ['h/prefix/', 'http://h:8080', '/prefix'],
  ['http://h', 'http://h', ''],
  ['https://h:444/a/b//', 'https://h:444', '/a/b'],
  [' h:1 ', 'http://h:1', ''],
  ['http://h:1/v1/data', 'http://h:1', ''],
  ['h:1/v1/data/a/v1/data/b', 'http://h:1', ''],
  ['http://h/a/v1/keys/', 'http://h', '/a'],
  ['http://h/v1/database', 'http://h', '/v1/database'],
])('parses %j as a node URL', (text, origin, prefix) => {
  expect(parseNodeUrl(text)).toEqual({ origin, prefix });
});

test.each([
  ...['', ' ', ':80', 'h:x', 'h:70000', '[::1', '::1:80:', 'http://', 'ftp://h', 'file:///etc', 'u:p@h', 'http://u@h'],
  ...['h?x', 'h#x', 'a b'],
])('rejects %j as a node URL', (text) => {
  expect(parseNodeUrl(text)).toBeUndefined();
});

test.each([
  [429, '3', 3000],
  [429, null, 1000],
  [503, '0', 0],
  [503, 'Mon, 21 Dec 2026 00:00:00 GMT', Number.POSITIVE_INFINITY],
])('derives the retry delay from status %i and Retry-After %j', (status, header, ms) => {
  expect(retryAfterMs(status, header)).toBe(ms);
});

async function read(chunks: readonly (string | Uint8Array)[]): Promise<(string | undefined)[]> {
  const found: (string | undefined)[] = [];
  const body = (async function* () {
    for (const chunk of chunks) yield Buffer.from(chunk);
  })();
  for await (const event of eventsIn(body)) found.push(dataIn(event));
  return found;
}

test('parses events across any chunk boundaries, and drops an unfinished event', async () => {
  const text = ': heartbeat\n\nid: 7\nevent: joined\ndata: ü\n\ndata:b\n\ndata: half\n';
  for (const chunks of [[text], [...Buffer.from(text)].map((byte) => Uint8Array.of(byte))]) {
    expect(await read(chunks)).toEqual([undefined, 'ü', 'b']);
  }
});

test('rejects an oversized event instead of buffering it', async () => {
  const many = Array.from({ length: 20 }, () => 'x'.repeat(1024 * 1024));
  await expect(read(many)).rejects.toThrow('longer than 16777216 characters');
});
