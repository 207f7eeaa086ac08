// Runs the simulator's model of Sopholeth as a process with real sockets. It serves only the routes that a cluster needs.
import { createServer, type IncomingMessage } from 'node:http';
import { formatHostPort, parseHostPort } from '../../src/basics/address.js';
import { systemClock, systemRng } from '../../src/runtime/system-clock.js';
import type { UpstreamPost } from '../sim/upstream/parts.js';
import { UpstreamNode } from '../sim/upstream/upstream-node.js';

const setting = (name: string): string => process.env[`NODE_${name}`] ?? '';
const id = setting('ID');
const enclave = setting('ENCLAVE');
const secret = setting('CLUSTER_SECRET');
const address = { host: setting('ADDRESS') || '127.0.0.1', port: Number(setting('HTTP_PORT')) };
const seeds = setting('PEERS')
  .split(',')
  .flatMap((seed) => parseHostPort(seed) ?? []);

const post: UpstreamPost = (to, path, body, headers, timeoutMs) =>
  fetch(`http://${formatHostPort(to)}${path}`, {
    method: 'POST',
    body,
    headers,
    signal: AbortSignal.timeout(timeoutMs),
  })
    .then(async (response) => ({ status: response.status, body: new Uint8Array(await response.arrayBuffer()) }))
    .catch(() => undefined);

const node = new UpstreamNode(
  { clock: systemClock, rng: systemRng, post },
  { id, address, enclave, seeds, secret, flavour: 'sopholeth' },
);

async function answer(request: IncomingMessage): Promise<{ status: number; body?: Uint8Array | string }> {
  const { pathname } = new URL(request.url ?? '', 'http://node');
  const body = Buffer.concat(await request.toArray());
  if (request.method === 'POST') return node.answer(pathname, request.headers as Record<string, string>, body);
  if (pathname === '/v1/health' || pathname === '/v1/topology')
    return { status: 200, body: JSON.stringify({ status: 'healthy', node_id: id, enclave, peers: node.peerInfos }) };
  const key = decodeURIComponent(pathname.replace('/v1/data/', ''));
  if (request.method === 'PUT') return { status: await node.put(key, body, 0) };
  const value = node.get(key);
  return value ? { status: 200, body: value.bytes } : { status: 404 };
}

createServer((request, response) => {
  answer(request).then(
    ({ status, body }) => response.writeHead(status).end(body),
    () => response.destroy(),
  );
}).listen(address.port, address.host, () => node.start());
