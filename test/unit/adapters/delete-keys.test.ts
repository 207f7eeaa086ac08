import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { deleteKeys } from '../../../src/adapters/shared.js';
import type { Repram } from '../../../src/client/index.js';

it('reports a failed delete only after the other deletes have ended', async () => {
  let endSlowDelete = (_: boolean): void => {};
  const slow = new Promise<boolean>((resolve) => {
    endSlowDelete = resolve;
  });
  const deleteInList = (key: string) => (key === 'lock' ? Promise.reject(new Error('the key is a lock')) : slow);
  const events: string[] = [];

  const cleared = deleteKeys({ deleteInList } as unknown as Repram, ['lock', 'slow']).catch(() => events.push('threw'));
  await setImmediate();
  events.push('deleted');
  endSlowDelete(true);
  await cleared;

  expect(events).toEqual(['deleted', 'threw']);
});
