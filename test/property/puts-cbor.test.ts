import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { isName } from '../../src/basics/text.js';
import { formatMessageId, writeIdOf } from '../../src/basics/version.js';
import { isKey } from '../../src/wire/fields.js';
import { decodeMessage, encodeMessage } from '../../src/wire/message-codec.js';
import { decodeAckCbor, decodePutsCbor, encodeAckCbor, encodePutsCbor } from '../../src/wire/puts-cbor.js';
import { forAll } from '../support/property.js';
import { witnesses } from '../support/vote-messages.js';

const names = fc.oneof(
  fc.constantFrom('a', 'nöde'),
  fc.string({ unit: 'binary', minLength: 1, maxLength: 20 }).filter(isName),
);
const instances = fc.constantFrom('0', 'a1b2c3d4e5f60718');
const times = fc.integer({ min: 0, max: 253_402_300_799_999 });
const lifetimes = fc.integer({ min: 1, max: 2_147_483_647 });

const puts = fc
  .record(
    {
      from: names,
      origin: names,
      instance: instances,
      ms: times,
      logical: fc.nat(2_147_483_647),
      key: fc
        .oneof(fc.string({ minLength: 1 }), fc.string({ unit: 'binary', minLength: 1, maxLength: 300 }))
        .filter(isKey),
      data: fc.uint8Array({ maxLength: 400 }),
      ttlSeconds: lifetimes,
      sentMs: times,
      enclave: names,
      cluster: names,
      ageMs: fc.integer({ min: 1, max: 1e12 }),
    },
    {
      requiredKeys: ['from', 'origin', 'instance', 'ms', 'logical', 'key', 'data', 'ttlSeconds', 'sentMs'],
    },
  )
  .map(({ origin, instance, ms, logical, ...put }) => {
    const version = { ms, logical, origin };
    const timestampS = Math.floor(ms / 1000);
    return { type: 'PUT', ...put, timestampS, messageId: formatMessageId(version, instance) };
  });

const messages = fc
  .record(
    { from: names, messageId: names, sentMs: times, puts: fc.array(puts, { maxLength: 6 }), part: names },
    { requiredKeys: ['from', 'messageId', 'sentMs', 'puts'] },
  )
  .map(({ part, sentMs, ...message }) => ({
    ...{ type: 'PUTS', ...message, sentMs, timestampS: Math.floor(sentMs / 1000), wantsReply: true },
    ...(part && { part: { from: part, until: 'x' } }),
  }));

/** Drops `writeId`, which repeats the message id, and converts values to plain arrays. */
const comparable = (message) => ({
  ...message,
  puts: message.puts.map(({ writeId: _, data, ...put }) => ({ ...put, data: [...data] })),
});

describe('CBOR-encoded writes', () => {
  forAll([messages], { numRuns: 125 })('decode to the same message as JSON', (message) => {
    const decoded = decodePutsCbor(encodePutsCbor(message));
    expect(comparable(decoded)).toEqual(comparable(message));
    expect(comparable(decodeMessage(encodeMessage(message)).message)).toEqual(comparable(decoded));
  });

  forAll([messages, fc.nat(), fc.nat(255)], { numRuns: 250 })(
    'are rejected if truncated or padded, and are rejected or still valid if a byte changes',
    (message, at, byte) => {
      const bytes = encodePutsCbor(message);
      expect(decodePutsCbor(bytes.subarray(0, at % bytes.length))).toBeUndefined();
      expect(decodePutsCbor(Buffer.concat([bytes, Buffer.of(byte)]))).toBeUndefined();
      const changed = Buffer.from(bytes);
      changed[at % bytes.length] = byte;
      const decoded = decodePutsCbor(changed);
      expect(decoded?.puts.every(({ key }) => isKey(key)) ?? true).toBe(true);
      for (const { writeId, ...put } of decoded?.puts ?? []) expect(writeIdOf(put)).toEqual(writeId);
    },
  );

  forAll([fc.uint8Array({ maxLength: 500 })])('never make the decoder throw on arbitrary bytes', (bytes) => {
    decodePutsCbor(Buffer.from([0x86, ...bytes]));
    decodeAckCbor(Buffer.from([0x82, ...bytes]), { puts: [1, 2, 3] });
  });

  it('are not used for writes from upstream nodes, whose ids have a different format', () => {
    const put = { from: 'a', timestampS: 1, messageId: 'k-1', key: 'k', data: Buffer.of(1), ttlSeconds: 1, sentMs: 1 };
    expect(encodePutsCbor({ from: 'a', messageId: 'm', sentMs: 1, puts: [put] })).toBeUndefined();
  });
});

describe('a CBOR-encoded ACK', () => {
  const sets = fc.uniqueArray(fc.nat(30), { maxLength: 30 }).map((positions) => positions.sort((a, b) => a - b));

  forAll([names, sets, fc.nat(10)], { numRuns: 125 })(
    'round-trips the list of missing writes',
    (from, lacking, more) => {
      const count = (lacking.at(-1) ?? 0) + 1 + more;
      const message = { from: 'writer', messageId: 'm', puts: Array.from({ length: count }) };
      const ack = decodeAckCbor(encodeAckCbor({ from, lacking }, count), message);
      expect(ack).toMatchObject({ type: 'ACK', from, to: 'writer', messageId: 'm' });
      expect(ack.lacking ?? []).toEqual(lacking);
    },
  );

  forAll([sets, fc.nat()])('round-trips loss warnings', (overtaken, clusterMs) => {
    const message = { puts: Array.from({ length: 31 }) };
    const ack = decodeAckCbor(encodeAckCbor({ from: 'a', overtaken, clusterMs }, 31), message);
    expect([ack.overtaken ?? [], ack.clusterMs ?? 0]).toEqual([overtaken, clusterMs]);
  });

  forAll([witnesses, sets, fc.nat()])(
    'round-trips a witness next to loss warnings',
    (witness, overtaken, clusterMs) => {
      const message = { puts: Array.from({ length: 31 }) };
      const ack = decodeAckCbor(encodeAckCbor({ from: 'a', overtaken, clusterMs, witness }, 31), message);
      expect([ack.witness, ack.overtaken ?? [], ack.clusterMs ?? 0]).toEqual([witness, overtaken, clusterMs]);
    },
  );

  forAll([witnesses, fc.nat(), fc.nat(255)], { numRuns: 125 })(
    'with a witness is rejected if truncated or padded, and never throws if a byte changes',
    (witness, at, byte) => {
      const bytes = Buffer.from(encodeAckCbor({ from: 'a', witness }, 1));
      const message = { puts: [1] };
      expect(decodeAckCbor(bytes.subarray(0, at % bytes.length), message)).toBeUndefined();
      expect(decodeAckCbor(Buffer.concat([bytes, Buffer.of(byte)]), message)).toBeUndefined();
      bytes[at % bytes.length] = byte;
      decodeAckCbor(bytes, message);
    },
  );

  it('has two fields, four with a warning, and six with a witness', () => {
    const fieldsOf = (notes) => encodeAckCbor({ from: 'a', ...notes }, 1)[0] - 0x80;
    expect([{}, { clusterMs: 5 }, { witness: { instance: 'a1' } }].map(fieldsOf)).toEqual([2, 4, 6]);
  });

  it('acknowledges only as many writes as it counts, and is rejected if it counts too many', () => {
    const bytes = encodeAckCbor({ from: 'a' }, 2);
    expect(decodeAckCbor(bytes, { puts: [1, 2, 3, 4] }).lacking).toEqual([2, 3]);
    expect(decodeAckCbor(bytes, { puts: [1] })).toBeUndefined();
  });
});
