import { describe, expect, it } from 'vitest';
import { MAX_KEY_BYTES } from '../../../src/basics/limits.js';
import { MAX_QUESTIONS } from '../../../src/tree/frame.js';
import { decodeReads, decodeResults } from '../../../src/tree/messages/read-rows.js';
import { type CborValue, encodeCbor } from '../../../src/wire/cbor.js';

const KEY = Uint8Array.of(107);
const VERSION = [1, 2, Uint8Array.of(110)];
const TIMES = [60, 61_000, 0];

describe('the rows of reads', () => {
  it('have the documented form', () => {
    const version = { ms: 1, logical: 2, origin: 'n' };
    expect(decodeReads(encodeCbor([[7, KEY, VERSION]]))).toEqual([{ id: 7, key: 'k', held: version }]);
    expect(decodeResults(encodeCbor([[7, 0, VERSION, [...TIMES, KEY]]]))).toEqual([
      { id: 7, status: 'ok', version, value: { ttlSeconds: 60, expiresAtMs: 61_000, bytes: KEY } },
    ]);
  });

  it.each<[string, CborValue]>([
    ['an empty key', [[1, new Uint8Array(), []]]],
    ['a long key', [[1, new Uint8Array(MAX_KEY_BYTES + 1).fill(107), []]]],
    ['a short version', [[1, KEY, [1, 2]]]],
    ['too many rows', Array(MAX_QUESTIONS + 1).fill([1, KEY, []])],
  ])('are malformed with %s', (_name, rows) => {
    expect(decodeReads(encodeCbor(rows))).toBeUndefined();
  });

  it.each<[string, CborValue]>([
    ['an unknown status', [1, 4, [], []]],
    ['a value without a version', [1, 0, [], TIMES]],
    ['no TTL', [1, 0, VERSION, [0, 61_000, 0]]],
    ['a creation before the epoch', [1, 0, VERSION, [60, 1000, 0]]],
    ['too few times', [1, 0, VERSION, [60, 61_000]]],
  ])('have no result with %s', (_name, row) => {
    expect(decodeResults(encodeCbor([row]))).toBeUndefined();
  });
});
