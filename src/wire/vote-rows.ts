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
import { CborInput, CborOutput, HEAD_BYTES } from './cbor-stream.js';
import { isKey } from './fields.js';
import type { BlockedKey, Told } from './votes.js';
import {
  type Decided,
  MAX_FORMER,
  MAX_RECEIPTS_CHARS,
  MIN_FORMER,
  type RegisterRecord,
  type StepResult,
  type VoteStep,
} from './votes.js';

/**
 * The encoding of per-key voting data. A message can contain thousands of rows, so they are packed into one byte string
 * as CBOR items without field names. An optional field is a list of zero or one items.
 *
 *     step = kind, key, ballot, with value, [decided], and for `offer` 1, replaces value
 *     result = kind, and for `told` [ballot], [decided], [held], is decided; for `refused` the ballot; for
 *              `waiting` the milliseconds
 *     record = key, [ballot], [decided]
 *     decided = version, [former version, …], ttl, expires, until, [value]
 *     more = [hold], [former version beyond the eighth, …]
 *     receipts = time of the last loss, [[text], …]
 *     blocked key = hash, milliseconds
 *     ballot, version = ms, logical, origin
 */
const KINDS: readonly VoteStep['kind'][] = ['look', 'prepare', 'accept', 'offer', 'commit'];
const RESULTS: readonly StepResult['kind'][] = [
  'told',
  'refused',
  'accepted',
  'full',
  'unsaved',
  'waiting',
  // Code 6 is unused.
  'declined',
  'declined',
];

/** Maximum number of UTF-8 bytes per UTF-16 code unit. */
const MAX_UNIT_BYTES = 3;
/** Maximum number of CBOR item headers in one row, not counting those of the row's versions. */
const ROW_HEADS = 16;

export function encodeSteps(steps: readonly VoteStep[]): Uint8Array {
  const size = steps.reduce((sum, { key, ballot, decided }) => sum + sizeOf(key, [ballot], [decided]), HEAD_BYTES);
  const out = new CborOutput(size);
  out.list(steps.length);
  for (const { kind, key, ballot, withValue, decided, replacesValue } of steps) {
    out.count(KINDS.indexOf(kind));
    out.text(key);
    writeVersion(out, ballot);
    out.count(withValue ? 1 : 0);
    writeOptional(out, decided, writeDecided);
    if (kind !== 'offer') continue;
    out.count(1);
    out.count(replacesValue ? 1 : 0);
  }
  return out.take();
}

export function decodeSteps(bytes: Uint8Array): readonly VoteStep[] | undefined {
  return rowsIn(bytes, (input) => {
    const kind = KINDS[input.count(KINDS.length - 1)] as VoteStep['kind'];
    const key = readKey(input);
    const ballot = readVersion(input);
    const withValue = input.count(1) === 1;
    const decided = readOptional(input, readDecided);
    if (kind === 'offer') {
      input.count(1);
      return { kind, key, ballot, decided, replacesValue: input.count(1) === 1 };
    }
    return { kind, key, ballot, decided, withValue: withValue || undefined };
  });
}

export function encodeResults(results: readonly StepResult[]): Uint8Array {
  const size = results.reduce((sum, result) => {
    if (result.kind === 'told') return sum + sizeOf('', [result.accepted], [result.decided, result.held]);
    return sum + sizeOf('', result.kind === 'refused' ? [result.promised] : [], []);
  }, HEAD_BYTES);
  const out = new CborOutput(size);
  out.list(results.length);
  for (const result of results) {
    out.count(RESULTS.lastIndexOf(result.kind));
    if (result.kind === 'refused') writeVersion(out, result.promised);
    if (result.kind === 'waiting') out.count(result.waitMs);
    if (result.kind === 'told') writeTold(out, result);
  }
  return out.take();
}

function writeTold(out: CborOutput, { accepted, decided, held, isDecided }: Told): void {
  writeOptional(out, accepted, writeVersion);
  writeOptional(out, decided, writeDecided);
  writeOptional(out, held, writeDecided);
  out.count(isDecided ? 1 : 0);
}

export function decodeResults(bytes: Uint8Array): readonly StepResult[] | undefined {
  return rowsIn(bytes, (input) => {
    const kind = RESULTS[input.count(RESULTS.length - 1)] as StepResult['kind'];
    if (kind === 'refused') return { kind, promised: readVersion(input) };
    if (kind === 'waiting') return { kind, waitMs: input.count(MAX_EXPIRY_MS) };
    if (kind !== 'told') return { kind };
    const accepted = readOptional(input, readVersion);
    const decided = readOptional(input, readDecided);
    const held = readOptional(input, readDecided);
    const isDecided = input.count(1) === 1;
    return {
      kind,
      ...(accepted && { accepted }),
      ...(decided && { decided }),
      ...(held && { held }),
      ...(isDecided && { isDecided }),
    };
  });
}

export function encodeRecords(records: readonly RegisterRecord[]): Uint8Array {
  const size = records.reduce(
    (sum, { key, accepted, decided }) => sum + sizeOf(key, [accepted], [decided]),
    HEAD_BYTES,
  );
  const out = new CborOutput(size);
  out.list(records.length);
  for (const { key, accepted, decided } of records) {
    out.text(key);
    writeOptional(out, accepted, writeVersion);
    writeOptional(out, decided, writeDecided);
  }
  return out.take();
}

export function decodeRecords(bytes: Uint8Array): readonly RegisterRecord[] | undefined {
  return rowsIn(bytes, (input) => {
    const key = readKey(input);
    const accepted = readOptional(input, readVersion);
    const decided = readOptional(input, readDecided);
    return { key, ...(accepted && { accepted }), ...(decided && { decided }) };
  });
}

export type VoteRow = VoteStep | StepResult | RegisterRecord;

function decidedIn(row: VoteRow | undefined): Decided | undefined {
  return row !== undefined && 'decided' in row ? row.decided : undefined;
}

/** Encodes the hold and the long history of each row's decision. Returns `undefined` if no row has either. */
export function encodeMore(rows: readonly VoteRow[]): Uint8Array | undefined {
  const all = rows.map(decidedIn);
  if (!all.some((each) => each && (each.holdSeconds !== undefined || each.former.length > MIN_FORMER)))
    return undefined;
  const older = all.map((each) => each?.former.slice(MIN_FORMER) ?? []);
  const out = new CborOutput(older.reduce((sum, versions) => sum + sizeOf('', versions, []), HEAD_BYTES));
  out.list(all.length);
  for (const [at, versions] of older.entries()) {
    writeOptional(out, all[at]?.holdSeconds, (to, seconds) => to.count(seconds));
    writeVersions(out, versions);
  }
  return out.take();
}

/** Adds the output of `encodeMore` to rows that were just decoded. Returns `undefined` if it doesn't fit them. */
export function addMore<Row extends VoteRow>(rows: readonly Row[], bytes: Uint8Array): readonly Row[] | undefined {
  let at = 0;
  const more = rowsIn(bytes, (input) => {
    const decided = decidedIn(rows[at++]);
    const holdSeconds = readOptional(input, (from) => from.count(MAX_WIRE_TTL_S));
    const older = input.items(MAX_FORMER - MIN_FORMER, readVersion);
    return decided && Object.assign(decided, { holdSeconds, former: decided.former.concat(older) });
  });
  return more?.length === rows.length ? rows : undefined;
}

/** Encodes the sender's `lossMs`, and the receipts of each row's decision. Returns `undefined` if there are none. */
export function encodeReceipts(rows: readonly VoteRow[], lossMs = 0): Uint8Array | undefined {
  const all = rows.map((row) => decidedIn(row)?.receipts);
  if (lossMs === 0 && all.every((text) => text === undefined)) return undefined;
  const chars = all.reduce((sum, text = '') => sum + text.length, 0);
  const out = new CborOutput(2 * (all.length + 1) * HEAD_BYTES + chars * MAX_UNIT_BYTES);
  out.count(lossMs);
  out.list(all.length);
  for (const text of all) writeOptional(out, text, (to, each) => to.text(each));
  return out.take();
}

/** Adds receipts to rows that were just decoded, and returns `lossMs`. Returns `undefined` if they don't fit the rows. */
export function addReceipts(rows: readonly VoteRow[], bytes: Uint8Array): number | undefined {
  const input = new CborInput(bytes);
  const lossMs = input.count(MAX_TIMESTAMP_MS);
  if (input.list(rows.length) !== rows.length) return undefined;
  for (const row of rows) {
    const receipts = readOptional(input, (from) => from.text(MAX_RECEIPTS_CHARS * MAX_UNIT_BYTES));
    const decided = decidedIn(row);
    if (decided !== undefined) Object.assign(decided, { receipts });
  }
  return input.isWhole ? lossMs : undefined;
}

export function encodeBlockedKeys(keys: readonly BlockedKey[]): Uint8Array {
  const out = new CborOutput((2 * keys.length + 1) * HEAD_BYTES);
  out.list(keys.length);
  for (const [hash, leftMs] of keys) {
    out.count(hash);
    out.count(leftMs);
  }
  return out.take();
}

export function decodeBlockedKeys(bytes: Uint8Array): readonly BlockedKey[] | undefined {
  return rowsIn(bytes, (input) => [input.count(Number.MAX_SAFE_INTEGER), input.count(MAX_EXPIRY_MS)]);
}

/** Returns `undefined` unless the input is exactly a list of valid rows. Never throws. */
function rowsIn<Row>(bytes: Uint8Array, read: (input: CborInput) => Row): readonly Row[] | undefined {
  const input = new CborInput(bytes);
  const rows = input.items(MAX_REPLICA_ITEMS, read);
  return input.isWhole ? rows : undefined;
}

/** Returns an upper bound on the encoded size of a row, in bytes. */
function sizeOf(
  key: string,
  versions: readonly (Version | undefined)[],
  all: readonly (Decided | undefined)[],
): number {
  let size = ROW_HEADS * HEAD_BYTES + key.length * MAX_UNIT_BYTES;
  for (const version of versions) size += sizeOfVersion(version);
  for (const decided of all) {
    if (decided === undefined) continue;
    const { version, former, bytes } = decided;
    size += sizeOfVersion(version) + ROW_HEADS * HEAD_BYTES + (bytes?.byteLength ?? 0);
    for (const each of former) size += sizeOfVersion(each);
  }
  return size;
}

function sizeOfVersion(version: Version | undefined): number {
  return version === undefined ? 0 : 3 * HEAD_BYTES + version.origin.length * MAX_UNIT_BYTES;
}

function writeOptional<T>(out: CborOutput, value: T | undefined, write: (out: CborOutput, value: T) => void): void {
  out.list(value === undefined ? 0 : 1);
  if (value !== undefined) write(out, value);
}

function readOptional<T>(input: CborInput, read: (input: CborInput) => T): T | undefined {
  return input.list(1) === 1 ? read(input) : undefined;
}

function writeVersion(out: CborOutput, { ms, logical, origin }: Version): void {
  out.count(ms);
  out.count(logical);
  out.text(origin);
}

function writeVersions(out: CborOutput, versions: readonly Version[]): void {
  out.list(versions.length);
  for (const each of versions) writeVersion(out, each);
}

function readVersion(input: CborInput): Version {
  return { ms: input.count(MAX_TIMESTAMP_MS), logical: input.count(MAX_LOGICAL), origin: input.text(MAX_ID_BYTES) };
}

function readKey(input: CborInput): string {
  const key = input.text(MAX_KEY_BYTES);
  if (!isKey(key)) input.fault();
  return key;
}

function writeDecided(out: CborOutput, decided: Decided): void {
  const { version, former, ttlSeconds, expiresAtMs, untilMs, bytes } = decided;
  writeVersion(out, version);
  writeVersions(out, former.slice(0, MIN_FORMER));
  out.count(ttlSeconds);
  out.count(expiresAtMs);
  out.count(untilMs);
  writeOptional(out, bytes, (to, value) => to.bytes(value));
}

function readDecided(input: CborInput): Decided {
  const version = readVersion(input);
  const former = input.items(MIN_FORMER, readVersion);
  const ttlSeconds = input.count(MAX_WIRE_TTL_S);
  const expiresAtMs = input.count(MAX_EXPIRY_MS);
  const untilMs = input.count(MAX_EXPIRY_MS);
  const bytes = readOptional(input, (from) => from.bytes(MAX_VALUE_BYTES));
  return { version, former, ttlSeconds, holdSeconds: undefined, expiresAtMs, untilMs, bytes, receipts: undefined };
}
