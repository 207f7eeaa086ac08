import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { MAX_TIMER_MS } from '../../../src/basics/long-timer.js';
import { later, startTimeout } from '../../../src/client/time.js';
import { systemClock } from '../../../src/runtime/system-clock.js';

const DAY_MS = 86_400_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test.each([MAX_TIMER_MS, MAX_TIMER_MS + 1, 400 * DAY_MS])('a timer of %i ms fires on time', (ms) => {
  const task = vi.fn();
  later(ms, task);
  startTimeout(ms, task);
  vi.advanceTimersByTime(ms - 1);
  expect(task).not.toHaveBeenCalled();
  vi.advanceTimersByTime(1);
  expect(task).toHaveBeenCalledTimes(2);
});

test('a long timer can be cancelled after its first part', () => {
  const cancel = later(60 * DAY_MS, () => expect.unreachable());
  vi.advanceTimersByTime(30 * DAY_MS);
  cancel();
  expect(vi.getTimerCount()).toBe(0);
});

test.each([30 * DAY_MS, Number.POSITIVE_INFINITY])("a node's timer of %d ms does not fire at once", async (ms) => {
  vi.useRealTimers();
  const task = vi.fn();
  const stop = new AbortController();
  const timer = systemClock.setTimer(ms, task);
  const sleeping = systemClock.sleep(ms, stop.signal).then(task);
  await systemClock.sleep(5);
  expect(task).not.toHaveBeenCalled();
  timer.cancel();
  stop.abort();
  await sleeping;
});
