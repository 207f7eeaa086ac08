import { expect, test } from 'vitest';
import { CopyWindow } from '../../../../src/replication/repair/copy-window.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

async function copy({ roundTripMs = 300, pageMs = 400, storeMs = 1, failing = -1 }) {
  const time = new VirtualClock();
  const window = new CopyWindow(4);
  const seen = { started: 0, running: 0, widest: 0 };
  window.answered(roundTripMs);
  const done = window.run(Array(20).keys(), async (part) => {
    seen.started++;
    seen.widest = Math.max(seen.widest, ++seen.running);
    await time.sleep(pageMs + part);
    window.answered(pageMs);
    window.stored(storeMs);
    seen.running--;
    return part !== failing;
  });
  const result = done.then((isCopied) => ({ ...seen, isCopied }));
  await time.run(100_000);
  return result;
}

test.each([
  ['a long line', {}, 4],
  ['a short line', { roundTripMs: 2, pageMs: 3 }, 1],
  ['a narrow line', { pageMs: 2000 }, 1],
  ['a node that is short of CPU', { storeMs: 500 }, 1],
])('the parts that run at once on %s', async (_, line, widest) => {
  expect(await copy(line)).toEqual({ started: 20, running: 0, widest, isCopied: true });
});

test('a failed copy starts no more parts, and waits for the running ones', async () => {
  const { started, running, isCopied } = await copy({ failing: 4 });
  expect([started < 10, running, isCopied]).toEqual([true, 0, false]);
});
