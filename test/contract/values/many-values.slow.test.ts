import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { connect, createSecret, NotEncrypted } from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { callTool } from '../../support/call-tool.js';
import { overrideState, restoreState } from '../../support/node-state.js';
import { DescribedApi } from '../support/described-api.js';
import { EventReader } from '../support/event-reader.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
let node: RunningNode;
const LARGE = Array.from({ length: 33 }, (_, index) => `large/${10 + index}`);
const VALUES = ['\uFEFFfür\n', '', Uint8Array.of(255), '\0', 'x'.repeat(32_769)];
const ITEMS = [
  { value: VALUES[0] },
  { value: '' },
  { value_base64: '/w==' },
  { value_base64: 'AA==' },
  { value_omitted: 'too_large' },
];
const KEYS = VALUES.map((_, index) => `a/${index}`);

const list = async (query: string) => (await fetch(`${node.url}/v1/keys?${query}`)).json();
const read = (keys: unknown, { url } = node) =>
  fetch(`${url}/v1/read`, { method: 'POST', body: JSON.stringify({ keys }) });
const call = (name: string, args, notes = node.client) =>
  callTool(name, args, { notes, signal: new AbortController().signal });

beforeAll(async () => {
  node = await nodes.start({ nodeId: 'first', inbound: 'true' });
  await vi.waitUntil(async () => (await fetch(`${node.url}/readyz`)).ok, { timeout: 60_000 });
  for (const [index, key] of KEYS.entries()) await node.client.put(key, VALUES[index]);
  for (const key of LARGE) await node.client.put(key, 'x'.repeat(32_768));
});
afterAll(() => nodes.stop());

test('a listing includes values, and confirms the request even if it is empty', async () => {
  expect(await list('prefix=a/&values=true')).toMatchObject({ max_value_size: 32_768, keys: ITEMS });
  expect(await list('prefix=none&values=true&max_value_size=0')).toEqual({ max_value_size: 0, keys: [] });
  const page = await list('prefix=large/&values=true&limit=32');
  expect(page.keys.map(({ value }) => value.length)).toEqual(Array(32).fill(32_768));
  expect(page.next_cursor).toBe(LARGE[31]);
});

test('members and transients read many keys', async () => {
  const laptop = await nodes.start({
    nodeId: 'laptop',
    inbound: 'false',
    peers: [{ host: '127.0.0.1', port: node.port }],
  });
  await vi.waitUntil(async () => (await read(['none'], laptop)).ok, { timeout: 60_000 });
  for (const each of [node, laptop])
    expect(await (await read([...KEYS, 'none', ...KEYS], each)).json()).toMatchObject({
      keys: ITEMS,
      missing: ['none'],
    });
  const { keys } = await (await read(LARGE)).json();
  expect(keys.filter(({ value }) => !value)).toMatchObject([{ key: LARGE[32], value_omitted: 'response_full' }]);
});

test('a node that is catching up reports no key as missing while most voters are down', async () => {
  onTestFinished(restoreState);
  overrideState({ hasCaughtUp: false });
  // There is no other replica that could have the key.
  expect(await (await read(['none'])).json()).toMatchObject({ missing: ['none'] });
  overrideState({ hasCaughtUp: false, hasJoined: false, list: 'known', majority: 'lost' });
  expect([(await read(KEYS)).status, (await read(['none'])).status]).toEqual([200, 503]);
});

test('invalid requests are rejected', async () => {
  for (const keys of [undefined, 'a', [''], [1], ['\uD800'], Array(1001).fill('a')])
    expect((await read(keys)).status).toBe(400);
  for (const query of ['values=1', 'max_value_size=1', 'values=true&max_value_size=32769'])
    for (const path of ['keys', 'watch']) expect((await fetch(`${node.url}/v1/${path}?${query}`)).status).toBe(400);
});

test('a watch includes values, but never replays a replaced value', async () => {
  const api = await DescribedApi.of(node.port);
  const open = async () => {
    const reader = await EventReader.open(node.port, '?prefix=w&values=true&max_value_size=3&since=0', {}, '/v1/watch');
    onTestFinished(() => reader.close());
    return async (expected: object) => {
      const event = await reader.next();
      api.expectEvent('watchKeys', event);
      expect(event).toMatchObject(expected);
    };
  };
  const expectLive = await open();
  await expectLive({ kind: 'hello', max_value_size: 3 });
  for (const value of ['one', 'long', 'two']) {
    await node.client.put('w', value);
    await expectLive(value === 'long' ? { value_omitted: 'too_large' } : { value });
  }
  const expectReplayed = await open();
  for (const event of [{ kind: 'hello' }, { value_omitted: 'changed' }, { size: 4 }, { value: 'two' }])
    await expectReplayed(event);
});

test('an agent reads many notes, even if it cannot decrypt one', async () => {
  const encrypting = node.encryptedClient(`repram-secret-${'0123456789abcdef'.repeat(4)}`);
  await encrypting.put('secret', 'text');
  expect(await call('repram_retrieve_many', { keys: ['secret', 'none', 'a/2', 'a/4'] })).toMatchObject({
    entries: [
      { data_omitted: 'cannot_decrypt' },
      { exists: false },
      { data_base64: '/w==' },
      { data_omitted: 'too_large' },
    ],
  });
  expect(await call('repram_retrieve_many', { keys: ['secret'] }, encrypting)).toMatchObject({
    entries: [{ data: 'text' }],
  });
});

test("an agent's read of many notes doesn't download every large value", async () => {
  const send = vi.fn(fetch);
  const repram = connect(node.url, { fetch: send });
  onTestFinished(() => repram.close());
  const large = Array.from({ length: 20 }, (_, index) => `huge/${index}`);
  await Promise.all(large.map((key) => node.client.put(key, 'x'.repeat(40_000))));
  const omitted = large.map((key) => ({ key, data_omitted: 'too_large', size: 40_000, version: expect.any(String) }));
  expect(await call('repram_retrieve_many', { keys: ['a/1', ...large, 'none', 'a/2'] }, repram)).toMatchObject({
    entries: [
      { key: 'a/1', data: '' },
      ...omitted,
      { key: 'none', exists: false },
      { key: 'a/2', data_base64: '/w==' },
    ],
  });
  const downloads = send.mock.calls.filter(([url, init]) => init?.method === 'GET' && String(url).includes('huge'));
  // The client reads four keys at a time, and the first of them is small.
  expect(downloads).toHaveLength(3);
});

test('an agent pages through values', async () => {
  const entries = Array.from({ length: 9 }, (_, index) => ({ key: `p/${index}`, data: 'x'.repeat(4096) }));
  for (const { key, data } of entries) await node.client.put(key, data);
  const first = await call('repram_list_keys', { prefix: 'p/', values: true });
  const second = await call('repram_list_keys', { prefix: 'p/', values: true, cursor: first.next_cursor });
  expect([...first.entries, ...second.entries]).toMatchObject(entries);
  expect([first.more, second.more]).toEqual([true, undefined]);
});

/** Behaves like an upstream node, which ignores `values` and has no `/v1/read`. */
const upstream: typeof fetch = (url, init) =>
  fetch(String(url).replace('&values=true', '').replace('/v1/read', '/v1/unknown'), init);

test.each([
  ['our', fetch],
  ['an upstream', upstream],
])('the client gets many values from %s node', async (name, send) => {
  const repram = connect(node.url, { fetch: send });
  onTestFinished(() => repram.close());
  const expected = VALUES.map((value) => Buffer.from(value).toString('hex'));
  const hexOf = (entries) => [...entries].map((entry) => Buffer.from(entry.bytes()).toString('hex'));
  expect(hexOf(await repram.list('a/', { values: true }))).toEqual(expected);
  expect(hexOf((await repram.getMany(['none', ...KEYS, ...KEYS])).values())).toEqual(expected);
  await repram.put(name, 'existing');
  const changes = repram.watch(name, { values: true, existing: true });
  expect((await changes.next()).value.entry.text()).toBe('existing');
  for (const value of ['short', VALUES[4]]) {
    const { version } = await repram.put(name, value);
    const { entry } = (await changes.next()).value;
    expect([entry.text(), entry.version, entry.createdAt.getTime() > 0]).toEqual([value, version, true]);
  }
});

test('getMany splits its keys only if the request or the response would be too large', async () => {
  const send = vi.fn(fetch);
  const repram = connect(node.url, { fetch: send });
  expect([...(await repram.getMany(LARGE)).keys()]).toEqual(LARGE);
  expect((await repram.getMany(Array(600).fill('"'.repeat(1024)))).size).toBe(0);
  expect(send.mock.calls.filter(([url]) => !String(url).endsWith('/health'))).toHaveLength(4);
});

test('getMany names fewer keys after a full response, and more again once the values are small', async () => {
  const keys = Array.from({ length: 1000 }, (_, index) => `paged/${index}`);
  const stored = keys.slice(0, 100);
  await Promise.all(stored.map((key) => node.client.put(key, 'x'.repeat(32_768))));
  const send = vi.fn(fetch);
  const repram = connect(node.url, { fetch: send });
  onTestFinished(() => repram.close());
  expect([...(await repram.getMany(keys)).keys()]).toEqual(stored);
  const named = send.mock.calls.flatMap(([, init]) => (init?.body ? JSON.parse(init.body as string).keys.length : []));
  expect(named).toEqual([1000, 64, 64, 64, 128, 256, 456]);
});

test("a value that can't be decrypted doesn't end a listing", async () => {
  const encrypting = node.encryptedClient(createSecret());
  await Promise.all([node.client.put('mixed/1', 'plain'), encrypting.put('mixed/2', 'hidden')]);
  const [plain, hidden] = await encrypting.list('mixed/', { values: true });
  expect(() => plain.bytes()).toThrow(NotEncrypted);
  expect(hidden.text()).toBe('hidden');
});
