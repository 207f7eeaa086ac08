import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  type AfterFault,
  type BeforeAttempt,
  firstStep,
  nextStep,
} from '../../../../src/client/connection/retry-policy.js';

interface Section<State> {
  readonly defaults: State;
  readonly cases: readonly (Partial<State> & { name: string; step: string; pauseMs?: number })[];
}

const TABLE: { faults: object; before: Section<BeforeAttempt>; after: Section<AfterFault> } = JSON.parse(
  readFileSync(new URL('../../../support/retry-cases.json', import.meta.url), 'utf8'),
  (_, value) => value ?? Number.POSITIVE_INFINITY,
);

describe('the retry policy', () => {
  it.each(TABLE.before.cases)('before an attempt: $name ($kind)', ({ name: _, step, ...state }) => {
    expect(firstStep({ ...TABLE.before.defaults, ...state })).toBe(step);
  });

  it.each(TABLE.after.cases)('after $fault: $name ($kind)', ({ name: _, step, pauseMs, ...state }) => {
    expect(nextStep({ ...TABLE.after.defaults, ...state })).toEqual({ step, pauseMs });
  });

  it('has a case for every fault', () => {
    expect(new Set(TABLE.after.cases.map(({ fault }) => fault))).toEqual(new Set(Object.keys(TABLE.faults)));
  });
});
