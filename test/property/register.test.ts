import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { checkRegisters, type RegisterFault } from '../support/history/register/checker.js';
import { REGISTER_DEFECTS, type RegisterCommand, RegisterModel } from '../support/history/register/model.js';
import { forAll } from '../support/property.js';

const around = { beforeMs: fc.constantFrom(0, 1, 30, 400), afterMs: fc.constantFrom(0, 1, 30, 400) };
const change = fc.record({
  kind: fc.constantFrom('write', 'write', 'write', 'delete'),
  ...around,
  over: fc.constantFrom('nothing', 'nothing', 'present', 'present', 'former', 'anything', 'whatever'),
  lifetimeMs: fc.constantFrom(500, 1000, 3000),
  answer: fc.constantFrom('told', 'told', 'told', 'told', 'lost', 'late', 'refused'),
});
const command = fc.oneof(
  { weight: 6, arbitrary: change },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('read'), ...around }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('land'), which: fc.nat({ max: 9 }) }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('pass'), ms: fc.constantFrom(1, 20, 300, 900) }) },
);
const commands = fc.array(command, { minLength: 5, maxLength: 60, size: 'max' }) as fc.Arbitrary<RegisterCommand[]>;

/** Ignores searches that gave up, because they prove nothing. */
function faultsOf(model: RegisterModel, steps: readonly RegisterCommand[]): readonly RegisterFault[] {
  for (const step of steps) model.run(step);
  return checkRegisters(model.operations, { lateMs: 0, mostWays: 2000 }).filter(({ kind }) => kind !== 'given up');
}

forAll([commands], { numRuns: 500 })(
  'a correct register shows no violation, whichever answers the clients receive',
  (steps) => {
    expect(faultsOf(new RegisterModel(), steps)).toEqual([]);
  },
);

describe('the checker detects a defective register:', () => {
  const samples = fc.sample(commands, { numRuns: 500, seed: 1 });

  test.each(REGISTER_DEFECTS)('%s', (defect) => {
    let found = 0;
    for (const steps of samples) if (found < 3 && faultsOf(new RegisterModel(defect), steps).length > 0) found++;
    expect(found).toBe(3);
  });
});
