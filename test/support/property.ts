import type fc from 'fast-check';
import { TestRunner, vi } from 'vitest';
import { PROPERTY_EFFORT } from './effort.js';

// While it loads, the package wraps every ordering of the modifiers that it finds, such as `test.skip.only`. That takes
// seconds and 250 MB. We need only `test.prop`, so we let it find only `each`.
const collector = vi.spyOn(TestRunner, 'createTaskCollector').mockReturnValue({ each() {} } as never);
const { test } = await import('@fast-check/vitest');
collector.mockRestore();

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
