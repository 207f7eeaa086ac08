// A node must learn whether a plain write's client may repeat it elsewhere. See `PlainValue.mayFailOver`.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { afterAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { connect, type Repram } from '../../../src/client/index.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { Writer } from '../../../src/replication/writes/writer.js';
import { requestText } from '../hostile/input.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { callOften, callsBySession, encodeCalls, keepSessionsOpen, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const node = await startTestNode();
const url = `http://127.0.0.1:${node.port}`;
afterAll(() => node.stop());

let written: () => readonly (readonly [mayFailOver: boolean | undefined, ttl: number])[];

beforeEach(() => {
  const write = vi.spyOn(Writer.prototype, 'write');
  written = () => write.mock.calls.map(([{ mayFailOver, ttlSeconds }]) => [mayFailOver, ttlSeconds]);
  return () => write.mockRestore();
});

async function marksOf(client: Repram): Promise<unknown> {
  await client.put('k', 'x');
  await client.put('k', 'x', { cache: true });
  await client.put('k', 'x', { ttl: 10, exactTtl: true });
  (await client.keep('k', 'x', { ttl: 600 })).stop();
  return written().map(([mayFailOver]) => mayFailOver);
}

describe.each([
  ['the fast lane', []],
  ['node:http', ['X-Unusual: 1']],
])('in %s', (_, fields) => {
  test.each([
    ['', false, 3600],
    ['?failover=true', true, 3600],
    ['?ttl=10m&failover=true', true, 600],
    ['?failover=true&ttl=exact:10&cache=true', true, 10],
    ['?ttl=10m&failover=false', false, 600],
    ['?no_failover=true', false, 3600],
  ])('the query "%s" gives %s', async (query, mayFailOver, ttl) => {
    const raw = await RawConnection.open(node.port);
    onTestFinished(() => raw.close());
    raw.send(requestText('PUT', `/v1/data/k${query}`, ['Content-Length: 1', ...fields], 'x'));
    expect([statusOf(await raw.answer()), written()]).toEqual([201, [[mayFailOver, ttl]]]);
  });
});

describe.each([
  ['one URL', [url], false],
  ['two URLs', [url, `http://[::ffff:127.0.0.1]:${node.port}`], true],
])('the plain writes of a client with %s', (_, urls, mayFailOver) => {
  test.each(['HTTP', 'a session'])('over %s', async (way) => {
    keepSessionsOpen();
    const client = connect(urls, { WebSocket: way === 'HTTP' ? false : WebSocket });
    onTestFinished(() => client.close());
    const atStart = await callsBySession(node.port);
    while (way !== 'HTTP' && (await callsBySession(node.port)) === atStart) await callOften(client);
    const before = await callsBySession(node.port);
    expect(await marksOf(client)).toEqual(Array(4).fill(mayFailOver));
    expect((await callsBySession(node.port)) - before).toBe(way === 'HTTP' ? 0 : 4);
  });
});

test('a client with one URL marks only the repeat of a write that got no answer', async () => {
  const paths = [];
  const server = createServer((request, response) => {
    if (paths.push(request.url) === 2) request.socket.destroy();
    else response.writeHead(201, { 'X-Original-TTL': '3600', 'X-REPRAM-Node': 'n1' }).end('OK');
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect(`http://127.0.0.1:${server.address().port}`, { WebSocket: false });
  onTestFinished(() => Promise.all([client.close(), server.close()]));
  for (const key of ['first', 'second', 'third']) await client.put(key, 'x');
  expect(paths.map((path) => path.includes('failover=true'))).toEqual([false, false, true, false]);
});

test("the node's own client has no other node", async () => {
  expect(await marksOf(node.client)).toEqual(Array(4).fill(false));
});

test("a mirror's watch doesn't mark the writes of its session", async () => {
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  ws.send(encodeCalls([[0, { operation: OPERATIONS.WATCH, key: '', body: '\n', canFailOver: true }]]));
  ws.send(encodeCalls([[1, { operation: OPERATIONS.PUT, key: 'k', body: 'x' }]]));
  while (!answers.has(1)) await once(ws, 'message');
  expect(written()).toEqual([[false, 3600]]);
});
