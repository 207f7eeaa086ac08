import { beforeEach, describe, expect, it, vi } from 'vitest';
import { costOf, MAX_PAGE_BYTES } from '../../../../src/replication/pages.js';
import {
  type AskReplica,
  MAX_PULLED_BYTES,
  MAX_SESSION_MS,
} from '../../../../src/replication/repair/anti-entropy-session.js';
import { footprint } from '../../../../src/store/storage-use.js';
import type { QuestionOf, ReplicaOp, ReplicaReply } from '../../../../src/wire/requests.js';
import { keysOfLeafZero } from '../../../support/crafted-keys.js';
import { type CompareOptions, Replica } from '../../../support/replica.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let clock: VirtualClock;
let here: Replica;
let there: Replica;

beforeEach(() => {
  clock = new VirtualClock();
  here = new Replica(clock);
  there = new Replica(clock);
});

const opsAsked = (): string[] => [...new Set(there.asked.map(({ op }) => op))];
const areEqual = (): boolean => Buffer.compare(here.store.inventory.root(), there.store.inventory.root()) === 0;

/** Runs a session on the virtual clock, and returns its outcome and duration. */
async function run(parts: CompareOptions = {}): Promise<{ outcome: string; moved: number; tookMs: number }> {
  const session = here.compareWith(there, parts);
  const startMs = clock.monotonicMs();
  let ended: { outcome: string; tookMs: number } | undefined;
  void session.run().then((outcome) => {
    ended = { outcome, tookMs: clock.monotonicMs() - startMs };
  });
  for (let i = 0; ended === undefined && i < 10_000; i++) await clock.run(50);
  if (ended === undefined) throw new Error('the session did not finish');
  return { ...ended, moved: session.moved };
}

/** Passes requests to the other replica, but drops a request if `fails` returns true. */
function failing(fails: (op: ReplicaOp, count: number) => boolean): { readonly ask: AskReplica } {
  let count = 0;
  return {
    ask: <Op extends ReplicaOp>(question: QuestionOf<Op>): Promise<ReplicaReply<Op> | undefined> =>
      Promise.resolve(fails(question.op, count++) ? undefined : there.answer(question)),
  };
}

/** Passes requests to the other replica, but returns the false answer `lie` for requests of type `op`. */
function lying(op: ReplicaOp, lie: object): { readonly ask: AskReplica } {
  return {
    ask: <Op extends ReplicaOp>(question: QuestionOf<Op>): Promise<ReplicaReply<Op> | undefined> =>
      Promise.resolve(question.op === op ? ({ op, ...lie } as unknown as ReplicaReply<Op>) : there.answer(question)),
  };
}

describe('an anti-entropy session', () => {
  it('needs only one request if the replicas are equal', async () => {
    here.put('a');
    there.put('a');
    expect(await run()).toMatchObject({ outcome: 'equal', moved: 0 });
    expect(there.asked.map(({ op }) => op)).toEqual(['digest']);
  });

  it.each([false, true])('pulls each value of a large store once (in bulk: %s)', async (isBulk) => {
    for (let i = 0; i < 12_000; i++) there.put(`k/${i}`);
    expect(await run({ isBulk })).toMatchObject({ outcome: 'repaired', moved: 12_000 });
    expect([areEqual(), opsAsked()]).toEqual([true, ['digest', 'leaves', 'pull']]);
  });

  it("preserves an entry's metadata", async () => {
    there.put('k', { ttlSeconds: 700, version: { ms: clock.nowMs() - 5000, logical: 3, origin: 'other' } });
    await run();
    const { key, ttlSeconds, expiresAtMs, createdMs, version } = there.store.get('k') ?? {};
    expect(here.store.get('k')).toMatchObject({ key, ttlSeconds, expiresAtMs, createdMs, version });
  });

  it('reads only a portion of a large store before it sends to an empty peer', async () => {
    for (let i = 0; i < 40_000; i++) here.put(`k/${i}`);
    const reads = vi.spyOn(here.store.inventory, 'entries');
    await run(failing((op) => op === 'give'));
    const { length } = reads.mock.results.flatMap(({ value }) => value);
    expect(length).toBeGreaterThan(0);
    expect(length).toBeLessThanOrEqual(4096);
  });

  it('fills an empty node by pulling whole ranges, without listing keys', async () => {
    for (let i = 0; i < 500; i++) there.put(`k/${i}`);
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 500 });
    expect(opsAsked()).toEqual(['digest', 'leaves', 'pull']);
    expect(areEqual()).toBe(true);
  });

  it('fills an empty peer without listing keys', async () => {
    for (let i = 0; i < 500; i++) here.put(`k/${i}`);
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 500 });
    expect(opsAsked()).toEqual(['digest', 'leaves', 'give']);
    expect(areEqual()).toBe(true);
  });

  it('skips recent writes, which may still be in flight', async () => {
    here.put('mine', { agoMs: 500 });
    there.put('other', { agoMs: 5000 });
    here.put('other', { agoMs: 500, text: 'newer' });
    expect(await run()).toMatchObject({ outcome: 'equal', moved: 0 });
    clock.advance(600);
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 2 });
  });

  it('transfers a version from a clock that is ahead without waiting', async () => {
    here.put('mine', { agoMs: -30_000 });
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 1 });
  });

  it('does not restore values that were replaced by a newer, expired value, and notifies the peer', async () => {
    there.put('listed');
    here.put('held');
    there.put('held', { agoMs: 3000 });
    there.put('pulled');
    for (const key of ['listed', 'pulled']) here.put(key, { agoMs: 3000, ttlSeconds: 1 });
    expect(await run()).toMatchObject({ outcome: 'repaired' });
    const told = there.asked.flatMap((question) => (question.op === 'give' ? (question.expired ?? []) : []));
    expect(told.map(({ key }) => key).sort()).toEqual(['listed', 'pulled']);
    expect([here.text('listed'), here.text('pulled')]).toEqual([undefined, undefined]);
  });

  it('does not resend what a failed session already transferred', async () => {
    for (let i = 0; i < 2000; i++) (i % 2 === 0 ? here : there).put(`k/${i}`, { text: 'x'.repeat(500) });
    let moved = 0;
    let sessions = 0;
    for (let outcome = 'failed'; outcome === 'failed'; sessions++) {
      const session = await run(failing((_op, count) => count === 15));
      outcome = session.outcome;
      moved += session.moved;
    }
    expect(sessions).toBeGreaterThan(2);
    expect(moved).toBe(2000);
    expect(areEqual()).toBe(true);
  });

  it.each(['digest', 'leaves', 'list', 'fetch', 'give', 'pull'])('fails if %s is not answered', async (op) => {
    here.put('only here');
    there.put('only there');
    here.put('both');
    there.put('both', { agoMs: 3000 });
    expect(await run(failing((asked) => asked === op))).toMatchObject({ outcome: 'failed' });
  });
});

describe("a session's transfers", () => {
  it('use limited batches, and send an oversized value on its own', async () => {
    for (let i = 0; i < 60; i++) (i % 2 === 0 ? here : there).put(`k/${i}`, { text: 'x'.repeat(20_000) });
    there.put('large', { text: 'x'.repeat(2 * MAX_PAGE_BYTES) });
    here.put('large too', { text: 'x'.repeat(2 * MAX_PAGE_BYTES) });
    const sizes: number[] = [];
    const ask = async <Op extends ReplicaOp>(question: QuestionOf<Op>): Promise<ReplicaReply<Op>> => {
      const reply = there.answer(question);
      for (const side of [question, reply] as const) {
        if ('entries' in side) sizes.push(side.entries.length === 1 ? 0 : costOf(side.entries));
      }
      return reply;
    };
    await run({ ask });
    expect(areEqual()).toBe(true);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(MAX_PAGE_BYTES);
    expect(Math.max(...sizes)).toBeGreaterThan(MAX_PAGE_BYTES / 2);
  });

  it.each(['inbound', 'outbound'] as const)('stay within the %s bandwidth limit', async (direction) => {
    here = new Replica(clock, { repairBandwidth: 2 ** 20 });
    for (let i = 0; i < 3000; i++) (direction === 'inbound' ? there : here).put(`k/${i}`, { text: 'x'.repeat(1000) });
    const { tookMs } = await run();
    expect(tookMs).toBeGreaterThan(2800);
    expect(tookMs).toBeLessThan(3600);
  });

  it('wait when the peer has used up its bandwidth', async () => {
    there = new Replica(clock, { repairBandwidth: 2 ** 20 });
    for (let i = 0; i < 3000; i++) there.put(`k/${i}`, { text: 'x'.repeat(1000) });
    const { outcome, tookMs } = await run();
    expect(outcome).toBe('repaired');
    expect(tookMs).toBeGreaterThan(2500);
    expect(there.asked.length).toBeLessThan(200);
  });

  it('stop if the store is full, and the replicas are not reported as equal', async () => {
    here = new Replica(clock, { maxBytes: footprint(1, 5) });
    there.put('k');
    there.put('l');
    await run();
    expect(await run()).toMatchObject({ outcome: 'differs', moved: 0 });
  });

  it.each(['here', 'there'] as const)(
    'never include a value that does not fit in the store (full replica: %s)',
    async (side) => {
      const full = new Replica(clock, { maxBytes: 100_000 });
      const other = new Replica(clock);
      here = side === 'here' ? full : other;
      there = side === 'here' ? other : full;
      for (let i = 0; i < 200; i++) other.put(`k/${i}`, { text: 'x'.repeat(i % 2 === 0 ? 100_000 : 10) });
      full.put('both', { text: 'x'.repeat(40_000), agoMs: 9000 });
      other.put('both', { text: 'y'.repeat(40_000) });
      await run();
      let moved = 0;
      const ask: AskReplica = async (question) => {
        const reply = there.answer(question);
        for (const part of [question, reply] as const) if ('entries' in part) moved += part.entries.length;
        return reply;
      };
      expect(await run({ ask })).toMatchObject({ outcome: 'differs', moved: 0 });
      expect(moved).toBe(0);
      expect(full.text('both')).toMatch(/^y/);
      for (let i = 1; i < 200; i += 2) expect(full.text(`k/${i}`)).toBe('x'.repeat(10));
    },
  );

  it('cover a whole leaf, however many keys it has', async () => {
    const keys = [...keysOfLeafZero(20_000)].sort();
    const second = keys.pop() ?? '';
    const first = keys.pop() ?? '';
    for (const key of keys) for (const replica of [here, there]) replica.put(key, { text: '' });
    here.put(first);
    there.put(second);
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 2 });
    expect(areEqual()).toBe(true);
    const pages = there.asked.filter(({ op }) => op === 'list').length;
    expect(pages).toBeGreaterThan(4);
  });

  it('fetch large values by key instead of pulling them', async () => {
    there.put('long', { text: 'x'.repeat(MAX_PULLED_BYTES + 1) });
    there.put('short');
    expect(await run()).toMatchObject({ outcome: 'repaired', moved: 2 });
    const fetched = there.asked.flatMap((question) => (question.op === 'fetch' ? question.keys : []));
    expect(fetched).toEqual(['long']);
  });

  it('skip entries that the peer would not keep', async () => {
    const maxTtl = 60;
    here.put('long', { ttlSeconds: 600, agoMs: 61_000 });
    here.put('long too', { ttlSeconds: 600, agoMs: 59_000 });
    const ask: AskReplica = async (question) => {
      const reply = there.answer(question);
      return question.op === 'leaves' ? { ...reply, maxTtl } : reply;
    };
    expect(await run({ ask })).toMatchObject({ outcome: 'repaired', moved: 1 });
    expect(there.text('long too')).toBe('value');
    expect(await run({ ask })).toMatchObject({ outcome: 'equal', moved: 0 });
  });

  it('stop immediately when this node stops', async () => {
    here = new Replica(clock, { repairBandwidth: 2 ** 20 });
    for (let i = 0; i < 3000; i++) there.put(`k/${i}`, { text: 'x'.repeat(1000) });
    const stopping = new AbortController();
    clock.setTimer(500, () => stopping.abort());
    const { outcome, tookMs } = await run({ signal: stopping.signal });
    expect([outcome, tookMs]).toEqual(['failed', 500]);
  });
});

describe('a session with a misbehaving peer', () => {
  it.each<[string, ReplicaOp, object]>([
    ['too few branches', 'digest', { branches: new Uint8Array(8) }],
    ['too few leaves', 'leaves', { leaves: new Uint8Array(8) }],
    ['a page with an invalid cursor', 'pull', { entries: [], cursor: 'elsewhere' }],
    ['a list with an invalid cursor', 'list', { items: [], cursor: 'elsewhere' }],
  ])('fails on %s', async (_what, op, lie) => {
    there.put('only there');
    here.put('both');
    there.put('both', { agoMs: 3000 });
    expect(await run(lying(op, lie))).toMatchObject({ outcome: 'failed' });
  });

  it('fails if the same page keeps coming', async () => {
    const key = 'only there';
    there.put(key);
    expect(await run(lying('pull', { entries: [there.store.get(key)], cursor: key }))).toMatchObject({
      outcome: 'failed',
      tookMs: 0,
    });
  });

  it('times out if the pages never end', async () => {
    const key = 'only there';
    there.put(key);
    let pages = 0;
    const ask = <Op extends ReplicaOp>(question: QuestionOf<Op>): Promise<ReplicaReply<Op>> => {
      if (question.op !== 'pull') return Promise.resolve(there.answer(question));
      const entries = pages++ === 0 ? [there.store.get(key)] : [];
      return Promise.resolve({ op: 'pull', entries, cursor: key } as unknown as ReplicaReply<Op>);
    };
    const { outcome, tookMs } = await run({ ask });
    expect([outcome, Math.round(tookMs / 1000)]).toEqual(['failed', MAX_SESSION_MS / 1000]);
  });

  it('stops after a limited number of pages if one key is listed repeatedly', async () => {
    here.put('both');
    there.put('both', { agoMs: 3000 });
    const version = { ms: clock.nowMs() - 5000, logical: 0, origin: 'other' };
    let pages = 0;
    const ask: AskReplica = async (question) => {
      if (question.op !== 'list') return there.answer(question);
      pages += 1;
      return { op: 'list', items: [{ key: 'both', version, bytes: 5 }], cursor: 'both' } as never;
    };
    await run({ ask });
    expect(pages).toBeLessThanOrEqual(65_536);
  });
});
