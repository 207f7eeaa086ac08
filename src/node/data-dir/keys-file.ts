import { crc32 } from 'node:zlib';
import type { JournalWrite } from '../../gossip/voting/saved-keys.js';

/** Maximum size of `claims.keys`. It has room for twice the registers that the largest heap can hold. */
export const MAX_KEYS_BYTES: number = 400 * 1024 * 1024;

const HEADER = 'repram-node claims.keys 1\n';
const ENTRY = /^([\da-f]{1,13}):(\d{1,15})$/;

/**
 * Serializes one write to `claims.keys`. The file has a header, and then one line for each write. A line has entries of
 * the form `hash:time`, and ends with the CRC-32 of the text before it. The hash and the CRC are hexadecimal.
 */
export function keysFileText({ keys, isWhole }: JournalWrite): string {
  const entries = keys.map(([hash, untilMs]) => `${hash.toString(16)}:${untilMs} `).join('');
  return `${isWhole ? HEADER : ''}${entries}${crc32(entries).toString(16)}\n`;
}

/**
 * Parses `claims.keys`. Returns `undefined` if it is damaged. A crash can cut off the last line, and that line is
 * ignored, because no vote relied on it yet.
 */
export function readKeysFile(text: string): ReadonlyMap<number, number> | undefined {
  if (!text.startsWith(HEADER)) return undefined;
  const lines = text.slice(HEADER.length).split('\n').slice(0, -1);
  const keys = new Map<number, number>();
  for (const line of lines) {
    const end = line.lastIndexOf(' ') + 1;
    if (crc32(line.slice(0, end)).toString(16) !== line.slice(end)) return undefined;
    for (const entry of line.split(' ').slice(0, -1)) {
      const [, hash, untilMs] = ENTRY.exec(entry) ?? [];
      if (hash === undefined) return undefined;
      keys.set(Number.parseInt(hash, 16), Number(untilMs));
    }
  }
  // The first line was written together with the header.
  return lines.length > 0 ? keys : undefined;
}
