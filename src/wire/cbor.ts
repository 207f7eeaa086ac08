import { Encoder } from 'cbor-x/index-no-eval';
import { HEAD_BYTES } from './cbor-stream.js';
import { isJsonObject, type JsonObject, textOf } from './fields.js';

/**
 * The subset of CBOR (RFC 8949) that nodes exchange: maps with ASCII keys, arrays, byte strings, numbers and booleans,
 * all of definite length. Arbitrary text is sent as bytes, because the library accepts invalid UTF-8 and strips byte
 * order marks.
 *
 * Writes between nodes use `CborOutput` instead.
 */
export type CborValue =
  | number
  | boolean
  | string
  | Uint8Array
  | readonly CborValue[]
  | { readonly [name: string]: CborValue };

export interface CborBounds {
  readonly maxBytes: number;
  /** Maximum number of values, including nested values and map keys. */
  readonly maxValues: number;
}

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
export function decodeCbor(bytes: Uint8Array, { maxBytes, maxValues }: CborBounds): unknown {
  if (bytes.byteLength > maxBytes || !new Scan(bytes, maxValues).isPlain()) return undefined;
  try {
    return library.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Major types of CBOR (RFC 8949 section 3.1). */
const COUNT = 0;
const NEGATIVE = 1;
const BYTES = 2;
const TEXT = 3;
const ARRAY = 4;
const MAP = 5;
const SIMPLE = 7;

/** The full one-byte headers of CBOR major type 7 (booleans and floats). */
const FALSE = 0xf4;
const TRUE = 0xf5;
const DOUBLE = 0xfb;

/** Maximum nesting depth. The version of an entry in a list is at depth 4. */
export const MAX_DEPTH = 8;
/** Maximum number of keys in a received map. */
const MAX_NAMES = 64;

/**
 * Validates a CBOR item by scanning its header and those of all nested items. The contents of byte strings are skipped,
 * so their size doesn't affect the cost. Never throws.
 */
class Scan {
  readonly #bytes: Uint8Array;
  #valuesLeft: number;
  #at = 0;

  constructor(bytes: Uint8Array, maxValues: number) {
    this.#bytes = bytes;
    this.#valuesLeft = maxValues;
  }

  /** Returns true if the input is exactly one `CborValue` whose integers fit in 32 bits. */
  isPlain(): boolean {
    return this.#isPlainItem(1) && this.#at === this.#bytes.byteLength;
  }

  #isPlainItem(depth: number): boolean {
    if (this.#at >= this.#bytes.byteLength || this.#valuesLeft-- <= 0 || depth > MAX_DEPTH) return false;
    const initial = this.#byte();
    const major = initial >> 5;
    if (major === SIMPLE) return initial === DOUBLE ? this.#skip(8) : initial === FALSE || initial === TRUE;
    const argument = this.#argument(initial & 0x1f);
    if (major === COUNT || major === NEGATIVE) return argument >= 0;
    if (major === BYTES) return this.#skip(argument);
    if (major === TEXT) return this.#skip(argument) && this.#isAscii(argument);
    if (major === ARRAY) return this.#arePlainItems(argument, depth + 1);
    return major === MAP && argument <= MAX_NAMES && this.#arePlainItems(2 * argument, depth + 1);
  }

  #arePlainItems(count: number, depth: number): boolean {
    for (let left = count; left > 0; left--) if (!this.#isPlainItem(depth)) return false;
    return count >= 0;
  }

  /**
   * Reads the length or value from a CBOR item header. Returns `NaN` for an unsupported header, such as an indefinite
   * length, so that the caller's range checks fail.
   */
  #argument(info: number): number {
    if (info < 24) return info;
    if (info > 26) return Number.NaN;
    let argument = 0;
    for (let left = 1 << (info - 24); left > 0; left--) argument = argument * 0x100 + this.#byte();
    return argument;
  }

  #byte(): number {
    return this.#bytes[this.#at++] ?? Number.NaN;
  }

  #skip(count: number): boolean {
    this.#at += count;
    return this.#at <= this.#bytes.byteLength;
  }

  #isAscii(length: number): boolean {
    for (let at = this.#at - length; at < this.#at; at++) if ((this.#bytes[at] ?? 0x80) >= 0x80) return false;
    return true;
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
 * Stands in for invalid UTF-8, and for text in a field that should contain bytes. Field readers reject it instead of
 * treating it as absent.
 */
const ILL_FORMED = Number.NaN;

/**
 * Reverses `cborFields`, so that a `FieldReader` can read the result.
 *
 * @param byteFields the fields that contain bytes, at any depth. All other byte strings are decoded as text.
 */
export function textFields(map: JsonObject, byteFields: readonly string[]): JsonObject {
  const fields: Record<string, unknown> = {};
  for (const name in map) {
    const value = map[name];
    const isText = typeof value === 'string';
    fields[name] = byteFields.includes(name) ? (isText ? ILL_FORMED : value) : textValue(value, byteFields);
  }
  return fields;
}

function textValue(value: unknown, byteFields: readonly string[]): unknown {
  if (value instanceof Uint8Array) return textOf(value) ?? ILL_FORMED;
  if (Array.isArray(value)) return value.map((item) => textValue(item, byteFields));
  return isJsonObject(value) ? textFields(value, byteFields) : value;
}
