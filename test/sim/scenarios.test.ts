import { expect, test } from 'vitest';
import { CATALOGUE } from './scenarios/catalogue.js';
import { runScenario } from './scenarios/scenario.js';

/** `npm run sim:ci` runs the full corpus of scenarios. */
test.each(['mixed', 'tree-faults', 'programs'])(
  '%s violates no invariant and is deterministic for a given seed',
  async (name) => {
    const scenario = CATALOGUE.get(name);
    if (scenario === undefined) throw new Error(`unknown scenario: ${name}`);
    const logged = () => runScenario(scenario, 1, () => undefined);
    const [one, again] = [await logged(), await logged()];
    expect(one.violation).toBeUndefined();
    expect(one.events).toBeGreaterThan(0);
    expect(again).toEqual(one);
  },
);
