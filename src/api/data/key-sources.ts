import type { Entry } from '../../basics/entry.js';
import { MAX_LISTED_KEYS } from '../../basics/limits.js';
import type { Lookup, Unsure } from '../../cluster/calls/lookups.js';
import { RETRY, type Reply, textReply } from '../../network/http/replies.js';
import type { KeyQuery } from '../../ports/store.js';
import type { ListedKey } from '../../ports/uplink.js';
import type { PageQuery } from '../../replication/member-lookups.js';
import type { ListOutcome } from '../../replication/quorum-lister.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import { MAX_INLINE_BYTES } from '../calls/inline-values.js';
import { failedRead } from '../calls/value-checks.js';
import type { Core } from '../parts/core.js';

/** Number of values that one request reads at once. */
const VALUES_AT_A_TIME = 128;
/** How many of those may be large. Each may be 10 MiB. */
const LARGE_AT_A_TIME = 8;

/** The other nodes, as the source of a listing or of a read of many keys. No method rejects. */
export interface KeySource {
  list(query: PageQuery): Promise<ListOutcome | Unsure>;
  read(item: ListedKey): ReadOutcome | Promise<ReadOutcome | Lookup>;
  mayBeLarge(key: string): boolean;
}

/**
 * Returns `undefined` if the store alone can answer.
 *
 * @param wantsCurrent the call has `current=true`
 */
export function sourceOf(
  { store, cluster: { calls } }: Pick<Core, 'store' | 'cluster'>,
  wantsCurrent: boolean,
): KeySource | undefined {
  const { lookups } = calls;
  const mayBeLarge = (key: string): boolean => {
    const stored = store.get(key);
    return !lookups.trusts(key, stored) || (stored?.bytes.byteLength ?? 0) > MAX_INLINE_BYTES;
  };
  if (wantsCurrent && calls.weakness === undefined) {
    const read: KeySource['read'] = (item) => {
      const entry = calls.copyOf(item);
      return entry ? { kind: 'found', entry } : calls.read(item.key);
    };
    return { list: (query) => calls.list(query), read, mayBeLarge };
  }
  if (lookups.trustsAll) return undefined;
  const list: KeySource['list'] = async (query) => {
    const page = await lookups.keys(query);
    return page.kind === 'unsure' ? page : { ...page, items: page.keys.map((key) => ({ key })) };
  };
  return { list, read: ({ key }) => lookups.find(key), mayBeLarge };
}

/** Thrown if the source can't answer. */
class UnsureError extends Error {}

/** Returns a 503 for an `UnsureError`, and throws any other error again. */
export function unsureReply(error: unknown): Reply {
  if (!(error instanceof UnsureError)) throw error;
  return textReply(503, error.message, RETRY);
}

/** Yields the entries of the keys in order and in batches, with `undefined` for a missing key. Throws `UnsureError`. */
export async function* entriesOf(
  source: KeySource,
  items: readonly ListedKey[],
): AsyncGenerator<readonly (Entry | undefined)[], void, undefined> {
  for (let at = 0; at < items.length; ) {
    const reads: ReturnType<KeySource['read']>[] = [];
    for (let large = 0; at < items.length && reads.length < VALUES_AT_A_TIME && large < LARGE_AT_A_TIME; ) {
      const item = items[at++] as ListedKey;
      if (source.mayBeLarge(item.key)) large++;
      reads.push(source.read(item));
    }
    yield (await Promise.all(reads)).map(entryIn);
  }
}

function entryIn(outcome: ReadOutcome | Lookup): Entry | undefined {
  if (outcome.kind === 'found') return outcome.entry;
  if (outcome.kind === 'absent') return undefined;
  throw new UnsureError(failedRead(outcome).text);
}

/** Yields the enclave's keys under the sorted prefixes, a page at a time. Throws `UnsureError`. */
export async function* pagesOf(
  source: KeySource,
  prefixes: readonly string[],
  { cursor: start, limit = MAX_LISTED_KEYS, onlyLocks }: Pick<KeyQuery, 'cursor' | 'limit' | 'onlyLocks'>,
): AsyncGenerator<readonly ListedKey[], void, undefined> {
  // One extra key shows whether there is another page.
  const size = Math.min(limit + 1, MAX_LISTED_KEYS);
  const query = { limit: size, ...(onlyLocks && { onlyLocks }) };
  for (const prefix of prefixes) {
    let cursor = start;
    do {
      const page = await source.list({ ...query, prefix, ...(cursor !== undefined && { cursor }) });
      if (page.kind !== 'listed') throw new UnsureError(failedRead(page).text);
      yield page.items.filter(({ key }) => key.startsWith(prefix));
      cursor = page.nextCursor;
    } while (cursor !== undefined);
  }
}
