import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { FakePeer } from '../support/fake-peer.js';
import { startTestNode } from '../support/test-node.js';

const put = (node: RunningNode, key: string, body: string) =>
  ask(node.port, 'PUT', `/v1/data/${key}?ttl=600`, { body });
const get = (node: RunningNode, target: string) => ask(node.port, 'GET', `/v1/data/${target}`);

describe('a single node', () => {
  let node: RunningNode;
  beforeAll(async () => {
    node = await startTestNode();
    await node.ready;
    await put(node, 'k', 'value');
  });
  afterAll(() => node.stop());

  test.each(['', '?consistency=one', '?consistency=quorum', '?consistency=quorum&x=1'])(
    'returns its own copy for the query %j',
    async (query) => {
      const answer = await get(node, `k${query}`);
      expect(answer).toMatchObject({ status: 200, body: Buffer.from('value'), headers: { 'x-original-ttl': '600' } });
      expect(await ask(node.port, 'HEAD', `/v1/data/k${query}`)).toMatchObject({ status: 200, body: Buffer.alloc(0) });
      expect(await get(node, `missing${query}`)).toMatchObject({ status: 404, body: Buffer.alloc(0) });
    },
  );

  test.each(['', 'all', 'QUORUM', 'one,quorum', '%00'])(
    'rejects consistency=%s and lists the allowed values',
    async (level) => {
      for (const method of ['GET', 'HEAD'] as const) {
        expect((await ask(node.port, method, `/v1/data/k?consistency=${level}`)).status).toBe(400);
      }
      const { body } = await get(node, `k?consistency=${level}`);
      expect(body.toString()).toMatch(/^Invalid consistency ".*": must be one or quorum$/);
    },
  );
});

describe('if one of two members is an upstream node', () => {
  let node: RunningNode;
  let peer: FakePeer;
  beforeAll(async () => {
    node = await startTestNode({ pingIntervalMs: 60_000, writeTimeoutMs: 500 });
    peer = await FakePeer.start();
  });
  afterAll(async () => {
    peer.stop();
    await node.stop();
  });
  beforeEach(() => peer.join(node.port, { isUpstream: true }));

  test('a quorum read needs only our node, because the upstream node has no vote', async () => {
    await put(node, 'k', 'value');
    const answer = await get(node, 'k?consistency=quorum');
    expect([answer.status, answer.body.toString()]).toEqual([200, 'value']);
  });
});

describe('in a cluster of three nodes', () => {
  let nodes: RunningNode[];
  beforeAll(async () => {
    const common = { clusterSecrets: ['shared'] };
    const first = await startTestNode({ nodeId: 'first', ...common });
    const peers = [{ host: '127.0.0.1', port: first.port }];
    const others = await Promise.all(['second', 'third'].map((nodeId) => startTestNode({ nodeId, peers, ...common })));
    nodes = [first, ...others];
    await Promise.all(nodes.map(({ ready }) => ready));
  });
  afterAll(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
  });

  test('a quorum read sees the preceding write to another node, even at the maximum value size', async () => {
    await expect
      .poll(() => Promise.all(nodes.map(({ port }) => metric(port, 'repram_quorum_basis'))))
      .toEqual([3, 3, 3]);
    for (let round = 0; round < 9; round++) {
      const writer = nodes[round % 3];
      const reader = nodes[(round + 1) % 3];
      if (writer === undefined || reader === undefined) throw new Error('no such node');
      const value = round === 8 ? 'v'.repeat(10 * 1024 * 1024) : `value ${round}`;
      expect((await put(writer, 'register', value)).status).toBe(201);
      const answer = await get(reader, 'register?consistency=quorum');
      expect(answer.status).toBe(200);
      expect(answer.body.equals(Buffer.from(value))).toBe(true);
    }
  });
});

test.each([
  ['the default replication', {}, 3],
  ['--replication 3', { isReplicationSet: true }, 3],
  ['a replication of 2 that a program passed in', { replication: 2 }, 2],
] as const)('on four nodes with %s, a write needs the right number of copies', async (_, settings, needed) => {
  const first = await startTestNode(settings);
  const peers = [{ host: '127.0.0.1', port: first.port }];
  const others = await Promise.all([1, 2, 3].map(() => startTestNode({ peers, ...settings })));
  onTestFinished(async () => void (await Promise.all([first, ...others].map((node) => node.stop()))));
  await expect.poll(() => metric(first.port, 'repram_voters')).toBe(4);
  const status = async () => JSON.parse((await ask(first.port, 'GET', '/v1/status')).body.toString());
  await expect.poll(status).toMatchObject({ quorum: { needed, live: 4 } });
  expect((await put(first, 'k', 'value')).status).toBe(201);
});
