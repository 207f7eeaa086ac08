import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { every, everyTick, laterOn, stopwatch } from '../../../src/client/time.js';

let page: EventTarget;
let messages = 0;

/** Imitates a hidden tab of Chrome, in which the fifth timer of a chain waits for a minute. */
beforeEach(() => {
  vi.useFakeTimers();
  const { setTimeout: set } = globalThis;
  let depth = 0;
  const setChained = (task: () => void, ms: number) => {
    const own = depth + 1;
    const run = () => {
      depth = own;
      task();
      depth = 0;
    };
    return set(run, own < 5 ? ms : 60_000);
  };
  vi.stubGlobal('setTimeout', setChained);
  vi.stubGlobal(
    'MessageChannel',
    class {
      port1 = { onmessage() {} };
      port2 = { postMessage: () => void Promise.resolve(messages++).then(() => this.port1.onmessage()) };
    },
  );
  page = new EventTarget();
  vi.stubGlobal('document', { visibilityState: 'hidden' });
  vi.stubGlobal('addEventListener', page.addEventListener.bind(page));
});

afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

test('a renewal is on time in a hidden tab, unless it was cancelled', async () => {
  const renew = vi.fn();
  const cancelled = vi.fn();
  laterOn(stopwatch(), 10_000, renew);
  laterOn(stopwatch(), 10_000, cancelled)();
  await vi.advanceTimersByTimeAsync(10_000);
  expect([renew.mock.calls.length, cancelled.mock.calls.length]).toEqual([1, 0]);
});

test('ticks keep their pace in a hidden tab', async () => {
  let ticks = 0;
  const stop = everyTick(1000, () => ++ticks === 10 && stop());
  await vi.advanceTimersByTimeAsync(20_000);
  expect([ticks, vi.getTimerCount()]).toEqual([10, 0]);
});

test('an interval starts a new chain after each round in a hidden tab', async () => {
  const before = messages;
  let rounds = 0;
  await new Promise<void>((resolve) => {
    const stop = every(1, () => {
      if (++rounds < 6) return;
      stop();
      resolve();
    });
  });
  expect(messages - before).toBe(6);
});

test('a timer that came due in a frozen page runs once, as soon as the page resumes', async () => {
  let ageMs = 0;
  const due = vi.fn();
  const notDue = vi.fn();
  laterOn(() => ageMs, 1000, due);
  laterOn(() => ageMs, 9000, notDue);
  ageMs = 5000;
  page.dispatchEvent(new Event('resume'));
  expect([due.mock.calls.length, notDue.mock.calls.length]).toEqual([1, 0]);
  ageMs = 9000;
  await vi.advanceTimersByTimeAsync(1000);
  page.dispatchEvent(new Event('resume'));
  expect([due.mock.calls.length, notDue.mock.calls.length]).toEqual([1, 1]);
});
