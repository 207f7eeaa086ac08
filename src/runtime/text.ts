import { closeSync, openSync, readSync } from 'node:fs';
import { createRequire } from 'node:module';
import type * as whatwgEncoding from 'whatwg-encoding';
import { errorText, orElse, RepramError } from '../basics/error.js';
import { readSmallFile } from '../basics/small-file.js';
import { printable } from '../basics/text.js';

/** The result of parsing a text. `detail` says which part is invalid, unless that is obvious. */
export type Parsed<T> = { readonly ok: true; readonly value: T } | { readonly ok: false; readonly detail?: string };

export function accept<T>(value: T): Parsed<T> {
  return { ok: true, value };
}

export function refuse<T>(detail?: string): Parsed<T> {
  return detail === undefined ? { ok: false } : { ok: false, detail };
}

/** Reads a whole file as UTF-8. Throws the same errors as `node:fs`. */
export type ReadFile = (path: string) => string;

/** Serializes `value` as one line. It also escapes the line breaks that JSON allows, because Python splits at them. */
export function jsonLine(value: object): string {
  const escaped = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(value).replace(/[\x85\u2028\u2029]/g, escaped);
}

/** Quotes and escapes `text`, truncating it after `limit` characters. */
export function quoted(text: string, limit = 100): string {
  return `"${printable(text.length > limit ? `${text.slice(0, limit)}…` : text)}"`;
}

/** Returns the encoding that a byte order mark names. The package loads on demand, since most commands read no file. */
export function markedEncoding(bytes: Uint8Array): string | undefined {
  const { getBOMEncoding } = createRequire(import.meta.url)('whatwg-encoding') as typeof whatwgEncoding;
  return getBOMEncoding(bytes) ?? undefined;
}

/** Why `decodeText` rejects a file. */
export const NOT_TEXT = 'not UTF-8 text; save the file as UTF-8';

/**
 * Decodes a text file that is UTF-8, or UTF-16 with a byte order mark, and strips the mark. Other encodings are
 * rejected, because guessing wrong would silently change names. The error never quotes the file, which may be secret.
 */
export function decodeText(bytes: Uint8Array): Parsed<string> {
  const decoder = new TextDecoder(markedEncoding(bytes), { fatal: true });
  const text = orElse(() => decoder.decode(bytes), undefined);
  // UTF-16 without a mark can be valid UTF-8, but is full of zeros.
  if (text !== undefined && !text.includes('\0')) return accept(text);
  return refuse(NOT_TEXT);
}

/** Reads a text file with `decodeText`. Throws on I/O errors, a huge file and an unsupported encoding. */
export function readTextFile(path: string): string {
  const text = decodeText(readSmallFile({ openSync, readSync, closeSync }, path));
  if (text.ok) return text.value;
  throw new RepramError('BAD_USAGE', text.detail ?? 'not a text file');
}

/** Reads a file that an option names. `what` names the file in the error. */
export function tryRead(path: string, readFile: ReadFile, what: string = quoted(path)): Required<Parsed<string>> {
  try {
    return { ok: true, value: readFile(path) };
  } catch (error) {
    return { ok: false, detail: `cannot read ${what}: ${reasonOf(error)}` };
  }
}

/** Returns the first line of an error's message. */
export function reasonOf(error: unknown): string {
  return printable(errorText(error).split('\n', 1)[0] ?? '');
}

/** Formats a count, such as `1 value` or `2 values`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** The latest time that `Date` can represent, in Unix seconds. */
const LAST_DATE_S = 8_640_000_000_000;

/** Formats Unix seconds as ISO 8601 (UTC), or as a number if `Date` can't represent them. */
export function unixTimeText(unixSeconds: number): string {
  if (unixSeconds > LAST_DATE_S) return `${unixSeconds} (Unix seconds)`;
  return new Date(unixSeconds * 1000).toISOString().replace('.000Z', 'Z');
}
