// During a rolling upgrade, the stores of two releases share their keys. These are the formats of 0.4.0.
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import LimitStore from '../../../src/adapters/express-rate-limit.js';
import SessionStore from '../../../src/adapters/express-session.js';
import CacheStore from '../../../src/adapters/keyv.js';
import { startTestNode } from '../../../src/node/index.js';

test('a session is its JSON, and one with a hold can be refreshed and destroyed', async () => {
  await using node = await startTestNode();
  const store = new SessionStore(node.client);
  const session = { cookie: { originalMaxAge: 600_000, httpOnly: true, path: '/' }, user: 'ada' };
  await promisify(store.set.bind(store))('new', session);
  expect(await node.client.getJson('session/new')).toEqual(session);

  await node.client.create('session/old', JSON.stringify(session), { ttl: 600 });
  expect(await promisify(store.get.bind(store))('old')).toEqual(session);
  await promisify(store.touch.bind(store))('old', session);
  const cookie = { ...session.cookie, expires: expect.any(String) };
  expect(await node.client.getJson('session/old')).toEqual({ ...session, cookie });
  await promisify(store.destroy.bind(store))('old');
  expect(await node.client.exists('session/old')).toBe(false);
});

const LONG = 'x'.repeat(5000);

test.each([
  ['keyv/keyv/home', undefined, 'home'],
  ['keyv/a%2Fb/home', 'a/b', 'home'],
  [`keyv/keyv/sha256:${createHash('sha256').update(`keyv/keyv/${LONG}`).digest('hex')}`, undefined, LONG],
])('a cache entry is its key and value: %s', async (name, namespace, key) => {
  await using node = await startTestNode();
  const store = Object.assign(new CacheStore(node.client), { namespace });
  await node.client.put(name, `["${key}","old"]`);
  expect(await store.get(key)).toBe('old');
  await store.set(key, 'new');
  expect(await node.client.get(name)).toBe(`["${key}","new"]`);
});

test('a rate limit is a counter', async () => {
  await using node = await startTestNode();
  await node.client.increment('rate-limit/ada', { by: 7 });
  expect(await new LimitStore(node.client).increment('ada')).toMatchObject({ totalHits: 8 });
});
