import { afterEach, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { requestText } from '../hostile/input.js';
import { ask, json } from '../support/ask.js';
import { waitUntil } from '../support/mux-world.js';
import { RawConnection, statusOf } from '../support/raw-connection.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { put, TreeNodes } from '../support/tree-nodes.js';

const adminToken = 'a-token-of-the-tests';
const nodes = new TreeNodes({ adminToken });
afterEach(() => nodes.stop());

test('a removed node hands over its values, rejects data requests and reports that it was removed', async () => {
  const [a, b, c] = await nodes.substrates('a', 'b', 'c');
  if (a === undefined || b === undefined || c === undefined) throw new Error('the nodes did not start');
  const { port } = c;
  expect(await put(c, 'k', 'v')).toBe(201);
  const { ws, answers } = await openSession(port);
  const upload = await RawConnection.open(port);
  upload.send(requestText('PUT', '/v1/data/late', ['Content-Length: 8'], 'half'));

  const operator = new ApiClient(
    { request: createHttpRequest() },
    { url: `127.0.0.1:${a.port}`, timeoutMs: 60_000, adminToken },
  );
  await operator.removeNode('c', { force: true });
  const readiness = async () => (await ask(port, 'GET', '/readyz?verbose')).body.toString();
  await expect
    .poll(readiness)
    .toContain('[-] member: removed by a; its data has been handed over, so you can restart it');

  const calls = [
    ['GET', 'data/k'],
    ['HEAD', 'data/k'],
    ['PUT', 'data/k'],
    ['DELETE', 'data/k'],
    ['GET', 'data/k?consistency=quorum'],
    ['GET', 'data/k?wait=5m'],
    ['GET', 'keys'],
    ['GET', 'watch'],
  ] as const;
  for (const [method, path] of calls) {
    expect(await ask(port, method, `/v1/${path}`), path).toMatchObject({
      status: 503,
      headers: { 'retry-after': '10' },
    });
  }
  expect((await ask(port, 'GET', '/v1/data/k')).body.toString()).toContain('removed from its cluster');
  ws.send(encodeCalls([[1, { operation: OPERATIONS.GET, key: 'k' }]]));
  await waitUntil(() => answers.size === 1 || ws.readyState !== ws.OPEN);
  expect(answers.get(1)?.status ?? 503).toBe(503);
  upload.send('half');
  expect(statusOf(await upload.answer())).toBe(503);

  for (const path of ['health', 'status'])
    expect(json(await ask(port, 'GET', `/v1/${path}`))).toMatchObject({ status: 'removed' });
  expect((await ask(port, 'GET', '/livez')).status).toBe(200);
  for (const { port: other } of [a, b]) expect((await ask(other, 'GET', '/v1/data/k')).body.toString()).toBe('v');
});
