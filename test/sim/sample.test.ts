import { expect, test } from 'vitest';
import { CATALOGUE } from './scenarios/catalogue.js';
import { runScenario } from './scenarios/scenario.js';

/** `npm run sim:ci` runs the same scenarios with other seeds. */
const SEED = 1001;

test.each(['majority-crash', 'claims-quiet', 'tree-late-count', 'programs'])(
  '%s violates no invariant',
  async (name) => {
    const scenario = CATALOGUE.get(name);
    if (scenario === undefined) throw new Error(`unknown scenario: ${name}`);
    expect((await runScenario(scenario, SEED)).violation).toBeUndefined();
  },
);
