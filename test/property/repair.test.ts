import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { compareVersions, DELETED, isDeletion, type Version } from '../../src/basics/version.js';
import { SETTLING_MS } from '../../src/replication/repair/anti-entropy-session.js';
import { forAll } from '../support/property.js';
import { Replica } from '../support/replica.js';
import { VirtualClock } from '../support/virtual-clock.js';

const write = fc.record({
  key: fc.oneof(fc.constantFrom('a', 'b', 'c', 'd'), fc.string({ unit: 'binary', minLength: 1, maxLength: 12 })),
  side: fc.constantFrom('here', 'there', 'both'),
  age: fc.integer({ min: 0, max: 10_000 }),
  logical: fc.integer({ min: 0, max: 3 }),
  origin: fc.constantFrom('n1', 'n2', DELETED),
  length: fc.oneof(
    { weight: 40, arbitrary: fc.integer({ min: 0, max: 300 }) },
    { weight: 1, arbitrary: fc.constant(150_000) },
  ),
});

type GeneratedWrite = typeof write extends fc.Arbitrary<infer Value> ? Value : never;

/** Applies each write to the replicas it names, and returns the newest version of each key. */
function spread(writes: readonly GeneratedWrite[], here: Replica, there: Replica): ReadonlyMap<string, Version> {
  const newest = new Map<string, Version>();
  for (const { key, side, age, logical, origin, length } of writes) {
    const version = { ms: here.clock.nowMs() - age, logical, origin };
    const held = newest.get(key);
    if (held === undefined || compareVersions(version, held) > 0) newest.set(key, version);
    const text = `${origin}${'x'.repeat(length)}`;
    if (side !== 'there') here.put(key, { version, text });
    if (side !== 'here') there.put(key, { version, text });
  }
  return newest;
}

describe('an anti-entropy session', () => {
  forAll([fc.array(write, { maxLength: 60 })], { numRuns: 60 })(
    'leaves both replicas with the newest version of every key',
    async (writes) => {
      const clock = new VirtualClock();
      const here = new Replica(clock);
      const there = new Replica(clock);
      const newest = spread(writes, here, there);
      clock.advance(SETTLING_MS + 1);
      const wereEqual = here.store.inventory.root().join() === there.store.inventory.root().join();
      expect(await here.compareWith(there).run()).toBe(wereEqual ? 'equal' : 'repaired');
      for (const { store } of [here, there]) {
        const keys = [...newest].filter(([, version]) => !isDeletion(version)).map(([key]) => key);
        expect(new Set(store.keys({}).keys)).toEqual(new Set(keys));
        for (const [key, version] of newest) expect(store.entry(key)?.version).toEqual(version);
      }
      expect(here.store.inventory.root()).toEqual(there.store.inventory.root());
    },
  );
});
