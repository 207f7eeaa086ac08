import { MAX_ID_BYTES } from './limits.js';
/** Lists up to `most` names for a message: `a`, `a and b`, `a, b and c`, `a, b, c and 4 more`. */
export function listed(names: readonly string[], most = 3): string {
  const shown = names.length > most ? [...names.slice(0, most), `${names.length - most} more`] : names;
  return shown.length < 2 ? shown.join() : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

/** Replaces "this node" in a node's own words with its id, because they may be read on any node. */
export function naming(id: string, text: string): string {
  return text.replace(/\bthis node\b/gi, () => id);
}

const BEYOND_LATIN1 = /[\u0100-\uffff]/;

/** Returns the memory that a string's characters take. One character beyond Latin-1 doubles the size of all of them. */
export function textBytes(text: string): number {
  return BEYOND_LATIN1.test(text) ? 2 * text.length : text.length;
}

const CONTROL_OR_LONE_SURROGATE = /[\p{Cc}\p{Cs}]/u;

export function fitsUtf8(text: string, maxBytes: number): boolean {
  // A UTF-16 code unit takes one to three bytes in UTF-8.
  if (text.length * 3 <= maxBytes) return true;
  return text.length <= maxBytes && Buffer.byteLength(text) <= maxBytes;
}

/**
 * Validates the name of a node, enclave or instance: non-empty, at most `maxBytes` long, and without control
 * characters.
 */
export function isName(value: unknown, maxBytes: number = MAX_ID_BYTES): value is string {
  return (
    typeof value === 'string' && value !== '' && fitsUtf8(value, maxBytes) && !CONTROL_OR_LONE_SURROGATE.test(value)
  );
}

/**
 * Copies a string. In V8 a substring keeps its parent string alive, and names and keys are often substrings of a
 * message or request.
 */
export function ownedText(text: string): string {
  const copy = Buffer.from(text).toString();
  return copy === text ? copy : text;
}

/** Orders keys by their UTF-8 bytes, as listings do. UTF-16 order differs only for surrogates. */
export function compareKeys(a: string, b: string): number {
  let at = 0;
  while (at < a.length && a.charCodeAt(at) === b.charCodeAt(at)) at++;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}

// Control characters, characters that reorder text, line separators that JSON does not escape, and lone
// surrogates.
const UNPRINTABLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\p{Cs}]/gu;

/**
 * Makes `text` a single line that is safe to show. Dangerous characters are escaped as `\xNN` or
 * `\uNNNN`.
 */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, (character) => {
    const code = character.charCodeAt(0);
    return code < 0x100 ? `\\x${code.toString(16).padStart(2, '0')}` : `\\u${code.toString(16).padStart(4, '0')}`;
  });
}
