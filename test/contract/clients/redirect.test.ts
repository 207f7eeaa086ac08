import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../../../scripts/lib/node-process.js';
import { connect } from '../../../src/client/index.js';
import { BY_HTTP, OPERATIONS } from '../../../src/client/session-format.js';
import { ApiClient } from '../../../src/node/api-client/api-client.js';
import { createHttpRequest, createHttpStreams } from '../../../src/node/api-client/http.js';
import { systemClock } from '../../../src/node/runtime/system-clock.js';
import { GRACE_MS } from '../../../src/operations/migration/source.js';
import { ask } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const run = promisify(execFile);
const LARGE = Buffer.alloc(9 * 1024 * 1024, 'x');

let directory = '';
let nodes = [];
let session: Awaited<ReturnType<typeof openSession>>;
let client = new ApiClient({ request: createHttpRequest() }, { url: 'localhost', timeoutMs: 1 });

/** The grace period never ends, so the replaced node stays up. */
const clock = {
  ...systemClock,
  setTimer: (ms, fn) => (ms === GRACE_MS ? { cancel: () => undefined } : systemClock.setTimer(ms, fn)),
};

/** Makes the second node replace the first by sending a cutover request in its name. */
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'redirect-'));
  const source = await startTestNode({ nodeId: 'source', dataDir: join(directory, 'source') }, silentLog, { clock });
  nodes = [source];
  const peers = [{ host: '127.0.0.1', port: source.port }];
  const target = await startTestNode({ nodeId: 'target', peers });
  nodes.push(target);
  await target.joined;
  client = new ApiClient(
    { request: createHttpRequest(), openStream: createHttpStreams() },
    { url: source.url, timeoutMs: 30_000 },
  );
  expect(await client.put('before', Buffer.from('x'))).toBe('stored');
  session = await openSession(source.port);
  const x = { ask: 'cut-over', move: 'move-1', source: 'source' };
  const body = JSON.stringify({ type: 'MOVE', from: 'target', timestamp: 1, message_id: 'm', x });
  // The source agrees once its record is on disk.
  const agrees = async () => (await ask(source.port, 'POST', '/v1/gossip/message', { body })).status === 200;
  await eventually(agrees, 'the source to agree');
});

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.stop()));
  await rm(directory, { recursive: true });
});

test.each([
  ['GET', '/v1/data/a%2Fb/%2E%2E?consistency=quorum'],
  ['HEAD', '/v1/data/k'],
  ['PUT', '/v1/data/k?ttl=600'],
  ['DELETE', '/v1/data/k'],
  ['GET', '/v1/keys?prefix=a&limit=1'],
  ['GET', '/v1/events'],
  ['GET', '/v1/watch?prefix=a'],
])('%s %s is redirected to the successor unchanged', async (method, path) => {
  const [source, target] = nodes;
  const answer = await ask(source.port, method, path, { headers: ['Origin: https://page.test'] });
  expect(answer).toMatchObject({
    status: 307,
    headers: { location: target.url + path, 'access-control-allow-origin': 'https://page.test' },
  });
});

test('routes about the node itself are not redirected', async () => {
  const [source] = nodes;
  for (const path of ['/livez', '/v1/health', '/v1/status', '/v1/topology', '/v1/metrics']) {
    expect((await ask(source.port, 'GET', path)).status).toBe(200);
  }
  // Admin routes aren't redirected either, so the admin token never reaches another node.
  expect((await ask(source.port, 'GET', '/v1/cluster/tasks')).status).toBe(401);
  const { status, body } = await ask(source.port, 'GET', '/readyz?verbose');
  expect(status).toBe(503);
  expect(body.toString()).toContain(
    `[-] serving: replaced by 127.0.0.1:${nodes[1].port}; clients are redirected there`,
  );
});

test('curl -L reads and writes through the redirect', async () => {
  const file = join(directory, 'large');
  await writeFile(file, LARGE);
  const curl = async (...args) => (await run('curl', ['-sSL', ...args], { maxBuffer: 2 * LARGE.length })).stdout;
  const url = `${nodes[0].url}/v1/data`;
  expect(await curl(`${url}/before`)).toBe('x');
  expect(await curl('-X', 'PUT', '-d', 'small', `${url}/small`)).toMatch(/^(OK|Accepted)/);
  expect(await curl('-T', file, `${url}/large`)).toMatch(/^(OK|Accepted)/);
  expect(await curl(`${url}/small`)).toBe('small');
  expect(await curl(`${url}/large`)).toBe(LARGE.toString());
});

test('ApiClient follows the redirect for values and events', async () => {
  for (const [key, value] of [
    ['..', Buffer.from('dots')],
    ['big', LARGE],
  ]) {
    expect(['stored', 'pending']).toContain(await client.put(key, value));
    expect(Buffer.from((await client.get(key))?.bytes).equals(value)).toBe(true);
  }
  expect((await client.keys()).keys).toContain('..');
  for await (const event of client.events()) {
    expect(event).toMatchObject({ kind: 'hello', node_id: 'target' });
    break;
  }
  expect((await client.status()).node_id).toBe('source');
});

test('the portable client follows the redirect and resends its value', async () => {
  const [source, { client: notes }] = nodes;
  const repram = connect(source.url);
  const bytes = new Uint8Array([0, 255, 10]);
  const written = await repram.put('a/../b', bytes);
  expect(await notes.getBytes('a/../b')).toEqual(bytes);
  const [changed] = await Promise.all([repram.wait('a/../b', { after: written }), notes.put('a/../b', 'new')]);
  expect(changed.text()).toBe('new');
  const info = { key: 'a/../b', size: 3, ttl: 3600, version: changed.version };
  expect(await notes.list('a/')).toMatchObject([info]);
  expect(await repram.getInfo('a/../b')).toMatchObject(info);
});

test('a session tells its client to retry over HTTP, then closes', async () => {
  session.ws.send(encodeCalls([[1, { operation: OPERATIONS.GET, key: 'before' }]]));
  expect(await session.closed).toBe(1001);
  expect(session.answers.get(1)).toMatchObject({ status: BY_HTTP, size: 0 });
});
