import fc from 'fast-check';
import { test } from 'vitest';
import { PROPERTY_EFFORT } from './effort.js';

type Arbitraries<Values> = { [Index in keyof Values]: fc.Arbitrary<Values[Index]> };

interface Options {
  readonly numRuns?: number;
  readonly seed?: number;
}

/**
 * Defines a test that checks `numRuns` random cases, times `PROPERTY_EFFORT`. To repeat a failure, pass the `seed` from
 * the test's name. Hooks such as `beforeEach` run once for the test, not for each case.
 *
 * The package `@fast-check/vitest` does the same, but takes seconds and 250 MB to load in every worker.
 */
export function forAll<Values extends [unknown, ...unknown[]]>(
  arbitraries: Arbitraries<Values>,
  { numRuns = 100, seed = Math.floor(Math.random() * 2 ** 31) }: Options = {},
) {
  return (name: string, check: (...values: Values) => unknown, timeoutMs?: number): void => {
    const property = fc.asyncProperty(fc.tuple<Values>(...arbitraries), async (values) => {
      return (await check(...values)) as boolean | undefined;
    });
    const run = () => fc.assert(property, { seed, numRuns: numRuns * PROPERTY_EFFORT });
    test(`${name} (with seed=${seed})`, run, timeoutMs);
  };
}
