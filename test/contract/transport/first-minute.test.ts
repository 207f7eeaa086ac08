import { afterEach, beforeEach, expect, test } from 'vitest';
import { RecordingLog } from '../../support/ports.js';
import { TreeNodes } from '../support/tree-nodes.js';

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
