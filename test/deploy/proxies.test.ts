import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { eventually, freePort, signalGroup, startGroup } from '../../scripts/lib/node-process.js';
import { tlsFetch } from '../../scripts/lib/tls-fetch.js';
import { MAX_VALUE_BYTES } from '../../src/basics/limits.js';
import { connect, type Repram, TooLarge } from '../../src/client/index.js';
import type { NodeConfig } from '../../src/config/node-config.js';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from '../contract/support/test-node.js';
import { parentOf, status } from '../contract/support/tree-nodes.js';
import { Certificates } from '../support/certificates.js';
import { closedPort, keepClosed } from '../support/closed-port.js';
import { listening } from '../support/listening.js';
import { type ProxyRoute, routesOf } from '../support/proxy-routes.js';
import { PROXIES, type ReverseProxy } from './support/proxies.js';

const KEYS = ['a//b', '/a/', 'inbox%2F1', 'inbox/1', 'a/./b', 'a/../b', '../cluster/nodes', '100%', 'ü ?#+;&\\.txt'];
/** nginx rejects these in a path. */
const REJECTED_KEYS = ['nul\0', '../../../up'];
/** A proxy and a node could read each of these differently. */
const ODD = [
  '//v1/cluster/nodes',
  '/v1/%63luster/nodes',
  '/v1%2Fcluster/nodes',
  '/v1/cluster/nodes?/v1/data/',
  '/v1/cluster/nodes/../../data/k',
  '/v1/cluster/nodes/..%2F..%2Fdata/k',
  '/v1/cluster/nodes?/v1/queues/',
  '/v1/cluster/nodes/../../queues/q',
  ...['keys', 'read', 'increment'].map((name) => `/v1/${name}/../cluster/nodes`),
  'https://localhost/v1/cluster/nodes',
];
/** These start with an open prefix. The node must read the rest as a key or a queue, and never as another route. */
const ODD_NAMES = ['/v1/data/', '/v1/queues/'].flatMap((prefix) =>
  ['../', '%2e%2e/', '..%2F', '%252e%252e/', '..;/', '..\\', '/../../', 'q/add/../../../'].flatMap((up) =>
    ['cluster/tasks', 'metrics', 'replica', 'gossip/mux', 'ws'].map((route) => prefix + up + route),
  ),
);
const MCP_HEADERS = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };

const certificates = await Certificates.create('ca');
const tls = await certificates.issue('ca', 'proxy');
const ca = certificates.read('ca.pem');
const clusterSecrets = ['a secret that only this test knows'];
const running: RunningNode[] = [];
/** Has no admin token, so the proxy's configuration alone has to keep the admin routes closed. */
let node: RunningNode;
let unready: RunningNode;
let routes: readonly ProxyRoute[];
/** One node per proxy, which allows each address a single request. */
let stricts: RunningNode[];

async function start(overrides: Partial<NodeConfig>): Promise<RunningNode> {
  const started = await startTestNode({ clusterSecrets, trustProxy: true, ...overrides });
  running.push(started);
  return started;
}

async function startReady(overrides: Partial<NodeConfig> = {}): Promise<RunningNode> {
  const started = await start(overrides);
  await eventually(async () => (await fetch(`${started.url}/readyz`)).ok, 'the node to be ready');
  return started;
}

beforeAll(async () => {
  copyFileSync(tls.tlsCertFile, certificates.path('proxy.crt'));
  copyFileSync(tls.tlsKeyFile, certificates.path('proxy.crt.key'));
  // A new node takes two seconds to become ready, so start them all at once.
  [node, ...stricts] = await Promise.all([startReady(), ...PROXIES.map(() => startReady({ rateLimit: 0.01 }))]);
  routes = await routesOf(node.url);
  // An attached node is not ready until it finds a parent.
  unready = await start({ inbound: 'false', peers: [{ host: '127.0.0.1', port: await closedPort() }] });
});

afterAll(async () => {
  await Promise.all(running.map((each) => each.stop()));
  certificates.remove();
});

/** Sends the path exactly as given, which `fetch` doesn't. */
async function open(port: number, path: string, method = 'GET', headers: OutgoingHttpHeaders = {}, body?: string) {
  const options = { host: '127.0.0.1', servername: '', port, path, method, headers, ca, agent: false };
  const [answer] = await once(request(options).end(body), 'response');
  return answer as IncomingMessage;
}

async function ask(...call: Parameters<typeof open>) {
  const answer = await open(...call);
  return { status: answer.statusCode, headers: answer.headers, text: await text(answer) };
}

async function launch(proxy: ReverseProxy, nodes: readonly { readonly port: number }[], letsNodesAttach = false) {
  const port = await freePort();
  const folder = certificates.directory;
  const site = { folder, port, nodes: nodes.map((each) => `127.0.0.1:${each.port}`), letsNodesAttach };
  const child = startGroup(proxy.prepare(site), { ...proxy.env, HOME: folder });
  let log = '';
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (log += chunk));
  const isOver = async (): Promise<boolean> =>
    child.exitCode !== null || (await ask(port, '/livez')).status !== undefined;
  await eventually(isOver, `${proxy.name} to listen`, 60_000);
  expect(child.exitCode, log).toBeNull();
  return {
    port,
    stop: async () => void (child.pid && signalGroup(child.pid, 'SIGKILL') && (await once(child, 'exit'))),
  };
}

/** Starts a POST, and returns a function that disconnects. */
function startPost(port: number, version: string, path: string, body?: string): () => void {
  const ignore = (): void => undefined;
  if (version === '1.1') {
    const options = { host: '127.0.0.1', port, path, method: 'POST', headers: MCP_HEADERS, ca, agent: false };
    const post = request(options).on('error', ignore).end(body);
    return () => post.destroy();
  }
  const session = connectHttp2(`https://127.0.0.1:${port}`, { ca, servername: '' }).on('error', ignore);
  session
    .request({ ':method': 'POST', ':path': path, ...MCP_HEADERS })
    .on('error', ignore)
    .end(body);
  return () => session.destroy();
}

async function untilWaiting(count: number): Promise<void> {
  const metrics = async (): Promise<string> => (await fetch(`${node.url}/metrics`)).text();
  await eventually(
    async () => (await metrics()).includes(`\nrepram_waits ${count}\n`),
    `${count} waiting calls`,
    20_000,
  );
}

/** A stand-in for a node, which a test can kill. It answers with its port and the body, and hangs up on `?lost`. */
async function standIn(keepsAlive: boolean) {
  const lost: string[] = [];
  const server = createServer(async (req, res) => {
    const body = await text(req).catch(() => '');
    // Without keep-alive, a write can't race with the end of an idle connection.
    if (!keepsAlive) res.setHeader('connection', 'close');
    if (!req.url?.endsWith('?lost')) return void res.end(`${port} ${body}`);
    lost.push(`${req.method} ${req.url}`);
    res.destroy();
  });
  const port: number = await listening(server);
  const close = (): void => server.close().closeAllConnections();
  onTestFinished(close);
  const kill = (): Promise<void> => {
    close();
    return keepClosed(port);
  };
  return { port, lost, kill };
}

async function launchWithStandIns(proxy: ReverseProxy, letsNodesAttach = false, keepsAlive = false) {
  const nodes = await Promise.all([1, 2, 3].map(() => standIn(keepsAlive)));
  const { port, stop } = await launch(proxy, nodes, letsNodesAttach);
  onTestFinished(stop);
  return { port, nodes };
}

async function callsEverything(client: Repram, prefix: string): Promise<void> {
  const key = `${prefix}note`;
  const lock = `${prefix}lock`;
  const waited = client.wait(key);
  expect(await client.put(key, { n: 1 }, { ttl: '10m' })).toMatchObject({ quorum: true, ttl: 600 });
  expect((await waited).json()).toEqual({ n: 1 });
  expect([await client.exists(key), await client.getJson(key, { quorum: true })]).toEqual([true, { n: 1 }]);
  expect(await client.getInfo(key)).toMatchObject({ size: 7, ttl: 600 });
  expect(await client.list(prefix)).toMatchObject([{ key }]);

  const changes = client.watch(prefix, { existing: true });
  expect((await changes.next()).value).toMatchObject({ kind: 'written', key });
  const created = await client.create(lock, 'ann');
  expect((await changes.next()).value).toMatchObject({ kind: 'written', key: lock });
  await changes.return();

  expect(await client.create(lock, 'bob')).toBeUndefined();
  expect(await client.replace(lock, 'cy', { etag: created?.version ?? '' })).toMatchObject({ key: lock });
  expect([await client.delete(lock), await client.get(lock)]).toEqual([true, undefined]);
  await (await client.claim(lock)).release();
  (await client.keep(`${prefix}present`, 'here')).stop();
  expect(await client.keys(prefix)).toEqual([key, `${prefix}present`]);
  expect([...(await client.getMany([key, lock])).keys()]).toEqual([key]);
  expect(await client.increment(`${prefix}count`)).toMatchObject({ value: 1 });

  const queue = client.queue(prefix.replaceAll('/', ':'));
  const { id } = await queue.add('task', { maxAttempts: 1 });
  await queue.take();
  expect(await queue.listTasks()).toMatchObject([{ id, state: 'running' }]);
  expect(await queue.requeue(id)).toBe(true);
  await (await queue.take())?.retry();
  expect(await queue.listSetAside()).toMatchObject([{ id }]);
  expect(await queue.restore(id)).toBe(true);
  await (await queue.take())?.done();
  expect(await queue.stats()).toMatchObject({ waiting: 0, running: 0 });
}

for (const proxy of PROXIES) {
  describe.skipIf(proxy.env === undefined)(`the configuration for ${proxy.name}`, () => {
    const trusting = tlsFetch({ ca });
    let port = 0;
    let client: Repram;

    beforeAll(async () => {
      const launched = await launch(proxy, [node, node, node]);
      port = launched.port;
      client = connect(`https://127.0.0.1:${port}`, { fetch: trusting });
      return launched.stop;
    });

    it('carries every client call over HTTP', () => callsEverything(client, `${proxy.name}/http/`));

    it('carries every client call with a session', async () => {
      let replies = 0;
      class Trusting extends WebSocket {
        constructor(url: string) {
          super(url, { ca });
          this.on('message', () => replies++);
        }
      }
      const withSession = connect(`https://127.0.0.1:${port}`, { fetch: trusting, WebSocket: Trusting });
      await callsEverything(withSession, `${proxy.name}/session/`);
      expect(replies).toBeGreaterThan(0);
    });

    it('passes every client route to the node', async () => {
      for (const { method, path } of routes.filter(({ isOpen }) => isOpen)) {
        for (const target of [path, `${path}?a=b`]) {
          const answer = await open(port, target, method);
          answer.destroy();
          expect(answer.headers, `${method} ${target}`).toHaveProperty('x-repram-node');
        }
      }
    });

    // Only Caddy's configuration offers HTTP/2 in every version.
    describe.for(proxy.name === 'Caddy' ? ['1.1', '2'] : ['1.1'])('over HTTP/%s', (version) => {
      it.for(['worker', 'agent'])('gives no task to a disconnected %s', async (taker) => {
        const queue = `${proxy.name}-${version}-${taker}`;
        const params = { name: 'repram_take_task', arguments: { queue, timeout_seconds: 50 } };
        const toolCall = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params });
        await untilWaiting(0);
        const disconnect =
          taker === 'agent'
            ? startPost(port, version, '/mcp', toolCall)
            : startPost(port, version, `/v1/queues/${queue}/take?wait=50`);
        await untilWaiting(1);
        disconnect();
        await untilWaiting(0);
        await client.queue(queue).add('task');
        const { text } = await ask(port, `/v1/queues/${queue}/take`, 'POST');
        expect(JSON.parse(text)).toMatchObject({ task: { attempts: 1 } });
      });
    });

    it('passes keys unchanged', async () => {
      for (const key of [...KEYS, ...REJECTED_KEYS]) {
        await client.put(key, proxy.name + key);
        expect(await node.client.get(key)).toBe(proxy.name + key);
      }
      for (const key of ['raw//b', 'raw/./b', 'raw/../b', '../cluster/nodes']) {
        await ask(port, `/v1/data/${key}`, 'PUT', {}, `${proxy.name} raw`);
        expect(await node.client.get(key), key).toBe(`${proxy.name} raw`);
      }
    });

    it('carries the largest value, and lets the node reject a larger one', async () => {
      const value = randomBytes(MAX_VALUE_BYTES);
      await client.put('largest', value);
      expect(value.equals((await client.getBytes('largest')) ?? Buffer.of())).toBe(true);
      await expect(client.put('largest', Buffer.alloc(MAX_VALUE_BYTES + 1))).rejects.toBeInstanceOf(TooLarge);
      await client.delete('largest');
    });

    it.for(['/v1/watch', '/v1/events'])('does not hold back the events of %s', async (path) => {
      const stream = await open(port, path);
      expect(String(await once(stream, 'data'))).toContain('hello');
      stream.destroy();
    });

    it('serves agents, browsers and the status page', async () => {
      for (const path of ['/mcp', '/mcp/']) {
        const tools = await ask(port, path, 'POST', MCP_HEADERS, '{"jsonrpc":"2.0","id":1,"method":"tools/list"}');
        expect(tools.text).toContain('repram_store');
      }
      const origin = 'https://app.example';
      const preflight = await ask(port, '/v1/data/k', 'OPTIONS', { origin, 'access-control-request-method': 'PUT' });
      expect(preflight).toMatchObject({ status: 200, headers: { 'access-control-allow-origin': origin } });
      for (const path of ['/', '/readyz?verbose', '/v1/health', '/v1/status', '/v1/topology', '/v1/overview'])
        expect((await ask(port, path, 'GET', { accept: 'text/html' })).status, path).toBe(200);
    });

    it('keeps the admin and peer routes closed', async () => {
      expect((await fetch(`${node.url}/v1/cluster/nodes`)).status).toBe(200);
      const forged = [
        { host: 'localhost' },
        { host: 'localhost', 'x-forwarded-for': '127.0.0.1', connection: 'close, X-Forwarded-For' },
        { host: 'localhost', connection: 'upgrade', upgrade: 'websocket' },
      ];
      const closed = [...routes.filter(({ isOpen }) => !isOpen), ...ODD.map((path) => ({ method: 'GET', path }))];
      for (const headers of forged) {
        for (const { method, path } of closed) {
          const answer = await ask(port, path, method, headers);
          expect([400, 404], path).toContain(answer.status);
          expect(answer.headers, path).not.toHaveProperty('x-repram-node');
        }
      }
    });

    it('reaches no other route through an open prefix', async () => {
      for (const path of ODD_NAMES) {
        const { status, text } = await ask(port, path, 'GET', { host: 'localhost' });
        expect([400, 404], path).toContain(status);
        expect(text, path).toMatch(path.startsWith('/v1/data/') ? /^$/ : /^(Invalid queue|Not found. The calls are)/);
      }
    });

    it('names the real client, whatever the client claims', async () => {
      const strict = stricts[PROXIES.indexOf(proxy)] as RunningNode;
      const { port, stop } = await launch(proxy, [strict, strict, strict]);
      onTestFinished(stop);
      const claiming = async (address: string) =>
        (await ask(port, '/v1/health', 'GET', { 'x-forwarded-for': address, 'x-real-ip': address })).status;
      expect([await claiming('192.0.2.1'), await claiming('192.0.2.2')]).toEqual([200, 429]);
    });

    it.for(['x-forwarded-for', 'x-real-ip'])(
      'passes on a public client that a load balancer names in %s',
      async (name) => {
        const from = async (address: string) => (await ask(port, '/v1/keys', 'GET', { [name]: address })).status;
        expect([await from('198.51.100.7'), await from('10.1.2.3')]).toEqual([403, 200]);
      },
    );

    it('lets a node attach once that line is uncommented', async () => {
      const { port, stop } = await launch(proxy, [node, node, node], true);
      onTestFinished(stop);
      const laptop = await start({ ...tls, inbound: 'false', peers: [{ host: '127.0.0.1', port }] });
      await node.client.put(`down/${port}`, 'from the cluster');
      expect((await laptop.client.wait(`down/${port}`)).text()).toBe('from the cluster');
      expect(await laptop.client.put(`up/${port}`, 'from the laptop')).toMatchObject({ quorum: true });
      expect(await node.client.get(`up/${port}`)).toBe('from the laptop');
      await laptop.stop();
    });

    it('lets a node without a certificate attach to its URL, and leave a member that stops', async () => {
      const first = await startReady();
      const join = () => startReady({ peers: [{ host: '127.0.0.1', port: first.port }] });
      const members = [first, ...(await Promise.all([join(), join()]))];
      const { port, stop } = await launch(proxy, members, true);
      onTestFinished(stop);
      const peers = [{ host: '127.0.0.1', port, url: `https://127.0.0.1:${port}` }];
      const laptop = await startReady({ inbound: 'false', peers, tlsCaFile: tls.tlsCaFile });
      const parent = await parentOf(laptop);
      await members.find(({ nodeId }) => nodeId === parent)?.stop();
      expect(await laptop.client.put('k', 'v')).toMatchObject({ quorum: true });
      expect(await status(laptop)).toMatchObject({ parent: { http_port: port } });
      await laptop.stop();
    });

    it('spreads the attempts to attach from one address', async () => {
      const { port } = await launchWithStandIns(proxy, true);
      const answers = await Promise.all(Array.from({ length: 30 }, () => ask(port, '/v1/ws')));
      expect(new Set(answers.map(({ text }) => text)).size).toBeGreaterThan(1);
    });

    // Only nginx treats reads and writes differently.
    it.for(proxy.name === 'nginx' ? ['GET', 'PUT'] : ['PUT'])('sends each %s past a dead node', async (method) => {
      const { port, nodes } = await launchWithStandIns(proxy);
      const { text: mine } = await ask(port, '/v1/data/k');
      await nodes.find((each) => mine === `${each.port} `)?.kill();
      if (!proxy.retries) await eventually(async () => (await ask(port, '/livez')).status === 200, 'the next check');
      // The value is too large to arrive together with the headers.
      const value = method === 'PUT' ? 'v'.repeat(200_000) : undefined;
      const answers = await Promise.all(Array.from({ length: 12 }, () => ask(port, '/v1/data/k', method, {}, value)));
      expect(answers.map(({ status }) => status)).toEqual(Array(12).fill(200));
      for (const { text } of answers) {
        expect(text.startsWith(mine)).toBe(false);
        expect(text.split(' ')[1]?.length).toBe(value?.length ?? 0);
      }
    });

    it('answers 502 or 503 if all nodes are dead', async () => {
      const { port, nodes } = await launchWithStandIns(proxy);
      for (const node of nodes) await node.kill();
      expect([502, 503]).toContain((await ask(port, '/v1/data/k', 'PUT', {}, 'v')).status);
    });

    it('never repeats a write that a node has received', async () => {
      const { port, nodes } = await launchWithStandIns(proxy);
      expect((await ask(port, '/v1/data/k?lost', 'PUT', {}, 'v')).status).toBe(502);
      expect((await ask(port, '/v1/data/k?lost', 'DELETE')).status).toBe(502);
      expect((await ask(port, '/v1/increment?lost', 'POST')).status).toBe(502);
      expect(nodes.flatMap(({ lost }) => lost)).toHaveLength(3);
    });

    it('passes on an idempotency key', async () => {
      const echo = createServer((req, res) => res.end(req.headers['idempotency-key']));
      onTestFinished(() => void echo.close().closeAllConnections());
      const { port, stop } = await launch(proxy, Array(3).fill({ port: await listening(echo) }));
      onTestFinished(stop);
      expect((await ask(port, '/v1/increment', 'POST', { 'idempotency-key': 'order 7' })).text).toBe('order 7');
    });

    it('never repeats any change on a reused connection, even with an idempotency key', async () => {
      let site = await launchWithStandIns(proxy, true);
      for (const { method, path, isOpen } of routes) {
        if (!isOpen || method === 'GET' || method === 'HEAD') continue;
        // This leaves an idle connection to a node. It fails once nginx has marked all nodes as failed.
        while ((await ask(site.port, '/livez')).status !== 200) site = await launchWithStandIns(proxy, true);
        const headers = { 'idempotency-key': 'k', 'x-idempotency-key': 'k' };
        expect((await ask(site.port, `${path}?lost`, method, headers)).status, path).toBe(502);
        expect(site.nodes.flatMap(({ lost }) => lost.splice(0))).toEqual([`${method} ${path}?lost`]);
      }
    });

    if (proxy.checksReadiness) {
      it('sends no clients to a node that is not ready', async () => {
        const { port, stop } = await launch(proxy, [unready, unready, unready]);
        onTestFinished(stop);
        await eventually(async () => (await ask(port, '/livez')).status === 503, 'the proxy to find no ready node');
      });
    }
  });
}
