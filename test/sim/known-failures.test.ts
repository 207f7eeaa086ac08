import { expect, test } from 'vitest';
import { judged, judgedByInvariant, UNEXPECTED_PASS } from './cli/expectation.js';
import { lostOutcome } from './cli/outcome.js';
import { allOf, INVARIANTS } from './oracle/invariant.js';
import { CATALOGUE } from './scenarios/catalogue.js';
import { ciRuns } from './scenarios/ci-runs.js';
import { KNOWN_FAILURES } from './scenarios/known-failures.js';

const KNOWN = [{ scenario: 'mixed', fault: 'a fault', invariant: 'listed', seeds: [4] }];

function outcome(scenario: string, seed: number, invariant?: string) {
  const lost = lostOutcome({ scenario, seed }, invariant ?? '', '', 0);
  return invariant === undefined ? { ...lost, failure: undefined } : lost;
}

test.each([
  ['a listed seed that violates its invariant is excused', outcome('mixed', 4, 'listed'), undefined],
  ['a listed seed that passes fails', outcome('mixed', 4), UNEXPECTED_PASS],
  ['a listed seed that violates another invariant fails', outcome('mixed', 4, 'other'), 'other'],
  ['another seed is not excused', outcome('mixed', 5, 'listed'), 'listed'],
  ['another scenario is not excused', outcome('rough', 4, 'listed'), 'listed'],
  ['another seed may pass', outcome('mixed', 5), undefined],
])('%s', (_, played, invariant) => {
  expect(judged(played, KNOWN).failure?.invariant).toBe(invariant);
});

test('an excused run is counted under its fault', () => {
  expect(judged(outcome('mixed', 4, 'listed'), KNOWN).counts).toEqual({ 'known failure (a fault)': 1 });
});

test('random seeds are excused only for a listed invariant of their scenario', () => {
  const played = [outcome('mixed', 9, 'listed'), outcome('mixed', 9, 'other'), outcome('rough', 9, 'listed')];
  expect(played.map((each) => judgedByInvariant(each, KNOWN).failure?.invariant)).toEqual([
    undefined,
    'other',
    'listed',
  ]);
});

test('a run that violates several invariants is excused only if all are listed', () => {
  const { latency, noErrors, fairLock } = INVARIANTS;
  const known = [{ ...KNOWN[0], invariant: allOf(latency, noErrors) }];
  const played = [allOf(noErrors, latency), latency, allOf(latency, fairLock)].map((name) => outcome('mixed', 4, name));
  expect(played.map((each) => judged(each, known).failure === undefined)).toEqual([true, false, false]);
  expect(played.map((each) => judgedByInvariant(each, known).failure === undefined)).toEqual([true, true, false]);
});

const runs = [...ciRuns('usual'), ...ciRuns('full')];
const names = runs.map(({ scenario, seed }) => `${scenario} ${seed}`);

test('CI runs no seed twice, and only scenarios that exist', () => {
  expect(new Set(names).size).toBe(names.length);
  expect(runs.filter(({ scenario }) => !CATALOGUE.has(scenario))).toEqual([]);
});

test('each known failure is listed once, and CI runs it', () => {
  const listed = KNOWN_FAILURES.flatMap(({ scenario, seeds }) => seeds.map((seed) => `${scenario} ${seed}`));
  expect(new Set(listed).size).toBe(listed.length);
  expect(listed.filter((name) => !names.includes(name))).toEqual([]);
});
