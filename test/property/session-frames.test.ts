import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { type CallAnswer, CallReader, type DecodedCall, encodeAnswers } from '../../src/api/session/frames.js';
import type { Entry } from '../../src/basics/entry.js';
import { readAnswers, type SessionAnswer, type SessionCall } from '../../src/client/connection/session-frames.js';
import { hasCodeInTag } from '../../src/contract/session-format.js';
import { writeFrameHead } from '../../src/network/envelope/websocket-frame.js';
import { entityTag } from '../../src/store/entry-facts.js';
import { encodeCalls } from '../contract/support/session-calls.js';
import { forAll } from '../support/property.js';

const u32 = fc.nat(2 ** 32 - 1);
const clock = { nowMs: () => 0, clusterMs: () => 0, wallAt: (ms: number) => ms };

function callsIn(message: Uint8Array): readonly DecodedCall[] {
  const reader = new CallReader(Buffer.from(message));
  const calls: DecodedCall[] = [];
  while (!reader.isAtEnd) {
    const call = reader.next();
    if (call === undefined) break;
    calls.push(call);
  }
  return calls;
}

function answersIn(bytes: Uint8Array): { readonly isWhole: boolean; readonly answers: [number, SessionAnswer][] } {
  const answers: [number, SessionAnswer][] = [];
  const isWhole = readAnswers(new Uint8Array(bytes).buffer, (id, answer) => answers.push([id, answer]));
  return { isWhole, answers };
}

const calls: fc.Arbitrary<[number, SessionCall][]> = fc.array(
  fc.tuple(
    u32,
    fc.record({
      operation: fc.nat(255),
      isQuorum: fc.boolean(),
      key: fc.string({ unit: 'binary' }),
      ttl: u32,
      body: fc.oneof(fc.string({ unit: 'binary' }), fc.uint8Array()) as fc.Arbitrary<string | Uint8Array<ArrayBuffer>>,
    }),
  ),
  { maxLength: 8 },
);

const hex = (bytes: Uint8Array = new Uint8Array(0)) => Buffer.from(bytes).toString('hex');
const plain = (all: readonly DecodedCall[]) => all.map(({ body, ...call }) => ({ ...call, body: hex(body) }));

describe('session calls', () => {
  forAll([calls])('survive a round trip', (made) => {
    const expected = made.map(([id, { key, ttl: ttlSeconds, body = '', ...call }]) => {
      const text = Buffer.from(key).toString();
      return {
        id,
        ...call,
        canFailOver: false,
        wantsMarks: false,
        isInLine: false,
        isLock: false,
        isData: false,
        isLongHeld: false,
        isCache: false,
        ttlSeconds,
        key: text === '' ? undefined : text,
        body: hex(Buffer.from(body)),
      };
    });
    expect(plain(callsIn(encodeCalls(made)))).toEqual(expected);
  });

  forAll([calls, fc.nat()])('decode to a prefix if truncated', (made, at) => {
    const whole = encodeCalls(made);
    const read = plain(callsIn(whole.subarray(0, at % (whole.length + 1))));
    expect(read).toEqual(plain(callsIn(whole)).slice(0, read.length));
  });

  forAll([fc.uint8Array({ maxLength: 64 })])('never make the reader throw on arbitrary bytes', (bytes) => {
    expect(callsIn(bytes).every(({ body }) => body.length <= bytes.length)).toBe(true);
  });
});

const entries: fc.Arbitrary<Entry> = fc.record({
  key: fc.string({ unit: 'binary' }),
  bytes: fc.uint8Array(),
  createdMs: fc.nat(),
  ttlSeconds: fc.nat(),
  expiresAtMs: fc.nat(),
  version: fc.record({ ms: fc.nat(), logical: fc.nat(1000), origin: fc.string() }),
});

/** The larger sizes need a longer WebSocket frame header. */
const bodies = fc
  .tuple(fc.constantFrom(0, 1, 90, 200, 65_500), fc.nat(255))
  .map(([bytes, fill]) => Buffer.alloc(bytes, fill));

const answers: fc.Arbitrary<CallAnswer[]> = fc.array(
  fc.record({
    id: u32,
    status: fc.nat(999),
    entry: fc.option(entries, { nil: undefined }),
    body: fc.option(bodies, { nil: undefined }),
  }),
  { minLength: 1, maxLength: 8 },
);

/** Strips the WebSocket frame header (RFC 6455 section 5.2). */
function payloadOf(padded: Buffer): Buffer {
  const frame = padded.subarray(writeFrameHead(padded));
  const short = frame[1] as number;
  const [at, bytes] =
    short < 126 ? [2, short] : short === 126 ? [4, frame.readUInt16BE(2)] : [10, Number(frame.readBigUInt64BE(2))];
  expect([frame[0], frame.length - at]).toEqual([0x82, bytes]);
  return frame.subarray(at);
}

describe('session answers', () => {
  forAll([answers])('survive a round trip', (given) => {
    const read = answersIn(payloadOf(encodeAnswers(given, clock)));
    expect(read.isWhole).toBe(true);
    expect(read.answers.map(([id, answer]) => [id, { ...answer, body: hex(answer.body) }])).toMatchObject(
      given.map(({ id, status, entry, body }) => {
        const facts = entry && {
          ttl: entry.ttlSeconds,
          createdMs: entry.createdMs,
          [hasCodeInTag(status) ? 'code' : 'tag']: entityTag(entry),
        };
        return [id, { status, body: hex(body), ...facts }];
      }),
    );
  });

  forAll([answers, fc.nat()])('decode to a prefix if truncated', (given, at) => {
    const payload = payloadOf(encodeAnswers(given, clock));
    const read = answersIn(payload.subarray(0, at % payload.length));
    const ids = answersIn(payload).answers.map(([id]) => id);
    expect(read.answers.map(([id]) => id)).toEqual(ids.slice(0, read.answers.length));
  });
});
