import { hostname } from 'node:os';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { BadUsage, type ConnectOptions, connect, createSecret } from '../../../src/client/index.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { run } from '../../unit/cli/harness.js';
import { ask, metric } from '../support/ask.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
const readers: Record<string, RunningNode> = {};
let node: RunningNode;

beforeAll(async () => {
  node = await nodes.substrate('first');
  await nodes.substrate('second', [node]);
  readers.member = await nodes.substrate('member', [node]);
  readers.child = await nodes.child('child', [node]);
  readers.weak = await nodes.start({ replication: 2 });
  await Promise.all([node, ...Object.values(readers)].map(({ ready }) => ready));
  await vi.waitUntil(async () => (await metric(node.port, 'repram_voters')) === 3, 60_000);
  await node.client.create('first-decision', 'x');
});
afterAll(() => nodes.stop());

function clientOf(options: ConnectOptions = {}, { url } = node) {
  const client = connect(url, options);
  onTestFinished(() => client.close());
  return client;
}

const page = async (query: string, { port } = node) =>
  JSON.parse(Buffer.from((await ask(port, 'GET', `/v1/locks?current=true&${query}`)).body).toString());
const mark = (key: string, body: string) =>
  ask(node.port, 'PUT', `/v1/data/${key}?lock=true`, { body, headers: ['If-None-Match: *'] });
const cli = (...words: string[]) => run({ answer: createHttpRequest(), env: { REPRAM_URL: node.url } }, ...words);

describe.each(['member', 'child'])('on a %s', (kind) => {
  test.each([undefined, false])('only locks are listed, with quorum %s', async (quorum) => {
    const prefix = `${kind}-${quorum}/`;
    const ada = clientOf({ name: 'ada' });
    await ada.put(`${prefix}a`, `{"holder":"${'a'.repeat(32)}"}`);
    await ada.create(`${prefix}c`, 'x');
    const claim = await ada.claim(`${prefix}b`, { value: { step: 1 } });
    const list = () => clientOf({}, readers[kind]).locks(prefix, { quorum });
    if (quorum === false) await expect.poll(list).toHaveLength(1);
    expect(await list()).toMatchObject([{ key: claim.key, holder: 'ada', value: { step: 1 }, waiting: false }]);
    await claim.release();
    if (quorum === undefined) expect(await list()).toEqual([]);
  });

  test('a waiter on another node shows, and its lock is held only since its turn', async () => {
    const waiting = async () => (await clientOf({}, readers[kind]).locks(`${kind}-line`))[0]?.waiting;
    const first = await clientOf().claim(`${kind}-line`);
    const second = clientOf({ name: 'bob' }).claim(first.key);
    await expect.poll(waiting).toBe(true);
    const releasedMs = Date.now();
    await first.release();
    await second;
    const [lock] = await clientOf().locks(first.key);
    expect([lock.holder, lock.heldSince.getTime() >= releasedMs]).toEqual(['bob', true]);
    await expect.poll(waiting, { timeout: 10_000 }).toBe(false);
  });
});

test('a weak node lists its own locks', async () => {
  const client = clientOf({}, readers.weak);
  await client.claim('weak');
  expect(await client.locks()).toMatchObject([{ key: 'weak' }]);
});

test('the name is host:pid by default, and is appended to the text of 0.9.0', async () => {
  await clientOf().claim('name/default', { value: 'v' });
  await clientOf({ name: false }).claim('name/none');
  const locks = await clientOf().locks('name/');
  expect(locks.map(({ holder }) => holder)).toEqual([`${hostname()}:${process.pid}`, undefined]);
  expect(await node.client.get('name/default')).toMatch(
    /^\{"holder":"[\da-f]{32}","value":"v","name":".+","since":\d+}$/,
  );
});

test.each(['', 'é'.repeat(33), 'a\nb', '\ud800', 7, true, null])('the name %j is refused', (name) => {
  expect(() => connect(node.url, { name } as ConnectOptions)).toThrow(BadUsage);
});

test.each(['member', 'child'])('no node walks over other keys for a listing on a %s', async (kind) => {
  await Promise.all(Array.from({ length: 20 }, (_, at) => node.client.put(`walk-${kind}/${at}`, 'x')));
  await clientOf().claim(`walk-${kind}/lock`);
  const keys = vi.spyOn(MemoryStore.prototype, 'keys');
  onTestFinished(() => keys.mockRestore());
  expect(await clientOf({}, readers[kind]).locks(`walk-${kind}/`)).toHaveLength(1);
  expect(new Set(keys.mock.results.flatMap(({ value }) => value.keys))).toEqual(new Set([`walk-${kind}/lock`]));
});

test('pages pass over other keys', async () => {
  const client = clientOf();
  for (let batch = 0; batch < 22; batch++)
    await Promise.all(Array.from({ length: 50 }, (_, at) => client.put(`page/b${batch}-${at}`, 'x')));
  for (const key of ['page/a', 'page/c', 'page/d']) await client.claim(key);
  const first = await page('prefix=page/&limit=2');
  expect(first.locks).toMatchObject([{ key: 'page/a' }, { key: 'page/c' }]);
  expect(await page(`prefix=page/&limit=1&cursor=${first.next_cursor}`)).toEqual({
    locks: [expect.objectContaining({ key: 'page/d' })],
  });
  expect(await client.locks('page/', { after: 'page/a' })).toHaveLength(2);
});

test('only a client with the secret sees the holder of an encrypted lock', async () => {
  const secret = createSecret();
  await clientOf({ secret, name: 'ada' }).claim('hidden', { value: 'plan' });
  expect(await clientOf({ secret }).locks('hidden')).toMatchObject([{ holder: 'ada', value: 'plan', readable: true }]);
  for (const options of [{}, { secret: createSecret() }])
    expect(await clientOf(options).locks('hidden')).toMatchObject([{ holder: undefined, readable: false }]);
  const [lock] = (await page('prefix=hidden')).locks;
  expect([lock.encrypted, lock.holder, lock.claim_value]).toEqual([true, undefined, undefined]);
  expect((await cli('locks', 'hidden')).stdout).toContain('(secret differs)');
});

test('a client reads a large lock by itself', async () => {
  await clientOf({ name: 'ada' }).claim('large', { value: 'x'.repeat(40_000) });
  expect((await page('prefix=large')).locks).toMatchObject([{ value_omitted: 'too_large' }]);
  expect(await clientOf().locks('large')).toMatchObject([{ holder: 'ada' }]);
});

test('a lock with any text is listed without a name', async () => {
  const start = `{"holder":"${'a'.repeat(32)}"`;
  const deep = `${start},"value":${'['.repeat(15_000)}${']'.repeat(15_000)}}`;
  const texts = ['', start, `${start}}`, `${start},"name":7,"since":1e300}`, deep];
  for (const [at, text] of texts.entries()) await mark(`odd-${at}`, text);
  expect((await page('prefix=odd-')).locks).toHaveLength(texts.length);
  expect(await clientOf().locks('odd-')).toMatchObject(texts.map(() => ({ holder: undefined, heldSince: undefined })));
  expect(await cli('locks', 'odd-', '--json')).toMatchObject({ code: 0 });
});

test('the shell and HTTP show the same lock', async () => {
  await clientOf({ name: 'ada' }).claim('shown', { value: { step: 1 }, ttl: '1h' });
  const shown = { key: 'shown', holder: 'ada', claim_value: '{"step":1}', held_since: expect.any(String) };
  expect((await page('prefix=shown')).locks).toMatchObject([shown]);
  expect(JSON.parse((await cli('locks', 'shown', '--json')).stdout).locks).toMatchObject([shown]);
  expect((await cli('locks', 'shown')).stdout).toMatch(/^shown\tada\t.+\t.+\tno\t\{"step":1}\n$/);
});
