import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { REMOVAL_MEMORY_MS } from '../../../src/gossip/peers/tombstones.js';
import type { NodeInfo, PingMessage, Receipt, Tombstone } from '../../../src/wire/message.js';
import { answerOf, ClusterBench, infoOf, SELF } from '../../support/cluster-bench.js';

let bench: ClusterBench;
const ours = (id: string, incarnation = 5): NodeInfo => infoOf(id, { incarnation });

beforeEach(async () => {
  bench = new ClusterBench();
  bench.transport.onSend = answerOf;
  await bench.verify(ours('a'), ours('b'), infoOf('old'));
});

afterEach(() => bench.cluster.life.stop());

function tombstoneOf(id: string, incarnation: number): Tombstone {
  const removedAtMs = bench.clock.nowMs();
  return {
    id,
    incarnation,
    removedAtMs,
    expiresAtMs: removedAtMs + REMOVAL_MEMORY_MS,
    leftMs: REMOVAL_MEMORY_MS,
    by: 'b',
  };
}

function pingOf(nodeInfo: NodeInfo, parts: Partial<PingMessage> = {}): PingMessage {
  const { id: from } = nodeInfo;
  return { type: 'PING', from, timestampS: 1, messageId: '', to: SELF.id, nodeInfo, wantsReply: true, ...parts };
}

const replyOf = (receipt: Receipt) => (receipt.kind === 'ok' ? receipt.reply : undefined);
const toldTo = (host: string) => bench.transport.of('NEWS', host).flatMap(({ message }) => message.updates);

describe('Removal', () => {
  it('is announced to the removed member and the other members, but not to upstream nodes', async () => {
    const tombstone = bench.cluster.roster.remove('a');
    await bench.clock.run(1000);
    const nowMs = bench.clock.nowMs() - 1000;
    expect(tombstone).toEqual({
      id: 'a',
      incarnation: nowMs,
      instance: 'a5',
      removedAtMs: nowMs,
      expiresAtMs: nowMs + REMOVAL_MEMORY_MS,
      leftMs: REMOVAL_MEMORY_MS,
      by: SELF.id,
    });
    const alive = { kind: 'alive', info: ours('b') };
    expect([toldTo('a.test'), toldTo('old.test')]).toEqual([[{ kind: 'removed', tombstone }, alive], []]);
    expect(toldTo('b.test')).toContainEqual({
      kind: 'removed',
      tombstone: { ...tombstone, leftMs: expect.any(Number) },
    });
    expect([bench.member('a').state, bench.events]).toEqual(['removed', [['removed', 'a']]]);
  });

  it("closes the member's connections before and after notifying it, but not in between", async () => {
    const forgottenAtSend: number[] = [];
    bench.transport.onSend = (to, message) => {
      if (to.host === 'a.test' && message.type === 'NEWS') forgottenAtSend.push(bench.transport.forgotten.length);
      return answerOf(to, message);
    };
    bench.cluster.roster.remove('a');
    await bench.clock.run(0);
    expect([forgottenAtSend, bench.transport.forgotten]).toEqual([
      [1],
      [bench.member('a').address, bench.member('a').address],
    ]);
  });

  it('stops SYNC replies to a removed upstream node', async () => {
    bench.cluster.roster.remove('old');
    bench.cluster.inbox.receive({ type: 'SYNC', from: 'old', timestampS: 1, messageId: '', nodeInfo: infoOf('old') });
    await bench.clock.run(0);
    expect(bench.transport.of('SYNC', 'old.test')).toEqual([]);
  });

  it('records no instance for an upstream node, even if it replaced a repram-node process', () => {
    bench.cluster.members.learn(infoOf('a', { address: 'elsewhere.test' }), 'direct');
    expect([bench.cluster.roster.remove('old')?.instance, bench.cluster.roster.remove('a')?.instance]).toEqual([
      undefined,
      undefined,
    ]);
  });

  it('does nothing for an unknown node or this node itself', () => {
    expect([bench.cluster.roster.remove('nobody'), bench.cluster.roster.remove(SELF.id)]).toEqual([
      undefined,
      undefined,
    ]);
  });

  it('is reported to a removed member that keeps probing', () => {
    const tombstone = bench.cluster.roster.remove('a');
    const other = bench.cluster.roster.remove('old');
    expect(replyOf(bench.cluster.inbox.receive(pingOf(ours('a'))))).toMatchObject({
      updates: [
        { kind: 'removed', tombstone: other },
        { kind: 'removed', tombstone },
        { kind: 'alive', info: ours('b') },
      ],
    });
    expect(bench.cluster.inbox.receive(pingOf(infoOf('old'), { from: 'x' }))).toEqual({ kind: 'ok' });
  });

  it('makes this node ignore updates from the removed member', () => {
    bench.cluster.roster.remove('a');
    const updates = [{ kind: 'left', id: 'b', incarnation: 5 } as const];
    bench.cluster.inbox.receive({ type: 'NEWS', from: 'a', timestampS: 1, messageId: '', updates });
    bench.cluster.inbox.receive(pingOf(ours('a'), { updates }));
    expect(bench.member('b').state).toBe('alive');
  });

  it('reports the incarnation conflict to a new process whose clock is behind, even if its id was never a member here', () => {
    const tombstone = { ...tombstoneOf('stranger', 50), instance: 'former' };
    bench.cluster.members.remove(tombstone);
    const behind = infoOf('stranger', { extension: { incarnation: 4, instance: 'next' } });
    const known = { incarnation: 50, instance: 'former' };
    expect(replyOf(bench.cluster.inbox.receive(pingOf(behind)))).toMatchObject({ known });
    const { id: nodeId, address, port: gossipPort, httpPort, enclave, extension } = behind;
    const request = { nodeId, address, gossipPort, httpPort, enclave, extension };
    expect(bench.cluster.joinAdmission.receive(request)).toMatchObject({
      kind: 'welcome',
      answer: { peers: [{ id: 'stranger', extension: known }] },
    });
    expect(bench.cluster.joinAdmission.receive({ ...request, extension: known })).toEqual({ kind: 'refused' });
  });

  it('at the largest incarnation does not lock out the next process', () => {
    const largest = Number.MAX_SAFE_INTEGER;
    const as = (instance: string, incarnation: number) => infoOf('a', { extension: { incarnation, instance } });
    bench.cluster.inbox.receive(pingOf(as('former', largest)));
    bench.cluster.roster.remove('a');
    const reply = replyOf(bench.cluster.inbox.receive(pingOf(as('next', 5))));
    expect(reply).toMatchObject({ known: { incarnation: largest, instance: 'former' } });
    bench.cluster.inbox.receive(pingOf(as('next', largest)));
    expect(bench.member('a').state).toBe('alive');
  });

  describe('of this node', () => {
    let removals: Tombstone[];

    beforeEach(() => {
      removals = [];
      bench.cluster.state.removals.subscribe((tombstone) => void removals.push(tombstone));
      bench.cluster.life.start();
    });

    const learn = (tombstone: Tombstone): void => {
      bench.cluster.inbox.receive({
        ...{ type: 'NEWS', from: 'b', timestampS: 1, messageId: '' },
        updates: [{ kind: 'removed', tombstone }],
      });
    };

    it('stops probing and logs an error', async () => {
      const tombstone = tombstoneOf(SELF.id, SELF.incarnation);
      learn(tombstone);
      learn(tombstone);
      await bench.clock.run(0);
      bench.transport.sent.length = 0;
      bench.cluster.inbox.receive(pingOf(ours('newcomer')));
      await bench.clock.run(120_000);
      expect([removals, bench.cluster.state.now.removal, bench.transport.sent]).toEqual([[tombstone], tombstone, []]);
      expect(bench.log.messages('error')).toHaveLength(1);
    });

    it('does not stop it from answering probes', () => {
      learn(tombstoneOf(SELF.id, SELF.incarnation));
      expect(replyOf(bench.cluster.inbox.receive(pingOf(ours('b'))))).toMatchObject({ type: 'PONG', to: 'b' });
    });
  });
});

it('an eviction is logged with its cause', async () => {
  bench.transport.onSend = (to, message) => (to.host === 'a.test' ? { kind: 'refused' } : answerOf(to, message));
  bench.cluster.life.start();
  await bench.clock.run(30_000);
  expect(bench.log.lines).toContainEqual({
    level: 'info',
    message: 'member evicted',
    fields: { peer: 'a', why: 'refuses connections' },
  });
});
