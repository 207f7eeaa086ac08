import { afterEach, expect, test } from 'vitest';
import { nextToRestart } from '../../../src/api/admin/rollout-routes.js';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import { closedPort } from '../../support/closed-port.js';
import { ask } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

const running = [];
afterEach(() => Promise.all(running.splice(0).map((node) => node.stop())));

async function start(parts = {}) {
  const node = await startTestNode(parts);
  running.push(node);
  return node;
}
const seedAt = ({ port }) => ({ host: '127.0.0.1', port });
const operatorOf = ({ port }) =>
  new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${port}`, timeoutMs: 10_000 });
const readiness = async ({ port }) => {
  const { status, body } = await ask(port, 'GET', '/readyz?verbose');
  return [status, body.toString()];
};

/** Starts two nodes that store one value. */
async function pair(parts = {}) {
  const first = await start({ nodeId: 'first', ...parts });
  const second = await start({ nodeId: 'second', peers: [seedAt(first)], ...parts });
  await Promise.all([first.caughtUp, second.caughtUp]);
  expect(await first.client.put('k', 'v', { ttl: 600 })).toBeDefined();
  return [first, second];
}

test('a node in an unknown enclave is not ready and blocks a rollout until an operator runs begin', async () => {
  const [first] = await pair();
  await expect
    .poll(() => operatorOf(first).next())
    .toEqual({
      ok: true,
      detail: 'all 2 nodes are ready, but stop them gracefully: if one of two crashes, default calls fail',
      cluster_id: expect.stringMatching(/^[\da-f]{16}$/),
    });
  const strange = await start({ nodeId: 'strange', peers: [seedAt(first)], enclave: 'defualt' });
  await expect.poll(async () => (await readiness(strange))[1]).toContain('no other node is in enclave defualt');
  await expect
    .poll(async () => (await operatorOf(first).next()).detail)
    .toMatch(/^degraded: strange is not ready \(.*defualt/);
  const { status, assessment, quorum } = await operatorOf(first).status({ verbose: true });
  expect([status, assessment?.state, quorum]).toEqual(['healthy', 'degraded', { needed: 2, live: 2 }]);
  expect(assessment?.detail).toMatch(/^strange is not ready/);
  expect((await operatorOf(strange).next()).stop_warning).toContain('the only node in its enclave');
  expect(await operatorOf(strange).begin()).toEqual({ status: 'begun' });
  await strange.ready;
  expect((await readiness(strange))[0]).toBe(200);
  expect(await operatorOf(strange).begin()).toEqual({ status: 'in_a_cluster' });
});

test('a node that a seed rejects is not ready, even if its other seeds are down', async () => {
  const [first] = await pair({ clusterSecrets: ['the secret of this cluster'] });
  const gone = { port: await closedPort() };
  const wrong = await start({ peers: [seedAt(gone), seedAt(first)], clusterSecrets: ['the secret of another'] });
  await expect.poll(async () => (await readiness(wrong))[1]).toContain('it has a different cluster secret');
  expect((await readiness(wrong))[0]).toBe(503);
});

test('`next` is not ok while the node is stopping or the cluster is merging', async () => {
  const now = { isDraining: false };
  const repair = { isMerging: false };
  const nodes = ['a', 'b'].map((id) => ({
    ...{ id, isSelf: id === 'a', address: { host: id, port: 1 }, enclave: 'default', state: 'alive', strikes: 0 },
    answer: { role: 'substrate', children: [], peers: ['a', 'b'] },
  }));
  const core = {
    self: { identity: { id: 'c1', epoch: 0 } },
    cluster: { state: { now }, repair, quorums: { replication: 3 } },
    operations: { nodes: async () => nodes, all: () => [] },
  };
  const next = async () => JSON.parse((await nextToRestart({ core })).body.toString());
  expect(await next()).toMatchObject({ ok: true });
  repair.isMerging = true;
  expect(await next()).toMatchObject({ ok: false, detail: expect.stringContaining('have just merged') });
  now.isDraining = true;
  expect(await next()).toEqual({ ok: false, detail: 'the node you asked is shutting down', cluster_id: 'c1' });
});

test("a node that cannot fit the cluster's values is not ready, but stays ready if it fills up later", async () => {
  const [first] = await pair();
  await first.client.put('long', 'x'.repeat(2000), { ttl: 600 });
  const small = await start({ peers: [seedAt(first)], maxStorageBytes: 2000 });
  await small.caughtUp;
  expect(await readiness(small)).toEqual([503, expect.stringContaining('1 value does not fit in storage')]);
  const large = await start({ peers: [seedAt(first)], maxStorageBytes: 5000 });
  await expect.poll(async () => (await readiness(large))[0]).toBe(200);
  await first.client.put('longer', 'x'.repeat(4000), { ttl: 600 });
  const metrics = async () => (await ask(large.port, 'GET', '/v1/metrics')).body.toString();
  await expect.poll(metrics).toMatch(/^repram_store_rejected_full_total [1-9]/m);
  expect((await readiness(large))[0]).toBe(200);
});

test('a node that restarts without seeds is found at its old address, even by nodes without seeds', async () => {
  const [first, second] = await pair();
  for (const node of [first, second]) {
    await node.stop();
    running.splice(running.indexOf(node), 1);
    const again = await start({ nodeId: node.nodeId, httpPort: node.port });
    await again.caughtUp;
    expect(await again.client.get('k')).toBe('v');
    await expect.poll(() => operatorOf(again).next()).toMatchObject({ ok: true });
  }
});
