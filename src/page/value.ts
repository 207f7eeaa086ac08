import { orElse } from '../basics/error.js';
import { isEncrypted } from '../client/http-api.js';
import { bytes } from './format.js';

/** Maximum number of bytes to display for a text value and for a binary value. */
const MAX_TEXT = 64 * 1024;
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

export function shownValue(value: Uint8Array): ShownValue {
  const text = textIn(value);
  const most = text === undefined ? MAX_BINARY : MAX_TEXT;
  const part = value.length > most ? `, showing the first ${bytes(most)}` : '';
  const size = `${bytes(value.length)}${part}`;
  if (text === undefined)
    return { kind: `${isEncrypted(value) ? 'encrypted' : 'binary'}, ${size}`, text: dump(value.subarray(0, most)) };
  // As a stream, the decoder drops a character that is cut in half.
  const start = part ? new TextDecoder().decode(value.subarray(0, most), { stream: true }) : text;
  return { kind: `text, ${size}`, text: start };
}

/** The bytes of a value in JSON. The node uses base64 unless the value is plain text. */
export function bytesIn(text: string | undefined, base64 = ''): Uint8Array {
  if (text !== undefined) return new TextEncoder().encode(text);
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

function textIn(value: Uint8Array): string | undefined {
  const text = orElse(() => new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value), undefined);
  return text === undefined || NO_TEXT.test(text) ? undefined : text;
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
