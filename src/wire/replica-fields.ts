import { type Entry, NO_BYTES } from '../basics/entry.js';
import { MAX_EXPIRY_MS, MAX_TIMESTAMP_MS, MAX_VALUE_BYTES, MAX_WIRE_TTL_S } from '../basics/limits.js';
import { fitsUtf8, isName } from '../basics/text.js';
import { MAX_LOGICAL, type Version } from '../basics/version.js';
import type { Shift, Table } from './field-table.js';
import { isCount, isJsonObject, isKey, type JsonObject } from './fields.js';
import type { QuestionOf, ReplicaOp, ReplicaReply } from './requests.js';

// Parsers for the values in replica messages. Each returns `undefined` if its value is invalid.

/** The fields of an operation's request and response, besides those that all operations have. */
export interface OpTables<Op extends ReplicaOp> {
  readonly question: Table<Omit<QuestionOf<Op>, 'op' | 'purges'>>;
  readonly reply: Table<Omit<ReplicaReply<Op>, 'op' | 'purges'>>;
}

/** Returns a parser for an integer from 0 to `max`. */
export function upTo(max: number): (value: unknown) => number | undefined {
  return (value) => (isCount(value, max) ? value : undefined);
}

export const readCount: (value: unknown) => number | undefined = upTo(Number.MAX_SAFE_INTEGER);

export function textUpTo(maxBytes: number): (value: unknown) => string | undefined {
  return (value) => (typeof value === 'string' && fitsUtf8(value, maxBytes) ? value : undefined);
}

export function nameUpTo(maxBytes: number): (value: unknown) => string | undefined {
  return (value) => (isName(value, maxBytes) ? value : undefined);
}

export function readKey(value: unknown): string | undefined {
  return isKey(value) ? value : undefined;
}

export function readValue(value: unknown): Uint8Array | undefined {
  return value instanceof Uint8Array && value.byteLength <= MAX_VALUE_BYTES ? value : undefined;
}

/** Returns a parser for a list of at most `max` items. One invalid item makes the whole list invalid. */
export function listOf<T, Context = void>(
  max: number,
  read: (item: unknown, context: Context) => T | undefined,
): (value: unknown, context: Context) => readonly T[] | undefined {
  return (value, context) => {
    if (!Array.isArray(value) || value.length > max) return undefined;
    const items: T[] = [];
    for (const each of value) {
      const item = read(each, context);
      if (item === undefined) return undefined;
      items.push(item);
    }
    return items;
  };
}

export function versionFields(version: Version | undefined): readonly unknown[] | undefined {
  return version && [version.ms, version.logical, version.origin];
}

export function readVersion(value: unknown): Version | undefined {
  const [ms, logical, origin] = Array.isArray(value) && value.length === 3 ? value : [];
  const isWhole = isCount(ms, MAX_TIMESTAMP_MS) && isCount(logical, MAX_LOGICAL) && isName(origin);
  return isWhole ? { ms, logical, origin } : undefined;
}

export function entryFields({ key, bytes, ttlSeconds, expiresAtMs, version, keptUntilMs }: Entry): JsonObject {
  return {
    key,
    data: bytes,
    ttl: ttlSeconds,
    expires: expiresAtMs,
    version: versionFields(version),
    until: keptUntilMs,
  };
}

export function readEntry(value: unknown, { entryMs }: Shift): Entry | undefined {
  const { key, data = NO_BYTES, ttl, expires, version: row, until } = isJsonObject(value) ? value : ({} as JsonObject);
  const bytes = readValue(data);
  const version = readVersion(row);
  const isWhole = isKey(key) && bytes !== undefined && version !== undefined;
  const hasLifetime = isCount(ttl, MAX_WIRE_TTL_S) && isCount(expires, MAX_EXPIRY_MS);
  if (!isWhole || !hasLifetime) return undefined;
  if (until !== undefined && !isCount(until, MAX_EXPIRY_MS)) return undefined;
  return shiftedEntry(key, bytes, version, ttl, expires, until, entryMs);
}

/** Builds a received entry, and adds `byMs` to its times. The creation time isn't sent, but must be valid too. */
export function shiftedEntry(
  key: string,
  bytes: Uint8Array,
  version: Version,
  ttlSeconds: number,
  expiresAtMs: number,
  keptUntilMs: number | undefined,
  byMs: number,
): Entry | undefined {
  const createdMs = expiresAtMs - ttlSeconds * 1000;
  if (ttlSeconds === 0 || !isCount(createdMs, MAX_TIMESTAMP_MS)) return undefined;
  const entry = { key, bytes, createdMs: createdMs + byMs, ttlSeconds, expiresAtMs: expiresAtMs + byMs, version };
  return keptUntilMs === undefined ? entry : Object.assign(entry, { keptUntilMs: keptUntilMs + byMs });
}
