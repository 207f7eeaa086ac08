import { afterEach, beforeEach, expect, test } from 'vitest';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { freePort } from '../../scripts/lib/node-process.js';
import { connect } from '../../src/client/index.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';

const KEYS = 300;
const VALUE = 'x'.repeat(1000);
let cluster: ProcessCluster;

const THIS = 'this release';
const TOO_OLD = 'old runs release 0.9.0 or earlier; upgrade it to 0.10.0 first';

beforeEach(() => {
  cluster = new ProcessCluster({ REPRAM_CLUSTER_SECRET: 'the secret of this cluster of two releases' });
});
afterEach(() => cluster.stop());

async function start(skip, id, release, parents = []) {
  const env = parents.length > 0 && {
    REPRAM_PEERS: parents.map((node) => node.endpoint).join(),
    REPRAM_INBOUND: 'false',
  };
  const options = release === THIS ? {} : { command: earlierRelease(skip, release) };
  return cluster.add(id, await freePort(), { ...env }).start(options);
}

const statusOf = async (node) => JSON.stringify(await node.json('/v1/status'));
const lockOn = async (node) =>
  (await fetch(`${node.url}/v1/data/lock`, { method: 'PUT', body: 'x', headers: { 'If-None-Match': '*' } })).status;

test.for([
  ['0.10.0', THIS],
  [THIS, '0.10.0'],
  [THIS, THIS],
])(
  'a transient of %s has values, locks, counters and tasks on a parent of %s',
  async ([ofChild, ofParent], { skip }) => {
    const fill = (client, prefix) =>
      concurrently(KEYS, 64, async (at) => expect((await client.put(prefix + at, VALUE)).quorum).toBe(true));

    const parent = await start(skip, 'parent', ofParent);
    await cluster.ready([parent]);
    const direct = connect(parent.url, { timeout: 60 });
    await fill(direct, 'before');
    const child = await start(skip, 'child', ofChild, [parent]);
    await cluster.ready([child]);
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
    for (const [at, client] of [through, direct, through].entries())
      expect((await client.increment('count')).value).toBe(at + 1);
    await through.queue('work').add('payload', { id: 'task' });
    await (await through.queue('work').take()).done();
    expect(await direct.queue('work').stats()).toMatchObject({ waiting: 0, running: 0 });
    expect(await parent.metric('repram_tree_attached_total')).toBe(1);
    await Promise.all([direct.close(), through.close()]);
  },
);

test('a member refuses a child of 0.9.0, which then grants no lock', async ({ skip }) => {
  const parent = await start(skip, 'parent', THIS);
  await cluster.ready([parent]);
  const child = await start(skip, 'old', '0.9.0', [parent]);
  await expect.poll(() => child.log).toContain('the handshake with a candidate parent failed');
  await expect.poll(() => parent.log).toContain(TOO_OLD);
  expect(await statusOf(parent)).toContain('0.10.0 first');
  expect(await lockOn(child)).toBe(503);
  expect([await child.isReady(), await parent.metric('repram_tree_attached_total')]).toEqual([false, 0]);
});

test('a transient refuses a parent of 0.9.0, and attaches once that parent runs 0.10.0', async ({ skip }) => {
  const parent = await start(skip, 'old', '0.9.0');
  await cluster.ready([parent]);
  const child = await start(skip, 'child', THIS, [parent]);
  await expect.poll(() => child.log).toContain(TOO_OLD);
  expect(await statusOf(child)).toContain('0.10.0 first');
  expect([await lockOn(child), await child.isReady()]).toEqual([503, false]);
  await parent.stop();
  await parent.start({ command: earlierRelease(skip, '0.10.0') });
  await cluster.ready([parent, child]);
  expect(await statusOf(child)).not.toContain('0.10.0 first');
});
