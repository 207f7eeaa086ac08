import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { RepramStore } from '../../../src/adapters/keyv.js';
import { Patience } from '../../../src/adapters/patience.js';
import { connect, NotReachable } from '../../../src/client/index.js';
import { unlessAborted } from '../../../src/client/time.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test.each([
  ['read', undefined, 0],
  ['change', undefined, 0],
  ['put', { quorum: true }, 0],
  ['put', { quorum: false }, 1],
] as const)('only answers of a majority keep a slow call waiting: %s %j', async (kind, result, failures) => {
  const patience = new Patience();
  const failed = vi.fn();
  patience.read((signal) => unlessAborted(new Promise(() => {}), signal)).catch(failed);
  for (let round = 0; round < 3; round++) {
    await vi.advanceTimersByTimeAsync(4000);
    await patience[kind](async () => result);
  }
  expect(failed).toHaveBeenCalledTimes(failures);
  await vi.advanceTimersByTimeAsync(8000);
  expect(failed).toHaveBeenCalledExactlyOnceWith(expect.any(NotReachable));
  expect(vi.getTimerCount()).toBe(0);
});

test.each([502, 504])('a cache read misses if a proxy answers %i', async (status) => {
  const client = connect('http://127.0.0.1:1', { fetch: async () => new Response('Bad Gateway', { status }) });
  const read = new RepramStore(client).get('page');
  await vi.advanceTimersByTimeAsync(1000);
  expect(await read).toBeUndefined();
});
