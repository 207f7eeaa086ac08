import { describe, expect, test } from 'vitest';
import { ClusterKeys, signBody } from '../../../../src/network/envelope/authentication.js';
import { ReadableMetrics } from '../../../support/ports.js';

const BODY = Buffer.from('{"type":"PING"}');
const OTHER_BODY = Buffer.from('{"type":"PONG"}');

let metrics: ReadableMetrics;

function keysOf(...secrets: string[]): ClusterKeys {
  metrics = new ReadableMetrics();
  return new ClusterKeys({ metrics }, secrets);
}

function verified(position: number): number {
  return metrics.value('repram_signatures_verified_total', { secret: String(position) });
}

describe('without a secret', () => {
  test('signs nothing and accepts everything', () => {
    const keys = keysOf();
    expect([keys.areGiven, keys.areRequired, keys.sign(BODY)]).toEqual([false, false, undefined]);
    expect([keys.verify(BODY, undefined), keys.verify(BODY, 'rubbish')]).toEqual(['ok', 'ok']);
  });
});

describe('with a secret and unsigned messages allowed', () => {
  test('accepts and counts unsigned messages, but rejects a wrong signature', () => {
    metrics = new ReadableMetrics();
    const keys = new ClusterKeys({ metrics }, ['first'], true);
    expect([keys.areGiven, keys.areRequired, keys.sign(BODY)]).toEqual([true, false, signBody('first', BODY)]);
    const headers = [undefined, '', signBody('first', BODY), signBody('other', BODY)];
    expect(headers.map((header) => keys.verify(BODY, header))).toEqual(['ok', 'ok', 'ok', 'invalid']);
    expect([verified(1), metrics.value('repram_unsigned_messages_total')]).toEqual([1, 2]);
  });
});

describe('with several secrets', () => {
  test('signs with the first', () => {
    expect(keysOf('new', 'old').sign(BODY)).toBe(signBody('new', BODY));
  });

  test.each(['first', 'second', 'third'])('accepts a signature made with the %s', (secret) => {
    const keys = keysOf('first', 'second', 'third');
    const signature = signBody(secret, BODY);
    expect([keys.verify(BODY, signature), keys.verify(BODY, signature.toUpperCase())]).toEqual(['ok', 'ok']);
  });

  test.each([
    ['none', undefined, 'missing'],
    ['an empty string', '', 'missing'],
    ['a signature made with an unknown secret', signBody('fourth', BODY), 'invalid'],
    ['a valid signature of another body', signBody('second', OTHER_BODY), 'invalid'],
    ['64 non-hex characters', 'g'.repeat(64), 'invalid'],
    ['64 multi-byte characters', 'ü'.repeat(64), 'invalid'],
    ['a truncated signature', signBody('first', BODY).slice(0, 62), 'invalid'],
    ['a signature with a trailing newline', `${signBody('first', BODY)}\n`, 'invalid'],
    ['two concatenated signatures', signBody('first', BODY) + signBody('second', BODY), 'invalid'],
  ])('rejects %s as the signature, and counts no verification', (_, header, expected) => {
    const keys = keysOf('first', 'second');
    expect(keys.verify(BODY, header)).toBe(expected);
    expect([verified(1), verified(2)]).toEqual([0, 0]);
  });

  test('counts verifications per secret, to show whether the old one is still in use', () => {
    const keys = keysOf('new', 'old');
    keys.verify(BODY, signBody('old', BODY));
    keys.verify(BODY, signBody('old', BODY));
    keys.verify(BODY, signBody('new', BODY));
    expect([verified(1), verified(2)]).toEqual([1, 2]);
  });

  test('treats a secret with commas and newlines as one secret', () => {
    const keys = keysOf('a,b\nc');
    expect(keys.verify(BODY, signBody('a,b\nc', BODY))).toBe('ok');
    expect(keys.verify(BODY, signBody('a', BODY))).toBe('invalid');
  });
});

describe('rotation', () => {
  const STAGES = [['old'], ['old', 'new'], ['new', 'old'], ['new']] as const;

  test.each([
    [0, 1],
    [1, 2],
    [2, 3],
  ] as const)('lets nodes in stages %i and %i verify each other', (before, after) => {
    const one = keysOf(...STAGES[before]);
    const other = keysOf(...STAGES[after]);
    expect(one.verify(BODY, other.sign(BODY))).toBe('ok');
    expect(other.verify(BODY, one.sign(BODY))).toBe('ok');
  });

  test('in one step locks nodes out', () => {
    expect(keysOf('old').verify(BODY, keysOf('new').sign(BODY))).toBe('invalid');
  });
});
