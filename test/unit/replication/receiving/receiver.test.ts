import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DELETED, formatMessageId, versionOf } from '../../../../src/basics/version.js';
import { ClusterBench, infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { plainWrite } from '../../../support/plain-write.js';
import { settle, VIRTUAL_START_MS } from '../../../support/virtual-clock.js';
import { currentInfoOf, ERA, listOf } from '../../../support/voter-bench.js';

let bench: ClusterBench;

afterEach(() => bench.cluster.life.stop());

describe('Receiver', () => {
  beforeEach(async () => {
    bench = new ClusterBench();
    await bench.verify(infoOf('a', { incarnation: 1 }), infoOf('foreign', { enclave: 'other' }));
  });

  const text = (key = 'k') => {
    const held = bench.store.get(key);
    return held && Buffer.from(held.bytes).toString();
  };
  const bytes = (value: string) => Uint8Array.from(Buffer.from(value));

  /** A write from a repram-node peer, with a version `aheadMs` in the future. */
  function stamped(aheadMs: number, value: string, from = 'a', logical = 0) {
    const ms = bench.clock.nowMs() + aheadMs;
    const messageId = formatMessageId({ ms, logical, origin: from }, 'ab');
    return putOf(from, messageId, { timestampS: Math.floor(ms / 1000), data: bytes(value) });
  }

  it('acknowledges a batch with its witness', async () => {
    await bench.verify(currentInfoOf('b'));
    bench.cluster.voterTable.set(listOf('self b'));
    const base = { from: 'b', timestampS: 1, messageId: 'm', sentMs: bench.clock.nowMs() };
    const { reply } = bench.cluster.inbox.receive({
      type: 'PUTS',
      ...base,
      puts: [stamped(0, 'v', 'b')],
      wantsReply: true,
    });
    expect([reply.type, reply.witness]).toEqual(['ACK', { instance: SELF.instance, list: { era: ERA, number: 1 } }]);
  });

  it('applies a deletion, and ignores older writes that arrive after it', () => {
    const deletion = () => {
      const ms = bench.clock.nowMs() - 10;
      const messageId = formatMessageId({ ms, logical: 0, origin: DELETED }, 'ab');
      return putOf('a', messageId, { timestampS: Math.floor(ms / 1000), data: bytes(''), wantsReply: true });
    };
    bench.cluster.inbox.receive(stamped(-30, 'old'));
    expect(text()).toBe('old');
    for (let i = 0; i < 2; i++) expect(bench.cluster.inbox.receive(deletion())).toHaveProperty('reply');
    bench.cluster.inbox.receive(stamped(-20, 'late'));
    expect([text(), bench.store.keys({}).keys]).toEqual([undefined, []]);
    bench.cluster.inbox.receive(stamped(0, 'again'));
    expect(text()).toBe('again');
  });

  it('acks a write in the response if the origin asks for that', () => {
    const receipt = bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    expect(receipt).toMatchObject({ kind: 'ok', reply: { type: 'ACK', from: 'self', to: 'a', messageId: 'm1' } });
    expect(bench.transport.sent).toEqual([]);
  });

  it('stores but does not ack a write from an unknown node', async () => {
    expect(bench.cluster.inbox.receive(putOf('stranger', 'm1', { wantsReply: true }))).toEqual({ kind: 'ok' });
    await settle();
    expect([text(), bench.transport.sent]).toEqual(['value', []]);
  });

  it('does not ack a write from a member that has left', () => {
    bench.cluster.members.leave('a');
    expect(bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }))).toEqual({ kind: 'ok' });
  });

  it('acks a write from a dead member', () => {
    for (let i = 0; i < 3; i++) bench.cluster.members.probeFailed('a', true);
    expect(bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }))).toHaveProperty('reply');
  });

  it('acks a write again if it is retried after a lost response', () => {
    const put = putOf('a', 'm1', { wantsReply: true });
    bench.cluster.inbox.receive(put);
    expect(bench.cluster.inbox.receive(put)).toHaveProperty('reply.messageId', 'm1');
    expect(bench.metrics.value('repram_writes_received_total')).toBe(1);
  });

  it('counts a repeated write as a sign of life only if it comes directly from the origin', () => {
    bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    bench.clock.advance(1000);
    bench.cluster.inbox.receive(putOf('a', 'm1'));
    expect(bench.member('a').heardMs).toBe(bench.clock.monotonicMs() - 1000);
    bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    expect(bench.member('a').heardMs).toBe(bench.clock.monotonicMs());
  });

  it('overwrites a value in place if the write has an exact version', () => {
    const places = new Set<ArrayBufferLike>();
    bench.store.onRelease((entry) => places.add(entry.bytes.buffer));
    for (let round = 0; round < 200; round++) {
      const version = { ms: bench.clock.nowMs() + round, logical: 0, origin: 'a' };
      const put = putOf('a', formatMessageId(version, 'ab'), {
        data: new Uint8Array(1000),
        timestampS: Math.floor(version.ms / 1000),
        sentMs: version.ms,
        writeId: { version, instance: 'ab' },
      });
      const { timestampS, sentMs = 0 } = put;
      const message = { type: 'PUTS', from: 'a', timestampS, messageId: `m${round}`, sentMs, puts: [put] } as const;
      expect(bench.cluster.inbox.receive({ ...message, wantsReply: true })).not.toHaveProperty('reply.lacking');
    }
    expect(places.size).toBe(1);
  });

  it('ignores its own write when it comes back', () => {
    expect(bench.cluster.inbox.receive(putOf('self', 'm1', { wantsReply: true }))).toEqual({ kind: 'ok' });
    expect(text()).toBeUndefined();
  });

  it('drops a write for another enclave from an unknown node', () => {
    expect(bench.cluster.inbox.receive(putOf('stranger', 'm1', { enclave: 'other', wantsReply: true }))).toEqual({
      kind: 'ok',
    });
    expect([text(), bench.metrics.value('repram_writes_foreign_total')]).toEqual([undefined, 1]);
    bench.cluster.inbox.receive(putOf('stranger', 'm2', { enclave: 'default' }));
    expect(text()).toBe('value');
  });

  it('rejects a write if the store is full, and accepts a retry', async () => {
    bench = new ClusterBench({ maxBytes: 2000 });
    await bench.verify(infoOf('a'));
    const large = putOf('a', 'm1', { data: new Uint8Array(5000), wantsReply: true });
    const toldBelow: string[] = [];
    bench.cluster.applier.writes.subscribe(({ messageId }) => void toldBelow.push(messageId));
    expect(bench.cluster.inbox.receive(large)).toEqual({ kind: 'full' });
    await bench.clock.run(0);
    expect(toldBelow).toEqual(['m1']);
    expect(bench.cluster.inbox.receive(large)).toEqual({ kind: 'full' });
    const small = { ...large, data: bytes('small') };
    expect(bench.cluster.inbox.receive(small)).toHaveProperty('reply');
    expect(text()).toBe('small');
  });

  it('never stores or acks a write that has expired on arrival', () => {
    const sentMs = bench.clock.nowMs() - 400_000;
    const put = { ...stamped(-400_000, 'late'), wantsReply: true as const, sentMs, ttlSeconds: 300 };
    for (let i = 0; i < 2; i++) expect(bench.cluster.inbox.receive(put)).toEqual({ kind: 'ok' });
    expect([text(), bench.metrics.value('repram_writes_received_total')]).toEqual([undefined, 0]);
  });

  it('keeps the higher version regardless of arrival order', () => {
    bench.cluster.inbox.receive(stamped(20, 'second'));
    bench.cluster.inbox.receive(stamped(10, 'first'));
    expect(text()).toBe('second');
    bench.cluster.inbox.receive(stamped(20, 'third', 'a', 1));
    expect(text()).toBe('third');
  });

  it('acks a write that has already been superseded', () => {
    bench.cluster.inbox.receive(stamped(20, 'newer'));
    expect(bench.cluster.inbox.receive({ ...stamped(10, 'older'), wantsReply: true })).toHaveProperty('reply');
    expect(text()).toBe('newer');
  });

  it('lets an upstream node overwrite a value within the same second', () => {
    void plainWrite(bench.cluster.calls, 'k', bytes('ours'), 600);
    bench.cluster.inbox.receive(
      putOf('a', 'opaque', { timestampS: Math.floor(bench.clock.nowMs() / 1000), data: bytes('theirs') }),
    );
    expect(text()).toBe('theirs');
  });

  it('lets an upstream node overwrite a value even if cluster time is ahead of its clock', () => {
    bench.cluster.inbox.receive({ ...stamped(5000, 'from ahead'), key: 'other' });
    void plainWrite(bench.cluster.calls, 'k', bytes('ours'), 600);
    bench.clock.advance(200);
    const timestampS = Math.floor(bench.clock.nowMs() / 1000);
    bench.cluster.inbox.receive(putOf('a', 'opaque', { timestampS, data: bytes('theirs') }));
    expect(text()).toBe('theirs');
  });

  describe.each([
    ['Go', (ms: number) => `k-${ms}000000`],
    ['TypeScript', (ms: number) => `k-${ms}-${ms}000000-${ms % 1000}`],
  ])('writes from an upstream node (%s) within one second', (_flavour, idAt) => {
    const timestampS = Math.ceil(VIRTUAL_START_MS / 1000);
    const old = (ms: number, value: string, from = 'old') =>
      putOf(from, idAt(timestampS * 1000 + ms), { timestampS, data: bytes(value) });

    beforeEach(() => bench.clock.advance(timestampS * 1000 + 950 - bench.clock.nowMs()));

    it.each([
      [100, 600],
      [600, 100],
    ])('keeps the later write of one node, arriving in the order %i, %i', (...order) => {
      for (const ms of order) bench.cluster.inbox.receive(old(ms, `at ${ms}`));
      expect(text()).toBe('at 600');
    });

    it('orders writes from different nodes by arrival, and later writes from the same node still win', () => {
      bench.cluster.inbox.receive(old(600, 'of another', 'other'));
      for (const ms of [200, 300]) {
        bench.cluster.inbox.receive(old(ms, `at ${ms}`));
        expect(text()).toBe(`at ${ms}`);
      }
    });

    it("lets a write forwarded by a repram-node peer overwrite that peer's own write", () => {
      bench.cluster.inbox.receive(stamped(-50, 'ours'));
      bench.cluster.inbox.receive(old(600, 'passed on', 'a'));
      expect(text()).toBe('passed on');
    });
  });

  it('expires a copy at the original time, regardless of transit time', () => {
    const put = stamped(0, 'v');
    const madeMs = bench.clock.nowMs();
    bench.clock.advance(7000);
    bench.cluster.inbox.receive(put);
    expect(bench.store.get('k')?.expiresAtMs).toBe(madeMs + 600_000);
  });

  it("does not extend a stored write's life if an upstream node forwards it later", () => {
    const put = stamped(90_000, 'by a clock far ahead');
    const expiresAtMs = bench.clock.nowMs() + 300_000;
    const { version } = versionOf(put);
    const held = { key: 'k', bytes: put.data, createdMs: expiresAtMs - 600_000, ttlSeconds: 600, expiresAtMs, version };
    bench.cluster.applier.merge(held);
    expect(bench.cluster.inbox.receive(put).kind).toBe('ok');
    expect(bench.store.get('k')?.expiresAtMs).toBe(expiresAtMs);
    bench.clock.advance(300_000);
    bench.cluster.inbox.receive({ ...put, messageId: put.messageId.replace('.ab.', '.cd.') });
    expect(bench.store.get('k')).toBeUndefined();
  });

  it("counts the TTL of an upstream node's write from its arrival", () => {
    bench.cluster.inbox.receive(putOf('a', 'opaque', { timestampS: 1 }));
    expect(bench.store.get('k')?.expiresAtMs).toBe(bench.clock.nowMs() + 600_000);
  });

  it.each([
    [0, 300],
    [2_147_483_647, 86_400],
  ])('clamps a TTL of %i s on the wire to %i s', (ttlSeconds, kept) => {
    bench.cluster.inbox.receive(putOf('a', 'm1', { ttlSeconds }));
    expect(bench.store.get('k')?.ttlSeconds).toBe(kept);
  });

  it.each([-3_600_000, 3_600_000])(
    "orders writes by arrival if an upstream node's clock is off by %i ms",
    (aheadMs) => {
      const old = (id: string) =>
        putOf('old', id, { timestampS: Math.floor((bench.clock.nowMs() + aheadMs) / 1000), data: bytes(id) });
      void plainWrite(bench.cluster.calls, 'k', bytes('own'), 600);
      bench.clock.advance(10_000);
      bench.cluster.inbox.receive(old('theirs'));
      expect(text()).toBe('theirs');
      bench.clock.advance(10_000);
      bench.cluster.inbox.receive(stamped(0, 'ours'));
      // This node hasn't caught up, so only a forced write is stored at once.
      bench.cluster.calls.begin(
        { key: 'k', bytes: bytes('own again'), ttlSeconds: 600, isForced: true },
        () => undefined,
      );
      expect(text()).toBe('own again');
    },
  );

  it('acks a forwarded write to its origin, without treating it as a message from the origin', async () => {
    bench.cluster.members.learn(infoOf('origin'), 'hearsay');
    await settle();
    bench.transport.sent.length = 0;
    bench.cluster.inbox.receive(putOf('origin', 'm1'));
    await settle();
    expect(bench.transport.of('ACK', 'origin.test')).toHaveLength(1);
    expect(bench.member('origin').introduced).toBe(false);
  });
});

describe('Receiver of single writes from an upstream node', () => {
  beforeEach(async () => {
    bench = new ClusterBench();
    await bench.verify(infoOf('a'), infoOf('foreign', { enclave: 'other' }));
  });

  it('acks a write in a separate request', async () => {
    expect(bench.cluster.inbox.receive(putOf('a', 'm1'))).toEqual({ kind: 'ok' });
    await settle();
    expect(bench.transport.of('ACK', 'a.test').map(({ message }) => message.messageId)).toEqual(['m1']);
  });

  it('applies and acks a repeated write only once', async () => {
    for (let i = 0; i < 3; i++) bench.cluster.inbox.receive(putOf('a', 'm1'));
    await settle();
    expect(bench.transport.of('ACK')).toHaveLength(1);
    expect(bench.metrics.value('repram_writes_repeated_total')).toBe(2);
  });

  it('does not forward writes with ten peers or fewer', async () => {
    await bench.verify(...Array.from({ length: 9 }, (_, i) => infoOf(`n${i}`)));
    bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    await settle();
    expect(bench.transport.of('PUT')).toEqual([]);
  });

  it('with more than ten peers, forwards a new write once, without requesting a reply, and never to the origin', async () => {
    await bench.verify(...Array.from({ length: 11 }, (_, i) => infoOf(`n${i}`)));
    for (let i = 0; i < 30; i++) bench.cluster.inbox.receive(putOf('a', `m${i}`, { wantsReply: true }));
    bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    await settle();
    const forwarded = bench.transport.of('PUT');
    expect(forwarded).toHaveLength(30 * 4);
    expect(forwarded.filter(({ to, message }) => to.host === 'a.test' || message.wantsReply)).toEqual([]);
    expect(forwarded.every(({ message }) => message.from === 'a')).toBe(true);
  });

  it('does not let unverified nodes displace verified members when forwarding', async () => {
    await bench.verify(...Array.from({ length: 11 }, (_, i) => infoOf(`n${i}`)));
    bench.transport.onSend = () => new Promise(() => undefined);
    for (let i = 0; i < 1000; i++) bench.cluster.members.learn(infoOf(`ghost${i}`), 'hearsay');
    bench.cluster.inbox.receive(putOf('a', 'm1', { wantsReply: true }));
    await settle();
    const hosts = bench.transport.of('PUT').map(({ to }) => to.host);
    expect(hosts.filter((host) => !host.startsWith('ghost'))).toHaveLength(4);
  });
});

it('a forwarded write is neither acked nor forwarded again if its origin sends batches', async () => {
  bench = new ClusterBench();
  await bench.verify(currentInfoOf('a'), ...Array.from({ length: 11 }, (_, i) => infoOf(`n${i}`)));
  bench.cluster.inbox.receive(putOf('a', 'm1'));
  await settle();
  expect([bench.store.get('k')?.key, bench.transport.sent]).toEqual(['k', []]);
});
