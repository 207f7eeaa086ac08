import { isPort, normaliseHost } from '../basics/address.js';
import { NO_BYTES } from '../basics/entry.js';
import { MAX_KEY_BYTES, MAX_MESSAGE_ID_BYTES, MAX_VALUE_BYTES } from '../basics/limits.js';
import { isReservedKey } from '../basics/reserved-keys.js';
import { fitsUtf8, isName } from '../basics/text.js';

/** Validates a key: 1 to `MAX_KEY_BYTES` bytes of any Unicode characters. */
export function isKey(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && fitsUtf8(value, MAX_KEY_BYTES) && value.isWellFormed();
}

/** Validates a key that a client may use. */
export function isClientKey(value: unknown): value is string {
  return isKey(value) && !isReservedKey(value);
}

/** Upstream nodes embed the key in their message ids, so any character is allowed. */
export function isMessageId(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && fitsUtf8(value, MAX_MESSAGE_ID_BYTES) && value.isWellFormed();
}

/** Checks for an integer from 0 to `max`. `max` must not exceed `Number.MAX_SAFE_INTEGER`. */
export function isCount(value: unknown, max: number): value is number {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= max;
}

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Decodes UTF-8 and preserves any byte order mark. Returns `undefined` if the input is invalid. */
export function textOf(value: unknown): string | undefined {
  if (!(value instanceof Uint8Array)) return undefined;
  try {
    return UTF8.decode(value);
  } catch {
    return undefined;
  }
}

/** An unvalidated JSON object. Its fields are untrusted, so read each one through a validator. */
export type JsonObject = Readonly<Record<string, unknown>>;

export interface DecodeBounds {
  readonly maxBytes: number;
  /** Includes nested values. In CBOR, map keys count too. */
  readonly maxValues: number;
}

const VALUE_OPENERS = ['[', '{', ','];

/**
 * Parses a JSON object. Returns `undefined` if the input exceeds the limits, is not valid UTF-8 (RFC 8259 section 8.1),
 * or is not a JSON object. Never throws.
 */
export function parseJsonObject(bytes: Uint8Array, bounds: DecodeBounds): JsonObject | undefined {
  if (bytes.byteLength > bounds.maxBytes) return undefined;
  const text = textOf(bytes);
  return text === undefined ? undefined : parseJsonText(text, bounds.maxValues);
}

/** Like `parseJsonObject`, but for a string. The caller must limit its length. */
export function parseJsonText(text: string, maxValues: number): JsonObject | undefined {
  if (!countsAtMost(text, maxValues)) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return isJsonObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/**
 * Checks that a JSON text contains at most `maxValues` values, including nested ones. Every value except the first
 * follows a comma or an opening bracket, so counting those characters, even inside strings, can only overestimate. Call
 * this before `JSON.parse`, which takes seconds on 10 MB of opening brackets.
 */
export function countsAtMost(text: string, maxValues: number): boolean {
  if (text.length <= maxValues) return true;
  let count = 1;
  for (const opener of VALUE_OPENERS) {
    for (let at = text.indexOf(opener); at !== -1; at = text.indexOf(opener, at + 1)) {
      if (++count > maxValues) return false;
    }
  }
  return true;
}

/**
 * Decodes standard padded base64 (RFC 4648 section 4) into a new buffer. Returns `undefined` if the result exceeds
 * `maxBytes` or the encoding is not canonical. Other alphabets, whitespace, wrong padding and stray trailing bits are
 * all rejected.
 */
export function decodeBase64(text: string, maxBytes: number): Uint8Array | undefined {
  if (text.length % 4 !== 0) return undefined;
  const byteLength = (text.length / 4) * 3 - paddingOf(text);
  if (byteLength > maxBytes) return undefined;
  const bytes = Buffer.allocUnsafeSlow(byteLength);
  const written = bytes.write(text, 'base64');
  // Node's decoder is lenient, so re-encode the bytes to check that the text was canonical.
  return written === byteLength && bytes.toString('base64') === text ? bytes : undefined;
}

/** Standard base64 with padding. */
export function encodeBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64');
}

function paddingOf(text: string): number {
  if (!text.endsWith('=')) return 0;
  return text.endsWith('==') ? 2 : 1;
}

/**
 * Reads and validates the fields of a JSON object, and records the first invalid field. An invalid field reads as a
 * placeholder, so check `wrongField` before using any result. In optional fields, `null`, the empty string and zero
 * count as absent, because Go omits such fields.
 */
export class FieldReader {
  readonly #object: JsonObject;
  readonly #path: string;
  #wrongField: string | undefined;

  constructor(object: JsonObject, path = '') {
    this.#object = object;
    this.#path = path;
  }

  /** Path of the first invalid field, such as `node_info.address`. */
  get wrongField(): string | undefined {
    return this.#wrongField;
  }

  has(field: string): boolean {
    const value = this.#object[field];
    return value !== undefined && value !== null;
  }

  /** Reads a node id or a similar name. */
  id(field: string, maxBytes?: number): string {
    const value = this.#object[field];
    return isName(value, maxBytes) ? value : this.#wrong(field, '');
  }

  /** Returns '' if the field is absent. */
  optionalId(field: string): string {
    return this.#isAbsent(field, '') ? '' : this.id(field);
  }

  /** Returns the default enclave if the field is absent. */
  enclave(field: string): string {
    return this.#isAbsent(field, '') ? DEFAULT_ENCLAVE : this.id(field);
  }

  key(field: string): string {
    const value = this.#object[field];
    return isKey(value) ? value : this.#wrong(field, '');
  }

  /** Returns '' if the field is absent. */
  optionalKey(field: string): string {
    return this.#isAbsent(field, '') ? '' : this.key(field);
  }

  messageId(field: string): string {
    const value = this.#object[field];
    return isMessageId(value) ? value : this.#wrong(field, '');
  }

  /** Returns '' if the field is absent. */
  optionalMessageId(field: string): string {
    return this.#isAbsent(field, '') ? '' : this.messageId(field);
  }

  /** Reads a host name or IP address and normalises it. */
  host(field: string): string {
    const value = this.#object[field];
    const host = typeof value === 'string' ? normaliseHost(value) : undefined;
    return host ?? this.#wrong(field, '');
  }

  /** Reads a TCP port from 1 to 65535. */
  port(field: string): number {
    const value = this.#object[field];
    return isPort(value) ? value : this.#wrong(field, 0);
  }

  /** Like `host`, but tolerates a missing or unusable host and returns ''. */
  anyHost(field: string): string {
    const value = this.#object[field] ?? '';
    return typeof value === 'string' ? (normaliseHost(value) ?? '') : this.#wrong(field, '');
  }

  /** Like `port`, but tolerates a missing or out-of-range port and returns 0. */
  anyPort(field: string): number {
    const value = this.#object[field] ?? 0;
    if (!Number.isInteger(value)) return this.#wrong(field, 0);
    return isPort(value) ? value : 0;
  }

  /** Reads an integer from 0 to `max`. */
  count(field: string, max: number): number {
    const value = this.#object[field];
    return isCount(value, max) ? value : this.#wrong(field, 0);
  }

  /** Like `count`, but returns 0 if the field is absent. */
  optionalCount(field: string, max: number): number {
    return this.#isAbsent(field, 0) ? 0 : this.count(field, max);
  }

  /** Returns false if the field is absent. */
  flag(field: string): boolean {
    const value = this.#object[field] ?? false;
    return typeof value === 'boolean' ? value : this.#wrong(field, false);
  }

  /**
   * Reads up to `MAX_VALUE_BYTES`, which are base64 in JSON and raw in CBOR. The result doesn't share memory with the
   * message, and is empty if the field is absent.
   */
  value(field: string): Uint8Array {
    const value = this.#isAbsent(field, '') ? '' : this.#object[field];
    if (value instanceof Uint8Array && value.byteLength <= MAX_VALUE_BYTES) return value;
    const bytes = typeof value === 'string' ? decodeBase64(value, MAX_VALUE_BYTES) : undefined;
    return bytes ?? this.#wrong(field, NO_BYTES);
  }

  /** Returns an empty array if the field is absent. The items are untrusted, so read each one through a validator. */
  list(field: string): readonly unknown[] {
    const value = this.#object[field] ?? [];
    return Array.isArray(value) ? value : this.#wrong(field, []);
  }

  /** Reads an optional field with `parse`. */
  parsed<T>(field: string, parse: (value: unknown) => T | undefined): T | undefined {
    return this.has(field) ? this.certain(field, parse) : undefined;
  }

  /** Reads a required field with `parse`. Returns `undefined` only if the field is invalid. */
  certain<T>(field: string, parse: (value: unknown) => T | undefined): T | undefined {
    return parse(this.#object[field]) ?? this.#wrong(field, undefined);
  }

  /** Reads an optional nested object with `read`. */
  optional<T>(field: string, read: (fields: FieldReader) => T): T | undefined {
    return this.has(field) ? this.required(field, read) : undefined;
  }

  /** Reads a required nested object with `read`. Returns `undefined` only if the object is invalid. */
  required<T>(field: string, read: (fields: FieldReader) => T): T | undefined {
    const value = this.#object[field];
    if (!isJsonObject(value)) return this.#wrong(field, undefined);
    const nested = new FieldReader(value, `${this.#path}${field}.`);
    const result = read(nested);
    if (nested.wrongField === undefined) return result;
    this.#wrongField ??= nested.wrongField;
    return undefined;
  }

  #isAbsent(field: string, empty: '' | 0): boolean {
    const value = this.#object[field];
    return value === undefined || value === null || value === empty;
  }

  #wrong<T>(field: string, placeholder: T): T {
    this.#wrongField ??= this.#path + field;
    return placeholder;
  }
}

/** The enclave of a node that doesn't specify one. */
export const DEFAULT_ENCLAVE = 'default';
