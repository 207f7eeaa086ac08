import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { BY_HTTP, OPERATIONS } from '../../../src/contract/session-format.js';
import { ask } from '../support/ask.js';
import { startReplaced } from '../support/replaced-node.js';
import { encodeCalls } from '../support/session-calls.js';

const LARGE = Buffer.alloc(9 * 1024 * 1024, 'x');

let replaced: Awaited<ReturnType<typeof startReplaced>>;
let nodes = [];

beforeAll(async () => {
  replaced = await startReplaced();
  ({ nodes } = replaced);
});
afterAll(() => replaced.stop());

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
  const answer = await ask(source.port, method, path, { headers: ['Origin: http://localhost:3000'] });
  expect(answer).toMatchObject({
    status: 307,
    headers: { location: target.url + path, 'access-control-allow-origin': 'http://localhost:3000' },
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

test('ApiClient follows the redirect for values and events', async () => {
  const { client } = replaced;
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
  // The write may overlap the cutover.
  const written = await repram.put('a/../b', bytes, { quorum: false });
  expect(await notes.getBytes('a/../b')).toEqual(bytes);
  const [changed] = await Promise.all([
    repram.wait('a/../b', { after: written }),
    notes.put('a/../b', 'new', { quorum: false }),
  ]);
  expect(changed.text()).toBe('new');
  const info = { key: 'a/../b', size: 3, ttl: 3600, version: changed.version };
  expect(await notes.list('a/')).toMatchObject([info]);
  expect(await repram.getInfo('a/../b')).toMatchObject(info);
});

test('a session tells its client to retry over HTTP, then closes', async () => {
  const { session } = replaced;
  session.ws.send(encodeCalls([[1, { operation: OPERATIONS.GET, key: 'before' }]]));
  expect(await session.closed).toBe(1001);
  expect(session.answers.get(1)).toMatchObject({ status: BY_HTTP, size: 0 });
});
