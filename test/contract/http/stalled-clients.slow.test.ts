import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { MAX_MESSAGE_BYTES, MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { AnswerWriter, MAX_UNREAD_MS, UnreadAnswers } from '../../../src/network/http/answers.js';
import { LARGE_BODIES_SHARE } from '../../../src/network/http/bodies.js';
import { HttpServer } from '../../../src/network/http/http-server.js';
import type { RunningNode } from '../../../src/node/node.js';
import { FULL_BUDGETS } from '../../../src/ports/budgets.js';
import { listening } from '../../support/listening.js';
import { ReadableMetrics } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { requestBytes, requestText } from '../hostile/input.js';
import { ask, metric } from '../support/ask.js';
import { watchEscapes } from '../support/escapes.js';
import { exchange, type RawAnswer, RawConnection, statusOf } from '../support/raw-connection.js';
import { startTestNode } from '../support/test-node.js';

const MAX_LARGE_BODIES_BYTES = FULL_BUDGETS.bodies * LARGE_BODIES_SHARE;

/** Returns a distinct loopback address for each number. Nothing listens there. */
const address = (i: number): string => `127.${1 + (i >> 16)}.${(i >> 8) & 255}.${i & 255}`;

let node: RunningNode;
const escaped = watchEscapes();

/** Stops the node with the test. Otherwise it would keep probing the members that a flood made up. */
async function startNode(): Promise<void> {
  node = await startTestNode({ pingIntervalMs: 100, pingTimeoutMs: 50 });
  onTestFinished(() => node.stop());
}

async function expectServing(): Promise<void> {
  expect(statusOf(await exchange(node.port, requestText('GET', '/v1/health')))).toBe(200);
  const written = await exchange(node.port, requestBytes('PUT', '/v1/data/flooded', 'x'));
  expect([201, 202]).toContain(statusOf(written));
  expect(escaped).toEqual([]);
}

/** Posts the bodies over a few connections, sequentially on each. Returns how often each status occurred. */
async function flood(target: string, bodies: readonly string[]): Promise<Map<string, number>> {
  const statuses = new Map<string, number>();
  const queue = bodies.values();
  const worker = async (): Promise<void> => {
    const connection = await RawConnection.open(node.port);
    for (const body of queue) {
      connection.send(requestBytes('POST', target, body));
      const status = String(statusOf(await connection.answer()));
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
    }
    connection.close();
  };
  await Promise.all(Array.from({ length: 8 }, worker));
  return statuses;
}

test('500 half-sent requests block no other client, and are freed when they disconnect', async () => {
  await startNode();
  const halves = [
    'GET /v1/health HTTP/1.1\r\nHos',
    requestText('PUT', '/v1/data/half', ['Content-Length: 99'], 'half'),
  ];
  const connections = await Promise.all(Array.from({ length: 500 }, () => RawConnection.open(node.port)));
  for (const [i, connection] of connections.entries()) connection.send(halves[i % 2] ?? '');
  await expect.poll(() => metric(node.port, 'repram_bodies_held_bytes')).toBe(250 * 'half'.length);
  await expectServing();
  for (const connection of connections) connection.reset();
  await expect.poll(() => metric(node.port, 'repram_connections_open')).toBeLessThanOrEqual(1);
  expect(await metric(node.port, 'repram_bodies_held_bytes')).toBe(0);
});

test('the node keeps serving after 200 distinct joiners and gossip about 800 more nodes', async () => {
  await startNode();
  // Each joiner is announced to all earlier ones, so the cost grows with the square of this number.
  const joiners = Array.from({ length: 200 }, (_, i) =>
    JSON.stringify({ node_id: `joiner-${i}`, address: address(i), http_port: 1 }),
  );
  expect([...(await flood('/v1/bootstrap', joiners))]).toEqual([['200', 200]]);
  const hearsay = Array.from({ length: 800 }, (_, i) => {
    const info = { id: `heard-of-${i}`, address: address(200 + i), http_port: 1 };
    return JSON.stringify({ type: 'SYNC', from: 'gossip', timestamp: 1, node_info: info });
  });
  expect([...(await flood('/v1/gossip/message', hearsay))]).toEqual([['200', 800]]);
  await expectServing();
});

const from = (address: string) => `X-Forwarded-For: ${address}`;
const PING = JSON.stringify({ type: 'PING', from: 'peer', timestamp: 1 });
const HALF_MIB = Buffer.alloc(512 * 1024);

/** Starts uploads that each stall after half a MiB. */
async function stall(port: number, count: number, head: string): Promise<void> {
  for (let i = 0; i < count; i++) {
    const connection = await RawConnection.open(port);
    onTestFinished(() => connection.close());
    connection.send(head);
    connection.send(HALF_MIB);
  }
}

test.each([
  ['gossip messages with a forged signature', 'POST', '/v1/gossip/message', MAX_MESSAGE_BYTES],
  ['client uploads', 'PUT', '/v1/data/large', MAX_VALUE_BYTES],
])('300 stalled %s block neither small gossip nor small writes', async (_, method, target, size) => {
  const node = await startTestNode({ trustProxy: true });
  onTestFinished(() => node.stop());
  const { port } = node;
  for (const address of ['10.0.2.1', '10.0.2.2']) {
    const headers = [from(address), `X-Repram-Signature: ${'0'.repeat(64)}`, `Content-Length: ${size}`];
    await stall(port, 150, requestText(method, target, headers));
  }
  await expect.poll(() => metric(port, 'repram_bodies_held_bytes')).toBe(MAX_LARGE_BODIES_BYTES);
  for (const address of ['10.0.2.1', '10.0.2.3']) {
    const headers = [from(address)];
    const gossip = await ask(port, 'POST', '/v1/gossip/message', { headers, body: PING });
    const write = await ask(port, 'PUT', '/v1/data/small', { headers, body: Buffer.alloc(60_000) });
    expect([gossip.status, write.status]).toEqual([200, 201]);
  }
  const large = await ask(port, method, target, { headers: [from('10.0.2.3')], body: HALF_MIB });
  expect(large).toMatchObject({ status: 503, headers: { 'retry-after': '1' } });
});

test('stalled uploads from one address leave room for large bodies from others', async () => {
  const node = await startTestNode({ trustProxy: true });
  onTestFinished(() => node.stop());
  const headers = [from('10.0.2.1'), `Content-Length: ${MAX_VALUE_BYTES}`];
  await stall(node.port, 100, requestText('PUT', '/v1/data/large', headers));
  await expect.poll(() => metric(node.port, 'repram_bodies_held_bytes')).toBe(MAX_LARGE_BODIES_BYTES / 2);
  const put = (address: string) => ask(node.port, 'PUT', '/v1/data/k', { headers: [from(address)], body: HALF_MIB });
  expect((await put('10.0.2.1')).status).toBe(503);
  expect((await put('10.0.2.2')).status).toBe(201);
});

/** Sends a request and stops reading once the response starts. */
async function askUnread(port: number, target: string, headers: readonly string[] = []): Promise<RawConnection> {
  const connection = await RawConnection.open(port);
  onTestFinished(() => connection.close());
  connection.send(requestText('GET', target, headers));
  await once(connection.socket, 'data');
  connection.socket.pause();
  return connection;
}

/** Reads a few MiB, enough to drain the kernel buffers so that the node can write again, then pauses. */
function readSome(socket: Socket): Promise<void> {
  let left = 4 * 1024 * 1024;
  return new Promise((resolve) => {
    socket.removeAllListeners('data').on('data', ({ length }: Buffer) => {
      left -= length;
      if (left > 0) return;
      socket.pause();
      resolve();
    });
    socket.resume();
  });
}

test('the server stops reading from a pipelining client until its responses are sent', async () => {
  const server = new HttpServer();
  onTestFinished(() => server.destroy());
  const begun: ServerResponse[] = [];
  const request = (_: unknown, res: ServerResponse): void => {
    if (begun.push(res) > 1) res.end();
  };
  const port = await server.listen(0, '127.0.0.1', () => {
    return { request, expectation: request, unknownExpectation: request };
  });
  const client = await RawConnection.open(port);
  const one = requestText('GET', '/');
  const count = 10_000;
  client.send(one.repeat(count));
  await expect.poll(() => begun[0]?.req.socket.isPaused()).toBe(true);
  expect(begun[0]?.req.socket.bytesRead).toBeLessThan((one.length * count) / 2);
  begun[0]?.end();
  for (let i = 0; i < count; i++) expect(statusOf(await client.answer())).toBe(200);
});

describe('a node whose clients do not read', () => {
  const from = (address: string) => [`X-Forwarded-For: ${address}`];

  test('limits the memory for unread responses, and evicts from the address that uses the most', async () => {
    const node = await startTestNode({ trustProxy: true, maxStorageBytes: 64 * 1024 * 1024 });
    onTestFinished(() => node.stop());
    const put = (fill: number) => ask(node.port, 'PUT', '/v1/data/k', { body: Buffer.alloc(MAX_VALUE_BYTES, fill) });
    await put(0);
    const patient = await askUnread(node.port, '/v1/data/k', from('10.0.2.1'));
    for (let i = 1; i <= 13; i++) {
      await put(i);
      await askUnread(node.port, '/v1/data/k', from('10.0.2.2'));
    }
    await put(14);
    expect(await metric(node.port, 'repram_answers_held_bytes')).toBe(12 * MAX_VALUE_BYTES);
    expect(12 * MAX_VALUE_BYTES).toBeLessThanOrEqual(FULL_BUDGETS.unread);
    expect(await metric(node.port, 'repram_answers_displaced_total')).toBe(2);
    patient.socket.resume();
    const answer = (await patient.answer()) as RawAnswer;
    expect(answer.body.equals(Buffer.alloc(MAX_VALUE_BYTES, 0))).toBe(true);
    await expect.poll(() => metric(node.port, 'repram_answers_held_bytes')).toBe(11 * MAX_VALUE_BYTES);
  });
});

describe('a response', () => {
  /** Starts a server with a virtual clock that responds with `size` bytes, and a client that doesn't read them. */
  async function serve(size: number) {
    const clock = new VirtualClock();
    const metrics = new ReadableMetrics();
    const unread = new UnreadAnswers({ clock, metrics }, { trustProxy: false });
    const answers = new AnswerWriter({ clock }, unread);
    const value = Buffer.alloc(size);
    const server = createServer((_, res: ServerResponse) => {
      res.writeHead(200, { 'Content-Length': size });
      answers.endWithValue(res, value, false);
    });
    onTestFinished(() => void server.close());
    const port = await listening(server);
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    const client = await askUnread(port, '/');
    const [socket] = await accepted;
    await expect.poll(() => clock.pendingTimers).toBe(1);
    return { clock, metrics, client, socket };
  }

  test('is cut off if its client reads nothing for too long', async () => {
    const { clock, metrics, socket } = await serve(32 * 1024 * 1024);
    clock.advance(MAX_UNREAD_MS);
    expect([socket.destroyed, metrics.value('repram_answers_held_bytes')]).toEqual([false, 32 * 1024 * 1024]);
    clock.advance(MAX_UNREAD_MS);
    expect([socket.destroyed, metrics.value('repram_answers_slow_total')]).toEqual([true, 1]);
    await expect.poll(() => metrics.value('repram_answers_held_bytes')).toBe(0);
    clock.advance(MAX_UNREAD_MS);
    expect(clock.pendingTimers).toBe(0);
  });

  test('is not cut off while its client reads, however slowly', async () => {
    const { clock, metrics, client, socket } = await serve(64 * 1024 * 1024);
    for (let reads = 0; reads < 4; reads++) {
      const before = socket.bytesWritten;
      await readSome(client.socket);
      await expect.poll(() => socket.bytesWritten).toBeGreaterThan(before);
      clock.advance(0.8 * MAX_UNREAD_MS);
    }
    expect([socket.destroyed, metrics.value('repram_answers_slow_total')]).toEqual([false, 0]);
  });
});
