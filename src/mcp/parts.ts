import { isUtf8 } from 'node:buffer';

/** Maximum size of the value or the keys in a tool result, as JSON. The model reads all of it: about 8000 tokens. */
export const PART_BYTES: number = 32 * 1024;

/**
 * Collects items until a result is full, or has `max` of them. The first item always fits.
 *
 * @param show returns an item as the result has it
 */
export async function fitting<Item, Shown>(
  items: AsyncIterable<Item>,
  show: (item: Item, index: number) => Shown,
  max: number = Number.POSITIVE_INFINITY,
): Promise<{ readonly shown: Shown[]; readonly hasMore: boolean }> {
  const shown: Shown[] = [];
  let size = 0;
  for await (const item of items) {
    const next = show(item, shown.length);
    // The nesting gives the item the indentation that it has in a result.
    size += Buffer.byteLength(JSON.stringify([[next]], null, 2));
    if (shown.length === max || (size > PART_BYTES && shown.length > 0)) return { shown, hasMore: true };
    shown.push(next);
  }
  return { shown, hasMore: false };
}

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

interface Part {
  readonly data?: string;
  /** Replaces `data` if the value is not valid UTF-8. */
  readonly data_base64?: string;
  readonly size?: number;
  /** Byte offset of the next part. */
  readonly next_offset?: number;
}

/** Returns the part of a value that starts at byte offset `from`. Never splits a character. */
export function partOf(bytes: Uint8Array, from: number): Part {
  const isText = isUtf8(bytes);
  const startOf = (at: number): number => (isText ? startOfCharacter(bytes, at) : at);
  const begin = startOf(Math.min(from, bytes.length));
  const end = startOf(isText ? endOfText(bytes, begin) : Math.min(begin + (PART_BYTES * 3) / 4, bytes.length));
  const part = bytes.subarray(begin, end);
  return {
    ...(isText ? { data: UTF8.decode(part) } : { data_base64: Buffer.from(part).toString('base64') }),
    ...((begin > 0 || end < bytes.length) && { size: bytes.length }),
    ...(end < bytes.length && { next_offset: end }),
  };
}

/** The characters that JSON escapes with a backslash and one more character. Other control characters take six. */
const SHORT_ESCAPES: readonly number[] = [...Buffer.from('"\\\b\f\n\r\t')];

function endOfText(bytes: Uint8Array, begin: number): number {
  let size = 0;
  for (const [index, byte] of bytes.subarray(begin).entries()) {
    if (SHORT_ESCAPES.includes(byte)) size += 2;
    else size += byte < 0x20 ? 6 : 1;
    if (size > PART_BYTES) return begin + index;
  }
  return bytes.length;
}

/** Finds the first byte of the character that contains byte `at`. Continuation bytes match 10xxxxxx (RFC 3629). */
function startOfCharacter(bytes: Uint8Array, at: number): number {
  let start = at;
  while (start < bytes.length && start > 0 && ((bytes[start] as number) & 0xc0) === 0x80) start--;
  return start;
}
