import { expect, test } from 'vitest';
import { fateOf } from './mutations/fate.js';
import { MUTATIONS } from './mutations/mutations.js';
import type { Mutation } from './mutations/patch.js';
import { INVARIANTS } from './oracle/invariant.js';

/** Covered by `root-lists.test.ts` instead, because no scenario triggers it often enough. */
const ELSEWHERE: ReadonlySet<string> = new Set([INVARIANTS.noRollback]);

test('every invariant has a mutation that it catches', () => {
  const caught = new Set(MUTATIONS.map(({ caughtBy }) => caughtBy));
  expect(Object.values(INVARIANTS).filter((name) => !caught.has(name) && !ELSEWHERE.has(name))).toEqual([]);
});

test.each(MUTATIONS)('$name can be applied and reverted', ({ plant }) => {
  const remedy = plant();
  expect(remedy).not.toThrow();
});

test('a missed bug is reported', async () => {
  const harmless: Mutation = {
    ...{ name: 'harmless', caughtBy: INVARIANTS.expiry, scenario: 'early-write' },
    plant: () => () => undefined,
  };
  expect(await fateOf(harmless, 2)).toMatchObject({ verdict: 'SURVIVED' });
});
