import type { Calls } from '../../src/cluster/calls/calls.js';
import type { WriteOutcome } from '../../src/replication/writes/writer.js';

/** Resolves with the outcome of a plain write. */
export function plainWrite(calls: Calls, key: string, bytes: Uint8Array, ttlSeconds: number): Promise<WriteOutcome> {
  return new Promise((resolve) => calls.begin({ key, bytes, ttlSeconds }, resolve));
}
