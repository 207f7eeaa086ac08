import { describe, expect, it } from 'vitest';
import type { Message, NodeInfo, PingMessage } from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { ClusterBench, infoOf, putOf } from '../../../support/cluster-bench.js';

const blue = (): ClusterBench => new ClusterBench({ cluster: 'blue' });

/** A repram-node process with the given cluster name. */
const of = (id: string, cluster?: string, incarnation = 5): NodeInfo =>
  infoOf(id, {
    extension: {
      incarnation,
      instance: `${id}${incarnation}`,
      protocol: PROTOCOL,
      ...(cluster !== undefined && { cluster }),
    },
  });

const pingOf = (nodeInfo: NodeInfo): PingMessage => ({
  type: 'PING',
  from: nodeInfo.id,
  timestampS: 1,
  messageId: 'p',
  to: 'self',
  nodeInfo,
  wantsReply: true,
});

const liveOf = ({ cluster }: ClusterBench): string[] => cluster.members.live().map(({ id }) => id);
const warningsOf = ({ log }: ClusterBench): string[] => log.messages('warn');

describe('a node with a cluster name', () => {
  const g = of('g', 'green');
  const sync = { type: 'SYNC', from: 'a', timestampS: 1, messageId: '' } as const;
  const words: readonly [string, Message][] = [
    ['its PING', pingOf(g)],
    ['its SYNC', { ...sync, from: 'g', nodeInfo: g }],
    ["a member's SYNC", { ...sync, nodeInfo: g }],
    ["a member's update", { ...sync, type: 'NEWS', updates: [{ kind: 'alive', info: g }] }],
  ];

  it.each(words)('rejects a node with a different cluster name that is introduced by %s', async (_what, message) => {
    const bench = blue();
    await bench.verify(of('a', 'blue'));
    bench.cluster.inbox.receive(message);
    bench.cluster.inbox.receive(message);
    expect(liveOf(bench)).toEqual(['a']);
    expect(warningsOf(bench)).toEqual(['rejected a node from another cluster']);
  });

  it('rejects a join request from another cluster, and reports its own cluster name', () => {
    const { nodeId, ...address } = { nodeId: 'g', address: 'g.test', gossipPort: 1, httpPort: 2, enclave: 'default' };
    const request = { nodeId, ...address, wantsReach: true as const, ...(g.extension && { extension: g.extension }) };
    expect(blue().cluster.joinAdmission.receive(request)).toEqual({ kind: 'foreign', cluster: 'blue' });
    expect(blue().cluster.joinAdmission.receive({ ...request, nodeId: 'self' })).toMatchObject({ kind: 'foreign' });
  });

  it("rejects writes and requests from another cluster, even under a member's id", async () => {
    const bench = blue();
    await bench.verify(of('a', 'blue'));
    bench.cluster.inbox.receive(putOf('a', 'm1', { cluster: 'green' }));
    expect(bench.store.get('k')).toBeUndefined();
    const question = {
      op: 'digest',
      root: new Uint8Array(8),
      from: 'a',
      enclave: 'default',
      sentMs: 1,
      clusterMs: 1,
    } as const;
    expect(bench.cluster.replica.receive({ ...question, cluster: 'green' })).toEqual({ kind: 'foreign' });
    expect(bench.cluster.replica.receive(question)).toMatchObject({ kind: 'ok' });
    bench.cluster.inbox.receive(putOf('a', 'm2', { cluster: 'blue' }));
    expect(bench.store.get('k')).toBeDefined();
  });

  it('drops a member whose cluster name changed, and reports its own name in the PONG', async () => {
    const bench = blue();
    await bench.verify(of('g'), of('a', 'blue'));
    const receipt = bench.cluster.inbox.receive(pingOf(of('g', 'green', 6)));
    expect(receipt).toMatchObject({ reply: { type: 'PONG', nodeInfo: { extension: { cluster: 'blue' } } } });
    expect(bench.member('g').state).toBe('left');
    expect(bench.cluster.members.replicaCount()).toBe(2);
  });

  it('keeps a member if a node in another cluster has the same id', async () => {
    const bench = blue();
    await bench.verify(of('a', 'blue'));
    bench.cluster.members.learn({ ...of('a', 'green', 6), address: 'elsewhere.test' }, 'direct');
    expect(liveOf(bench)).toEqual(['a']);
  });

  it('admits unnamed and upstream nodes, so that a name can be rolled out node by node', async () => {
    const bench = blue();
    await bench.verify(of('a'), infoOf('old'));
    expect(liveOf(bench)).toEqual(['a', 'old']);
    expect(warningsOf(bench)).toEqual([]);
  });
});

it('a node without a cluster name joins any cluster, and warns if it bridges two', async () => {
  const bench = new ClusterBench();
  await bench.verify(of('a', 'blue'), of('b', 'blue'));
  expect(warningsOf(bench)).toEqual([]);
  await bench.verify(of('g', 'green'));
  expect(liveOf(bench)).toEqual(['a', 'b', 'g']);
  expect(warningsOf(bench)).toEqual([
    expect.stringMatching(/^this node has no cluster name and is bridging several clusters; set --cluster/),
  ]);
});
