import { setImmediate as nextTurn } from 'node:timers/promises';
import { markedEncoding } from '../../runtime/text.js';
import { usageError } from '../errors.js';

const NEWLINE = 0x0a;
const RETURN = 0x0d;
const UTF8_MARK_BYTES = 3;

export interface InputLine {
  /** Starts at 1, and counts empty lines too. */
  readonly number: number;
  /** `undefined` if the line is too long. */
  readonly bytes: Uint8Array | undefined;
}

/**
 * Yields the lines that each chunk completes, so a slow producer's lines never wait for more. Skips empty lines, and
 * drops line endings and a byte order mark. `readline` won't do: it decodes the bytes, and holds a line of any length.
 */
export async function* inputLines(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number,
): AsyncGenerator<readonly InputLine[]> {
  const maxHeld = UTF8_MARK_BYTES + maxBytes + 1;
  const lines: InputLine[] = [];
  let parts: Uint8Array[] = [];
  let number = 1;
  let size = 0;
  const append = (part: Uint8Array): void => {
    if (size > maxHeld) return;
    size += part.length;
    if (size <= maxHeld) parts.push(part);
    else lines.push({ number, bytes: undefined });
  };
  const endLine = (): void => {
    const bytes = size > maxHeld ? undefined : contentOf(Buffer.concat(parts), number);
    if (bytes?.length) lines.push({ number, bytes: bytes.length > maxBytes ? undefined : bytes });
    parts = [];
    number = number + 1;
    size = 0;
  };
  for await (const chunk of source) {
    let start = 0;
    for (let end = chunk.indexOf(NEWLINE); end >= 0; end = chunk.indexOf(NEWLINE, start)) {
      append(chunk.subarray(start, end));
      endLine();
      start = end + 1;
    }
    append(chunk.subarray(start));
    yield lines.splice(0);
  }
  // Ctrl-C also kills the producer, perhaps within a line. The caller must see the signal before it gets that half.
  // Only the second turn is sure to poll for signals again.
  await nextTurn();
  await nextTurn();
  endLine();
  yield lines;
}

function contentOf(line: Buffer, number: number): Buffer {
  const bytes = line.at(-1) === RETURN ? line.subarray(0, -1) : line;
  const encoding = number === 1 ? markedEncoding(bytes) : undefined;
  if (encoding === 'UTF-8') return bytes.subarray(UTF8_MARK_BYTES);
  // Windows PowerShell redirects output as UTF-16.
  if (encoding !== undefined && bytes.includes(0)) throw usageError('the input is UTF-16; convert it to UTF-8');
  return bytes;
}
