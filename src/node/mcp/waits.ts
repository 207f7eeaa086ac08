import type { Entry, Repram } from '../../client/index.js';

/** Waits for the first value under `prefix`, in key order. Reads at least once, and returns `undefined` on timeout. */
export async function waitForPrefix(
  notes: Repram,
  prefix: string,
  ms: number,
  signal: AbortSignal,
): Promise<Entry | undefined> {
  // The timeout doesn't apply to this listing, or a short wait would report "no value" without having looked.
  const present = await firstEntry(notes, notes.keys(prefix, { signal }), signal);
  if (present !== undefined || ms === 0) return present;
  // Node.js 20 can garbage-collect an `AbortSignal.timeout` inside `AbortSignal.any`, and the wait would never end.
  const timeUp = new AbortController();
  const timer = setTimeout(() => timeUp.abort(), ms);
  try {
    const entry = await firstEntry(notes, writtenKeys(notes, prefix, AbortSignal.any([signal, timeUp.signal])), signal);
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

async function firstEntry(notes: Repram, keys: AsyncIterable<string>, signal: AbortSignal): Promise<Entry | undefined> {
  for await (const key of keys) {
    // The value may have been deleted or expired in the meantime.
    const entry = await notes.getEntry(key, { signal });
    if (entry !== undefined) return entry;
  }
  return undefined;
}
