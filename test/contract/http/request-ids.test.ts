import { randomUUID } from 'node:crypto';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { OPERATIONS } from '../../../src/client/session-format.js';
import { ask, json } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';

const tree = new TreeNodes();
let ports: readonly number[];
beforeEach(async () => {
  if (ports !== undefined) return;
  const members = await tree.substrates('a', 'b');
  ports = [...members, await tree.child('child', members)].map(({ port }) => port);
  await expect.poll(async () => (await ask(ports[2], 'DELETE', '/v1/data/none')).status).toBe(404);
});
afterAll(() => tree.stop());

test.each([
  ['lane', []],
  ['router', ['X-Unusual: 1']],
  ['query-in-lane', []],
  ['query-in-router', ['X-Unusual: 1']],
])('members and attached nodes give a repeat the first answer (%s)', async (key, more) => {
  const everywhere = async (method: string, path: string, headers: string[], body?: string) => {
    const [id, isInQuery] = [`${randomUUID()}.1.1`, key.startsWith('query')];
    const options = { headers: [...(isInQuery ? [] : [`X-REPRAM-Request-Id: ${id}`]), ...headers, ...more], body };
    const target = isInQuery ? `${path}${path.includes('?') ? '&' : '?'}request=${id}` : path;
    const answers = [];
    for (const port of [...ports.toReversed(), ports[2]]) {
      const { status, headers: sent, body: text } = await ask(port, method, target, options);
      answers.push([status, sent.etag, sent['x-fencing-number'], text.toString().replace(/"expires_in":\d+/, '')]);
    }
    expect(answers).toEqual(answers.map(() => answers[0]));
    return answers[0];
  };
  const [created, etag] = await everywhere('PUT', `/v1/data/${key}`, ['If-None-Match: *'], '5');
  const [replaced] = await everywhere('PUT', `/v1/data/${key}?ttl=keep`, [`If-Match: ${etag}`], '6');
  const [, , , count] = await everywhere('POST', `/v1/increment?key=${key}`, [], '');
  const [deleted] = await everywhere('DELETE', `/v1/data/${key}`, []);
  expect([created, replaced, count, deleted]).toEqual([201, 200, expect.stringContaining('"value":7'), 200]);
});

test('an id that is used again for another value changes no copy', async () => {
  const headers = [`X-REPRAM-Request-Id: ${randomUUID()}`, 'If-None-Match: *'];
  await ask(ports[0], 'PUT', '/v1/data/reused', { headers, body: 'first' });
  await ask(ports[2], 'PUT', '/v1/data/reused', { headers, body: 'other' });
  expect((await ask(ports[2], 'DELETE', '/v1/data/reused', { headers: headers.slice(0, 1) })).status).toBe(504);
  for (const port of ports)
    await expect.poll(async () => (await ask(port, 'GET', '/v1/data/reused')).body.toString()).toBe('first');
});

test.each(['PUT /v1/data/bad', 'DELETE /v1/data/bad', 'POST /v1/increment?key=bad'])(
  '%s checks the id',
  async (line) => {
    const [method, path] = line.split(' ');
    const { status, body } = await ask(ports[0], method, path, { headers: ['X-REPRAM-Request-Id: 7'], body: '' });
    expect([status, body.toString()]).toEqual([400, expect.stringContaining('16 to 64 letters')]);
    const inQuery = await ask(ports[0], method, `${path}${path.includes('?') ? '&' : '?'}request=7`, { body: '' });
    expect([inQuery.status, inQuery.body.toString()]).toEqual([400, expect.stringContaining('16 to 64 letters')]);
  },
);

test('every node names its cluster, and says that repeats are safe', async () => {
  const { cluster_id: id } = json(await ask(ports[0], 'GET', '/v1/status'));
  for (const port of ports) {
    const { headers } = await ask(port, 'GET', '/v1/health');
    expect([headers['x-repram-cluster-id'], headers['x-repram-repeats']]).toEqual([id, 'true']);
  }
});

test('in a session, an id applies only to the next call', async () => {
  const { ws, answers } = await openSession(ports[0]);
  onTestFinished(() => ws.close());
  const { REQUEST_ID, INCREMENT } = OPERATIONS;
  const id = [REQUEST_ID, randomUUID()] as const;
  const calls = [id, [INCREMENT], [INCREMENT], id, [INCREMENT]] as const;
  ws.send(encodeCalls(calls.map(([operation, body], at) => [at, { operation, key: 'session', body }])));
  await expect.poll(() => answers.size).toBe(3);
  expect([1, 2, 4].map((at) => JSON.parse(new TextDecoder().decode(answers.get(at).body)).value)).toEqual([1, 2, 1]);
  const closed = new Promise((resolve) => ws.once('close', (_, reason) => resolve(String(reason))));
  ws.send(encodeCalls([[5, { operation: REQUEST_ID, key: '', body: 'short' }]]));
  expect(await closed).toContain('invalid request id');
});
