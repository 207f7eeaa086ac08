import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, onTestFinished, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { HEARTBEAT_MS } from '../../../src/api/data/event-streams.js';
import { EventLog } from '../../../src/api/events/event-log.js';
import type { NodeEvent, StreamEvent } from '../../../src/api/events/node-event.js';
import {
  EventRoutes,
  MAX_EVENT_STREAMS,
  MAX_EVENT_STREAMS_PER_ADDRESS,
} from '../../../src/api/monitoring/event-routes.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { UnreadAnswers } from '../../../src/network/http/answers.js';
import { sendReply } from '../../../src/network/http/replies.js';
import { createHttpRequest, createHttpStreams } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { FULL_BUDGETS } from '../../../src/ports/budgets.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { listening } from '../../support/listening.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { requestText } from '../hostile/input.js';
import { ask, metric } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { RawConnection } from '../support/raw-connection.js';
import { startTestNode } from '../support/test-node.js';

async function start(overrides: Partial<NodeConfig> = {}): Promise<RunningNode> {
  const node = await startTestNode({ nodeId: 'watched', ...overrides });
  onTestFinished(() => node.stop());
  return node;
}

async function read(port: number, query = '', headers: Readonly<Record<string, string>> = {}): Promise<EventReader> {
  const reader = await EventReader.open(port, query, headers);
  onTestFinished(() => reader.close());
  return reader;
}

/** Announces a member. Nothing listens at its address, so it becomes suspect and is eventually evicted. */
async function join(node: RunningNode, id: string, incarnation = 1): Promise<void> {
  const x = { incarnation, instance: `${id}-${incarnation}`, protocol: PROTOCOL };
  const who = { node_id: id, address: '127.0.0.1', gossip_port: 1, http_port: 1, enclave: 'lab', x };
  expect((await ask(node.port, 'POST', '/v1/bootstrap', { body: JSON.stringify(who) })).status).toBe(200);
}

async function leave(node: RunningNode, id: string): Promise<void> {
  const x = { incarnation: 1, instance: `${id}-1` };
  const message = { type: 'LEAVE', from: id, timestamp: 1, message_id: `leave-${id}`, x };
  const answer = await ask(node.port, 'POST', '/v1/gossip/message', { body: JSON.stringify(message) });
  expect(answer.status).toBe(200);
}

function memberOf(event: StreamEvent) {
  return 'member' in event ? event.member : undefined;
}

describe('GET /v1/events', () => {
  test('starts with the live members, then streams events', async () => {
    const node = await start();
    await join(node, 'early');
    const reader = await read(node.port, '?kinds=joined');
    expect(reader.answer.statusCode).toBe(200);
    expect(reader.answer.headers).toMatchObject({
      'content-type': 'text/event-stream',
      'cache-control': 'no-store, no-transform',
      'x-content-type-options': 'nosniff',
    });
    const hello = await reader.next();
    const early = { id: 'early', address: '127.0.0.1', http_port: 1, enclave: 'lab', incarnation: 1 };
    expect(hello).toMatchObject({ kind: 'hello', node_id: 'watched', members: [early] });
    await join(node, 'late');
    const joined = await reader.next();
    expect(joined).toMatchObject({ kind: 'joined', member: { ...early, id: 'late', state: 'alive' } });
    expect(joined.id).toBeGreaterThan(hello.id);
    expect(Date.parse(joined.at)).toBeGreaterThan(Date.parse(hello.at) - 1);
  });

  test('allows cross-origin reads', async () => {
    const node = await start();
    const { answer } = await read(node.port, '', { origin: 'https://dashboard.test' });
    expect(answer.headers['access-control-allow-origin']).toBe('https://dashboard.test');
  });

  test('reports a graceful leave, and a fast restart as a leave followed by a join', async () => {
    const node = await start();
    const reader = await read(node.port, '?kinds=joined,left');
    await reader.next();
    await join(node, 'm');
    await join(node, 'm', 2);
    await join(node, 'gone');
    await leave(node, 'gone');
    const events: StreamEvent[] = [];
    while (events.length < 5) events.push(await reader.next());
    expect(events).toMatchObject([
      { kind: 'joined', member: { id: 'm', incarnation: 1 } },
      { kind: 'left', member: { id: 'm', incarnation: 1, state: 'left' }, cause: 'restarted' },
      { kind: 'joined', member: { id: 'm', incarnation: 2 }, cause: 'restarted' },
      { kind: 'joined', member: { id: 'gone' } },
      { kind: 'left', member: { id: 'gone', state: 'left' }, cause: 'said goodbye' },
    ]);
  });

  test('reports when an isolated node starts and finishes recovery', async () => {
    const peers = [{ host: '127.0.0.1', port: 1 }];
    const node = await start({ peers, recoveryIntervalMs: 200 });
    const reader = await read(node.port, '?since=0&kinds=recovery-started,recovery-ended');
    expect(await reader.kinds(2)).toEqual(['hello', 'recovery-started']);
    await join(node, 'm');
    expect(await reader.next()).toMatchObject({ kind: 'recovery-ended', outcome: 'recovered' });
  });

  test('replays missed events to a reconnecting reader, without duplicates', async () => {
    const node = await start();
    const first = await read(node.port, '?kinds=joined');
    await first.next();
    await join(node, 'a');
    const { id } = await first.next();
    first.close();
    await join(node, 'b');
    // A reconnecting browser repeats its original URL.
    for (const [since, headers] of [[0, { 'last-event-id': String(id) }] as const, [id, {}] as const]) {
      const reader = await read(node.port, `?kinds=joined&since=${since}`, headers);
      expect(await reader.next()).toMatchObject({ kind: 'hello', id });
      expect(memberOf(await reader.next())?.id).toBe('b');
    }
    const last = await read(node.port, '?kinds=joined', { 'last-event-id': String(id + 100) });
    expect(await last.kinds(4)).toEqual(['hello', 'gap', 'joined', 'joined']);
  });

  test('reports a gap if the missed events are gone, for example after a restart', async () => {
    const node = await start();
    await join(node, 'a');
    const reader = await read(node.port, '?kinds=joined', { 'last-event-id': '7' });
    const hello = await reader.next();
    const gap = await reader.next();
    const joined = await reader.next();
    expect(hello).toMatchObject({ kind: 'hello', id: 7 });
    expect(gap).toMatchObject({ kind: 'gap', after: 7, id: joined.id - 1 });
    expect(memberOf(joined)?.id).toBe('a');
  });

  test('rejects invalid requests and lists what is allowed', async () => {
    const node = await start();
    const strange = await ask(node.port, 'GET', '/v1/events?kinds=joined,died');
    expect(strange.status).toBe(400);
    expect(strange.body.toString()).toMatch(/^Invalid kinds: unknown kind ".+"; allowed: joined, .*healing-failed$/);
    expect((await ask(node.port, 'GET', '/v1/events?since=yesterday')).status).toBe(400);
    expect((await ask(node.port, 'GET', '/v1/events', { headers: ['Last-Event-ID: x'] })).status).toBe(400);
    const posted = await ask(node.port, 'POST', '/v1/events');
    expect(posted).toMatchObject({ status: 405, headers: { allow: 'GET, HEAD, OPTIONS' } });
    const head = await ask(node.port, 'HEAD', '/v1/events');
    expect(head).toMatchObject({ status: 200, headers: { 'content-type': 'text/event-stream' } });
  });

  test('counts against the rate limit of the client address', async () => {
    const node = await start({ rateLimit: 1 });
    const readers = [await read(node.port), await read(node.port), await read(node.port)];
    expect(readers.map(({ answer }) => answer.statusCode)).toEqual([200, 200, 429]);
  });

  test('tells a rate-limited browser to retry with a 200 stream, because EventSource gives up on any other response', async () => {
    const { port } = await start({ rateLimit: 0.5 });
    const accept = ['Accept: text/event-stream'];
    expect((await ask(port, 'GET', '/v1/health')).status).toBe(200);
    const turnedAway = await ask(port, 'GET', '/v1/events', { headers: accept });
    expect(turnedAway).toMatchObject({
      status: 200,
      headers: { 'content-type': 'text/event-stream', 'retry-after': '2' },
    });
    expect(turnedAway.body.toString()).toBe(': 429 Rate limit exceeded\nretry: 2000\n\n');
    for (const [method, headers] of [
      ['GET', []],
      ['PUT', accept],
      ['GET', ['Accept: text/event-stream, */*']],
    ] as const) {
      expect((await ask(port, method, '/v1/events', { headers })).status).toBe(429);
    }
  });

  test('limits the number of readers, and accepts a new reader when a slot is free', async () => {
    const node = await start({ trustProxy: true });
    const readFrom = (i: number) =>
      read(node.port, '', { 'x-forwarded-for': `10.0.2.${Math.floor(i / MAX_EVENT_STREAMS_PER_ADDRESS)}` });
    const readers = await Promise.all(Array.from({ length: MAX_EVENT_STREAMS }, (_, i) => readFrom(i)));
    expect(readers.every(({ answer }) => answer.statusCode === 200)).toBe(true);
    const refused = await ask(node.port, 'GET', '/v1/events');
    expect(refused).toMatchObject({ status: 503, headers: { 'retry-after': '10' } });
    expect(refused.body.toString()).toBe('Too many subscribers to events: the limit is 64');
    expect((await ask(node.port, 'GET', '/v1/health')).status).toBe(200);
    readers[0]?.close();
    await expect.poll(async () => (await read(node.port)).answer.statusCode).toBe(200);
    expect(await metric(node.port, 'repram_event_streams')).toBe(64);
    expect(await metric(node.port, 'repram_event_streams_refused_total')).toBeGreaterThan(0);
  });

  test('limits the readers per address, so that other addresses can still connect', async () => {
    const node = await start({ trustProxy: true });
    const greedy = { 'x-forwarded-for': '10.0.2.1' };
    const readers = await Promise.all(
      Array.from({ length: MAX_EVENT_STREAMS_PER_ADDRESS }, () => read(node.port, '', greedy)),
    );
    expect(readers.every(({ answer }) => answer.statusCode === 200)).toBe(true);
    const refused = await ask(node.port, 'GET', '/v1/events', { headers: ['X-Forwarded-For: 10.0.2.1'] });
    expect(refused).toMatchObject({ status: 503, headers: { 'retry-after': '10' } });
    expect(refused.body.toString()).toBe('Too many subscribers to events from this address: the limit is 16');
    expect((await read(node.port, '', { 'x-forwarded-for': '10.0.2.2' })).answer.statusCode).toBe(200);
    readers[0]?.close();
    await expect.poll(async () => (await read(node.port, '', greedy)).answer.statusCode).toBe(200);
  });

  test('ends the stream if the reader half-closes the connection', async () => {
    const node = await start();
    const connection = await RawConnection.open(node.port);
    onTestFinished(() => connection.close());
    connection.send(requestText('GET', '/v1/events'));
    await once(connection.socket, 'data');
    connection.socket.end();
    expect(await connection.ended()).toBe(true);
  });

  test('does not delay a shutdown, even if a reader has stalled', async () => {
    const node = await start({ drainTimeoutMs: 60_000 });
    const reader = await read(node.port);
    await reader.next();
    const mute = await RawConnection.open(node.port);
    mute.socket.pause();
    mute.send(requestText('GET', '/v1/events'));
    await expect.poll(() => metric(node.port, 'repram_event_streams')).toBe(2);
    const ended = reader.ended();
    const startedMs = performance.now();
    await node.stop();
    expect(performance.now() - startedMs).toBeLessThan(30_000);
    await ended;
    mute.close();
  });
});

describe('events in a program', () => {
  test('a running node delivers past and new events to a subscriber', async () => {
    const node = await start();
    await join(node, 'a');
    const seen: NodeEvent[] = [];
    const end = node.events.subscribe((event) => seen.push(event), { since: 0 });
    await join(node, 'b');
    end();
    await join(node, 'c');
    const joined = seen.filter(({ kind }) => kind === 'joined').map((event) => memberOf(event)?.id);
    expect(joined).toEqual(['a', 'b']);
  });

  test('a client iterates over the events of a node until it aborts', async () => {
    const node = await start();
    const client = new ApiClient(
      { request: createHttpRequest(), openStream: createHttpStreams() },
      { url: node.url, timeoutMs: 5000 },
    );
    const over = new AbortController();
    const seen: string[] = [];
    for await (const event of client.events({ kinds: ['joined'], signal: over.signal })) {
      seen.push(memberOf(event)?.id ?? event.kind);
      if (event.kind === 'hello') await join(node, 'a');
      else over.abort();
    }
    expect(seen).toEqual(['hello', 'a']);
  });
});

describe('a stream', () => {
  /** Serves only the event routes, with a virtual clock and an event log that accepts events of any size. */
  async function serve() {
    const clock = new VirtualClock();
    const metrics = new ReadableMetrics();
    const events = new EventLog({ clock, log: new RecordingLog() });
    const routes = new EventRoutes({ clock, metrics }, 'n', { live: () => [] }, events, {
      trustProxy: false,
      unread: new UnreadAnswers({ clock, metrics }, { trustProxy: false }),
    });
    const server = createServer((req, res) => sendReply(res, routes.stream({ req, query: '' })));
    onTestFinished(() => void server.close());
    return { clock, metrics, events, port: await listening(server) };
  }

  test('sends heartbeats while idle, and stops its timer after the last reader leaves', async () => {
    const { clock, metrics, port } = await serve();
    const reader = await read(port);
    reader.answer.setEncoding('utf8');
    await once(reader.answer, 'data');
    const chunk = once(reader.answer, 'data');
    clock.advance(HEARTBEAT_MS);
    expect(await chunk).toEqual([': heartbeat\n\n']);
    reader.close();
    await expect.poll(() => [metrics.value('repram_event_streams'), clock.pendingTimers]).toEqual([0, 0]);
  });

  test('is dropped if its reader stalls, without affecting other streams', async () => {
    const { metrics, events, port } = await serve();
    const slow = await RawConnection.open(port);
    onTestFinished(() => slow.close());
    slow.socket.pause();
    slow.send(requestText('GET', '/v1/events'));
    const reader = await read(port);
    await reader.next();
    await expect.poll(() => metrics.value('repram_event_streams')).toBe(2);
    const member = { id: 'm', address: 'm', http_port: 1, enclave: 'e', state: 'alive' };
    for (let sent = 0; sent < 1000 && metrics.value('repram_event_streams_dropped_total') === 0; sent++) {
      events.emit({ kind: 'joined', member, cause: 'x'.repeat(100_000) });
      expect((await reader.next()).kind).toBe('joined');
    }
    expect(metrics.value('repram_event_streams_dropped_total')).toBe(1);
    await expect.poll(() => metrics.value('repram_event_streams')).toBe(1);
  });
});

test('unread parts of streams share the budget for unread responses, and free it when their readers leave', async () => {
  const part = Buffer.alloc(16 * 1024 * 1024);
  const metrics = new ReadableMetrics();
  const budgets = { ...FULL_BUDGETS, unread: 2 * part.byteLength };
  const unread = new UnreadAnswers({ clock: new VirtualClock(), metrics, budgets }, { trustProxy: false });
  const server = createServer((_, res) => unread.write(res, part));
  onTestFinished(() => void server.close());
  const port = await listening(server);
  const readers = [await EventReader.open(port), await EventReader.open(port), await EventReader.open(port)];
  expect(metrics.value('repram_answers_displaced_total')).toBe(1);
  expect(metrics.value('repram_answers_held_bytes')).toBe(budgets.unread);
  for (const reader of readers) reader.close();
  await expect.poll(() => metrics.value('repram_answers_held_bytes')).toBe(0);
});
