import { MAX_ID_BYTES, MAX_KEY_BYTES, MAX_VALUE_BYTES, MAX_WIRE_TTL_S } from '../basics/limits.js';
import { parseYesOrNo } from '../basics/yes-no.js';
import { BEARER_TOKEN, DISCOVER_VARIABLE, parseDuration, withoutSecrets } from '../contract/http-api.js';
import { BadUsage, TooLarge } from './errors.js';
import { type Loss, lossIn, typeTagOf } from './json-loss.js';

/** Converts a duration to milliseconds. Throws `BadUsage` if it is invalid or zero. */
export function milliseconds(name: string, duration: unknown): number {
  return durationMs(duration) || notADuration(name, duration);
}

/** Converts a time to wait to milliseconds. `undefined` means wait forever, and 0 means don't wait. */
export function waitingMs(name: string, duration: unknown): number {
  if (duration === undefined) return Number.POSITIVE_INFINITY;
  return durationMs(duration) ?? notADuration(name, duration);
}

function durationMs(duration: unknown): number | undefined {
  if (typeof duration === 'string') return parseDuration(duration);
  const isSeconds = typeof duration === 'number' && Number.isFinite(duration) && duration >= 0;
  return isSeconds ? Math.round(duration * 1000) : undefined;
}

export function notADuration(name: string, duration: unknown): never {
  throw new BadUsage(
    `option '${name}' must be a duration such as '30s', '10m' or '1h', or a number of seconds; got ${shown(duration)}`,
  );
}

/** Converts an optional delay, which may be 0, to the form that nodes accept. */
export function delayText(name: string, delay: unknown): string | undefined {
  return delay === undefined ? undefined : `${Math.min(waitingMs(name, delay), 1000 * MAX_WIRE_TTL_S)}ms`;
}

export function flag(name: string, value: boolean | undefined): boolean | undefined {
  if (value === undefined || typeof value === 'boolean') return value;
  throw new BadUsage(`option '${name}' must be true or false`);
}

/** Parses the value of `DISCOVER_VARIABLE`. */
export function discoverIn(text: string | undefined): boolean | undefined {
  if (!text) return undefined;
  const value = parseYesOrNo(text);
  if (value !== undefined) return value;
  throw new BadUsage(`${DISCOVER_VARIABLE} must be true or false`);
}

/** Checks an optional number. */
export function wholeNumber(
  name: string,
  value: number | undefined,
  min: number = Number.MIN_SAFE_INTEGER,
  max: number = Number.MAX_SAFE_INTEGER,
): number | undefined {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return value;
  throw new BadUsage(`option '${name}' must be a whole number from ${min} to ${max}; got ${shown(value)}`);
}

export function queueName(name: unknown): string {
  if (typeof name === 'string' && /^\w[\w.:-]{0,127}$/.test(name)) return name;
  throw new BadUsage(
    `a queue's name must be 1 to 128 of A-Z a-z 0-9 _ . : - and start with a letter, a digit or _; got ${shown(name)}`,
  );
}

export function taskId(id: unknown): string {
  if (typeof id === 'string' && /^\P{Cc}+$/u.test(id) && sizeOf(id, MAX_ID_BYTES) <= MAX_ID_BYTES)
    return wellFormed('id', id);
  throw new BadUsage(
    `a task's id must be a string of 1 to ${MAX_ID_BYTES} bytes without control characters; got ${shown(id)}`,
  );
}

/** A valid `If-Match` value: `*`, or a list of quoted ETags. */
const TAGS = /^(\*|"[!#-~]*"(, *"[!#-~]*")*)$/;

/** Starts the version of a value on an upstream node. */
const WRITE_TIME = /^\d{4}-\d\d-\d\dT/;

/** Returns the `If-Match` value for the `etag` option. Throws `BadUsage` if the option is invalid. */
export function tagOf(etag: unknown): string {
  const tag = typeof etag === 'object' && etag !== null ? (etag as { version?: unknown }).version : etag;
  if (typeof tag === 'string' && TAGS.test(tag)) return tag;
  if (typeof tag === 'string' && WRITE_TIME.test(tag))
    throw new BadUsage(`the version '${tag}' is from an upstream node, which does not support conditional writes`);
  throw new BadUsage(
    `option 'etag' must be an entry, the result of a write, or a version including its double quotes; got ${shown(tag)}`,
  );
}

/** Checks that the token is valid in a header. The `BadUsage` error never includes the token. */
export function bearerToken(token: unknown): string {
  const text = typeof token === 'string' ? token.trim() : '';
  if (BEARER_TOKEN.test(text)) return text;
  throw new BadUsage('invalid token: expected only letters, digits and - . _ ~ + /, with = allowed at the end');
}

/** Throws `BadUsage` if `options` is not an object or contains an option that is not in `allowed`. */
export function checkOptions(method: string, options: unknown, allowed: readonly string[]): void {
  if (options === undefined) return;
  const takes = (): string => `valid options are ${allowed.join(', ')}`;
  if (typeof options !== 'object' || options === null) {
    throw new BadUsage(`options for ${method} must be an object, got ${shown(options)}; ${takes()}`);
  }
  const unknown = Object.keys(options).find((name) => !allowed.includes(name));
  if (unknown !== undefined) throw new BadUsage(`unknown option '${unknown}' for ${method}; ${takes()}`);
}

export function checkPrefix(method: string, prefix: unknown): void {
  if (typeof prefix === 'string') return void wellFormed('prefix', prefix);
  throw new BadUsage(
    `the first argument of ${method} must be a prefix string, as in ${method}('notes/'); got ${shown(prefix)}`,
  );
}

/** `fetch` treats `.` and `..` as relative paths, even if percent-encoded. Only current nodes take them in the query. */
export function isSendable(key: string): boolean {
  return key !== '.' && key !== '..';
}

/** Returns the URL path for a key. Throws `BadUsage` if the key cannot be sent. */
export function dataPath(key: unknown): string {
  if (typeof key !== 'string' || key === '') throw new BadUsage(`key must be a non-empty string; got ${shown(key)}`);
  if (!isSendable(key)) return `/v1/data/${key.replaceAll('.', '%2E')}`;
  // A UTF-16 code unit needs at most three bytes in UTF-8.
  if (3 * key.length > MAX_KEY_BYTES && new TextEncoder().encode(key).length > MAX_KEY_BYTES)
    throw new BadUsage(`key must be 1 to ${MAX_KEY_BYTES} bytes of UTF-8`);
  return `/v1/data/${encodeURIComponent(wellFormed('key', key))}`;
}

/** Rejects half a surrogate pair, which UTF-8 encoders silently replace with U+FFFD. */
function wellFormed(name: string, text: string): string {
  if (text.isWellFormed()) return text;
  throw new BadUsage(`${name} must be valid Unicode, but contains an unpaired surrogate; toWellFormed() replaces it`);
}

/** A request body. Bytes are copied, so the caller cannot change them while the request is in flight. */
export type RequestBody = string | Uint8Array<ArrayBuffer>;

/** Strings and bytes are sent unchanged. Everything else is encoded as JSON. */
export async function bodyOf(value: unknown): Promise<RequestBody> {
  let body: RequestBody;
  if (typeof value === 'string') body = wellFormed('value', value);
  else body = isBlob(value) ? new Uint8Array(await readBlob(value)) : (bytesOf(value) ?? jsonOf(value));
  const size = sizeOf(body, MAX_VALUE_BYTES);
  if (size <= MAX_VALUE_BYTES) return body;
  throw new TooLarge(`value must be at most ${MAX_VALUE_BYTES} bytes; got ${size}`, 413);
}

/** Copies a buffer or a view of one. Returns `undefined` for any other value. */
function bytesOf(value: unknown): Uint8Array<ArrayBuffer> | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
  return isArrayBuffer(value) ? new Uint8Array(value.slice()) : undefined;
}

export function isArrayBuffer(value: unknown): value is ArrayBuffer {
  return typeTagOf(value) === 'ArrayBuffer';
}

function isBlob(value: unknown): value is Blob {
  return ['Blob', 'File'].includes(typeTagOf(value));
}

/** Falls back to `FileReader` because jsdom's `Blob` has no `arrayBuffer()`. */
function readBlob(blob: Blob): Promise<ArrayBuffer> {
  if ('arrayBuffer' in blob) return blob.arrayBuffer();
  return new Promise((resolve, reject) => {
    const reader = new (globalThis as unknown as { FileReader: new () => FileReaderLike }).FileReader();
    reader.onload = () => resolve(reader.result);
    reader.onerror = () => reject(reader.error);
    reader.readAsArrayBuffer(blob);
  });
}

interface FileReaderLike {
  readonly result: ArrayBuffer;
  readonly error: unknown;
  onload: () => void;
  onerror: () => void;
  readAsArrayBuffer(blob: Blob): void;
}

const NOT_ASCII = /[\u0080-\uffff]/;

/**
 * Returns the size in bytes. Skips encoding if a string is certainly within the limit, so the result can be an
 * underestimate.
 */
export function sizeOf(body: RequestBody, limit: number): number {
  if (typeof body !== 'string' || 3 * body.length <= limit) return body.length;
  return NOT_ASCII.test(body) ? new TextEncoder().encode(body).length : body.length;
}

/** @param form describes the allowed values in the error message */
export function jsonOf(value: unknown, form = 'value must be a string, bytes or JSON-serializable'): string {
  const json = stringify(value, form);
  // JSON would silently turn an instance with only private fields into `{}`.
  const isEmptied = json === '{}' && !['Object', undefined].includes((value as object).constructor?.name);
  const loss: Loss | undefined = json === undefined || isEmptied ? { value } : lossIn(value, '');
  if (loss === undefined) return json as string;
  const place = loss.name ? `, but '${loss.name}' is` : '; got';
  throw new BadUsage(`${form}${place} ${shown(loss.value)}${HINTS[typeTagOf(loss.value)] ?? ''}`);
}

const HINTS: Readonly<Record<string, string>> = {
  Promise: ' (did you forget to await it?)',
  Map: '; convert it with Object.fromEntries()',
  Set: '; convert it with Array.from()',
  Error: '; store its message instead',
};

function stringify(value: unknown, form: string): string | undefined {
  try {
    return JSON.stringify(value);
  } catch (cause) {
    // For example, the value contains a BigInt or refers to itself.
    throw new BadUsage(`${form}: ${cause instanceof Error ? cause.message : shown(cause)}`, { cause });
  }
}

function shown(value: unknown): string {
  if (typeof value === 'string') return `'${withoutSecrets(value.slice(0, 100))}'`;
  if (typeof value !== 'object' || value === null) return String(value);
  return `a ${value.constructor?.name ?? 'object'}`;
}
