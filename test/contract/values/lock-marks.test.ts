import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { IF_ABSENT, OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json } from '../support/ask.js';
import { callBySession } from '../support/session-calls.js';
import { get, holds, metricIs, TreeNodes } from '../support/tree-nodes.js';

const CREATE = 'If-None-Match: *';
const DAY_S = 86_400;
const REFUSED = [409, 'key_is_lock'];

const nodes = new TreeNodes({ maxTtlSeconds: 7 * DAY_S });
const byRole: Record<string, RunningNode> = {};

beforeAll(async () => {
  byRole.member = await nodes.substrate('member');
  await byRole.member.client.create('first-decision', 'x');
  byRole.child = await nodes.child('child', [byRole.member]);
  await byRole.child.caughtUp;
});
afterAll(() => nodes.stop());

describe.each([
  ['member', 'the fast lane', []],
  ['member', 'the router', ['Origin: http://localhost']],
  ['child', 'the fast lane', []],
])('on a %s, through %s', (role, _path, extra) => {
  async function send(method: string, target: string, ...headers: string[]) {
    const body = method === 'PUT' ? '7' : '';
    const answer = await ask(byRole[role].port, method, `/v1/data/${target}`, {
      headers: [...headers, ...extra],
      body,
    });
    return {
      status: answer.status,
      refusal: [answer.status, answer.headers['x-repram-error']],
      tag: answer.headers['etag'],
    };
  }

  async function lock(key: string = randomUUID()) {
    const { status, tag } = await send('PUT', `${key}?lock=true&ttl=1h`, CREATE);
    expect(status).toBe(201);
    return { key, tag, match: `If-Match: ${tag}` };
  }

  test('a lock refuses every change that its holder would not make', async () => {
    const { key, tag, match } = await lock();
    for (const [method, query, ...headers] of [
      ['PUT', ''],
      ['PUT', '?cache=true'],
      ['PUT', '?force=false'],
      ['PUT', '', match],
      ['PUT', '?ttl=keep&hold=false', match, `X-REPRAM-Request-Id: ${randomUUID()}`],
      ['PUT', '?lock=true', 'If-Match: *'],
      ['PUT', '', 'If-None-Match: "other"'],
      ['DELETE', ''],
      ['DELETE', '', 'If-Match: *'],
      ['DELETE', '', `Idempotency-Key: ${randomUUID()}`],
    ])
      expect((await send(method, key + query, ...headers)).refusal, `${method} ${query} ${headers}`).toEqual(REFUSED);
    expect((await send('PUT', key, CREATE)).status).toBe(412);
    expect((await send('GET', `${key}?current=true`)).tag).toBe(tag);
  });

  test('its holder renews and releases it, and the key is then free', async () => {
    const { key, match } = await lock();
    const renewed = await send('PUT', `${key}?lock=true&ttl=1h`, match);
    expect([renewed.status, (await send('PUT', key)).refusal]).toEqual([200, REFUSED]);
    expect((await send('DELETE', key, match)).status).toBe(412);
    expect((await send('DELETE', key, `If-Match: ${renewed.tag}`)).status).toBe(200);
    expect((await send('PUT', key)).status).toBe(201);
  });

  test('force breaks it', async () => {
    const first = await lock();
    const second = await lock();
    const third = await lock();
    expect((await send('PUT', `${first.key}?force=true`)).status).toBe(201);
    expect((await send('PUT', `${second.key}?force=true`, second.match)).status).toBe(200);
    expect((await send('DELETE', `${third.key}?force=true`)).status).toBe(200);
    for (const { key } of [first, second, third]) expect((await send('PUT', key)).status).toBe(201);
  });

  test('a repeat gets its first result, although the key has become a lock', async () => {
    const key = randomUUID();
    const [replacing, deleting] = [randomUUID(), randomUUID()].map((id) => `X-REPRAM-Request-Id: ${id}`);
    const match = `If-Match: ${(await send('PUT', key, CREATE)).tag}`;
    const calls = async () => [await send('PUT', key, match, replacing), await send('DELETE', key, deleting)];
    const first = await calls();
    expect(first.map(({ status }) => status)).toEqual([200, 200]);
    const { tag } = await lock(key);
    expect(await calls()).toEqual(first);
    expect((await send('DELETE', key, replacing)).status).toBe(422);
    expect((await send('GET', `${key}?current=true`)).tag).toBe(tag);
  });

  test('an increment leaves it alone, even if it is a number', async () => {
    const { key, tag } = await lock();
    const answer = await ask(byRole[role].port, 'POST', `/v1/increment?key=${key}`);
    expect([answer.status, answer.headers['x-repram-error']]).toEqual(REFUSED);
    expect((await send('GET', `${key}?current=true`)).tag).toBe(tag);
  });

  test('invalid parameters get 400', async () => {
    for (const [query, ...headers] of [
      ['lock=true'],
      ['lock=1', CREATE],
      ['lock=true&hold=false', CREATE],
      ['force=1'],
    ])
      expect((await send('PUT', `invalid?${query}`, ...headers)).refusal).toEqual([400, 'invalid_request']);
  });
});

test('a session marks a lock, also in line, and other nodes see the mark', async () => {
  const { port } = byRole.member;
  for (const isInLine of [false, true]) {
    const key = randomUUID();
    const change = { operation: OPERATIONS.CHANGE, key, ttl: 600 };
    const { status, tag } = await callBySession(port, { ...change, isLock: true, isInLine, body: `${IF_ABSENT}\nann` });
    expect(status).toBe(201);
    await holds(byRole.child, key, 'ann');
    for (const call of [
      { operation: OPERATIONS.PUT, key, body: 'bob' },
      { ...change, body: `${tag}\nbob` },
      { operation: OPERATIONS.DELETE, key },
    ]) {
      const answer = await callBySession(byRole.child.port, call);
      expect([answer.status, answer.code]).toEqual(REFUSED);
    }
    expect((await callBySession(port, { ...change, isLock: true, body: `${tag}\nann` })).status).toBe(200);
  }
});

test('a lock in line does not overtake a waiter', async () => {
  const { port } = byRole.member;
  await ask(port, 'PUT', '/v1/data/line?lock=true', { headers: [CREATE], body: 'ann' });
  const waiter = ask(port, 'POST', '/v1/turn?key=line&wait=5m');
  await metricIs(byRole.member, 'repram_waits', 1);
  const call = { operation: OPERATIONS.CHANGE, key: 'line', isLock: true, isInLine: true, body: `${IF_ABSENT}\nbob` };
  for (const { body } of [
    await callBySession(port, call),
    await ask(port, 'PUT', '/v1/data/line?lock=true&in_line=true', { headers: [CREATE], body: 'bob' }),
  ])
    expect(Buffer.from(body).toString()).toBe('Precondition failed: other clients are waiting for the lock');
  await ask(port, 'DELETE', '/v1/data/line?force=true');
  expect(json(await waiter)).toEqual({ turn: true });
});

test('an expired lock refuses nothing', async () => {
  const { member } = byRole;
  await ask(member.port, 'PUT', '/v1/data/brief?lock=true&ttl=1', { headers: [CREATE], body: 'ann' });
  await expect.poll(async () => (await get(member, 'brief')).status).toBe(404);
  expect((await ask(member.port, 'PUT', '/v1/data/brief', { body: 'data' })).status).toBe(201);
});

test('a released lock refuses nothing, even on a node that the release has not reached yet', async () => {
  const [first, ...others] = await nodes.substrates('a', 'b', 'c');
  for (let round = 0; round < 20; round++) {
    const key = `released-${round}`;
    const other = others[round % 2];
    const lock = await first.client.claim(key);
    await expect.poll(async () => (await get(other, key)).status).toBe(200);
    await lock.release();
    await other.client.put(key, 'data');
  }
});

test('a delete or an update spares a lock that has not reached its node yet', async () => {
  const { member, child } = byRole;
  for (let round = 0; round < 20; round++) {
    const key = `fresh-${round}`;
    const lock = await member.client.claim(key);
    for (const change of [() => child.client.delete(key), () => child.client.update(key, () => 'data')])
      await expect(change()).rejects.toMatchObject({ code: 'key_is_lock' });
    await lock.release();
  }
});

test('a client reports an increment of a lock as such', async () => {
  const { client } = byRole.member;
  await client.claim('no-counter');
  await expect(client.increment('no-counter')).rejects.toMatchObject({ code: 'key_is_lock' });
});

describe('ttl_too_long', () => {
  test.each([
    ['PUT', '/v1/data/long?lock=true&ttl=2d', DAY_S],
    ['PUT', '/v1/data/long?lock=true&ttl=exact:86401', DAY_S],
    ['POST', '/v1/queues/long/take?lease=2d', DAY_S],
    ['PUT', '/v1/data/long?ttl=exact:8d', 7 * DAY_S],
    ['POST', '/v1/increment?key=long&initial_ttl=exact:8d', 7 * DAY_S],
    ['POST', '/v1/queues/long/add?ttl=exact:8d', 7 * DAY_S],
    ['POST', '/v1/queues/long/add?result_ttl=exact:8d', 7 * DAY_S],
  ])('%s %s names the limit', async (method, target, limit) => {
    const { status, headers, body } = await ask(byRole.member.port, method, target, { headers: [CREATE] });
    expect([status, headers['x-repram-error'], body.toString()]).toEqual([
      400,
      'ttl_too_long',
      expect.stringContaining(`${limit} s`),
    ]);
  });

  test.each([
    { operation: OPERATIONS.CHANGE, isLock: true, ttl: DAY_S + 1 },
    { operation: OPERATIONS.EXACT_PUT, ttl: 8 * DAY_S },
  ])('in a session: %o', async (call) => {
    const answer = await callBySession(byRole.member.port, { ...call, key: 'long', body: `${IF_ABSENT}\nx` });
    expect([answer.status, answer.code]).toEqual([400, 'ttl_too_long']);
  });

  test.each([
    ['lock=true&ttl=1d', DAY_S],
    ['ttl=8d', 7 * DAY_S],
  ])('spares %s', async (query, granted) => {
    const answer = await ask(byRole.member.port, 'PUT', `/v1/data/${randomUUID()}?${query}`, { headers: [CREATE] });
    expect([answer.status, answer.headers['x-original-ttl']]).toEqual([201, String(granted)]);
  });
});
