import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import {
  endLine,
  headerLine,
  type NumberedValue,
  readExport,
  valueLine,
} from '../../../../src/cli/values/export-format.js';

/** Every later release must read this file, so never regenerate it. */
const V1 = readFileSync('test/compat/export-v1.jsonl', 'utf8');

async function read(...chunks: (string | Uint8Array)[]): Promise<NumberedValue[]> {
  return Readable.from(readExport(Readable.from(chunks.map((chunk) => Buffer.from(chunk))), 'file')).toArray();
}

test.each([
  ['as written', Buffer.from(V1)],
  ['with CRLF, blank lines and a byte order mark', Buffer.from(`\ufeff\r\n${V1.replaceAll('\n', '\r\n \r\n')}`)],
  ['without the last line end', Buffer.from(V1.trimEnd())],
  ['in UTF-16', Buffer.from(`\ufeff${V1}`, 'utf16le')],
  ['with times in another form', Buffer.from(V1.replaceAll('T13:00:00.000Z', ' 14:00:00+0100'))],
  ['with unknown fields', Buffer.from(V1.replaceAll('{', '{"new": 1, '))],
])('reads version 1 %s, byte by byte, and writes it again', async (_, bytes) => {
  const values = await read(...[...bytes].map((byte) => Uint8Array.of(byte)));
  expect(values[0]).toMatchObject({
    key: 'binary',
    bytes: Buffer.of(0, 255, 10),
    expiresAtMs: Date.UTC(2090, 0, 1, 13),
  });
  const ascii = V1.replace(/[\x80-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  expect(headerLine(Date.UTC(2027, 0, 1, 12)) + values.map(valueLine).join('') + endLine(5)).toBe(ascii);
});

test('writes only ASCII', async () => {
  const value = { key: 'José\x7f', bytes: Buffer.from(`\ufeff${'😀'.repeat(3000)}\\é\u2028`), expiresAtMs: 0 };
  const text = headerLine(0, 'Köln') + valueLine(value) + endLine(1);
  expect(text).toMatch(/^[ -~\n]+$/);
  expect(await read(text)).toMatchObject([value]);
});

test('notices a cut at any position', async () => {
  for (let length = 0; length < V1.length - 1; length++)
    await expect(read(V1.slice(0, length))).rejects.toThrow(/^file, line \d: /);
});

test.each([
  ['line 1: the input is empty', ''],
  ['line 1: expected uncompressed JSON Lines', 'null'],
  ['line 1: the format has version 2', V1.replace('"version":1', '"version":2')],
  ['line 2: "key"', V1.replace('binary', '')],
  ['line 2: "expires_at"', V1.replace('13:00:00.000Z', '13:00:00')],
  ['line 2: "crc32"', V1.replace('2090', '2091')],
  ['line 3: "crc32"', V1.replace('empty', 'emptz')],
  ['line 7: "crc32"', `\n\n${V1.replace('hello', 'hallo')}`],
  ['line 6: "crc32"', Buffer.from(V1, 'latin1')],
  ['line 5: expected a string', V1.replace('"hello"', '7')],
  ['line 6: expected 5 values but found 4', V1.replace(/.*hello.*\n/, '')],
  ['line 7: the end line is missing', V1.replace(endLine(5), '')],
  ['line 8: unexpected text', V1 + V1],
])('reports %s', (message, text) => expect(read(text)).rejects.toThrow(message));

test('limits the length of a line', async () => {
  await expect(read(headerLine(0), Buffer.alloc(41 * 1024 * 1024))).rejects.toThrow('line 2: the line is too long');
});

test('reads the example in the manual', async () => {
  expect(
    await read(/```jsonl([^`]+)/.exec(readFileSync('docs/reference/export-files.md', 'utf8'))?.[1] ?? ''),
  ).toHaveLength(2);
});

test('refuses deep JSON without parsing it, but a value may hold any number of brackets', async () => {
  const deep = '['.repeat(100_000) + ']'.repeat(100_000);
  await expect(read(`${headerLine(0)}{"new":${deep}}\n`)).rejects.toThrow('line 2: the JSON is too deep');
  const value = { key: 'k', bytes: Buffer.from(`"${deep}`), expiresAtMs: 0 };
  expect((await read(headerLine(0) + valueLine(value) + endLine(1)))[0]?.bytes).toHaveLength(200_001);
});
