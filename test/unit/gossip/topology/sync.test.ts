import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type Self, selfInfo } from '../../../../src/gossip/peers/self.js';
import { newMember } from '../../../../src/gossip/peers/transitions.js';
import { View } from '../../../../src/gossip/topology/view.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import type { NodeInfo, Receipt, SyncMessage, Tombstone } from '../../../../src/wire/message.js';
import { answerOf, ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';
import { SeededRng } from '../../../support/ports.js';

const BUSY: SendOutcome = { kind: 'busy', retryAfterMs: undefined };

let bench: ClusterBench;

beforeEach(() => {
  bench = new ClusterBench();
});

afterEach(() => bench.cluster.life.stop());

function sync(nodeInfo: NodeInfo, from = nodeInfo.id): SyncMessage {
  return { type: 'SYNC', from, timestampS: 1, messageId: '', nodeInfo };
}

/** A SYNC from a repram-node peer, which wants the reply in the response. */
function asking(nodeInfo: NodeInfo): SyncMessage {
  return { ...sync(nodeInfo), wantsReply: true };
}

function listed(receipt: Receipt): readonly string[] | undefined {
  return receipt.kind === 'ok' ? receipt.nodes?.map(({ id }) => id) : undefined;
}

/** Builds the view of a node that knows these members. */
function viewOf(self: Self, infos: readonly NodeInfo[]): View {
  const live = infos.map((info) => newMember(info, 'direct', 0));
  return new View(new SeededRng(1), self, { live: () => live, tombstones: { all: () => [] } });
}

function removalOf(id: string): Tombstone {
  const removedAtMs = bench.clock.nowMs();
  return { id, incarnation: 1, removedAtMs, expiresAtMs: removedAtMs + 3_600_000, leftMs: 3_600_000, by: 'operator' };
}

const answered = () => bench.transport.of('SYNC').map(({ to, message }) => `${to.host} ${message.nodeInfo.id}`);

async function receive(message: SyncMessage): Promise<string[]> {
  bench.transport.sent.length = 0;
  bench.cluster.inbox.receive(message);
  await bench.clock.run(0);
  return answered();
}

describe('TopologySync', () => {
  it("answers an upstream node's introduction with one SYNC per node, its own last", async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    expect(await receive(sync(infoOf('c')))).toEqual(['c.test a', 'c.test b', 'c.test self']);
    expect(bench.member('c').introduced).toBe(true);
    for (const { message } of bench.transport.of('SYNC')) expect(message).not.toHaveProperty('wantsReply');
  });

  it('replies with itself first and without the requester, then sends a request back', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    const receipt = bench.cluster.inbox.receive(asking(infoOf('c', { incarnation: 1 })));
    const [first, ...others] = listed(receipt) ?? [];
    expect([first, others.sort()]).toEqual(['self', ['a', 'b']]);
    await bench.clock.run(0);
    expect(bench.transport.of('SYNC').map(({ to, message }) => [to.host, message])).toEqual([
      ['c.test', expect.objectContaining({ nodeInfo: selfInfo(SELF), wantsReply: true })],
    ]);
  });

  it('replies with an empty list and sends no request back if the digests match', async () => {
    await bench.verify(infoOf('a'), infoOf('b', { incarnation: 1 }));
    const asker = { ...SELF, id: 'b', address: { host: 'b.test', port: 8080 }, incarnation: 1, instance: 'b1' };
    const digest = viewOf(asker, [infoOf('a'), selfInfo(SELF)]).digest();
    expect(bench.cluster.inbox.receive({ ...asking(infoOf('b', { incarnation: 1 })), digest })).toMatchObject({
      nodes: [],
    });
    await bench.clock.run(0);
    expect(answered()).toEqual([]);
  });

  it('replies with the differing buckets and sends its own digest back', async () => {
    const infos = Array.from({ length: 100 }, (_, i) => infoOf(`n${i}`));
    for (const info of infos) bench.cluster.members.learn(info, 'direct');
    await bench.clock.run(0);
    bench.transport.sent.length = 0;
    const asker = { ...SELF, id: 'b', address: { host: 'b.test', port: 8080 }, incarnation: 1, instance: 'b1' };
    const digest = viewOf(asker, [...infos.slice(1), selfInfo(SELF)]).digest();
    const told = listed(bench.cluster.inbox.receive({ ...asking(infoOf('b', { incarnation: 1 })), digest })) ?? [];
    expect(told[0]).toBe('self');
    expect(told).toContain('n0');
    expect(told.length).toBeLessThan(25);
    await bench.clock.run(0);
    expect(bench.transport.of('SYNC').map(({ to, message }) => [to.host, message.digest?.length])).toEqual([
      ['b.test', 16],
    ]);
  });

  it('sends a request back if the requester knows more nodes', async () => {
    await bench.verify(infoOf('b', { incarnation: 1 }));
    const asker = { ...SELF, id: 'b', address: { host: 'b.test', port: 8080 }, incarnation: 1, instance: 'b1' };
    const digest = viewOf(asker, [infoOf('more'), selfInfo(SELF)]).digest();
    const receipt = bench.cluster.inbox.receive({ ...asking(infoOf('b', { incarnation: 1 })), digest });
    expect(listed(receipt)).toEqual(['self']);
    await bench.clock.run(0);
    expect(answered()).toEqual(['b.test self']);
  });

  it("probes a member that a peer's reply omits, because it may be gone", async () => {
    const b = infoOf('b', { incarnation: 1 });
    await bench.verify(infoOf('a'), b, infoOf('c'));
    await bench.clock.run(30_000);
    // The peer may not have heard of this member yet.
    await bench.verify(infoOf('new'));
    bench.transport.sent.length = 0;
    bench.transport.onSend = (to, message) =>
      message.type === 'SYNC' ? { kind: 'ok', nodes: [b, infoOf('a')] } : answerOf(to, message);
    bench.cluster.inbox.receive(asking(b));
    await bench.clock.run(0);
    expect(bench.transport.of('PING').map(({ to }) => to.host)).toEqual(['c.test']);
  });

  it('sends all operations if the operation hashes differ', () => {
    const { operations } = bench.cluster;
    const nowMs = bench.clock.nowMs();
    for (let n = 0; n < 20; n++) {
      const times = { revision: 1, beganMs: nowMs, changedMs: nowMs + n };
      operations.set({ id: `${n}`, kind: 'join', target: 'x', by: 'a', state: 'done', steps: [], ...times });
    }
    const toldTo = (id: string, tasks: number) => {
      const message = { ...asking(infoOf(id, { incarnation: 1 })), tasks };
      const receipt = bench.cluster.inbox.receive(message);
      return receipt.kind === 'ok' ? receipt.updates?.length : undefined;
    };
    expect([toldTo('b', operations.hash()), toldTo('c', 0)]).toEqual([0, 20]);
  });

  it('sends a removal to a peer that still lists the removed node', async () => {
    await bench.verify(infoOf('b', { incarnation: 1 }));
    bench.cluster.members.tombstones.set(removalOf('gone'));
    const asker = { ...SELF, id: 'b', address: { host: 'b.test', port: 8080 }, incarnation: 1, instance: 'b1' };
    const digest = viewOf(asker, [infoOf('gone', { incarnation: 1 }), selfInfo(SELF)]).digest();
    const receipt = bench.cluster.inbox.receive({ ...asking(infoOf('b', { incarnation: 1 })), digest });
    expect(receipt).toMatchObject({ updates: [{ kind: 'removed', tombstone: removalOf('gone') }] });
  });

  it('applies a removal in a reply before the nodes in that reply', async () => {
    const nodes = [infoOf('a', { incarnation: 1 }), infoOf('gone', { incarnation: 1 })];
    const updates = [{ kind: 'removed', tombstone: removalOf('gone') }] as const;
    bench.transport.onSend = (_to, { type }) => (type === 'SYNC' ? { kind: 'ok', nodes, updates } : BUSY);
    bench.cluster.members.learn(infoOf('a', { incarnation: 1 }), 'hearsay');
    bench.cluster.life.start();
    await bench.clock.run(30_000);
    expect(bench.transport.of('SYNC')).not.toEqual([]);
    expect(bench.cluster.members.live().map(({ id }) => id)).toEqual(['a']);
    expect(bench.transport.of('PING', 'gone.test')).toEqual([]);
  });

  it('does not verify a member on an empty reply', async () => {
    bench.transport.onSend = (_to, { type }) => (type === 'SYNC' ? { kind: 'ok', nodes: [] } : BUSY);
    bench.cluster.members.learn(infoOf('a', { incarnation: 1 }), 'hearsay');
    bench.cluster.life.start();
    await bench.clock.run(30_000);
    expect(bench.transport.of('SYNC')).not.toEqual([]);
    expect(bench.member('a')).toMatchObject({ introduced: false, reachable: false });
  });

  it('sends a peer at most one reply and one return request per interval', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }));
    const times: number[] = [];
    for (let second = 0; second < 90; second++) {
      const receipt = bench.cluster.inbox.receive(asking(infoOf('a', { incarnation: 1 })));
      if (listed(receipt) !== undefined) times.push(second);
      await bench.clock.run(1000);
    }
    expect(times).toEqual([0, 30, 60]);
    expect(answered()).toEqual(['a.test self', 'a.test self', 'a.test self']);
    expect(bench.metrics.value('repram_syncs_suppressed_total')).toBe(87);
  });

  it('sends no return request to a peer it has already asked in this interval', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }));
    bench.transport.onSend = answerOf;
    bench.cluster.life.start();
    await bench.clock.run(30_000);
    expect(answered()).toEqual(['a.test self']);
    expect(listed(bench.cluster.inbox.receive(asking(infoOf('a', { incarnation: 1 }))))).toEqual(['self']);
    await bench.clock.run(0);
    expect(answered()).toEqual(['a.test self']);
  });

  it('does not reply to hearsay', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }));
    expect(bench.cluster.inbox.receive({ ...asking(infoOf('x')), from: 'a' })).toEqual({ kind: 'ok' });
  });

  it('requests a reply and sends a digest only if the peer is not an upstream node', async () => {
    await bench.verify(infoOf('old'), infoOf('ours', { incarnation: 1 }));
    bench.cluster.life.start();
    await bench.clock.run(300_000);
    const wishes = bench.transport.of('SYNC').map(({ to, message }) => `${to.host} ${message.wantsReply ?? false}`);
    expect([...new Set(wishes)].sort()).toEqual(['old.test false', 'ours.test true']);
    const digests = bench.transport.of('SYNC').map(({ to, message }) => `${to.host} ${'digest' in message}`);
    expect([...new Set(digests)].sort()).toEqual(['old.test false', 'ours.test true']);
  });

  it('treats the first node in a reply as direct evidence and the rest as hearsay', async () => {
    const nodes = [infoOf('a', { incarnation: 1 }), infoOf('b'), selfInfo(SELF)];
    bench.transport.onSend = (_to, { type }) => (type === 'SYNC' ? { kind: 'ok', nodes } : BUSY);
    bench.cluster.members.learn(infoOf('a', { incarnation: 1 }), 'hearsay');
    bench.cluster.life.start();
    await bench.clock.run(30_000);
    expect(bench.member('a')).toMatchObject({ introduced: true, reachable: true, verified: true });
    expect(bench.member('b')).toMatchObject({ introduced: false, reachable: false });
    expect(bench.cluster.members.get('self')).toBeUndefined();
  });

  it('does not verify a member if another node answers at its address, even if that node lists it', async () => {
    const nodes = [infoOf('b', { address: 'a.test' }), infoOf('a', { incarnation: 1 })];
    bench.transport.onSend = (_to, { type }) => (type === 'SYNC' ? { kind: 'ok', nodes } : BUSY);
    bench.cluster.members.learn(infoOf('a', { incarnation: 1 }), 'hearsay');
    await bench.clock.run(0);
    bench.cluster.life.start();
    await bench.clock.run(30_000);
    for (const id of ['a', 'b']) expect(bench.member(id)).toMatchObject({ introduced: false, reachable: false });
  });

  it('answers a restarted peer again immediately, because it has lost its member list', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }));
    expect(await receive(sync(infoOf('a', { incarnation: 1 })))).toEqual(['a.test self']);
    expect(await receive(sync(infoOf('a', { incarnation: 1 })))).toEqual([]);
    expect(await receive(sync(infoOf('a', { incarnation: 2 })))).toEqual(['a.test self']);
  });

  it('syncs soon after new members arrive, then backs off, with a different peer each time', async () => {
    bench.cluster.life.start();
    await bench.clock.run(10_000);
    for (const id of ['a', 'b', 'c', 'd', 'e', 'f']) bench.cluster.members.learn(infoOf(id), 'direct');
    const startMs = bench.clock.monotonicMs();
    await bench.clock.run(29_000);
    const asked = bench.transport.of('SYNC').filter(({ message }) => message.nodeInfo.id === 'self');
    const rounds = asked.filter(({ atMs }) => [1, 3, 7, 15].includes((atMs - startMs) / 1000));
    expect(rounds.map(({ message }) => message.isRequest)).toEqual(Array(4).fill([undefined, true]).flat());
    expect(new Set(rounds.map(({ to }) => to.host)).size).toBe(4);
  });

  it('does not keep answering two nodes that share an id', async () => {
    await bench.verify(infoOf('a'));
    let answers = 0;
    for (let turn = 0; turn < 20; turn++) {
      const told = await receive(sync(infoOf('a', { address: turn % 2 === 0 ? 'b.test' : 'c.test' })));
      answers += told.length;
    }
    expect(answers).toBe(1);
  });

  it('does not answer a peer that has left', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }));
    bench.cluster.members.leave('a');
    expect(await receive(sync(infoOf('a', { incarnation: 1 })))).toEqual([]);
  });

  it('stops sending to an unreachable peer', async () => {
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'));
    bench.transport.onSend = () => ({ kind: 'refused' });
    expect(await receive(sync(infoOf('a')))).toEqual(['a.test b']);
  });

  it('syncs with one random member per interval', async () => {
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'));
    bench.cluster.life.start();
    await bench.clock.run(299_999);
    const times = bench.transport.of('SYNC').filter(({ message }) => message.nodeInfo.id === 'self');
    expect(new Set(times.map(({ atMs }) => atMs)).size).toBeGreaterThanOrEqual(9);
    expect(new Set(times.map(({ to }) => to.host)).size).toBe(3);
  });
});
