import { expect, test } from 'vitest';
import { SERVING_EVENTS, SERVING_STATES, Serving, servingTransition } from '../../../../src/gossip/peers/serving.js';
import { RecordingLog } from '../../../support/ports.js';

const TOMBSTONE = { id: 'self', incarnation: 1, removedAtMs: 0, expiresAtMs: 1, by: 'other' };
const SUCCESSOR = { host: 'next.test', port: 8080 };
const REPORT = {
  move: (serving) => serving.moved(SUCCESSOR),
  remove: (serving) => serving.removed(TOMBSTONE),
  drain: (serving) => serving.drain(),
};

test.each([
  [[], undefined, false],
  [['move'], 'moved', false],
  [['remove'], 'removed', false],
  [['drain'], 'draining', true],
  [['move', 'drain'], 'moved', true],
  [['drain', 'move'], 'moved', true],
  [['remove', 'drain'], 'draining', true],
  [['drain', 'remove'], 'draining', true],
  [['move', 'remove'], 'moved', false],
  [['remove', 'move'], 'moved', false],
])('after %j, clients are rejected with %s', (events, refusal, isDraining) => {
  const serving = new Serving(new RecordingLog());
  for (const event of events) REPORT[event](serving);
  expect([serving.refusal, serving.isDraining]).toEqual([refusal, isDraining]);
});

test('no event makes a node serve again', () => {
  const next = SERVING_STATES.flatMap((state) => SERVING_EVENTS.map((event) => servingTransition(state, event)));
  expect(next).not.toContain('serving');
});

test('a removal is reported once, and remembered during shutdown', async () => {
  const serving = new Serving(new RecordingLog());
  const reported = [];
  serving.removals.subscribe((tombstone) => reported.push(tombstone));
  serving.removed(TOMBSTONE);
  serving.removed({ ...TOMBSTONE, by: 'a third node' });
  serving.drain();
  await Promise.resolve();
  expect([reported, serving.removal]).toEqual([[TOMBSTONE], TOMBSTONE]);
});
