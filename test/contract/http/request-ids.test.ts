import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { JOB_CALLS } from '../../../src/api/calls/job-calls.js';
import { VALUE_CALLS } from '../../../src/api/calls/value-calls.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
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
    const id = `${randomUUID()}.1.1`;
    const isInQuery = key.startsWith('query');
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
  for (const port of ports) {
    const other = await ask(port, 'PUT', '/v1/data/reused', { headers, body: 'other' });
    expect([other.status, other.headers['x-repram-error']]).toEqual([422, 'request_id_reused']);
  }
  expect((await ask(ports[2], 'DELETE', '/v1/data/reused', { headers: headers.slice(0, 1) })).status).toBe(422);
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

test('every node names its cluster and enclave', async () => {
  const { cluster_id: id } = json(await ask(ports[0], 'GET', '/v1/status'));
  for (const port of ports) {
    const { headers } = await ask(port, 'GET', '/v1/health');
    expect(headers['x-repram-cluster-id']).toBe(id);
    expect(headers['x-repram-enclave']).toBe('default');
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

const post = (path: string, headers: string[] = [], body = '', port = ports[0]) =>
  ask(port, 'POST', path, { headers, body });

test('if programs race for a lock with one id, only one gets it', async () => {
  const headers = ['Idempotency-Key: nightly', 'If-None-Match: *'];
  const answers = await Promise.all(
    ports.map((port) => ask(port, 'PUT', '/v1/data/raced', { headers, body: `${port}` })),
  );
  expect(answers.filter(({ status }) => status === 201)).toHaveLength(1);
});

test.each(['7', 'order 12, "rush"', 'x'.repeat(500), '0123456789abcdef.3.5'])(
  'Idempotency-Key %# is a request id',
  async (text) => {
    const path = `/v1/increment?key=${randomUUID()}`;
    for (const port of ports) {
      expect(json(await post(path, [`Idempotency-Key: ${text}`], '', port)).value).toBe(1);
      expect((await post(`${path}&by=5`, [`Idempotency-Key: "${text}"`], '', port)).status).toBe(422);
    }
    expect(json(await post(`${path}&request=${randomUUID()}`, [`Idempotency-Key: ${text}`])).value).toBe(2);
  },
);

test('an empty Idempotency-Key is no id', async () => {
  for (const value of [1, 2])
    expect(json(await post('/v1/increment?key=empty', ['Idempotency-Key: '])).value).toBe(value);
});

test("a different task can't use the id of a task, even after that task is done", async () => {
  const add = async (body: string) =>
    (await post('/v1/queues/once/add', ['Idempotency-Key: 1'], body, ports[2])).status;
  expect([await add('a'), await add('b')]).toEqual([201, 422]);
  const { id, lease_id } = json(await post('/v1/queues/once/take')).task;
  await post(`/v1/queues/once/done?id=${id}&lease_id=${lease_id}`);
  expect([await add('a'), await add('b'), json(await post('/v1/queues/once/take')).task]).toEqual([201, 422, null]);
});

test('a queue tells serials apart, and prefers its own parameters', async () => {
  const client = randomUUID();
  const own = randomUUID();
  const add = async (query: string) => json(await post(`/v1/queues/long/add?request=${client}.${query}`)).id;
  const first = await add('2.1');
  expect([await add('2.2.99'), await add(`2.1&request_id=${own}`)]).toEqual([first, own]);
  expect(await add('3.1')).not.toBe(first);
  expect(json(await post(`/v1/queues/long/take?request=${client}&lease_id=${own}`)).task.lease_id).toBe(own);
});

test("a task can be cancelled with its add's id, and an add with other options is a different request", async () => {
  const id = randomUUID();
  await post(`/v1/queues/orders/add?request_id=${id}`);
  await post(`/v1/queues/orders/cancel?id=${id}&request=${id}`);
  expect(json(await post('/v1/queues/orders/take')).task).toBeNull();
  await post(`/v1/queues/options/add?request=${id}`);
  expect((await post(`/v1/queues/options/add?request=${id}&result_ttl=60`)).status).toBe(422);
});

/** Sends a call twice, to different nodes, and finds out what the repeat did. */
async function repeatOf(send, stateOf, between = async () => undefined) {
  const headers = [`X-REPRAM-Request-Id: ${randomUUID()}`];
  const resultOf = ({ status, headers: { etag }, body }) =>
    `${status} ${etag} ${String(body).replace(/"(expires_in|fence|lease|more)":\w+/g, '')}`;
  const first = resultOf(await send(ports[0], headers));
  expect(first).toMatch(/^20/);
  await between();
  const before = await stateOf();
  const second = resultOf(await send(ports[2], headers));
  if ((await stateOf()) !== before) return 'runs again';
  return first === second ? 'first result' : 'no change';
}

const etagOf = async (key: string) => (await ask(ports[0], 'GET', `/v1/data/${key}?consistency=quorum`)).headers.etag;

test.each(Object.values(VALUE_CALLS).filter(({ kind }) => kind === 'change'))(
  'the table says what a repeated $method does',
  async ({ method, repeat }) => {
    const path = `/v1/data/${method}`;
    const write = () => ask(ports[0], 'PUT', path, { body: 'other' });
    const sending = (condition) => (port, id) => ask(port, method, path, { headers: [...id, ...condition], body: '' });
    await write();
    expect({
      plain: await repeatOf(sending([]), () => etagOf(method), write),
      conditional: await repeatOf(sending(['If-Match: *']), () => etagOf(method), write),
    }).toEqual(repeat);
  },
);

test.each(Object.entries(JOB_CALLS).filter(([, { isChange }]) => isChange))(
  'the table and the manual say what a repeated %s does',
  async (name, { path, needs, repeat, each }) => {
    const queue = `/v1/queues/${name}`;
    const args = { key: name, id: 'task', lease_id: randomUUID() };
    await post(`${queue}/add?id=task`);
    await post(`${queue}/take?lease_id=${args.lease_id}`);
    if (name === 'restore') await post(`${queue}/retry?id=task&lease_id=${args.lease_id}&set_aside=true`);
    if (name === 'requeue') args.attempt_id = json(await ask(ports[0], 'GET', `${queue}/task?id=task`)).task.attempt_id;
    await post(`${queue}/add`);
    const query = needs.filter((each) => each in args).map((each) => `${each}=${args[each]}`);
    const task = name === 'done_many' ? { id: args.id, lease_id: args.lease_id } : {};
    const body = each ? JSON.stringify({ tasks: [task] }) : '';
    const send = (port, id) => post(`${path.replace('{queue}', name)}?${query.join('&')}`, id, body, port);
    const stateOf = async () => {
      const { waiting, running } = json(await ask(ports[0], 'GET', queue));
      return `${waiting} ${running} ${await etagOf(name)}`;
    };
    // A second renewal only moves the end of the lease, which no call shows.
    expect(await repeatOf(send, stateOf, () => post(`${queue}/add`))).toBe(name === 'renew' ? 'first result' : repeat);
    expect(readFileSync('docs/reference/http.md', 'utf8')).toMatch(
      new RegExp(`^\\| \`POST \\S*/${name.replace('_', '-')}\` .* \\| ${repeat} \\|$`, 'm'),
    );
  },
);
