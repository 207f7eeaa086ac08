import { Socket } from 'node:net';
import { expect, test, vi } from 'vitest';
import { MAX_CALLS } from '../../../src/api/session/session.js';
import { startNode, startTestNode } from '../../../src/node/index.js';
import { silentLog as log } from '../support/test-node.js';

test('a test node is ready, and disposing of it closes all its clients', async () => {
  const node = await startTestNode();
  const encrypted = node.encryptedClient(`repram-secret-${'a'.repeat(64)}`);
  expect((await fetch(`${node.url}/readyz`)).status).toBe(200);
  await node[Symbol.asyncDispose]();
  for (const client of [encrypted, node.client]) await expect(client.get('k')).rejects.toThrow('closed');
});

test('stop() releases the claims of node.client', async () => {
  await using server = await startTestNode();
  await using app = await startTestNode({ peers: [`127.0.0.1:${server.port}`], inbound: false });
  expect(await app.client.claim('lock', { ttl: '1h' })).toBeDefined();
  await app.stop();
  expect(await server.client.claim('lock', { wait: 0 })).toBeDefined();
});

test('a task that never ends does not block stop()', async () => {
  await using node = await startTestNode({ drainTimeout: '200ms' });
  const jobs = node.client.queue('jobs');
  await jobs.add('first');
  await new Promise<void>((started) => void jobs.work(() => new Promise(() => started())));
});

test('ready rejects if the node stops first', async () => {
  await using seed = await startTestNode({ clusterSecret: 's'.repeat(32) });
  const peers = `127.0.0.1:${seed.port}`;
  const node = await startNode({ network: 'private', host: '127.0.0.1', httpPort: 0, peers }, { log });
  const { ready } = node;
  await node.stop();
  await expect(ready).rejects.toThrow('stopped');
});

test('node.client opens no connection, even for more calls than a session runs at once', async () => {
  await using node = await startTestNode({ clientToken: 't'.repeat(32) });
  using connect = vi.spyOn(Socket.prototype, 'connect');
  const { client } = node;
  const value = 'x'.repeat(1000);
  const waiting = client.wait('key');
  await client.create('key', value);
  expect((await waiting).text()).toBe(value);
  expect(await client.increment('count')).toMatchObject({ value: 1 });
  const values = await Promise.all(Array.from({ length: 2 * MAX_CALLS }, () => client.get('key')));
  expect(new Set(values)).toEqual(new Set([value]));
  // The spy also sees connections that earlier test files in this process still open.
  const targets: unknown[] = connect.mock.calls.flat(2);
  expect(targets.map((to) => Number(Object(to).port ?? to))).not.toContain(node.port);
});

test('node.client handles values that are too large for a session', async () => {
  await using node = await startTestNode();
  await node.client.put('key', 'x'.repeat(500_000));
  expect(await node.client.get('key')).toHaveLength(500_000);
});

test('a loop of calls on node.client lets timers run', async () => {
  await using node = await startTestNode();
  const timeout = AbortSignal.timeout(10);
  while (!timeout.aborted) await node.client.get('key');
});
