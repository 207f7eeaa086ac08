import { createHash } from 'node:crypto';
import { MAX_KEY_BYTES } from '../basics/limits.js';
import { BadUsage, Refused, type Repram, type TtlOptions } from '../client/index.js';
import { patienceOf } from './patience.js';

/** For values without a lifetime of their own. */
export const DEFAULT_TTL = '1d';

const DELETES_AT_ONCE = 256;

/** Every client has this method, but it isn't public. */
type ListClient = Repram & { readonly deleteInList: Repram['delete'] };

export function checkArguments(client: Repram, options: { readonly prefix?: unknown }, known: readonly string[]): void {
  if (typeof client?.increment !== 'function')
    throw new BadUsage('RepramStore takes a client, as in new RepramStore(connect()) or new RepramStore(node.client)');
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new BadUsage(`RepramStore has no option '${unknown}'; it takes ${known.join(', ')}`);
  // With an empty prefix, clearing the store would delete every key in the cluster.
  if (options.prefix !== undefined && (typeof options.prefix !== 'string' || options.prefix === ''))
    throw new BadUsage("option 'prefix' must be a non-empty string");
}

export const HASH_PREFIX = 'sha256:';

/** URLs and tokens can be too long for a key. A name that looks like a hash is hashed too, so that none collide. */
export function keyFor(prefix: string, name: string): string {
  const key = prefix + name;
  const hashed = prefix + HASH_PREFIX;
  if (Buffer.byteLength(key) <= MAX_KEY_BYTES && !key.startsWith(hashed)) return key;
  return hashed + createHash('sha256').update(key).digest('hex');
}

/** If the node refuses the TTL, this takes its limit instead, and the client warns. Failing every login is worse. */
export async function withinTtlLimit<T>(write: (options: TtlOptions) => Promise<T>): Promise<T> {
  try {
    return await write({});
  } catch (error) {
    if (!(error instanceof Refused) || error.status !== 400) throw error;
    return write({ exactTtl: false });
  }
}

export function deleteKey(client: Repram, key: string): Promise<boolean> {
  return patienceOf(client).change((signal) => client.delete(key, { hold: false, signal }));
}

export async function deleteAll(client: Repram, prefix: string): Promise<void> {
  await deleteKeys(client, await client.keys(prefix));
}

/** Returns whether each key had a value. If some keys are locks, it deletes the others before it throws. */
export async function deleteKeys(client: Repram, keys: readonly string[]): Promise<boolean[]> {
  const results: boolean[] = [];
  let refusal: unknown;
  const skipLock = (error: unknown): boolean => {
    if (!(error instanceof Refused) || error.code !== 'key_is_lock') throw error;
    refusal ??= error;
    return false;
  };
  const remove = (key: string, signal: AbortSignal) =>
    (client as ListClient).deleteInList(key, { hold: false, signal }).catch(skipLock);
  for (const batch of batchesOf(keys, DELETES_AT_ONCE))
    results.push(...(await patienceOf(client).changeEach(batch, remove)));
  if (refusal !== undefined) throw refusal;
  return results;
}

export function* batchesOf<Item>(items: readonly Item[], size: number): Generator<readonly Item[]> {
  for (let at = 0; at < items.length; at += size) yield items.slice(at, at + size);
}
