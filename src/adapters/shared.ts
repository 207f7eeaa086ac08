import { createHash } from 'node:crypto';
import { BadUsage, NotReachable, OutcomeUnknown, type Repram } from '../client/index.js';
import { TimeUp, within } from '../client/time.js';
import { MAX_KEY_BYTES } from '../gossip/basics/limits.js';

/** For values without a lifetime of their own. It is the default `--max-ttl`. */
export const DEFAULT_TTL = '1d';

/** A visitor is waiting, so the client's timeout is too long. A failover takes up to 2 s. */
const TIMEOUT_MS = 5000;
const MAX_ATTEMPTS = 5;
const DELETES_AT_ONCE = 64;

export function checkArguments(client: Repram, options: { readonly prefix?: unknown }, known: readonly string[]): void {
  if (typeof client?.increment !== 'function')
    throw new BadUsage('RepramStore takes a client, as in new RepramStore(connect()) or new RepramStore(node.client)');
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new BadUsage(`RepramStore has no option '${unknown}'; it takes ${known.join(', ')}`);
  // With an empty prefix, clearing the store would delete every key in the cluster.
  if (options.prefix !== undefined && (typeof options.prefix !== 'string' || options.prefix === ''))
    throw new BadUsage("option 'prefix' must be a non-empty string");
}

/** URLs and tokens can be too long for a key. A name that looks like a hash is hashed too, so that none collide. */
export function keyFor(prefix: string, name: string): string {
  const key = prefix + name;
  const hashed = `${prefix}sha256:`;
  if (Buffer.byteLength(key) <= MAX_KEY_BYTES && !key.startsWith(hashed)) return key;
  return hashed + createHash('sha256').update(key).digest('hex');
}

type Call<T> = (signal: AbortSignal) => Promise<T>;

async function inTime<T>(call: Call<T>, ms: number, Failure: new (message: string) => Error): Promise<T> {
  try {
    return await within(ms, undefined, call);
  } catch (error) {
    if (!(error instanceof TimeUp)) throw error;
    throw new Failure(`${error.message}; run 'repram-node status' to check that a majority of the nodes is up`);
  }
}

export function readInTime<T>(call: Call<T>, ms: number = TIMEOUT_MS): Promise<T> {
  return inTime(call, ms, NotReachable);
}

export function writeInTime<T>(call: Call<T>): Promise<T> {
  return inTime(call, TIMEOUT_MS, OutcomeUnknown);
}

/** Repeats a write if a node fails during it. It must be safe to apply twice. All attempts share one timeout. */
export function retrying<T>(call: Call<T>): Promise<T> {
  return writeInTime(async (signal) => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call(signal);
      } catch (error) {
        if (!(error instanceof OutcomeUnknown) || attempt === MAX_ATTEMPTS) throw error;
      }
    }
  });
}

export function deleteKey(client: Repram, key: string): Promise<boolean> {
  return retrying((signal) => client.delete(key, { hold: false, signal }));
}

export async function deleteAll(client: Repram, prefix: string): Promise<void> {
  await deleteKeys(client, await client.keys(prefix));
}

/** Empties `keys`. */
export async function deleteKeys(client: Repram, keys: string[]): Promise<void> {
  while (keys.length > 0) await Promise.all(keys.splice(-DELETES_AT_ONCE).map((key) => deleteKey(client, key)));
}
