import { claimIn } from '../client/claim-text.js';
import type { ValueMetadata } from '../client/connection/stream.js';
import { askJson, pathOf, Refusal } from './call.js';
import { client } from './changes.js';
import { byId } from './dom.js';
import { duration } from './format.js';
import { liveList, PAGE_ROWS, type Row } from './list.js';
import { rememberField } from './tab-storage.js';
import { bytesIn, shownValue } from './value.js';

/** The value is absent if it is too large for a listing. */
type StoredLock = Pick<ValueMetadata, 'key' | 'etag' | 'lock' | 'value' | 'value_base64'>;

interface LockJson extends StoredLock {
  readonly remaining_ttl: number;
  readonly holder?: string;
  readonly claim_value?: string;
  readonly held_since?: string;
  readonly waiting: boolean;
  readonly encrypted: boolean;
}

/** A release fails, and is retried, if the holder renews the lock between our read and our delete. */
const RELEASE_TRIES = 3;

/** Spells out the month, because 05/01 means different days to different readers. */
const DATE_AND_TIME = { dateStyle: 'medium', timeStyle: 'medium' } as const;

export function startLocksView(): void {
  const field = rememberField('lock-prefix', byId('lock-prefix'));
  const list = liveList(byId('locks'), async (cursor, signal) => {
    const prefix = field.value;
    const path = pathOf('v1/locks', { prefix, cursor, current: 'true', limit: PAGE_ROWS });
    const { locks, next_cursor: next } = await askJson<{ locks: LockJson[]; next_cursor?: string }>(path, { signal });
    const empty = prefix === '' ? 'No locks are held.' : 'No locks start with this prefix.';
    return { items: locks.map(lockRow), next, empty };
  });
  field.addEventListener('input', () => list.restart());
}

function lockRow(lock: LockJson): Row {
  const { key, holder, held_since: since, claim_value: text = '', encrypted } = lock;
  const facts = [
    holder === undefined ? `holder ${encrypted ? 'encrypted' : 'unnamed'}` : `held by ${holder}`,
    ...(since === undefined ? [] : [`since ${new Date(since).toLocaleString('en-GB', DATE_AND_TIME)}`]),
    `${duration(1000 * lock.remaining_ttl)} left unless renewed`,
    ...(lock.waiting ? ['others are waiting'] : []),
  ];
  const details = isListed(lock) ? shownValue(bytesIn(lock.value, lock.value_base64)).text : '(too large to list)';
  const warning = `If ${holder ?? 'its holder'} is still running, it keeps working until it notices, alongside the next holder.`;
  const run = () => release(lock);
  return { name: key, facts, text, details, actions: [{ verb: 'Release', subject: `lock "${key}"`, warning, run }] };
}

function isListed({ value, value_base64: base64 }: StoredLock): boolean {
  return (value ?? base64) !== undefined;
}

const UNSURE =
  "The lock was renewed or has another holder, and this page can't read it to tell which. " +
  'Release it anyway, no matter who holds it?';

/** A later holder may have taken the lock while the user was reading the question. It is spared unless they agree. */
async function release(seen: LockJson, isOfAnyHolder = false): Promise<string> {
  const { key } = seen;
  for (let tries = 0; tries < RELEASE_TRIES; tries++) {
    const read = { method: 'POST', body: JSON.stringify({ keys: [key] }) };
    const [now] = (await askJson<{ keys: StoredLock[] }>('v1/read?current=true', read)).keys;
    if (!now?.lock) return 'Nothing changed: the lock was already free.';
    if (!isOfAnyHolder && !isSameClaim(seen, now)) return releaseChanged(seen);
    if (await client.delete(key, { etag: now.etag })) return 'Released.';
  }
  throw new Refusal('The lock keeps changing. Try again.');
}

async function releaseChanged(seen: LockJson): Promise<string> {
  if (hasHolderId(seen)) return 'Nothing changed: the lock has another holder now.';
  const isReadable = isListed(seen) && !seen.encrypted;
  if (isReadable) throw new Refusal('The lock was renewed or has another holder. Check its row, and try again.');
  return confirm(UNSURE) ? release(seen, true) : 'Nothing changed: the lock may have another holder now.';
}

/** A renewal stores the same text. That only proves the holder if the text has a random id. */
function isSameClaim(seen: StoredLock, now: StoredLock): boolean {
  return seen.etag === now.etag || (hasHolderId(seen) && seen.value === now.value);
}

/** Our clients' locks have one. A lock that was taken over plain HTTP may have any value. */
function hasHolderId({ value = '' }: StoredLock): boolean {
  return claimIn({ text: () => value }) !== undefined;
}
