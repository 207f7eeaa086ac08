import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { systemFiles } from '../../../src/host/data-dir/files.js';
import { decodeText, readTextFile } from '../../../src/runtime/text.js';

const TEXT = 'a = 1\nenclave = "Zürich"\n';
const utf16 = Buffer.from(`\uFEFF${TEXT}`, 'utf16le');
const windows = Buffer.from(TEXT, 'latin1');

describe('a text file', () => {
  test.each([
    ['UTF-8', Buffer.from(TEXT), TEXT],
    ['UTF-8 with a BOM', Buffer.from(`\uFEFF${TEXT}`), TEXT],
    ['UTF-16, as PowerShell writes it', utf16, TEXT],
    ['big-endian UTF-16', Buffer.from(utf16).swap16(), TEXT],
    ['an empty file', Buffer.alloc(0), ''],
    ['UTF-8 with a literal replacement character', Buffer.from('\uFFFD'), '\uFFFD'],
  ])('is decoded: %s', (_, bytes, text) => {
    expect(decodeText(bytes)).toEqual({ ok: true, value: text });
  });

  test.each([
    ['Windows-1252', windows],
    ['Windows-1252 after a BOM', Buffer.concat([Buffer.from('\uFEFF'), windows])],
    ['UTF-8 followed by Windows-1252', Buffer.concat([Buffer.from('\uFFFD𝄞\n\uFFFD'), windows])],
    ['UTF-16 without a BOM', Buffer.from('enclave', 'utf16le')],
    ['truncated UTF-16', utf16.subarray(0, 9)],
    ['UTF-32', Buffer.from('fffe000061000000', 'hex')],
    ['random bytes', Buffer.from('61ff0102', 'hex')],
  ])('is rejected: %s', (_, bytes) => {
    expect(decodeText(bytes)).toEqual({ ok: false, detail: 'not UTF-8 text; save the file as UTF-8' });
  });

  describe('on disk', () => {
    const folder = mkdtempSync(join(tmpdir(), 'repram-text-'));
    afterAll(() => rmSync(folder, { recursive: true }));
    const saved = (bytes: Uint8Array): string => {
      const path = join(folder, 'file');
      writeFileSync(path, bytes);
      return path;
    };

    test('is decoded the same way by the configuration and root list readers', async () => {
      const path = saved(utf16);
      expect(readTextFile(path)).toBe(TEXT);
      expect(await systemFiles.read(path, 1000)).toEqual({ kind: 'read', text: TEXT });
    });

    test('is rejected by both readers if it is not text', async () => {
      const path = saved(windows);
      expect(() => readTextFile(path)).toThrow('not UTF-8');
      expect(await systemFiles.read(path, 1000)).toEqual({
        kind: 'failed',
        reason: expect.stringMatching('not UTF-8'),
      });
    });
  });
});
