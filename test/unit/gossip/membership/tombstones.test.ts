import { beforeEach, describe, expect, it } from 'vitest';
import {
  MAX_CLOCK_SKEW_MS,
  MAX_TOMBSTONES,
  REMOVAL_MEMORY_MS,
  Tombstones,
} from '../../../../src/gossip/membership/tombstones.js';
import { MAX_TIMESTAMP_MS } from '../../../../src/gossip/wire/limits.js';
import type { Tombstone } from '../../../../src/gossip/wire/message.js';
import { infoOf } from '../../../support/gossip-bench.js';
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

/** A removal of `n` that bars it for another hour. */
function tombstoneOf(parts: Partial<Tombstone> = {}): Tombstone {
  const nowMs = clock.nowMs();
  return { id: 'n', incarnation: 5, removedAtMs: nowMs, expiresAtMs: nowMs + 3_600_000, by: 'a', ...parts };
}

const barred = (incarnation?: number) => tombstones.bars(infoOf('n', incarnation === undefined ? {} : { incarnation }));

describe('Tombstones', () => {
  it('a process that is named is barred in whatever incarnation, others up to that of the tombstone', () => {
    tombstones.set(tombstoneOf({ instance: 'removed' }));
    const barredAs = (instance: string) => (incarnation: number) =>
      tombstones.bars({ ...infoOf('n'), extension: { incarnation, instance } });
    expect([4, 5, 6, Number.MAX_SAFE_INTEGER].map(barredAs('removed'))).toEqual([true, true, true, true]);
    expect([4, 5, 6].map(barredAs('next'))).toEqual([true, true, false]);
    expect(barred()).toBe(true);
  });

  it('a process whose incarnation is beyond any clock leaves room for its successors', () => {
    tombstones.set(tombstoneOf({ instance: 'removed', incarnation: Number.MAX_SAFE_INTEGER }));
    expect([barred(MAX_TIMESTAMP_MS), barred(MAX_TIMESTAMP_MS + 1)]).toEqual([true, false]);
  });

  it('one that a former version passed on loses to the one that names the process', () => {
    const named = tombstoneOf({ instance: 'removed' });
    expect([tombstones.set(tombstoneOf()), tombstones.set(named)]).toEqual(['new', 'new']);
    expect([tombstones.set(tombstoneOf()), tombstones.get('n')]).toEqual(['known', named]);
  });

  it('removal of an older node bars it under incarnation 0, and no node of ours', () => {
    tombstones.set(tombstoneOf({ incarnation: 0 }));
    expect([barred(), barred(0), barred(1)]).toEqual([true, true, false]);
  });

  it('expired tombstone of a later incarnation does not stand in the way', () => {
    tombstones.set(tombstoneOf({ incarnation: 9 }));
    clock.advance(3_600_000);
    expect(tombstones.set(tombstoneOf({ incarnation: 5 }))).toBe('new');
    expect([barred(5), barred(9)]).toEqual([true, false]);
  });

  it('a forgotten tombstone that is gossiped back expires when it would, and is not started anew', () => {
    const tombstone = tombstoneOf();
    tombstones.set(tombstone);
    clock.advance(1_800_000);
    const other = new Tombstones({ clock, metrics: new ReadableMetrics() });
    expect(other.set(tombstone)).toBe('new');
    expect(other.get('n')).toEqual(tombstone);
    clock.advance(1_800_000);
    tombstones.expire();
    expect(tombstones.set(tombstone)).toBe('expired');
    expect(other.bars(infoOf('n'))).toBe(false);
  });

  it('remover whose clock is ahead is believed within the skew', () => {
    const tombstone = tombstoneOf({ expiresAtMs: clock.nowMs() + REMOVAL_MEMORY_MS + MAX_CLOCK_SKEW_MS });
    tombstones.set(tombstone);
    expect(tombstones.get('n')).toEqual(tombstone);
  });

  it('of too many that expire together, all nodes forget the same, in whatever order they came', () => {
    const other = new Tombstones({ clock, metrics: new ReadableMetrics() });
    const all = Array.from({ length: MAX_TOMBSTONES + 1 }, (_, n) => tombstoneOf({ id: `n${n}` }));
    for (const tombstone of all) tombstones.set(tombstone);
    for (const tombstone of all.toReversed()) other.set(tombstone);
    expect(tombstones.get('n0')).toBeUndefined();
    expect(other.get('n0')).toBeUndefined();
    expect(other.all()).toHaveLength(MAX_TOMBSTONES);
  });

  it('of too many, the one that expires first is forgotten and counted', () => {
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

  it('admits the node again, and is news only once', () => {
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
    expect(tombstones.all()).toEqual([removal(parts)]);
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
    expect([tombstones.isLifted(tombstone), tombstones.lift(tombstone)]).toEqual([false, false]);
  });

  it('is refused when the table of lifted removals is full', () => {
    for (let n = 0; n < MAX_TOMBSTONES; n++) tombstones.lift(removal({ id: `n${n}` }));
    expect(tombstones.lift(removal())).toBe(false);
  });
});
