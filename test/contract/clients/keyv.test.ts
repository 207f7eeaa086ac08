import Keyv from 'keyv';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { RepramStore } from '../../../src/adapters/keyv.js';
import { connect } from '../../../src/client/node.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { startTestNode } from '../support/test-node.js';

const node = await startTestNode({ rateLimit: defaultConfig().rateLimit, maxTtlSeconds: 86_400 });
const onWarning = vi.fn();
const client = connect(node.url, { onWarning });
const store = (): RepramStore => new RepramStore(client);

afterAll(async () => {
  await client.close();
  await node.stop();
});

test('a short TTL is exact, and a long one is cut with a warning', async () => {
  const keyv = new Keyv(store(), { useKeyPrefix: false });
  await Promise.all([keyv.set('short', 1, 99_500), keyv.set('long', 1, 1e9), keyv.set('none', 1)]);
  const infos = await Promise.all(['short', 'long', 'none'].map((key) => client.getInfo(`keyv/keyv/${key}`)));
  expect(infos.map((info) => info?.ttl)).toEqual([100, 86_400, 86_400]);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('--max-ttl'));
});

test('set fails if no majority confirms it', async () => {
  const { begin } = Calls.prototype;
  // The node refuses the repeat, which ends the wait.
  const spy = vi.spyOn(Calls.prototype, 'begin').mockImplementation((_, onDone) => onDone('full', undefined));
  spy.mockImplementationOnce(function (this: Calls, value, onDone) {
    begin.call(this, value, (_, entry) => onDone('pending', entry));
  });
  onTestFinished(() => spy.mockRestore());
  await expect(store().set('unconfirmed', 1)).rejects.toMatchObject({ code: 'unconfirmed' });
});

test('clear() lists the keys through a quorum', async () => {
  const list = vi.spyOn(Calls.prototype, 'list');
  onTestFinished(() => list.mockRestore());
  await new Keyv(store(), { namespace: 'current' }).clear();
  expect(list).toHaveBeenCalled();
});

test('a long URL works as a key', async () => {
  const keyv = new Keyv(store(), { throwOnErrors: true });
  const key = `GET:https://a/../?ü#${'x'.repeat(2000)}`;
  await keyv.set(key, 1);
  expect(await keyv.get(key)).toBe(1);
});

test('wrong arguments fail at once', () => {
  expect(() => new RepramStore({ client } as never)).toThrow('takes a client');
  expect(() => new RepramStore(client, { prefix: '' })).toThrow('non-empty');
  expect(() => new RepramStore(client, { prefx: 'a' } as never)).toThrow("no option 'prefx'");
});

test('without a namespace, clear() spares the namespaces that Keyv 6 puts into keys', async () => {
  const cache = new RepramStore(client, { prefix: 'six/' });
  const keys = ['a', 'a'.repeat(2000), 'users::a', `users::${'a'.repeat(2000)}`];
  for (const key of keys) await cache.set(key, 1);
  await cache.clear();
  const left = await client.list('six/', { values: true });
  expect(left.map((entry) => entry.json<string[]>()[0]).sort()).toEqual(keys.slice(2));
});

test.each([
  ['a session', {}, 10_000],
  ['the fast lane', { fetch }, 10_000],
  ['the router', {}, 100_000],
])('a full cache leaves room for other values, and no outdated value: %s', async (_, options, bytes) => {
  const small = await startTestNode({ maxStorageBytes: 1_000_000 });
  const repram = connect(small.url, options);
  onTestFinished(async () => {
    await repram.close();
    await small.stop();
  });
  const cache = new RepramStore(repram);
  const value = 'x'.repeat(bytes);
  await cache.set('page', 'old');
  await repram.put('filler', 'x'.repeat(795_000));
  await expect(cache.set('page', value)).rejects.toMatchObject({ code: 'storage_full' });
  expect(await repram.keys('keyv/')).toEqual([]);
  expect(await repram.create('session', value)).toBeDefined();
});

test('without a namespace, clear() downloads no values of ordinary keys', async () => {
  let bytes = 0;
  await using repram = connect(node.url, {
    async fetch(url, init) {
      const response = await fetch(url, init);
      bytes += (await response.clone().arrayBuffer()).byteLength;
      return response;
    },
  });
  const cache = new RepramStore(repram, { prefix: 'large::' });
  await cache.set('page', 'x'.repeat(50_000));
  await cache.clear();
  expect(bytes).toBeLessThan(50_000);
  expect(await client.keys('large::')).toEqual([]);
});

test('Keyv 6 gets methods for many keys, which run at once and give a result for each key', async () => {
  const cache = new RepramStore(client, { prefix: 'many/' });
  const entries = ['a', 'b', 'a'].map((key, value) => ({ key, value }));
  expect(await cache.setMany(entries)).toEqual([true, true, true]);
  const get = vi.spyOn(cache, 'get');
  const values = cache.getMany(['b', 'none', 'a']);
  expect(get).toHaveBeenCalledTimes(3);
  expect(await values).toEqual([1, undefined, 2]);
  expect(await cache.deleteMany(['none', 'a'])).toEqual([false, true]);
});

test('Keyv 5 handles many keys itself', async () => {
  const keyv = new Keyv(store(), { namespace: 'many' });
  expect(keyv.store.setMany).toBeUndefined();
  expect(await keyv.setMany([{ key: 'a', value: 1 }])).toEqual([true]);
  expect(await keyv.getMany(['none', 'a'])).toEqual([undefined, 1]);
  expect(await keyv.deleteMany(['none', 'a'])).toBe(false);
});
