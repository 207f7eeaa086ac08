import { isPassing, NotReadable } from '../client/errors.js';
import type { Entry } from '../client/index.js';
import { pause, within } from '../client/time.js';
import { isEncrypted } from '../contract/http-api.js';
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
export function waitForPrefix(
  notes: Reader,
  prefix: string,
  ms: number,
  signal: AbortSignal,
  skipped: Set<string>,
): Promise<Entry | undefined> {
  const first = (keys: AsyncIterable<string>) => firstEntry(notes, keys, signal, skipped);
  // The timeout doesn't apply to the listings, or a short wait would report "no value" without having looked.
  const present = () => first(notes.keys(prefix, { signal }));
  return within(ms, signal, async (limited) => {
    while (ms > 0 && !limited.aborted) {
      try {
        const entry = (await present()) ?? (await first(writtenKeys(notes, prefix, limited)));
        if (entry !== undefined) return entry;
      } catch (error) {
        if (!isPassing(error)) throw error;
        await pause(RETRY_MS, limited).catch(() => undefined);
      }
    }
    signal.throwIfAborted();
    // The watch may be reconnecting at the end, so only another listing shows that nothing has arrived.
    return present();
  });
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
