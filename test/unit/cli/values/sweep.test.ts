import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { forEachList } from '../../../../src/cli/values/paced.js';
import { Sweep } from '../../../../src/cli/values/sweep.js';
import type { Client } from '../../../../src/client/client.js';
import { Busy, OutcomeUnknown } from '../../../../src/client/errors.js';

async function* numbers(count: number): AsyncGenerator<string> {
  for (let at = 0; at < count; at++) yield String(at);
}

test('lists grow while they are fast, and shrink once they are slow', async () => {
  let nowMs = 0;
  let running = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  const widths: number[] = [];
  await forEachList(numbers(9000), async ({ length }) => {
    running += length;
    if (widths.push(running) > 25) nowMs += 1000;
    await nextTurn();
    running -= length;
  });
  expect([Math.max(...widths), widths.at(-2), running]).toEqual([512, 64, 0]);
});

test('a huge item runs by itself', async () => {
  const events: string[] = [];
  const work = async (list: readonly string[]) => {
    events.push(`start ${list}`);
    await nextTurn();
    events.push(`end ${list}`);
  };
  await forEachList(numbers(2), work, { sizeOf: () => 5000 });
  expect(events).toEqual(['start 0', 'end 0', 'start 1', 'end 1']);
});

test.each([new Busy('busy', 503, 1000), new OutcomeUnknown('unknown')])(
  'repeats a delete after $name only if others succeed',
  async (error) => {
    const deletedOf = async (count: number) => {
      let calls = 0;
      const remove = async (key: string) => {
        if (key !== '0') return true;
        await nextTurn();
        if (calls++ === 0) throw error;
        return error instanceof Busy;
      };
      const client = { keys: () => numbers(count), deleteInList: remove, getEntry: async () => undefined };
      const options = { includesLocks: true, signal: new AbortController().signal };
      const sweep = new Sweep(client as unknown as Client, options);
      await sweep.run('p');
      return sweep.deleted;
    };
    expect(await deletedOf(3)).toBe(3);
    await expect(deletedOf(1)).rejects.toBe(error);
  },
);
