import {
  MAX_EXPIRY_MS,
  MAX_ID_BYTES,
  MAX_KEY_BYTES,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../../basics/limits.js';
import { MAX_LOGICAL, type Version } from '../../basics/version.js';
import { CborInput, CborOutput, HEAD_BYTES, MAX_UNIT_BYTES } from '../../wire/cbor-stream.js';
import { isCount } from '../../wire/fields.js';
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
    writeVersion(out, held);
  }
  return out.take();
}

/** Returns `undefined` if the rows are malformed. */
export function decodeReads(body: Uint8Array): readonly KeyRead[] | undefined {
  return decodeRows(body, (input) => {
    input.row(FIELDS.read);
    const id = input.count(Number.MAX_SAFE_INTEGER);
    const key = input.text(MAX_KEY_BYTES);
    if (key === '') input.fault();
    return { id, key, held: readVersion(input) };
  });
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
    writeVersion(out, version);
    writeValue(out, value);
  }
  return out.take();
}

/** Returns `undefined` if the rows are malformed. The values share memory with `body`. */
export function decodeResults(body: Uint8Array): readonly ReadResult[] | undefined {
  return decodeRows(body, (input) => {
    input.row(FIELDS.result);
    const id = input.count(Number.MAX_SAFE_INTEGER);
    const status = ANSWER_STATUSES[input.count(ANSWER_STATUSES.length - 1)] ?? 'refused';
    const [version, value] = [readVersion(input), readValue(input)];
    if (value !== undefined && version === undefined) input.fault();
    return { id, status, version, value };
  });
}

function decodeRows<Row>(body: Uint8Array, read: (input: CborInput) => Row): readonly Row[] | undefined {
  const input = new CborInput(body);
  const rows = input.items(MAX_QUESTIONS, read);
  return input.isWhole ? rows : undefined;
}

function writeVersion(out: CborOutput, version: Version | undefined): void {
  if (version === undefined) return out.list(0);
  out.list(FIELDS.version);
  out.count(version.ms);
  out.count(version.logical);
  out.text(version.origin);
}

function readVersion(input: CborInput): Version | undefined {
  const fields = input.list(FIELDS.version);
  if (fields === 0) return undefined;
  if (fields !== FIELDS.version) input.fault();
  return { ms: input.count(MAX_TIMESTAMP_MS), logical: input.count(MAX_LOGICAL), origin: input.name(MAX_ID_BYTES) };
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
