import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { MAX_CLOCK_SKEW_MS, REMOVAL_MEMORY_MS, Tombstones } from '../../src/gossip/peers/tombstones.js';
import type { Tombstone } from '../../src/wire/message.js';
import { infoOf } from '../support/cluster-bench.js';
import { ReadableMetrics } from '../support/ports.js';
import { forAll } from '../support/property.js';
import { VIRTUAL_START_MS, VirtualClock } from '../support/virtual-clock.js';

const IDS = ['a', 'b'] as const;
const LONGEST_MS = REMOVAL_MEMORY_MS + MAX_CLOCK_SKEW_MS;

const removals: fc.Arbitrary<Omit<Tombstone, 'leftMs'>> = fc.record(
  {
    id: fc.constantFrom(...IDS),
    incarnation: fc.nat(3),
    instance: fc.constantFrom('former', 'later'),
    removedAtMs: fc.constantFrom(0, VIRTUAL_START_MS),
    expiresAtMs: fc.oneof(
      fc.integer({ min: -2, max: 5 }).map((hours) => VIRTUAL_START_MS + hours * 3_600_000),
      fc.constantFrom(VIRTUAL_START_MS + LONGEST_MS, VIRTUAL_START_MS + LONGEST_MS + 1, Number.MAX_SAFE_INTEGER),
    ),
    by: fc.constantFrom('x', 'y'),
  },
  { requiredKeys: ['id', 'incarnation', 'removedAtMs', 'expiresAtMs', 'by'] },
);

/** Returns the copy that a peer with the right time sends at `nowMs`. */
function copyAt(nowMs: number, removal: Omit<Tombstone, 'leftMs'>): Tombstone {
  return { ...removal, leftMs: Math.max(0, removal.expiresAtMs - nowMs) };
}

const tombstones = removals.map((removal) => copyAt(VIRTUAL_START_MS, removal));

type TombstoneStep = Tombstone | { readonly waitMs: number } | 'expire';

const steps: fc.Arbitrary<readonly TombstoneStep[]> = fc.array(
  fc.oneof(
    { weight: 3, arbitrary: tombstones },
    fc.record({ waitMs: fc.constantFrom(1, 3_600_000, 90_000_000) }),
    fc.constant('expire' as const),
  ),
  { maxLength: 30 },
);

const open = (clock: VirtualClock = new VirtualClock()): Tombstones =>
  new Tombstones({ clock, metrics: new ReadableMetrics() });

/** Returns the highest incarnation of `id` that the tombstones block, or -1 if they block none. */
function bar(among: Tombstones, id: string): number {
  const barred = [0, 1, 2, 3, 4].filter((incarnation) => among.bars(infoOf(id, { incarnation })));
  expect(barred, 'all lower incarnations are barred too').toEqual([0, 1, 2, 3, 4].slice(0, barred.length));
  expect(among.bars(infoOf(id))).toBe(barred.length > 0);
  return barred.length - 1;
}

/** Wraps a `Tombstones` set and checks it against a plain list of every tombstone it has received. */
class CheckedTombstones {
  readonly clock: VirtualClock = new VirtualClock();
  readonly #set: Tombstones = open(this.clock);
  readonly #heard: Tombstone[] = [];

  do(step: TombstoneStep): void {
    const before = IDS.map((id) => bar(this.#set, id));
    if (step === 'expire') this.#set.expire();
    else if ('waitMs' in step) this.clock.advance(step.waitMs);
    else this.#hear(copyAt(this.clock.nowMs(), step));
    for (const [at, id] of IDS.entries()) {
      const after = bar(this.#set, id);
      expect(after, 'only an unexpired tombstone bars a node').toBeLessThanOrEqual(this.#highest(id));
      const hasWaited = step !== 'expire' && 'waitMs' in step;
      if (!hasWaited) expect(after, 'only the passage of time lifts a bar').toBeGreaterThanOrEqual(before[at] ?? -1);
    }
  }

  get isEmpty(): boolean {
    return this.#set.all().length === 0;
  }

  #hear(tombstone: Tombstone): void {
    const { id, incarnation, expiresAtMs } = tombstone;
    if (this.#set.set(tombstone) === 'new') expect(this.#set.get(id)).toMatchObject({ incarnation });
    this.#heard.push({ ...tombstone, expiresAtMs: Math.min(expiresAtMs, this.clock.nowMs() + LONGEST_MS) });
  }

  #highest(id: string): number {
    const lasting = this.#heard.filter((heard) => heard.id === id && heard.expiresAtMs > this.clock.nowMs());
    return Math.max(-1, ...lasting.map(({ incarnation }) => incarnation));
  }
}

describe('tombstones', () => {
  forAll([steps], { numRuns: 125 })('bar a node until they expire, and never for longer than a day', (sequence) => {
    const watched = new CheckedTombstones();
    for (const step of sequence) watched.do(step);
    watched.clock.advance(LONGEST_MS);
    expect(watched.isEmpty).toBe(true);
  });

  forAll([
    fc
      .array(tombstones, { maxLength: 12 })
      .chain((all) => fc.tuple(fc.constant(all), fc.shuffledSubarray(all, { minLength: all.length }))),
  ])('converge regardless of order and duplicates', ([all, other]) => {
    const one = open();
    const two = open();
    for (const tombstone of all) one.set(tombstone);
    for (const tombstone of [...other, ...all]) two.set(tombstone);
    expect(new Set(two.all())).toEqual(new Set(one.all()));
    for (const tombstone of one.all()) expect(two.set(tombstone)).toBe('known');
  });
});
