import { type fc, test } from '@fast-check/vitest';
import { PROPERTY_EFFORT } from './effort.js';

// The package prepares every ordering of Vitest's modifiers, such as `test.skip.only`. They take 250 MB, which would
// slow every garbage collection in this worker, and we use none of them.
for (const name of Object.keys(test)) if (name !== 'prop') Reflect.deleteProperty(test, name);

type Arbitraries<Values> = { [Index in keyof Values]: fc.Arbitrary<Values[Index]> };

/**
 * Defines a test that checks `numRuns` random cases, times `PROPERTY_EFFORT`. To repeat a failure, pass the `seed` from
 * the test's name.
 */
export function forAll<Values extends [unknown, ...unknown[]]>(
  arbitraries: Arbitraries<Values>,
  { numRuns = 100, ...others }: { readonly numRuns?: number; readonly seed?: number } = {},
) {
  return test.prop<Values>(arbitraries, { ...others, numRuns: numRuns * PROPERTY_EFFORT });
}
