import { expect, test } from 'vitest';
import { vitalsOf } from '../../../src/api/status/vitals.js';
import { Estimate } from '../../../src/gossip/peers/round-trips.js';

const ANSWER = { role: 'substrate', children: [], peers: [] } as const;

test('an upstream node has neither figures nor problems', () => {
  expect(vitalsOf(ANSWER)).toEqual({});
});

test('a node that stops answering keeps its problems, but not its old lag', () => {
  const answer = { ...ANSWER, lagMs: 120.4, lagging: true };
  expect(vitalsOf(answer)).toEqual({ lag_ms: 120, problems: ['stalling'] });
  expect(vitalsOf(answer, true, 917)).toEqual({ round_trip_ms: 917, problems: ['stalling', 'no report'] });
});

test('the round trip is right from the first sample, and ignores held requests and a single pause', () => {
  const estimate = new Estimate();
  estimate.add(900, 0, true);
  expect(estimate.medianMs).toBeUndefined();
  for (const ms of [40, 800, 39]) {
    estimate.add(ms, 0);
    expect(estimate.medianMs).toBe(40);
  }
});
