import { expect, test } from 'vitest';
import { MUTATIONS } from './mutations/mutations.js';
import { fateOf } from './mutations/patch.js';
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

/** A few fast mutations. `npm run sim:mutants` runs them all. */
test.each(['expired-is-served', 'hearsay-revives-the-dead', 'every-hint-leads-to-a-probe'])(
  '%s is caught',
  async (name) => {
    const mutation = MUTATIONS.find((each) => each.name === name);
    expect(mutation && (await fateOf(mutation))).toMatchObject({ isCaught: true });
  },
);
