import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, createConnection, type Socket } from 'node:net';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { clientOf } from '../../src/cli/api-clients.js';
import { clusterClient } from '../../src/cli/cluster-client.js';
import { connect } from '../../src/client/index.js';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from './support/test-node.js';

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

/** Reads the key with both clients that commands use: the one of `get` and `status`, and the one of `claim`. */
async function read(url: string, HTTP_PROXY = `me:pw@127.0.0.1:${(proxy.address() as AddressInfo).port}`) {
  const io: Parameters<typeof clientOf>[0] = {
    env: { NODE_USE_ENV_PROXY: '1', HTTP_PROXY },
    request: unused,
    openStream: unused,
    pause: unused,
    connect: async (nodes, options) => connect(nodes, { fetch: unused, ...options }),
  };
  const flags = { url, timeout: 5000 };
  const value = await clientOf(io, flags).get('k');
  return [Buffer.from(value?.bytes ?? []).toString(), await (await clusterClient(io, flags)).get('k')];
}

test('with NODE_USE_ENV_PROXY, all commands go through the proxy', async () => {
  expect(await read('hidden.test')).toEqual(['v', 'v']);
  expect(tunnels).toEqual(Array(2).fill(`hidden.test:8080 Basic ${btoa('me:pw')}`));
});

test('no command sends loopback traffic to the proxy', async () => {
  expect(await read(node.url)).toEqual(['v', 'v']);
  expect(tunnels).toEqual([]);
});

test('a malformed proxy URL is reported without its password', async () => {
  await expect(read('hidden.test', 'me:s3cret@')).rejects.toThrow(/:8080: HTTP_PROXY is not a valid proxy URL$/);
});
