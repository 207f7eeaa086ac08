import { beforeEach, describe, expect, it } from 'vitest';
import { writeIdOf } from '../../../../src/basics/version.js';
import { MAX_HINTS, RESEND_TO_UPSTREAM_MS } from '../../../../src/replication/repair/hinted-handoff.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { entry } from '../../../support/entries.js';
import { plainWrite } from '../../../support/plain-write.js';
import { longestKey, MIB, retainedBytes } from '../../../support/retained.js';

let bench: ClusterBench;
/** Whether the upstream node refuses writes. */
let isDeaf: boolean;

beforeEach(async () => {
  bench = new ClusterBench();
  isDeaf = true;
  await bench.verify(infoOf('a', { incarnation: 1 }), infoOf('old'));
  bench.cluster.upstream.start();
  bench.transport.onSend = (to, message) =>
    isDeaf && to.host === 'old.test' && message.type === 'PUT' ? { kind: 'refused' } : answerOf(to, message);
});

async function write(key: string): Promise<void> {
  void plainWrite(bench.cluster.calls, key, Uint8Array.of(1), 600);
  await bench.clock.run(0);
}

const sent = () => bench.transport.of('PUT', 'old.test').map(({ message }) => message);
const kept = () => bench.metrics.value('repram_hints');

describe('hinted handoff to an upstream node', () => {
  it('resends a missed write with the same version and TTL, under a new id', async () => {
    await write('k');
    expect(kept()).toBe(1);
    isDeaf = false;
    await bench.clock.run(20_000);
    const [first, second, ...more] = sent();
    expect(second?.messageId).not.toBe(first?.messageId);
    expect(writeIdOf(second)?.version).toEqual(writeIdOf(first)?.version);
    expect([second?.ttlSeconds, more, kept()]).toEqual([600, [], 0]);
  });

  /** Answers the writes of keys that start with `bad` with `outcome`, and accepts the others. */
  function refuseBad(outcome): void {
    bench.transport.onSend = (to, message) =>
      message.type === 'PUT' && message.key.startsWith('bad') ? outcome : answerOf(to, message);
  }

  it.each([400, 413])('drops a write that gets %i, at once or as a hint, and warns once', async (status) => {
    await write('bad hint');
    refuseBad({ kind: 'rejected', status });
    await write('bad write');
    await bench.clock.run(5000);
    expect(sent().map(({ key }) => key)).toEqual(['bad hint', 'bad write', 'bad hint']);
    expect([kept(), bench.metrics.value('repram_hints_dropped_total')]).toEqual([0, 2]);
    expect(JSON.stringify(bench.log).match(/rejected a value/g)).toHaveLength(1);
  });

  it.each([
    [{ kind: 'rejected', status: 500 }, 1],
    [{ kind: 'reset' }, 1],
    [{ kind: 'timeout' }, 3],
    [{ kind: 'busy' }, 3],
  ])('delivers the hint behind two that get %j in %i s, and those later', async (outcome, seconds) => {
    for (const key of ['bad1', 'bad2', 'good']) await write(key);
    refuseBad(outcome);
    await bench.clock.run(1000 * seconds);
    expect([kept(), bench.metrics.value('repram_hints_delivered_total')]).toEqual([2, 1]);
    bench.transport.onSend = answerOf;
    await bench.clock.run(1000);
    expect([kept(), bench.metrics.value('repram_hints_delivered_total')]).toEqual([0, 3]);
  });

  it('repeats only a few refused hints a second, sends a new hint at once, and drops them all in time', async () => {
    for (let i = 0; i < 300; i++) await write(`bad${i}`);
    refuseBad({ kind: 'rejected', status: 507 });
    await bench.clock.run(1000);
    bench.transport.sent.length = 0;
    bench.store.put(entry(bench.clock.nowMs(), { key: 'good' }));
    bench.cluster.upstream.hints.add(bench.member('old'), 'good');
    await bench.clock.run(2000);
    expect(
      sent()
        .map(({ key }) => key)
        .join(' '),
    ).toBe('bad0 bad1 bad2 bad3 good bad4 bad5 bad6 bad7');
    await bench.clock.run(RESEND_TO_UPSTREAM_MS);
    expect(kept()).toBe(0);
  });

  it('flushes missed writes before this node stops', async () => {
    await write('k');
    await write('l');
    expect(await bench.cluster.upstream.hints.flush()).toBe(2);
    isDeaf = false;
    expect(await bench.cluster.upstream.hints.flush()).toBe(0);
  });

  it('drops a hint once other nodes could mistake it for a new write', async () => {
    await write('k');
    await bench.clock.run(RESEND_TO_UPSTREAM_MS + 1000);
    const before = sent().length;
    isDeaf = false;
    await bench.clock.run(60_000);
    expect([sent().length, kept(), bench.metrics.value('repram_hints_dropped_total')]).toEqual([before, 0, 1]);
  });

  it('does not resend an overwritten value, which the upstream node would keep', async () => {
    await write('k');
    const { clock, store } = bench;
    store.put(entry(clock.nowMs(), { key: 'k', version: { ms: clock.nowMs() + 1, logical: 0, origin: 'a' } }));
    const before = sent().length;
    isDeaf = false;
    await clock.run(20_000);
    expect([sent().length, kept()]).toEqual([before, 0]);
  });

  it('resends writes to a newly joined node once it answers', async () => {
    const { transport, cluster, clock } = bench;
    transport.onSend = () => ({ kind: 'refused' });
    cluster.members.learn(infoOf('joiner'), 'direct');
    await write('sent in vain');
    cluster.members.probeFailed('joiner', true);
    await write('not sent');
    transport.onSend = answerOf;
    transport.sent.length = 0;
    cluster.members.answered('joiner');
    await clock.run(2000);
    expect(transport.of('PUT', 'joiner.test').map(({ message }) => message.key)).toEqual(['sent in vain', 'not sent']);
  });

  it('drops all hints for a removed node, and stores no new ones', async () => {
    const { cluster, clock } = bench;
    await write('k');
    const removed = bench.member('old');
    cluster.roster.remove('old');
    await clock.run(0);
    expect(cluster.upstream.hints.keptFor('old')).toBe(0);
    cluster.repair.missed(removed, 'k');
    expect(cluster.upstream.hints.keptFor('old')).toBe(0);
  });

  it('caps the number of hints, and gives unverified nodes only half', () => {
    const { cluster, metrics } = bench;
    bench.store.put(entry(bench.clock.nowMs(), { key: 'k' }));
    const add = (count: number, verified: boolean): void => {
      for (let i = 0; i < count; i++)
        cluster.upstream.hints.add({ ...bench.member('old'), id: `${verified}${i}`, verified }, 'k');
    };
    add(MAX_HINTS, false);
    expect(kept()).toBe(MAX_HINTS / 2);
    add(MAX_HINTS, true);
    expect([kept(), metrics.value('repram_hints_dropped_total')]).toEqual([MAX_HINTS, MAX_HINTS]);
  });

  it('limits the bytes of hints, and frees them when their node is removed', async () => {
    const { cluster, clock } = bench;
    const key = longestKey(0);
    bench.store.put(entry(clock.nowMs(), { key }));
    const addFor = (id: string) => cluster.upstream.hints.add({ ...bench.member('a'), id }, key);
    addFor('old');
    for (let i = 0; i < 5000; i++) addFor(`other${i}`);
    addFor('last');
    expect(kept()).toBeGreaterThan(4000);
    expect(cluster.upstream.hints.keptFor('last')).toBe(0);
    cluster.roster.remove('old');
    await clock.run(0);
    addFor('last');
    expect(cluster.upstream.hints.keptFor('last')).toBe(1);
  });

  it('limits the bytes of a hint whose key is a slice of a request', () => {
    const keyOf = (index: number) => `${index}`.padEnd(20, 'k');
    for (let i = 0; i < 500; i++) bench.store.put(entry(bench.clock.nowMs(), { key: keyOf(i) }));
    const bytes = retainedBytes(() => {
      for (let i = 0; i < 500; i++)
        bench.cluster.upstream.hints.add(bench.member('old'), keyOf(i).padEnd(16_384).slice(0, 20));
    });
    expect([kept(), bytes < 2 * MIB]).toEqual([500, true]);
  });
});
