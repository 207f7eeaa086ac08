import { afterEach, beforeEach, expect, test } from 'vitest';
import { RecordingLog } from '../../support/ports.js';
import { ask, json } from '../support/ask.js';
import { TreeNodes, topology } from '../support/tree-nodes.js';

let tree: TreeNodes;
beforeEach(() => {
  tree = new TreeNodes();
});
afterEach(() => tree.stop());

test('only a public node without seeds says that it joins nothing', async () => {
  const [lone, joiner] = [new RecordingLog(), new RecordingLog()];
  const { port } = await tree.start({ network: 'public' }, lone);
  await tree.start({ network: 'public', peers: [{ host: '127.0.0.1', port }] }, joiner);
  const hint = expect.stringMatching(/joins nothing.*--peers/);
  expect(lone.messages('info')).toContainEqual(hint);
  expect(joiner.messages('info')).not.toContainEqual(hint);
});

test('the topology lists the children of other members on request', async () => {
  const parent = await tree.substrate('parent');
  await tree.child('laptop', [parent]);
  const other = await tree.substrate('other', [parent]);
  const { peers } = json(await ask(other.port, 'GET', '/v1/topology?children'));
  expect(peers).toMatchObject([{ id: 'parent', children: [{ id: 'laptop', enclave: 'default' }] }]);
  expect((await topology(other))['peers']).not.toHaveProperty('0.children');
});
