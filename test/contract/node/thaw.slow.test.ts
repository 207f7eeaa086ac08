import { afterEach, expect, type TestContext, test, vi } from 'vitest';
import { sleep } from '../../../src/runtime/real-time.js';
import { Thaw } from '../../../src/runtime/thaw.js';

afterEach(() => void vi.useRealTimers());

async function started({ onTestFinished }: TestContext) {
  const time = { ms: 0, onRead: () => {} };
  /** One function for each pause, which reports that its backlog has been read. */
  const backlogs: (() => void)[] = [];
  const thaw = new Thaw({ caughtUp: () => new Promise((resolve) => backlogs.push(resolve)) }, () => {
    time.onRead();
    return time.ms;
  });
  const beat = (ms = 0) => new Promise((onRead) => Object.assign(time, { ms: time.ms + ms, onRead }));
  const isActiveAfter = (ms) => {
    time.ms += ms;
    return thaw.isActive;
  };
  const ended = async () => {
    while (thaw.isActive) await sleep(10);
  };
  onTestFinished(() => thaw.stop());
  thaw.start();
  await beat();
  return { thaw, backlogs, beat, isActiveAfter, ended };
}

test.concurrent('starts after a pause of a second, and lasts until the backlog has been read', async (context) => {
  const { thaw, backlogs, beat, isActiveAfter, ended } = await started(context);
  expect([999, 1].map(isActiveAfter)).toEqual([false, true]);
  for (let i = 0; i < 4; i++) await beat(900);
  expect([thaw.isActive, backlogs.length]).toEqual([true, 1]);
  backlogs[0]?.();
  await ended();
});

test.concurrent('waits for the backlog of a second pause, even with no beat between the pauses', async (context) => {
  const { thaw, backlogs, beat, isActiveAfter, ended } = await started(context);
  expect([1000, 1000].map(isActiveAfter)).toEqual([true, true]);
  backlogs[0]?.();
  for (let i = 0; i < 4; i++) await beat();
  expect(thaw.isActive).toBe(true);
  backlogs[1]?.();
  await ended();
});

test('sees a pause if the timer fires first, also under fake timers, but none after it has stopped', async (context) => {
  vi.useFakeTimers();
  const { thaw, backlogs, beat, isActiveAfter, ended } = await started(context);
  await beat(5000);
  expect(thaw.isActive).toBe(true);
  backlogs[0]?.();
  await ended();
  thaw.stop();
  expect(isActiveAfter(5000)).toBe(false);
});
