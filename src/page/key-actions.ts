// What the user can do with a key.
import type { ValueMetadata } from '../client/connection/stream.js';
import type { Action } from './actions.js';
import { ask, askJson, pathOf, Refusal } from './call.js';
import { client, HELD_LOCK } from './changes.js';
import { duration } from './format.js';

export type KeyJson = Pick<ValueMetadata, 'key' | 'size' | 'remaining_ttl' | 'etag' | 'lock'>;

/** The browser needs the file's URL until it has started to save the file. */
const SAVING_MS = 60_000;

/** Reads everything but the value. Returns `undefined` if the key doesn't exist. */
export async function describeKey(key: string, signal: AbortSignal | null = null): Promise<KeyJson | undefined> {
  const init = { method: 'POST', body: JSON.stringify({ keys: [key] }), signal };
  const { keys } = await askJson<{ keys: KeyJson[] }>('v1/read?current=true&max_value_size=0', init);
  return keys[0];
}

/** The key goes in the query, because a proxy may rewrite it in the path. */
export function valuePath(key: string): string {
  return pathOf('v1/data/', { key, current: 'true' });
}

/** @param ttl `undefined` for the node's default */
export function writeKey(key: string, value: string, ttl: string | undefined): Action {
  const run = async (): Promise<string> => {
    await client.put(key, value, { ttl, exactTtl: true, quorum: true });
    return 'Stored on a quorum (201).';
  };
  const warning = 'The Value field is empty, so the key will have an empty value.';
  return { verb: 'Write', subject: `key "${key}"`, ...(value === '' && { warning }), run };
}

/** Writes the same bytes again, unless the value changes in between. */
export function setTtl(key: string, ttl: string | undefined): Action {
  const run = async (): Promise<string> => {
    const found = await describeKey(key);
    if (found === undefined) return 'Nothing changed: the key has no value.';
    // With the right ETag, the node would replace a lock too.
    if (found.lock) throw new Refusal(HELD_LOCK);
    const body = await ask(valuePath(key), {});
    const written = await client.replace(key, body, { etag: found.etag, ttl, hold: false });
    if (written === undefined) throw new Refusal('The value has just changed. Try again.');
    return `The same value now expires in ${duration(1000 * written.ttl)}.`;
  };
  return { verb: 'Set the TTL of', subject: `key "${key}"`, run };
}

/** A lock has no such action. */
export function deleteKey({ key, lock }: KeyJson): readonly Action[] {
  const run = async (): Promise<string> => ((await client.delete(key)) ? 'Deleted.' : 'It was already gone.');
  return lock ? [] : [{ verb: 'Delete', subject: `key "${key}"`, warning: 'This cannot be undone.', run }];
}

/** A plain link couldn't send the token. */
export function downloadKey(key: string): Action {
  const run = async (): Promise<string> => {
    const body = await ask(valuePath(key), {});
    const link = document.createElement('a');
    link.href = URL.createObjectURL(body);
    link.download = key;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), SAVING_MS);
    return 'Downloaded.';
  };
  return { verb: 'Download', subject: `key "${key}"`, pending: 'Downloading…', run };
}
