import { mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { ClientAccess } from '../../../src/api/calls/client-access.js';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { connect } from '../../../src/client/index.js';
import { printConfigJson } from '../../../src/config/resolve.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { systemFiles } from '../../../src/host/data-dir/files.js';
import { ClientTokens } from '../../../src/network/http/client-tokens.js';
import { HttpServer, type RequestHandler } from '../../../src/network/http/http-server.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { RecordingLog } from '../../support/ports.js';
import { resolve } from '../../unit/config/input.js';
import { ask, json } from '../support/ask.js';
import { RawConnection } from '../support/raw-connection.js';
import { connectBySession, encodeCalls, openSession } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';

const READER = 'token-of-the-reader';
const WRITER = 'token-of-the-writer';
const LATER = 'token-that-comes-later';
const SECRETS = { secret: 'secret-of-the-cluster', former: 'secret-of-before', admin: 'token-of-the-admins' };
const OTHERS = ['a-key-of-a-client', 'a-value-of-a-client', 'token-of-nobody-here', 'a-token-in-a-bad-file'];
const ALL = [READER, WRITER, LATER, ...Object.values(SECRETS), ...OTHERS];

const nodes = new TreeNodes({}, { tokensPollMs: 50 });
const log = new RecordingLog();
let directory = '';
let first: RunningNode;
let laptop: RunningNode;

const bearer = (token: string) => ({ headers: [`Authorization: Bearer ${token}`] });
const statusOf = async (method: string, path: string, request = {}) =>
  (await ask(first.port, method, path, request)).status;

const changesFor = (token: string) => connect(first.url, { token }).watch('later', { existing: true });

/** Points the symlink at a new file, as Kubernetes does when it updates a secret. */
async function turnTo(name: string, text: string): Promise<void> {
  await writeFile(join(directory, name), text);
  await symlink(name, join(directory, 'new'));
  await rename(join(directory, 'new'), join(directory, 'tokens'));
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'tokens-'));
  await turnTo('1', `${READER} reader read\n${WRITER} writer read,write\n`);
  const config = {
    clientTokensFile: join(directory, 'tokens'),
    clusterSecrets: [SECRETS.secret, SECRETS.former],
    adminToken: SECRETS.admin,
  };
  const start = (nodeId: string, seeds: readonly RunningNode[], inbound: 'true' | 'false') => {
    const peers = seeds.map(({ port }) => ({ host: '127.0.0.1', port }));
    return nodes.start({ nodeId, inbound, peers, ...config }, log);
  };
  first = await start('first', [], 'true');
  const second = await start('second', [first], 'true');
  laptop = await start('laptop', [second], 'false');
  await Promise.all([first.caughtUp, second.joined, laptop.joined]);
});

afterAll(async () => {
  await nodes.stop();
  await rm(directory, { recursive: true });
});

test('clients need a token, but peers and supervisors do not', async () => {
  const paths = [
    '/v1/data/k',
    '/v1/keys',
    '/v1/locks',
    '/v1/watch',
    '/v1/events',
    '/v1/status',
    '/v1/topology',
    '/v1/overview',
  ];
  for (const path of paths) {
    expect(await ask(first.port, 'GET', path)).toMatchObject({
      status: 401,
      headers: { 'www-authenticate': 'Bearer' },
    });
    expect([path, await statusOf('GET', path, bearer('token-of-nobody-here'))]).toEqual([path, 403]);
  }
  for (const path of ['/livez', '/readyz', '/', '/v1/health', '/v1/metrics', '/metrics']) {
    expect([path, await statusOf('GET', path)]).toEqual([path, 200]);
  }
  expect(await statusOf('POST', '/v1/change', { ...bearer(READER), body: '{"changes":[]}' })).toBe(403);
  expect(await statusOf('POST', '/v1/read', { body: '{"keys":[]}' })).toBe(401);
  expect(await statusOf('POST', '/v1/read', { ...bearer(READER), body: '{"keys":[]}' })).toBe(200);
  for (const path of ['/v1/increment?key=k', '/v1/queues/jobs/add', '/v1/queues/jobs/take'])
    expect([await statusOf('POST', path), await statusOf('POST', path, bearer(READER))]).toEqual([401, 403]);
  expect(await statusOf('GET', '/v1/queues/jobs')).toBe(401);
  expect(await statusOf('PUT', '/v1/data/k', { body: 'x' })).toBe(401);
  expect(await ask(first.port, 'PUT', '/v1/data/k', { ...bearer(READER), body: 'x' })).toMatchObject({ status: 403 });
  expect(await ask(first.port, 'DELETE', '/v1/data/k', bearer(READER))).toMatchObject({ status: 403 });
  expect(await statusOf('PUT', '/v1/data/k', { ...bearer(WRITER), body: 'x' })).toBe(201);
  expect(await statusOf('GET', '/v1/data/k', bearer(READER))).toBe(200);
  // Admin and client tokens are not interchangeable.
  expect(await statusOf('GET', '/v1/keys', bearer(SECRETS.admin))).toBe(403);
  expect(await statusOf('GET', '/v1/cluster/nodes', bearer(WRITER))).toBe(403);
});

test('both metrics paths require a token if metrics are protected', async () => {
  const { port } = await nodes.start({ clientToken: READER, protectMetrics: true });
  for (const path of ['/v1/metrics', '/metrics']) {
    expect([path, (await ask(port, 'GET', path)).status]).toEqual([path, 401]);
    expect([path, (await ask(port, 'GET', path, bearer(READER))).status]).toEqual([path, 200]);
  }
});

test('nodes still report their children to each other', async () => {
  const carried = async () => {
    const { nodes: all } = json(await ask(first.port, 'GET', '/v1/overview', bearer(READER))) as { nodes: object[] };
    return all;
  };
  await expect.poll(carried).toContainEqual(expect.objectContaining({ id: 'second', children: ['laptop'] }));
});

test('the clients send their token and report why it was rejected', async () => {
  const [writer, reader] = [WRITER, READER].map((token) => connect(laptop.url, { token }));
  await writer?.put('a-key-of-a-client', 'a-value-of-a-client');
  await expect.poll(() => reader?.get('a-key-of-a-client')).toBe('a-value-of-a-client');
  const readerBySession = await connectBySession(first.port, { token: READER });
  for (const client of [reader, readerBySession]) {
    await expect(client?.put('k', 'x')).rejects.toThrow('403: The client token of "reader" is read-only');
  }
  await expect(connect(first.url).get('k')).rejects.toMatchObject({ name: 'Refused', status: 401 });
  expect(() => connect(first.url, { token: 'token-of-\nnobody' })).toThrow(
    /^invalid token: expected only letters(?!.*nobody)/,
  );
  await first.client.put('own', 'the program of a node needs none');
  const options = { url: first.url, timeoutMs: 30_000 };
  const api = new ApiClient({ request: createHttpRequest() }, { ...options, token: READER });
  expect((await api.status()).node_id).toBe('first');
  await expect(new ApiClient({ request: createHttpRequest() }, options).status()).rejects.toThrow('returned 401');
});

test('removing a token from the file revokes it and closes its streams, without affecting other tokens', async () => {
  const writer = connect(first.url, { token: WRITER });
  const session = await openSession(first.port);
  const askSession = async (id: number) => {
    session.ws.send(encodeCalls([[id, { operation: OPERATIONS.GET, key: 'k' }]]));
    await vi.waitUntil(() => session.answers.has(id));
    return session.answers.get(id)?.status;
  };
  expect(await askSession(1)).toBe(401);
  session.ws.send(encodeCalls([[0, { operation: OPERATIONS.TOKEN, key: '', body: READER }]]));
  session.ws.send(encodeCalls([[9, { operation: OPERATIONS.WAIT, key: 'never', ttl: 300 }]]));
  expect(await askSession(2)).toBe(200);
  const [kept = changesFor(WRITER), ended = kept] = [WRITER, READER].map(changesFor);
  await writer.put('later/1', 'x');
  for (const changes of [kept, ended]) expect((await changes.next()).value).toMatchObject({ key: 'later/1' });
  await turnTo('2', `${WRITER} writer read,write\n${LATER} later read\n`);
  await expect(ended.next()).rejects.toMatchObject({ status: 403 });
  await expect.poll(() => statusOf('GET', '/v1/keys', bearer(READER))).toBe(403);
  expect(await askSession(3)).toBe(403);
  expect(session.answers.get(9)?.status).toBe(403);
  session.ws.close();
  await writer.put('later/2', 'x');
  expect((await kept.next()).value).toMatchObject({ key: 'later/2' });
  await kept.return();
  await turnTo('3', 'a-token-in-a-bad-file\n');
  await expect.poll(() => log.messages('warn').join()).toContain('line 1: invalid name');
  expect(await statusOf('GET', '/v1/keys', bearer(LATER))).toBe(200);
});

test('a request is no longer tracked once its connection has closed', async () => {
  const config = { clientToken: WRITER, clientTokensFile: undefined, clusterSecrets: [] };
  const tokens = await ClientTokens.open(config, systemFiles);
  const access = new ClientAccess(tokens);
  const holderOf = vi.spyOn(tokens, 'holderOf');
  const server = new HttpServer();
  const admit: RequestHandler = (req, res) => void access.admit(req, res, '/v1/watch', 'read');
  const handlers = { request: admit, expectation: admit, unknownExpectation: admit };
  const connection = await RawConnection.open(await server.listen(0, '127.0.0.1', () => handlers));
  try {
    connection.send(`GET /v1/watch HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer ${WRITER}\r\n\r\n`);
    await vi.waitFor(() => expect(holderOf).toHaveBeenCalledTimes(1));
    connection.reset();
    await expect.poll(() => server.openConnections).toBe(0);
    tokens.onChange?.();
    expect(holderOf).toHaveBeenCalledTimes(1);
  } finally {
    server.destroy();
  }
});

test('logs, printed configuration and errors never contain a token, secret, key or value', () => {
  const env = {
    REPRAM_CLIENT_TOKEN: WRITER,
    REPRAM_ADMIN_TOKEN: SECRETS.admin,
    REPRAM_CLUSTER_SECRET: SECRETS.secret,
    REPRAM_ALSO_ACCEPT_SECRET: SECRETS.former,
  };
  const good = resolve({ env });
  const flags = { 'client-token': WRITER, 'admin-token': SECRETS.admin, 'cluster-secret': SECRETS.secret };
  const bad = resolve({
    flags,
    env: { REPRAM_CLIENT_TOKEN: `${WRITER} ${READER}`, REPRAM_ADMIN_TOKEN: `${SECRETS.admin}!` },
  });
  if (!good.ok || bad.ok) throw new Error('expected one valid and one invalid configuration');
  const shown = [JSON.stringify(log.lines), printConfigJson(good.config, good.origins), ...bad.problems].join('\n');
  expect(log.lines.some(({ level }) => level === 'debug')).toBe(true);
  expect(ALL.filter((text) => shown.includes(text))).toEqual([]);
  expect(bad.problems.join()).toContain('use REPRAM_CLIENT_TOKEN, REPRAM_CLIENT_TOKENS_FILE or --client-tokens-file');
});

describe('a node that has been replaced', () => {
  const seen: (string | undefined)[] = [];
  const servers: Server[] = [];
  const serve = async (location?: string) => {
    const server = createServer((req, res) => {
      seen.push(req.headers.authorization);
      req.resume();
      if (location !== undefined) res.writeHead(307, { location: location + (req.url ?? '') }).end();
      else
        res
          .writeHead(req.headers.authorization === undefined ? 401 : 201, {
            'x-repram-node': '1.0.0',
            'x-original-ttl': '9',
          })
          .end();
    });
    servers.push(server.listen(0, '127.0.0.1'));
    await new Promise((resolve) => server.once('listening', resolve));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  afterAll(() => {
    for (const server of servers) server.close();
  });

  test('redirects clients, which forward their token only if the path is unchanged', async () => {
    const target = await serve();
    const moved = await serve(target);
    const elsewhere = await serve(`${target}/other`);
    const apiAt = (url: string) =>
      new ApiClient({ request: createHttpRequest() }, { url, timeoutMs: 30_000, token: WRITER });
    expect(await connect(moved, { token: WRITER }).put('k', 'x')).toMatchObject({ quorum: true });
    expect(await apiAt(moved).put('k', Buffer.from('x'))).toBe('stored');
    seen.length = 0;
    await expect(connect(elsewhere, { token: WRITER }).put('k', 'x')).rejects.toMatchObject({ status: 401 });
    await expect(apiAt(elsewhere).put('k', Buffer.from('x'))).rejects.toThrow('401');
    expect(seen).toEqual([`Bearer ${WRITER}`, undefined, `Bearer ${WRITER}`, undefined]);
  });
});
