import type { Entry } from '../basics/entry.js';
import { MAX_EXPIRY_MS, MAX_TIMESTAMP_MS, MAX_WIRE_TTL_S } from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { MAX_LOGICAL, type Version } from '../basics/version.js';
import type { CborFields } from './cbor.js';
import { FieldReader, isCount, isJsonObject } from './fields.js';
import type { QuestionOf, ReplicaOp, ReplicaReply } from './requests.js';

/** Encodes and decodes the request and response of one replica operation. Absent fields are omitted. */
export interface OpCodec<Op extends ReplicaOp> {
  readonly question: (question: QuestionOf<Op>) => CborFields;
  readonly readQuestion: (fields: FieldReader) => QuestionOf<Op>;
  readonly reply: (reply: ReplicaReply<Op>) => CborFields;
  readonly readReply: (fields: FieldReader) => ReplicaReply<Op>;
}

type Present<T> = { readonly [Field in keyof T]?: Exclude<T[Field], undefined> };

/** Drops the fields that are `undefined`. */
export function present<T extends object>(fields: T): Present<T> {
  const kept: Partial<T> = {};
  for (const name in fields) if (fields[name] !== undefined) kept[name] = fields[name];
  return kept as Present<T>;
}

/** Returns a parser for an integer from 0 to `max`. */
export function upTo(max: number): (value: unknown) => number | undefined {
  return (value) => (isCount(value, max) ? value : undefined);
}

/**
 * Returns a parser for a list of at most `max` items. The whole list is invalid if `read` returns `undefined` for any
 * item.
 */
export function listOf<T>(
  max: number,
  read: (item: unknown) => T | undefined,
): (value: unknown) => readonly T[] | undefined {
  return (value) => {
    if (!Array.isArray(value) || value.length > max) return undefined;
    const items: T[] = [];
    for (const each of value) {
      const item = read(each);
      if (item === undefined) return undefined;
      items.push(item);
    }
    return items;
  };
}

export function versionFields(version: Version | undefined): readonly unknown[] | undefined {
  return version && [version.ms, version.logical, version.origin];
}

export function certainVersion(fields: FieldReader): Version {
  return fields.certain('version', readVersion) ?? { ms: 0, logical: 0, origin: '' };
}

export function readVersion(value: unknown): Version | undefined {
  const [ms, logical, origin] = Array.isArray(value) && value.length === 3 ? value : [];
  const isWhole = isCount(ms, MAX_TIMESTAMP_MS) && isCount(logical, MAX_LOGICAL) && isName(origin);
  return isWhole ? { ms, logical, origin } : undefined;
}

/** Reads a map with `read`. Returns `undefined` if the value is not a map or has an invalid field. */
export function readMap<T>(value: unknown, read: (fields: FieldReader) => T): T | undefined {
  if (!isJsonObject(value)) return undefined;
  const fields = new FieldReader(value);
  const result = read(fields);
  return fields.wrongField === undefined ? result : undefined;
}

export function entryFields({ key, bytes, ttlSeconds, expiresAtMs, version, keptUntilMs }: Entry): CborFields {
  const fields = { key, data: bytes, ttl: ttlSeconds, expires: expiresAtMs, version: versionFields(version) };
  return keptUntilMs === undefined ? fields : { ...fields, until: keptUntilMs };
}

/** The creation time is not sent, because it follows from the TTL and the expiry time. */
export function readEntry(value: unknown): Entry | undefined {
  const entry = readMap(value, (fields) => {
    const ttlSeconds = fields.count('ttl', MAX_WIRE_TTL_S);
    const expiresAtMs = fields.count('expires', MAX_EXPIRY_MS);
    const createdMs = expiresAtMs - ttlSeconds * 1000;
    const version = certainVersion(fields);
    const read = { key: fields.key('key'), bytes: fields.value('data'), createdMs, ttlSeconds, expiresAtMs, version };
    return fields.has('until') ? { ...read, keptUntilMs: fields.count('until', MAX_EXPIRY_MS) } : read;
  });
  return entry && entry.ttlSeconds > 0 && isCount(entry.createdMs, MAX_TIMESTAMP_MS) ? entry : undefined;
}

/** Returns a copy of the entry with all its times shifted by `byMs`. */
export function movedEntry(entry: Entry, byMs: number): Entry {
  const { key, bytes, createdMs, ttlSeconds, expiresAtMs, version, keptUntilMs } = entry;
  const moved = { key, bytes, createdMs: createdMs + byMs, ttlSeconds, expiresAtMs: expiresAtMs + byMs, version };
  return keptUntilMs === undefined ? moved : { ...moved, keptUntilMs: keptUntilMs + byMs };
}
