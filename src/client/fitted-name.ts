// The rule for a holder's or worker's name. Nodes load this file too, so it imports nothing.

export const MAX_NAME_BYTES = 64;

const UNPRINTABLE = /[\p{Cc}\p{Cs}]/gu;

/** Makes a valid name of any text, or returns `undefined` if nothing is left. */
export function fittedName(text: unknown, maxBytes: number = MAX_NAME_BYTES): string | undefined {
  return (typeof text === 'string' && cutToBytes(text.replace(UNPRINTABLE, ''), maxBytes)) || undefined;
}

/** Never splits a character. */
export function cutToBytes(text: string, maxBytes: number): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(maxBytes)).read);
}
