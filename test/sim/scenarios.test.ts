import { expect, test } from 'vitest';
import { CATALOGUE } from './scenarios/catalogue.js';
import { runScenario } from './scenarios/scenario.js';

/** No other check runs this seed. */
const SEED = 1002;

test.each(['mixed', 'tree-faults', 'programs'])(
  '%s violates no invariant and is deterministic for a given seed',
  async (name) => {
    const scenario = CATALOGUE.get(name);
    if (scenario === undefined) throw new Error(`unknown scenario: ${name}`);
    const logged = () => runScenario(scenario, SEED, () => undefined);
    const one = await logged();
    const again = await logged();
    expect(one.violation).toBeUndefined();
    expect(one.events).toBeGreaterThan(0);
    expect(again).toEqual(one);
  },
);

test('a run fails if a check after its last step fails', async () => {
  const { violation } = await runScenario(
    { name: 'late', summary: '', play: async (world) => world.violated('the final check', 'failed') },
    SEED,
  );
  expect(violation).toMatchObject({ invariant: 'the final check' });
});
