import { createServer, type Server } from 'node:http';
import { WebSocket as PlatformWebSocket } from 'undici';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { connect, type Repram } from '../../../src/client/index.js';
import { MAX_BODY_BYTES } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { listening } from '../../support/listening.js';
import { metric } from '../support/ask.js';
import { waitUntil } from '../support/mux-world.js';
import { callOften, callsBySession, connectBySession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const outcomeOf = (call: PromiseLike<unknown>): PromiseLike<unknown> =>
  call.then(
    (value) => value,
    ({ name, status, message }) => ({ name, status, message }),
  );

/**
 * Makes every kind of call and returns the outcomes. Versions differ between runs, so each version is replaced with its
 * index.
 */
async function story(repram: Repram): Promise<unknown[]> {
  const versions: string[] = [];
  const plain = (outcome: unknown): unknown => {
    if (typeof outcome !== 'object' || outcome === null || !('version' in outcome)) return outcome;
    const version = String(outcome.version);
    if (!versions.includes(version)) versions.push(version);
    return { ...outcome, version: versions.indexOf(version), ...('createdAt' in outcome && { createdAt: 'a time' }) };
  };
  const results: unknown[] = [];
  const take = async (call: PromiseLike<unknown>) => results.push(plain(await outcomeOf(call)));
  const bytes = new Uint8Array([0, 255, 10]);
  await take(repram.put('a/../b', 'text: ü😀', { ttl: '10m' }));
  await take(repram.get('a/../b'));
  await take(repram.getEntry('a/../b'));
  await take(repram.getInfo('a/../b'));
  await take(repram.put('a/../b', { any: 'json' }, { ttl: 1, exactTtl: false }));
  await take(repram.getJson('a/../b', { quorum: true }));
  await take(repram.put('bytes', bytes));
  await take(repram.getBytes('bytes'));
  await take(repram.get('bytes'));
  await take(repram.put('empty', ''));
  await take(repram.get('empty'));
  await take(repram.put('blob', new Blob(['of the caller'])));
  await take(repram.get('blob'));
  await take(repram.get('missing'));
  await take(repram.getInfo('missing'));
  await take(repram.get('missing', { quorum: true }));
  for (const long of [MAX_BODY_BYTES, MAX_BODY_BYTES + 1]) {
    await take(repram.put('long', 'ü'.repeat(long / 2)));
    await take(repram.put('long', 'x'.repeat(long)));
    await take(repram.getInfo('long'));
    await take(repram.getBytes('long').then((value) => value?.length));
  }
  const written = await repram.put('awaited', 'first');
  const later = repram.wait('awaited', { after: written });
  await repram.put('awaited', 'second');
  await take(later);
  await take(repram.keys());
  await take(repram.put('k', 'x', { signal: AbortSignal.abort('enough') }));
  return results;
}

/** Rounds `expiresIn` up to ten seconds, because a second may pass between two responses. */
const toTenSeconds = (answer) =>
  answer?.expiresIn > 0 ? { ...answer, expiresIn: Math.ceil(answer.expiresIn / 10) * 10 } : answer;

describe('a client with a session', () => {
  let node: RunningNode;
  beforeAll(async () => {
    node = await startTestNode();
  });
  afterAll(() => node.stop());

  // The built-in WebSocket of Node.js 22 and later comes from undici.
  test.each([
    ['ws', WebSocket],
    ['undici', PlatformWebSocket],
  ])('gets the same results as over HTTP, using the WebSocket from %s', async (_name, Socket) => {
    const before = await callsBySession(node.port);
    const byRequests = await story(connect(node.url, { WebSocket: false, onWarning() {} }));
    expect(await callsBySession(node.port)).toBe(before);
    const repram = await connectBySession(node.port, { WebSocket: Socket, onWarning() {} });
    // Keep calling, because an idle session is closed and a busy machine can cause long gaps.
    let isOver = false;
    const keepOpen = async () => {
      while (!isOver) await callOften(repram);
    };
    const open = keepOpen();
    const bySession = await story(repram);
    isOver = true;
    await open;
    expect(bySession.map(toTenSeconds)).toEqual(byRequests.map(toTenSeconds));
    expect(await callsBySession(node.port)).toBeGreaterThan(before + 20);
  });

  test('does not send a call that is aborted immediately', async () => {
    const repram = await connectBySession(node.port);
    const abort = new AbortController();
    const writing = repram.put('given up', 'x', { signal: abort.signal });
    abort.abort('enough');
    await expect(writing).rejects.toBe('enough');
    expect(await repram.exists('given up')).toBe(false);
  });

  test('runs all waits and watches over one connection', async () => {
    const repram = connect(node.url, { WebSocket });
    const ended = new AbortController();
    const seen: string[] = [];
    const watching = Array.from({ length: 20 }, async (_, i) => {
      for await (const { kind, key } of repram.watch(`lasting/${i}/`, ended)) seen.push(`${kind} ${key}`);
    });
    const waiting = Array.from({ length: 20 }, (_, i) => repram.wait(`lasting/${i}/`));
    await expect.poll(() => metric(node.port, 'repram_waits')).toBe(20);
    expect(await metric(node.port, 'repram_watch_streams')).toBe(0);
    await expect.poll(() => metric(node.port, 'repram_sessions_open')).toBe(1);
    for (let i = 0; i < 20; i++) await node.client.put(`lasting/${i}/`, String(i));
    expect((await Promise.all(waiting)).map((entry) => entry.text())).toEqual(watching.map((_, i) => String(i)));
    await expect.poll(() => seen).toHaveLength(20);
    ended.abort();
    await Promise.all(watching);
  });

  test('makes many concurrent calls and closes the session when idle', async () => {
    const repram = await connectBySession(node.port);
    const keys = Array.from({ length: 1500 }, (_, i) => `many/${i}`);
    const written = await Promise.all(keys.map((key) => repram.put(key, key)));
    expect(new Set(written.map(({ version }) => version)).size).toBe(keys.length);
    expect(await Promise.all(keys.map((key) => repram.get(key)))).toEqual(keys);
    await expect.poll(() => metric(node.port, 'repram_sessions_open')).toBe(0);
  });
});

describe('a client', () => {
  const servers: Server[] = [];
  afterEach(() => {
    for (const server of servers.splice(0)) {
      server.closeAllConnections();
      server.close();
    }
  });

  const HEADERS = { 'x-repram-node': '1.0.0', 'x-original-ttl': '9', etag: '"1"' };

  /**
   * Starts a server that returns a value for every HTTP request and passes session calls to `onCalls`. Without
   * `onCalls`, it offers no sessions.
   */
  const serve = async (onCalls?: (ws: WebSocket) => void) => {
    const seen = { requests: 0, upgrades: 0 };
    const server = createServer((req, res) => {
      seen.requests++;
      if (req.headers.upgrade !== undefined) seen.upgrades++;
      req.resume().on('end', () => res.writeHead(200, HEADERS).end('by a request'));
    });
    servers.push(server);
    if (onCalls !== undefined) {
      const sockets = new WebSocketServer({ noServer: true });
      server.on('upgrade', (req, socket, head) =>
        sockets.handleUpgrade(req, socket, head, (ws) => ws.on('message', () => onCalls(ws))),
      );
    }
    return { url: `http://127.0.0.1:${await listening(server)}`, seen };
  };

  test('tries only once to open a session if the node offers none, and keeps using HTTP', async () => {
    const { url, seen } = await serve();
    const repram = connect(url, { WebSocket });
    await callOften(repram);
    await waitUntil(() => seen.upgrades === 1);
    await callOften(repram);
    expect(await repram.get('k')).toBe('by a request');
    expect(seen).toEqual({ requests: 22, upgrades: 1 });
  });

  test('retries over HTTP if the node drops the session without answering', async () => {
    let asked = 0;
    const { url } = await serve((ws) => {
      asked++;
      ws.terminate();
    });
    const repram = connect(url, { WebSocket });
    while (asked === 0) expect(await callOften(repram)).not.toContain(false);
  });

  test.each([
    ['does not answer', () => undefined],
    ['sends an invalid answer', (ws: WebSocket) => ws.send('what?')],
  ])('falls back to HTTP or another node within its timeout if a node %s in a session', async (_what, behave) => {
    const sessions = new Set<WebSocket>();
    const { url } = await serve((ws) => {
      sessions.add(ws);
      behave(ws);
    });
    const other = await serve();
    const repram = connect([url, other.url], { WebSocket, timeout: 4 });
    while (sessions.size === 0) expect(await callOften(repram)).not.toContain(false);
    expect(await repram.get('k')).toBe('by a request');
    expect(sessions.size).toBe(1);
  });

  test('stops waiting for a session response when the caller aborts', async () => {
    const abort = new AbortController();
    const { url } = await serve(() => abort.abort('enough'));
    const repram = connect(url, { WebSocket });
    const callAll = () => Promise.all(Array.from({ length: 10 }, () => repram.get('k', abort)));
    let outcome: unknown = [];
    while (Array.isArray(outcome)) outcome = await callAll().catch((reason: unknown) => reason);
    expect(outcome).toBe('enough');
  });
});

test('waits and watches resume after their node restarts', async () => {
  const first = await startTestNode();
  const repram = connect(first.url, { WebSocket });
  const changes = repram.watch('again/');
  const changed = changes.next();
  const waiting = repram.wait('again/1');
  await expect.poll(() => metric(first.port, 'repram_waits')).toBe(1);
  await first.stop();
  const second = await startTestNode({ httpPort: first.port });
  onTestFinished(() => second.stop());
  await second.client.put('again/1', 'back');
  expect((await waiting).text()).toBe('back');
  expect((await changed).value).toMatchObject({ kind: 'written', key: 'again/1' });
  await changes.return();
});

test('no write fails while the node that serves the session stops', async () => {
  const first = await startTestNode({ nodeId: 'first' });
  const second = await startTestNode({ nodeId: 'second', peers: [{ host: '127.0.0.1', port: first.port }] });
  await second.joined;
  const repram = connect([first.url, second.url], { WebSocket });
  const writeMany = () => Promise.all(Array.from({ length: 20 }, (_, i) => repram.put(`k${i}`, 'x')));
  try {
    while ((await callsBySession(first.port)) === 0) await writeMany();
    let hasStopped = false;
    const stopping = first.stop().then(() => {
      hasStopped = true;
    });
    while (!hasStopped) await writeMany();
    await stopping;
    expect(await repram.keys('k')).toHaveLength(20);
  } finally {
    await second.stop();
  }
});
