import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
let former = '';
let current = '';
beforeAll(async () => {
  node = await startTestNode();
  former = (await node.client.put('k', 'one')).version;
  current = (await node.client.put('k', 'two')).version;
});
afterAll(() => node.stop());

test.each([
  ['GET', ''],
  ['HEAD', ''],
  ['GET', '?wait=1'],
])('%s %s evaluates If-Match', async (method, query) => {
  const read = (tags: string) => fetch(`${node.url}/v1/data/k${query}`, { method, headers: { 'if-match': tags } });
  for (const tags of [current, `${former}, ${current}`, '*']) expect((await read(tags)).status, tags).toBe(200);
  for (const answer of [await read(former), await read(`W/${current}`)])
    expect([answer.status, answer.headers.get('etag')]).toEqual([412, current]);
  expect((await read('unquoted')).status).toBe(400);
});

test('a failed If-Match wins over a 304, and a missing key stays 404', async () => {
  const headers = { 'if-match': former, 'if-none-match': current };
  expect((await fetch(`${node.url}/v1/data/k`, { headers })).status).toBe(412);
  expect((await fetch(`${node.url}/v1/data/missing`, { headers })).status).toBe(404);
});
