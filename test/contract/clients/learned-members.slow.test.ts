import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { type ConnectOptions, connect } from '../../../src/client/node.js';
import type { RunningNode } from '../../../src/node/node.js';
import { forgetfulProxy } from '../support/forgetful-proxy.js';
import { startReplaced } from '../support/replaced-node.js';
import { stopAndKeepPort } from '../support/test-node.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes({ cluster: 'ours' });
afterEach(() => nodes.stop());

const TRANSPORTS = [
  ['a session', {}],
  ['HTTP', { WebSocket: false }],
] as const;

function clientOf(url: string, options: ConnectOptions = {}) {
  const onWarning = vi.fn();
  const client = connect(url, { onWarning, ...options });
  onTestFinished(() => client.close());
  return { client, onWarning };
}

const urlOf = ({ port }: RunningNode, host = '127.0.0.1') => `http://${host}:${port}`;

test('a client with one URL keeps its lock and its count when that node goes, and warns once', async () => {
  const [a, b, c] = await nodes.substrates('a', 'b', 'c');
  const { client, onWarning } = clientOf(urlOf(a, 'localhost'));
  const claim = await client.claim('leader');
  await client.increment('count');
  await stopAndKeepPort(a);
  expect(await client.increment('count')).toMatchObject({ value: 2 });
  expect(await b.client.claim('leader', { wait: 0 })).toBeUndefined();
  await claim.release();
  expect(await c.client.exists('leader')).toBe(false);
  await expect.poll(() => onWarning.mock.calls).toEqual([[expect.stringContaining(urlOf(b))]]);
  await expect(client.get('count', { quorum: false })).rejects.toMatchObject({ code: 'not_reachable' });
});

test('a client learns nothing through a proxy, or if it is told not to', async () => {
  const [a] = await nodes.substrates('a', 'b', 'c');
  const proxy = await forgetfulProxy(a.port);
  const clients = [clientOf(proxy.url, { timeout: 3 }), clientOf(urlOf(a), { discover: false })];
  for (const { client } of clients) await client.put('key', 'value');
  await stopAndKeepPort(a);
  for (const { client } of clients) await expect(client.get('key')).rejects.toMatchObject({ code: 'not_reachable' });
});

test.for(TRANSPORTS)('a wait over %s follows its node to a member that joins later', async ([, options]) => {
  const [a] = await nodes.substrates('a');
  const { client } = clientOf(urlOf(a), options);
  await client.get('key');
  const waiting = client.wait('key');
  const b = await nodes.substrate('b', [a]);
  await nodes.substrate('c', [a]);
  await b.client.create('voters', 'ready');
  await stopAndKeepPort(a);
  await b.client.put('key', 'value');
  expect((await waiting).text()).toBe('value');
});

test('a stream of changes learns of members that join while it is open', async () => {
  const [a] = await nodes.substrates('a');
  let list = '';
  const spying: typeof fetch = async (input, init) => {
    const response = await fetch(input, init);
    list = response.headers.get('x-repram-members') ?? list;
    return response;
  };
  await a.client.put('key/1', 'value');
  const changes = clientOf(urlOf(a), { fetch: spying }).client.watch('key/', { existing: true });
  expect((await changes.next()).value).toMatchObject({ key: 'key/1' });
  const next = changes.next();
  const b = await nodes.substrate('b', [a]);
  const c = await nodes.substrate('c', [a]);
  await expect.poll(() => list, { timeout: 30_000 }).toContain(`:${c.port}`);
  await stopAndKeepPort(a);
  await b.client.put('key/2', 'value');
  expect((await next).value).toMatchObject({ key: 'key/2' });
});

test('a mirror follows, also with the reads that its copy cannot answer', async () => {
  const [a, b] = await nodes.substrates('a', 'b', 'c');
  await a.client.put('outside', 'value');
  const mirror = clientOf(urlOf(a)).client.mirror('key/');
  await mirror.ready();
  await stopAndKeepPort(a);
  await b.client.put('key/1', 'value');
  await expect.poll(() => mirror.get('key/1')).toBe('value');
  expect(await mirror.get('outside')).toBe('value');
  expect([...(await mirror.getMany(['outside'])).keys()]).toEqual(['outside']);
  expect(await mirror.keys('out')).toEqual(['outside']);
});

test('a client learns from the redirect of a replaced node', async () => {
  const replaced = await startReplaced();
  onTestFinished(replaced.stop);
  const [source] = replaced.nodes;
  const { client } = clientOf(urlOf(source));
  expect(await client.get('before')).toBe('x');
  await stopAndKeepPort(source);
  expect(await client.get('before')).toBe('x');
});

test('a retired node that restarts as a new cluster wins no client back', async () => {
  const [a, b, c] = await nodes.substrates('a', 'b', 'c');
  const moved = clientOf(urlOf(a)).client;
  const idle = clientOf(urlOf(a)).client;
  for (const client of [moved, idle]) await client.put('key', 'old');
  await stopAndKeepPort(a);
  expect(await moved.get('key')).toBe('old');
  // With the same name, the others would find it through their seeds and merge with it.
  const stranger = await nodes.substrate('a', [], { httpPort: a.port, cluster: 'other' });
  await stranger.client.create('key', 'new');
  expect(await idle.get('key')).toBe('old');
  await Promise.all([b, c].map(stopAndKeepPort));
  for (const client of [moved, idle]) await expect(client.get('key')).rejects.toThrow(/no longer in this client's/);
});

test('a lone node that restarts with a new cluster id keeps its client', async () => {
  const [a] = await nodes.substrates('a');
  const { client, onWarning } = clientOf(urlOf(a));
  await client.create('key', 'old');
  await stopAndKeepPort(a);
  const restarted = await nodes.substrate('a', [], { httpPort: a.port });
  await restarted.client.create('key', 'new');
  expect(await client.get('key')).toBe('new');
  expect(onWarning).not.toHaveBeenCalled();
});
