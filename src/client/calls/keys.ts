import { dataPath, isSendable } from '../arguments.js';
import type { Nodes } from '../connection/nodes.js';
import type { ValueMetadata } from '../connection/stream.js';
import type { ClientAnswer } from '../entry.js';
import { Refused } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { type Page, pagesOf } from '../pages.js';
import { STALE_ANSWER_MS, stopwatch } from '../time.js';
import type { KeyInfo, Listing } from '../types.js';

const KEYS_A_PAGE = 1000;

export interface ListQuery {
  readonly prefix: string;
  readonly after?: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly withValues?: boolean;
  readonly isCurrent?: boolean;
  /** Restricts the query to these nodes. */
  readonly urls?: readonly string[];
  /** See `NodeRequest.isOptional`. */
  readonly isOptional?: boolean;
}

/**
 * Lists keys page by page. Yields details if they were requested and the node supports them, and plain keys otherwise.
 * A page ages while its consumer is busy or asleep. If a key may have expired by then, the listing asks again from there.
 */
export async function* listKeys(
  nodes: Nodes,
  query: ListQuery,
  withDetails: boolean,
): AsyncGenerator<string | ValueMetadata, void, undefined> {
  const load = (after: string | undefined) => keyPage(nodes, { ...query, after }, KEYS_A_PAGE, withDetails);
  for await (const page of pagesOf(load, query.after)) {
    const age = stopwatch();
    for (const [index, item] of page.keys.entries()) {
      const ageMs = index > 0 && typeof item !== 'string' ? age() : 0;
      const current = ageMs < STALE_ANSWER_MS ? item : aged(item as ValueMetadata, ageMs);
      if (current === undefined) {
        page.next = (page.keys[index - 1] as ValueMetadata).key;
        break;
      }
      yield current;
    }
  }
}

/** Takes `ageMs` off the time that a value has left. Returns `undefined` if the value may have expired. */
export function aged(item: ValueMetadata, ageMs: number): ValueMetadata | undefined {
  const seconds = item.remaining_ttl - Math.floor(ageMs / 1000);
  return seconds > 0 ? { ...item, remaining_ttl: seconds } : undefined;
}

/** The JSON of `/v1/keys`. */
export interface KeyListPage {
  readonly keys: readonly (string | ValueMetadata)[];
  readonly next_cursor?: string;
}

export type KeyPage = Page & Pick<KeyListPage, 'keys'>;

/** A cursor is just a key, so any node can continue a listing. */
export async function keyPage(
  nodes: Nodes,
  { prefix, after, signal, urls, withValues, isCurrent, isOptional }: ListQuery,
  limit: number,
  withDetails = false,
): Promise<KeyPage> {
  const query = new URLSearchParams({ prefix, limit: String(limit), ...(withDetails && { details: 'true' }) });
  if (withValues) query.set('values', 'true');
  if (after) query.set('cursor', after);
  const request = { type: 'plain', method: 'GET', path: `/v1/keys?${query}`, signal, isCurrent, isOptional } as const;
  const page = jsonIn<KeyListPage>(await nodes.ask(request, urls), 'keys');
  if (after && page.next_cursor === after) throw new Refused('the node returned the same page of keys twice', 200);
  // The Go implementation sends null for an empty list.
  const keys = page.keys ?? [];
  if (!Array.isArray(keys)) throw new Refused('the server is not a REPRAM node: it did not return a list of keys', 200);
  return { keys, next: page.next_cursor };
}

export function infoOf({
  key,
  size,
  original_ttl: ttl,
  remaining_ttl: expiresIn,
  etag: version,
}: ValueMetadata): KeyInfo {
  return { key, size, ttl, expiresIn, version };
}

/**
 * Returns the metadata for a listed key. Upstream nodes list only names, so each key costs a HEAD request. Returns
 * `undefined` if the value has expired since it was listed.
 */
export async function askInfo(
  nodes: Nodes,
  item: string | ValueMetadata,
  query: ListQuery,
): Promise<KeyInfo | undefined> {
  if (typeof item !== 'string') return infoOf(item);
  // `fetch` can't ask an upstream node for the keys `.` and `..`, but other clients can write them, so list them
  // without metadata.
  if (!isSendable(item)) return { key: item, size: 0, ttl: 0, expiresIn: 0, version: '' };
  return headInfo(
    item,
    await nodes.ask({ type: 'plain', method: 'HEAD', path: dataPath(item), signal: query.signal }, query.urls),
  );
}

/** Extracts the metadata from a HEAD response. Returns `undefined` if the key doesn't exist. */
export function headInfo(key: string, { status, facts }: ClientAnswer): KeyInfo | undefined {
  if (status === 404) return undefined;
  const { size, ttl = 0, expiresIn, version } = facts;
  return { key, size, ttl, expiresIn, version };
}

/** Creates a lazy listing that sends no request until it is iterated or awaited. The awaited result is cached. */
export function listing<T>(begin: () => AsyncGenerator<T, void, undefined>): Listing<T> {
  const collect = async () => {
    const found: T[] = [];
    for await (const item of begin()) found.push(item);
    return found;
  };
  let all: Promise<T[]> | undefined;
  const once = () => {
    all ??= collect();
    return all;
  };
  return {
    [Symbol.asyncIterator]: begin,
    [Symbol.toStringTag]: 'Listing',
    // biome-ignore lint/suspicious/noThenProperty: awaiting a listing returns all of its items.
    then: (onDone, onError) => once().then(onDone, onError),
    catch: (onError) => once().catch(onError),
    finally: (onEnd) => once().finally(onEnd),
  };
}
