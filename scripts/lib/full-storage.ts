import { Full } from '../../src/client/index.js';
import { concurrently } from './concurrently.js';

/** Returns false if the nodes had no room for the call. Throws any other error. */
export async function fits(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof Full) return false;
    throw error;
  }
}

/** Runs `width` writers until each gets a 507. Returns the indexes of the writes that succeeded. */
export async function fillStorage(width: number, write: (index: number) => Promise<unknown>): Promise<number[]> {
  const written: number[] = [];
  let next = 0;
  await concurrently(width, width, async () => {
    for (let index = next++; await fits(write(index)); index = next++) written.push(index);
  });
  return written;
}
