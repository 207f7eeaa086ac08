import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { DataRoutes } from '../../../src/api/data/data-routes.js';
import { BadUsage, connect } from '../../../src/client/index.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { ask } from '../support/ask.js';
import {
  callsBySession,
  connectBySession,
  encodeCalls,
  keepSessionsOpen,
  openSession,
} from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterAll(() => node.stop());

/** Returns the key's text and its expiry in Unix milliseconds. */
async function stored(key: string) {
  const entry = await node.client.getEntry(key, { quorum: true });
  return entry && { text: entry.text(), expiresMs: entry.createdAt.getTime() + 1000 * entry.ttl };
}

/** Creates a key, and returns what `stored` should find after a write of `new` that keeps the expiry. */
async function create(key: string) {
  await node.client.create(key, 'old', { ttl: 500 });
  return { text: 'new', expiresMs: expect.closeTo((await stored(key))?.expiresMs ?? 0, -1) };
}

const put = (target: string, ...headers: string[]) =>
  ask(node.port, 'PUT', `/v1/data/${target}`, { headers, body: 'new' });

test.each([
  ['query-fast', '?ttl=keep', [], 0],
  ['header-fast', '', ['X-TTL: keep'], 0],
  ['query-routed', '?ttl=keep', ['X-Unusual: 1'], 1],
  ['header-routed', '', ['X-TTL: keep', 'X-Unusual: 1'], 1],
])('a PUT with If-Match keeps the expiry: %s', async (key, query, headers, routed) => {
  const expected = await create(key);
  const handle = vi.spyOn(DataRoutes.prototype, 'handle');
  onTestFinished(() => handle.mockRestore());
  expect((await put(key + query, 'If-Match: *', ...headers)).status).toBe(200);
  expect(handle).toHaveBeenCalledTimes(routed);
  expect(await stored(key)).toEqual(expected);
});

test('ttl=keep writes nothing without If-Match, or if the key has no value', async () => {
  for (const answer of [
    await put('none?ttl=keep'),
    await put('none', 'X-TTL: keep'),
    await put('none?ttl=keep', 'If-None-Match: *'),
  ]) {
    expect([answer.status, answer.body.toString()]).toEqual([400, expect.stringContaining('add If-Match')]);
  }
  expect((await put('none?ttl=keep', 'If-Match: *')).status).toBe(412);
  expect((await put('none?ttl=kept', 'If-Match: *')).body.toString()).toContain(', or keep');
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  ws.send(encodeCalls([[1, { operation: OPERATIONS.CHANGE_KEEPING_EXPIRY, key: 'none', body: '-\nnew' }]]));
  await expect.poll(() => answers.get(1)?.status).toBe(400);
  expect(await stored('none')).toBeUndefined();
});

test('replace keeps the expiry over HTTP and over a session, without a warning', async () => {
  const onWarning = vi.fn();
  const options = { etag: '*', ttl: 'keep' };
  const byHttp = await create('http');
  const bySession = await create('session');
  const written = await connect(node.url, { WebSocket: false, onWarning }).replace('http', 'new', options);
  expect(written).not.toHaveProperty('adjusted');
  expect(written?.expiresIn).toBeLessThan(500);
  keepSessionsOpen();
  const repram = await connectBySession(node.port, { onWarning });
  const before = await callsBySession(node.port);
  await repram.replace('session', 'new', options);
  expect(await callsBySession(node.port)).toBeGreaterThan(before);
  expect([await stored('http'), await stored('session')]).toEqual([byHttp, bySession]);
  expect(onWarning).not.toHaveBeenCalled();
});

test("the client's other writes reject 'keep'", async () => {
  const repram = node.client;
  const options = { ttl: 'keep' };
  const calls = [repram.put('k', 1, options), repram.create('k', 1, options), repram.keep('k', 1, options)];
  for (const result of await Promise.allSettled([...calls, repram.claim('k', options)])) {
    expect(result).toMatchObject({ reason: expect.any(BadUsage) });
    expect(result).toMatchObject({ reason: { message: expect.stringContaining('replace and update') } });
  }
});

test('repram_store keeps the expiry with keep_expiry', async () => {
  const expected = await create('note');
  const args = { key: 'note', data: 'new', only_if_version: '*', keep_expiry: true, ttl_seconds: 3600 };
  const result = await callTool('repram_store', args, { notes: node.client, signal: new AbortController().signal });
  expect(result).toMatchObject({ stored: true, remaining_ttl_seconds: expect.closeTo(480, -2) });
  expect(result).not.toHaveProperty('ttl_warning');
  expect(await stored('note')).toEqual(expected);
});
