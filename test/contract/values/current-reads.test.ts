import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { SessionCall } from '../../../src/client/connection/session-frames.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { PlainWrites } from '../../../src/cluster/calls/plain-writes.js';
import { CURRENT_READ, OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { ask, json, metric } from '../support/ask.js';
import { callBySession } from '../support/session-calls.js';
import { get, holds, metricIs, put, TreeNodes } from '../support/tree-nodes.js';
import { watchLane } from '../support/watch-lane.js';

const CURRENT = '?consistency=quorum&current=true';
const UNREACHED = { kind: 'unreached', answered: 1, needed: 2 } as const;

const nodes = new TreeNodes();
const readers: Record<string, RunningNode> = {};
let writer: RunningNode;
let other: RunningNode;
let weak: RunningNode;

beforeAll(async () => {
  writer = await nodes.substrate('writer');
  other = await nodes.substrate('other', [writer]);
  readers.member = await nodes.substrate('member', [writer]);
  readers.child = await nodes.child('child', [writer]);
  weak = await nodes.start({ replication: 2 });
  await Promise.all([writer, other, weak, ...Object.values(readers)].map((node) => node.ready));
  await vi.waitUntil(async () => (await metric(writer.port, 'repram_voters')) === 3, 60_000);
  await writer.client.create('first-decision', 'x');
});
afterAll(() => nodes.stop());

const textOf = ({ body }: { readonly body: Uint8Array }): string => Buffer.from(body).toString();
const readMany = (node: RunningNode, keys: readonly string[]) =>
  ask(node.port, 'POST', '/v1/read?current=true', { body: JSON.stringify({ keys }) });
const waitCall = (key: string, body = ''): SessionCall => ({
  operation: OPERATIONS.WAIT,
  key,
  isQuorum: true,
  ttl: 60,
  body,
});

/** Makes the node's store drop every change, until the returned function is called or the test ends. */
async function freeze(node: RunningNode): Promise<() => void> {
  const reads = vi.spyOn(MemoryStore.prototype, 'get');
  await get(node, 'which-store');
  const frozen = reads.mock.contexts[reads.mock.calls.findIndex(([key]) => key === 'which-store')];
  reads.mockRestore();
  const { put: store } = MemoryStore.prototype;
  const writes = vi.spyOn(MemoryStore.prototype, 'put').mockImplementation(function (this: MemoryStore, ...args) {
    return this === frozen ? 'stale' : store.apply(this, args);
  });
  onTestFinished(() => writes.mockRestore());
  return () => writes.mockRestore();
}

describe.each(['member', 'child'])('a %s that has missed changes', (name) => {
  let serial = 0;

  async function fallBehind() {
    const node = readers[name];
    const prefix = `${name}-${serial++}:`;
    const added = `${prefix}added`;
    const changed = `${prefix}changed`;
    const deleted = `${prefix}deleted`;
    for (const key of [changed, deleted]) {
      await put(writer, key, 'old');
      for (const each of [node, other]) await holds(each, key, 'old');
    }
    const thaw = await freeze(node);
    for (const key of [added, changed]) {
      await put(writer, key, 'new');
      await holds(other, key, 'new');
    }
    expect((await ask(writer.port, 'DELETE', `/v1/data/${deleted}`)).status).toBe(200);
    await holds(other, deleted, '');
    expect(textOf(await get(node, deleted))).toBe('old');
    return { node, prefix, added, changed, deleted, thaw };
  }

  test('sees them in a read over HTTP and a session', async () => {
    const { node, added, changed, deleted } = await fallBehind();
    for (const [key, status, text] of [
      [added, 200, 'new'],
      [changed, 200, 'new'],
      [deleted, 404, ''],
    ] as const) {
      const answers = [
        await get(node, key, CURRENT),
        await get(node, key, '?current=true&consistency=one'),
        await get(node, key, '?current=true&wait=0'),
        await callBySession(node.port, { operation: OPERATIONS.GET, key, isQuorum: true, ttl: CURRENT_READ }),
      ];
      for (const answer of answers) expect([answer.status, textOf(answer)]).toEqual([status, text]);
      expect((await ask(node.port, 'HEAD', `/v1/data/${key}${CURRENT}`)).status).toBe(status);
    }
  });

  test('sees them in a listing and in a read of many keys', async () => {
    const { node, prefix, added, changed, deleted } = await fallBehind();
    const list = async (query: string) =>
      json(await ask(node.port, 'GET', `/v1/keys?current=true&prefix=${prefix}${query}`));
    const keys = [added, changed].map((key) => ({ key, value: 'new' }));
    expect(await list('')).toEqual({ keys: [added, changed] });
    expect(await list('&limit=1')).toEqual({ keys: [added], next_cursor: added });
    expect(await list(`&limit=1&cursor=${added}`)).toEqual({ keys: [changed] });
    expect(await list('&values=true')).toMatchObject({ keys });
    expect(json(await readMany(node, [added, deleted, changed]))).toMatchObject({ keys, missing: [deleted] });
  });

  test('sees them in a listing of locks', async () => {
    const node = readers[name];
    const released = await writer.client.claim(`${name}-locks/released`, { ttl: '1h' });
    await vi.waitUntil(async () => (await get(node, released.key)).status === 200);
    await freeze(node);
    await released.release();
    const taken = await writer.client.claim(`${name}-locks/taken`, { ttl: '1h' });
    onTestFinished(() => taken.release());
    const { locks } = json(await ask(node.port, 'GET', `/v1/locks?current=true&prefix=${name}-locks/`));
    expect(locks).toMatchObject([{ key: taken.key }]);
  });

  test('ends no wait with an outdated copy', async () => {
    const { node, changed, deleted, thaw } = await fallBehind();
    const first = await get(node, changed, '?current=true&wait=5m');
    expect(textOf(first)).toBe('new');
    const headers = [`If-None-Match: ${first.headers['etag']}`];
    expect((await ask(node.port, 'GET', `/v1/data/${deleted}?current=true&wait=5m`, { headers })).status).toBe(404);
    const waits = Promise.all([
      get(node, deleted, '?current=true&wait=5m'),
      ask(node.port, 'GET', `/v1/data/${changed}?current=true&wait=5m`, { headers }),
      callBySession(node.port, waitCall(deleted)),
      callBySession(node.port, waitCall(changed, first.headers['etag'])),
    ]);
    await metricIs(node, 'repram_waits', 4);
    thaw();
    for (const key of [changed, deleted]) await put(writer, key, 'next');
    expect((await waits).map(textOf)).toEqual(['next', 'next', 'next', 'next']);
  });

  test('returns a change that it missed while a wait ran out', async () => {
    const node = readers[name];
    const key = `${name}:missed`;
    await freeze(node);
    const reads = vi.spyOn(Calls.prototype, 'read');
    onTestFinished(() => reads.mockRestore());
    await put(writer, key, 'missed');
    await holds(other, key, 'missed');
    reads.mockResolvedValueOnce({ kind: 'absent' });
    expect(textOf(await get(node, key, '?current=true&wait=1'))).toBe('missed');
  });
});

describe('without a majority', () => {
  test('every current call gets 503, unless the node is weak', async () => {
    for (const node of [writer, weak]) await put(node, 'own', 'copy');
    for (const call of ['read', 'list'] as const) {
      const spy = vi.spyOn(Calls.prototype, call).mockResolvedValue(UNREACHED);
      onTestFinished(() => spy.mockRestore());
    }
    const callAll = (node: RunningNode) =>
      Promise.all([
        get(node, 'own', CURRENT),
        get(node, 'own', '?current=true&consistency=one'),
        get(node, 'own', `${CURRENT}&wait=5m`),
        ask(node.port, 'GET', '/v1/keys?current=true'),
        ask(node.port, 'GET', '/v1/locks?current=true'),
        readMany(node, ['own']),
        callBySession(node.port, { operation: OPERATIONS.GET, key: 'own', isQuorum: true, ttl: CURRENT_READ }),
        callBySession(node.port, waitCall('own')),
      ]);
    for (const answer of await callAll(writer))
      expect([answer.status, textOf(answer)]).toEqual([503, 'Quorum not reached: 1 of 2 replicas answered']);
    for (const answer of await callAll(weak)) expect(answer.status).toBe(200);
    expect((await get(weak, 'own', '?consistency=quorum')).status).toBe(503);
    expect((await callBySession(weak.port, { operation: OPERATIONS.GET, key: 'own', isQuorum: true })).status).toBe(
      503,
    );
  });

  test('a listing that has begun breaks off', async () => {
    const items = Array.from({ length: 1000 }, (_, at) => ({ key: String(at).padStart(100, '0') }));
    const list = vi.spyOn(Calls.prototype, 'list').mockResolvedValue(UNREACHED);
    onTestFinished(() => list.mockRestore());
    list.mockResolvedValueOnce({ kind: 'listed', items, nextCursor: 'more' });
    const response = await fetch(`${writer.url}/v1/keys?current=true`);
    expect(response.status).toBe(200);
    await expect(response.text()).rejects.toThrow();
  });

  test('only a weak node marks its 202', async () => {
    const begin = vi.spyOn(PlainWrites.prototype, 'begin').mockImplementation((_value, done) => done('pending'));
    onTestFinished(() => begin.mockRestore());
    for (const [node, reason] of [
      [weak, 'replication'],
      [writer, undefined],
    ] as const) {
      // The fast lane leaves a request with an origin to the router.
      for (const headers of [[], ['Origin: http://localhost']]) {
        const answer = await ask(node.port, 'PUT', '/v1/data/k', { headers, body: 'x' });
        expect([answer.status, answer.headers['x-repram-weak']]).toEqual([202, reason]);
      }
      const answer = await callBySession(node.port, { operation: OPERATIONS.PUT, key: 'k', body: 'x' });
      expect([answer.status, textOf(answer)]).toEqual([202, reason ?? '']);
    }
  });
});

const LANE_QUERIES = [CURRENT, '?current=true', '?consistency=quorum', '?current=true&consistency=one'];

test.each(LANE_QUERIES)('the fast lane serves and counts a read of a small value with %s', async (query) => {
  await put(writer, 'small', 'x');
  const counted = () => metric(writer.port, 'repram_calls_total{call="get",outcome="ok"}');
  const before = await counted();
  const laneServed = watchLane();
  expect(textOf(await get(writer, 'small', query))).toBe('x');
  expect(laneServed()).toBe(true);
  expect(await counted()).toBe(before + 1);
});

test.each([
  ['a value', 'small', undefined],
  ['a missing key', 'missing', undefined],
  ['no majority', 'small', UNREACHED],
  ['an overload', 'small', { kind: 'overloaded' } as const],
])('the fast lane and the router give the same answer for %s', async (_name, key, failure) => {
  await put(writer, 'small', 'x');
  const laneServed = watchLane();
  const read = vi.spyOn(Calls.prototype, 'read');
  onTestFinished(() => read.mockRestore());
  if (failure) read.mockResolvedValue(failure);
  const answerTo = async (query: string, headers: string[]) => {
    const answer = await ask(writer.port, 'GET', `/v1/data/${key}${query}`, { headers });
    expect(laneServed()).toBe(headers.length === 0);
    return [answer.status, textOf(answer), { ...answer.headers, date: '', 'x-remaining-ttl': '' }];
  };
  for (const query of LANE_QUERIES) expect(await answerTo(query, [])).toEqual(await answerTo(query, ['X-Odd: 1']));
});

test('an attached node reads small and large values at once, whether or not it has them', async () => {
  const sizes = [1, 3_000_000, 20_000, 3_000_000, 0, 3_000_000];
  const values = sizes.map((size, at) => String(at).repeat(size));
  const readAll = () => Promise.all(values.map((_, at) => get(readers.child, `mixed:${at}`, CURRENT)));
  const thaw = await freeze(readers.child);
  for (const [at, value] of values.entries()) await put(writer, `mixed:${at}`, value);
  const lacking = await readAll();
  thaw();
  for (const answers of [lacking, await readAll(), await readAll()])
    expect(answers.map((answer, at) => answer.status === 200 && textOf(answer) === values[at])).not.toContain(false);
});

test('a listing with values needs no read for a key that the node has', async () => {
  for (const key of ['same:a', 'same:b']) {
    await put(writer, key, 'x');
    for (const node of [other, readers.member]) await holds(node, key, 'x');
  }
  const reads = () => metric(writer.port, 'repram_quorum_reads_total{outcome="found"}');
  const before = await reads();
  const { keys } = json(await ask(writer.port, 'GET', '/v1/keys?current=true&prefix=same:&values=true'));
  expect([keys, await reads()]).toMatchObject([[{ value: 'x' }, { value: 'x' }], before]);
});

test.each([
  ['small', 1, 20],
  ['large', 40_000, 8],
])('of 20 %s values, a read of many keys fetches a bounded number at once', async (name, size, most) => {
  const keys = Array.from({ length: 20 }, (_, at) => `${name}:${at}`);
  await Promise.all(keys.map((key) => put(writer, key, 'x'.repeat(size))));
  const { read } = Calls.prototype;
  const pending = { now: 0, most: 0 };
  const spy = vi.spyOn(Calls.prototype, 'read').mockImplementation(function (this: Calls, key) {
    pending.most = Math.max(pending.most, ++pending.now);
    return read.call(this, key).finally(() => pending.now--);
  });
  onTestFinished(() => spy.mockRestore());
  expect(json(await readMany(writer, keys))).toMatchObject({ keys: keys.map((key) => ({ key, size })), missing: [] });
  expect(pending.most).toBe(most);
});

test.each(['/v1/data/k', '/v1/keys', '/v1/read'])('%s rejects an invalid current', async (path) => {
  const answer = await ask(writer.port, path === '/v1/read' ? 'POST' : 'GET', `${path}?current=yes`);
  expect([answer.status, textOf(answer)]).toEqual([400, 'Invalid current "yes": must be true or false']);
});
