import { isPassing, NotReadable } from '../client/errors.js';
import { isEncrypted } from '../client/http-api.js';
import type { Entry } from '../client/index.js';
import { pause } from '../client/time.js';
import type { Reader } from './tool.js';

/** No more skipped keys are reported once their list has this many characters. */
const MAX_SKIPPED = 1000;

const RETRY_MS = 1000;

/**
 * Waits for the first value under `prefix`, in key order. Returns `undefined` on timeout. It outlasts an outage, but
 * throws if its last listing fails.
 *
 * @param skipped collects the keys whose values can't be decrypted. They would otherwise block an inbox.
 */
export async function waitForPrefix(
  notes: Reader,
  prefix: string,
  ms: number,
  signal: AbortSignal,
  skipped: Set<string>,
): Promise<Entry | undefined> {
  // Node.js 20 can garbage-collect an `AbortSignal.timeout` inside `AbortSignal.any`, and the wait would never end.
  const timeUp = new AbortController();
  const timer = setTimeout(() => timeUp.abort(new DOMException('the wait timed out', 'TimeoutError')), ms);
  const limited = AbortSignal.any([signal, timeUp.signal]);
  try {
    for (;;) {
      const isLast = ms === 0 || timeUp.signal.aborted;
      try {
        // The timeout doesn't apply to the listings, or a short wait would report "no value" without having looked.
        const present = await firstEntry(notes, notes.keys(prefix, { signal }), signal, skipped);
        if (present !== undefined || isLast) return present;
        // The watch may be reconnecting at the end, so only another listing shows that nothing has arrived.
        const written = await firstEntry(notes, writtenKeys(notes, prefix, limited), signal, skipped);
        if (written !== undefined) return written;
      } catch (error) {
        if (isLast || !isPassing(error)) throw error;
        await pause(RETRY_MS, limited).catch(() => undefined);
      }
      signal.throwIfAborted();
    }
  } finally {
    clearTimeout(timer);
  }
}

async function* writtenKeys(notes: Reader, prefix: string, signal: AbortSignal): AsyncGenerator<string> {
  for await (const change of notes.watch(prefix, { existing: true, signal })) {
    if (change.kind === 'written') yield change.key;
  }
}

async function firstEntry(
  notes: Reader,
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
