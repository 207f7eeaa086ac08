import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Patience } from '../../../src/adapters/patience.js';
import { NotReachable } from '../../../src/client/index.js';
import { unlessAborted } from '../../../src/client/time.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test.each([
  ['read', 0],
  ['change', 0],
  ['put', 1],
] as const)('only answers of a majority keep a slow call waiting: %s', async (kind, failures) => {
  const [patience, failed] = [new Patience(), vi.fn()];
  patience.read((signal) => unlessAborted(new Promise(() => {}), signal)).catch(failed);
  for (let round = 0; round < 3; round++) {
    await vi.advanceTimersByTimeAsync(4000);
    await patience[kind](async () => {});
  }
  expect(failed).toHaveBeenCalledTimes(failures);
  await vi.advanceTimersByTimeAsync(6000);
  expect(failed).toHaveBeenCalledExactlyOnceWith(expect.any(NotReachable));
  expect(vi.getTimerCount()).toBe(0);
});
