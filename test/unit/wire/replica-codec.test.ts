import { Encoder } from 'cbor-x/index-no-eval';
import { describe, expect, test } from 'vitest';
import type { Entry } from '../../../src/basics/entry.js';
import {
  MAX_KEY_BYTES,
  MAX_REPLICA_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_REPLICA_VALUES,
  MAX_VALUE_BYTES,
} from '../../../src/basics/limits.js';
import { MAX_PAGE_BYTES } from '../../../src/replication/pages.js';
import { decodeCbor, encodeCbor } from '../../../src/wire/cbor.js';
import {
  decodeReplicaAnswer,
  decodeReplicaRequest,
  encodeReplicaAnswer,
  encodeReplicaRequest,
} from '../../../src/wire/replica-codec.js';
import { readWitness, witnessRow } from '../../../src/wire/voter-list-codec.js';
import { entry } from '../../support/entries.js';
import { timeOf } from '../../support/virtual-clock.js';

const NOW_MS = 1_800_000_000_000;
const ORIGIN = { from: 'a', enclave: 'default', sentMs: NOW_MS, clusterMs: NOW_MS };
const AUTHOR = { from: 'b', instance: '1', sentMs: NOW_MS, clusterMs: NOW_MS };
const BOUNDS = { maxBytes: MAX_REPLICA_BYTES, maxValues: MAX_REPLICA_VALUES };
const lenient = new Encoder({ useRecords: false, variableMapSize: true, tagUint8Array: false });

function given(entries: readonly Entry[]): readonly Entry[] {
  const result = decodeReplicaRequest(encodeReplicaRequest({ op: 'give', ...ORIGIN, entries }), timeOf(NOW_MS));
  return result.ok && result.request.op === 'give' ? result.request.entries : [];
}

/** Encodes a `give` request with one field of its entry replaced. */
function spoiled(field: string, value: unknown): Uint8Array {
  const bytes = encodeReplicaRequest({ op: 'give', ...ORIGIN, entries: [entry(NOW_MS)] });
  const question = decodeCbor(bytes, BOUNDS) as { entries: Record<string, unknown>[] };
  for (const each of question.entries) each[field] = value;
  return lenient.encode(question);
}

describe('replica codec', () => {
  test('accepts the largest value at the end of a full batch', () => {
    const full = entry(NOW_MS, { bytes: new Uint8Array(MAX_PAGE_BYTES) });
    const largest = entry(NOW_MS, { key: 'k'.repeat(MAX_KEY_BYTES), bytes: new Uint8Array(MAX_VALUE_BYTES).fill(7) });
    expect(given([full, largest]).map(({ bytes }) => bytes.byteLength)).toEqual([MAX_PAGE_BYTES, MAX_VALUE_BYTES]);
  });

  test('decodes each value into its own buffer', () => {
    const entries = Array.from({ length: 100 }, (_, i) => entry(NOW_MS, { key: `k${i}`, text: `value ${i}` }));
    for (const { bytes } of given(entries)) expect(bytes.buffer.byteLength).toBe(bytes.byteLength);
  });

  test('does not overwrite an encoded message when it encodes the next', () => {
    const encode = (text: string) => encodeReplicaAnswer({ op: 'read', ...AUTHOR, entry: entry(NOW_MS, { text }) });
    const first = encode('first');
    const before = Buffer.from(first).toString('hex');
    encode('other');
    expect(Buffer.from(first).toString('hex')).toBe(before);
  });

  test('allocates little extra memory for a large answer', () => {
    const bytes = encodeReplicaAnswer({
      op: 'read',
      ...AUTHOR,
      entry: entry(NOW_MS, { bytes: new Uint8Array(MAX_VALUE_BYTES) }),
    });
    expect(bytes.buffer.byteLength).toBeLessThan(bytes.byteLength + 16 * 1024);
  });

  test('rejects a list with one item too many', () => {
    const keys = Array.from({ length: MAX_REPLICA_ITEMS + 1 }, (_, i) => `k${i}`);
    const decode = (wanted: readonly string[]) =>
      decodeReplicaRequest(encodeReplicaRequest({ op: 'fetch', ...ORIGIN, keys: wanted }), timeOf(NOW_MS)).ok;
    expect(decode(keys.slice(1))).toBe(true);
    expect(decode(keys)).toBe(false);
  });

  test.each([
    ['key', Buffer.alloc(0)],
    ['key', Buffer.alloc(MAX_KEY_BYTES + 1, 'k')],
    ['key', Buffer.from([0xff])],
    ['data', 'text'],
    ['data', Buffer.alloc(MAX_VALUE_BYTES + 1)],
    ['ttl', 0],
    ['ttl', 1.5],
    ['ttl', 2 ** 31],
    ['expires', 1000],
    ['expires', 1e300],
    ['version', [NOW_MS, 0]],
    ['version', [NOW_MS, -1, Buffer.from('n')]],
    ['version', [NOW_MS, 0, Buffer.from('\n')]],
    ['version', [1e15, 0, Buffer.from('n')]],
  ])('rejects an entry with an invalid %s', (field, value) => {
    expect(decodeReplicaRequest(spoiled(field, value), timeOf(NOW_MS)).ok).toBe(false);
  });

  test('accepts a valid entry', () => {
    expect(decodeReplicaRequest(spoiled('ttl', 600), timeOf(NOW_MS)).ok).toBe(true);
  });

  test.each([
    ['a date', new Date(0)],
    ['a big integer', 2n ** 60n],
    ['a regular expression', /a/],
    ['null', null],
    ['a set', new Set([1])],
  ])('rejects %s before constructing it', (_name, value) => {
    expect(decodeCbor(lenient.encode([value]), BOUNDS)).toBeUndefined();
  });

  test('rejects indefinite-length items and input over the limits', () => {
    const endless = Buffer.from([0x9f, 0x01, 0xff]);
    const nested = Buffer.alloc(100_000, 0x81);
    const promised = Buffer.from([0x9a, 0xff, 0xff, 0xff, 0xff, 0x01]);
    for (const bytes of [endless, nested, promised, Buffer.alloc(0)]) expect(decodeCbor(bytes, BOUNDS)).toBeUndefined();
    expect(decodeCbor(encodeCbor([1, 2, 3]), { maxBytes: 100, maxValues: 4 })).toEqual([1, 2, 3]);
    expect(decodeCbor(encodeCbor([1, 2, 3]), { maxBytes: 100, maxValues: 3 })).toBeUndefined();
    expect(decodeCbor(encodeCbor([1, 2, 3]), { maxBytes: 3, maxValues: 4 })).toBeUndefined();
  });

  test('round-trips a read answer with or without an expiry time', () => {
    const { version } = entry(NOW_MS);
    for (const answer of [
      { op: 'read', ...AUTHOR, version, expiredMs: NOW_MS },
      { op: 'read', ...AUTHOR, version },
    ] as const) {
      expect(decodeReplicaAnswer(encodeReplicaAnswer(answer), 'read', timeOf(NOW_MS))).toEqual(answer);
    }
  });

  test.each([
    ['read', { witness: ['a1', [0, 1000, 'a1'], 2] }, true],
    ['read', { witness: [] }, false],
    ['read', { witness: 'a1' }, false],
    ['read', { witness: ['a1', [0, 1000, 'a1']] }, false],
    ['read', { witness: ['a1', [0, 1000], 2] }, false],
    ['read', { witness: ['a1', [0, 1000, 'a1'], -1] }, false],
    ['vote', { wait: 1000 }, true],
    ['vote', { wait: -1 }, false],
    ['vote', { wait: 'soon' }, false],
    ['vote', { unknown: true }, true],
  ] as const)('whether a %s answer with %j is valid: %s', (op, fields, isValid) => {
    const answer = decodeCbor(encodeReplicaAnswer({ op, ...AUTHOR }), BOUNDS) as object;
    expect(decodeReplicaAnswer(encodeCbor({ ...answer, ...fields }), op, timeOf(NOW_MS)) !== undefined).toBe(isValid);
  });

  test('starts the lifetime of a decision on arrival, but counts the time in transit against an entry', () => {
    const clock = { nowMs: () => NOW_MS + 5000, sinceMs: () => 200 };
    const received = (reply) => decodeReplicaAnswer(encodeReplicaAnswer({ ...AUTHOR, ...reply }), reply.op, clock);
    const sent = entry(NOW_MS);
    const { version, ttlSeconds, expiresAtMs } = sent;
    const decided = { version, former: [], ttlSeconds, expiresAtMs, untilMs: expiresAtMs };
    const afterTransit = { expiresAtMs: expiresAtMs + 4800 };
    const onArrival = { expiresAtMs: expiresAtMs + 5000 };
    const present = { ...sent, tag: '"a"' };
    for (const [reply, expected] of [
      [
        { op: 'read', entry: sent, expiredMs: NOW_MS },
        { entry: afterTransit, expiredMs: NOW_MS + 4800 },
      ],
      [{ op: 'pull', entries: [sent, sent] }, { entries: [afterTransit, afterTransit] }],
      [{ op: 'give', taken: 0, expired: [sent] }, { expired: [afterTransit] }],
      [
        { op: 'vote', results: [{ kind: 'told', decided, held: decided }] },
        { results: [{ decided: onArrival, held: onArrival }] },
      ],
      [{ op: 'change', outcome: { kind: 'deleted', entry: sent } }, { outcome: { entry: afterTransit } }],
      [{ op: 'change', outcome: { kind: 'unmet', present } }, { outcome: { present: onArrival } }],
    ] as const) {
      expect(received(reply)).toMatchObject(expected);
    }
  });

  test('rejects an operation that is sent as bytes', () => {
    const answer = decodeCbor(encodeReplicaAnswer({ op: 'vote', ...AUTHOR }), BOUNDS) as object;
    expect(
      decodeReplicaAnswer(encodeCbor({ ...answer, op: Buffer.from('vote') }), 'vote', timeOf(NOW_MS)),
    ).toBeUndefined();
  });

  test('rejects an answer that does not identify its sender', () => {
    expect(decodeReplicaAnswer(encodeCbor({ op: 'give', taken: 1 }), 'give', timeOf(NOW_MS))).toBeUndefined();
  });
});

test('reads a list size of 0 in a witness as none, which is how it is written', () => {
  const witness = { instance: 'aaaa', list: { era: { losses: 0, sinceMs: 1, by: 'aaaa' }, number: 1 } };
  expect(readWitness([...witnessRow(witness), 0])).toEqual(witness);
});
