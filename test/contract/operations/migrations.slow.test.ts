import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { hastyClock } from '../support/hasty-clock.js';
import { silentLog, startTestNode } from '../support/test-node.js';

let directory = '';
const nodes = [];

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'migrations-'));
});
afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.stop()));
  await rm(directory, { recursive: true });
});

async function start(nodeId, parts = {}) {
  const peers = nodes.slice(0, 1).map(({ port }) => ({ host: '127.0.0.1', port }));
  const config = { nodeId, peers, dataDir: join(directory, nodeId), ...parts };
  const node = await startTestNode(config, silentLog, { clock: hastyClock });
  nodes.push(node);
  await node.joined;
  return new ApiClient({ request: createHttpRequest() }, { url: node.url, timeoutMs: 60_000 });
}

test('any node can start a migration, and the remaining nodes report its outcome', async () => {
  const client = await start('a');
  await start('source');
  const target = await start('target');
  expect(await client.put('k', Buffer.from('value'))).toBe('stored');
  const wish = { source: 'source', target: 'target' };
  expect(await client.migrate({ ...wish, dryRun: true })).toBe('possible');
  const { id } = await client.migrate(wish);
  expect(await client.migration(id)).toMatchObject({ ...wish, state: 'running' });
  await nodes[1].stopped;
  const outcome = { ...wish, phase: 'Complete', state: 'done', progress: null };
  for (const other of [client, target]) {
    await expect.poll(() => other.migration(id), { timeout: 10_000 }).toMatchObject(outcome);
  }
  await expect(client.cancelMigration(id)).rejects.toMatchObject({ meta: { status: 409 } });
  expect(Buffer.from((await target.get('k')).bytes).toString()).toBe('value');
});

test('nodes report their capacity, and a target that is too small is rejected', async () => {
  const client = await start('a', { maxStorageBytes: 0 });
  const small = await start('small', { maxStorageBytes: 2 ** 20 });
  expect(await client.topology()).toMatchObject({ storage: { keys: 0, bytes: 0, max_bytes: null } });
  expect(await small.topology()).toMatchObject({ storage: { max_bytes: 2 ** 20 } });
  for (const key of ['k', 'l']) await client.put(key, Buffer.alloc(2 ** 20));
  const refusal = expect.stringContaining('a stores 2.0 MiB, but small is limited to 1.0 MiB');
  for (const asked of [client, small]) {
    await expect(asked.migrate({ source: 'a', target: 'small' })).rejects.toMatchObject({ message: refusal });
  }
});
