import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { text as textOf } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { RESERVED_PREFIX } from '../../../src/basics/reserved-keys.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { MAX_TASK_BYTES } from '../../../src/jobs/calls.js';
import { metric } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
const running = {};
const LEASE = 'x'.repeat(16);

async function request(name, method, path, body = undefined) {
  const response = await fetch(`${running[name].url}/v1/${path}`, { method, body });
  const isJson = response.headers.get('content-type') === 'application/json';
  return { status: response.status, ...(isJson ? await response.json() : { text: await response.text() }) };
}

beforeAll(async () => {
  running.first = await nodes.start({ nodeId: 'first', inbound: 'true' });
  const peers = [{ host: '127.0.0.1', port: running.first.port }];
  running.second = await nodes.start({ nodeId: 'second', inbound: 'true', peers });
  running.laptop = await nodes.start({ nodeId: 'laptop', inbound: 'false', peers });
  for (const { url } of Object.values(running))
    await vi.waitUntil(async () => (await fetch(`${url}/readyz`)).ok, { timeout: 60_000 });
  await vi.waitUntil(async () => (await metric(running.second.port, 'repram_voters')) === 2, { timeout: 60_000 });
});
afterAll(() => nodes.stop());

describe.each(['first', 'second', 'laptop'])('through the node %s', (name) => {
  const post = (path, body = undefined) => request(name, 'POST', path, body);

  test('a counter is a plain value that the next read sees', async () => {
    let sum = 0;
    for (const by of [5, -7, -(2 ** 31) - 1, -(2 ** 32), 2 ** 52]) {
      sum += by;
      expect(await post(`increment?key=${name}&by=${by}&initial_ttl=200`)).toMatchObject({ value: sum, counted: true });
      expect(await running[name].client.get(name)).toBe(String(sum));
    }
    expect((await post(`increment?key=${name}`)).expires_in).toBeLessThanOrEqual(200);
  });

  test('the largest binary task reaches a waiting worker', async () => {
    const data = Buffer.alloc(MAX_TASK_BYTES, 0xff);
    const taking = post(`queues/${name}/take?wait=100&lease=200`);
    await expect.poll(() => metric(running[name].port, 'repram_waits')).toBe(1);
    expect(await request('laptop', 'POST', `queues/${name}/add?id=a%2Fb+ü`, data)).toMatchObject({ status: 201 });
    const { task } = await taking;
    expect(task).toMatchObject({ id: 'a/b ü', attempts: 1, lease: 200, value_base64: data.toString('base64') });
    expect(await request(name, 'GET', `queues/${name}`)).toMatchObject({ waiting: 0, running: 1, oldest_age: null });
    const done = `queues/${name}/done?id=a%2Fb+ü&lease_id=${task.lease_id}`;
    expect([(await post(done)).status, (await post(done)).status]).toEqual([200, 409]);
  });
});

test.each([
  ['5', 'limit=6', 200, 6],
  ['5', 'by=2&limit=6', 409, 5],
  ['9\n', 'by=-1&limit=6', 200, 8],
  ['0', 'by=-1&limit=0', 409, 0],
  ['9007199254740991', '', 422, undefined],
  ...['', '1.5', '1e3', 'five', '9007199254740992'].map((text) => [text, 'by=-1', 422, undefined]),
])('a counter at %j with %s gets %i', async (text, query, status, value) => {
  await running.first.client.put('edge', text);
  const answer = await request('second', 'POST', `increment?key=edge&${query}`);
  expect([answer.status, answer.value]).toEqual([status, value]);
});

test.each([
  ['increment', 'Missing key'],
  ['increment?key=a&limt=5', 'this call takes key, by, limit, request and initial_ttl'],
  ['increment?key=a&by=1.5', 'expected a whole number'],
  ['increment?key=a&by=1&by=2', 'only once'],
  ['increment?key=%ff', 'percent-encoded UTF-8'],
  ['queues/a%20b/add', 'Invalid queue'],
  ['queues/a/add?ttl=60&delay=1m', 'shorter than'],
  ['queues/a/take?wait=6m', 'from 0 to 300 seconds'],
  ['queues/a/done?id=a', 'Missing lease_id'],
])('%s is rejected', async (path, text) => {
  expect(await request('first', 'POST', path)).toEqual({ status: 400, text: expect.stringContaining(text) });
});

test("tasks are hidden from clients' keys", async () => {
  const { client } = running.first;
  await request('first', 'POST', 'queues/hidden/add?id=a');
  const neighbours = ['\u{10ffff}a', '\u{10ffff}z'];
  for (const key of neighbours) await client.put(key, 'mine');
  expect((await request('first', 'GET', 'keys?prefix=\u{10ffff}')).keys).toEqual(neighbours);
  expect((await request('first', 'GET', 'keys?prefix=\u{10ffff}&limit=2')).keys).toEqual(neighbours);
  for (const method of ['GET', 'PUT', 'DELETE'])
    expect((await request('first', method, `data/${RESERVED_PREFIX}hidden/a`)).status).toBe(400);
});

test.each([
  ['result_ttl=1m', 413, { state: 'set_aside', failure: 'result_too_large' }],
  ['', 200, null],
])('a result that is too large ends a task with "%s"', async (options, status, task) => {
  const post = (path, body = undefined) => request('laptop', 'POST', `queues/large${status}/${path}`, body);
  await post(`add?id=a&${options}`);
  await post(`take?lease_id=${LEASE}`);
  expect(await post(`done?id=a&lease_id=${LEASE}`, Buffer.alloc(MAX_TASK_BYTES + 1))).toMatchObject({ status });
  expect(await request('second', 'GET', `queues/large${status}/task?id=a`)).toMatchObject({ task });
});

test('an error is cut between characters, and a delay extends the default TTL', async () => {
  const post = (path, body = undefined) => request('second', 'POST', `queues/errors/${path}`, body);
  expect(await post('add?delay=2h')).toMatchObject({ ttl: 26 * 3600 });
  await post('add?id=a');
  await post(`take?lease_id=${LEASE}`);
  await post(`retry?id=a&lease_id=${LEASE}&set_aside=true`, '€'.repeat(2000));
  const { task } = await request('laptop', 'GET', 'queues/errors/task?id=a&wait=1m');
  expect(task).toEqual({ id: 'a', state: 'set_aside', attempts: 1, failure: 'error', error: '€'.repeat(341) });
});

test('a session can cancel its waiting take', async () => {
  const { ws, answers } = await openSession(running.second.port);
  const call = (id, operation, body) => ws.send(encodeCalls([[id, { operation, key: 'session', body }]]));
  const answer = (id) => expect.poll(() => answers.get(id)?.status).toBeLessThan(300);
  call(1, OPERATIONS.TAKE, `wait=300&lease_id=${LEASE}`);
  call(2, OPERATIONS.RELEASE, `lease_id=${LEASE}`);
  await answer(1);
  call(3, OPERATIONS.ADD, 'id=a\ntwo\nlines');
  await answer(3);
  expect((await request('first', 'POST', 'queues/session/take')).task).toMatchObject({ value: 'two\nlines' });
  ws.close();
});

describe("an agent's take over HTTP", () => {
  const waits = (count) => expect.poll(() => metric(running.first.port, 'repram_waits')).toBe(count);

  function send(message, moreHeaders = {}) {
    const headers = { 'content-type': 'application/json', ...moreHeaders };
    const sent = httpRequest(`${running.first.url}/mcp`, { method: 'POST', headers, agent: false });
    return sent.on('error', () => undefined).end(JSON.stringify({ jsonrpc: '2.0', ...message }));
  }

  const answerTo = async (sent) => textOf((await once(sent, 'response'))[0]);
  const cancel = (requestId) => answerTo(send({ method: 'notifications/cancelled', params: { requestId } }));
  const take = (args) => send({ id: 1, method: 'tools/call', params: { name: 'repram_take_task', arguments: args } });

  test.each([
    ['disconnects', (sent) => sent.socket.end()],
    ['cancels', () => cancel(1)],
  ])('takes no task after the agent %s', async (queue, leave) => {
    const sent = take({ queue, timeout_seconds: 300 });
    const answer = answerTo(sent);
    await waits(1);
    await leave(sent);
    await waits(0);
    expect(await answer).toContain('took no task');
    await request('first', 'POST', `queues/${queue}/add`, 'mine');
    expect((await request('first', 'POST', `queues/${queue}/take`)).task).toMatchObject({ attempts: 1 });
  });

  test.each([
    ['repram_take_task', { queue: 'unanswered' }],
    ['repram_wait', { key: 'unanswered' }],
  ])('%s ends without a response if its session cancels it', async (name, args) => {
    const session = { 'mcp-session-id': name };
    const params = { name, arguments: { ...args, timeout_seconds: 300 } };
    const answer = answerTo(send({ id: 1, method: 'tools/call', params }, session));
    await waits(1);
    await answerTo(send({ method: 'notifications/cancelled', params: { requestId: 1 } }, session));
    expect(await answer).not.toContain('data:');
    await waits(0);
  });

  test('keeps waiting if another call is cancelled', async () => {
    const answer = answerTo(take({ queue: 'patient', timeout_seconds: 300 }));
    await waits(1);
    await cancel(2);
    await request('first', 'POST', 'queues/patient/add', 'mine');
    expect(await answer).toContain('mine');
  });

  test('keeps waiting if a cancellation may come from another agent', async () => {
    const answers = [1, 2].map(() => answerTo(take({ queue: 'twins', timeout_seconds: 300 })));
    await waits(2);
    await cancel(1);
    for (const _ of answers) await request('first', 'POST', 'queues/twins/add', 'mine');
    for (const answer of answers) expect(await answer).toContain('mine');
  });

  test("is answered after a half-close if it doesn't wait", async () => {
    await request('first', 'POST', 'queues/brief/add', 'mine');
    const sent = take({ queue: 'brief' });
    expect(await answerTo(sent.on('finish', () => sent.socket.end()))).toContain('mine');
  });
});
