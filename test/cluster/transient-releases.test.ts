import { afterEach, expect, test } from 'vitest';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { freePort } from '../../scripts/lib/node-process.js';
import { connect } from '../../src/client/index.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';

const KEYS = 300;
const VALUE = 'x'.repeat(1000);
let cluster: ProcessCluster;

afterEach(() => cluster.stop());

test.for([
  ['0.5.0', 'this release'],
  ['this release', '0.5.0'],
  ['this release', 'this release'],
])('a transient of %s copies, writes and locks on a parent of %s', async ([ofChild, ofParent], { skip }) => {
  cluster = new ProcessCluster({ REPRAM_CLUSTER_SECRET: 'the secret of this cluster of two releases' });
  const start = async (id, release, env = {}) => {
    const node = await cluster
      .add(id, await freePort(), env)
      .start(release === '0.5.0' ? { command: earlierRelease(skip) } : {});
    await cluster.ready([node]);
    return node;
  };
  const fill = (client, prefix) =>
    concurrently(KEYS, 64, async (at) => expect((await client.put(prefix + at, VALUE)).quorum).toBe(true));

  const parent = await start('parent', ofParent);
  const direct = connect(parent.url, { timeout: 60 });
  await fill(direct, 'before');
  const child = await start('child', ofChild, { REPRAM_PEERS: parent.endpoint, REPRAM_INBOUND: 'false' });
  expect(await child.metric('repram_store_entries')).toBe(KEYS);

  const through = connect(child.url, { timeout: 60 });
  await Promise.all([fill(direct, 'down'), fill(through, 'up')]);
  for (const node of [parent, child]) await expect.poll(() => node.metric('repram_store_entries')).toBe(3 * KEYS);
  expect([await direct.get('up7'), await through.get('down7'), await through.get('before7')]).toEqual([
    VALUE,
    VALUE,
    VALUE,
  ]);

  expect([await through.create('lock', 'mine'), await direct.create('lock', 'theirs')].map(Boolean)).toEqual([
    true,
    false,
  ]);
  expect(await parent.metric('repram_tree_attached_total')).toBe(1);
  await Promise.all([direct.close(), through.close()]);
});
