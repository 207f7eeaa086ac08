import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

export const MIB: number = 1024 * 1024;

/** Returns a key of 1024 bytes that takes 2 KiB of memory, because one of its characters is beyond Latin-1. */
export function longestKey(index: number): string {
  return `\u0100${index}`.padEnd(1023, 'x');
}

/** Returns how much more memory is reachable after `fill` than before. The caller must keep using what it filled. */
export function retainedBytes(fill: () => void): number {
  const before = reachableBytes();
  fill();
  return reachableBytes() - before;
}

function reachableBytes(): number {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  // Buffers are freed in the background, and the second collection waits for that.
  collect();
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
