import { expect, test } from 'vitest';
import { CATALOGUE } from './scenarios/catalogue.js';
import { runScenario } from './scenarios/scenario.js';

/** A sample for `npm test`. `npm run sim:ci` runs the full corpus of scenarios. */
const SAMPLE = ['mixed', 'tree-faults', 'claims-quiet'];

test.each(SAMPLE)('%s violates no invariant and is deterministic for a given seed', async (name) => {
  const scenario = CATALOGUE.get(name);
  if (scenario === undefined) throw new Error(`unknown scenario: ${name}`);
  const logged = () => runScenario(scenario, 1, () => undefined);
  const [one, again] = [await logged(), await logged()];
  expect(one.violation).toBeUndefined();
  expect(one.events).toBeGreaterThan(0);
  expect(again).toEqual(one);
});
