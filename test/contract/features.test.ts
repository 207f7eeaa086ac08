// One quick test for each feature that otherwise only slow tests use on real nodes. They share one cluster. The slow
// tests, in the folder of each subject, check the details.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ApiClient } from '../../src/api/client/api-client.js';
import { connect, type Repram } from '../../src/client/node.js';
import { createHttpRequest } from '../../src/network/requests/http.js';
import type { RunningNode } from '../../src/node/node.js';
import { run } from '../unit/cli/harness.js';
import { requestText } from './hostile/input.js';
import { ask, json, metric } from './support/ask.js';
import { hastyClock } from './support/hasty-clock.js';
import { mockDns, mockProxy } from './support/mock-proxy.js';
import { RawConnection, statusOf } from './support/raw-connection.js';
import { silentLog } from './support/test-node.js';
import { attachedTo, get, holds, metricIs, put, status, TreeNodes } from './support/tree-nodes.js';

const SMALL = { maxStorageBytes: 64 * 1024 };
/** Doesn't fit into a small node. */
const LARGE_VALUE = 'x'.repeat(SMALL.maxStorageBytes + 1);

const nodes = new TreeNodes();
const folder = mkdtempSync(join(tmpdir(), 'features-'));
let first: RunningNode;
/** Accepts no attached nodes. */
let second: RunningNode;
let small: RunningNode;
let client: Repram;

beforeAll(async () => {
  first = await nodes.substrate('first', [], { zone: 'a' });
  second = await nodes.substrate('second', [first], { zone: 'b', maxChildren: 0 });
  small = await nodes.substrate('small', [first], { zone: 'c', ...SMALL });
  await Promise.all([first.ready, second.ready, small.ready]);
  await vi.waitUntil(async () => (await metric(first.port, 'repram_voters')) === 3, 60_000);
  client = connect(first.url);
  await client.put('large', LARGE_VALUE);
});

afterAll(async () => {
  await client.close();
  await nodes.stop();
  rmSync(folder, { recursive: true });
});

describe('values', () => {
  test('a client writes, reads and deletes many keys at once', async () => {
    await client.putMany({ 'many/a': '1', 'many/b': '2', 'many/c': '3' });
    await client.deleteMany(['many/a', 'many/b']);
    const found = await client.getMany(['many/a', 'many/b', 'many/c']);
    expect([...found].map(([key, entry]) => [key, entry.text()])).toEqual([['many/c', '3']]);
  });

  test('a mirror follows the writes and deletes on another node', async () => {
    await second.client.put('mirrored/old', 'value');
    const mirror = client.mirror('mirrored/');
    onTestFinished(() => mirror.close());
    await mirror.ready();
    await second.client.put('mirrored/new', 'value');
    await second.client.delete('mirrored/old');
    await expect.poll(() => mirror.keys('mirrored/')).toEqual(['mirrored/new']);
  });

  test('import restores what export has saved', async () => {
    const file = join(folder, 'values.jsonl');
    const shell = { env: { REPRAM_URL: first.url }, answer: createHttpRequest() };
    await client.put('saved/key', 'value');
    expect(await run(shell, 'export', 'saved/', '--file', file)).toMatchObject({ code: 0 });
    await client.delete('saved/key');
    expect(await run(shell, 'import', '--file', file)).toMatchObject({ code: 0 });
    expect(await client.get('saved/key')).toBe('value');
  });

  test('a member serves a value that it has no room for', async () => {
    await holds(small, 'large', LARGE_VALUE);
    expect(await metric(small.port, 'repram_lookups_total{outcome="found"}')).toBeGreaterThan(0);
  });
});

describe('attached nodes', () => {
  test('a node that nobody can dial attaches, and a member without room refers it to another', async () => {
    // Nothing listens at this address, because the node is bound to a different loopback address.
    const peers = [{ host: '127.0.0.1', port: second.port }];
    const laptop = await nodes.start({ nodeId: 'laptop', address: '127.0.0.77', peers });
    onTestFinished(() => laptop.stop());
    await attachedTo(laptop, first, small);
    expect(await put(laptop, 'from-the-laptop', 'value')).toBe(201);
    await holds(second, 'from-the-laptop', 'value');
  });

  test('a small node becomes a cache, and serves every value', async () => {
    const cache = await nodes.child('cache', [first], SMALL);
    onTestFinished(() => cache.stop());
    await expect.poll(() => status(cache)).toMatchObject({ cache: true });
    expect((await get(cache, 'large')).body.toString()).toBe(LARGE_VALUE);
  });

  test('a node attaches through a forward proxy', async () => {
    onTestFinished(mockDns());
    const { env, asked } = await mockProxy(200);
    const peers = [{ host: 'hidden.test', port: first.port }];
    const hidden = await nodes.start({ nodeId: 'hidden', inbound: 'false', peers }, silentLog, { env });
    onTestFinished(() => hidden.stop());
    await attachedTo(hidden, first);
    expect(asked).toContain(`hidden.test:${first.port}`);
  });
});

describe('operations', () => {
  test('the list of nodes shows their zones', async () => {
    const listed = json(await ask(first.port, 'GET', '/v1/overview'))['nodes'] as { id: string; zone: string }[];
    const zones = Object.fromEntries(listed.map(({ id, zone }) => [id, zone]));
    expect(zones).toMatchObject({ first: 'a', second: 'b', small: 'c' });
  });

  test('a migration replaces a node, and a client that knew only that node goes on', async () => {
    // A cluster of its own is cheaper than moving the voters of the shared one.
    const pair = new TreeNodes({}, { clock: hastyClock });
    onTestFinished(() => pair.stop());
    const source = await pair.substrate('source', [], { dataDir: join(folder, 'source') });
    const target = await pair.substrate('target', [source], { dataDir: join(folder, 'target') });
    await Promise.all([source.ready, target.ready]);
    const follower = connect(source.url, { onWarning: () => {} });
    onTestFinished(() => follower.close());
    await follower.put('migrated', 'value');

    const operator = new ApiClient({ request: createHttpRequest() }, { url: target.url, timeoutMs: 60_000 });
    const { id } = await operator.migrate({ source: 'source', target: 'target' });
    await source.stopped;
    await expect.poll(() => operator.migration(id)).toMatchObject({ state: 'done' });
    expect(await follower.get('migrated')).toBe('value');
  });

  test('a stopping node completes an upload that has begun', async () => {
    const node = await nodes.start({ nodeId: 'stopping', drainTimeoutMs: 60_000 });
    await node.ready;
    const upload = await RawConnection.open(node.port);
    upload.send(requestText('PUT', '/v1/data/upload', ['Content-Length: 8'], 'half'));
    await metricIs(node, 'repram_bodies_held_bytes', 4);
    const stopped = node.stop();
    await expect.poll(async () => (await ask(node.port, 'GET', '/v1/health')).status).toBe(503);
    upload.send('half');
    expect(statusOf(await upload.answer())).toBe(201);
    await stopped;
  });
});
