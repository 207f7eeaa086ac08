import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, createConnection, createServer as createTcpServer, type Socket } from 'node:net';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { clientsOf } from '../../../src/cli/api-clients.js';
import { clusterClient } from '../../../src/cli/cluster-client.js';
import { messageOf } from '../../../src/cli/errors.js';
import { createClient } from '../../../src/client/create-client.js';
import { mayHaveHappened, NotReachable } from '../../../src/client/errors.js';
import type { RunningNode } from '../../../src/node/node.js';
import { closedPort } from '../../support/closed-port.js';
import { listening } from '../../support/listening.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
const tunnels: string[] = [];
const sockets: Socket[] = [];

/** A forward proxy that leads every tunnel to the node. */
const proxy = createServer().on('connect', (req, socket: Socket) => {
  tunnels.push(`${req.url} ${req.headers['proxy-authorization']}`);
  const inner = createConnection(node.port, '127.0.0.1');
  for (const end of [socket, inner]) sockets.push(end.on('error', () => undefined));
  socket.write('HTTP/1.1 200 OK\r\n\r\n');
  socket.pipe(inner).pipe(socket);
});

beforeAll(async () => {
  node = await startTestNode();
  await node.client.put('k', 'v');
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
});
beforeEach(() => {
  tunnels.length = 0;
});
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  proxy.close();
  await node.stop();
});

const unused = () => Promise.reject(new Error('ignored NODE_USE_ENV_PROXY'));

/** Returns both clients that commands use: the one of `status` and `events`, and the one of `get` and `watch`. */
async function clients(url: string, HTTP_PROXY = `me:pw@127.0.0.1:${portOf(proxy)}`, timeout = 60_000) {
  const io: Parameters<typeof clientsOf>[0] = {
    env: { NODE_USE_ENV_PROXY: '1', HTTP_PROXY },
    request: unused,
    openStream: unused,
    pause: unused,
    connect: async (nodes, options, exchange) => createClient(nodes, { fetch: unused, ...options }, exchange),
  };
  return { api: clientsOf(io, { url, timeout })[0], client: await clusterClient(io, { url, timeout }) };
}

type Clients = Awaited<ReturnType<typeof clients>>;

function portOf(server: typeof proxy): number {
  return (server.address() as AddressInfo).port;
}

async function read({ api, client }: Clients): Promise<unknown[]> {
  return [Buffer.from((await api.get('k'))?.bytes ?? []).toString(), await client.get('k')];
}

async function firstOf<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

/** One call for each way in which commands connect. */
const CALLS: Readonly<Record<string, (clients: Clients) => Promise<unknown>>> = {
  status: ({ api }) => api.status(),
  events: ({ api }) => firstOf(api.events()),
  get: ({ client }) => client.get('k'),
  watch: ({ client }) => firstOf(client.watch('', { existing: true })),
};

test('with NODE_USE_ENV_PROXY, requests go through the proxy and reuse their tunnel', async () => {
  const both = await clients('hidden.test');
  expect([await read(both), await read(both)].flat()).toEqual(['v', 'v', 'v', 'v']);
  expect(tunnels).toEqual(Array(2).fill(`hidden.test:8080 Basic ${btoa('me:pw')}`));
});

test.for(Object.entries(CALLS))('%s uses the proxy, except for loopback', async ([, call]) => {
  expect(await call(await clients(node.url))).toBeDefined();
  expect(tunnels).toEqual([]);
  expect(await call(await clients('hidden.test'))).toBeDefined();
  expect(tunnels).not.toEqual([]);
});

/** A proxy that sends `reply` and hangs up. Without a reply, it stays silent. */
async function faultyProxy(reply?: string) {
  const closes: Promise<unknown>[] = [];
  const server = createTcpServer((socket) => {
    closes.push(new Promise((resolve) => socket.on('error', () => undefined).on('close', resolve)));
    socket.once('data', () => reply === undefined || socket.end(reply));
  });
  onTestFinished(() => void server.close());
  return { url: `me:s3cret@127.0.0.1:${await listening(server)}`, closes };
}

test('watch keeps trying for its timeout, and then names the fault of the proxy', async () => {
  const { url } = await faultyProxy('HTTP/1.1 502 No\r\n\r\n');
  const failure = async () => CALLS.watch(await clients('hidden.test', url, 500)).catch(messageOf);
  await expect.poll(failure, { timeout: 20_000 }).toMatch(/the proxy in HTTP_PROXY did not connect to the target/);
});

describe.for(Object.entries(CALLS).filter(([name]) => name !== 'watch'))('the error of %s', ([, call]) => {
  const failure = async (proxyUrl: string, timeout?: number): Promise<string> => {
    const error = await call(await clients('hidden.test', proxyUrl, timeout)).catch((thrown: unknown) => thrown);
    return error instanceof NotReachable ? error.message : messageOf(error);
  };
  const START = 'cannot reach http://hidden.test:8080: the proxy in HTTP_PROXY';

  test.for([
    ['closed the connection without a response', ''],
    ['forbids the connection (403); it must allow CONNECT to this host and port', 'HTTP/1.1 403 No\r\n\r\n'],
    ['wants a valid login (407); put user:password@ in its URL', 'HTTP/1.1 407 No\r\n\r\n'],
    ['did not connect to the target (status 502)', 'HTTP/1.1 502 No\r\n\r\n'],
    ['does not speak HTTP; check its URL', 'SSH-2.0\r\n'],
  ])('says after one attempt that the proxy %s', async ([fault, reply]) => {
    const { url, closes } = await faultyProxy(reply);
    expect(await failure(url)).toBe(`${START} ${fault}`);
    await Promise.all(closes);
    expect(closes).toHaveLength(1);
  });

  test('names a silent proxy, and the connection ends with the call', async () => {
    const { url, closes } = await faultyProxy();
    // On a busy machine, a call may time out before it reaches the proxy.
    await expect.poll(() => failure(url, 100)).toBe(`${START} did not respond in time`);
    await Promise.all(closes);
  });

  test('names an unreachable proxy', async () => {
    expect(await failure(`127.0.0.1:${await closedPort()}`)).toContain(`${START} is unreachable (ECONNREFUSED)`);
  });

  test('names a malformed variable, but not its password', async () => {
    expect(await failure('me:s3cret@')).toMatch(/^(?!.*s3cret).*:8080: HTTP_PROXY is malformed/);
  });
});

test('a request that got no tunnel counts as unsent, so a conditional write may try another node', async () => {
  const { client } = await clients('hidden.test', (await faultyProxy('')).url);
  const { cause } = (await client.get('k').catch((thrown: unknown) => thrown)) as NotReachable;
  expect(mayHaveHappened(cause)).toBe(false);
});
