import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { quorumSize } from '../../../../src/gossip/peers/quorum.js';
import { SEND_TIMEOUT_MS } from '../../../../src/gossip/peers/sender.js';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import { MAX_PENDING_WRITES, type WriteOutcome } from '../../../../src/replication/writes/writer.js';
import type { PutMessage } from '../../../../src/wire/message.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { FakeSeeds, meet } from '../../../support/formation.js';
import { plainWrite } from '../../../support/plain-write.js';
import { longestKey, MIB } from '../../../support/retained.js';
import { settle } from '../../../support/virtual-clock.js';
import { holdAcks } from '../../../support/write-peers.js';

describe('Writer', () => {
  let bench: ClusterBench;

  beforeEach(() => {
    bench = new ClusterBench();
    bench.cluster.voterTable.foundNone();
  });

  afterEach(() => bench.cluster.life.stop());

  const bytes = () => Uint8Array.from(Buffer.from('value'));

  /** Starts a write. `outcome` is set when it finishes. */
  function write(key = 'k'): { outcome: WriteOutcome | undefined; readonly atMs: () => number } {
    const result: { outcome: WriteOutcome | undefined; atMs: () => number } = {
      outcome: undefined,
      atMs: () => endedMs,
    };
    let endedMs = Number.NaN;
    void plainWrite(bench.cluster.calls, key, bytes(), 600).then((outcome) => {
      result.outcome = outcome;
      endedMs = bench.clock.monotonicMs();
    });
    return result;
  }

  function ack(from: string): void {
    const put = bench.transport.of('PUT').at(-1)?.message as PutMessage;
    const { messageId, key, timestampS } = put;
    bench.cluster.inbox.receive({ type: 'ACK', from, to: 'self', messageId, key, timestampS });
  }

  const putHosts = () =>
    bench.transport
      .of('PUT')
      .map((sent) => sent.to.host)
      .sort();

  const silence = (_to: unknown, _message: unknown, timeoutMs: number): Promise<SendOutcome> =>
    bench.clock.sleep(timeoutMs).then(() => ({ kind: 'timeout' as const }));

  /** Switches to a node that is still looking for its cluster. */
  function searching(): void {
    bench = new ClusterBench({ start: { seeds: new FakeSeeds('a') } });
    bench.cluster.voterTable.foundNone();
  }

  it('holds a write while looking for the cluster, and counts the members found in the meantime', async () => {
    searching();
    bench.transport.onSend = answerOf;
    const held = write();
    await bench.clock.run(99);
    expect([held.outcome, bench.store.get('k')]).toEqual([undefined, undefined]);
    await meet(bench.cluster.members, infoOf('a'));
    bench.cluster.formation.look();
    await bench.clock.run(0);
    expect([held.outcome, putHosts()]).toEqual(['quorum', ['a.test']]);
    expect(await plainWrite(bench.cluster.calls, 'next', bytes(), 600)).toBe('quorum');
  });

  it('while looking for the cluster, waits for the first member even if it has missed a probe', async () => {
    searching();
    const { members } = bench.cluster;
    members.admit(infoOf('a'));
    members.probeFailed('a', false);
    bench.transport.onSend = silence;
    const put = write();
    await bench.clock.run(2000);
    expect(put.outcome).toBeUndefined();
    bench.transport.onSend = answerOf;
    members.answered('a');
    await bench.clock.run(0);
    expect(put.outcome).toBe('quorum');
  });

  it('returns pending at the write timeout if no member is found', async () => {
    searching();
    bench.cluster.members.learn(infoOf('a'), 'hearsay');
    const put = write();
    await bench.clock.run(10_000);
    expect([put.outcome, bench.store.get('k') === undefined]).toEqual(['pending', false]);
  });

  it('returns pending immediately if the node is still looking and knows no members', async () => {
    searching();
    await bench.clock.run(1000);
    expect(await plainWrite(bench.cluster.calls, 'k', bytes(), 600)).toBe('pending');
  });

  it('returns overloaded if too many writes are held', async () => {
    searching();
    for (let i = 0; i < MAX_PENDING_WRITES; i++) write(`k${i}`);
    expect(await plainWrite(bench.cluster.calls, 'one too many', bytes(), 600)).toBe('overloaded');
    await bench.clock.run(1000);
    expect(bench.store.get('k0')).toBeDefined();
  });

  it('returns overloaded while large values fill the budget, but still takes small ones', async () => {
    searching();
    const large = new Uint8Array(FULL_BUDGETS.writes / 12 - 'large'.length);
    const writeLarge = () => plainWrite(bench.cluster.calls, 'large', large, 600);
    for (let i = 0; i < 9; i++) void writeLarge();
    expect(await writeLarge()).toBe('overloaded');
    const small = write();
    await bench.clock.run(1000);
    expect([small.outcome, await writeLarge()]).toEqual(['pending', 'pending']);
  });

  it('limits the bytes of pending keys too', async () => {
    searching();
    const large = new Uint8Array(8 * MIB);
    const small = new Uint8Array(64 * 1024);
    for (let i = 0; i < 8; i++) void plainWrite(bench.cluster.calls, 'k', large, 600);
    // The values leave 1 MiB of the budget.
    for (let i = 0; i < 31 * 16; i++) void plainWrite(bench.cluster.calls, 'k', small, 600);
    const writes = Array.from({ length: 600 }, (_, i) => write(longestKey(i)));
    await settle();
    expect([writes[0]?.outcome, writes.at(-1)?.outcome]).toEqual([undefined, 'overloaded']);
  });

  it('reaches a quorum with an ACK in the response', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.transport.onSend = answerOf;
    expect(await plainWrite(bench.cluster.calls, 'k', bytes(), 600)).toBe('quorum');
    expect(bench.clock.monotonicMs()).toBe(0);
    expect(putHosts()).toEqual(['a.test', 'b.test']);
  });

  it('reaches a quorum with an ACK in a separate request', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    const put = write();
    await settle();
    expect(put.outcome).toBeUndefined();
    ack('b');
    await settle();
    expect(put.outcome).toBe('quorum');
  });

  it('returns immediately with a timeout of zero, but still sends the write', async () => {
    bench = new ClusterBench({ writeTimeoutMs: 0 });
    await bench.verify(infoOf('a'), infoOf('b'));
    const patience: number[] = [];
    bench.transport.onSend = (to, message, timeoutMs) => {
      patience.push(timeoutMs);
      return silence(to, message, timeoutMs);
    };
    const put = write();
    await bench.clock.run(1);
    expect([put.outcome, patience]).toEqual(['pending', [SEND_TIMEOUT_MS, SEND_TIMEOUT_MS]]);
  });

  it.each<[string, string, () => void]>([
    ['ignores an ACK from this node', 'self', () => undefined],
    ['ignores an ACK from a member that has left', 'b', () => bench.cluster.members.leave('b')],
    ['ignores an ACK from a removed member', 'b', () => void bench.cluster.roster.remove('b')],
  ])('%s', async (_name, from, prepare) => {
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'));
    prepare();
    const put = write();
    await settle();
    ack(from);
    await settle();
    expect(put.outcome).toBeUndefined();
    ack('a');
    await settle();
    expect(put.outcome).toBe('quorum');
  });

  it('sends the write to unverified members, but does not count or wait for them', async () => {
    bench.transport.onSend = silence;
    for (const id of ['ghost1', 'ghost2', 'ghost3']) bench.cluster.members.learn(infoOf(id), 'hearsay');
    const put = write();
    await settle();
    expect(put.outcome).toBe('quorum');
    expect(putHosts()).toEqual(['ghost1.test', 'ghost2.test', 'ghost3.test']);
  });

  it('skips unverified members that have failed a probe', async () => {
    bench.cluster.members.learn(infoOf('ghost'), 'hearsay');
    bench.cluster.members.probeFailed('ghost', true);
    write();
    await settle();
    expect(putHosts()).toEqual([]);
  });

  it('sends to all verified members, however many unverified ones there are', async () => {
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'));
    bench.transport.onSend = (to, message, timeoutMs) =>
      to.host.startsWith('ghost') ? silence(to, message, timeoutMs) : answerOf(to, message);
    for (let i = 0; i < 40; i++) bench.cluster.members.learn(infoOf(`ghost${i}`), 'hearsay');
    const put = write();
    await settle();
    expect(put.outcome).toBe('quorum');
    expect(putHosts()).toEqual(expect.arrayContaining(['a.test', 'b.test', 'c.test']));
  });

  it('returns pending immediately if a quorum is impossible, but still sends the write', async () => {
    bench = new ClusterBench({ replication: 5 });
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'), infoOf('d'));
    for (const id of ['b', 'c', 'd']) for (let i = 0; i < 3; i++) bench.cluster.members.probeFailed(id, true);
    const put = write();
    await settle();
    expect(put.outcome).toBe('pending');
    expect(putHosts()).toEqual(['a.test']);
  });

  it('returns pending immediately if all members refuse', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.transport.onSend = () => ({ kind: 'refused' });
    const put = write();
    await settle();
    expect([put.outcome, put.atMs()]).toEqual(['pending', 0]);
  });

  it('returns pending at the write timeout if no ACK arrives', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.transport.onSend = () => ({ kind: 'ok' });
    const put = write();
    await bench.clock.run(4999);
    expect(put.outcome).toBeUndefined();
    await bench.clock.run(1);
    expect([put.outcome, put.atMs(), bench.clock.pendingTimers]).toEqual(['pending', 5000, 0]);
  });

  it('shrinks the quorum as members leave, down to the last node', async () => {
    await bench.verify(infoOf('a', { incarnation: 1 }), infoOf('b', { incarnation: 2 }));
    const leave = { type: 'LEAVE', timestampS: 1, messageId: 'x' } as const;
    bench.cluster.inbox.receive({ ...leave, from: 'a', incarnation: 1 });
    bench.cluster.inbox.receive({ ...leave, from: 'b', incarnation: 2 });
    expect(await plainWrite(bench.cluster.calls, 'k', bytes(), 600)).toBe('quorum');
  });

  it('stops waiting for a member that is evicted during the write', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    const put = write();
    await bench.clock.run(100);
    for (const id of ['a', 'b']) for (let i = 0; i < 3; i++) bench.cluster.members.probeFailed(id, true);
    await settle();
    expect([put.outcome, put.atMs()]).toEqual(['pending', 100]);
  });

  it('sends nothing if the store is full', async () => {
    bench = new ClusterBench({ maxBytes: 1 });
    await bench.verify(infoOf('a'));
    expect(await plainWrite(bench.cluster.calls, 'k', bytes(), 600)).toBe('full');
    expect(putHosts()).toEqual([]);
  });

  it('sends the write to every upstream node, however many, and counts any ACK', async () => {
    await bench.verify(...Array.from({ length: 12 }, (_, i) => infoOf(`n${i}`)));
    const put = write();
    await settle();
    expect(putHosts()).toHaveLength(12);
    ack('n7');
    await settle();
    expect(put.outcome).toBe('quorum');
  });

  describe('the ACK of a member', () => {
    const next = (address: string, instance = 'next') =>
      infoOf('a', { address, extension: { incarnation: 6, instance } });
    const evictA = () => {
      for (let failed = 0; failed < 3; failed++) bench.cluster.members.probeFailed('a', true);
    };

    it.each<[string, () => void, WriteOutcome]>([
      ['is discarded after a fast restart', () => undefined, 'pending'],
      ['is discarded after an eviction and a restart', evictA, 'pending'],
    ])('%s', async (_name, before, outcome) => {
      expect(await restartBetweenTheAcks(before, next('a.test'))).toBe(outcome);
    });

    it('is discarded after a restart at another address', async () => {
      expect(await restartBetweenTheAcks(() => undefined, next('elsewhere.test'))).toBe('pending');
    });

    it('still counts after a refutation', async () => {
      expect(await restartBetweenTheAcks(() => undefined, next('a.test', 'a5'))).toBe('quorum');
      expect(await restartBetweenTheAcks(() => undefined, next('elsewhere.test', 'a5'))).toBe('quorum');
    });

    /**
     * Starts a write that needs two ACKs from four peers. Peer `a` acknowledges it and restarts as `after`. Then peer
     * `b` acknowledges it.
     */
    async function restartBetweenTheAcks(
      before: () => void,
      after: ReturnType<typeof next>,
    ): Promise<WriteOutcome | undefined> {
      bench.cluster.life.stop();
      bench = new ClusterBench({ replication: 5 });
      await bench.verify(...['a', 'b', 'c', 'd'].map((id) => infoOf(id, { incarnation: 5 })));
      bench.cluster.voterTable.foundNone();
      bench.transport.onSend = () => ({ kind: 'busy', retryAfterMs: undefined });
      const ackFrom = holdAcks(bench);
      const writing = write();
      await bench.clock.run(100);
      await ackFrom('a');
      before();
      bench.cluster.members.learn(after, 'hearsay');
      await settle();
      await ackFrom('b');
      await bench.clock.run(5000);
      return writing.outcome;
    }
  });
});

describe('quorumSize', () => {
  it.each([
    // Columns: number of replicas, replication factor, expected quorum size.
    [1, 3, 1],
    [2, 3, 2],
    [3, 3, 2],
    [4, 3, 2],
    [100, 3, 2],
    [3, 1, 1],
    [2, 2, 2],
    [4, 4, 3],
    [4, 5, 3],
    [5, 5, 3],
    [7, 7, 4],
  ])('for %i nodes with replication %i is %i', (replicas, replication, copies) => {
    expect(quorumSize(replicas, replication)).toBe(copies);
  });
});
