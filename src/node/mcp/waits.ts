import { NotReadable } from '../../client/errors.js';
import { isEncrypted } from '../../client/http-api.js';
import type { Entry, Repram } from '../../client/index.js';

/** No more skipped keys are reported once their list has this many characters. */
const MAX_SKIPPED = 1000;

/**
 * Waits for the first value under `prefix`, in key order. Reads at least once, and returns `undefined` on timeout.
 *
 * @param skipped collects the keys whose values can't be decrypted. They would otherwise block an inbox.
 */
export async function waitForPrefix(
  notes: Repram,
  prefix: string,
  ms: number,
  signal: AbortSignal,
  skipped: Set<string>,
): Promise<Entry | undefined> {
  // The timeout doesn't apply to this listing, or a short wait would report "no value" without having looked.
  const present = await firstEntry(notes, notes.keys(prefix, { signal }), signal, skipped);
  if (present !== undefined || ms === 0) return present;
  // Node.js 20 can garbage-collect an `AbortSignal.timeout` inside `AbortSignal.any`, and the wait would never end.
  const timeUp = new AbortController();
  const timer = setTimeout(() => timeUp.abort(), ms);
  try {
    const entry = await firstEntry(
      notes,
      writtenKeys(notes, prefix, AbortSignal.any([signal, timeUp.signal])),
      signal,
      skipped,
    );
    signal.throwIfAborted();
    return entry;
  } finally {
    clearTimeout(timer);
  }
}

async function* writtenKeys(notes: Repram, prefix: string, signal: AbortSignal): AsyncGenerator<string> {
  for await (const change of notes.watch(prefix, { existing: true, signal })) {
    if (change.kind === 'written') yield change.key;
  }
}

async function firstEntry(
  notes: Repram,
  keys: AsyncIterable<string>,
  signal: AbortSignal,
  skipped: Set<string>,
): Promise<Entry | undefined> {
  for await (const key of keys) {
    try {
      const entry = await notes.getEntry(key, { signal });
      // The value may have been deleted or expired in the meantime.
      if (entry === undefined) continue;
      if (!isEncrypted(entry.bytes())) return entry;
    } catch (error) {
      if (!(error instanceof NotReadable)) throw error;
    }
    if (JSON.stringify([...skipped]).length < MAX_SKIPPED) skipped.add(key);
  }
  return undefined;
}
