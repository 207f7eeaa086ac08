import { orElse } from '../basics/error.js';
import { isEncrypted } from '../contract/http-api.js';
import { visible } from './dom.js';
import { bytes } from './format.js';

/** Maximum number of bytes to display for a text value and for a binary value. */
export const MAX_TEXT = 64 * 1024;
const MAX_BINARY = 1024;
/** Bytes per row in the hex dump, chosen to fit on a phone screen. */
const ROW = 8;
/** Control characters that mark a value as binary. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern exists to detect them
const NO_TEXT = /[\0-\x08\x0e-\x1f\x7f]/;

/** A value formatted for display, either as text or as a hex dump. */
export interface ShownValue {
  readonly kind: string;
  readonly text: string;
}

/** @param size the size of the whole value, if `start` has only its first `MAX_TEXT` bytes or more */
export function shownValue(start: Uint8Array, size: number = start.length): ShownValue {
  const text = utf8In(start.subarray(0, MAX_TEXT), size > MAX_TEXT);
  const isText = text !== undefined && !NO_TEXT.test(text);
  const most = isText ? MAX_TEXT : MAX_BINARY;
  const amount = `${bytes(size)}${size > most ? `, showing the first ${bytes(most)}` : ''}`;
  if (isText) return { kind: `text, ${amount}`, text };
  return { kind: `${isEncrypted(start) ? 'encrypted' : 'binary'}, ${amount}`, text: dump(start.subarray(0, most)) };
}

/** An error message is meant to be read, so a stray byte doesn't hide the rest. Drops a command's color codes. */
export function messageText(data: Uint8Array): string {
  if (isEncrypted(data)) return '(encrypted message)';
  const text = new TextDecoder().decode(data);
  return visible(text.replace(/\p{Cc}\[[\d;]*m/gu, ''));
}

/** Unlike a message, a task or its result may really be binary. */
export function payloadText(data: Uint8Array, what: string): string {
  if (isEncrypted(data)) return `(encrypted ${what})`;
  return utf8In(data, false) === undefined || data.includes(0) ? `(binary ${what})` : messageText(data);
}

/** The bytes of a value in JSON. The node uses base64 unless the value is plain text. */
export function bytesIn(text: string | undefined, base64 = ''): Uint8Array {
  if (text !== undefined) return new TextEncoder().encode(text);
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Returns `undefined` for invalid UTF-8. If the bytes were cut, drops half a character at their end. */
function utf8In(value: Uint8Array, isCut: boolean): string | undefined {
  const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
  return orElse(() => decoder.decode(value, { stream: isCut }), undefined);
}

function dump(value: Uint8Array): string {
  const rows: string[] = [];
  for (let at = 0; at < value.length; at += ROW) {
    const row = [...value.subarray(at, at + ROW)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const characters = row.map((byte) => (byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : '·')).join('');
    rows.push(`${at.toString(16).padStart(4, '0')}  ${hex.padEnd(ROW * 3 - 1)}  ${characters}`);
  }
  return rows.join('\n');
}
