import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import { MAX_PAGE_BYTES } from '../../../src/replication/pages.js';
import { MAX_UNORDERED } from '../../../src/store/range-index.js';
import { Slots } from '../../../src/store/slots.js';
import { LEAVES, leafOf } from '../../../src/wire/key-space.js';
import { NO_PURGES } from '../../../src/wire/purge-stamp.js';
import type { QuestionOf, ReplicaOp } from '../../../src/wire/requests.js';
import { ClusterBench, infoOf, SELF } from '../../support/cluster-bench.js';
import { keysOfLeafZero } from '../../support/crafted-keys.js';
import { entry } from '../../support/entries.js';
import { Replica } from '../../support/replica.js';
import { VirtualClock } from '../../support/virtual-clock.js';

describe('ReplicaHandler', () => {
  let bench: ClusterBench;

  beforeEach(async () => {
    bench = new ClusterBench({ maxBytes: 10_000 });
    await bench.verify(infoOf('a', { incarnation: 1 }), infoOf('foreign', { enclave: 'other', incarnation: 1 }));
  });

  afterEach(() => bench.cluster.life.stop());

  const nowMs = (): number => bench.clock.nowMs();

  function ask<Op extends ReplicaOp>(question: QuestionOf<Op>, from = 'a', enclave = 'default') {
    return bench.cluster.replica.receive({ ...question, from, enclave, sentMs: nowMs(), clusterMs: nowMs() });
  }

  const give = (...entries: readonly Entry[]) => ask({ op: 'give', entries });

  it('includes its node id and instance in the answer', () => {
    expect(ask({ op: 'read', key: 'k' })).toEqual({
      kind: 'ok',
      answer: {
        op: 'read',
        from: SELF.id,
        instance: SELF.instance,
        sentMs: nowMs(),
        clusterMs: nowMs(),
        replicas: 2,
        purges: NO_PURGES,
        witness: { instance: SELF.instance, list: undefined },
        isCatchingUp: true,
        mayLack: true,
      },
    });
  });

  it('names the version that has replaced its copy, and still returns the copy for quorum reads', () => {
    const old = entry(nowMs() - 1);
    const newer = entry(nowMs());
    bench.store.put(old);
    bench.cluster.repair.missedWrites.outdate(newer);
    const read = () => ask({ op: 'read', key: 'k' });
    expect(read()).toMatchObject({ answer: { entry: { version: old.version }, newer: newer.version } });
    bench.store.put(newer);
    expect(read()).not.toHaveProperty('answer.newer');
  });

  it("returns only the version if the requester's copy is up to date", () => {
    const held = entry(nowMs());
    bench.store.put(held);
    const { version } = held;
    expect(ask({ op: 'read', key: 'k' })).toMatchObject({ answer: { entry: { key: 'k' } } });
    const older = { ...version, ms: version.ms - 1 };
    expect(ask({ op: 'read', key: 'k', held: older })).toMatchObject({ answer: { entry: { key: 'k' } } });
    for (const known of [version, { ...version, ms: version.ms + 1 }]) {
      const receipt = ask({ op: 'read', key: 'k', held: known });
      expect(receipt).toMatchObject({ kind: 'ok', answer: { version } });
      expect(receipt).not.toHaveProperty('answer.entry');
    }
  });

  it('reports a recently expired version, so that an older value is not mistaken for the newest', async () => {
    const short = entry(nowMs(), { ttlSeconds: 1 });
    bench.store.put(short);
    bench.store.start();
    await bench.clock.run(1000);
    expect(ask({ op: 'read', key: 'k' })).toMatchObject({
      answer: { version: short.version, expiredMs: short.expiresAtMs },
    });
    expect(ask({ op: 'read', key: 'k' })).not.toHaveProperty('answer.entry');
    await bench.clock.run(61_000);
    expect(ask({ op: 'read', key: 'k' })).not.toHaveProperty('answer.version');
    bench.store.stop();
  });

  it('stores only the newer entries of a "give" request, and counts those that need no resend', () => {
    bench.store.put(entry(nowMs(), { key: 'newer', text: 'mine' }));
    const older = entry(nowMs() - 1000, { key: 'newer', text: 'older' });
    const expired = entry(nowMs() - 600_000, { key: 'expired' });
    const fresh = entry(nowMs(), { key: 'fresh' });
    const huge = entry(nowMs(), { key: 'huge', bytes: new Uint8Array(20_000) });
    expect(give(older, expired, fresh, huge, fresh)).toMatchObject({ answer: { op: 'give', taken: 4 } });
    expect(bench.store.keys({}).keys).toEqual(['fresh', 'newer']);
    expect(Buffer.from(bench.store.get('newer')?.bytes ?? []).toString()).toBe('mine');
    expect(bench.metrics.value('repram_replica_entries_adopted_total')).toBe(1);
  });

  it('ignores an offered entry if it already has that version', () => {
    const first = entry(nowMs(), { text: 'first' });
    expect(give(first)).toMatchObject({ answer: { taken: 1 } });
    expect(give({ ...entry(nowMs(), { text: 'other' }), version: first.version })).toMatchObject({
      answer: { taken: 1 },
    });
    expect(Buffer.from(bench.store.get('k')?.bytes ?? []).toString()).toBe('first');
  });

  it('answers an offered entry with the newer, expired version that replaced it', async () => {
    const short = entry(nowMs(), { ttlSeconds: 1 });
    bench.store.put(short);
    await bench.clock.run(1000);
    expect(give(entry(nowMs() - 5000))).toMatchObject({
      answer: { taken: 1, expired: [{ key: 'k', version: short.version }] },
    });
    expect(bench.store.get('k')).toBeUndefined();
  });

  it('drops values older than a reported expired version, but keeps that version itself', () => {
    const older = entry(nowMs() - 5000, { key: 'older' });
    const held = entry(nowMs() - 2000, { key: 'held' });
    for (const each of [older, held]) bench.store.put(each);
    const expired = ['older', 'held'].map((key) => ({ key, version: held.version, expiresAtMs: nowMs() - 1000 }));
    expect(ask({ op: 'give', entries: [], expired })).toMatchObject({ answer: { taken: 0 } });
    expect(bench.store.keys({}).keys).toEqual(['held']);
    expect(give(older)).toMatchObject({ answer: { stored: 0 } });
  });

  it('keeps the original expiry time of an offered entry', async () => {
    const early = entry(nowMs() - 100_000, { ttlSeconds: 200 });
    await bench.clock.run(50_000);
    give(early);
    expect(bench.store.get('k')?.expiresAtMs).toBe(early.expiresAtMs);
    await bench.clock.run(50_000);
    expect(bench.store.get('k')).toBeUndefined();
  });

  it.each([
    ['another enclave', 'a', 'other', 'foreign'],
    ['a member of another enclave', 'foreign', 'default', 'foreign'],
    ['an unknown node', 'stranger', 'default', 'stranger'],
    ['this node', SELF.id, 'default', 'stranger'],
  ])('rejects a request from %s and changes nothing', (_who, from, enclave, kind) => {
    expect(ask({ op: 'give', entries: [entry(nowMs())] }, from, enclave)).toEqual({ kind });
    expect(bench.store.get('k')).toBeUndefined();
    expect(bench.metrics.value('repram_replica_questions_refused_total')).toBe(1);
  });

  it('rejects a request from a member that has left', () => {
    bench.cluster.members.leave('a');
    expect(ask({ op: 'read', key: 'k' })).toEqual({ kind: 'stranger' });
  });
});

describe('RepairAnswers', () => {
  const ALL = Array.from({ length: LEAVES }, (_, leaf) => leaf);

  let replica: Replica;

  beforeEach(() => {
    replica = new Replica(new VirtualClock());
  });

  /** Returns the keys on each page of an answer. */
  function pages(op: 'list' | 'pull', leaves: readonly number[] = ALL): readonly (readonly string[])[] {
    const found: string[][] = [];
    let cursor: string | undefined;
    do {
      const question = { op, leaves, ...(cursor !== undefined && { cursor }) } as const;
      const reply = replica.answer(question);
      if (reply.op !== 'list' && reply.op !== 'pull') throw new Error('unexpected answer');
      found.push((reply.op === 'list' ? reply.items : reply.entries).map(({ key }) => key));
      cursor = reply.cursor;
    } while (cursor !== undefined && found.length < 1000);
    return found;
  }

  describe.each(['list', 'pull'] as const)('the answer to %s', (op) => {
    it('is split into pages that contain each key once', () => {
      const keys = Array.from({ length: 6000 }, (_, i) => `k/${i}`);
      for (const key of keys) replica.put(key, { text: 'x'.repeat(100) });
      const found = pages(op);
      expect(found.length).toBeGreaterThan(1);
      expect(found.flat().sort()).toEqual(keys.sort());
    });

    it('covers only the requested leaves', () => {
      for (let i = 0; i < 100; i++) replica.put(`k/${i}`);
      expect(pages(op, [leafOf('k/7')]).flat()).toContain('k/7');
      expect(pages(op, [leafOf('k/7')]).flat()).not.toContain('k/8');
      expect(pages(op, [])).toEqual([[]]);
    });

    it('resumes after the cursor even if that entry is gone, and restarts on an unknown cursor', () => {
      const keys: string[] = [];
      for (let i = 0; keys.length < 4; i++) if (leafOf(`k/${i}`) === leafOf('k/0')) keys.push(`k/${i}`);
      keys.sort();
      const [first = '', second = '', ...others] = keys;
      for (const key of keys) replica.put(key, { ttlSeconds: key === second ? 10 : 600 });
      replica.clock.advance(10_000);
      const behind = (cursor: string) => replica.answer({ op: 'list', leaves: [leafOf(first)], cursor });
      const itemsOf = (reply: ReturnType<typeof behind>) =>
        reply.op === 'list' ? reply.items.map(({ key }) => key) : [];
      expect(itemsOf(behind(second))).toEqual(others);
      expect(itemsOf(behind('of another leaf'))).toEqual([first, ...others]);
    });
  });

  describe('the answer to pull', () => {
    it('scans a limited number of entries per page, even if the requester has no room for any', () => {
      for (let i = 0; i < 9000; i++) replica.put(`k/${i}`);
      const cursors: string[] = [];
      let cursor: string | undefined;
      do {
        const reply = replica.answer({ op: 'pull', leaves: ALL, capacity: 0, ...(cursor !== undefined && { cursor }) });
        expect([reply.entries, reply.longer]).toEqual([[], true]);
        cursor = reply.cursor;
        if (cursor !== undefined) cursors.push(cursor);
      } while (cursor !== undefined && cursors.length < 100);
      expect(cursors).toHaveLength(2);
    });
  });

  describe('the answer to fetch', () => {
    it('omits missing keys and entries that do not fit in the batch', () => {
      replica.put('a', { text: 'x'.repeat(MAX_PAGE_BYTES) });
      replica.put('b');
      const keysOf = (keys: readonly string[]) => {
        const reply = replica.answer({ op: 'fetch', keys });
        return reply.op === 'fetch' ? reply.entries.map(({ key }) => key) : undefined;
      };
      expect(keysOf(['gone', 'a', 'b'])).toEqual(['a']);
      expect(keysOf(['b', 'a'])).toEqual(['b']);
      expect(keysOf(['gone'])).toEqual([]);
    });
  });
});

function pull(replica: Replica): readonly (readonly string[])[] {
  const pages: string[][] = [];
  let cursor: string | undefined;
  do {
    const reply = replica.answer({ op: 'pull', leaves: [0], ...(cursor !== undefined && { cursor }) });
    if (reply.op !== 'pull') throw new Error('unexpected answer');
    pages.push(reply.entries.map(({ key }) => key));
    cursor = reply.cursor;
  } while (cursor !== undefined && pages.length < 1000);
  return pages;
}

it('pages through 20,000 keys crafted to share a leaf without rescanning or resorting them', () => {
  const replica = new Replica(new VirtualClock());
  const keys = keysOfLeafZero(20_000);
  for (const key of keys) replica.put(key, { text: 'x'.repeat(50) });
  const visits = vi.spyOn(Slots.prototype, 'entryAt');
  const sorts = vi.spyOn(Array.prototype, 'sort');
  const pages = pull(replica);
  const sorted = sorts.mock.contexts.map((array) => (array as readonly unknown[]).length);
  const visited = visits.mock.calls.length;
  vi.restoreAllMocks();
  expect(pages.length).toBeGreaterThan(20);
  expect(pages.flat()).toEqual([...keys].sort());
  expect(visited).toBeLessThanOrEqual(keys.length + pages.length);
  expect(Math.max(0, ...sorted)).toBeLessThanOrEqual(MAX_UNORDERED);
});

it('a leaf stays sorted as it grows and shrinks through overwrites and expiry', () => {
  const replica = new Replica(new VirtualClock());
  const inOrder = (): readonly string[] => [...replica.store.inventory.after(0, '')].map(({ key }) => key);
  const keys = keysOfLeafZero(2 * MAX_UNORDERED);
  const short = keys.slice(MAX_UNORDERED / 4);
  const long = keys.slice(0, MAX_UNORDERED / 4);
  for (const key of keys) {
    replica.put(key, { text: 'first', ttlSeconds: 60 });
    if (long.includes(key)) replica.put(key, { text: 'second', agoMs: 4000 });
  }
  expect(inOrder()).toEqual([...keys].sort());
  replica.clock.advance(60_000);
  expect(inOrder()).toEqual([...long].sort());
  replica.store.inventory.root();
  expect(inOrder()).toEqual([...long].sort());
  for (const key of short) replica.put(key, { agoMs: 0 });
  expect(inOrder()).toEqual([...keys].sort());
  const cursor = [...keys].sort()[100] ?? '';
  expect([...replica.store.inventory.after(0, cursor)].map(({ key }) => key)).toEqual([...keys].sort().slice(101));
});
