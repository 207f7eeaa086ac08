import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { MAX_VALUE_BYTES } from '../../../src/basics/limits.js';
import { Cipher } from '../../../src/client/cipher.js';
import { connect, createSecret, NotReadable } from '../../../src/client/index.js';
import { secretsFrom, secretsIn } from '../../../src/client/secrets.js';
import { forAll } from '../../support/property.js';

const VECTORS = JSON.parse(readFileSync('test/compat/encrypted-values-v1.json', 'utf8'));
const A = createSecret();
const B = createSecret();

const bytesOf = (hex) => new Uint8Array(Buffer.from(hex, 'hex'));

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

describe('the format', () => {
  test.each(VECTORS.valid)('reads and writes $name', async ({ secret, key, nonce, plaintext, stored }) => {
    const cipher = new Cipher([secret]);
    expect(await cipher.decrypt(key, bytesOf(stored))).toEqual(bytesOf(plaintext));
    vi.spyOn(crypto, 'getRandomValues').mockReturnValue(bytesOf(nonce));
    expect(await cipher.encrypt(key, bytesOf(plaintext))).toEqual(bytesOf(stored));
  });

  test.each(VECTORS.invalid)('rejects $name with $error', async ({ secret, key, stored, error }) => {
    await expect(new Cipher([secret]).decrypt(key, bytesOf(stored))).rejects.toMatchObject({ name: error });
  });
});

describe('a cipher', () => {
  const cipher = new Cipher([A]);

  forAll([fc.uint8Array(), fc.nat()], { numRuns: 30 })('rejects a value with any bit flipped', async (value, n) => {
    const stored = await cipher.encrypt('k', value);
    stored[(n >>> 3) % stored.length] ^= 1 << (n & 7);
    await expect(cipher.decrypt('k', stored)).rejects.toThrow(NotReadable);
  });

  test('uses a new nonce for each write', async () => {
    const stored = await Promise.all([1, 2, 3].map(() => cipher.encrypt('k', 'same')));
    expect(new Set(stored.map((bytes) => bytes.subarray(16, 28).join())).size).toBe(3);
  });

  test('writes with its first secret, and reads with all of them', async () => {
    const both = new Cipher([B, A]);
    expect(await both.decrypt('k', await cipher.encrypt('k', Uint8Array.of(1)))).toEqual(Uint8Array.of(1));
    const stored = await both.encrypt('k', Uint8Array.of(2));
    expect(await new Cipher([B]).decrypt('k', stored)).toEqual(Uint8Array.of(2));
    await expect(cipher.decrypt('k', stored)).rejects.toMatchObject({ name: 'WrongSecret' });
  });

  test('finishes in call order, even if an earlier call is slow or fails', async () => {
    const encrypt = crypto.subtle.encrypt.bind(crypto.subtle);
    let resume = () => undefined;
    vi.spyOn(crypto.subtle, 'encrypt')
      .mockImplementationOnce(
        () =>
          new Promise((resolve) => {
            resume = () => resolve(new ArrayBuffer(16));
          }),
      )
      .mockRejectedValueOnce(new Error('failed'))
      .mockImplementationOnce((...args) => encrypt(...args).finally(() => setImmediate(resume)));
    const finished = [];
    await Promise.allSettled([1, 2, 3].map((n) => cipher.encrypt('k', `${n}`).finally(() => finished.push(n))));
    expect(finished).toEqual([1, 2, 3]);
  });

  test('derives its keys once, even for concurrent calls', async () => {
    const deriveKey = vi.spyOn(crypto.subtle, 'deriveKey');
    const fresh = new Cipher([A]);
    const [stored] = await Promise.all([fresh.encrypt('k', 'a'), fresh.encrypt('k', 'b')]);
    await fresh.decrypt('k', stored);
    expect(deriveKey).toHaveBeenCalledOnce();
  });

  test('accepts a value only if it still fits once it is encrypted', async () => {
    expect((await cipher.encrypt('k', new Uint8Array(MAX_VALUE_BYTES - 44))).length).toBe(MAX_VALUE_BYTES);
    await expect(cipher.encrypt('k', new Uint8Array(MAX_VALUE_BYTES - 43))).rejects.toMatchObject({ name: 'TooLarge' });
  });

  test('explains that browsers need https or localhost', () => {
    vi.stubGlobal('crypto', {});
    expect(() => connect('h:1', { secret: A })).toThrow(/https or localhost/);
  });
});

describe('secrets', () => {
  const from = (env) => secretsFrom((name) => env[name]);

  function fileWith(content) {
    const folder = mkdtempSync(join(tmpdir(), 'repram-secret-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'secret'), content);
    return { REPRAM_VALUE_SECRET_FILE: join(folder, 'secret') };
  }

  test.each([[[A, B]], [`${A},${B}`], [` "${A}, ${B}"\r\n`]])('can be listed in several ways (%#)', (option) => {
    expect(secretsIn(option)).toEqual([A, B]);
  });

  test.each([
    ['with comments', `# new\n${A} # since May\n\n${B}`],
    ['by Notepad', `\ufeff${A}\r\n${B}\r\n`],
    ['by Windows PowerShell', Buffer.from(`\ufeff${A}\r\n${B}\r\n`, 'utf16le')],
  ])('are read from a file saved %s', (_, content) => {
    expect(from(fileWith(content))).toEqual([A, B]);
  });

  test.each([
    [undefined],
    [null],
    [''],
    [[]],
    [[A, undefined]],
    [true],
    ['my passphrase'],
    [A.slice(0, -1)],
    [`${A},x`],
  ])('an invalid option never turns encryption off, and is not repeated in the error (%#)', (secret) => {
    expect(() => connect('h:1', { secret })).toThrow(
      expect.objectContaining({ name: 'BadUsage', message: expect.not.stringMatching(/[0-9a-f]{16}|my passphrase/) }),
    );
  });

  test.each([
    [{ REPRAM_VALUE_SECRET: '' }, 'REPRAM_VALUE_SECRET contains no secret'],
    [{ REPRAM_VALUE_SECRET: A, REPRAM_VALUE_SECRET_FILE: 'f' }, 'not both'],
    [{ REPRAM_VALUE_SECRET_FILE: A }, /^cannot read the file in REPRAM_VALUE_SECRET_FILE: no such file$/],
    [{ REPRAM_VALUE_SECRET_FILE: '' }, 'cannot read the file'],
  ])('invalid variables are an error (%#)', (env, message) => {
    expect(() => from(env)).toThrow(message);
  });

  test('a secret in the place of the options is not repeated in the error', () => {
    expect(() => connect('h:1', A)).toThrow("got 'repram-secret-…'");
  });

  test('a client warns if the platform denies access to the variables', () => {
    const warnings = [];
    vi.stubGlobal('process', {
      get env() {
        throw new Error('NotCapable');
      },
    });
    for (const options of [{}, { secret: false }])
      connect('h:1', { ...options, onWarning: (text) => warnings.push(text) });
    vi.unstubAllGlobals();
    expect(warnings).toEqual([expect.stringContaining('not encrypting')]);
  });

  test('an empty file is an error, and no variable means no secret', () => {
    expect(() => from(fileWith('# none yet\n'))).toThrow('contains no secret');
    expect(from({})).toEqual([]);
  });
});
