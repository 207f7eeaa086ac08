import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePort } from '../../scripts/lib/node-process.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';

const ADVICE = 'runs release 0.9.0 or earlier; upgrade it to 0.10.0 first';
let cluster: ProcessCluster;

beforeEach(() => {
  cluster = new ProcessCluster();
});
afterEach(() => cluster.stop());

const lockOn = async (node) =>
  (await fetch(`${node.url}/v1/data/lock`, { method: 'PUT', body: 'x', headers: { 'If-None-Match': '*' } })).status;

test.for(['joiner', 'seed'])('a %s of 0.9.0 is kept out, and the joiner grants no lock', async (old, { skip }) => {
  const start = async (id, env = {}) =>
    cluster.add(id, await freePort(), env).start(id === old ? { command: earlierRelease(skip, '0.9.0') } : {});
  const seed = await start('seed');
  await cluster.ready([seed]);
  const joiner = await start('joiner', { REPRAM_PEERS: seed.endpoint });
  const current = old === 'seed' ? joiner : seed;

  await expect.poll(() => joiner.log).toContain(ADVICE);
  await expect.poll(() => current.log).toContain(`${old} ${ADVICE}`);
  expect(JSON.stringify(await joiner.json('/v1/status'))).toContain(ADVICE);
  expect(await current.json('/v1/status')).toMatchObject({ too_old: { nodes: [old] } });
  expect([await lockOn(joiner), await joiner.isReady()]).toEqual([503, false]);
  expect([await seed.metric('repram_peers_active'), await joiner.metric('repram_peers_active')]).toEqual([0, 0]);
});
