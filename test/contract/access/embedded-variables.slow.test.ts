import { afterEach, expect, test, vi } from 'vitest';
import { createSecret } from '../../../src/client/index.js';
import { startNode, startTestNode } from '../../../src/node/index.js';
import { silentLog as log } from '../support/test-node.js';

const OPTIONS = { network: 'private', host: '127.0.0.1', address: '127.0.0.1', httpPort: 0 } as const;
const TOKEN = 't'.repeat(32);

afterEach(() => void vi.unstubAllEnvs());

test.each([
  ['startNode', 401, () => startNode(OPTIONS, { log })],
  ['startNode with an empty env', 404, () => startNode(OPTIONS, { log, env: {} })],
  ['startTestNode', 404, () => startTestNode()],
])('with a token in the environment, %s answers %i', async (_, status, start) => {
  vi.stubEnv('REPRAM_CLIENT_TOKEN', TOKEN);
  vi.stubEnv('REPRAM_NODE_ID', 'another-node');
  await using node = await start();
  await node.ready;
  expect((await fetch(`${node.url}/v1/data/key`)).status).toBe(status);
  expect(await node.client.get('key')).toBeUndefined();
  expect(node.nodeId).not.toBe('another-node');
});

test.each(['REPRAM_CLIENT_TOKENS', 'REPRAM_CONFIG', 'REPRAM_VALUE_SECRET', 'REPRAM_PROTECT_METRICS'])(
  'startNode fails if it cannot honour %s',
  async (name) => {
    vi.stubEnv(name, 'true');
    await expect(startNode(OPTIONS, { log })).rejects.toMatchObject({ code: 'BAD_CONFIG' });
  },
);

test('startNode rejects a token without a secret', async () => {
  const starting = startNode({ ...OPTIONS, host: '0.0.0.0', clientToken: TOKEN }, { log });
  await expect(starting).rejects.toThrow('REPRAM_CLUSTER_SECRET');
});

test('node.client encrypts with the value secret, and plainClient still counts', async () => {
  vi.stubEnv('REPRAM_VALUE_SECRET', createSecret());
  await using node = await startNode(OPTIONS, { log });
  await node.ready;
  await node.client.put('key', 'private');
  expect(await node.client.get('key')).toBe('private');
  await expect(node.plainClient.get('key')).rejects.toMatchObject({ name: 'SecretNeeded' });
  expect(await node.plainClient.increment('count')).toMatchObject({ value: 1 });
});
