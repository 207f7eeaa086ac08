/** Maximum bytes of a value per tool result. The model reads all of it, and this is about 8000 tokens of text. */
export const PART_BYTES: number = 32 * 1024;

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
  const end = startOf(Math.min(begin + PART_BYTES, bytes.length));
  const part = bytes.subarray(begin, end);
  return {
    ...(isText ? { data: UTF8.decode(part) } : { data_base64: Buffer.from(part).toString('base64') }),
    ...((begin > 0 || end < bytes.length) && { size: bytes.length }),
    ...(end < bytes.length && { next_offset: end }),
  };
}

/** Finds the first byte of the character that contains byte `at`. Continuation bytes match 10xxxxxx (RFC 3629). */
function startOfCharacter(bytes: Uint8Array, at: number): number {
  let start = at;
  while (start < bytes.length && start > 0 && ((bytes[start] as number) & 0xc0) === 0x80) start--;
  return start;
}

function isUtf8(bytes: Uint8Array): boolean {
  try {
    UTF8.decode(bytes);
    return true;
  } catch {
    return false;
  }
}
