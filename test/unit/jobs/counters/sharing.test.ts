import { expect, test } from 'vitest';
import { Counters } from '../../../../src/jobs/counters/counters.js';

const CALL = { kind: 'increment', key: 'k', steps: [{ by: 1, ttlSeconds: 60 }] };
const writtenAt = (ms) => ({ bytes: Buffer.from('1'), version: { ms, logical: 0, origin: 'other' } });

test.each([
  ['replaced the known value', 250, { kind: 'changed', former: writtenAt(0) }],
  ['met an unseen value', 5000, { kind: 'changed', former: writtenAt(1) }],
  ['failed', 5000, { kind: 'unknown' }],
])("if our last write %s, another node's write makes a counter shared for %i ms", async (_, ms, outcome) => {
  let nowMs = 0;
  const clock = { nowMs: () => nowMs, sinceMs: (thenMs) => nowMs - thenMs };
  const store = { get: () => writtenAt(0), lastVersion: () => writtenAt(0).version };
  const counters = new Counters({ clock, store }, { update: async () => outcome }, 'self');
  await counters.increment(CALL);
  nowMs = ms - 1;
  expect(counters.isShared(CALL, 3)).toBe(true);
  nowMs = ms;
  expect(counters.isShared(CALL, 3)).toBe(false);
});
