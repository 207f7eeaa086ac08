import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { tlsFetch } from '../../../scripts/lib/tls-fetch.js';
import { connect } from '../../../src/client/index.js';
import type { NodeConfig, TlsMode } from '../../../src/config/node-config.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Certificates, type TlsFiles } from '../../support/certificates.js';
import { RecordingLog } from '../../support/ports.js';
import { ask, metric } from '../support/ask.js';
import { RawConnection } from '../support/raw-connection.js';
import { callOften } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

let certificates: Certificates;
let files: TlsFiles;
const running: RunningNode[] = [];

beforeAll(async () => {
  certificates = await Certificates.create('ca', 'other');
  files = await certificates.issue('ca', 'member');
});

afterAll(() => certificates.remove());

afterEach(async () => {
  await Promise.all(running.splice(0).map((node) => node.stop()));
});

async function start(config: Partial<NodeConfig>, log = new RecordingLog()): Promise<RunningNode> {
  const node = await startTestNode({ profile: 'local', ...config }, log);
  running.push(node);
  return node;
}

const request = createHttpRequest({ rejectUnauthorized: false });
const askAt = async (origin: string, path: string, method: 'GET' | 'POST' = 'GET') => {
  const { status, body } = await request({ method, origin, path, timeoutMs: 30_000, maxBytes: 100_000 });
  return { status, text: Buffer.from(body).toString() };
};

describe('a port that accepts both HTTPS and HTTP', () => {
  test.each(['allow', 'prefer'] as const)('serves both protocols in mode %s', async (tlsMode) => {
    const { port, url } = await start({ ...files, tlsMode });
    expect(url).toBe(`${tlsMode === 'allow' ? 'http' : 'https'}://127.0.0.1:${port}`);
    for (const scheme of ['http', 'https']) {
      const origin = `${scheme}://127.0.0.1:${port}`;
      const { status } = await request({
        method: 'PUT',
        origin,
        path: `/v1/data/${scheme}`,
        body: Buffer.from('x'),
        timeoutMs: 30_000,
        maxBytes: 1000,
      });
      expect([status, (await askAt(origin, `/v1/data/${scheme}`)).text]).toEqual([201, 'x']);
    }
    expect(await metric(port, 'repram_unencrypted_connections_total')).toBeGreaterThan(0);
  });

  test('supports sessions over both protocols', async () => {
    const { port } = await start({ ...files, tlsMode: 'allow' });
    class Trusting extends WebSocket {
      constructor(address: string) {
        super(address, { rejectUnauthorized: false });
      }
    }
    for (const scheme of ['http', 'https']) {
      const fetch = tlsFetch({ rejectUnauthorized: false });
      const repram = connect(`${scheme}://127.0.0.1:${port}`, { fetch, WebSocket: Trusting });
      const before = await metric(port, 'repram_session_calls_total');
      while ((await metric(port, 'repram_session_calls_total')) === before) {
        expect(await callOften(repram)).not.toContain(true);
      }
    }
  });

  test('reads a request that arrives byte by byte from a client that then half-closes', async () => {
    const { port } = await start({ ...files, tlsMode: 'allow' });
    const connection = await RawConnection.open(port);
    for (const byte of 'GET /livez HTTP/1.1\r\nHost: a\r\n\r') {
      connection.send(byte);
      await new Promise((resolve) => setImmediate(resolve));
    }
    connection.socket.end('\n');
    expect(await connection.answer()).toMatchObject({ status: 200 });
  });

  test('responds to a TLS client that has half-closed', async () => {
    const { port } = await start({ ...files, tlsMode: 'allow' });
    const client = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false });
    await once(client, 'secureConnect');
    client.end('GET /v1/data/absent HTTP/1.1\r\nHost: a\r\n\r\n');
    expect(await text(client)).toMatch(/^HTTP\/1\.1 404 /);
  });

  test('closes promptly even if a connected client has sent nothing', async () => {
    const node = await start({ ...files, tlsMode: 'allow' });
    const mute = await RawConnection.open(node.port);
    // Connections are accepted in order, so this proves that the idle one has been accepted.
    await ask(node.port, 'GET', '/livez');
    const startedMs = performance.now();
    await node.stop();
    expect(await mute.ended()).toBe(true);
    // 5 s is half the time that the server waits for a connection's first byte.
    expect(performance.now() - startedMs).toBeLessThan(5000);
  });

  test('requires a peer certificate only on TLS connections', async () => {
    const { port } = await start({ ...files, tlsMode: 'prefer' });
    expect(await askAt(`https://127.0.0.1:${port}`, '/v1/gossip/message', 'POST')).toMatchObject({ status: 403 });
    expect((await ask(port, 'POST', '/v1/gossip/message', { body: '{}' })).status).toBe(400);
  });
});

describe('a node with incompatible TLS settings is not ready and explains why', () => {
  const PLAIN = undefined;
  const optionsOf = (tlsMode: TlsMode | undefined) => (tlsMode === undefined ? {} : { ...files, tlsMode });

  test.each<[TlsMode | undefined, TlsMode | undefined, string]>([
    [PLAIN, 'prefer', 'it has TLS disabled but this node connects with TLS; start this node with --tls-mode allow'],
    [PLAIN, 'require', 'it has TLS disabled but this node connects with TLS; start this node with --tls-mode allow'],
    ['allow', 'require', 'it connects without TLS but this node requires TLS; start this node with --tls-mode prefer'],
    ['prefer', PLAIN, 'it connects with TLS but this node has TLS disabled; start this node with --tls-mode allow'],
    ['require', 'allow', 'it requires TLS but this node connects without TLS; start this node with --tls-mode prefer'],
    ['require', PLAIN, 'it requires TLS but this node connects without TLS; start this node with --tls-mode prefer'],
  ])('if the cluster uses %s and the node uses %s', async (theirs, own, detail) => {
    const seed = await start(optionsOf(theirs));
    const node = await start({ ...optionsOf(own), peers: [{ host: '127.0.0.1', port: seed.port }] });
    await expect
      .poll(() => askAt(node.url, '/readyz?verbose'))
      .toMatchObject({ status: 503, text: expect.stringContaining(detail) });
    expect(JSON.parse((await askAt(node.url, '/v1/status')).text)).toMatchObject({ alone: { cause: 'tls' } });
    expect(JSON.parse((await askAt(seed.url, '/v1/topology')).text)).toMatchObject({ peers: [] });
  });

  test.each<[TlsMode | undefined, TlsMode | undefined]>([
    [PLAIN, 'prefer'],
    ['require', 'allow'],
  ])('if the cluster uses %s and the node, a transient, uses %s', async (theirs, own) => {
    const seed = await start(optionsOf(theirs));
    const peers = [{ host: '127.0.0.1', port: seed.port }];
    const node = await start({ ...optionsOf(own), peers, inbound: 'false' });
    await expect
      .poll(async () => JSON.parse((await askAt(node.url, '/v1/status')).text))
      .toMatchObject({ alone: { detail: expect.stringContaining('only one side uses TLS') } });
    expect((await askAt(node.url, '/readyz')).status).toBe(503);
  });

  test('if the other nodes do not trust its certificate', async () => {
    const seed = await start(files);
    const stranger = await certificates.issue('other', 'stranger');
    const node = await start({ ...stranger, peers: [{ host: '127.0.0.1', port: seed.port }] });
    const detail = "one node rejects the other's certificate";
    await expect
      .poll(() => askAt(node.url, '/readyz?verbose'))
      .toMatchObject({ status: 503, text: expect.stringContaining(detail) });
  });
});
