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
import { CborInput, CborOutput, MAX_UNIT_BYTES } from './cbor-stream.js';
import { isKey } from './fields.js';
import {
  type BlockedKey,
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

/** A row that was just decoded. The fields that travel beside the rows are added in place. */
type Draft<Row> = { -readonly [Name in keyof Row]: Row[Name] };

export function encodeSteps(steps: readonly VoteStep[]): Uint8Array {
  return rowsOut(steps, (out, { kind, key, ballot, withValue, decided, replacesValue }) => {
    out.count(KINDS.indexOf(kind));
    out.text(key);
    writeVersion(out, ballot);
    out.count(withValue ? 1 : 0);
    writeOptional(out, decided, writeDecided);
    if (kind !== 'offer') return;
    out.count(1);
    out.count(replacesValue ? 1 : 0);
  });
}

/** @param byMs is added to the times of each decision, here and in the other decoders */
export function decodeSteps(bytes: unknown, byMs: number): readonly Draft<VoteStep>[] | undefined {
  return rowsIn(bytes, (input) => {
    const kind = KINDS[input.count(KINDS.length - 1)] as VoteStep['kind'];
    const key = readKey(input);
    const ballot = readVersion(input);
    const withValue = input.count(1) === 1;
    const decided = readDecided(input, byMs);
    if (kind !== 'offer') return { kind, key, ballot, decided, withValue: withValue || undefined };
    input.count(1);
    return { kind, key, ballot, decided, replacesValue: input.count(1) === 1 };
  });
}

export function encodeResults(results: readonly StepResult[]): Uint8Array {
  return rowsOut(results, (out, result) => {
    out.count(RESULTS.lastIndexOf(result.kind));
    if (result.kind === 'refused') writeVersion(out, result.promised);
    if (result.kind === 'waiting') out.count(result.waitMs);
    if (result.kind !== 'told') return;
    writeOptional(out, result.accepted, writeVersion);
    writeOptional(out, result.decided, writeDecided);
    writeOptional(out, result.held, writeDecided);
    out.count(result.isDecided ? 1 : 0);
  });
}

export function decodeResults(bytes: unknown, byMs: number): readonly StepResult[] | undefined {
  return rowsIn(bytes, (input) => {
    const kind = RESULTS[input.count(RESULTS.length - 1)] as StepResult['kind'];
    if (kind === 'refused') return { kind, promised: readVersion(input) };
    if (kind === 'waiting') return { kind, waitMs: input.count(MAX_EXPIRY_MS) };
    if (kind !== 'told') return { kind };
    const accepted = readOptional(input, readVersion);
    const decided = readDecided(input, byMs);
    const held = readDecided(input, byMs);
    return { kind, accepted, decided, held, isDecided: input.count(1) === 1 || undefined };
  });
}

export function encodeRecords(records: readonly RegisterRecord[]): Uint8Array {
  return rowsOut(records, (out, { key, accepted, decided }) => {
    out.text(key);
    writeOptional(out, accepted, writeVersion);
    writeOptional(out, decided, writeDecided);
  });
}

export function decodeRecords(bytes: unknown, byMs: number): readonly RegisterRecord[] | undefined {
  return rowsIn(bytes, (input) => ({
    key: readKey(input),
    accepted: readOptional(input, readVersion),
    decided: readDecided(input, byMs),
  }));
}

export type VoteRow = VoteStep | StepResult | RegisterRecord;

function decidedIn(row: VoteRow | undefined): Draft<Decided> | undefined {
  return (row as VoteStep | undefined)?.decided;
}

/** Encodes the hold and the long history of each row's decision. Returns `undefined` if no row has either. */
export function encodeMore(rows: readonly VoteRow[]): Uint8Array | undefined {
  const all = rows.map(decidedIn);
  if (!all.some((each) => each && (each.holdSeconds !== undefined || each.former.length > MIN_FORMER)))
    return undefined;
  return rowsOut(all, (out, decided) => {
    writeOptional(out, decided?.holdSeconds, (to, seconds) => to.count(seconds));
    writeVersions(out, decided?.former.slice(MIN_FORMER) ?? []);
  });
}

/** Adds the output of `encodeMore` to rows that were just decoded. Returns false if it doesn't fit them. */
export function addMore(rows: readonly VoteRow[], bytes: unknown): boolean {
  let at = 0;
  const more = rowsIn(bytes, (input) => {
    const decided = decidedIn(rows[at++]);
    const holdSeconds = readOptional(input, (from) => from.count(MAX_WIRE_TTL_S));
    const older = input.items(MAX_FORMER - MIN_FORMER, readVersion);
    if (decided === undefined) return;
    decided.holdSeconds = holdSeconds;
    if (older.length > 0) decided.former = decided.former.concat(older);
  });
  return more?.length === rows.length;
}

/** Encodes the sender's `lossMs`, and the receipts of each row's decision. Returns `undefined` if there are none. */
export function encodeReceipts(rows: readonly VoteRow[], lossMs = 0): Uint8Array | undefined {
  if (lossMs === 0 && rows.every((row) => decidedIn(row)?.receipts === undefined)) return undefined;
  const out = new CborOutput();
  out.count(lossMs);
  out.list(rows.length);
  for (const row of rows) writeOptional(out, decidedIn(row)?.receipts, (to, text) => to.text(text));
  return out.take();
}

/** Adds receipts to rows that were just decoded, and returns `lossMs`. Returns `undefined` if they don't fit the rows. */
export function addReceipts(rows: readonly VoteRow[], bytes: Uint8Array): number | undefined {
  const input = new CborInput(bytes);
  const lossMs = input.count(MAX_TIMESTAMP_MS);
  input.row(rows.length);
  for (const row of rows) {
    const receipts = readOptional(input, (from) => from.text(MAX_RECEIPTS_CHARS * MAX_UNIT_BYTES));
    const decided = decidedIn(row);
    if (decided !== undefined) decided.receipts = receipts;
  }
  return input.isWhole ? lossMs : undefined;
}

export function encodeBlockedKeys(keys: readonly BlockedKey[]): Uint8Array {
  return rowsOut(keys, (out, [hash, leftMs]) => {
    out.count(hash);
    out.count(leftMs);
  });
}

export function decodeBlockedKeys(bytes: unknown): readonly BlockedKey[] | undefined {
  return rowsIn(bytes, (input) => [input.count(Number.MAX_SAFE_INTEGER), input.count(MAX_EXPIRY_MS)]);
}

function rowsOut<Row>(rows: readonly Row[], write: (out: CborOutput, row: Row) => void): Uint8Array {
  const out = new CborOutput();
  out.list(rows.length);
  for (const row of rows) write(out, row);
  return out.take();
}

/** Returns `undefined` unless the input is exactly a list of valid rows. Never throws. */
export function rowsIn<Row>(
  bytes: unknown,
  read: (input: CborInput) => Row,
  most: number = MAX_REPLICA_ITEMS,
): readonly Row[] | undefined {
  if (!(bytes instanceof Uint8Array)) return undefined;
  const input = new CborInput(bytes);
  const rows = input.items(most, read);
  return input.isWhole ? rows : undefined;
}

function writeOptional<T>(out: CborOutput, value: T | undefined, write: (out: CborOutput, value: T) => void): void {
  out.list(value === undefined ? 0 : 1);
  if (value !== undefined) write(out, value);
}

function readOptional<T>(input: CborInput, read: (input: CborInput) => T): T | undefined {
  return input.list(1) === 1 ? read(input) : undefined;
}

export function writeVersion(out: CborOutput, { ms, logical, origin }: Version): void {
  out.count(ms);
  out.count(logical);
  out.text(origin);
}

function writeVersions(out: CborOutput, versions: readonly Version[]): void {
  out.list(versions.length);
  for (const each of versions) writeVersion(out, each);
}

export function readVersion(input: CborInput): Version {
  return { ms: input.count(MAX_TIMESTAMP_MS), logical: input.count(MAX_LOGICAL), origin: input.word(MAX_ID_BYTES) };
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

/** Reads an optional decision. */
function readDecided(input: CborInput, byMs: number): Decided | undefined {
  if (input.list(1) === 0) return undefined;
  const version = readVersion(input);
  const former = input.items(MIN_FORMER, readVersion);
  const ttlSeconds = input.count(MAX_WIRE_TTL_S);
  const expiresAtMs = input.count(MAX_EXPIRY_MS) + byMs;
  const untilMs = input.count(MAX_EXPIRY_MS) + byMs;
  const bytes = readOptional(input, (from) => from.bytes(MAX_VALUE_BYTES));
  return { version, former, ttlSeconds, holdSeconds: undefined, expiresAtMs, untilMs, bytes, receipts: undefined };
}
