import { NotReadable } from '../../client/errors.js';
import { isEncrypted } from '../../client/http-api.js';
import type { Repram } from '../../client/index.js';
import { PART_BYTES, partOf } from './parts.js';

/** Maximum number of values per result. */
export const MAX_VALUES = 100;

/** Larger values are left out, so that a result has room for several. */
export const MAX_SHOWN_BYTES = 4096;

/** Each read in progress may hold a value of 10 MiB. */
const READS_AT_A_TIME = 4;

interface Reading {
  readonly key: string;
  readonly exists?: false;
  readonly [field: string]: unknown;
}

/** Reads keys in order until the result is full. The first key always fits. */
export async function readMany(notes: Repram, keys: readonly string[], signal: AbortSignal): Promise<Reading[]> {
  const readings: Reading[] = [];
  let size = 0;
  for (let from = 0; from < keys.length; from += READS_AT_A_TIME) {
    const reads = keys.slice(from, from + READS_AT_A_TIME).map((key) => read(notes, key, signal));
    for (const reading of await Promise.all(reads)) {
      // The nesting gives the reading the indentation that it has in the result.
      size += Buffer.byteLength(JSON.stringify([[reading]], null, 2));
      if (size > PART_BYTES && readings.length > 0) return readings;
      readings.push(reading);
    }
  }
  return readings;
}

async function read(notes: Repram, key: string, signal: AbortSignal): Promise<Reading> {
  try {
    const entry = await notes.getEntry(key, { signal });
    if (entry === undefined) return { key, exists: false };
    const bytes = entry.bytes();
    if (isEncrypted(bytes)) return { key, data_omitted: 'cannot_decrypt' };
    const data = bytes.length > MAX_SHOWN_BYTES ? { data_omitted: 'too_large', size: bytes.length } : partOf(bytes, 0);
    return { key, ...data, remaining_ttl_seconds: entry.expiresIn, version: entry.version };
  } catch (error) {
    if (error instanceof NotReadable) return { key, data_omitted: 'cannot_decrypt' };
    throw error;
  }
}
