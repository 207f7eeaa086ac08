import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { forEachPaced } from '../../../../src/cli/values/paced.js';
import { Sweep } from '../../../../src/cli/values/sweep.js';
import { Busy, OutcomeUnknown } from '../../../../src/client/errors.js';
import type { Repram } from '../../../../src/client/types.js';

async function* numbers(count: number): AsyncGenerator<string> {
  for (let at = 0; at < count; at++) yield String(at);
}

test('runs more calls at once while they are fast, and fewer once they are slow', async () => {
  let [nowMs, running] = [0, 0];
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  const widths: number[] = [];
  await forEachPaced(numbers(7000), async () => {
    if (widths.push(++running) > 5000) nowMs += 1000;
    await nextTurn();
    running--;
  });
  expect([Math.max(...widths), widths.at(-1), running]).toEqual([512, 64, 0]);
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
      const client = { keys: () => numbers(count), delete: remove, getEntry: async () => undefined };
      const options = { cipher: undefined, includesLocks: true, signal: new AbortController().signal };
      const sweep = new Sweep(client as unknown as Repram, options);
      await sweep.run('p');
      return sweep.deleted;
    };
    expect(await deletedOf(3)).toBe(3);
    await expect(deletedOf(1)).rejects.toBe(error);
  },
);
