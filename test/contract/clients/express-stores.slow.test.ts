import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import express from 'express';
import session, { type SessionData } from 'express-session';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import LimitStore from '../../../src/adapters/express-rate-limit.js';
import SessionStore from '../../../src/adapters/express-session.js';
import CacheStore from '../../../src/adapters/keyv.js';
import { type ConnectOptions, connect, type Repram } from '../../../src/client/node.js';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';

const nodes: RunningNode[] = [];

beforeAll(async () => {
  const first = await startTestNode({ maxTtlSeconds: 86_400 });
  const peers = [{ host: '127.0.0.1', port: first.port }];
  const start = () => startTestNode({ peers, maxTtlSeconds: 86_400 });
  nodes.push(first, await start(), await start());
  for (const { url } of nodes) await vi.waitUntil(async () => (await fetch(`${url}/readyz`)).ok, 60_000);
});
afterAll(() => Promise.all(nodes.map((node) => node.stop())));

function client(index: number, options: ConnectOptions = {}): Repram {
  const repram = connect(nodes[index]?.url, options);
  onTestFinished(() => repram.close());
  return repram;
}

/** Loses the response to every other write, starting with the first. */
function lossyClient(): Repram {
  let writes = 0;
  return client(0, {
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (/PUT|POST|DELETE/.test(init?.method ?? '') && writes++ % 2 === 0) throw new Error('connection reset');
      return response;
    },
  });
}

type Visit = (path: string, cookie?: string) => Promise<{ user: string; cookie: string }>;

/** Starts an app. Each request runs `meanwhile` after it has loaded its session. */
async function serve(
  repram: Repram,
  resave = false,
  meanwhile?: () => Promise<unknown>,
  rolling = false,
): Promise<Visit> {
  const app = express();
  const store = new SessionStore(repram);
  app.use(session({ store, secret: 's', resave, rolling, saveUninitialized: false, cookie: { maxAge: 50_000 } }));
  app.use(async (request, response) => {
    await meanwhile?.();
    const { user, age } = request.query;
    if (user) Object.assign(request.session, { user });
    if (age) request.session.cookie.maxAge = Number(age);
    if (request.path === '/forget-me') Object.assign(request.session.cookie, { expires: false });
    if (request.path === '/logout') request.session.destroy((error) => response.send(error?.message));
    else response.send(Reflect.get(request.session, 'user'));
  });
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return async (path, cookie = '') => {
    const { port } = server.address() as AddressInfo;
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie } });
    return { user: await response.text(), cookie: response.headers.get('set-cookie')?.split(';')[0] ?? '' };
  };
}

const keyOf = (cookie: string): string => `session/${/%3A([^.]+)/.exec(cookie)?.[1]}`;

test.each([
  ['a touch', '/', false],
  ['a resave', '/', true],
  ['a save', '/?user=bob', false],
])('%s does not undo a logout on another node', async (_, path, resave) => {
  const fast = await serve(client(0));
  const { cookie } = await fast('/?user=ada');
  const slow = await serve(client(1), resave, () => fast('/logout', cookie));
  expect((await slow(path, cookie)).user).not.toBe('');
  expect((await fast('/', cookie)).user).toBe('');
});

test.each([false, true])('a refresh keeps newer data and a newer lifetime (resave: %s)', async (resave) => {
  const fast = await serve(client(0));
  const { cookie } = await fast('/?user=ada');
  const slow = await serve(client(1), resave, () => fast('/?user=bob&age=58000', cookie));
  await slow('/', cookie);
  const entry = await client(2).getEntry(keyOf(cookie), { quorum: true });
  expect([entry?.json(), entry?.ttl]).toMatchObject([{ user: 'bob' }, 58]);
  await fast('/', cookie);
  expect((await client(2).getInfo(keyOf(cookie), { quorum: true }))?.version).not.toBe(entry?.version);
  await fast('/?age=600000', cookie);
  expect(await client(2).getInfo(keyOf(cookie), { quorum: true })).toMatchObject({ ttl: 600 });
});

test('all nodes see a login and a logout at once, while other requests run', async () => {
  const apps = await Promise.all([serve(client(0)), serve(client(1)), serve(client(2))]);
  for (const app of apps) {
    const { cookie } = await app('/?user=ada');
    const users = (path: string) => Promise.all(apps.map(async (visit) => (await visit(path, cookie)).user));
    expect(await users('/')).toEqual(['ada', 'ada', 'ada']);
    await Promise.all([users('/'), users('/?user=bob'), app('/logout', cookie), users('/?user=eve')]);
    expect(await users('/')).toEqual(['', '', '']);
  }
});

test('sessions can be listed, counted and cleared', async () => {
  const store = new SessionStore(client(0), { prefix: 'listed/' });
  await promisify(store.set.bind(store))('a', { cookie: {} } as SessionData);
  await expect.poll(promisify(store.all.bind(store))).toEqual([{ id: 'a', cookie: {} }]);
  await promisify(store.clear.bind(store))();
  await expect.poll(promisify(store.length.bind(store))).toBe(0);
});

test('a lost response does not reach the app, and never refunds twice', async () => {
  const app = await serve(lossyClient());
  const visit = async (...paths: string[]): Promise<string[]> => {
    const { cookie } = await app('/?user=ada');
    const users: string[] = [];
    for (const path of paths) users.push((await app(path, cookie)).user);
    return users;
  };
  const refund = async (store: LimitStore): Promise<void> => {
    const { totalHits } = await store.increment('lossy');
    await store.decrement('lossy');
    expect(await store.get('lossy')).toMatchObject({ totalHits: totalHits - 1 });
  };
  // Each lost response takes a second, so the two clients run at the same time.
  const [users] = await Promise.all([visit('/', '/?user=bob', '/logout', '/'), refund(new LimitStore(lossyClient()))]);
  expect(users).toEqual(['ada', 'bob', '', '']);
});

test('nodes share a window, which no refund or look starts', async () => {
  const repram = client(0);
  const store = new LimitStore(client(1));
  await store.decrement('ada');
  expect(await repram.increment('rate-limit/ada', { by: 0 })).toEqual({ counted: true, value: 0, expiresIn: 1 });
  expect(await store.get('ada')).toBeUndefined();
  const look = () => repram.increment('rate-limit/ada', { by: 0 });
  await Promise.all([look(), look(), new LimitStore(repram).increment('ada'), store.increment('ada')]);
  const hits = await store.get('ada');
  expect(hits?.totalHits).toBe(2);
  expect(Number(hits?.resetTime) - Date.now()).toBeLessThanOrEqual(60_000);
  await store.resetKey('ada');
  expect(await store.get('ada')).toBeUndefined();
});

test('a session above the TTL limit takes the limit and warns once, but a rate limit throws', async () => {
  const onWarning = vi.fn();
  const repram = client(0, { onWarning });
  const store = new LimitStore(repram);
  store.init({ windowMs: 1e11 });
  await expect(store.increment('long'.repeat(300))).rejects.toMatchObject({ code: 'ttl_too_long' });
  const app = await serve(repram);
  for (const age of [1e11, 2e11]) {
    const { cookie } = await app(`/?user=ada&age=${age}`);
    expect((await app('/', cookie)).user).toBe('ada');
  }
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('--max-ttl'));
});

test('a cookie with `expires = false` keeps its login', async () => {
  const app = await serve(client(0));
  const { cookie } = await app('/forget-me?user=ada');
  expect([(await app('/', cookie)).user, (await app('/', cookie)).user]).toEqual(['ada', 'ada']);
});

test.each([
  { rolling: false, lifetime: 86_400, age: 100, ttls: [] },
  { rolling: false, lifetime: 86_400, age: 310, ttls: [86_400] },
  { rolling: true, lifetime: 2000, age: 5, ttls: [2200] },
  { rolling: true, lifetime: 86_400, age: 5, ttls: [86_700, 86_400] },
  { rolling: true, lifetime: 200_000, age: 100, ttls: [] },
])('a page reads its session once, and refreshes it only if due: %j', async ({ rolling, lifetime, age, ttls }) => {
  const repram = client(0, { onWarning: () => {} });
  const app = await serve(repram, false, undefined, rolling);
  const { cookie } = await app(`/?user=ada&age=${lifetime * 1000}`);
  const entry = await repram.getEntry(keyOf(cookie), { quorum: true });
  const aged = entry && Object.defineProperty(entry, 'expiresIn', { value: entry.ttl - age });
  const read = vi.spyOn(repram, 'getEntry').mockResolvedValueOnce(aged);
  const replace = vi.spyOn(repram, 'replace');
  await app('/', cookie);
  expect(read).toHaveBeenCalledOnce();
  // Only a rolling cookie at the maximum TTL needs another refresh soon.
  if (ttls.length < 2) await app('/', cookie);
  expect(replace.mock.calls.map(([, , { ttl }]) => Math.ceil(Number(ttl)))).toEqual(ttls);
});

test('while the nodes are unavailable, the cache misses and the other stores time out', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const repram = client(0, { fetch: async () => new Response('', { status: 503, headers: { 'retry-after': '1' } }) });
  const store = new SessionStore(repram);
  const calls = [
    promisify(store.get.bind(store))('a'),
    promisify(store.destroy.bind(store))('a'),
    new LimitStore(repram).increment('a'),
  ];
  await Promise.all([
    expect(new CacheStore(repram).get('a')).resolves.toBeUndefined(),
    ...calls.map((call) => expect(call).rejects.toThrow('within 7 s')),
    vi.advanceTimersByTimeAsync(7000),
  ]);
});

const expiringIn = (ms: number): SessionData => ({
  cookie: { originalMaxAge: 3_600_000, expires: new Date(Date.now() + ms) },
});

test.each([
  ['set', -1000, undefined],
  ['touch', -1000, undefined],
  ['set', 600_000, 600],
] as const)('%s follows a `cookie.expires` in %i ms', async (method, ms, ttl) => {
  const repram = client(0);
  const id = method + ms;
  const store = new SessionStore(repram);
  for (const isCopy of [false, true]) {
    await promisify(store.set.bind(store))(id, expiringIn(3_600_000));
    const data = isCopy ? {} : await promisify(store.get.bind(store))(id);
    await promisify(store[method].bind(store))(id, Object.assign(data ?? {}, expiringIn(ms)));
    expect((await repram.getInfo(`session/${id}`, { quorum: true }))?.ttl).toBe(ttl);
  }
});

test('an outdated `cookie.expires` does not end a session that is in use', async () => {
  const repram = client(0);
  const store = new SessionStore(repram);
  const get = promisify(store.get.bind(store));
  const set = promisify(store.set.bind(store));
  await repram.create('session/used', JSON.stringify(expiringIn(-1000)), { ttl: 600 });
  await set('used', Object.assign((await get('used')) as SessionData, { program: 1 }));
  const loaded = await promisify(store.load.bind(store))('used');
  await set('used', Object.assign(loaded as SessionData, { request: 1 }));
  await set('used', structuredClone((await get('used')) as SessionData));
  expect(await get('used')).toMatchObject({ program: 1, request: 1 });
});
