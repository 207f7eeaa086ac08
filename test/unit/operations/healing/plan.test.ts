import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { mostStartsAnHour, plan } from '../../../../src/operations/healing/plan.js';
import { forAll } from '../../../support/property.js';

const HEAL_AFTER_MS = 20_000;
const HOUR_MS = 3_600_000;
const NOW_MS = 10 * HOUR_MS;

/** Every subset of a group's slots. */
const viewsOf = (size) =>
  Array.from({ length: 2 ** size }, (_, bits) =>
    Array.from({ length: size }, (_, i) => i + 1).filter((slot) => Math.floor(bits / 2 ** (slot - 1)) % 2 === 1),
  );

/** A literal transcription of the documented healing rules. */
const asTold = (size, live) => {
  const missing = [];
  for (let slot = 1; slot <= size; slot++) if (!live.includes(slot)) missing.push(slot);
  if (missing.length === 0) return [];
  const isMajority = 2 * live.length > size;
  if (isMajority) return [`L${live[0]} starts L${missing[0]} if a majority consents`];
  const starts = [];
  for (const [i, survivor] of live.entries()) starts.push(`L${survivor} starts L${missing[i]}`);
  return starts;
};

const inWords = ({ by, slot, needsConsent }) =>
  `L${by} starts L${slot}${needsConsent ? ' if a majority consents' : ''}`;

const planned = (size, live, history = [], sinceMs = 0) =>
  plan({ live, sinceMs }, { size, healAfterMs: HEAL_AFTER_MS }, history, NOW_MS);

describe('the plan without a history', () => {
  it.each([1, 2, 3, 4, 5, 6, 7])('follows the documented rules for every view of %i managers', (size) => {
    for (const live of viewsOf(size)) expect(planned(size, live).map(inWords)).toEqual(asTold(size, live));
  });

  it('waits until the view has been stable for long enough', () => {
    const sinceMs = NOW_MS - 5000;
    expect(planned(3, [1, 2], [], sinceMs)).toMatchObject([{ atMs: sinceMs + HEAL_AFTER_MS }]);
    expect(planned(3, [1], [], sinceMs)).toMatchObject([{ atMs: sinceMs + HEAL_AFTER_MS }]);
  });
});

describe('the plan with earlier starts', () => {
  const start = (slot, state, agoMs, lastedMs = 0) => ({
    slot,
    state,
    beganMs: NOW_MS - agoMs - lastedMs,
    changedMs: NOW_MS - agoMs,
  });

  it('runs one start at a time with a majority, and one per survivor without', () => {
    expect(planned(5, [1, 2, 3], [start(4, 'running', 100)])).toEqual([]);
    expect(planned(5, [4, 5], [start(1, 'running', 100)])).toMatchObject([{ by: 5, slot: 2 }]);
  });

  it('gives a survivor no second start while its first is running, even if that began with a majority', () => {
    expect(planned(3, [1], [{ ...start(3, 'running', 100), by: 1 }])).toEqual([]);
    expect(planned(7, [1, 2, 3], [{ ...start(4, 'running', 100), by: 2 }])).toMatchObject([{ by: 3, slot: 6 }]);
  });

  it('passes a failed slot to the next manager, and doubles the backoff each time', () => {
    const failures = [start(3, 'failed', 300_000), start(3, 'failed', 200_000), start(3, 'failed', 1000)];
    expect(planned(3, [1, 2], failures.slice(2))).toMatchObject([{ by: 2, atMs: NOW_MS - 1000 + 2 * HEAL_AFTER_MS }]);
    expect(planned(3, [1, 2], failures.slice(1))).toMatchObject([{ by: 1, atMs: NOW_MS - 1000 + 4 * HEAL_AFTER_MS }]);
    expect(planned(3, [1, 2], failures)).toMatchObject([{ by: 2, atMs: NOW_MS - 1000 + 8 * HEAL_AFTER_MS }]);
  });

  it('forgets failures once a start has succeeded', () => {
    const history = [start(3, 'failed', 300_000), start(3, 'done', 200_000)];
    expect(planned(3, [1, 2], history)).toMatchObject([{ by: 1, atMs: NOW_MS }]);
  });

  it('moves on to another slot while a failed one is in backoff', () => {
    expect(planned(5, [1, 2, 3], [start(4, 'failed', 1000)])).toMatchObject([{ by: 1, slot: 5, atMs: NOW_MS }]);
  });

  it('limits the number of starts per hour', () => {
    const most = mostStartsAnHour(3);
    const history = Array.from({ length: most }, (_, i) => start(3, 'done', (i + 1) * 60_000));
    expect(planned(3, [1, 2], history.slice(1))).toMatchObject([{ atMs: NOW_MS }]);
    expect(planned(3, [1, 2], history)).toMatchObject([{ atMs: NOW_MS + HOUR_MS - most * 60_000 }]);
  });
});

const starts = (size) =>
  fc.array(
    fc.record({
      slot: fc.integer({ min: 1, max: size }),
      state: fc.constantFrom('running', 'done', 'failed'),
      beganMs: fc.integer({ min: NOW_MS - 2 * HOUR_MS, max: NOW_MS }),
      changedMs: fc.integer({ min: NOW_MS - 2 * HOUR_MS, max: NOW_MS }),
    }),
    { maxLength: 20 },
  );

const situations = fc.integer({ min: 1, max: 9 }).chain((size) =>
  fc.record({
    size: fc.constant(size),
    live: fc.subarray(Array.from({ length: size }, (_, i) => i + 1)),
    history: starts(size),
    sinceMs: fc.integer({ min: NOW_MS - HOUR_MS, max: NOW_MS }),
  }),
);

forAll([situations])('never starts too many managers or starts too early, whatever the history', (situation) => {
  const { size, live, history, sinceMs } = situation;
  const acts = planned(size, live, history, sinceMs);
  const slots = acts.map(({ slot }) => slot);
  const isMajority = 2 * live.length > size;
  expect(acts.length).toBeLessThanOrEqual(isMajority ? 1 : live.length);
  expect(new Set(slots).size).toBe(slots.length);
  expect(new Set(acts.map(({ by }) => by)).size).toBe(acts.length);
  for (const { by, slot, needsConsent, atMs } of acts) {
    expect(live).toContain(by);
    expect(live).not.toContain(slot);
    expect(needsConsent).toBe(isMajority);
    expect(atMs).toBeGreaterThanOrEqual(Math.max(NOW_MS, sinceMs + HEAL_AFTER_MS));
    expect(history.some((start) => start.slot === slot && start.state === 'running')).toBe(false);
  }
});
