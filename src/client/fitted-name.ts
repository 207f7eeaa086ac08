// The rule for a holder's or worker's name. Nodes load this file too, so it imports nothing.

export const MAX_NAME_BYTES = 64;

const UNPRINTABLE = /[\p{Cc}\p{Cs}]/gu;

/** Makes a valid name of any text, or returns `undefined` if nothing is left. */
export function fittedName(text: unknown, maxBytes: number = MAX_NAME_BYTES): string | undefined {
  if (typeof text !== 'string') return undefined;
  const clean = text.replace(UNPRINTABLE, '');
  return clean.slice(0, new TextEncoder().encodeInto(clean, new Uint8Array(maxBytes)).read) || undefined;
}
