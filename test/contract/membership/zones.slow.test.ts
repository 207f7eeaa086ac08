import { expect, onTestFinished, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { startTestNode } from '../support/test-node.js';

async function started(config: Partial<NodeConfig>) {
  const node = await startTestNode(config);
  onTestFinished(async () => void (await node.stop()));
  return { port: node.port, read: async (path: string) => (await fetch(node.url + path)).json() };
}

test('two zones are healthy, get advice, and appear in every list of nodes', async () => {
  const { port, read } = await started({ nodeId: 'n1', zone: 'a' });
  await started({ nodeId: 'n2', zone: 'b', peers: [{ host: '127.0.0.1', port }] });
  const nodes = ['a', 'b'].map((zone) => ({ zone, voter: true }));
  const report = { assessment: { state: 'healthy' }, zones: { advice: 'add 1 node in a third zone' } };
  await expect.poll(() => read('/v1/overview'), { timeout: 15_000 }).toMatchObject({ ...report, nodes });
  await expect.poll(() => read('/v1/status?verbose'), { timeout: 5000 }).toMatchObject({ ...report, zone: 'a' });
  expect(await read('/v1/cluster/nodes')).toMatchObject({ nodes });
}, 20_000);

test('an empty zone means no zone', async () => {
  const { read } = await started({ zone: '' });
  expect(await read('/v1/status')).not.toHaveProperty('zone');
});

test('an embedded node rejects a bad zone', async () => {
  await expect(started({ zone: 'rack 1' })).rejects.toThrow(/--zone must be up to 63/);
});
