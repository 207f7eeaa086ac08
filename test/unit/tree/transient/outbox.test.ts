import { beforeEach, describe, expect, it } from 'vitest';
import { FULL_BUDGETS } from '../../../../src/ports/budgets.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { FRAMES_PER_SECOND, MAX_WELCOME_MEMBERS } from '../../../../src/tree/frame.js';
import { MAX_OUTBOX_WRITES, Outbox } from '../../../../src/tree/transient/outbox.js';
import { RATE_SHARE } from '../../../../src/tree/transient/parent.js';
import { putOf } from '../../../support/cluster-bench.js';
import { ReadableMetrics } from '../../../support/ports.js';
import { MIB, retainedBytes } from '../../../support/retained.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle, VirtualClock } from '../../../support/virtual-clock.js';

describe('Outbox', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { replicas: 3 });
    await bench.start();
  });

  const older = async (
    parts: Partial<FakeSubstrate> = { members: [candidate('b'), candidate('x')] },
  ): Promise<void> => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { isOurs: false, ...parts });
    await bench.start();
  };

  const sentTo = (substrate: FakeSubstrate): string[] => substrate.got('put').map(({ message }) => message.messageId);
  const outbox = (): number => bench.transient.status.outbox.writes;
  const detach = async (): Promise<void> => {
    a.reach = 'refused';
    a.link.end();
    await settle();
  };

  it('sends a write but returns pending immediately if the parent reports no replicas', async () => {
    a.view(0);
    const written = bench.write();
    await settle();
    expect([written.outcome, bench.clock.monotonicMs(), sentTo(a)]).toEqual(['pending', 0, [written.messageId]]);
    expect(outbox()).toBe(1);
  });

  describe('with an upstream node as parent', () => {
    it('has a quorum as soon as a majority of the substrates has acknowledged', async () => {
      await older();
      const written = bench.write();
      a.ack(written.messageId, 'a');
      await settle();
      expect([written.outcome, outbox()]).toEqual([undefined, 1]);
      a.ack(written.messageId, 'b');
      await settle();
      expect([written.outcome, outbox(), bench.clock.monotonicMs()]).toEqual(['quorum', 0, 0]);
    });

    it('counts each substrate once', async () => {
      await older();
      const written = bench.write();
      for (let i = 0; i < 5; i++) a.ack(written.messageId, 'a');
      await settle();
      expect(written.outcome).toBeUndefined();
    });

    it('does not count an acknowledgement from this node itself', async () => {
      await older({});
      const written = bench.write();
      a.ack(written.messageId, 'child');
      await settle();
      expect(written.outcome).toBeUndefined();
      expect(bench.metrics.value('repram_tree_acks_ignored_total')).toBe(1);
    });

    it('counts the parent and the listed nodes in the same enclave', async () => {
      await older({ members: [candidate('b'), candidate('b'), candidate('c'), candidate('f', { enclave: 'other' })] });
      const written = bench.write();
      a.ack(written.messageId, 'a');
      for (const from of ['f', 'stranger', 'child']) a.ack(written.messageId, from);
      await settle();
      expect(written.outcome).toBeUndefined();
      expect(bench.metrics.value('repram_tree_acks_ignored_total')).toBe(3);
      a.ack(written.messageId, 'c');
      await settle();
      expect(written.outcome).toBe('quorum');
    });

    it('counts a node that the parent announces later', async () => {
      await older({ members: [candidate('b')] });
      const nodeInfo = { id: 'd', address: 'd.test', port: 0, httpPort: 8080, enclave: 'default' };
      const written = bench.write();
      a.ack(written.messageId, 'd');
      a.say({ type: 'topology_sync', message: { type: 'SYNC', from: 'a', timestampS: 1, messageId: '', nodeInfo } });
      a.ack(written.messageId, 'a');
      await settle();
      expect(written.outcome).toBeUndefined();
      a.ack(written.messageId, 'd');
      await settle();
      expect(written.outcome).toBe('quorum');
    });

    it('limits the number of listed nodes that it counts', async () => {
      await older({ members: Array.from({ length: MAX_WELCOME_MEMBERS + 5 }, (_, i) => candidate(`n${i}`)) });
      expect(bench.metrics.value('repram_tree_members_uncounted_total')).toBe(5);
    });

    it('does not count a parent in another enclave', async () => {
      await older({ enclave: 'other', members: [candidate('a', { enclave: 'other' })] });
      const written = bench.write();
      await settle();
      expect(written.outcome).toBe('pending');
    });

    it('ignores views', async () => {
      await older({ members: [candidate('b'), candidate('c')] });
      a.view(1);
      const written = bench.write();
      a.ack(written.messageId);
      await settle();
      expect(written.outcome).toBeUndefined();
    });
  });

  it('returns pending at the write timeout and keeps the write', async () => {
    const written = bench.write();
    await bench.clock.run(4999);
    expect(written.outcome).toBeUndefined();
    await bench.clock.run(1);
    expect([written.outcome, outbox()]).toEqual(['pending', 1]);
    a.tell(written.messageId, 'quorum');
    await settle();
    expect([written.outcome, outbox()]).toEqual(['pending', 0]);
  });

  describe('while detached', () => {
    beforeEach(async () => {
      a.reach = 'refused';
      a.link.end();
      await settle();
    });

    it('keeps a write waiting even if the lost parent reported no replicas', async () => {
      a.reach = 'open';
      a.replicas = 0;
      await bench.clock.run(60_000);
      a.reach = 'refused';
      a.link.end();
      const written = bench.write();
      await settle();
      expect([bench.transient.status.parent, written.outcome]).toEqual([undefined, undefined]);
    });
  });

  describe('after a reattachment', () => {
    const lose = async (): Promise<void> => {
      a.link.end();
      await settle();
    };

    it('resends writes without a quorum unchanged, oldest first', async () => {
      const first = bench.write('k1');
      const second = bench.write('k2');
      const third = bench.write('k3');
      a.tell(second.messageId, 'quorum');
      const before = a.got('put');
      await lose();
      expect(sentTo(a).slice(3)).toEqual([first.messageId, third.messageId]);
      expect(a.got('put').slice(3)).toEqual([before[0], before[2]]);
      expect(bench.metrics.value('repram_tree_writes_resent_total')).toBe(2);
    });

    it('does not resend expired writes', async () => {
      const old = bench.write('old', { ttlSeconds: 300 });
      a.reach = 'refused';
      await lose();
      await bench.clock.run(200_000);
      const young = bench.write('young', { ttlSeconds: 300 });
      await bench.clock.run(100_000);
      a.reach = 'open';
      await bench.clock.run(60_000);
      expect(bench.state).toBe('attached');
      expect(sentTo(a).at(-1)).toBe(young.messageId);
      expect([sentTo(a).filter((id) => id === old.messageId).length, outbox()]).toEqual([1, 1]);
      expect(bench.metrics.value('repram_tree_outbox_dropped_total', { reason: 'expired' })).toBe(1);
    });

    it("discards the lost parent's acknowledgement until that node acknowledges again", async () => {
      await older();
      const b = bench.at('b', { isOurs: false, members: [candidate('a'), candidate('x')] });
      const written = bench.write();
      a.ack(written.messageId, 'a');
      a.reach = 'refused';
      await lose();
      expect(bench.parentId).toBe('b');
      b.ack(written.messageId, 'b');
      await settle();
      expect(written.outcome).toBeUndefined();
      b.ack(written.messageId, 'a');
      await settle();
      expect(written.outcome).toBe('quorum');
    });

    it('ignores late acknowledgements from the former parent', async () => {
      await older();
      const b = bench.at('b', { isOurs: false, members: [candidate('a'), candidate('x')] });
      a.alternatives = [candidate('b')];
      a.link.lingers = true;
      const written = bench.write();
      a.goodbye();
      await settle();
      expect(bench.parentId).toBe('b');
      b.ack(written.messageId, 'b');
      for (const from of ['a', 'x']) a.ack(written.messageId, from);
      await settle();
      expect(written.outcome).toBeUndefined();
      b.ack(written.messageId, 'x');
      await settle();
      expect(written.outcome).toBe('quorum');
    });

    it('keeps acknowledgements that the lost parent relayed from other nodes', async () => {
      await older();
      const written = bench.write();
      a.ack(written.messageId, 'x');
      await lose();
      a.ack(written.messageId, 'a');
      await settle();
      expect(written.outcome).toBe('quorum');
    });
  });

  it('reports the age of a write that had to wait for a parent', async () => {
    a.reach = 'refused';
    a.link.end();
    await settle();
    bench.write('k');
    await bench.clock.run(60_000);
    a.reach = 'open';
    await bench.clock.run(60_000);
    const [put] = a.got('put');
    expect(put?.message.ageMs).toBeGreaterThanOrEqual(60_000);
  });

  describe('pacing', () => {
    it("pauses while the socket's queue is full, and resumes when it empties", async () => {
      const first = bench.write('k1', { bytes: 100 });
      a.link.bytesQueued = 2 * 1024 * 1024;
      const others = [bench.write('k2'), bench.write('k3')];
      await bench.clock.run(1000);
      expect(sentTo(a)).toEqual([first.messageId]);
      a.link.bytesQueued = 0;
      await bench.clock.run(100);
      expect(sentTo(a)).toEqual([first, ...others].map(({ messageId }) => messageId));
    });

    it("sends writes in order and within the parent's rate limit", async () => {
      a.reach = 'refused';
      a.link.end();
      await settle();
      const written = Array.from({ length: MAX_OUTBOX_WRITES }, (_, i) => bench.write(`k${i}`));
      a.reach = 'open';
      while (bench.state !== 'attached') await bench.clock.run(10);
      const sentBefore = sentTo(a).length;
      expect(sentBefore).toBeGreaterThan(0);
      await bench.clock.run(1000);
      const sent = sentTo(a);
      expect(sent.length - sentBefore).toBeLessThanOrEqual(RATE_SHARE * FRAMES_PER_SECOND * 1.1);
      expect(sent.length - sentBefore).toBeGreaterThan(RATE_SHARE * FRAMES_PER_SECOND * 0.8);
      await bench.clock.run(2000);
      expect(sentTo(a)).toEqual(written.map(({ messageId }) => messageId));
    });
  });

  describe('limits', () => {
    it('accepts the maximum number of writes while detached, and rejects the next', async () => {
      await detach();
      for (let i = 0; i < MAX_OUTBOX_WRITES; i++) bench.write(`k${i}`);
      expect(bench.transient.hasCapacity).toBe(false);
      const refused = bench.write();
      await settle();
      expect([refused.outcome, outbox()]).toEqual(['overloaded', MAX_OUTBOX_WRITES]);
    });

    it('accepts writes until the byte limit is reached', async () => {
      await detach();
      const megabyte = 1024 * 1024;
      for (let i = 0; i < FULL_BUDGETS.outbox / megabyte - 1; i++) bench.write(`k${i}`, { bytes: megabyte });
      expect(bench.transient.hasCapacity).toBe(true);
      bench.write('last', { bytes: megabyte });
      expect(bench.transient.hasCapacity).toBe(false);
      expect(bench.transient.status.outbox.bytes).toBeGreaterThanOrEqual(FULL_BUDGETS.outbox);
    });
  });

  describe('when full', () => {
    // More than one burst of the sender, so that a resend has to be paced.
    const maxOutboxWrites = 2500;

    beforeEach(async () => {
      bench = new TransientBench(['a'], { maxOutboxWrites });
      a = bench.at('a', { replicas: 3 });
      await bench.start();
    });

    it('frees up soon after an overloaded parent starts acknowledging again', async () => {
      for (let i = 0; i < maxOutboxWrites; i++) bench.write(`k${i}`, { ttlSeconds: 86_400 });
      await bench.clock.run(30_000);
      expect(bench.transient.hasCapacity).toBe(false);
      a.confirms = true;
      await bench.clock.run(120_000);
      expect([outbox(), bench.transient.hasCapacity, bench.state]).toEqual([0, true, 'attached']);
    });

    it('frees up when writes expire', async () => {
      await detach();
      for (let i = 0; i < maxOutboxWrites; i++) bench.write(`k${i}`, { ttlSeconds: 300 });
      expect(bench.transient.hasCapacity).toBe(false);
      await bench.clock.run(300_000);
      expect(bench.transient.hasCapacity).toBe(true);
      expect(outbox()).toBe(0);
    });

    it('makes room by dropping the write with the earliest acknowledgement', async () => {
      const written = Array.from({ length: maxOutboxWrites }, (_, i) => bench.write(`k${i}`));
      expect(bench.transient.hasCapacity).toBe(false);
      a.tell(written[5]?.messageId ?? '', 'held');
      a.tell(written[2]?.messageId ?? '', 'held');
      expect(bench.transient.hasCapacity).toBe(true);
      bench.write('more');
      await settle();
      expect([written[5]?.outcome, written[2]?.outcome, outbox()]).toEqual(['pending', undefined, maxOutboxWrites]);
      expect(bench.metrics.value('repram_tree_outbox_dropped_total', { reason: 'full' })).toBe(1);
    });

    it('does not count a completed write as droppable when making room', async () => {
      const gone = bench.write('gone');
      a.tell(gone.messageId, 'quorum');
      for (let i = 0; i < maxOutboxWrites; i++) bench.write(`k${i}`);
      expect(bench.transient.hasCapacity).toBe(false);
    });
  });

  it('returns pending without queueing the write after it has stopped', async () => {
    await bench.transient.stop();
    const written = bench.write();
    await settle();
    expect([written.outcome, outbox()]).toEqual(['pending', 0]);
  });
});

it('limits the bytes of expired writes while there is no parent', () => {
  const clock = new ClusterClock(new VirtualClock());
  const outbox = new Outbox(
    { clock, metrics: new ReadableMetrics() },
    { writeTimeoutMs: 1000 },
    {
      isOpen: () => false,
      vouchesFor: () => false,
      expose: () => false,
    },
  );
  outbox.add(putOf('child', 'live'), clock.nowMs() + 1000, () => undefined);
  const bytes = retainedBytes(() => {
    for (let i = 0; i < 6.5 * MAX_OUTBOX_WRITES; i++) {
      outbox.add(putOf('child', `${i}`.padEnd(100, 'x')), clock.nowMs(), () => undefined);
      outbox.sweep();
    }
  });
  expect(bytes).toBeLessThan(6 * MIB);
  expect([outbox.next(), outbox.next()]).toMatchObject([[{ messageId: 'live' }], []]);
});
