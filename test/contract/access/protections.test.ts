// One quick test for each protection that otherwise only slow tests check on real nodes. They share one cluster.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { startNode } from '../../../src/node/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { Certificates } from '../../support/certificates.js';
import { requestText } from '../hostile/input.js';
import { ask, json, metric } from '../support/ask.js';
import { EventReader } from '../support/event-reader.js';
import { exchange, statusOf } from '../support/raw-connection.js';
import { replaceFile } from '../support/replace-file.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { silentLog } from '../support/test-node.js';
import { childrenOf, TreeNodes } from '../support/tree-nodes.js';

const OLD_SECRET = 'the old secret of the cluster';
const NEW_SECRET = 'the new secret of the cluster';
const TOKEN = 'token-of-the-team';

const nodes = new TreeNodes({ clusterSecrets: [OLD_SECRET, NEW_SECRET] }, { tokensPollMs: 50 });
const folder = mkdtempSync(join(tmpdir(), 'protections-'));
const clientTokensFile = join(folder, 'tokens');
let certificates: Certificates;
/** Is one round ahead of `behind` in two rolling changes: to a new secret, and to TLS. */
let ahead: RunningNode;
let behind: RunningNode;

function limitToken(scope: string): void {
  replaceFile(clientTokensFile, `${TOKEN} team read,write ${scope}\n`);
}

beforeAll(async () => {
  limitToken('keys=ours: keys=lent: queues=ours:');
  certificates = await Certificates.create('ca');
  const tls = { ...(await certificates.issue('ca', 'ahead')), tlsMode: 'allow' } as const;
  ahead = await nodes.substrate('ahead', [], { ...tls, clusterSecrets: [NEW_SECRET, OLD_SECRET], clientTokensFile });
  behind = await nodes.substrate('behind', [ahead]);
  await Promise.all([ahead.ready, behind.ready]);
  await ahead.client.put('theirs:1', 'private');
  await ahead.client.put('ours:1', 'our note');
});

afterAll(async () => {
  await nodes.stop();
  certificates.remove();
  rmSync(folder, { recursive: true });
});

describe('a token with a scope', () => {
  const authorization = `Bearer ${TOKEN}`;
  const headers = [`Authorization: ${authorization}`];

  test.each([
    ['GET', '/v1/data/NAME', '', 200],
    ['GET', '/v1/data/NAME?consistency=quorum', '', 200],
    ['PUT', '/v1/data/NAME', 'our note', 201],
    ['POST', '/v1/read', '{"keys":["NAME"]}', 200],
    ['POST', '/v1/change', '{"changes":[{"delete":"NAME-absent"}]}', 200],
    ['POST', '/v1/increment?key=NAME-count', '', 200],
    ['GET', '/v1/locks?prefix=NAME', '', 200],
    ['POST', '/v1/queues/NAME/take', '', 200],
  ])('reaches only its own names with %s %s', async (method, target, body, status) => {
    const call = (name: string) =>
      ask(ahead.port, method, target.replace('NAME', name), { headers, body: body.replace('NAME', name) });
    expect((await call('ours:1')).status).toBe(status);
    expect(await call('theirs:1')).toMatchObject({ status: 403, headers: { 'x-repram-error': 'out_of_scope' } });
  });

  test('reaches only its own names in a session', async () => {
    const { ws, answers } = await openSession(ahead.port);
    onTestFinished(() => ws.close());
    ws.send(
      encodeCalls([
        [0, { operation: OPERATIONS.TOKEN, key: '', body: TOKEN }],
        [1, { operation: OPERATIONS.GET, key: 'ours:1' }],
        [2, { operation: OPERATIONS.GET, key: 'theirs:1' }],
      ]),
    );
    await expect.poll(() => [answers.get(1)?.status, answers.get(2)?.status]).toEqual([200, 403]);
  });

  test('reaches only its own names with MCP', async () => {
    const retrieve = async (key: string) => {
      const params = { name: 'repram_retrieve', arguments: { key } };
      const response = await fetch(`${ahead.url}/mcp`, {
        method: 'POST',
        headers: { authorization, 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
        body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params }),
      });
      return response.text();
    };
    expect(await retrieve('ours:1')).toContain('our note');
    expect(await retrieve('theirs:1')).toContain('out_of_scope');
  });

  test('sees only its own names in listings and watches', async () => {
    const { keys } = json(await ask(ahead.port, 'GET', '/v1/keys', { headers }));
    expect(keys).toContain('ours:1');
    expect(keys).not.toContain('theirs:1');

    const watch = await EventReader.open(ahead.port, '', { authorization }, '/v1/watch');
    onTestFinished(() => watch.close());
    expect(await watch.next()).toMatchObject({ kind: 'hello' });
    await ahead.client.put('theirs:2', 'private');
    await ahead.client.put('ours:2', 'value');
    expect(await watch.next()).toMatchObject({ kind: 'written', key: 'ours:2' });
  });

  test('loses an open wait when its scope is narrowed', async () => {
    const { ws, answers } = await openSession(ahead.port);
    onTestFinished(() => ws.close());
    ws.send(
      encodeCalls([
        [0, { operation: OPERATIONS.TOKEN, key: '', body: TOKEN }],
        [1, { operation: OPERATIONS.WAIT, key: 'lent:1', ttl: 300 }],
      ]),
    );
    await expect.poll(() => metric(ahead.port, 'repram_waits')).toBe(1);
    limitToken('keys=ours: queues=ours:');
    await expect.poll(() => answers.get(1)?.status).toBe(403);
  });
});

describe('the cluster secret', () => {
  test('nodes that sign with different secrets replicate, if each also accepts the other secret', async () => {
    await behind.client.put('rotated', 'value');
    expect(await ahead.client.get('rotated')).toBe('value');
    for (const { port } of [ahead, behind]) {
      expect(await metric(port, 'repram_signatures_verified_total{secret="2"}')).toBeGreaterThan(0);
      expect(await metric(port, 'repram_signature_failures_total')).toBe(0);
    }
  });

  test('a node with another secret cannot attach', async () => {
    const stranger = await nodes.transient('stranger', [behind], { clusterSecrets: ['another secret'] });
    const turnedAway = () => metric(behind.port, 'repram_tree_turned_away_total{cause="unreadable"}');
    await expect.poll(turnedAway).toBeGreaterThan(0);
    expect(await childrenOf(behind)).toEqual([]);
    await stranger.stop();
  });
});

test('a port with --tls-mode allow serves HTTP and HTTPS, and asks peers on HTTPS for a certificate', async () => {
  const request = createHttpRequest({ ca: certificates.read('ca.pem') });
  const call = (method: 'GET' | 'POST', scheme: string, path: string) =>
    request({ method, origin: `${scheme}://127.0.0.1:${ahead.port}`, path, timeoutMs: 30_000, maxBytes: 10_000 });
  expect((await call('GET', 'http', '/livez')).status).toBe(200);
  expect((await call('GET', 'https', '/livez')).status).toBe(200);
  const refusal = await call('POST', 'https', '/v1/gossip/message');
  expect(refusal.status).toBe(403);
  expect(Buffer.from(refusal.body).toString()).toContain('certificate');
});

test.each([
  ['a request that is not HTTP', 'BROKEN\r\n\r\n', 400],
  ['oversized headers', requestText('GET', '/livez', [`X-Y: ${'a'.repeat(100_000)}`]), 431],
  ['two lengths', requestText('PUT', '/v1/data/k', ['Content-Length: 1', 'Transfer-Encoding: chunked'], 'x'), 400],
  ['a broken escape', requestText('GET', '/v1/data/%zz'), 400],
])('a node rejects %s, and goes on serving', async (_, bytes, status) => {
  expect(statusOf(await exchange(behind.port, bytes))).toBe(status);
  expect((await ask(behind.port, 'GET', '/readyz')).status).toBe(200);
});

test('an embedded node asks for the token in its environment', async () => {
  const options = { network: 'private', host: '127.0.0.1', address: '127.0.0.1', httpPort: 0 } as const;
  const node = await startNode(options, { log: silentLog, env: { REPRAM_CLIENT_TOKEN: TOKEN } });
  onTestFinished(() => node.stop());
  expect((await ask(node.port, 'GET', '/v1/data/key')).status).toBe(401);
});
