import { durationText } from '../../basics/duration.js';
import { valueText } from '../../client/claim-text.js';
import type { LockInfo } from '../../client/types.js';
import { type ClientFlags, print } from '../client-options.js';
import { readingClient } from '../cluster-client.js';
import type { CliIo } from '../io.js';
import { abridged } from '../text-width.js';

const MAX_VALUE_CHARS = 60;
const HEADER = ['LOCK', 'HOLDER', 'HELD FOR', 'EXPIRES IN', 'WAITING', { name: 'VALUE', usual: ['-'] }];

/** `locks`: lists the locks and their holders. */
export async function runLocks(io: CliIo, prefix = '', flags: ClientFlags): Promise<number> {
  const locks = await (await readingClient(io, flags)).locks(prefix);
  return print(io, flags, { locks: locks.map(jsonOf) }, HEADER, locks.map(rowOf), 'no locks');
}

function jsonOf({ key, holder, value, heldSince, ttl, expiresIn, version, waiting, readable }: LockInfo): object {
  const times = { held_since: heldSince, original_ttl: ttl, remaining_ttl: expiresIn };
  return { key, holder, claim_value: valueText(value), ...times, etag: version, waiting, readable };
}

function rowOf({ key, holder, value, heldSince, expiresIn, waiting, readable }: LockInfo): string[] {
  const heldSeconds = heldSince && Math.max(0, Math.floor((Date.now() - heldSince.getTime()) / 1000));
  return [
    key,
    readable ? (holder ?? '-') : '(secret differs)',
    heldSeconds === undefined ? '-' : durationText(1000 * heldSeconds),
    durationText(1000 * expiresIn),
    waiting ? 'yes' : 'no',
    abridged(valueText(value) ?? '-', MAX_VALUE_CHARS),
  ];
}
