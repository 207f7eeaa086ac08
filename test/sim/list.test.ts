import { expect, test } from 'vitest';
import { listScenarios } from './cli/list.js';
import { parseOptions } from './cli/options.js';
import { CATALOGUE } from './scenarios/catalogue.js';
import { DESCRIPTIONS } from './scenarios/descriptions.js';

const list = (...args) => listScenarios(parseOptions(['--list', ...args]).scenario);

test('--list prints one line per scenario', () => {
  expect(list().trimEnd().split('\n')).toHaveLength(CATALOGUE.size);
});

test('--list --scenario prints the description, and rejects an unknown name', () => {
  for (const { scenarios, text } of DESCRIPTIONS)
    for (const name of scenarios) expect(list('--scenario', name)).toContain(text);
  expect(() => list('--scenario', 'missing')).toThrow('missing');
});
