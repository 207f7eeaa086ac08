import { expect, onTestFinished, test, vi } from 'vitest';
import { Deadlines } from '../../../src/client/connection/deadlines.js';

test.each([
  [[10], 900],
  [[250], 2000],
  [[30_000], 3500],
  [[30_000, 10], 900],
])('after changes that took %j ms on a node in this process, an attempt gets %i ms', (durations, windowMs) => {
  const deadlines = new Deadlines(false);
  for (const tookMs of durations) deadlines.metInProcess(tookMs);
  const [fromMs, untilMs] = deadlines.next(0, 60_000).text.split('-').map(Number);
  // A span starts a second early, in case the client's clock is ahead.
  expect(untilMs - fromMs).toBe(1000 + windowMs);
});

test('a quick call shortens the window only after no call has needed it for twice its length', () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const deadlines = new Deadlines(true);
  const windowAfter = (idleMs, tookMs) => {
    vi.advanceTimersByTime(idleMs);
    deadlines.met(tookMs);
    const { fromMs, untilMs } = deadlines.next(0, 60_000);
    return untilMs - fromMs - 1000;
  };
  expect([windowAfter(0, 800), windowAfter(3100, 5), windowAfter(200, 5)]).toEqual([1600, 1600, 900]);
});
