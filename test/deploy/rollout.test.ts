import { once } from 'node:events';
import { createServer } from 'node:http';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ProcessCluster } from '../support/process-cluster.js';
import { GuideFolder } from './support/guide.js';

const SCRIPT = fileURLToPath(import.meta.resolve('../../deploy/rollout.sh'));
const VALUES = 200;

let cluster = new ProcessCluster();
let folder = new GuideFolder();
/** An HTTP server that restarts the node whose address is in the request path. */
let restarter = createServer();

beforeEach(async () => {
  cluster = new ProcessCluster();
  folder = new GuideFolder();
  restarter = createServer();
  restarter.listen(0, '127.0.0.1');
  await once(restarter, 'listening');
});
afterEach(async () => {
  restarter.close();
  await cluster.stop();
  await folder.end();
});

/** Rolls out `env` to every node with the script. Returns the restarted nodes and the script's result. */
async function change(env, wait) {
  await cluster.start(3);
  for (let i = 0; i < VALUES; i++) expect(await cluster.node(0).put(`k${i}`, 'v')).toBe(201);
  const restarted = [];
  restarter.on('request', async ({ url }, res) => {
    const node = cluster.nodes.find(({ endpoint }) => url === `/${endpoint}`);
    node.signal('SIGTERM');
    restarted.push([node.id, await node.exited()]);
    await node.start({ env });
    res.end();
  });
  const nodes = cluster.nodes.map(({ endpoint }) => endpoint).join(' ');
  const restart = `curl --fail --silent http://127.0.0.1:${restarter.address().port}/$node`;
  const { code, output } = await folder.run(`sh ${SCRIPT} '${restart}' ${nodes}`, { WAIT: wait });
  return { restarted, code, output };
}

const held = async (node) => (await node.json('/v1/status')).storage.keys;

test('restarts the nodes one by one without losing a value', async () => {
  const { restarted, code, output } = await change({ REPRAM_REPLICATION: '2' }, '1m');
  expect(code, output).toBe(0);
  expect(output.match(/restarting .*/g)).toEqual(
    cluster.nodes.map(({ endpoint }, i) => `restarting ${endpoint} (${i + 1} of 3)`),
  );
  expect(restarted).toEqual([
    ['node-1', 0],
    ['node-2', 0],
    ['node-3', 0],
  ]);
  expect(await Promise.all(cluster.nodes.map(held))).toEqual([VALUES, VALUES, VALUES]);
});

test("stops at the first node that can't rejoin because of a wrong option, and explains why", async () => {
  const { restarted, code, output } = await change({ REPRAM_CLUSTER_SECRET: 'nobody else has this one' }, '5s');
  expect([code, restarted.length]).toEqual([1, 1]);
  expect(output).toContain('it has no cluster secret but node-1 has one');
  expect(await held(cluster.node(1))).toBe(VALUES);
});

test('names the node whose command failed, and passes on the exit code', async () => {
  await cluster.start(3);
  const nodes = cluster.nodes.map(({ endpoint }) => endpoint);
  const { code, output } = await folder.run(`sh ${SCRIPT} 'exit 7' ${nodes.join(' ')}`);
  expect([code, output]).toEqual([7, expect.stringContaining(`the command for ${nodes[0]} exited with 7`)]);
  expect(output).not.toContain('(2 of 3)');
});

test('rejects a call without nodes', async () => {
  expect(await folder.run(`sh ${SCRIPT} true`)).toMatchObject({ code: 2, output: expect.stringContaining('usage:') });
});
