import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePort } from '../../../scripts/lib/node-process.js';
import { RecordingLog } from '../../support/ports.js';
import { ask, json } from '../support/ask.js';
import { status, TreeNodes, topology } from '../support/tree-nodes.js';

let tree: TreeNodes;
beforeEach(() => {
  tree = new TreeNodes();
});
afterEach(() => tree.stop());

test('only a public node without seeds says that it joins nothing', async () => {
  const lone = new RecordingLog();
  const joiner = new RecordingLog();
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

test('a member and its seed both warn that the seed has attached, until it joins', async () => {
  const port = await freePort();
  const member = await tree.start({ peers: [{ host: '127.0.0.1', port }], recoveryIntervalMs: 50 });
  const seed = await tree.child('seed', [member], { httpPort: port });
  const detail = expect.stringMatching(/attached instead of joining.*--address/);
  const warning = async (node: typeof seed) => (await status(node))['attached_seeds'];
  await expect.poll(() => warning(member)).toEqual({ detail, seeds: [`127.0.0.1:${port}`] });
  await expect.poll(() => warning(seed)).toEqual({ detail, seeds: [] });
  expect(await warning(await tree.child('unlisted', [member]))).toBeUndefined();
  await seed.stop();
  await tree.substrate('seed', [member], { httpPort: port });
  await expect.poll(() => warning(member)).toBeUndefined();
});

test('a node that cannot start because its seed has attached elsewhere names the fix', async () => {
  const seed = await tree.child('seed', [await tree.substrate('parent')]);
  const node = await tree.start({ peers: [{ host: '127.0.0.1', port: seed.port }] });
  await expect.poll(async () => (await status(node))['waiting']).toMatch(/has attached instead of joining.*--address/);
});
