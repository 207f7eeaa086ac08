import { expect, onTestFinished, test, vi } from 'vitest';
import { increment, MIN_INCREMENTS } from '../../../src/client/jobs/increment.js';
import { Slots } from '../../../src/client/slots.js';

/** Returns how many increments are open at the start of each round. All calls of a round take the given time. */
async function widths(durations) {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const open = [];
  const seen = [];
  const slots = new Slots(MIN_INCREMENTS);
  const nodes = { timeoutMs: 60_000, ask: () => new Promise((resolve) => open.push(resolve)) };
  for (let call = 0; call < 2000; call++) void increment(nodes, slots, undefined, 'n', {}, false);
  const bytes = new TextEncoder().encode('{"counted":true,"value":1,"expires_in":5}');
  for (const ms of durations) {
    await new Promise(setImmediate);
    seen.push(open.length);
    vi.advanceTimersByTime(ms);
    for (const answer of open.splice(0)) answer({ status: 200, bytes });
  }
  return seen;
}

test('quick answers double the open increments, up to 512', async () => {
  expect(await widths([5, 5, 5, 5, 5, 5])).toEqual([32, 64, 128, 256, 512, 512]);
});

test('slow answers add few, and very slow answers halve them', async () => {
  expect(await widths([5, 500, 3000, 3000, 5])).toEqual([32, 64, 72, 36, 32]);
});
