import { isName } from '../basics/text.js';
import { type JsonObject, textOf } from './fields.js';

/** Major types of CBOR (RFC 8949 section 3.1). */
const COUNT = 0;
const NEGATIVE = 1;
const BYTES = 2;
const TEXT = 3;
const LIST = 4;
const MAP = 5;

/** The full one-byte headers of CBOR major type 7 (booleans and floats). */
const FALSE = 0xf4;
const TRUE = 0xf5;
const DOUBLE = 0xfb;

/** Maximum nesting depth of a plain value. The version of an entry in a list is at depth 4. */
export const MAX_DEPTH = 8;
/** Maximum number of keys in a received map. */
const MAX_NAMES = 64;

/** Maximum size of a CBOR item header, in bytes. */
export const HEAD_BYTES = 9;

/** Maximum number of UTF-8 bytes per UTF-16 code unit. */
export const MAX_UNIT_BYTES = 3;

/** Returns an upper bound on the encoded size of these texts. */
export function maxTextBytes(...texts: readonly string[]): number {
  return texts.reduce((sum, text) => sum + HEAD_BYTES + text.length * MAX_UNIT_BYTES, 0);
}

/** Up to this length, a loop over the characters is faster than a native call. */
const SHORT_TEXT = 128;

/** Buffers that outputs of unknown size write into and then return. There is one for each level of nesting. */
const spares: Buffer[] = [];
const SPARE_BYTES = 64 * 1024;

/**
 * A streaming CBOR (RFC 8949) encoder that uses the shortest header for each item. Nodes exchange thousands of writes
 * and votes per second, and the CBOR library takes two to three times as long to encode or decode them.
 */
export class CborOutput {
  readonly #spare: Buffer | undefined;
  /** What was written before `#buffer`. */
  readonly #parts: Uint8Array[] = [];
  #buffer: Buffer;
  #at = 0;

  /** @param maxBytes an upper bound on the size of the output. It saves `take` a copy */
  constructor(maxBytes?: number) {
    if (maxBytes === undefined) this.#spare = spares.pop() ?? Buffer.allocUnsafeSlow(SPARE_BYTES);
    this.#buffer = this.#spare ?? Buffer.allocUnsafe(maxBytes ?? 0);
  }

  /** Starts a list. The caller must write its `length` items next. */
  list(length: number): void {
    this.#head(LIST, length);
  }

  /** Writes an integer from 0 to `Number.MAX_SAFE_INTEGER`. */
  count(value: number): void {
    this.#head(COUNT, value);
  }

  bytes(bytes: Uint8Array): void {
    this.#head(BYTES, bytes.byteLength);
    if (this.#at + bytes.byteLength > this.#buffer.length) {
      this.#continueIn(this.#buffer.subarray(this.#at));
      this.#parts.push(bytes);
      return;
    }
    this.#buffer.set(bytes, this.#at);
    this.#at += bytes.byteLength;
  }

  /** Writes text as a UTF-8 byte string. */
  text(text: string): void {
    if (text.length <= SHORT_TEXT && this.#ascii(BYTES, text)) return;
    const length = Buffer.byteLength(text);
    this.#head(BYTES, length);
    this.#reserve(length);
    this.#at += this.#buffer.write(text, this.#at);
  }

  /**
   * Writes a map of plain values (see `CborValue`). Strings become byte strings, and absent fields are left out.
   *
   * @param kind the name and value of a first field that is sent as CBOR text
   */
  map(fields: JsonObject, kind?: readonly [name: string, value: string]): void {
    let count = kind ? 1 : 0;
    for (const name in fields) if (isPresent(fields[name])) count++;
    this.#head(MAP, count);
    if (kind) for (const text of kind) this.#ascii(TEXT, text);
    for (const name in fields) {
      const value = fields[name];
      if (!isPresent(value)) continue;
      if (!this.#ascii(TEXT, name)) this.text(name);
      this.#value(value);
    }
  }

  /** Returns the bytes, and ends the output. */
  take(): Uint8Array {
    const last = this.#buffer.subarray(0, this.#at);
    if (this.#spare !== undefined) spares.push(this.#spare);
    if (this.#parts.length > 0) return Buffer.concat([...this.#parts, last]);
    return this.#spare === undefined ? last : Buffer.from(last);
  }

  #value(value: unknown): void {
    if (typeof value === 'string') return this.text(value);
    if (typeof value === 'number') return this.#number(value);
    if (typeof value === 'boolean') return this.#initial(value ? TRUE : FALSE);
    if (value instanceof Uint8Array) return this.bytes(value);
    if (!Array.isArray(value)) return this.map(value as JsonObject);
    const items = value.filter(isPresent);
    this.list(items.length);
    for (const item of items) this.#value(item);
  }

  #number(value: number): void {
    if (value >>> 0 === value) return this.#head(COUNT, value);
    if ((-1 - value) >>> 0 === -1 - value) return this.#head(NEGATIVE, -1 - value);
    this.#initial(DOUBLE);
    this.#at = this.#buffer.writeDoubleBE(value, this.#at);
  }

  /** Writes nothing and returns false unless the text is ASCII. */
  #ascii(major: number, text: string): boolean {
    this.#reserve(HEAD_BYTES + text.length);
    const startAt = this.#at;
    this.#head(major, text.length);
    const buffer = this.#buffer;
    let at = this.#at;
    let bits = 0;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      bits |= code;
      buffer[at++] = code;
    }
    this.#at = bits < 0x80 ? at : startAt;
    return bits < 0x80;
  }

  #head(major: number, argument: number): void {
    const type = major << 5;
    if (argument < 24) return this.#initial(type | argument);
    const info = sizeInfoOf(argument);
    this.#initial(type | info);
    if (info === 27) this.#at = this.#buffer.writeUInt32BE(Math.floor(argument / 0x1_0000_0000), this.#at);
    for (let bits = info > 25 ? 24 : 8 * (info - 24); bits >= 0; bits -= 8)
      this.#buffer[this.#at++] = argument >>> bits;
  }

  /** Writes the first byte of a header, and makes room for the rest. */
  #initial(byte: number): void {
    this.#reserve(HEAD_BYTES);
    this.#buffer[this.#at++] = byte;
  }

  #reserve(length: number): void {
    if (this.#at + length > this.#buffer.length) this.#continueIn(Buffer.allocUnsafe(Math.max(length, SPARE_BYTES)));
  }

  #continueIn(buffer: Buffer): void {
    this.#parts.push(this.#buffer.subarray(0, this.#at));
    this.#buffer = buffer;
    this.#at = 0;
  }
}

function isPresent(value: unknown): boolean {
  return value !== undefined && value !== null;
}

/** Recently read short texts, by hash. Field names and node ids repeat, and a new string costs more than a comparison. */
const words: string[] = new Array(1024).fill('');
const MAX_WORD_BYTES = 32;

/**
 * Stands in for invalid UTF-8, and for text in a field that should contain bytes. Field readers reject it instead of
 * treating it as absent.
 */
export const ILL_FORMED: number = Number.NaN;

/** The fields whose byte strings aren't decoded as text. */
interface RawFields {
  /** These fields contain bytes, at any depth. */
  readonly bytes: ReadonlySet<string>;
  /** This field of the outermost map contains CBOR text. */
  readonly kind: string;
}

/**
 * Decodes the output of `CborOutput`. Never throws. After the first error all reads return placeholders, so check
 * `isWhole` before using any result.
 */
export class CborInput {
  readonly #buffer: Buffer;
  /** A plain view of `#buffer`, because slicing a `Buffer` is slower. */
  readonly #bytes: Uint8Array;
  #at = 0;
  #isFaulty = false;
  #valuesLeft: number;

  /** @param maxValues limits the plain values, including nested values and map keys */
  constructor(bytes: Uint8Array, maxValues = 0) {
    this.#valuesLeft = maxValues;
    const { buffer, byteOffset, byteLength } = bytes;
    this.#buffer = Buffer.from(buffer, byteOffset, byteLength);
    this.#bytes = new Uint8Array(buffer, byteOffset, byteLength);
  }

  /** True if all input was consumed without errors. */
  get isWhole(): boolean {
    return !this.#isFaulty && this.#at === this.#buffer.length;
  }

  get isFaulty(): boolean {
    return this.#isFaulty;
  }

  /** Reads the length of a list, which must not exceed `max`. */
  list(max: number): number {
    return this.#head(LIST, max);
  }

  /** Starts a list that must have exactly this many items. */
  row(length: number): void {
    if (this.list(length) !== length) this.fault();
  }

  /** Reads a list of at most `max` items. */
  items<Item>(max: number, read: (input: CborInput) => Item): readonly Item[] {
    const items: Item[] = [];
    for (let left = this.list(max); left > 0 && !this.#isFaulty; left--) items.push(read(this));
    return items;
  }

  count(max: number): number {
    return this.#head(COUNT, max);
  }

  /** Reads a byte string of at most `max` bytes. The result shares memory with the message. */
  bytes(max: number): Uint8Array {
    const length = this.#head(BYTES, max);
    const from = this.#at;
    return this.#bytes.subarray(from, this.#skip(length));
  }

  /** Reads UTF-8 text of at most `maxBytes` bytes. */
  text(maxBytes: number): string {
    const length = this.#head(BYTES, maxBytes);
    return this.#text(this.#at, this.#skip(length)) ?? this.#noText();
  }

  /** Like `text`, but faster for short texts that repeat. */
  word(maxBytes: number): string {
    return this.#word(this.#head(BYTES, maxBytes)) ?? this.#noText();
  }

  /**
   * Reads a plain value (see `CborValue`). Its bytes don't share memory with the message.
   *
   * @param raw if `undefined`, all byte strings stay bytes
   */
  value(raw: RawFields | undefined, depth = 1): unknown {
    const initial = this.#buffer[this.#at] ?? 0;
    const argument = this.#plainHead(depth);
    switch (initial >> 5) {
      case COUNT:
        return argument;
      case NEGATIVE:
        return -1 - argument;
      case BYTES:
        return raw ? (this.#word(argument) ?? ILL_FORMED) : this.#bytes.slice(this.#at, this.#skip(argument));
      case TEXT:
        return this.#word(argument);
      case LIST: {
        const items: unknown[] = [];
        while (items.length < argument && !this.#isFaulty) items.push(this.value(raw, depth + 1));
        return items;
      }
      case MAP:
        return this.#map(argument, raw, depth);
      default:
        return argument === 8 ? this.#buffer.readDoubleBE(this.#skip(8) - 8) : initial === TRUE;
    }
  }

  /** Checks a plain value without building it. */
  skipValue(depth = 1): void {
    const major = (this.#buffer[this.#at] ?? 0) >> 5;
    const argument = this.#plainHead(depth);
    if (major === LIST || major === MAP) {
      for (let left = major === MAP ? 2 * argument : argument; left > 0 && !this.#isFaulty; left--)
        this.skipValue(depth + 1);
    } else if (major > NEGATIVE) this.#skip(argument);
  }

  /** Reads the name of a node, enclave or instance. */
  name(maxBytes: number): string {
    const text = this.word(maxBytes);
    if (!isName(text, maxBytes)) this.fault();
    return text;
  }

  /** Marks the input as invalid. Callers use this when an item decodes correctly but fails their own checks. */
  fault(): 0 {
    this.#isFaulty = true;
    return 0;
  }

  #map(count: number, raw: RawFields | undefined, depth: number): JsonObject {
    const map: Record<string, unknown> = {};
    for (let left = count; left > 0 && !this.#isFaulty; left--) {
      const key = this.value(undefined, depth + 1);
      const name = typeof key === 'object' ? this.#noText() : String(key);
      const holdsBytes = raw?.bytes.has(name);
      const value = this.value(holdsBytes || (depth === 1 && name === raw?.kind) ? undefined : raw, depth + 1);
      if (name !== '__proto__') map[name] = holdsBytes && typeof value === 'string' ? ILL_FORMED : value;
    }
    return map;
  }

  /**
   * Reads the header of a plain value, and enforces our subset of CBOR. Returns the integer, the number of items, or
   * the number of bytes that follow.
   */
  #plainHead(depth: number): number {
    const initial = this.#buffer[this.#at++] ?? 0xff;
    const major = initial >> 5;
    if (this.#valuesLeft-- <= 0 || depth > MAX_DEPTH) return this.fault();
    if (initial === FALSE || initial === TRUE) return 0;
    if (initial === DOUBLE) return this.#at + 8 <= this.#buffer.length ? 8 : this.fault();
    if (major > MAP || (initial & 0x1f) > 26) return this.fault();
    const argument = this.#argument(initial & 0x1f);
    if (major === MAP && argument > MAX_NAMES) return this.fault();
    return major !== TEXT || this.#isAscii(this.#at, this.#at + argument) ? argument : this.fault();
  }

  /** Reads `length` bytes of UTF-8. Returns `undefined` if they are invalid. */
  #word(length: number): string | undefined {
    const from = this.#at;
    const to = this.#skip(length);
    if (length > MAX_WORD_BYTES) return this.#text(from, to);
    const buffer = this.#buffer;
    let hash = 0;
    for (let at = from; at < to; at++) hash = (hash * 31 + (buffer[at] as number)) & 1023;
    const known = words[hash] as string;
    let at = from;
    if (known.length === length) while (at < to && known.charCodeAt(at - from) === buffer[at]) at++;
    if (at === to && known.length === length) return known;
    const text = this.#text(from, to);
    // Only in ASCII does each character equal its byte.
    if (text?.length === length) words[hash] = text;
    return text;
  }

  #text(from: number, to: number): string | undefined {
    const isShortAscii = to - from <= SHORT_TEXT && this.#isAscii(from, to);
    return isShortAscii ? this.#buffer.toString('latin1', from, to) : textOf(this.#bytes.subarray(from, to));
  }

  #noText(): string {
    this.fault();
    return '';
  }

  #isAscii(from: number, to: number): boolean {
    for (let at = from; at < to; at++) if ((this.#buffer[at] ?? 0x80) >= 0x80) return false;
    return true;
  }

  /** Advances by `length` bytes, or records an error if fewer remain. Returns the new position. */
  #skip(length: number): number {
    if (this.#at + length > this.#buffer.length) this.fault();
    else this.#at += length;
    return this.#at;
  }

  #head(major: number, max: number): number {
    const initial = this.#buffer[this.#at++] ?? -1;
    const argument = initial >> 5 === major && !this.#isFaulty ? this.#argument(initial & 0x1f) : this.fault();
    return argument <= max ? argument : this.fault();
  }

  #argument(info: number): number {
    if (info < 24) return info;
    const bytes = 1 << (info - 24);
    if (bytes > 8 || this.#at + bytes > this.#buffer.length) return this.fault();
    let argument = 0;
    for (let left = bytes; left > 0; left--) argument = argument * 0x100 + (this.#buffer[this.#at++] as number);
    return argument;
  }
}

/** Returns the additional information that announces an argument of 1, 2, 4 or 8 bytes (RFC 8949, section 3). */
function sizeInfoOf(argument: number): number {
  if (argument < 0x100) return 24;
  if (argument < 0x1_0000) return 25;
  return argument < 0x1_0000_0000 ? 26 : 27;
}
