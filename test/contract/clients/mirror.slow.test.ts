import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { createConnection, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RecentEvents } from '../../../src/api/events/event-log.js';
import { Nodes } from '../../../src/client/connection/nodes.js';
import {
  type ConnectOptions,
  connect,
  createSecret,
  type Mirror,
  type MirrorOptions,
  type Repram,
} from '../../../src/client/node.js';
import { listening } from '../../support/listening.js';
import { forAll } from '../../support/property.js';
import { startDivided } from '../support/divided-nodes.js';
import { startTestNode } from '../support/test-node.js';

vi.setConfig({ testTimeout: 30_000 });

const node = await startTestNode();
const other = node.client;
await other.create('first-decision', 'x');
afterAll(() => node.stop());

const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 20_000, interval: 10 });

function clientOf(urls: string | string[] = node.url, options: ConnectOptions = {}): Repram {
  const client = connect(urls, options);
  onTestFinished(() => client.close());
  return client;
}

async function mirrorOf(client: Repram, prefix: string, options?: MirrorOptions): Promise<Mirror> {
  const mirror = client.mirror(prefix, options);
  await mirror.ready();
  return mirror;
}

async function contentOf(reader: Pick<Repram, 'list'>, prefix: string): Promise<Record<string, string>> {
  const entries = await reader.list(prefix, { values: true });
  return Object.fromEntries(entries.map((entry) => [entry.key.slice(prefix.length), entry.text()]));
}

async function callsOf(read: () => Promise<unknown>): Promise<number> {
  const ask = vi.spyOn(Nodes.prototype, 'ask');
  await read();
  const { length } = ask.mock.calls;
  ask.mockRestore();
  return length;
}

/** A laptop's network. If it is `down`, connections fail, and if it is `silent`, they hang. */
async function lineTo(port: number) {
  const sockets: Socket[] = [];
  let state = 'up';
  const server = createServer((near) => {
    if (state === 'down') return void near.resetAndDestroy();
    const far = createConnection(port, '127.0.0.1');
    sockets.push(near, far);
    const forward = (from: Socket, to: Socket) =>
      from
        .setNoDelay()
        .on('error', () => {})
        .on('data', (data) => state === 'up' && to.write(data))
        .on('close', () => to.end());
    forward(near, far);
    forward(far, near);
  });
  const set = (next: 'up' | 'down' | 'silent'): void => {
    state = next;
    if (next !== 'silent') for (const socket of sockets.splice(0)) socket.destroy();
  };
  onTestFinished(() => {
    set('down');
    server.close();
  });
  return { url: `http://127.0.0.1:${await listening(server)}`, set };
}

describe.each([
  ['session', {}],
  ['stream', { WebSocket: false }],
] as const)('over a %s', (name, options) => {
  test('a mirror follows changes, answers offline, and catches up', async () => {
    const line = await lineTo(node.port);
    const prefix = `${name}/`;
    await Promise.all(['a', 'b', 'c'].map((key) => other.put(prefix + key, 'old')));
    const client = clientOf(line.url, options);
    const mirror = await mirrorOf(client, prefix);
    await other.delete(`${prefix}c`);
    await eventually(() => contentOf(mirror, prefix)).toEqual({ a: 'old', b: 'old' });
    expect(mirror).toMatchObject({ isCurrent: true, outdatedSince: undefined });

    await client.put(`${prefix}own`, 'last');
    line.set('down');
    await eventually(() => mirror.isCurrent).toBe(false);
    expect(mirror.outdatedSince?.getTime()).toBeLessThanOrEqual(Date.now());
    await Promise.all([other.put(`${prefix}a`, 'new'), other.delete(`${prefix}b`), other.put(`${prefix}d`, 'new')]);
    expect(await contentOf(mirror, prefix)).toEqual({ a: 'old', b: 'old', own: 'last' });

    line.set('up');
    await eventually(() => mirror.isCurrent).toBe(true);
    expect(await contentOf(mirror, prefix)).toEqual({ a: 'new', d: 'new', own: 'last' });
  });

  test('a mirror is never behind what its client has seen', async () => {
    const client = clientOf(node.url, options);
    const prefix = `seen-${name}/`;
    const key = `${prefix}key`;
    const earlier = `${prefix}earlier`;
    const outside = `outside-${name}`;
    const mirror = await mirrorOf(client, prefix);
    const first = async (watched: string) => {
      for await (const _ of client.watch(watched, { existing: true })) break;
    };
    const ways: Readonly<Record<string, () => Promise<unknown>>> = {
      get: () => client.get(key),
      quorum: () => client.getInfo(key, { quorum: true }),
      getMany: () => client.getMany([key]),
      keys: () => client.keys(prefix),
      list: () => client.list(''),
      wait: () => client.wait(outside),
      watch: () => first(outside),
      create: () => client.create(key, 'refused'),
      claim: async () => (await client.claim(`${outside}-lock`)).release(),
      take: async () => (await client.queue(outside).take())?.done(),
    };
    await Promise.all([other.put(outside, 'x'), other.queue(outside).add('x')]);
    // The node gathers events for 10 ms, so each way is faster than the mirror's feed.
    for (const [way, see] of Object.entries(ways)) {
      await other.put(earlier, way);
      await other.put(key, way);
      await see();
      expect([await mirror.get(earlier), await contentOf(mirror, prefix)]).toEqual([way, { earlier: way, key: way }]);
    }
    await other.delete(key);
    await client.exists(key);
    expect(await mirror.keys()).toEqual([earlier]);
    await Promise.all([client.get(earlier), client.get(outside), client.put(outside, 'y')]);
    expect(await callsOf(() => mirror.get(earlier))).toBe(0);
    expect(mirror.isCurrent).toBe(true);
  });

  test('a mirror leaves a node that is cut off, or says that it is outdated', async () => {
    const { nodes, state, stop } = await startDivided();
    onTestFinished(stop);
    state.isCutOff = false;
    await Promise.all(nodes.map(({ client }, at) => client.put('k', at)));
    const stuck = await mirrorOf(clientOf(nodes[0].url, options), 'k');
    const moving = await mirrorOf(clientOf([nodes[0].url, nodes[1].url], options), 'k');
    state.isCutOff = true;
    await eventually(() => moving.isCurrent && moving.get('k')).toBe('1');
    await eventually(() => stuck.outdatedSince).toBeDefined();
    await nodes[0].client.put('k', 'unconfirmed');
    await eventually(() => stuck.get('k')).toBe('unconfirmed');
    expect(stuck.isCurrent).toBe(false);
  });
});

test("reads match the client's, and send nothing", async () => {
  const keys = [...Array(40).keys(), '\uffff', '😀'].map((name) => `same/${name}`);
  await Promise.all(keys.map((key, at) => other.put(key, new Uint8Array(at * 1000).fill(at))));
  const mirror = await mirrorOf(clientOf(), 'same/');
  const read = async (from: Mirror | Repram) => [
    await from.keys('same/', { after: 'same/3' }),
    (await from.list('same/1')).map(({ expiresIn, ...rest }) => rest),
    [...(await from.getMany(['same/none', ...keys]))].map(([key, entry]) => [key, entry.version, entry.bytes().join()]),
    [await from.exists('same/0'), await from.get('same/0'), await from.getInfo('same/none')],
  ];
  (await mirror.getBytes('same/1'))?.fill(9);
  expect(await read(mirror)).toEqual(await read(other));
  expect(await callsOf(() => read(mirror))).toBe(0);
  expect(await callsOf(() => mirror.get('same/1', { quorum: true }))).toBe(1);
  expect([...(await mirror.getMany(['first-decision', 'same/1'])).keys()]).toEqual(['first-decision', 'same/1']);
  expect(await mirror.keys('')).toContain('first-decision');
});

const CHANGES: Readonly<Record<string, (client: Repram, key: string, value: number) => Promise<unknown>>> = {
  put: (client, key, value) => client.put(key, value),
  create: (client, key, value) => client.create(key, value),
  replace: (client, key, value) => client.replace(key, value, { etag: '*' }),
  update: (client, key, value) => client.update(key, () => value),
  increment: (client, key) => client.increment(key),
  delete: (client, key) => client.delete(key),
};
const step = fc.tuple(fc.boolean(), fc.constantFrom(...Object.keys(CHANGES)), fc.constantFrom('a', 'b', 'c'), fc.nat());
let runs = 0;

forAll([fc.array(step, { minLength: 15 }), fc.constantFrom(600, 1580, 1e6)], { numRuns: 25 })(
  'a mirror of any size sees its own changes at once, and all others in the end',
  async (steps, maxBytes) => {
    const client = connect(node.url);
    const prefix = `model${runs++}/`;
    try {
      const mirror = client.mirror(prefix, { maxBytes });
      for (const [isOwn, change, name, value] of steps) {
        await CHANGES[change]?.(isOwn ? client : other, prefix + name, value);
        if (!isOwn) continue;
        const [read, listed] = await Promise.all([mirror.get(prefix + name), contentOf(mirror, prefix)]);
        expect([read, listed[name]]).toEqual(Array(2).fill(await other.get(prefix + name)));
      }
      await eventually(() => contentOf(mirror, prefix)).toEqual(await contentOf(other, prefix));
    } finally {
      await client.close();
    }
  },
);

test('a mirror sees its own claims', async () => {
  const client = clientOf();
  const mirror = await mirrorOf(client, 'lock');
  const claim = await client.claim('lock');
  expect(await mirror.keys()).toEqual(['lock']);
  await claim.release();
  expect(await mirror.keys()).toEqual([]);
});

test('a mirror sees a write whose answer was lost', async () => {
  const lost = new AbortController();
  const send: typeof fetch = async (input, init) => {
    const response = await fetch(input, init);
    if (init?.method === 'PUT') lost.abort();
    init?.signal?.throwIfAborted();
    return response;
  };
  const client = clientOf(node.url, { fetch: send });
  const mirror = await mirrorOf(client, 'lost');
  await expect(client.put('lost', 'x', { signal: lost.signal })).rejects.toThrow();
  expect(await mirror.get('lost')).toBe('x');
});

test('a node that is behind brings no old value back', async () => {
  const line = await lineTo(node.port);
  const behind = await startTestNode();
  onTestFinished(() => behind.stop());
  await Promise.all(['changed', 'added'].map((key) => other.put(`lag/${key}`, 'new')));
  await Promise.all(['changed', 'deleted'].map((key) => behind.client.put(`lag/${key}`, 'old')));
  // The second URL has the right values only for a quorum.
  const send: typeof fetch = (input, init) =>
    fetch(/watch|health|quorum/.test(String(input)) ? input : String(input).replace(node.url, behind.url), init);
  const mirror = await mirrorOf(clientOf([line.url, node.url], { fetch: send }), 'lag/');
  line.set('down');
  await behind.client.put('lag/last', 'old');
  await other.put('lag/last', 'new');
  await eventually(() => mirror.isCurrent && mirror.get('lag/last')).toBe('new');
  expect(await contentOf(mirror, 'lag/')).toEqual({ added: 'new', changed: 'new', last: 'new' });
});

test.each(['get', 'keys', 'watch'] as const)('a mirror gets what `%s` has shown on another node', async (way) => {
  const behind = await startTestNode();
  const prefix = `ahead-${way}/`;
  onTestFinished(() => behind.stop());
  await Promise.all([behind.client.put(`${prefix}gone`, 'old'), other.put(`${prefix}new`, 'new')]);
  let isClient = false;
  const send: typeof fetch = (input, init) =>
    fetch(isClient || /quorum/.test(String(input)) ? input : String(input).replace(node.url, behind.url), init);
  const client = clientOf(node.url, { fetch: send });
  const mirror = await mirrorOf(client, prefix);
  isClient = true;
  if (way === 'watch') for await (const _ of client.watch(prefix, { existing: true })) break;
  else await (way === 'get' ? client.get(`${prefix}new`) : client.keys(prefix));
  if (way === 'get') await client.get(`${prefix}gone`);
  isClient = false;
  expect(await mirror.getMany([`${prefix}new`, `${prefix}gone`]).then((found) => [...found.keys()])).toEqual([
    `${prefix}new`,
  ]);
});

test('an outdated mirror asks the cluster once its client is back', async () => {
  const line = await lineTo(node.port);
  const client = clientOf(line.url);
  const mirror = await mirrorOf(client, 'back');
  line.set('down');
  await eventually(() => mirror.isCurrent).toBe(false);
  await other.put('back', 'new');
  line.set('up');
  expect([await client.get('back'), await mirror.get('back')]).toEqual(['new', 'new']);
});

test('catching up takes few quorum reads, and they find what the node lacks', async () => {
  const line = await lineTo(node.port);
  const behind = await startTestNode();
  onTestFinished(() => behind.stop());
  const write = (client: Repram, kind: string, value: string) =>
    Promise.all(Array.from({ length: 100 }, (_, at) => client.put(`bulk/${kind}${at}`, value)));
  await Promise.all([write(other, 'replaced', 'old'), write(other, 'removed', 'old'), other.put('bulk/z', 'old')]);
  let quorumReads = 0;
  const send: typeof fetch = (input, init) => {
    const url = String(input);
    if (url.includes('quorum')) quorumReads++;
    return fetch(/watch|health|quorum/.test(url) ? url : url.replace(node.url, behind.url), init);
  };
  const mirror = await mirrorOf(clientOf([line.url, node.url], { fetch: send }), 'bulk/');
  await behind.client.put('bulk/z', 'old');
  await Promise.all([other.put('bulk/last', 'new'), other.delete('bulk/z')]);
  await eventually(() => mirror.getMany(['bulk/last', 'bulk/z']).then((found) => [...found.keys()])).toEqual([
    'bulk/last',
  ]);
  line.set('silent');
  for (const client of [other, behind.client])
    await Promise.all([write(client, 'replaced', 'new'), write(client, 'added', 'new')]);
  await Promise.all((await other.keys('bulk/removed')).map((key) => other.delete(key)));
  line.set('down');
  await eventually(() => mirror.isCurrent && mirror.get('bulk/added0')).toBe('new');
  expect(await contentOf(mirror, 'bulk/')).toEqual(await contentOf(other, 'bulk/'));
  expect(quorumReads).toBeLessThan(100);
});

test('many newer changes hide no lag of the node that a mirror returns to', async () => {
  const line = await lineTo(node.port);
  const behind = await startTestNode();
  onTestFinished(() => behind.stop());
  const each = (change: (at: number) => Promise<unknown>) =>
    Promise.all(Array.from({ length: 20 }, (_, at) => change(at)));
  // The other node has missed the oldest write and the oldest deletion.
  await Promise.all([
    other.put('hidden/kept', 'x'),
    other.put('hidden/gone', 'x'),
    behind.client.put('hidden/gone', 'x'),
  ]);
  await each((at) => other.put(`hidden/back${at}`, 'x'));
  await each((at) => other.put(`hidden/removed${at}`, 'x'));
  const send: typeof fetch = (input, init) =>
    fetch(
      /watch|health|quorum|current/.test(String(input)) ? input : String(input).replace(node.url, behind.url),
      init,
    );
  const mirror = await mirrorOf(clientOf([line.url, node.url], { fetch: send }), 'hidden/');
  await other.delete('hidden/gone');
  await eventually(() => mirror.exists('hidden/gone')).toBe(false);
  await each((at) => other.delete(`hidden/back${at}`));
  await eventually(() => mirror.keys('hidden/back').then((keys) => keys.length)).toBe(0);
  line.set('silent');
  await each((at) => other.delete(`hidden/removed${at}`));
  for (const client of [other, behind.client]) await each((at) => client.put(`hidden/back${at}`, 'x'));
  line.set('down');
  await eventually(() => mirror.isCurrent && mirror.exists('hidden/back0')).toBe(true);
  expect(await contentOf(mirror, 'hidden/')).toEqual(await contentOf(other, 'hidden/'));
});

test("a mirror's watch reports each change once the copy has it, also after an outage", async () => {
  const line = await lineTo(node.port);
  const secret = createSecret();
  const writer = clientOf(node.url, { secret });
  await writer.put('events/a', 'first');
  const mirror = clientOf(line.url, { secret }).mirror('events/');
  const changes = mirror.watch('events/', { existing: true, values: true });
  const next = async () => {
    const { value: change } = await changes.next();
    return (
      change && [
        change.kind,
        change.key,
        change.kind === 'written' ? change.entry.text() : '',
        await mirror.get(change.key),
      ]
    );
  };
  expect(await next()).toEqual(['written', 'events/a', 'first', 'first']);
  await writer.put('events/b', 'short', { ttl: 1, exactTtl: true });
  expect(await next()).toEqual(['written', 'events/b', 'short', 'short']);
  expect(await next()).toEqual(['expired', 'events/b', '', undefined]);
  line.set('down');
  await writer.delete('events/a');
  line.set('up');
  expect(await next()).toEqual(['deleted', 'events/a', '', undefined]);
  const last = next();
  mirror.close();
  expect(await last).toBeUndefined();
});

test("a slow loop gets each key's last change, and a watch ends at once", async () => {
  const client = clientOf();
  await client.put('slow/old', 'x');
  const mirror = await mirrorOf(client, 'slow/');
  const stop = new AbortController();
  const changes = mirror.watch(undefined, { signal: stop.signal });
  const first = changes.next();
  await client.put('slow/a', 0);
  expect((await first).value).toMatchObject({ kind: 'written', key: 'slow/a' });
  for (const value of [1, 2]) await Promise.all([client.put('slow/a', value), client.put('slow/brief', value)]);
  await client.delete('slow/brief');
  const { version } = await client.put('slow/a', 3);
  expect((await changes.next()).value).toMatchObject({ key: 'slow/a', version });
  const returned = mirror.watch();
  const closed = mirror.watch();
  const ends = [changes.next(), returned.next(), closed.next()];
  stop.abort();
  await Promise.all([ends[0], returned.return()]);
  await client.close();
  expect(await Promise.all(ends)).toEqual(Array(3).fill({ done: true, value: undefined }));
});

test("a mirror's watch uses the cluster for what the copy lacks", async () => {
  await other.put('lack/large', 'x'.repeat(3000));
  const mirror = await mirrorOf(clientOf(), 'lack/', { maxBytes: 2000 });
  expect((await mirror.watch('first-', { existing: true }).next()).value).toMatchObject({ key: 'first-decision' });
  const changes = mirror.watch('lack/', { existing: true, values: true });
  expect((await changes.next()).value).toMatchObject({ entry: { size: 3000 } });
  const keys = [...'abcdef'].map((name) => `lack/${name}`);
  await Promise.all(keys.map((key) => other.put(key, '')));
  await eventually(() => mirror.isCurrent).toBe(false);
  await other.delete('lack/large');
  const seen: string[] = [];
  for await (const { kind, key } of changes) if (seen.push(`${kind} ${key}`) > keys.length) break;
  expect(seen).toEqual([...keys.map((key) => `written ${key}`), 'deleted lack/large']);
});

test("a mirror's watch reports a delete that happens while it changes over to the cluster", async () => {
  await other.put('over/gone', '');
  const mirror = await mirrorOf(clientOf(), 'over/', { maxBytes: 2000 });
  const changes = mirror.watch('over/', { existing: true });
  await changes.next();
  await Promise.all([...'abcdef'].map((name) => other.put(`over/${name}`, '')));
  await eventually(() => mirror.isCurrent).toBe(false);
  const admit = vi.spyOn(Nodes.prototype, 'admit').mockImplementationOnce(async () => {
    await other.delete('over/gone');
  });
  onTestFinished(() => admit.mockRestore());
  let { value: change } = await changes.next();
  while (change?.kind === 'written') change = (await changes.next()).value;
  expect(change).toEqual({ kind: 'deleted', key: 'over/gone' });
});

test('a mirror lists again after a gap', async () => {
  const mirror = await mirrorOf(clientOf(), 'gap');
  const after = vi.spyOn(RecentEvents.prototype, 'after').mockImplementation(function (this: RecentEvents<never>, id) {
    return { from: this.lastId, hasGap: id < this.lastId, events: [] };
  });
  onTestFinished(() => after.mockRestore());
  await other.put('gap', 'x');
  await eventually(() => mirror.get('gap')).toBe('x');
});

test('a value expires with the original, and also on a silent line', async () => {
  const line = await lineTo(node.port);
  const mirror = await mirrorOf(clientOf(line.url), 'ttl/');
  await other.put('ttl/a', 'x', { ttl: 1, exactTtl: true });
  await eventually(() => mirror.get('ttl/a')).toBe('x');
  await eventually(() => other.exists('ttl/a')).toBe(false);
  expect(await mirror.keys()).toEqual([]);

  await other.put('ttl/b', 'x', { ttl: 2, exactTtl: true });
  await eventually(() => mirror.get('ttl/b')).toBe('x');
  line.set('silent');
  await eventually(() => other.exists('ttl/b')).toBe(false);
  expect(await mirror.get('ttl/b')).toBeUndefined();
  expect(mirror.outdatedSince?.getTime()).toBeLessThan(Date.now() - 2000);
});

test('a mirror is outdated when its machine wakes up', async () => {
  await other.put('sleep', 'x', { ttl: '1h' });
  const mirror = await mirrorOf(clientOf(), 'sleep');
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 7_200_000 });
  onTestFinished(() => void vi.useRealTimers());
  expect([mirror.isCurrent, await mirror.get('sleep')]).toEqual([false, undefined]);
  await eventually(() => mirror.get('sleep')).toBe('x');
});

test('a mirror that starts offline says nothing until it has a copy', async () => {
  const line = await lineTo(node.port);
  line.set('down');
  const mirror = clientOf(line.url, { timeout: 1 }).mirror('first-');
  for (const call of [() => mirror.ready(), () => mirror.get('first-x'), () => mirror.keys()])
    await expect(call()).rejects.toMatchObject({ code: 'not_reachable' });
  line.set('up');
  await eventually(() => mirror.isCurrent).toBe(true);
  expect(await mirror.keys()).toEqual(['first-decision']);
});

test('the cluster serves what exceeds the limit, until it fits again', async () => {
  const large = 'x'.repeat(2000);
  await Promise.all([other.put('big/a', large), other.put('big/b', large)]);
  const mirror = await mirrorOf(clientOf(), 'big/', { maxBytes: 4000 });
  expect(await contentOf(mirror, 'big/')).toEqual({ a: large, b: large });
  expect([await callsOf(() => mirror.get('big/a')), await callsOf(() => mirror.get('big/b'))]).toEqual([0, 1]);
  await other.delete('big/a');
  await eventually(() => callsOf(() => mirror.get('big/b'))).toBe(0);

  const many = Array.from({ length: 10 }, (_, at) => `big/${at}`);
  await Promise.all(many.map((key) => other.put(key, '')));
  await eventually(() => mirror.isCurrent).toBe(false);
  expect([await mirror.keys(), mirror.outdatedSince]).toEqual([[...many, 'big/b'], undefined]);
  await Promise.all(many.map((key) => other.delete(key)));
  await eventually(() => mirror.isCurrent).toBe(true);
  expect(await callsOf(() => mirror.get('big/b'))).toBe(0);
});

test('a mirror decrypts like its client', async () => {
  const client = clientOf(node.url, { secret: createSecret() });
  await Promise.all([client.put('secret/a', 'one'), other.put('secret/plain', 'x')]);
  const mirror = await mirrorOf(client, 'secret/');
  await client.put('secret/b', { n: 2 });
  expect([await mirror.get('secret/a'), await mirror.getJson('secret/b')]).toEqual(['one', { n: 2 }]);
  await expect(mirror.getEntry('secret/plain')).rejects.toMatchObject({ code: 'not_encrypted' });
  expect(await mirror.list('secret/', { values: true })).toHaveLength(3);
});

test.each(['up', 'down'] as const)('a mirror follows the changes of its token while the line is %s', async (state) => {
  const directory = await mkdtemp(join(tmpdir(), 'mirror-'));
  const clientTokensFile = join(directory, 'tokens');
  const token = 'the-token-of-the-laptop';
  const save = async (line: string) => {
    await writeFile(join(directory, 'new'), `the-token-of-someone-else other read\n${line}\n`);
    await rename(join(directory, 'new'), clientTokensFile);
  };
  await save(`${token} laptop read keys=a keys=b`);
  const secured = await startTestNode({ clientTokensFile });
  onTestFinished(() => secured.stop().then(() => rm(directory, { recursive: true })));
  await Promise.all(['a', 'b', 'c'].map((key) => secured.client.put(key, 'x')));
  const line = await lineTo(secured.port);
  const direct = clientOf(secured.url, { token });
  const mirror = await mirrorOf(clientOf(line.url, { token }), '');
  expect(await mirror.keys()).toEqual(['a', 'b']);
  await expect(mirror.get('c')).rejects.toMatchObject({ code: 'out_of_scope' });
  await expect(mirror.keys('c')).rejects.toMatchObject({ code: 'out_of_scope' });
  await expect(direct.mirror('c').ready()).rejects.toMatchObject({ code: 'out_of_scope' });

  for (const [rights, visible] of [
    [`${token} laptop read`, ['a', 'b', 'c']],
    [`${token} laptop read keys=a`, ['a']],
    ['', 'forbidden'],
  ] as const) {
    await eventually(() => mirror.isCurrent).toBe(true);
    if (state === 'down') line.set('down');
    await save(rights);
    await eventually(() => direct.keys().catch(({ code }) => code)).toEqual(visible);
    if (state === 'down') line.set('up');
    await eventually(() => mirror.keys().catch(({ code }) => code)).toEqual(visible);
  }
  line.set('down');
  await expect(mirror.get('a')).rejects.toMatchObject({ code: 'not_reachable' });
});

test('bad arguments and closed mirrors throw', async () => {
  const client = clientOf();
  expect(() => client.mirror(['a'] as never)).toThrow('must be a prefix string');
  expect(() => client.mirror('a', { maxBytes: '1MB' as never })).toThrow('must be a whole number');
  expect(() => client.mirror('a', { limit: 1 } as never)).toThrow('valid options are maxBytes');
  const first = client.mirror('a');
  const second = client.mirror('b');
  expect(() => first.watch('a', { since: 1 } as never)).toThrow('valid options are existing');
  const ready = first.ready();
  first.close();
  await expect(ready).rejects.toThrow('the mirror is closed');
  await expect(second.get('')).rejects.toThrow('non-empty string');
  await client.close();
  await expect(second.get('b')).rejects.toThrow('the client is closed');
});
