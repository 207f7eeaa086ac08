// This replaces @fast-check/vitest. Importing that package builds every ordering of Vitest's test modifiers, which
// takes seconds and leaves a large heap that slows every later garbage collection.
import { randomInt } from 'node:crypto';
import fc from 'fast-check';
import { test } from 'vitest';
import { PROPERTY_EFFORT } from './effort.js';

type Arbitraries<Values> = { [Index in keyof Values]: fc.Arbitrary<Values[Index]> };

/**
 * Defines a test that checks `numRuns` random cases, times `PROPERTY_EFFORT`. Hooks such as `beforeEach` run once for
 * the test, not for each case. To repeat a failure, pass the `seed` from the test's name.
 */
export function forAll<Values extends [unknown, ...unknown[]]>(
  arbitraries: Arbitraries<Values>,
  { numRuns = 100, seed = randomInt(2 ** 31) }: { readonly numRuns?: number; readonly seed?: number } = {},
): (name: string, check: (...values: Values) => unknown) => void {
  return (name, check) => {
    const property = fc.asyncProperty<Values>(...arbitraries, async (...values) => (await check(...values)) as boolean);
    test(`${name} (with seed=${seed})`, () => fc.assert(property, { numRuns: numRuns * PROPERTY_EFFORT, seed }));
  };
}
