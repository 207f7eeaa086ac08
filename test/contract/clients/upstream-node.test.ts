// The clients and the commands on a node that answers like Sopholeth at 299d36e, which sends no identifying header.
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, beforeEach, expect, test } from 'vitest';
import { connect, type Repram } from '../../../src/client/index.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { listening } from '../../support/listening.js';
import { run } from '../../unit/cli/harness.js';

type Answer = readonly [status: number, headers?: Readonly<Record<string, string>>, body?: string];

const NOSNIFF = { 'x-content-type-options': 'nosniff' };
const TEXT = { ...NOSNIFF, 'content-type': 'text/plain; charset=utf-8' };
const IDENTITY = { status: 'healthy', node_id: 'up', network: 'private', enclave: 'default' };

const values = new Map<string, { readonly value: string; readonly ttl: number }>();
const requests: string[] = [];
/** Answers in place of the node, like a proxy or a successor. */
let intercept: (request: string) => Answer | undefined;

const json = (body: object): Answer => [200, { ...NOSNIFF, 'content-type': 'application/json' }, JSON.stringify(body)];

function answerTo(method: string, { pathname, searchParams }: URL, body: string): Answer {
  if (pathname === '/v1/health' || pathname === '/v1/status') return json(IDENTITY);
  if (pathname === '/v1/topology') return json({ ...IDENTITY, peers: [], children: null });
  if (pathname === '/v1/keys') return json({ keys: [...values.keys()] });
  if (!pathname.startsWith('/v1/data/')) return [404, TEXT, '404 page not found'];
  const key = decodeURIComponent(pathname.slice('/v1/data/'.length));
  if (key === '') return [400, TEXT, 'invalid key: a key must not be empty'];
  if (key.includes('/')) return [400, TEXT, 'invalid key: a key must not contain "/"'];
  if (method === 'DELETE') return [405];
  if (method === 'PUT') {
    if (key === 'full') return [507, TEXT, 'Node storage capacity exceeded'];
    values.set(key, { value: body, ttl: Math.max(300, Number(searchParams.get('ttl')) || 1800) });
    return [201, TEXT, 'OK'];
  }
  const { value, ttl } = values.get(key) ?? {};
  return value === undefined ? [404, NOSNIFF] : [200, { ...NOSNIFF, 'x-original-ttl': String(ttl) }, value];
}

async function respond(req: IncomingMessage, res: ServerResponse): Promise<void> {
  const { method = '' } = req;
  const target = new URL(req.url ?? '', 'http://node');
  const request = `${method} ${target.pathname}`;
  requests.push(request);
  const sent = await text(req);
  const [status, headers, body] = intercept(request) ?? answerTo(method, target, sent);
  res.writeHead(status, headers).end(body);
}

const server = createServer((req, res) => void respond(req, res));
const url = `http://127.0.0.1:${await listening(server)}`;
const request = createHttpRequest();
const client = (): Repram => connect(url, { WebSocket: false, onWarning: () => undefined });
const cli = (...words: string[]) => run({ answer: request, env: { REPRAM_URL: url } }, ...words);
const healthChecks = (): number => requests.filter((one) => one === 'GET /v1/health').length;

beforeEach(() => {
  values.clear();
  requests.length = 0;
  intercept = () => undefined;
});
afterAll(() => server.close().closeAllConnections());

test('plain calls work after one health check', async () => {
  const repram = client();
  expect(await repram.put('a', 'x', { ttl: 600, exactTtl: true })).toMatchObject({ ttl: 600, quorum: true });
  expect(await repram.put('5%', 'y', { ttl: 5 })).toMatchObject({ ttl: 300, adjusted: 'raised' });
  expect([await repram.get('a'), await repram.get('b'), await repram.keys()]).toEqual(['x', undefined, ['a', '5%']]);
  expect([...(await repram.getMany(['b', '5%'])).keys()]).toEqual(['5%']);
  expect(healthChecks()).toBe(1);
});

test('putMany writes each key alone, and deleteMany deletes nothing', async () => {
  const repram = client();
  const written = await repram.putMany({ a: 'x', b: 'y' }, { ttl: 600 });
  expect([...written.values()]).toMatchObject([{ ttl: 600 }, { ttl: 600 }]);
  await expect(repram.deleteMany(['a', 'b'])).rejects.toMatchObject({ cause: { code: 'unknown_call' } });
  expect([await repram.get('a'), await repram.get('b')]).toEqual(['x', 'y']);
});

test.for<[string, string, (repram: Repram) => PromiseLike<unknown>]>([
  ['invalid_request', 'must not contain "/"', (repram) => repram.put('a/b', 'x')],
  ['invalid_request', 'must not contain "/"', (repram) => repram.get('a//b')],
  ['invalid_request', 'keys with a slash', (repram) => repram.exists('a/b')],
  ['unsendable_key', 'must not be "." or ".."', (repram) => repram.put('..', 'x')],
  ['storage_full', 'capacity exceeded', (repram) => repram.put('full', 'x')],
  ['unknown_call', 'conditional writes', (repram) => repram.create('a', 'x')],
  ['unknown_call', 'conditional writes', (repram) => repram.update('a', () => 'x')],
  ['unknown_call', 'deletes', (repram) => repram.delete('a')],
  ['unknown_call', 'locks', (repram) => repram.claim('a')],
  ['unknown_call', 'locks', (repram) => repram.locks()],
  ['unknown_call', 'counters', (repram) => repram.increment('a')],
  ['unknown_call', 'queues', (repram) => repram.queue('q').add('x')],
])('a call fails with %s, says "%s" and stores nothing', async ([code, words, call]) => {
  await expect(call(client())).rejects.toMatchObject({ code, message: expect.stringContaining(words) });
  expect(values.size).toBe(0);
});

test.for<Answer>([
  [200, { ...NOSNIFF, 'content-type': 'text/html' }, '<html>'],
  [200, TEXT, 'down for maintenance'],
  json({ login: '/login' }),
  [404],
  [502, TEXT],
  [503, TEXT],
])("a proxy's %i is not taken for the answer of a known node", async (page) => {
  const repram = client();
  await repram.put('a', 'x');
  intercept = () => page;
  await expect(repram.get('a')).rejects.toThrow('is not a REPRAM node');
});

test('a stored write is unconfirmed if a proxy hides the health check', async () => {
  intercept = (sent) => (sent === 'GET /v1/health' ? [403] : undefined);
  await expect(client().put('a', 'x')).rejects.toMatchObject({ code: 'unconfirmed' });
  expect(values.has('a')).toBe(true);
});

test('conditional writes work once our node has replaced the upstream node', async () => {
  const repram = client();
  await expect(repram.create('a', 'x')).rejects.toMatchObject({ code: 'unknown_call' });
  const headers = { 'x-repram-node': '0.10.0', 'x-fencing-number': '7' };
  intercept = (sent) => [sent === 'GET /v1/health' ? 200 : 201, headers, JSON.stringify(IDENTITY)];
  expect(await repram.create('a', 'x')).toMatchObject({ fence: 7 });
});

test('the commands work, or say what the node lacks', async () => {
  expect(await cli('put', 'a', 'x', '--ttl', '10m')).toMatchObject({ code: 0, stdout: 'stored\n', stderr: '' });
  for (const words of [['get', 'a'], ['ls'], ['status'], ['peers'], ['healthy', '--http-port', new URL(url).port]])
    expect(await cli(...words), words[0]).toMatchObject({ code: 0 });
  expect((await cli('put', 'a', 'y', '--if-absent')).stderr).toContain('does not support conditional writes');
  expect((await cli('nodes', 'ls')).stderr).toContain('upstream nodes');
  expect(values.get('a')).toEqual({ value: 'x', ttl: 600 });
});
