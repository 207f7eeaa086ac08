import { setImmediate } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { deleteKeys } from '../../../src/adapters/shared.js';
import { Refused, type Repram } from '../../../src/client/index.js';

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

/** Deletes 600 keys, of which the first fails. Returns the error's code and the number of deletes. */
async function clearWith(error: Refused): Promise<unknown[]> {
  const deleteInList = vi.fn(async () => true).mockRejectedValueOnce(error);
  const keys = Array.from({ length: 600 }, (_, at) => `key${at}`);
  const code = await deleteKeys({ deleteInList } as unknown as Repram, keys).catch(({ code }) => code);
  return [code, deleteInList.mock.calls.length];
}

it('deletes the keys behind a lock, and then reports the lock', async () => {
  expect(await clearWith(new Refused('a lock', 409, 'key_is_lock'))).toEqual(['key_is_lock', 600]);
});

it('stops at an outage, because every later batch would wait for it too', async () => {
  expect(await clearWith(new Refused('no majority', 503))).toEqual(['unavailable', 256]);
});
