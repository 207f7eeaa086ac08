import { hostname } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { printable } from '../../basics/text.js';
import { claimIn, holdingOf, isOfAgent, valueText } from '../../client/claim-text.js';
import { NotEncrypted, NotReadable } from '../../client/errors.js';
import { within } from '../../client/time.js';
import type { Entry, Repram } from '../../client/types.js';
import { isEncrypted } from '../../contract/http-api.js';
import { quoted } from '../../runtime/text.js';
import { isJsonObject } from '../../wire/fields.js';
import { abridged } from '../text-width.js';

/** The name only improves a message, so a slow node must not delay the command for long. */
const READ_MS = 2000;
const MAX_NAME_CHARS = 200;

/** The value that the `claim` command stores in its lock. */
export function ownName(): { readonly host: string; readonly pid: number } {
  return { host: hostname(), pid: process.pid };
}

/** Returns words that follow "locked by", or `undefined` if the key is free, is ours by now, or can't be read. */
export async function describeHolder(client: Repram, key: string, signal: AbortSignal): Promise<string | undefined> {
  try {
    const entry = await within(READ_MS, signal, (limited) => client.getEntry(key, { quorum: true, signal: limited }));
    return entry && holderOf(entry);
  } catch (error) {
    if (error instanceof NotEncrypted) return 'a client without a secret';
    return error instanceof NotReadable ? 'a client with another secret' : undefined;
  }
}

function holderOf(entry: Entry): string | undefined {
  if (isEncrypted(entry.bytes())) return 'a client that encrypts its values';
  const claim = claimIn(entry);
  if (claim === undefined) return `a plain value (it expires in ${entry.expiresIn} s)`;
  if (isDeepStrictEqual(claim.value, ownName())) return undefined;
  const { holder, value } = holdingOf(claim);
  if (isOfAgent(claim)) return holder === undefined ? 'an agent' : `the agent ${quoted(holder, MAX_NAME_CHARS)}`;
  if (holder === undefined) return nameOf(value);
  const isRedundant = value === undefined || (isProcess(value) && holder === `${value.host}:${value.pid}`);
  return quoted(holder, MAX_NAME_CHARS) + (isRedundant ? '' : ` (${nameOf(value)})`);
}

function isProcess(value: unknown): value is ReturnType<typeof ownName> {
  return isJsonObject(value) && typeof value['host'] === 'string' && Number.isInteger(value['pid']);
}

function nameOf(value: unknown): string {
  if (value === undefined) return 'a client that gave no name';
  if (typeof value === 'string') return quoted(value, MAX_NAME_CHARS);
  if (isProcess(value)) return `process ${value.pid} on ${quoted(value.host, MAX_NAME_CHARS)}`;
  return printable(abridged(valueText(value) ?? '', MAX_NAME_CHARS));
}
