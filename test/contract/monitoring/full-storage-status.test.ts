import { expect, onTestFinished, test } from 'vitest';
import { startTestNode } from '../support/test-node.js';

const KIB = 1024;

test('a node is degraded while its storage is full, but not after one oversized value', async () => {
  const node = await startTestNode({ maxStorageBytes: 1024 * KIB });
  onTestFinished(async () => void (await node.stop()));
  const put = async (key: string, bytes: number) =>
    (await fetch(`${node.url}/v1/data/${key}`, { method: 'PUT', body: Buffer.alloc(bytes) })).status;
  const read = async (path: string) => (await fetch(node.url + path)).json();
  const healthy = { assessment: { state: 'healthy' } };
  await expect.poll(() => read('/v1/status?verbose')).toMatchObject(healthy);

  expect(await put('huge', 2048 * KIB)).toBeGreaterThanOrEqual(400);
  expect(await read('/v1/status?verbose')).toMatchObject(healthy);

  expect([await put('a', 900 * KIB), await put('b', 200 * KIB)]).toEqual([201, 507]);
  expect(await read('/v1/status?verbose')).toMatchObject({ status: 'healthy', assessment: { state: 'degraded' } });
  expect(await read('/v1/topology')).toMatchObject({ full: true });
  for (const path of ['/v1/overview', '/v1/cluster/nodes'])
    expect(await read(path)).toMatchObject({ nodes: [{ problems: ['full'], storage: { max_bytes: 1024 * KIB } }] });

  await put('a', 1);
  expect(await read('/v1/status?verbose')).toMatchObject(healthy);
});
