import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { formatMessageId } from '../../../../src/basics/version.js';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { MAX_PROXIED_WRITES } from '../../../../src/replication/writes/proxy-writer.js';
import type { AckMessage, PutMessage } from '../../../../src/wire/message.js';
import { answerOf, ClusterBench, infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { longestKey } from '../../../support/retained.js';
import { currentInfoOf, listOf } from '../../../support/voter-bench.js';
import { holdAcks, putsIn } from '../../../support/write-peers.js';

const WRITE_TIMEOUT_MS = 5000;

let bench: ClusterBench;
/** The other members that the child has heard of, and the outcomes. */
let acks: string[];
let outcomes: string[];
let ackFrom: ReturnType<typeof holdAcks>;

async function open(
  describePeer: typeof infoOf,
  limits: ConstructorParameters<typeof ClusterBench>[0] = {},
): Promise<void> {
  acks = [];
  outcomes = [];
  bench = new ClusterBench({ maxBytes: 10_000, writeTimeoutMs: WRITE_TIMEOUT_MS, ...limits });
  await bench.verify(describePeer('a'), describePeer('b'));
  bench.cluster.voterTable.set(listOf(describePeer('a').extension ? 'self a b' : 'self'));
  ackFrom = holdAcks(bench);
}

afterEach(() => bench.cluster.life.stop());

const write = (put: PutMessage, enclave = 'default') =>
  bench.cluster.proxyWriter.write(put, {
    enclave,
    replication: 3,
    takesRefusals: false,
    ended: (_put, outcome, _lossWarning, { holders }) => {
      outcomes.push(outcome);
      acks.push(...holders.filter((id) => id !== SELF.id));
    },
    held: () => undefined,
    onLateCopies: () => (id) => acks.push(id),
  });

const ackOf = (from: string, messageId: string): AckMessage => ({
  type: 'ACK',
  from,
  timestampS: 1_795_215_340,
  messageId,
  key: 'k',
  to: SELF.id,
});

/** Each write that was sent, with the fields of its batch. */
const sentWrites = () =>
  bench.transport.sent.flatMap(({ to, message }) =>
    putsIn(message).map((put) => ({ to, message: { ...message, ...put } })),
  );

describe.each([
  ['repram-node peers', currentInfoOf, 100],
  ['upstream nodes', infoOf, 0],
])('ProxyWriter with %s', (_, describePeer, sendingMs) => {
  /** A member whose ACK isn't needed gets its batch a little later. */
  const sending = () => bench.clock.run(sendingMs);

  beforeEach(() => open(describePeer));

  it('stores a write and forwards it as its own, keeping the message id', async () => {
    expect(write(putOf('child', 'm1'))).toBe('held');
    await sending();
    expect(Buffer.from(bench.store.get('k')?.bytes ?? '').toString()).toBe('value');
    const sent = sentWrites();
    expect(sent.map(({ to }) => to.host).sort()).toEqual(['a.test', 'b.test']);
    for (const { message } of sent) {
      expect(message).toMatchObject({ messageId: 'm1', from: SELF.id, enclave: 'default', wantsReply: true });
    }
  });

  it('forwards a delayed write with the current send time and its accumulated age', async () => {
    const nowMs = bench.clock.nowMs();
    write(
      putOf('child', 'hlc.1795215300000.0.ab.child', {
        timestampS: 1_795_215_300,
        sentMs: nowMs - 30_000,
        ageMs: 5000,
      }),
    );
    await bench.clock.run(0);
    expect(sentWrites()[0]?.message).toMatchObject({ sentMs: nowMs, ageMs: 35_000 });
    expect(bench.store.get('k')?.expiresAtMs).toBe(nowMs + 565_000);
  });

  it('reports the quorum once, and each later copy once', async () => {
    bench.transport.onSend = (to, message) => {
      const outcome = answerOf(to, message);
      if (message.type !== 'PUTS') return outcome;
      const witness = { instance: `${outcome.reply.from}1`, list: listOf('self a b') };
      return { kind: 'ok', reply: { ...outcome.reply, witness } };
    };
    write(putOf('child', 'm1'));
    expect(acks).toEqual([]);
    await sending();
    bench.cluster.inbox.receive(ackOf('a', 'm1'));
    expect([outcomes, acks.length, new Set(acks).size]).toEqual([['quorum'], 2, 2]);
  });

  it('waits for a majority of the voters', async () => {
    await bench.verify(...[...'abcd'].map((id) => currentInfoOf(id, { incarnation: 2 })));
    const list = listOf('self a b c d');
    const voters = list.voters.map((voter) => (voter.id === SELF.id ? voter : { ...voter, instance: `${voter.id}2` }));
    bench.cluster.voterTable.set({ ...list, voters });
    const answers = new Map<string, () => void>();
    bench.transport.onSend = (to, message) => {
      if (message.type !== 'PUTS') return answerOf(to, message);
      const id = to.host.replace('.test', '');
      const reply = { ...ackOf(id, message.messageId), witness: { instance: `${id}2`, list } };
      return new Promise((resolve) => answers.set(id, () => resolve({ kind: 'ok', reply })));
    };
    write(putOf('child', 'm1'));
    await bench.clock.run(100);
    answers.get('a')?.();
    await bench.clock.run(0);
    expect(acks).toEqual([]);
    answers.get('b')?.();
    await bench.clock.run(0);
    expect(acks).toEqual(['a', 'b']);
  });

  it('reports pending at the write timeout, and ignores a later ACK', async () => {
    write(putOf('child', 'm1'));
    await bench.clock.run(WRITE_TIMEOUT_MS - 1);
    expect(outcomes).toEqual([]);
    await bench.clock.run(1);
    await ackFrom('b');
    expect([outcomes, acks]).toEqual([['pending'], []]);
  });

  it('forwards a repeated write again without storing it, and confirms it', async () => {
    write(putOf('child', 'm1'));
    await sending();
    const before = bench.store.get('k');
    const sent = sentWrites().length;
    expect(write(putOf('child', 'm1'))).toBe('held');
    await sending();
    await ackFrom('a');
    expect(outcomes.at(-1)).toBe('quorum');
    expect(bench.store.get('k')).toEqual(before);
    expect(sentWrites()).toHaveLength(2 * sent);
  });

  it('keeps the version of a write that already arrived from a member', () => {
    bench.cluster.inbox.receive(putOf('a', 'm1'));
    const before = bench.store.get('k');
    expect(write(putOf('child', 'm1'))).toBe('held');
    expect(bench.store.get('k')).toEqual(before);
  });

  it('does not store a write again that already arrived in a batch', () => {
    const version = { ms: bench.clock.nowMs(), logical: 0, origin: 'child' };
    const put = putOf('a', formatMessageId(version, 'ab'), {
      timestampS: Math.floor(version.ms / 1000),
      sentMs: version.ms,
      writeId: { version, instance: 'ab' },
    });
    const base = { from: 'a', timestampS: put.timestampS, messageId: 'm1', sentMs: version.ms };
    const stored: string[] = [];
    bench.store.observe({ stored: ({ key }) => stored.push(key), removed: () => undefined });
    bench.cluster.inbox.receive({ type: 'PUTS', ...base, puts: [put], wantsReply: true });
    const { writeId: _, ...fromChild } = put;
    expect(write({ ...fromChild, from: 'child' })).toBe('held');
    expect(stored).toEqual(['k']);
  });

  it('forwards a write that does not fit in the store, and accepts a retry', async () => {
    const large = putOf('child', 'large', { data: new Uint8Array(20_000) });
    expect(write(large)).toBe('passed');
    await sending();
    expect(bench.store.get('k')).toBeUndefined();
    expect(sentWrites().map(({ to }) => to.host)).toEqual(['a.test', 'b.test']);
    await ackFrom('a');
    // Without this node's copy, a majority of the voters takes both members.
    expect(acks).toEqual([]);
    await ackFrom('b');
    // Upstream copies can't stand in for the only voter.
    expect(acks).toEqual(describePeer('a').extension ? ['a', 'b'] : []);
    expect(write({ ...large, data: new Uint8Array(10) })).toBe('held');
  });

  it('drops an expired write without sending it', async () => {
    const ms = bench.clock.nowMs() - 400_000;
    const messageId = formatMessageId({ ms, logical: 0, origin: 'child' }, 'ab');
    const late = { timestampS: Math.floor(ms / 1000), ttlSeconds: 300 };
    expect(write(putOf('child', messageId, late))).toBe('dropped');
    await sending();
    expect(sentWrites()).toEqual([]);
  });

  it('evicts the oldest pending write when there are too many, and counts it', () => {
    bench.cluster.members.leave('a');
    bench.cluster.members.leave('b');
    for (let i = 0; i <= MAX_PROXIED_WRITES; i++) write(putOf('child', `m${i}`), 'other');
    expect(bench.metrics.value('repram_relayed_writes_displaced_total')).toBe(1);
    expect(bench.metrics.value('repram_relayed_writes_total')).toBe(MAX_PROXIED_WRITES + 1);
  });

  it('limits the bytes of the values that wait for a quorum', async () => {
    bench = new ClusterBench();
    await bench.verify(infoOf('a'), infoOf('b'));
    const data = new Uint8Array(FULL_BUDGETS.peerQueue / 8);
    for (let i = 0; i < 10; i++) write(putOf('child', `m${i}`, { data }));
    expect(bench.metrics.value('repram_relayed_writes_displaced_total')).toBe(3);
  });

  it('limits the bytes of keys and message ids', async () => {
    await open(describePeer, { budgets: { ...FULL_BUDGETS, peerQueue: FULL_BUDGETS.peerQueue / 20 } });
    for (let i = 0; i < 600; i++) write(putOf('child', longestKey(i).repeat(2), { key: longestKey(i) }), 'other');
    expect(bench.metrics.value('repram_relayed_writes_displaced_total')).toBeGreaterThan(50);
  });

  it('gives back the bytes of a value once it has its quorum', async () => {
    bench = new ClusterBench();
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.cluster.voterTable.set(listOf('self'));
    const data = new Uint8Array(FULL_BUDGETS.peerQueue / 8);
    for (let i = 0; i < 10; i++) {
      write(putOf('child', `m${i}`, { data }));
      bench.cluster.upstream.receiveAck(ackOf('a', `m${i}`));
    }
    expect(acks).toHaveLength(10);
    expect(bench.metrics.value('repram_relayed_writes_displaced_total') ?? 0).toBe(0);
  });
});

describe('ProxyWriter with ACKs that arrive in separate requests', () => {
  beforeEach(() => open(infoOf));

  it('ignores ACKs from unknown, unverified and departed nodes, and from other enclaves', async () => {
    await bench.verify(infoOf('far', { enclave: 'other', incarnation: 1 }));
    bench.cluster.members.learn(infoOf('unverified'), 'hearsay');
    bench.cluster.members.leave('b');
    write(putOf('child', 'm1'));
    for (const id of ['stranger', 'far', 'unverified', 'b', SELF.id])
      bench.cluster.upstream.receiveAck(ackOf(id, 'm1'));
    bench.cluster.upstream.receiveAck(ackOf('a', 'another write'));
    expect(acks).toEqual([]);
    bench.cluster.upstream.receiveAck(ackOf('a', 'm1'));
    expect(acks).toEqual(['a']);
  });
});
