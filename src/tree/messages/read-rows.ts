import {
  MAX_EXPIRY_MS,
  MAX_KEY_BYTES,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../../basics/limits.js';
import { isName } from '../../basics/text.js';
import type { Version } from '../../basics/version.js';
import { type CborInput, CborOutput, HEAD_BYTES, MAX_UNIT_BYTES } from '../../wire/cbor-stream.js';
import { isCount } from '../../wire/fields.js';
import { readVersion, rowsIn, writeVersion } from '../../wire/vote-rows.js';
import { ANSWER_STATUSES, type KeyRead, MAX_QUESTIONS, type ReadResult } from '../frame.js';

// The bodies of `reads` and `results` frames are lists of these rows:
//
//     read = [id, key, version]
//     result = [id, status's position, version, value]
//     version = [] or [ms, logical, origin]
//     value = [] or [ttl, expires, until or 0] or [ttl, expires, until or 0, bytes]

const FIELDS = { read: 3, result: 4, version: 3, times: 3, value: 4 } as const;

/** An upper bound for a row without its texts and its value. */
const ROW_BYTES = 12 * HEAD_BYTES;

export function encodeReads(reads: readonly KeyRead[]): Uint8Array {
  let size = HEAD_BYTES;
  for (const { key, held } of reads) size += ROW_BYTES + (key.length + (held?.origin.length ?? 0)) * MAX_UNIT_BYTES;
  const out = new CborOutput(size);
  out.list(reads.length);
  for (const { id, key, held } of reads) {
    out.list(FIELDS.read);
    out.count(id);
    out.text(key);
    writeOptionalVersion(out, held);
  }
  return out.take();
}

/** Returns `undefined` if the rows are malformed. */
export function decodeReads(body: Uint8Array): readonly KeyRead[] | undefined {
  return rowsIn(body, readRead, MAX_QUESTIONS);
}

function readRead(input: CborInput): KeyRead {
  input.row(FIELDS.read);
  const id = input.count(Number.MAX_SAFE_INTEGER);
  const key = input.text(MAX_KEY_BYTES);
  if (key === '') input.fault();
  return { id, key, held: readOptionalVersion(input) };
}

export function encodeResults(results: readonly ReadResult[]): Uint8Array {
  let size = HEAD_BYTES;
  for (const { version, value } of results)
    size += ROW_BYTES + (version?.origin.length ?? 0) * MAX_UNIT_BYTES + (value?.bytes?.byteLength ?? 0);
  const out = new CborOutput(size);
  out.list(results.length);
  for (const { id, status, version, value } of results) {
    out.list(FIELDS.result);
    out.count(id);
    out.count(ANSWER_STATUSES.indexOf(status));
    writeOptionalVersion(out, version);
    writeValue(out, value);
  }
  return out.take();
}

/** Returns `undefined` if the rows are malformed. The values share memory with `body`. */
export function decodeResults(body: Uint8Array): readonly ReadResult[] | undefined {
  return rowsIn(body, readResult, MAX_QUESTIONS);
}

function readResult(input: CborInput): ReadResult {
  input.row(FIELDS.result);
  const id = input.count(Number.MAX_SAFE_INTEGER);
  const status = ANSWER_STATUSES[input.count(ANSWER_STATUSES.length - 1)] ?? 'refused';
  const version = readOptionalVersion(input);
  const value = readValue(input);
  if (value !== undefined && version === undefined) input.fault();
  return { id, status, version, value };
}

function writeOptionalVersion(out: CborOutput, version: Version | undefined): void {
  out.list(version ? FIELDS.version : 0);
  if (version) writeVersion(out, version);
}

function readOptionalVersion(input: CborInput): Version | undefined {
  const fields = input.list(FIELDS.version);
  const version = fields === 0 ? undefined : readVersion(input);
  if (version && (fields !== FIELDS.version || !isName(version.origin))) input.fault();
  return version;
}

function writeValue(out: CborOutput, value: ReadResult['value']): void {
  if (value === undefined) return out.list(0);
  out.list(value.bytes ? FIELDS.value : FIELDS.times);
  out.count(value.ttlSeconds);
  out.count(value.expiresAtMs);
  out.count(value.keptUntilMs ?? 0);
  if (value.bytes) out.bytes(value.bytes);
}

function readValue(input: CborInput): ReadResult['value'] {
  const fields = input.list(FIELDS.value);
  if (fields === 0) return undefined;
  const ttlSeconds = input.count(MAX_WIRE_TTL_S);
  const expiresAtMs = input.count(MAX_EXPIRY_MS);
  const keptUntilMs = input.count(MAX_EXPIRY_MS) || undefined;
  const createdMs = expiresAtMs - ttlSeconds * 1000;
  if (fields < FIELDS.times || ttlSeconds === 0 || !isCount(createdMs, MAX_TIMESTAMP_MS)) input.fault();
  const bytes = fields === FIELDS.value ? input.bytes(MAX_VALUE_BYTES) : undefined;
  return { ttlSeconds, expiresAtMs, keptUntilMs, bytes };
}
