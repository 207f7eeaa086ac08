import { expect, test } from 'vitest';
import {
  FIRST_REVIEW,
  type Finding,
  nextReview,
  type Review,
  type ReviewEvent,
} from '../../../../src/consensus/list/review.js';

const NOW_MS = 5000;
const NEVER = Infinity;
const DUE: ReviewEvent = { kind: 'due', hasList: true };
const RESTING = { phase: 'resting' } as const;
const REVIEWING = { phase: 'reviewing' } as const;
const PROPOSING = { phase: 'proposing' } as const;
const DOUBT = { isDoubtful: true };

const found = (finding: Finding): ReviewEvent => ({ kind: 'reviewed', finding });
const DONE = found({ kind: 'done' });
const RETRY = found({ kind: 'retry' });
const later = (ms: number): ReviewEvent => found({ kind: 'later', ms });
const change = (rank: number): ReviewEvent => found({ kind: 'change', rank });

// biome-ignore format: one row per case
test.each<[string, Partial<Review>, ReviewEvent, Partial<Review>, string]>([
  // case, state, event at 5000, the fields that change, effects
  ['a start reviews at once', {}, { kind: 'started' }, { dueMs: 5000 }, ''],
  ['a stop cancels the timer', { dueMs: 5100 }, { kind: 'stopped' }, { dueMs: NEVER }, ''],
  ['a new list resets the turn and the backoff', { retries: 3, turnMs: 5400 }, { kind: 'listed' }, { dueMs: 5020, retries: 0, turnMs: undefined }, ''],
  ['a member event resets only the backoff', { retries: 3, turnMs: 5400 }, { kind: 'changed' }, { dueMs: 5020, retries: 0 }, ''],
  ['a burst of events does not delay the review', { dueMs: 5005 }, { kind: 'changed' }, {}, ''],
  ['a doubt keeps the backoff', { retries: 3, dueMs: 5800 }, { kind: 'doubted' }, { ...DOUBT, dueMs: 5020 }, ''],

  ['the timer starts a review', { dueMs: 5000 }, DUE, { ...REVIEWING, dueMs: NEVER }, 'review'],
  ['reviews do not overlap', { ...REVIEWING, dueMs: 5000 }, DUE, { isOverdue: true, dueMs: NEVER }, ''],
  ['no review starts during an election', { ...PROPOSING, ...DOUBT }, DUE, { isOverdue: true }, ''],
  ['a doubtful node asks around', { ...DOUBT, askedMs: 4000 }, DUE, { ...REVIEWING, isDoubtful: false, askedMs: 5000 }, 'ask-around review'],
  ['it asks at most once a second', { ...DOUBT, askedMs: 4300 }, DUE, { ...REVIEWING, dueMs: 5300 }, 'review'],
  ['it keeps its doubt until it has a list', DOUBT, { kind: 'due', hasList: false }, REVIEWING, 'review'],

  ['a finished review sets no timer', { ...REVIEWING, turnMs: 5400 }, DONE, { ...RESTING, turnMs: undefined }, ''],
  ['it keeps a timer that is set', { ...REVIEWING, dueMs: 5300 }, DONE, RESTING, ''],
  ['an overdue review follows soon', { ...REVIEWING, isOverdue: true }, DONE, { ...RESTING, isOverdue: false, dueMs: 5020 }, ''],
  ['a later need sets the timer', { ...REVIEWING, turnMs: 5400 }, later(7500), { ...RESTING, turnMs: undefined, dueMs: 12_500 }, ''],
  ['an earlier timer wins', { ...REVIEWING, dueMs: 5300 }, later(7500), RESTING, ''],
  ['an endless delay sets no timer', REVIEWING, later(NEVER), RESTING, ''],
  ['the first retry waits 100 ms', { ...REVIEWING, turnMs: 5400 }, RETRY, { ...RESTING, turnMs: undefined, retries: 1, dueMs: 5100 }, ''],
  ['the delay doubles', { ...REVIEWING, retries: 3 }, RETRY, { ...RESTING, retries: 4, dueMs: 5800 }, ''],
  ['the delay stays at a second', { ...REVIEWING, retries: 2000 }, RETRY, { ...RESTING, retries: 2001, dueMs: 6000 }, ''],

  ['the first voter proposes at once', REVIEWING, change(0), PROPOSING, 'propose'],
  ['the third voter waits two turns', REVIEWING, change(2), { ...RESTING, turnMs: 5400, dueMs: 5400 }, ''],
  ['another review keeps the turn', { ...REVIEWING, turnMs: 5100 }, change(2), { ...RESTING, dueMs: 5100 }, ''],
  ['a voter proposes in its turn', { ...REVIEWING, turnMs: 5000 }, change(2), { ...PROPOSING, turnMs: undefined }, 'propose'],
  ['an election is checked, with backoff', { ...PROPOSING, retries: 1 }, { kind: 'proposed' }, { ...RESTING, retries: 2, dueMs: 5200 }, ''],
  ['an overdue review follows the election', { ...PROPOSING, isOverdue: true }, { kind: 'proposed' }, { ...RESTING, isOverdue: false, retries: 1, dueMs: 5020 }, ''],
])('%s', (_, state, event, changes, effects) => {
  const before = { ...FIRST_REVIEW, ...state };
  const next = nextReview(before, event, NOW_MS);
  expect([next.review, next.effects.join(' ')]).toEqual([{ ...before, ...changes }, effects]);
});
