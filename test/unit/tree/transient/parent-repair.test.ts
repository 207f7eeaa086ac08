import { beforeEach, describe, expect, it } from 'vitest';
import { HURRY_MS } from '../../../../src/replication/repair/anti-entropy.js';
import { GIVE_UP_MS } from '../../../../src/replication/repair/catch-up.js';
import { CATCHING_UP_MS } from '../../../../src/tree/transient/parent-repair.js';
import { encodeReplicaAnswer } from '../../../../src/wire/replica-codec.js';
import type { ReplicaQuestion, ReplicaReply } from '../../../../src/wire/requests.js';
import { Replica } from '../../../support/replica.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

describe('ParentRepair', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;
  let held: Replica;

  beforeEach(() => {
    bench = new TransientBench(['a']);
    held = new Replica(bench.clock);
    a = bench.at('a', { replica: held });
  });

  /** The number of anti-entropy sessions that the parent has seen. */
  const sessions = (): number => held.asked.filter(({ op }) => op === 'digest').length;

  it('syncs in both directions immediately after attaching', async () => {
    for (let i = 0; i < 20; i++) held.put(`theirs${i}`);
    bench.replica.put('mine');
    await bench.start();
    await settle();
    await settle();
    expect(bench.clock.monotonicMs()).toBe(0);
    expect(bench.replica.text('theirs7')).toBe('value');
    expect(held.text('mine')).toBe('value');
  });

  describe('after a change of parent', () => {
    async function moveTo(parts: Partial<FakeSubstrate> = {}): Promise<FakeSubstrate> {
      const b = bench.at('b', parts);
      a.alternatives = [candidate('b')];
      await bench.start();
      await bench.clock.run(1000);
      held.put('missed');
      a.goodbye();
      await settle();
      expect(bench.parentId).toBe('b');
      return b;
    }

    it('asks about missing keys until it has caught up', async () => {
      const b = await moveTo();
      expect(bench.ownState.now.parent === 'ahead').toBe(true);
      b.replica = held;
      await bench.clock.run(30_000);
      expect([bench.parentId, bench.replica.text('missed'), bench.ownState.now.parent === 'ahead']).toEqual([
        'b',
        'value',
        false,
      ]);
    });

    it('stops asking if it goes offline', async () => {
      const b = await moveTo();
      a.reach = b.reach = 'refused';
      b.link.end();
      expect(bench.ownState.now.parent === 'ahead').toBe(false);
    });

    it('does not ask an upstream node, which cannot list keys', async () => {
      await moveTo({ isOurs: false });
      expect(bench.ownState.now.parent === 'ahead').toBe(false);
    });
  });

  it('counts as caught up 30 s after it has lost its first parent', async () => {
    a.replica = undefined;
    await bench.start();
    a.reach = 'refused';
    a.link.end();
    await bench.clock.run(GIVE_UP_MS - 1);
    expect(bench.ownState.now.hasCaughtUp).toBe(false);
    await bench.clock.run(1);
    expect(bench.ownState.now.hasCaughtUp).toBe(true);
  });

  it('learns the cluster time from answers before it sends any entries', async () => {
    bench.replica.put('mine');
    a.aheadMs = 3_600_000;
    await bench.start();
    await settle();
    const given = a.questions.find(({ op }) => op === 'give');
    expect(given?.clusterMs).toBe(bench.clock.nowMs() + a.aheadMs);
  });

  it('reports equal after a second session 50 ms later', async () => {
    held.put('k');
    expect(bench.transient.status.repair).toEqual({ kind: 'alone' });
    await bench.start();
    await bench.clock.run(49);
    expect(bench.transient.status.repair).toEqual({ kind: 'comparing' });
    await bench.clock.run(1);
    await bench.clock.run(100);
    expect(bench.transient.status.repair).toEqual({ kind: 'equal', memberId: 'a', ageMs: 100 });
    expect(bench.metrics.value('repram_repair_sessions_total', { outcome: 'repaired' })).toBe(1);
    expect(bench.metrics.value('repram_repair_sessions_total', { outcome: 'equal' })).toBe(1);
  });

  it('compares four times a second at first, then every second, then every 10 s while nothing differs', async () => {
    await bench.start();
    await bench.clock.run(CATCHING_UP_MS);
    const first = sessions();
    expect(first).toBeGreaterThanOrEqual(18);
    expect(first).toBeLessThanOrEqual(21);
    await bench.clock.run(HURRY_MS - CATCHING_UP_MS);
    const second = sessions() - first;
    expect(second).toBeGreaterThanOrEqual(8);
    expect(second).toBeLessThanOrEqual(13);
    await bench.clock.run(100_000);
    expect(sessions() - first - second).toBeGreaterThanOrEqual(8);
    expect(sessions() - first - second).toBeLessThanOrEqual(13);
  });

  it('copies even very recent writes right after attaching, because they are not in flight', async () => {
    held.put('fresh', { version: { ms: bench.clock.nowMs() - 10, logical: 0, origin: 'n' } });
    await bench.start();
    await bench.clock.run(500);
    expect(bench.replica.text('fresh')).toBe('value');
  });

  it('repeats a session that copied something, at most eight times in a row', async () => {
    await bench.start();
    await bench.clock.run(CATCHING_UP_MS);
    const before = sessions();
    for (let ms = 0; ms < 12_000; ms += 50) {
      held.put(`k${ms}`);
      await bench.clock.run(50);
    }
    const rate = sessions() - before;
    // Eight sessions within 400 ms, then one per second. Without the limit there would be 240.
    expect(rate).toBeGreaterThan(15);
    expect(rate).toBeLessThan(25);
  });

  it('retries a request that the parent has read but never answers, and slows down after many failures', async () => {
    await bench.start();
    await settle();
    a.replica = undefined;
    const before = a.got('ask').length;
    await bench.clock.run(30_000);
    // A request takes two heartbeat pings to time out.
    expect(a.got('ask').length - before).toBeGreaterThanOrEqual(3);
    await bench.clock.run(200_000);
    const { length } = a.got('ask');
    await bench.clock.run(100_000);
    expect(a.got('ask').length - length).toBeLessThan(12);
  });

  it('compares with the new parent after a move, but never runs two sessions at once', async () => {
    const other = new Replica(bench.clock);
    other.put('theirs');
    const b = bench.at('b', { replica: other });
    a.replica = undefined;
    a.alternatives = [candidate('b')];
    await bench.start();
    a.link.lingers = true;
    a.goodbye();
    await settle();
    expect([bench.parentId, b.got('ask').length]).toEqual(['b', 0]);
    a.link.end();
    await settle();
    expect(b.got('ask').length).toBeGreaterThan(0);
    await settle();
    expect(bench.replica.text('theirs')).toBe('value');
    expect(a.got('ask')).toHaveLength(1);
  });

  it('stops when the parent is lost', async () => {
    await bench.start();
    a.reach = 'refused';
    a.link.end();
    await bench.clock.run(60_000);
    expect(sessions()).toBe(1);
  });

  it.each<[string, Partial<FakeSubstrate>]>([
    ['is an upstream node', { isOurs: false }],
    ['is in another enclave', { enclave: 'other' }],
  ])('does not compare with a parent that %s', async (_name, parts) => {
    Object.assign(a, parts);
    await bench.start();
    await bench.clock.run(60_000);
    expect(a.got('ask')).toEqual([]);
    expect(bench.transient.status.repair).toEqual({ kind: 'alone' });
  });

  it('rejects an answer that claims to come from another node', async () => {
    held.put('k');
    a.replica = undefined;
    await bench.start();
    const id = a.got('ask')[0]?.id ?? -1;
    const answer = {
      ...held.answer({ op: 'digest', root: new Uint8Array(8) }),
      from: 'x',
      instance: 'i',
      sentMs: 1,
      clusterMs: 1,
    };
    a.say({ type: 'answer', id, status: 'ok', body: encodeReplicaAnswer(answer) });
    await settle();
    expect(bench.metrics.value('repram_repair_sessions_total', { outcome: 'failed' })).toBe(1);
  });

  it('learns that an entry it offers was replaced by a value that has expired', async () => {
    bench.replica.put('stale');
    const version = { ms: bench.clock.nowMs(), logical: 0, origin: 'x' };
    const answer = held.answer.bind(held) as (question: ReplicaQuestion) => ReplicaReply;
    const expired = [{ key: 'stale', version, expiresAtMs: version.ms }];
    held.answer = (question) => ({ ...answer(question), ...(question.op === 'give' && { expired }) }) as never;
    await bench.start();
    await settle();
    expect(bench.mergedExpired).toEqual([{ key: 'stale', version, expiresAtMs: version.ms }]);
  });
});
