// The file that `export` writes and `import` reads. Users keep such files, so
// docs/reference/export-files.md specifies the format.

import { crc32 } from 'node:zlib';
import { valueJson } from '../../api/calls/inline-values.js';
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../basics/limits.js';
import { counted, jsonLine, markedEncoding } from '../../runtime/text.js';
import { type JsonObject, parseJsonText } from '../../wire/fields.js';
import { isJsonWithin } from '../../wire/json-scan.js';
import { usageError } from '../errors.js';

const FORMAT = 'repram-export';
const VERSION = 1;

/** JSON escapes can triple the size of a text. */
const MAX_LINE_LENGTH = 4 * MAX_VALUE_BYTES;

/** Our lines have up to six JSON values. The rest is room for unknown fields. */
const MAX_LINE_VALUES = 10_000;

const TIME_WITH_ZONE = /^\d{4}-\d\d-\d\d[T ][\d:.]+(Z|[+-]\d\d:?\d\d)$/;

export interface ExportedValue {
  readonly key: string;
  readonly bytes: Uint8Array;
  /** Unix time. */
  readonly expiresAtMs: number;
  /** Left out of the checksum, because the format had no such field at first. */
  readonly isLock?: boolean;
}

export interface NumberedValue extends ExportedValue {
  readonly line: number;
}

export interface ExportHeader {
  /** Unix time, or NaN if the header has none. */
  readonly exportedAtMs: number;
  readonly enclave: string | undefined;
}

/** Covers the content rather than the line, so that tools may reformat the JSON. */
function checksumOf({ key, bytes, expiresAtMs }: ExportedValue): number {
  const start = crc32(`${key}\n${expiresAtMs}\n`);
  // zlib resets the sum if it gets a null pointer, which an empty array can have.
  return bytes.length === 0 ? start : crc32(bytes, start);
}

/** Windows PowerShell decodes a program's output with the console's code page, which only ASCII survives. */
function asciiLine(fields: JsonObject): string {
  return `${JSON.stringify(fields).replace(/[\x7f-\uffff]{1,4096}/g, escaped)}\n`;
}

/** Escapes UTF-16 code units, as JSON requires. */
function escaped(text: string): string {
  return text
    .split('')
    .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .join('');
}

export function headerLine(nowMs: number, enclave?: string): string {
  return asciiLine({ format: FORMAT, version: VERSION, exported_at: new Date(nowMs).toISOString(), enclave });
}

export function valueLine(value: ExportedValue): string {
  const expiry = new Date(value.expiresAtMs).toISOString();
  const lock = value.isLock || undefined;
  return asciiLine({ key: value.key, expires_at: expiry, lock, ...valueJson(value.bytes), crc32: checksumOf(value) });
}

/** Without this line, a file that was cut at a line end would look complete. */
export function endLine(count: number): string {
  return asciiLine({ end: true, values: count });
}

/** What is wrong with the current line. The message never quotes the line, because values may be secret. */
class BadLine extends Error {}

/**
 * Yields the values of an export, one line at a time.
 *
 * @param name what errors call the source
 * @throws RepramError `BAD_USAGE` at the first damaged line, or at the end of an incomplete export
 */
export async function* readExport(
  source: AsyncIterable<Uint8Array>,
  name: string,
  onHeader: (header: ExportHeader) => void = () => {},
): AsyncGenerator<NumberedValue> {
  let line = 1;
  let count = 0;
  let part: 'header' | 'values' | 'end' = 'header';
  try {
    for await (const text of linesOf(textOf(source))) {
      if (text.trim() === '') {
        line++;
        continue;
      }
      const fields = fieldsIn(text);
      if (part === 'end') throw new BadLine('unexpected text after the end line; import one export at a time');
      if (part === 'header') {
        onHeader(headerIn(fields));
        part = 'values';
      } else if (fields?.['end'] === true) {
        checkEnd(fields, count);
        part = 'end';
      } else {
        count++;
        yield { ...valueIn(fields), line };
      }
      line++;
    }
    if (part === 'header') throw new BadLine('the input is empty; expected the output of "repram-node export"');
    if (part === 'values') throw new BadLine('the end line is missing, so the export was cut short');
  } catch (error) {
    throw error instanceof BadLine ? usageError(`${name}, line ${line}: ${error.message}`) : error;
  }
}

/**
 * Honours a byte order mark, because Windows PowerShell redirects output as UTF-16. Invalid bytes become U+FFFD, and
 * then fail their line's checksum.
 */
async function* textOf(source: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let start = Buffer.alloc(0);
  for await (const chunk of source) {
    if (decoder !== undefined) {
      yield decoder.decode(chunk, { stream: true });
      continue;
    }
    // A pipe may split the two bytes of a UTF-16 mark.
    start = Buffer.concat([start, chunk]);
    if (start.length < 2) continue;
    decoder = new TextDecoder(markedEncoding(start));
    yield decoder.decode(start, { stream: true });
  }
}

/** `readline` won't do: it limits neither the length of a line nor the bytes that it reads ahead. */
async function* linesOf(texts: AsyncIterable<string>): AsyncGenerator<string> {
  let rest = '';
  for await (const text of texts) {
    const lines = text.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    yield* lines;
    if (rest.length > MAX_LINE_LENGTH) throw new BadLine('the line is too long for any value, so it is damaged');
  }
  if (rest !== '') yield rest;
}

function fieldsIn(text: string): JsonObject | undefined {
  if (text.length > MAX_LINE_VALUES && !isJsonWithin(Buffer.from(text), MAX_LINE_VALUES))
    throw new BadLine('the JSON is too deep or has too many values, so this is not a line of an export');
  return parseJsonText(text, Number.POSITIVE_INFINITY);
}

function headerIn({ format, version, exported_at: time, enclave }: JsonObject = {}): ExportHeader {
  if (format !== FORMAT || typeof version !== 'number')
    throw new BadLine(
      `expected uncompressed JSON Lines that start with ${jsonLine({ format: FORMAT, version: VERSION })}`,
    );
  if (version !== VERSION)
    throw new BadLine(`the format has version ${version}, but this release reads only ${VERSION}; upgrade repram-node`);
  return {
    exportedAtMs: typeof time === 'string' ? Date.parse(time) : Number.NaN,
    enclave: typeof enclave === 'string' ? enclave : undefined,
  };
}

function checkEnd({ values }: JsonObject, count: number): void {
  if (typeof values !== 'number') throw new BadLine('"values" must be the number of exported values');
  if (values !== count)
    throw new BadLine(`expected ${counted(values, 'value')} but found ${count}, so lines were removed or added`);
}

function valueIn(fields: JsonObject | undefined): ExportedValue {
  if (fields === undefined) throw new BadLine('not a complete JSON object, so the line is cut or damaged');
  const { key, expires_at: expiry } = fields;
  const isText = typeof key === 'string' && key !== '' && key.isWellFormed();
  if (!isText || Buffer.byteLength(key) > MAX_KEY_BYTES)
    throw new BadLine(`"key" must be a string with 1 to ${MAX_KEY_BYTES} bytes of UTF-8`);
  const expiresAtMs = typeof expiry === 'string' && TIME_WITH_ZONE.test(expiry) ? Date.parse(expiry) : Number.NaN;
  if (Number.isNaN(expiresAtMs)) throw new BadLine('"expires_at" must be a time such as 2030-01-31T12:00:00.000Z');
  const value = { key, bytes: bytesIn(fields), expiresAtMs, ...(fields['lock'] === true && { isLock: true }) };
  if (fields['crc32'] !== checksumOf(value))
    throw new BadLine('"crc32" doesn\'t match, so the line was damaged, edited or saved in another encoding');
  return value;
}

function bytesIn({ value, value_base64: base64 }: JsonObject): Uint8Array {
  if (typeof value === 'string') return Buffer.from(value);
  if (typeof base64 === 'string') return Buffer.from(base64, 'base64');
  throw new BadLine('expected a string in "value" or "value_base64"');
}
