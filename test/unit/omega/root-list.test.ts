import { describe, expect, it } from 'vitest';
import { ed25519 } from '../../../src/host/omega-io/signing.js';
import {
  canonicalText,
  FAULT_TEXT,
  formatPrivateKey,
  formatPublicKey,
  formatRootList,
  isNewer,
  OMEGA_FAULTS,
  parsePrivateKey,
  parsePublicKey,
  parseRootList,
  rootsOf,
} from '../../../src/omega/root-list.js';
import { encodeBase64 } from '../../../src/wire/fields.js';
import {
  independentLine,
  independentPublicKey,
  KEYS,
  keyPair,
  OTHER_KEYS,
  START_S,
  signedLine,
  verifier,
} from '../../support/root-lists.js';

const SIG = Buffer.alloc(64, 7).toString('base64');

const LINE = `v=omega-v1;exp=1800000000;nodes=a.test:1,b.test:2;sig=${SIG}`;

const codeOf = (line: string) => {
  const parsed = parseRootList(line);
  return parsed.ok ? 'ok' : parsed.code;
};

describe('a line', () => {
  it('is parsed into its fields', () => {
    expect(parseRootList(LINE)).toEqual({
      ok: true,
      list: {
        version: 'omega-v1',
        expiresS: 1_800_000_000,
        nodes: ['a.test:1', 'b.test:2'],
        signature: expect.objectContaining({ length: 64 }),
      },
    });
  });

  it.each([
    ['TOO_LONG', LINE.replace('a.test:1', `a.test:1,${'b'.repeat(65_536)}`)],
    ['TOO_LONG', LINE.replace('v=omega-v1', `v=${'ä'.repeat(40_000)}`)],
    ['MALFORMED', ''],
    ['MALFORMED', 'omega'],
    ['MALFORMED', `${LINE};`],
    ['MALFORMED', `;${LINE}`],
    ['MALFORMED', LINE.replace(';exp=', ';;exp=')],
    ['MALFORMED', LINE.replace(';exp=', ';=1;exp=')],
    ['UNKNOWN_FIELD', `${LINE};x=1`],
    ['UNKNOWN_FIELD', ` ${LINE}`],
    ['UNKNOWN_FIELD', LINE.replace(';exp', '; exp')],
    ['UNKNOWN_FIELD', LINE.replace('exp', 'EXP')],
    ['UNKNOWN_FIELD', `${LINE};constructor=1`],
    ['DUPLICATE_FIELD', `${LINE};v=omega-v1`],
    ['DUPLICATE_FIELD', `${LINE};sig=${SIG}`],
    ['MISSING_FIELD', LINE.replace('v=omega-v1;', '')],
    ['MISSING_FIELD', LINE.replace('exp=1800000000;', '')],
    ['MISSING_FIELD', LINE.replace('nodes=a.test:1,b.test:2;', '')],
    ['MISSING_FIELD', LINE.replace(`;sig=${SIG}`, '')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '01800000000')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '+1800000000')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '1.8e9')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '-1')],
    ['BAD_EXPIRY', LINE.replace('1800000000', ' 1800000000')],
    ['BAD_EXPIRY', LINE.replace('1800000000', '9007199254740993')],
    ['NO_NODES', LINE.replace('a.test:1,b.test:2', '')],
    ['TOO_MANY_NODES', LINE.replace('a.test:1', Array.from({ length: 1001 }, (_, i) => `n${i}:1`).join(','))],
    ['BAD_NODE', LINE.replace('a.test:1', 'a.test')],
    ['BAD_NODE', LINE.replace('a.test:1', 'a.test:0')],
    ['BAD_NODE', LINE.replace('a.test:1', 'a.test:65536')],
    ['BAD_NODE', LINE.replace('a.test:1', '2001:db8::1:1')],
    ['BAD_NODE', LINE.replace('a.test:1', 'http://a.test:1')],
    ['BAD_NODE', LINE.replace('a.test:1,', 'a.test:1, ')],
    ['BAD_NODE', LINE.replace('a.test:1,', 'a.test:1,,')],
    ['BAD_SIGNATURE_ENCODING', LINE.replace(SIG, '')],
    ['BAD_SIGNATURE_ENCODING', LINE.replace(SIG, SIG.slice(0, -2))],
    ['BAD_SIGNATURE_ENCODING', LINE.replace(SIG, Buffer.alloc(63, 7).toString('base64'))],
    ['BAD_SIGNATURE_ENCODING', LINE.replace(SIG, Buffer.alloc(65, 7).toString('base64'))],
    ['BAD_SIGNATURE_ENCODING', LINE.replace(SIG, Buffer.alloc(64, 0xff).toString('base64url'))],
    ['BAD_SIGNATURE_ENCODING', `${LINE}\n`],
  ])('is rejected as %s: %.60s', (code, line) => {
    expect(codeOf(line)).toBe(code);
  });

  it('may list a bracketed IPv6 address with a port', () => {
    const line = LINE.replace('a.test:1', '[2001:db8::1]:8080');
    const parsed = parseRootList(line);
    expect(parsed.ok && rootsOf(parsed.list)).toEqual([
      { host: '2001:db8::1', port: 8080 },
      { host: 'b.test', port: 2 },
    ]);
  });

  it('that spells a node in two ways has one root, but both spellings are signed', () => {
    const parsed = parseRootList(LINE.replace('a.test:1', 'B.TEST:2'));
    if (!parsed.ok) throw new Error(parsed.code);
    expect(rootsOf(parsed.list)).toEqual([{ host: 'b.test', port: 2 }]);
    expect(canonicalText(parsed.list)).toContain('nodes=B.TEST:2,b.test:2');
  });

  it('is formatted in the signed field order, whatever the input order', () => {
    const parsed = parseRootList(`sig=${SIG};nodes=b.test:2,a.test:1;exp=1800000000;v=omega-v1`);
    expect(parsed.ok && formatRootList(parsed.list)).toBe(LINE);
  });
});

describe('isNewer', () => {
  const list = (expiresS: number, ...nodes: string[]) => ({ version: 'omega-v1', expiresS, nodes });

  it('prefers the later expiry, whatever the nodes', () => {
    expect(isNewer(list(2, 'a:1'), list(1, 'z:1'))).toBe(true);
    expect(isNewer(list(1, 'z:1'), list(2, 'a:1'))).toBe(false);
  });

  it('breaks a tie deterministically', () => {
    expect(isNewer(list(1, 'b:1'), list(1, 'a:1'))).toBe(true);
    expect(isNewer(list(1, 'a:1'), list(1, 'b:1'))).toBe(false);
    expect(isNewer(list(1, 'b:1', 'a:1'), list(1, 'a:1', 'b:1'))).toBe(false);
  });
});

it('every error code has a distinct text for operators', () => {
  expect(new Set(OMEGA_FAULTS).size).toBe(OMEGA_FAULTS.length);
  expect(new Set(OMEGA_FAULTS.map((code) => FAULT_TEXT[code])).size).toBe(OMEGA_FAULTS.length);
  expect(OMEGA_FAULTS).toHaveLength(25);
});

const NOW_MS = START_S * 1000;

const verdictOf = (line: string, by = verifier()) => {
  const verdict = by.verify(line, NOW_MS);
  return verdict.ok ? 'ok' : verdict.code;
};

describe('a signed line', () => {
  it('verifies, and reports its signer and roots', () => {
    const verdict = verifier(OTHER_KEYS, KEYS).verify(signedLine(), NOW_MS);
    expect(verdict).toMatchObject({
      ok: true,
      list: { key: formatPublicKey(KEYS.publicKey), roots: [{ host: 'a.test', port: 8080 }, { host: 'b.test' }] },
    });
  });

  it('matches an independent implementation of the format', () => {
    const nodes = ['b.test:8080', '[2001:db8::1]:8080', 'A.test:1'];
    const ours = signedLine({ expiresS: START_S + 60, nodes });
    expect(ours).toBe(independentLine(START_S + 60, nodes, KEYS.seed));
    expect(formatPublicKey(KEYS.publicKey)).toBe(independentPublicKey(KEYS.seed));
    expect(verdictOf(ours)).toBe('ok');
  });

  it.each([
    ['WRONG_VERSION', signedLine({ version: 'omega-v2' })],
    ['EXPIRED', signedLine({ expiresS: START_S })],
    ['EXPIRED', signedLine({ expiresS: 0 })],
    ['ok', signedLine({ expiresS: START_S + 1 })],
    ['BAD_SIGNATURE', signedLine({ keys: OTHER_KEYS })],
    ['BAD_SIGNATURE', signedLine().replace('a.test', 'c.test')],
    ['BAD_SIGNATURE', signedLine().replace(/exp=\d/, 'exp=9')],
    ['BAD_SIGNATURE', signedLine().replace(/sig=.*/, `sig=${encodeBase64(new Uint8Array(64))}`)],
    ['MISSING_FIELD', 'v=omega-v1'],
  ])('yields %s: %.70s', (code, line) => {
    expect(verdictOf(line)).toBe(code);
  });

  it('is valid only if one of the trusted keys signed it', () => {
    expect(verdictOf(signedLine({ keys: OTHER_KEYS }), verifier(KEYS, OTHER_KEYS))).toBe('ok');
    expect(verdictOf(signedLine(), verifier(OTHER_KEYS))).toBe('BAD_SIGNATURE');
  });

  it('is rejected for a small-order key, which would verify anything', () => {
    const identity = Uint8Array.from([1, ...new Uint8Array(31)]);
    const forged = Uint8Array.from([1, ...new Uint8Array(63)]);
    expect(ed25519.isPublicKey(identity)).toBe(false);
    expect(ed25519.verify(forged, Buffer.from('anything'), identity)).toBe(false);
  });

  it('is rejected if its scalar is not canonical', () => {
    const order = 2n ** 252n + 27742317777372353535851937790883648493n;
    const message = Buffer.from('message');
    const signature = ed25519.sign(message, KEYS.seed);
    let scalar = order + BigInt(`0x${Buffer.from(signature.subarray(32)).reverse().toString('hex')}`);
    const second = Uint8Array.from(signature);
    for (let i = 32; i < 64; i++, scalar >>= 8n) second[i] = Number(scalar & 0xffn);
    expect(ed25519.verify(signature, message, KEYS.publicKey)).toBe(true);
    expect(ed25519.verify(second, message, KEYS.publicKey)).toBe(false);
  });

  it('is rejected without throwing if the signature or key has the wrong length', () => {
    expect(ed25519.verify(new Uint8Array(3), new Uint8Array(), KEYS.publicKey)).toBe(false);
    expect(ed25519.verify(new Uint8Array(64), new Uint8Array(), new Uint8Array(5))).toBe(false);
    expect(ed25519.isPublicKey(new Uint8Array(5))).toBe(false);
  });
});

describe('keys', () => {
  it('a private key file round-trips, and may contain just the seed', () => {
    const keys = keyPair(9);
    const text = formatPrivateKey(keys);
    for (const given of [text, ` ${encodeBase64(keys.seed)}\n`]) {
      const parsed = parsePrivateKey(given, ed25519);
      expect(parsed.ok && formatPrivateKey(parsed.keys)).toBe(text);
    }
  });

  it.each([
    ['ENCODING', ''],
    ['ENCODING', 'not base64'],
    ['ENCODING', encodeBase64(new Uint8Array(33))],
    ['ENCODING', encodeBase64(new Uint8Array(65))],
    ['MISMATCH', encodeBase64(Buffer.concat([KEYS.seed, OTHER_KEYS.publicKey]))],
  ])('a private key file is rejected as %s', (fault, text) => {
    expect(parsePrivateKey(text, ed25519)).toEqual({ ok: false, fault });
  });

  it('a public key must be a 32-byte curve point', () => {
    const text = formatPublicKey(KEYS.publicKey);
    expect(formatPublicKey(parsePublicKey(text, ed25519) ?? new Uint8Array())).toBe(text);
    expect(parsePublicKey(encodeBase64(KEYS.publicKey.subarray(1)), ed25519)).toBeUndefined();
    expect(parsePublicKey(encodeBase64(Buffer.alloc(32, 0xff)), ed25519)).toBeUndefined();
    expect(parsePublicKey('', ed25519)).toBeUndefined();
  });
});
