// Node.js reads NODE_EXTRA_CA_CERTS only at startup, so these tests run the built command.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { json } from 'node:stream/consumers';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { CLI, freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { startTestNode } from '../contract/support/test-node.js';
import { Certificates } from '../support/certificates.js';
import { DAY_S, independentLine, independentPublicKey, KEYS } from '../support/root-lists.js';

/** Gives any Node.js release the bug that src/client/server-identity.ts works around. */
const IPV6_BUG = `
  import tls from 'node:tls';
  const check = tls.checkServerIdentity;
  tls.checkServerIdentity = (host, cert) => check(host.includes(':') ? 'unmatched.test' : host, cert);`;

const certificates = await Certificates.create('ca');
afterAll(() => certificates.remove());
const own = await certificates.issue('ca', 'own', { names: ['::1'] });
const other = await certificates.issue('ca', 'other', { names: ['::2', '127.0.0.1'] });

async function serve({ tlsCertFile, tlsKeyFile } = own): Promise<{ server: Server; url: string }> {
  const server = createServer({ cert: readFileSync(tlsCertFile), key: readFileSync(tlsKeyFile) });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '::1'), 'listening');
  return { server, url: `https://[::1]:${(server.address() as AddressInfo).port}` };
}

describe.for([
  ['this Node.js', []],
  ['a Node.js that matches no IPv6 address', ['--import', `data:text/javascript,${encodeURIComponent(IPV6_BUG)}`]],
] as const)('on %s', ([, flags]) => {
  async function start(env: NodeJS.ProcessEnv, port?: number): Promise<NodeProcess> {
    const variables = { NODE_EXTRA_CA_CERTS: own.tlsCaFile, ...env };
    const command = [process.execPath, ...flags, CLI];
    const httpPort = port ?? (await freePort());
    const node = new NodeProcess(`n${httpPort}`, httpPort, variables, { command });
    onTestFinished(() => node.kill());
    return node.start();
  }

  test('a node attaches through an https:// proxy at an IPv6 address', async () => {
    const parent = await startTestNode({ drainTimeoutMs: 100 });
    const { server, url } = await serve();
    onTestFinished(() => parent.stop());
    server.on('connect', (_, socket) => {
      const inner = connect(parent.port, '127.0.0.1');
      for (const end of [socket, inner]) end.on('error', () => undefined);
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      socket.pipe(inner).pipe(socket);
    });
    const node = await start({ HTTPS_PROXY: url, REPRAM_INBOUND: 'false', REPRAM_PEERS: `hidden.test:${parent.port}` });
    await expect.poll(() => node.put('k', 'v')).toBe(201);
    expect(await parent.client.get('k')).toBe('v');
  });

  test('a node rejects a proxy whose certificate is for other addresses', async () => {
    const { url } = await serve(other);
    const node = await start({ HTTPS_PROXY: url, REPRAM_INBOUND: 'false', REPRAM_PEERS: 'hidden.test:80' });
    await expect.poll(() => node.log).toContain('the proxy in HTTPS_PROXY has a certificate for another name');
  });

  test('--omega-url may have an IPv6 address', async () => {
    const port = await freePort();
    const { server, url } = await serve();
    const roots = [`127.0.0.1:${port}`];
    server.on('request', (_, res) => res.end(independentLine(Math.floor(Date.now() / 1000) + DAY_S, roots, KEYS.seed)));
    const node = await start({ REPRAM_OMEGA_URL: url, REPRAM_OMEGA_PUBKEY: independentPublicKey(KEYS.seed) }, port);
    await expect.poll(() => node.json('/v1/status')).toMatchObject({ omega: { root: true } });
  });

  test('--heal-url may have an IPv6 address', async () => {
    const { server, url } = await serve();
    const orders: unknown[] = [];
    server.on('request', async (req, res) => {
      orders.push(await json(req));
      res.end();
    });
    const group = { REPRAM_GROUP: 'managers', REPRAM_GROUP_SIZE: '3', REPRAM_HEAL_URL: url, REPRAM_HEAL_AFTER: '1s' };
    const first = await start({ ...group, REPRAM_LOGICAL_ID: 'L1' });
    const resume = () => fetch(`${first.url}/v1/cluster/groups/managers/resume`, { method: 'POST' });
    await expect.poll(async () => (await resume()).status).toBe(200);
    await expect.poll(() => orders).toContainEqual(expect.objectContaining({ verb: 'start', logical_id: 'L2' }));
  });
});
