import type { Entry } from '../basics/entry.js';
import {
  MAX_EXPIRY_MS,
  MAX_ID_BYTES,
  MAX_KEY_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { MAX_LOGICAL, type Version } from '../basics/version.js';
import { CborInput, CborOutput } from './cbor-stream.js';
import type { Shift } from './field-table.js';
import { shiftedEntry } from './replica-fields.js';
import type { HeldKey, KeyVersion } from './requests.js';

// The compact form of repair's replies. A map for each entry would cost more time than storing the entry.
//
//     rows = [origins, [row, …]]
//     entry row = [key, ms, logical, origin's position, ttl, expires, until or 0, value]
//     listed row = [key, ms, logical, origin's position, size of the value, gone: 0 or 1, kept or 0]
//     key row = [key, ms, logical, origin's position]

const FIELDS = { rows: 2, entry: 8, listed: 7, key: 4 } as const;

export function encodeEntryRows(entries: readonly Entry[]): Uint8Array {
  return encodeRows(entries, FIELDS.entry, (out, { ttlSeconds, expiresAtMs, keptUntilMs = 0, bytes }) => {
    out.count(ttlSeconds);
    out.count(expiresAtMs);
    out.count(keptUntilMs);
    out.bytes(bytes);
  });
}

/** Returns `undefined` if the rows are malformed. The values share memory with `rows`. */
export function decodeEntryRows(rows: unknown, { entryMs }: Shift): readonly Entry[] | undefined {
  return decodeRows(rows, FIELDS.entry, (input, key, version): Entry => {
    const ttlSeconds = input.count(MAX_WIRE_TTL_S);
    const expiresAtMs = input.count(MAX_EXPIRY_MS);
    const keptUntilMs = input.count(MAX_EXPIRY_MS);
    const bytes = input.bytes(MAX_VALUE_BYTES);
    const entry = shiftedEntry(key, bytes, version, ttlSeconds, expiresAtMs, keptUntilMs || undefined, entryMs);
    if (entry === undefined) input.fault();
    return entry as Entry;
  });
}

export function encodeListedRows(items: readonly HeldKey[]): Uint8Array {
  return encodeRows(items, FIELDS.listed, (out, { bytes, gone, keptMs = 0 }) => {
    out.count(bytes);
    out.count(gone ? 1 : 0);
    out.count(keptMs);
  });
}

/** Returns `undefined` if the rows are malformed. */
export function decodeListedRows(rows: unknown): readonly HeldKey[] | undefined {
  return decodeRows(rows, FIELDS.listed, (input, key, version): HeldKey => {
    const item = { key, version, bytes: input.count(MAX_VALUE_BYTES) };
    if (input.count(1) === 1) Object.assign(item, { gone: true });
    const keptMs = input.count(MAX_EXPIRY_MS);
    return keptMs === 0 ? item : Object.assign(item, { keptMs });
  });
}

export function encodeKeyRows(keys: readonly string[], versions: readonly Version[]): Uint8Array {
  const rows = keys.map((key, at) => ({ key, version: versions[at] as Version }));
  return encodeRows(rows, FIELDS.key, () => undefined);
}

/** Returns `undefined` if the rows are malformed. */
export function decodeKeyRows(
  rows: unknown,
): { readonly keys: readonly string[]; readonly versions: readonly Version[] } | undefined {
  const items = decodeRows(rows, FIELDS.key, (_, key, version) => ({ key, version }));
  return items && { keys: items.map(({ key }) => key), versions: items.map(({ version }) => version) };
}

function encodeRows<Row extends KeyVersion>(
  rows: readonly Row[],
  fields: number,
  writeRest: (out: CborOutput, row: Row) => void,
): Uint8Array {
  const origins = new Map<string, number>();
  for (const { version } of rows) if (!origins.has(version.origin)) origins.set(version.origin, origins.size);
  const out = new CborOutput();
  out.list(FIELDS.rows);
  out.list(origins.size);
  for (const origin of origins.keys()) out.text(origin);
  out.list(rows.length);
  for (const row of rows) {
    const { ms, logical, origin } = row.version;
    out.list(fields);
    out.text(row.key);
    out.count(ms);
    out.count(logical);
    out.count(origins.get(origin) ?? 0);
    writeRest(out, row);
  }
  return out.take();
}

function decodeRows<Row>(
  bytes: unknown,
  fields: number,
  readRest: (input: CborInput, key: string, version: Version) => Row,
): readonly Row[] | undefined {
  if (!(bytes instanceof Uint8Array)) return undefined;
  const input = new CborInput(bytes);
  input.row(FIELDS.rows);
  const origins = input.items(MAX_REPLICA_ITEMS, () => input.name(MAX_ID_BYTES));
  const rows = input.items(MAX_REPLICA_ITEMS, () => {
    input.row(fields);
    const key = input.text(MAX_KEY_BYTES);
    if (key === '') input.fault();
    const ms = input.count(MAX_TIMESTAMP_MS);
    const logical = input.count(MAX_LOGICAL);
    return readRest(input, key, { ms, logical, origin: origins[input.count(origins.length - 1)] ?? '' });
  });
  return input.isWhole ? rows : undefined;
}
