import { expect, onTestFinished, test, vi } from 'vitest';
import { startTimeout, TimeUp, within } from '../../../src/client/time.js';

const ended = (signal: AbortSignal): Promise<never> =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));

test('a timeout error reports the full timeout, even if it started earlier', async () => {
  const late = within(1250, undefined, ended, performance.now() - 2000);
  await expect(late).rejects.toThrow(/^no response within 1.25 s$/);
});

test('a finite timeout aborts slow work, and an infinite one never fires', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const limited = expect(within(1000, undefined, ended)).rejects.toBeInstanceOf(TimeUp);
  const end = new AbortController();
  const unlimited = expect(within(Number.POSITIVE_INFINITY, end.signal, ended)).rejects.toBe('enough');
  vi.advanceTimersByTime(2 ** 32);
  await limited;
  end.abort('enough');
  await unlimited;
});

test('an overdue timeout sets no negative delay, which Node.js 24 warns about', async () => {
  const timers = vi.spyOn(globalThis, 'setTimeout');
  onTestFinished(() => timers.mockRestore());
  await within(0, undefined, async () => {}, performance.now() - 5);
  expect(timers).toHaveBeenCalledWith(expect.any(Function), 0);
});

test('a response that arrives while the process stalls beats the timeout', async () => {
  const call = within(5, undefined, (signal) =>
    Promise.race([ended(signal), new Promise((resolve) => setTimeout(resolve, 20, 'answer'))]),
  );
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  expect(await call).toBe('answer');
});

test.each([2995, 3000, 3005])('a stall of %i ms does not fire a 3 s timeout before sockets are read', (stallMs) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  const now = vi.spyOn(performance, 'now').mockReturnValue(0);
  onTestFinished(() => {
    now.mockRestore();
    vi.useRealTimers();
  });
  const onTimeout = vi.fn();
  startTimeout(3000, onTimeout);
  now.mockReturnValue(stallMs);
  vi.runOnlyPendingTimers();
  expect(onTimeout).not.toHaveBeenCalled();
  vi.runOnlyPendingTimers();
  expect(onTimeout).toHaveBeenCalledOnce();
});
