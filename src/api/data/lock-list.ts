// The body of `GET /v1/locks`.
import type { Entry } from '../../basics/entry.js';
import { isLock } from '../../basics/version.js';
import { claimIn, holdingOf, valueText } from '../../client/claim-text.js';
import { isEncrypted } from '../../contract/http-api.js';
import type { KeyQuery, Store } from '../../ports/store.js';
import { ownKeys } from '../../replication/member-lookups.js';
import { endOfTurn } from '../../runtime/real-time.js';
import { inlineEntry, MAX_INLINE_BYTES } from '../calls/inline-values.js';
import type { Core } from '../parts/core.js';
import { entriesOf, type KeySource, pagesOf } from './key-sources.js';

export const MAX_LOCKS = 1000;

/** A page ends after this long. Nodes of 0.10.0 list all keys, and millions of those would make the call time out. */
const SEARCH_MS = 1000;

/** A page also ends once its text has this many characters. */
const PAGE_LENGTH = 1024 * 1024;

type LockCore = Pick<Core, 'clock' | 'store' | 'jobs'>;

/**
 * Generates one page as JSON, like `keyList`. Throws `UnsureError`.
 *
 * @param source `undefined` if the store alone can answer
 */
export async function* lockList(
  core: LockCore,
  source: KeySource | undefined,
  prefixes: readonly string[],
  { limit = MAX_LOCKS, ...start }: Pick<KeyQuery, 'cursor' | 'limit'>,
): AsyncGenerator<Buffer, Buffer, undefined> {
  const endMs = core.clock.monotonicMs() + SEARCH_MS;
  const locks: string[] = [];
  const page = (next?: string): Buffer =>
    Buffer.from(`{"locks":[${locks.join(',')}]${next === undefined ? '' : `,"next_cursor":${JSON.stringify(next)}`}}`);
  let length = 0;
  let last: string | undefined;
  for await (const { key, lock } of search(source ?? ownSource(core.store), prefixes, start)) {
    const isFull = locks.length >= Math.min(limit, MAX_LOCKS) || length >= PAGE_LENGTH;
    if (lock && isFull) return page(last);
    if (last !== undefined && core.clock.monotonicMs() >= endMs) return page(last);
    last = key;
    if (lock === undefined) continue;
    const json = JSON.stringify(lockJson(core, lock));
    locks.push(json);
    length += json.length;
  }
  return page();
}

/** Yields the locks in order. In between, it yields some other keys to show how far it has come. */
async function* search(
  source: KeySource,
  prefixes: readonly string[],
  start: Pick<KeyQuery, 'cursor'>,
): AsyncGenerator<{ readonly key: string; readonly lock?: Entry }> {
  for await (const keys of pagesOf(source, prefixes, { ...start, onlyLocks: true })) {
    // Only a read can tell if a key was listed without its version.
    const candidates = keys.filter(({ version }) => version === undefined || isLock(version));
    for await (const entries of entriesOf(source, candidates))
      for (const entry of entries) if (entry) yield { key: entry.key, ...(isLock(entry.version) && { lock: entry }) };
    const last = keys.at(-1);
    if (last !== undefined && last !== candidates.at(-1)) yield { key: last.key };
  }
}

function ownSource(store: Store): KeySource {
  return {
    list: async (query) => {
      // Lets other requests run between two pages.
      await endOfTurn();
      const { keys, nextCursor } = ownKeys(store, query);
      return { kind: 'listed', items: keys.map((key) => ({ key, version: store.lastVersion(key) })), nextCursor };
    },
    read: ({ key }) => {
      const entry = store.get(key);
      return entry ? { kind: 'found', entry } : { kind: 'absent' };
    },
    mayBeLarge: () => false,
  };
}

function lockJson({ clock, jobs }: LockCore, entry: Entry): object {
  const item = inlineEntry(entry, MAX_INLINE_BYTES, clock);
  const text = (): string => ('value_omitted' in item ? '' : Buffer.from(entry.bytes).toString());
  const { holder, value, heldSince } = holdingOf(claimIn({ text }));
  return {
    ...item,
    holder,
    claim_value: valueText(value),
    held_since: heldSince,
    waiting: jobs.turns.hasWaiters(entry.key),
    encrypted: isEncrypted(entry.bytes),
  };
}
