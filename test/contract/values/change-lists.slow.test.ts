import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RepramStore } from '../../../src/adapters/keyv.js';
import type { Client } from '../../../src/client/client.js';
import { type ConnectOptions, connect, createSecret, KeysNotChanged } from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
let node: RunningNode;

const post = (changes: unknown, { url } = node, headers = {}) =>
  fetch(`${url}/v1/change`, { method: 'POST', headers, body: JSON.stringify({ changes }) });
const resultsOf = async (...call: Parameters<typeof post>) =>
  ((await (await post(...call)).json()) as { results: { status: number }[] }).results;
const statusesOf = async (...call: Parameters<typeof post>) => (await resultsOf(...call)).map(({ status }) => status);

beforeAll(async () => {
  node = await nodes.start({ nodeId: 'first', inbound: 'true' });
  await vi.waitUntil(async () => (await fetch(`${node.url}/readyz`)).ok, { timeout: 60_000 });
});
afterAll(() => nodes.stop());

describe('the route', () => {
  test('gives each key the result of a single call, and spares locks', async () => {
    const [{ version }] = await Promise.all(
      ['r/same', 'r/other', 'r/any', 'r/taken'].map((k) => node.client.put(k, 'x')),
    );
    await using _ = await node.client.claim('r/held');
    const results = await resultsOf([
      { create: 'r/text', value: 'für', ttl: '10m' },
      { create: 'r/bytes', value_base64: '/w==', hold: false },
      { create: 'r/taken', value: '' },
      { delete: 'r/same', if_match: version },
      { delete: 'r/other', if_match: version },
      { delete: 'r/any' },
      { delete: 'r/none' },
      { delete: 'r/held' },
    ]);
    expect(results.map(({ status }) => status)).toEqual([201, 201, 412, 200, 412, 200, 404, 409]);
    const text = await node.client.getEntry('r/text');
    expect([results[0], results[7]]).toMatchObject([
      { original_ttl: 600, etag: text?.version },
      { code: 'key_is_lock' },
    ]);
    expect([text?.text(), await node.client.getBytes('r/bytes')]).toEqual(['für', Uint8Array.of(255)]);
    expect(await node.client.keys('r/')).toEqual(['r/bytes', 'r/held', 'r/other', 'r/taken', 'r/text']);
    expect(await resultsOf([])).toEqual([]);
  });

  test('puts replace values, and spare locks', async () => {
    await node.client.put('p/old', 'x');
    await using _ = await node.client.claim('p/held');
    const results = await resultsOf([
      { put: 'p/old', value: 'new', ttl: 'exact:7' },
      { put: 'p/cached', value_base64: '/w==', cache: true },
      { put: 'p/held', value: '' },
    ]);
    const entry = await node.client.getEntry('p/old');
    expect(results).toMatchObject([
      { status: 201, original_ttl: 7, etag: entry?.version },
      { status: 201 },
      { status: 409, code: 'key_is_lock' },
    ]);
    expect(entry?.text()).toBe('new');
    expect(results[0]).not.toHaveProperty('fence');
  });

  test.each([
    null,
    { put: 'k' },
    { put: 'k', value: '', hold: false },
    { put: 'k', value: '', cache: 'yes' },
    { delete: '' },
    { delete: 'first' },
    { delete: 'k', etag: '"1"' },
    { delete: 'k', if_match: null },
    { delete: 'k', hold: 'no' },
    { delete: 'k', create: 'k', value: '' },
    { create: 'k' },
    { create: 'k', value: '\ud800' },
    { create: 'k', value_base64: '!' },
    { create: 'k', value: '', ttl: 'exact:999d' },
    { create: 'k', value: '', ttl: {} },
  ])('changes nothing if a list has %j', async (change) => {
    const response = await post([{ create: 'first', value: '' }, change]);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('changes[1]')]);
    expect(await node.client.exists('first')).toBe(false);
  });

  test('refuses a list that is too long or too late', async () => {
    expect((await post(Array.from({ length: 1001 }, (_, at) => ({ delete: `k${at}` })))).status).toBe(400);
    const late = await post([{ delete: 'k' }], node, { 'x-repram-deadline': '1-2' });
    expect([late.status, late.headers.has('x-repram-time')]).toEqual([408, true]);
  });

  test('limits and counts each key', async () => {
    const limited = await startTestNode({ rateLimit: 1 });
    onTestFinished(() => limited.stop());
    await limited.ready;
    const changes = Array.from({ length: 100 }, (_, at) => ({ delete: `k${at}` }));
    const statuses = await statusesOf(changes, limited);
    const refused = statuses.filter((status) => status === 429).length;
    expect([statuses[0], refused > 80]).toEqual([404, true]);
    const metrics = await (await fetch(`${limited.url}/v1/metrics`)).text();
    expect(metrics).toContain(`repram_calls_total{call="delete",outcome="limited"} ${refused}\n`);
    expect(metrics).toContain('repram_calls_total{call="change",outcome="ok"} 1\n');
  });
});

describe('the client', () => {
  type Send = () => Promise<Response>;

  /** Returns a client whose lists go through `onList`, and the methods of its other changes. */
  function clientWith(onList: (send: Send) => Promise<Response>, options: ConnectOptions = {}) {
    const alone: string[] = [];
    const send: typeof fetch = (url, init) => {
      if (String(url).includes('/v1/change')) return onList(() => fetch(url, { ...init, signal: null }));
      if (init?.method === 'PUT' || init?.method === 'DELETE') alone.push(init.method);
      return fetch(url, init);
    };
    const client = connect(node.url, { ...options, fetch: send }) as Client;
    onTestFinished(() => client.close());
    return { client, alone };
  }

  async function changeUnder(client: Client, prefix: string): Promise<void> {
    await Promise.all(['old', 'taken'].map((name) => node.client.put(prefix + name, 'x')));
    const results = await Promise.all([
      client.createInList(`${prefix}new`, 'x', { ttl: 60 }),
      client.createInList(`${prefix}taken`, 'y', {}),
    ]);
    expect(results).toMatchObject([
      { ttl: 60, version: (await node.client.getInfo(`${prefix}new`))?.version },
      undefined,
    ]);
    const deleted = ['old', 'none'].map((name) => client.deleteInList(prefix + name, {}));
    expect(await Promise.all(deleted)).toEqual([true, false]);
  }

  const answering = (results: unknown) => async (send: Send) =>
    new Response(JSON.stringify({ results }), {
      headers: { 'x-repram-node': (await send()).headers.get('x-repram-node') ?? '' },
    });

  test.each<[string, (send: Send) => Promise<Response>]>([
    ['is lost', (send) => send().then(() => Promise.reject(new Error('connection reset')))],
    ['says 504 for each key', answering([{ status: 504 }, { status: 504 }])],
    ['has no results', answering(null)],
    ['comes from a second copy', (send) => send().then(send)],
    ['is 404', async () => new Response('Not found', { status: 404, headers: { 'x-repram-node': '2.0.0' } })],
    ['is a proxy’s 403', async () => new Response('Forbidden', { status: 403 })],
  ])('each key gets its true result if the answer %s', async (name, onList) => {
    await using client = connect(node.url, {
      fetch: (url, init) => (String(url).includes('/v1/change') ? onList(() => fetch(url, init)) : fetch(url, init)),
    });
    await changeUnder(client as Client, `${name}/`);
  });

  test('a late copy of a list changes nothing', async () => {
    const copies: Send[] = [];
    const { client, alone } = clientWith((send) => {
      copies.push(send);
      return send();
    });
    await changeUnder(client, 'late/');
    await Promise.all([node.client.delete('late/new'), node.client.put('late/old', 'again')]);
    for (const send of copies) await send();
    expect([copies.length >= 2, alone, await node.client.keys('late/')]).toEqual([
      true,
      [],
      ['late/old', 'late/taken'],
    ]);
  });

  test('splits long lists, and sends large values alone', async () => {
    const onList = vi.fn((send: Send) => send());
    const { client, alone } = clientWith(onList);
    // Ten of the smaller values fill a list.
    const values = [...Array.from({ length: 22 }, () => 'x'.repeat(6000)), 'x'.repeat(20_000)];
    await Promise.all(values.map((value, at) => client.createInList(`many/${at}`, value, {})));
    expect(onList.mock.calls.length).toBeGreaterThanOrEqual(3);
    expect(alone).toContain('PUT');
    expect(await Promise.all(values.map((_, at) => node.client.get(`many/${at}`)))).toEqual(values);
  });

  test('encrypts', async () => {
    const { client } = clientWith((send) => send(), { secret: createSecret() });
    await Promise.all(['a', 'b'].map((name) => client.createInList(`secret/${name}`, name, {})));
    expect([await client.get('secret/b'), (await node.client.getEntry('secret/b'))?.encrypted]).toEqual(['b', true]);
  });

  test('a store deletes in lists, in the order of its calls, and its mirror knows at once', async () => {
    const { client, alone } = clientWith((send) => send());
    const store = new RepramStore(client, { prefix: 'store/' });
    await Promise.all(['a', 'b', 'c', 'd'].map((key) => store.set(key, 1)));
    await using mirror = client.mirror('store/');
    await mirror.ready();
    const [, deleted] = await Promise.all([store.set('e', 1), store.deleteMany(['a', 'a', 'b', 'e'])]);
    expect(deleted).toEqual([true, false, true, true]);
    alone.length = 0;
    await store.clear();
    expect([alone, await mirror.keys()]).toEqual([[], []]);
  });

  test('putMany and deleteMany use lists, encrypt, and tell a mirror at once', async () => {
    let lists = 0;
    const counting = (send: Send) => {
      lists++;
      return send();
    };
    const { client, alone } = clientWith(counting, { secret: createSecret() });
    await using mirror = client.mirror('both/');
    await mirror.ready();
    const keys = Array.from({ length: 300 }, (_, at) => `both/${at}`);
    const written = await client.putMany(new Map(keys.map((key) => [key, { key }])), { ttl: '10m', cache: true });
    const entry = await mirror.getEntry('both/7');
    expect([...written.keys()]).toEqual(keys);
    expect(written.get('both/7')).toEqual({ key: 'both/7', ttl: 600, quorum: true, version: entry?.version });
    expect([entry?.json(), (await node.client.getEntry('both/7'))?.encrypted]).toEqual([{ key: 'both/7' }, true]);
    const deleted = await client.deleteMany([...keys, 'both/none', 'both/0']);
    expect([...deleted]).toEqual([...keys.map((key) => [key, true]), ['both/none', false]]);
    expect([await mirror.keys(), alone]).toEqual([[], []]);
    // A busy machine may miss a deadline, which repeats a list.
    expect(lists).toBeLessThan(12);
  });

  test('their error says what became of each key', async () => {
    const { client } = clientWith((send) => send());
    await using _ = await node.client.claim('each/held');
    const outcomeOf = async (call: Promise<unknown>) => {
      const error = (await call.catch((thrown) => thrown)) as KeysNotChanged;
      expect(error).toBeInstanceOf(KeysNotChanged);
      return [[...error.results.keys()], Object.fromEntries(error.errors)];
    };
    const errors = { '': { code: 'bad_usage' }, 'each/held': { code: 'key_is_lock' } };
    const values = { '': 1, 'each/free': 2, 'each/held': 3 };
    expect(await outcomeOf(client.putMany(values))).toMatchObject([['each/free'], errors]);
    expect(await outcomeOf(client.deleteMany(Object.keys(values)))).toMatchObject([['each/free'], errors]);
    for (const wrong of ['ab', ['ab'], [1], null])
      await expect(client.putMany(wrong as never)).rejects.toMatchObject({ code: 'bad_usage' });
    await expect(client.deleteMany('ab' as never)).rejects.toMatchObject({ code: 'bad_usage' });
    await expect(client.putMany(values, { signal: AbortSignal.abort('stop') })).rejects.toBe('stop');
  });

  test('putMany warns once if the node cuts the TTL', async () => {
    const onWarning = vi.fn();
    const { client } = clientWith((send) => send(), { onWarning });
    const written = await client.putMany({ 'cut/a': 1, 'cut/b': 2 }, { ttl: '999d', exactTtl: false });
    expect([...written.values()]).toMatchObject([{ adjusted: 'cut' }, { adjusted: 'cut' }]);
    expect(onWarning).toHaveBeenCalledOnce();
  });

  test('no later write overtakes a key of putMany or deleteMany', async () => {
    const { client } = clientWith((send) => send());
    const keys = Array.from({ length: 300 }, (_, at) => `order/${at}`);
    const [, deleted] = await Promise.all([
      client.putMany(keys.map((key) => [key, 'first'] as const)),
      client.deleteMany(keys.toReversed()),
      client.put('order/0', 'last'),
    ]);
    expect([...new Set(deleted.values())]).toEqual([true]);
    expect([await client.keys('order/'), await client.get('order/0')]).toEqual([['order/0'], 'last']);
  });

  test.each<[string, (send: Send) => Promise<Response>, boolean]>([
    ['is lost', (send) => send().then(() => Promise.reject(new Error('connection reset'))), true],
    ['is a proxy’s 403', async () => new Response('Forbidden', { status: 403 }), false],
  ])('if the answer to putMany %s, its keys go alone', async (name, onList, mustOutrank) => {
    const sent: string[] = [];
    await using client = connect(node.url, {
      fetch: (url, init) => {
        sent.push(String(url));
        return String(url).includes('/v1/change') ? onList(() => fetch(url, init)) : fetch(url, init);
      },
    });
    const keys = [`puts ${name}/a`, `puts ${name}/b`];
    await client.putMany(keys.map((key) => [key, 1] as const));
    expect([...(await client.deleteMany(keys)).values()]).toEqual([true, true]);
    const marked = ['failover=true', 'unconfirmed='].map((mark) => sent.some((url) => url.includes(mark)));
    expect(marked).toEqual([mustOutrank, mustOutrank]);
  });

  test('works through an attached node', async () => {
    const attached = await nodes.child('second', [node]);
    await changeUnder(attached.client as Client, 'attached/');
    await attached.client.putMany({ 'below/a': 1, 'below/b': 2 });
    expect(await node.client.keys('below/')).toEqual(['below/a', 'below/b']);
  });
});
