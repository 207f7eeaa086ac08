import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Thaw } from '../../../../src/node/runtime/thaw.js';

afterEach(() => void vi.useRealTimers());

async function started() {
  const time = { ms: 0, onRead: () => {} };
  const thaw = new Thaw(() => {
    time.onRead();
    return time.ms;
  });
  const beat = (ms = 0) => new Promise((onRead) => Object.assign(time, { ms: time.ms + ms, onRead }));
  const isActiveAfter = (ms) => {
    time.ms += ms;
    return thaw.isActive;
  };
  onTestFinished(() => thaw.stop());
  thaw.start();
  await beat();
  return { thaw, beat, isActiveAfter };
}

test('lasts half a second after a pause of a second, and only once if the timer never fires', async () => {
  const { isActiveAfter } = await started();
  expect([999, 1, 499, 1, 5000].map(isActiveAfter)).toEqual([false, true, true, false, false]);
});

test('sees a pause if the timer fires first, also under fake timers, but none after it has stopped', async () => {
  vi.useFakeTimers();
  const { thaw, beat, isActiveAfter } = await started();
  await beat(5000);
  expect([0, 500].map(isActiveAfter)).toEqual([true, false]);
  thaw.stop();
  expect(isActiveAfter(5000)).toBe(false);
});
