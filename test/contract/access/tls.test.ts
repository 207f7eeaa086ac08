import type { IncomingMessage } from 'node:http';
import { Agent, type RequestOptions, request } from 'node:https';
import type { TLSSocket } from 'node:tls';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { tlsFetch } from '../../../scripts/lib/tls-fetch.js';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { connect } from '../../../src/client/index.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { systemFiles } from '../../../src/host/data-dir/files.js';
import type { PlainHandler } from '../../../src/network/http/fast-lane.js';
import { HttpServer } from '../../../src/network/http/http-server.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { LOOK_MS, NodeTls } from '../../../src/network/tls/node-tls.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Reloads } from '../../../src/runtime/reloads.js';
import { Certificates, type TlsFiles } from '../../support/certificates.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { run } from '../../unit/cli/harness.js';
import { callOften } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

let certificates: Certificates;
let member: TlsFiles;
const running: RunningNode[] = [];

beforeAll(async () => {
  certificates = await Certificates.create('ca', 'other');
  member = await certificates.issue('ca', 'member');
  await certificates.issue('other', 'stranger');
  await certificates.issue('ca', 'expired', { days: -1 });
});

afterAll(() => certificates.remove());

afterEach(async () => {
  await Promise.all(running.splice(0).map((node) => node.stop()));
});

async function start(config: Partial<NodeConfig> = {}, log = new RecordingLog()): Promise<RunningNode> {
  const node = await startTestNode({ ...member, profile: 'local', ...config }, log);
  running.push(node);
  return node;
}

interface TlsResponse {
  readonly status: number | undefined;
  readonly text: string;
  readonly certificate: string | undefined;
  /** Whether the request reused an open connection. */
  readonly isReused: boolean;
  /** Whether the connection resumed an earlier TLS session. */
  readonly isResumed: boolean;
}

/** Sends a request, presenting the client certificate `name` if given. */
function ask(port: number, path: string, name?: string, options: RequestOptions = {}): Promise<TlsResponse> {
  const shown =
    name === undefined ? {} : { cert: certificates.read(`${name}.pem`), key: certificates.read(`${name}.key`) };
  const trust = { ca: certificates.read('ca.pem'), host: '127.0.0.1', port };
  return new Promise((resolve, reject) => {
    const asking = request({ ...trust, ...shown, path, ...options }, async (answer: IncomingMessage) => {
      const socket = answer.socket as TLSSocket;
      const certificate = socket.getPeerX509Certificate()?.subject;
      const isResumed = socket.isSessionReused();
      const chunks = await answer.toArray();
      resolve({
        status: answer.statusCode,
        text: Buffer.concat(chunks).toString(),
        certificate,
        isReused: asking.reusedSocket,
        isResumed,
      });
    });
    asking.on('error', reject).end();
  });
}

test('nodes with certificates form a cluster, including attached nodes', async () => {
  const first = await start();
  const peers = [{ host: '127.0.0.1', port: first.port }];
  const second = await start({ peers });
  const attached = await start({ peers, inbound: 'false' });
  await Promise.all([second.joined, attached.joined]);

  const clientOf = (node: RunningNode): ApiClient =>
    new ApiClient(
      { request: createHttpRequest({ ca: certificates.read('ca.pem') }) },
      { url: node.url, timeoutMs: 30_000 },
    );
  expect(first.url).toBe(`https://127.0.0.1:${first.port}`);
  expect(await clientOf(attached).put('key', Buffer.from('value'))).toBe('stored');
  await expect.poll(async () => (await clientOf(second).get('key'))?.bytes.toString()).toBe('value');
  // Listing the nodes makes this node query its peers.
  await expect
    .poll(async () => (await clientOf(first).nodes()).map(({ role }) => role))
    .toEqual(['substrate', 'substrate']);
});

test("a node's own client works even if the built-in fetch rejects a dispatcher from another undici version", async () => {
  const { client } = await start();
  vi.stubGlobal('fetch', () => Promise.reject(new TypeError('fetch failed')));
  try {
    await client.put('own', 'value');
    expect(await client.get('own')).toBe('value');
  } finally {
    vi.unstubAllGlobals();
  }
});

test.each([
  [undefined, 'no certificate was presented'],
  ['stranger', 'issued by another CA'],
  ['expired', 'the certificate has expired'],
])('a caller is rejected as a peer but accepted as a client (certificate: %s)', async (name, reason) => {
  const log = new RecordingLog();
  const { port } = await start({}, log);
  const startup = log.lines.length;
  const upgrade = { headers: { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' } };
  const answers = await Promise.all([
    ...['/v1/gossip/message', '/v1/bootstrap', '/v1/replica'].map((path) => ask(port, path, name, { method: 'POST' })),
    ...['/v1/ws', '/v1/gossip/mux'].map((path) => ask(port, path, name, upgrade)),
  ]);
  for (const answer of answers) expect(answer).toMatchObject({ status: 403, text: expect.stringContaining(reason) });
  expect(log.lines.slice(startup).filter(({ level }) => level === 'warn')).toMatchObject([
    { fields: { why: expect.stringContaining(reason) } },
  ]);

  expect(await ask(port, '/v1/data/nothing', name)).toMatchObject({ status: 404 });
  const origin = `https://127.0.0.1:${port}`;
  expect(await ask(port, '/v1/cluster/nodes', name, { headers: { origin } })).toMatchObject({ status: 200 });
});

test('clients that trust the CA can open sessions without a client certificate', async () => {
  const { port, url } = await start();
  const ca = certificates.read('ca.pem').toString();
  class Trusting extends WebSocket {
    constructor(address: string) {
      super(address, { ca });
    }
  }
  const repram = connect(url, { fetch: tlsFetch({ ca }), WebSocket: Trusting });
  const hasCalls = async () => /^repram_session_calls_total [1-9]/m.test((await ask(port, '/v1/metrics')).text);
  while (!(await hasCalls())) expect(await callOften(repram)).not.toContain(true);
});

test('put with --ca-file gets the TTL that it asks for', async () => {
  const node = await start({ minTtlSeconds: 300 });
  const place = ['--url', `https://127.0.0.1:${node.port}`, '--ca-file', certificates.path('ca.pem')];
  const { stdout, stderr } = await run({}, 'put', 'note', 'hello', '--ttl', '200', ...place);
  expect([stdout, stderr]).toEqual(['stored\n', '']);
  expect((await node.client.getEntry('note'))?.ttl).toBe(200);
});

test('wait and omega show take --ca-file too', async () => {
  const node = await start();
  const place = ['--url', `https://127.0.0.1:${node.port}`, '--ca-file', certificates.path('ca.pem')];
  await run({}, 'put', 'note', 'hello', ...place);
  expect((await run({}, 'wait', 'note', ...place)).stdout).toBe('hello');
  expect((await run({}, 'omega', 'show', ...place)).stderr).toContain('has no signed root list');
});

test('resuming a TLS session does not bypass the certificate check for peers', async () => {
  const { port } = await start();
  const options = { method: 'POST', agent: new Agent() };
  for (const isResumed of [false, true]) {
    const text = expect.stringContaining('no certificate was presented');
    expect(await ask(port, '/v1/bootstrap', undefined, options)).toMatchObject({ status: 403, text, isResumed });
  }
});

test('both sides log a warning if a node has a different CA or no TLS', async () => {
  const log = new RecordingLog();
  const { port } = await start({}, log);
  const peers = [{ host: '127.0.0.1', port }];
  const foreign = new RecordingLog();
  const plain = new RecordingLog();
  const strangers = { tlsCertFile: certificates.path('stranger.pem'), tlsKeyFile: certificates.path('stranger.key') };
  const whyOf = ({ lines }: RecordingLog): string => JSON.stringify(lines.filter(({ level }) => level === 'warn'));

  await start({ ...strangers, tlsCaFile: certificates.path('other.pem'), peers }, foreign);
  await expect.poll(() => whyOf(foreign)).toContain('issued by another CA');
  await expect.poll(() => whyOf(log)).toContain('the client aborted the handshake');

  const second = new RecordingLog();
  const other = await start({}, second);
  const none = { tlsCertFile: undefined, tlsKeyFile: undefined, tlsCaFile: undefined };
  await start({ ...none, peers: [{ host: '127.0.0.1', port: other.port }] }, plain);
  await expect.poll(() => whyOf(plain)).toContain('This port speaks HTTPS');
  await expect.poll(() => whyOf(second)).toContain('the client sent plain HTTP');
});

test('new connections get a renewed certificate, and existing connections stay open', async () => {
  const next = await certificates.issue('ca', 'renewed');
  let isRenewed = false;
  const renewal = new Map([
    [member.tlsCertFile, next.tlsCertFile],
    [member.tlsKeyFile, next.tlsKeyFile],
  ]);
  const read: typeof systemFiles.read = (path, most) =>
    systemFiles.read((isRenewed && renewal.get(path)) || path, most);
  const clock = new VirtualClock(Date.now());
  const log = new RecordingLog();
  const tls = await NodeTls.open(member, { read }, clock.nowMs());
  const server = new HttpServer({}, tls);
  const port = await server.listen(0, '127.0.0.1', () => {
    const request = (_: IncomingMessage, res: { end(text: string): void }): void => res.end('here');
    return { request, expectation: request, unknownExpectation: request };
  });
  tls.start({ clock, log, metrics: new ReadableMetrics(), reloads: new Reloads(clock) }, () => undefined);
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  try {
    expect(await ask(port, '/', undefined, { agent })).toMatchObject({ certificate: 'CN=member', isReused: false });
    isRenewed = true;
    clock.advance(LOOK_MS);
    await expect.poll(() => log.messages('info')).toEqual(['reloaded the TLS files']);
    expect(await ask(port, '/')).toMatchObject({ text: 'here', certificate: 'CN=renewed' });
    expect(await ask(port, '/', undefined, { agent })).toMatchObject({ text: 'here', isReused: true });
  } finally {
    agent.destroy();
    tls.stop();
    server.destroy();
  }
});

test('responses that are read immediately do not count as unread', async () => {
  const tls = await NodeTls.open(member, systemFiles, Date.now());
  const server = new HttpServer({}, tls);
  const answered = vi.fn();
  const unread = vi.fn();
  const rest = vi.fn();
  const plain: PlainHandler = {
    answer: (_request, _body, _socket, onAnswer) => {
      answered();
      onAnswer({ status: 200, headers: [], body: Buffer.from('here') });
      return true;
    },
    failed: () => ({ status: 500, headers: [], body: Buffer.alloc(0) }),
    unread,
  };
  const port = await server.listen(0, '127.0.0.1', () => {
    return { request: rest, expectation: rest, unknownExpectation: rest, plain };
  });
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  try {
    for (const isReused of [false, true, true]) {
      expect(await ask(port, '/', undefined, { agent })).toMatchObject({ text: 'here', isReused });
    }
    expect(answered).toHaveBeenCalledTimes(3);
    expect(unread).not.toHaveBeenCalled();
  } finally {
    agent.destroy();
    server.destroy();
  }
});
