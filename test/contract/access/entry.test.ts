import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, createConnection } from 'node:net';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { reachText } from '../../../src/basics/reach.js';
import { connect } from '../../../src/client/index.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json } from '../support/ask.js';
import { silentLog, stopAndKeepPort } from '../support/test-node.js';
import { status, TreeNodes } from '../support/tree-nodes.js';

const TOKEN = 't'.repeat(32);
const BEARER = `Authorization: Bearer ${TOKEN}`;
const LOCAL = 'Host: localhost';
const SITE = 'https://site.example';
const PAGE = [LOCAL, `Origin: ${SITE}`];
const REBOUND = ['Host: site.example', 'Accept-Language: en'];
const HEADLESS = ['Host: site.example', 'User-Agent: Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko)'];
const PRIVATE = { isPortPrivate: true } as const;
const UPGRADE = ['Connection: Upgrade', 'Upgrade: websocket', 'Sec-WebSocket-Version: 13'];
const WAYS_IN = [
  ...['GET', 'HEAD', 'PUT', 'DELETE'].map((method) => [method, '/v1/data/k']),
  ...['keys', 'watch', 'events', 'overview', 'status', 'metrics', 'queues'].map((name) => ['GET', `/v1/${name}`]),
  ...['/mcp', '/v1/read', '/v1/change', '/v1/increment', '/v1/cluster/drain'].map((path) => ['POST', path]),
  ['GET', '/v1/session', ...UPGRADE],
];

const nodes = new TreeNodes({ clusterSecrets: ['s'.repeat(32)], drainTimeoutMs: 0 });
afterEach(() => nodes.stop());

async function secured(parts: Partial<NodeConfig>) {
  const parent = await nodes.substrate('n1', [], { clientToken: TOKEN });
  const peers = [{ host: '127.0.0.1', port: parent.port }];
  const laptop = await nodes.start({ nodeId: 'laptop', inbound: 'false', peers, ...parts });
  await laptop.ready;
  await laptop.client.put('k', 'private');
  const gaps = json(await ask(parent.port, 'GET', '/v1/status?verbose', { headers: [BEARER] }))['token_gaps'];
  return { parent, laptop, gaps };
}

async function read({ port }: RunningNode, headers: readonly string[]): Promise<number> {
  return (await ask(port, 'GET', '/v1/data/k', { headers })).status;
}

async function expectClosed({ port }: RunningNode, headers: readonly string[]): Promise<void> {
  for (const [method = '', path = '', ...more] of WAYS_IN) {
    const { status } = await ask(port, method, path, { headers: [...headers, ...more] });
    expect([method, path, status]).toEqual([method, path, 403]);
  }
}

test.for([{}, { clientToken: TOKEN }])('a private port serves only its own process: %o', async (tokens) => {
  const { parent, laptop, gaps } = await secured({ ...PRIVATE, ...tokens, allowOrigins: ['*'] });
  expect(gaps).toBeUndefined();
  for (const headers of [[LOCAL], [LOCAL, BEARER], PAGE]) await expectClosed(laptop, headers);
  expect((await ask(laptop.port, 'GET', '/readyz')).status).toBe(200);
  // A large value travels over HTTP.
  await laptop.client.put('large', 'x'.repeat(1 << 20));
  expect(await laptop.client.get('large')).toHaveLength(1 << 20);
  await stopAndKeepPort(parent);
  await expectClosed(laptop, [LOCAL]);
});

test('a chosen port serves programs and its own page, and refuses other sites', async () => {
  const { parent, laptop, gaps } = await secured({});
  expect(gaps).toBeUndefined();
  for (const headers of [PAGE, REBOUND, HEADLESS, [LOCAL, 'Origin: null'], [LOCAL, 'Sec-Fetch-Site: cross-site']])
    await expectClosed(laptop, headers);
  const nodeFetch = ['Host: laptop', 'Accept-Language: *', 'Sec-Fetch-Mode: cors'];
  const deno = ['Host: laptop', 'Accept-Language: *', 'User-Agent: Deno/2.9.6'];
  // In Firefox, a page can copy all of Deno's headers except Accept-Encoding.
  for (const encodings of ['gzip, deflate', 'identity'])
    expect(await read(laptop, [...deno, `Accept-Encoding: ${encodings}`])).toBe(403);
  const denoFetch = [...deno, 'Accept-Encoding: gzip,br'];
  for (const headers of [['Host: laptop'], nodeFetch, denoFetch, [LOCAL, 'Origin: http://localhost']])
    expect(await read(laptop, headers)).toBe(200);
  await stopAndKeepPort(parent);
  await expectClosed(laptop, PAGE);
});

test('--allow-origin admits only the sites that it names', async () => {
  const { laptop } = await secured({ allowOrigins: [SITE] });
  expect([await read(laptop, PAGE), await read(laptop, [LOCAL, `Origin: ${SITE}:8443`])]).toEqual([200, 403]);
});

test('an attached node that serves other machines without tokens is reported', async () => {
  expect((await secured({ allowFrom: ['10.0.0.0/8'] })).gaps).toMatchObject({ client: ['laptop'] });
});

test('a chosen port with its own token is no gap, and serves pages that have the token', async () => {
  const { laptop, gaps } = await secured({ clientToken: TOKEN });
  expect(gaps).toBeUndefined();
  expect([await read(laptop, PAGE), await read(laptop, [...PAGE, BEARER])]).toEqual([401, 200]);
  expect(await read(laptop, ['Origin: null', 'X-Forwarded-For: 198.51.100.7', LOCAL, BEARER])).toBe(200);
});

test.for([PRIVATE, {}])('the guard is on before the first welcome: %o', async (parts) => {
  await expectClosed(await nodes.transient('laptop', [], parts), PAGE);
});

const PROXIED = { trustProxy: true, clusterSecrets: [] };
const from = (address: string): readonly string[] => [LOCAL, `X-Forwarded-For: ${address}`];

test('an open member refuses public addresses and other sites on every route but health', async () => {
  const warn = vi.fn();
  const node = await nodes.start({ nodeId: 'n1', ...PROXIED }, { ...silentLog, warn });
  await node.client.put('k', 'private');
  for (const headers of [from('198.51.100.7'), PAGE, REBOUND]) {
    await expectClosed(node, headers);
    for (const path of ['/v1/bootstrap', '/v1/gossip/message'])
      expect((await ask(node.port, 'POST', path, { headers })).status).toBe(403);
    expect((await ask(node.port, 'GET', '/v1/ws', { headers: [...headers, ...UPGRADE] })).status).toBe(403);
    for (const path of ['/livez', '/readyz', '/v1/health'])
      expect((await ask(node.port, 'GET', path, { headers })).status).toBe(200);
    expect((await ask(node.port, 'GET', '/', { headers: [...headers, 'Accept: text/html'] })).status).toBe(200);
    const preflight = [...headers, 'Access-Control-Request-Method: PUT'];
    expect((await ask(node.port, 'OPTIONS', '/v1/data/k', { headers: preflight })).status).toBe(200);
  }
  expect(await read(node, from('10.1.2.3'))).toBe(200);
  const lines = warn.mock.calls.filter(([text]) => text === 'refused a request').map(([, { why }]) => why);
  expect(lines).toEqual([expect.stringContaining('--allow-from'), expect.stringContaining('--allow-origin')]);
  const metrics = await (await fetch(`${node.url}/v1/metrics`)).text();
  expect(metrics).toContain(`repram_entry_refusals_total{reason="address"} ${WAYS_IN.length + 3}`);
});

test('any address in a forwarding header can refuse a request, even without --trust-proxy', async () => {
  const node = await nodes.start({ clusterSecrets: [] });
  await node.client.put('k', 'private');
  for (const headers of [
    ['X-Forwarded-For: 198.51.100.7, 10.0.0.1'],
    ['X-Forwarded-For: 10.0.0.1', 'X-Forwarded-For: 198.51.100.7'],
    ['X-Forwarded-For: 10.0.0.1', 'X-Real-IP: 198.51.100.7'],
    ['Forwarded: for="[2001:db8::1]:443"'],
  ])
    await expectClosed(node, [LOCAL, ...headers]);
  const padding = Array<string>(2100).fill('a: b');
  expect(await read(node, [LOCAL, ...padding, 'X-Real-IP: 198.51.100.7'])).toBe(403);
  expect(await read(node, [...from('unknown, 10.0.0.1'), 'Forwarded: for=_hidden'])).toBe(200);
  expect((await ask(node.port, 'GET', '/readyz', { headers: from('198.51.100.7') })).status).toBe(200);

  // A proxy reuses its connection, which the fast lane has admitted by then.
  const socket = createConnection(node.port, '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  const send = async (headers: readonly string[]) => {
    socket.write(['GET /v1/data/k HTTP/1.1', ...headers, '', ''].join('\r\n'));
    return String(await once(socket, 'data'));
  };
  expect(await send([LOCAL])).toMatch(/^HTTP\/1.1 200/);
  expect(await send(from('198.51.100.7'))).toMatch(/^HTTP\/1.1 403.*198\.51\.100\.7.*must strip X-Forwarded-For/s);
});

test('an attached node refuses the private addresses that a member serves', async () => {
  const parent = await nodes.substrate('n1', [], PROXIED);
  const laptop = await nodes.child('laptop', [parent], PROXIED);
  await laptop.client.put('k', 'private');
  expect([await read(parent, from('192.168.1.9')), await read(laptop, [LOCAL])]).toEqual([200, 200]);
  await expectClosed(laptop, from('192.168.1.9'));
});

test('the status says who can reach each node, and sees no gap in a node that serves only its machine', async () => {
  const { laptop } = await secured({});
  const verbose = async () => json(await ask(laptop.port, 'GET', '/v1/status?verbose'));
  await expect
    .poll(async () => ((await verbose())['reach'] as Parameters<typeof reachText>[0][]).map(reachText))
    .toEqual([
      'laptop: its own machine can read and write',
      'n1: clients with a token can read and write; nodes with credentials can join',
    ]);
  expect(await verbose()).not.toHaveProperty('token_gaps');
});

test('a client fails with not_allowed in every kind of call', async () => {
  const { laptop } = await secured(PRIVATE);
  const client = connect(laptop.url, { timeout: '10m' });
  const calls = [
    () => client.get('k'),
    () => client.exists('k'),
    () => client.getMany(['k', 'l']),
    () => client.put('k', 'v'),
    () => client.increment('n'),
    () => client.wait('k'),
    () => client.claim('lock', { wait: '10m' }),
    () => client.queue('q').add('task'),
    () => client.watch()[Symbol.asyncIterator]().next(),
  ];
  for (const call of calls)
    await expect(call()).rejects.toMatchObject({ code: 'not_allowed', message: expect.not.stringContaining('TOKEN') });
});

test.for(['auto', 'true', 'false'] as const)(
  'a node that its seed refuses waits, with --inbound %s',
  async (inbound) => {
    const headers = { 'X-REPRAM-Node': '1.0.0', 'X-REPRAM-Error': 'not_allowed' };
    const seed = createServer((_, res) => res.writeHead(403, headers).end('not in --allow-from')).listen(
      0,
      '127.0.0.1',
    );
    await once(seed, 'listening');
    onTestFinished(() => void seed.close());
    const peers = [{ host: '127.0.0.1', port: (seed.address() as AddressInfo).port }];
    const warn = vi.fn();
    const node = await nodes.start({ inbound, peers }, { ...silentLog, warn });
    await expect.poll(() => JSON.stringify(warn.mock.calls)).toContain('--allow-from');
    expect(await status(node)).toMatchObject({ cluster_id: null });
    expect((await ask(node.port, 'GET', '/readyz')).status).toBe(503);
  },
);
