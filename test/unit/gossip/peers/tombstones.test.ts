import { beforeEach, describe, expect, it } from 'vitest';
import { MAX_TIMESTAMP_MS } from '../../../../src/basics/limits.js';
import {
  MAX_CLOCK_SKEW_MS,
  MAX_TOMBSTONES,
  REMOVAL_MEMORY_MS,
  Tombstones,
} from '../../../../src/gossip/peers/tombstones.js';
import type { Tombstone } from '../../../../src/wire/message.js';
import { infoOf } from '../../../support/cluster-bench.js';
import { ReadableMetrics } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let clock: VirtualClock;
let metrics: ReadableMetrics;
let tombstones: Tombstones;

beforeEach(() => {
  clock = new VirtualClock();
  metrics = new ReadableMetrics();
  tombstones = new Tombstones({ clock, metrics });
});

/** A tombstone that bars `n` for one hour. */
function tombstoneOf(parts: Partial<Tombstone> = {}): Tombstone {
  const nowMs = clock.nowMs();
  return {
    id: 'n',
    incarnation: 5,
    removedAtMs: nowMs,
    expiresAtMs: nowMs + 3_600_000,
    leftMs: 3_600_000,
    by: 'a',
    ...parts,
  };
}

const barred = (incarnation?: number) => tombstones.bars(infoOf('n', incarnation === undefined ? {} : { incarnation }));

describe('Tombstones', () => {
  it("bars the named process in any incarnation, and other processes up to the tombstone's incarnation", () => {
    tombstones.set(tombstoneOf({ instance: 'removed' }));
    const barredAs = (instance: string) => (incarnation: number) =>
      tombstones.bars(infoOf('n', { extension: { incarnation, instance } }));
    expect([4, 5, 6, Number.MAX_SAFE_INTEGER].map(barredAs('removed'))).toEqual([true, true, true, true]);
    expect([4, 5, 6].map(barredAs('next'))).toEqual([true, true, false]);
    expect(barred()).toBe(true);
  });

  it('caps an impossibly high incarnation so that later processes can join', () => {
    tombstones.set(tombstoneOf({ instance: 'removed', incarnation: Number.MAX_SAFE_INTEGER }));
    expect([barred(MAX_TIMESTAMP_MS), barred(MAX_TIMESTAMP_MS + 1)]).toEqual([true, false]);
  });

  it('bars an upstream node with incarnation 0, without barring repram-node processes', () => {
    tombstones.set(tombstoneOf({ incarnation: 0 }));
    expect([barred(), barred(0), barred(1)]).toEqual([true, true, false]);
  });

  it('accepts a tombstone if the one with a later incarnation has expired', () => {
    tombstones.set(tombstoneOf({ incarnation: 9 }));
    clock.advance(3_600_000);
    expect(tombstones.set(tombstoneOf({ incarnation: 5 }))).toBe('new');
    expect([barred(5), barred(9)]).toEqual([true, false]);
  });

  it('keeps the original expiry when a tombstone is gossiped on or back', () => {
    const tombstone = tombstoneOf();
    tombstones.set(tombstone);
    clock.advance(1_800_000);
    const other = new Tombstones({ clock, metrics: new ReadableMetrics() });
    expect(other.set(tombstones.get('n'))).toBe('new');
    expect(other.get('n')).toEqual({ ...tombstone, leftMs: 1_800_000 });
    clock.advance(1_800_000);
    tombstones.expire();
    expect(tombstones.set({ ...tombstone, leftMs: 0 })).toBe('expired');
    expect(other.bars(infoOf('n'))).toBe(false);
  });

  it('caps the time that is left', () => {
    const tombstone = tombstoneOf({ leftMs: MAX_TIMESTAMP_MS });
    tombstones.set(tombstone);
    expect(tombstones.get('n')).toEqual({ ...tombstone, leftMs: REMOVAL_MEMORY_MS + MAX_CLOCK_SKEW_MS });
  });

  it.each([1, MAX_TIMESTAMP_MS])(
    'goes by the time that is left, even if the author dated the expiry %i',
    (expiresAtMs) => {
      const tombstone = tombstoneOf({ expiresAtMs, leftMs: 1000 });
      tombstones.set(tombstone);
      clock.advance(999);
      expect([tombstones.set(tombstone), tombstones.get('n')?.leftMs]).toEqual(['known', 1]);
      clock.advance(1);
      expect([barred(5), tombstones.set({ ...tombstone, leftMs: 0 })]).toEqual([false, 'expired']);
    },
  );

  it('when full, breaks ties in expiry the same way regardless of arrival order', () => {
    const other = new Tombstones({ clock, metrics: new ReadableMetrics() });
    const all = Array.from({ length: MAX_TOMBSTONES + 1 }, (_, n) => tombstoneOf({ id: `n${n}` }));
    for (const tombstone of all) tombstones.set(tombstone);
    for (const tombstone of all.toReversed()) other.set(tombstone);
    expect(tombstones.get('n0')).toBeUndefined();
    expect(other.get('n0')).toBeUndefined();
    expect(other.all()).toHaveLength(MAX_TOMBSTONES);
  });

  it('when full, drops the tombstone that expires first and counts it', () => {
    const nth = (n: number) => tombstoneOf({ id: `n${n}`, expiresAtMs: clock.nowMs() + 1000 + n });
    for (let n = 1; n <= MAX_TOMBSTONES; n++) expect(tombstones.set(nth(n))).toBe('new');
    expect(tombstones.set(nth(0))).toBe('refused');
    expect(tombstones.get('n0')).toBeUndefined();
    expect(tombstones.set(nth(MAX_TOMBSTONES + 1))).toBe('new');
    expect(tombstones.get('n1')).toBeUndefined();
    expect(tombstones.set({ ...nth(2), incarnation: 6 })).toBe('new');
    expect(tombstones.all()).toHaveLength(MAX_TOMBSTONES);
    expect(metrics.value('repram_tombstones_forgotten_early_total')).toBe(2);
  });
});

describe('lifting a removal', () => {
  const removal = (parts: Partial<Tombstone> = {}): Tombstone => tombstoneOf({ instance: 'n5', ...parts });

  it('admits the node again, and is reported as new only once', () => {
    tombstones.set(removal());
    expect([barred(5), tombstones.lift(removal()), tombstones.lift(removal())]).toEqual([true, true, false]);
    expect([barred(5), tombstones.all()]).toEqual([false, []]);
  });

  it('wins over the removal if that arrives later', () => {
    tombstones.lift(removal());
    expect([tombstones.set(removal()), barred(5)]).toEqual(['known', false]);
  });

  it('covers the same removal with a raised incarnation, and earlier removals of the process', () => {
    tombstones.lift(removal());
    const earlier = removal({ incarnation: 4, removedAtMs: clock.nowMs() - 1 });
    expect([removal({ incarnation: 9 }), earlier].map((other) => tombstones.set(other))).toEqual(['known', 'known']);
  });

  it.each([
    ['a later removal of the same process', { incarnation: 6, removedAtMs: 1 }],
    ['the removal of another process', { instance: 'other' }],
  ])('leaves %s in force', (_, parts) => {
    tombstones.set(removal(parts));
    tombstones.lift(removal());
    expect(tombstones.all()).toMatchObject([removal(parts)]);
  });

  it('covers only the same removal of an upstream node', () => {
    tombstones.lift(tombstoneOf());
    expect([tombstones.set(tombstoneOf()), tombstones.set(tombstoneOf({ removedAtMs: 1 }))]).toEqual(['known', 'new']);
  });

  it('lets an operator remove the node again, even from a node whose clock is behind', () => {
    tombstones.lift(removal());
    const again = tombstones.aboveLifted(removal({ incarnation: 3, removedAtMs: clock.nowMs() - 1000 }));
    expect([again.incarnation, tombstones.set(again), barred(5)]).toEqual([6, 'new', true]);
    expect(tombstones.aboveLifted(again)).toBe(again);
  });

  it('is forgotten when the removal would have expired', () => {
    const tombstone = removal();
    tombstones.lift(tombstone);
    clock.advance(3_600_000);
    tombstones.expire();
    expect([tombstones.isLifted(tombstone), tombstones.lift({ ...tombstone, leftMs: 0 })]).toEqual([false, false]);
  });

  it('is rejected when the table of lifted removals is full', () => {
    for (let n = 0; n < MAX_TOMBSTONES; n++) tombstones.lift(removal({ id: `n${n}` }));
    expect(tombstones.lift(removal())).toBe(false);
  });
});
