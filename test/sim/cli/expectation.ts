import { namesIn } from '../oracle/invariant.js';
import { KNOWN_FAILURES, type KnownFailure } from '../scenarios/known-failures.js';
import type { Job, RunResult } from './outcome.js';

export const UNEXPECTED_PASS = 'a known failure passed unexpectedly';

export function knownFailureOf({ scenario, seed }: Job, known = KNOWN_FAILURES): KnownFailure | undefined {
  return known.find((each) => each.scenario === scenario && each.seeds.includes(seed));
}

/** Returns the outcome as a series judges it: a known failure is only counted, and a listed seed must not pass. */
export function judged(outcome: RunResult, known = KNOWN_FAILURES): RunResult {
  const listed = knownFailureOf(outcome, known);
  if (listed === undefined) return outcome;
  if (outcome.failure === undefined) {
    const detail = 'this seed passes now, so remove it from test/sim/scenarios/known-failures.ts';
    return { ...outcome, failure: { invariant: UNEXPECTED_PASS, atMs: undefined, detail } };
  }
  return outcome.failure.invariant === listed.invariant ? excused(outcome, listed.fault) : outcome;
}

/** Like `judged`, for random seeds, which no list can name. Any seed may violate the invariants that are listed. */
export function judgedByInvariant(outcome: RunResult, known = KNOWN_FAILURES): RunResult {
  const { scenario, failure } = outcome;
  if (failure === undefined) return outcome;
  const listed = known.filter((each) => each.scenario === scenario).flatMap(({ invariant }) => namesIn(invariant));
  const isListed = namesIn(failure.invariant).every((name) => listed.includes(name));
  return isListed ? excused(outcome, failure.invariant) : outcome;
}

function excused(outcome: RunResult, name: string): RunResult {
  return { ...outcome, failure: undefined, counts: { ...outcome.counts, [`known failure (${name})`]: 1 } };
}
