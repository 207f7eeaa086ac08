import { Encoder } from 'cbor-x/index-no-eval';
import { CborInput, HEAD_BYTES, ILL_FORMED } from './cbor-stream.js';
import { type DecodeBounds, isJsonObject, type JsonObject, textOf } from './fields.js';

/**
 * The subset of CBOR (RFC 8949) that nodes exchange: maps with ASCII keys, arrays, byte strings, numbers and booleans,
 * all of definite length. Integers fit in 32 bits. Arbitrary text is sent as bytes, because the library accepts invalid UTF-8 and strips byte
 * order marks.
 *
 * The library handles the frames of tree links. Writes and replica requests use `CborOutput` and `CborInput`.
 */
export type CborValue =
  | number
  | boolean
  | string
  | Uint8Array
  | readonly CborValue[]
  | { readonly [name: string]: CborValue };

/** The cast adds `useBuffer`, which the library documents but omits from its types. */
const library = new Encoder({
  useRecords: false,
  variableMapSize: true,
  mapsAsObjects: true,
  tagUint8Array: false,
  // Without this option, a 100-byte value would keep the whole message in memory.
  copyBuffers: true,
}) as Encoder & { useBuffer(buffer: Uint8Array): void };

/**
 * An item larger than this gets a buffer of its own. Otherwise the library would allocate four times the item's size,
 * and keep that buffer.
 */
const MAX_KEPT_BYTES = 64 * 1024;

/** The library grows its buffer a little before it is full. */
const SLACK_BYTES = 4096;

/** Encodes a value into a buffer that the library won't reuse. */
export function encodeCbor(value: CborValue): Uint8Array {
  const maxBytes = maxSizeOf(value);
  if (maxBytes <= MAX_KEPT_BYTES) return Buffer.from(library.encode(value));
  const next = Buffer.allocUnsafeSlow(MAX_KEPT_BYTES);
  library.useBuffer(Buffer.allocUnsafeSlow(maxBytes + SLACK_BYTES));
  const bytes = library.encode(value);
  library.useBuffer(next);
  return bytes;
}

/** Returns an upper bound on the encoded size. Strings are ASCII. */
function maxSizeOf(value: CborValue): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return HEAD_BYTES + value.length;
  let size = HEAD_BYTES;
  if (Array.isArray(value)) for (const item of value) size += maxSizeOf(item);
  else if (isJsonObject(value)) for (const name in value) size += maxSizeOf(name) + maxSizeOf(value[name] as CborValue);
  return size;
}

/**
 * Decodes one item. Returns `undefined` if the input exceeds the limits or contains anything that `encodeCbor` can't
 * produce. In particular, tags (dates, big integers, references) are rejected before the library sees them. Byte
 * strings are copied. Never throws.
 */
export function decodeCbor(bytes: Uint8Array, { maxBytes, maxValues }: DecodeBounds): unknown {
  if (bytes.byteLength > maxBytes) return undefined;
  const input = new CborInput(bytes, maxValues);
  input.skipValue();
  if (!input.isWhole) return undefined;
  try {
    return library.decode(bytes);
  } catch {
    return undefined;
  }
}

/** The fields of a message, by name. Fields that are `undefined` are omitted. */
export type CborFields = Readonly<Record<string, unknown>>;

/** Converts strings to bytes and omits absent fields. Adds the result to `map`. */
export function cborFields(fields: CborFields, map: Record<string, CborValue> = {}): Record<string, CborValue> {
  for (const name in fields) {
    const value = cborValue(fields[name]);
    if (value !== undefined) map[name] = value;
  }
  return map;
}

function cborValue(value: unknown): CborValue | undefined {
  if (typeof value === 'string') return Buffer.from(value);
  if (typeof value === 'number' || typeof value === 'boolean' || value instanceof Uint8Array) return value;
  if (Array.isArray(value)) return value.map(cborValue).filter((item) => item !== undefined);
  return typeof value === 'object' && value !== null ? cborFields(value as CborFields) : undefined;
}

/**
 * Reverses `cborFields`, so that a `FieldReader` can read the result.
 *
 * @param byteFields the fields that contain bytes, at any depth. All other byte strings are decoded as text.
 */
export function textFields(map: JsonObject, byteFields: readonly string[]): JsonObject {
  const fields: Record<string, unknown> = {};
  for (const name in map) {
    const value = map[name];
    if (byteFields.includes(name)) fields[name] = typeof value === 'string' ? ILL_FORMED : value;
    else fields[name] = textValue(value, byteFields);
  }
  return fields;
}

function textValue(value: unknown, byteFields: readonly string[]): unknown {
  if (value instanceof Uint8Array) return textOf(value) ?? ILL_FORMED;
  if (Array.isArray(value)) return value.map((item) => textValue(item, byteFields));
  return isJsonObject(value) ? textFields(value, byteFields) : value;
}
