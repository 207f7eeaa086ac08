import { Encoder } from 'cbor-x/index-no-eval';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { DecodedFrame, Frame } from '../../src/tree/frame.js';
import { createFrameCodec, memberText } from '../../src/tree/messages/codecs.js';
import type { FrameResult } from '../../src/tree/messages/payloads.js';
import { frames, OPEN, plain, SAMPLES, signerOf } from '../support/frames.js';
import { forAll } from '../support/property.js';

const SIGNERS = { open: OPEN, signed: signerOf('s3cret') };
const TYPES = SAMPLES.map(({ type }) => type);
const FIELDS = [
  ...['type', 'payload', 'signature', 't', 'p', 's', 'x', 'node_id', 'enclave', 'address', 'http_port', 'capabilities'],
  ...['inbound', 'topology', 'your_position', 'depth', 'parent_id', 'reason', 'alternative_parents', 'id', 'room'],
  ...['basis', 'members', 'kind', 'status', 'body', 'data', 'key', 'from', 'message_id', 'node_info', 'incarnation'],
  ...['instance', 'at', '__proto__', 'constructor'],
];
const WORDS = [...TYPES, 'PUT', 'ACK', 'PING', 'SYNC', 'true', 'false', 'replica', 'read', 'ok', 'a', '', 'AA=='];
const lenient = new Encoder({ useRecords: false, variableMapSize: true, tagUint8Array: false });

/**
 * CBOR values that often contain the protocol's field names and edge-case scalars. `textual` converts them for JSON.
 */
const { value: shapes, map: maps } = fc.letrec<{ value: unknown; map: Record<string, unknown> }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom<unknown>(...WORDS, ...WORDS.map((word) => Buffer.from(word))),
    fc.constantFrom<unknown>(0, 1, -1, 0.5, 8080, 65_536, 1e300, Number.NaN, true, null, undefined),
    fc.uint8Array({ maxLength: 4 }),
    fc.array(tie('value'), { maxLength: 4 }),
    tie('map'),
  ),
  map: fc
    .array(fc.tuple(fc.constantFrom(...FIELDS), tie('value')), { maxLength: 8 })
    .map((fields) => Object.fromEntries(fields) as Record<string, unknown>),
}));

const types = fc.constantFrom<unknown>(...TYPES, 'later', 7);

/** Checks that the data is malformed, unsigned or valid, and that a valid frame survives a round trip. */
function expectSound(kind: 'json' | 'cbor', data: string | Uint8Array): void {
  for (const signer of Object.values(SIGNERS)) {
    const codec = createFrameCodec(kind, signer);
    const result = codec.decode(data);
    if (!result.ok) expect(result.fault).toMatch(/^(malformed|unsigned)$/);
    else if (result.frame.type !== 'unknown') {
      expect(plain(codec.decode(codec.encode(result.frame)))).toEqual(plain(result));
    }
  }
}

function frameIn(result: FrameResult): DecodedFrame | undefined {
  return result.ok ? result.frame : undefined;
}

/** A corrupted signed frame must be rejected, ignored, or decoded to the original frame. */
function expectSame(result: FrameResult, frame: Frame): void {
  const read = frameIn(result);
  if (read !== undefined && read.type !== 'unknown') expect(plain(read)).toEqual(plain(frame));
}

describe.each(['json', 'cbor'] as const)("the tree's %s codec", (kind) => {
  forAll([frames, fc.constantFrom('open' as const, 'signed' as const)], { numRuns: 125 })(
    'round-trips any frame',
    (frame, mode) => {
      const sent = createFrameCodec(kind, SIGNERS[mode]).encode(frame);
      expect(plain(createFrameCodec(kind, SIGNERS[mode]).decode(sent))).toEqual(plain({ ok: true, frame }));
    },
  );

  forAll([fc.oneof(fc.uint8Array({ maxLength: 500 }), fc.string({ unit: 'binary' }), fc.json())], { numRuns: 125 })(
    'never throws on arbitrary data',
    (data) => expectSound(kind, data),
  );

  forAll([types, maps], { numRuns: 250 })('never throws on payloads of nearly the right shape', (type, payload) => {
    const data =
      kind === 'json'
        ? JSON.stringify({ type, payload: textual(payload) })
        : lenient.encode({ t: type, p: lenient.encode(payload) });
    expectSound(kind, data);
  });

  forAll([shapes], { numRuns: 125 })('never throws on frames of nearly the right shape', (frame) => {
    expectSound(kind, kind === 'json' ? (JSON.stringify(textual(frame)) ?? '') : lenient.encode(frame));
  });

  forAll([frames, fc.nat(), fc.nat(255)], { numRuns: 125 })(
    'never throws on a frame with one byte changed',
    (frame, at, byte) => {
      const bytes = Uint8Array.from(Buffer.from(createFrameCodec(kind, OPEN).encode(frame)));
      bytes[at % bytes.byteLength] = byte;
      expectSound(kind, kind === 'json' ? Buffer.from(bytes).toString() : bytes);
    },
  );

  forAll([frames, fc.nat(), fc.nat(7)], { numRuns: 125 })(
    'never decodes a signed frame to a different frame if a bit is flipped',
    (frame, at, bit) => {
      const bytes = Uint8Array.from(Buffer.from(createFrameCodec(kind, SIGNERS.signed).encode(frame)));
      const index = at % bytes.byteLength;
      bytes[index] = (bytes[index] ?? 0) ^ (1 << bit);
      const codec = createFrameCodec(kind, SIGNERS.signed);
      expectSame(codec.decode(kind === 'json' ? Buffer.from(bytes).toString() : bytes), frame);
      expectSame(codec.decode(bytes), frame);
    },
  );

  forAll([frames, fc.nat()])('rejects a truncated frame', (frame, cut) => {
    const sent = createFrameCodec(kind, OPEN).encode(frame);
    expect(createFrameCodec(kind, OPEN).decode(sent.slice(0, cut % sent.length))).toEqual({
      ok: false,
      fault: 'malformed',
    });
  });
});

describe('flipping any bit of a signed frame', () => {
  test.each(SAMPLES)('never turns a $type into a different frame', (frame) => {
    for (const kind of ['json', 'cbor'] as const) {
      const codec = createFrameCodec(kind, SIGNERS.signed);
      const sent = Buffer.from(codec.encode(frame));
      for (let bit = 0; bit < 8 * sent.byteLength; bit++) {
        const bytes = Buffer.from(sent);
        bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        expectSame(codec.decode(bytes), frame);
      }
    }
  });
});

describe('the signed payload', () => {
  const whitespace = fc.stringMatching(/^[ \t\r\n]{0,3}$/);
  const members = fc.array(fc.tuple(fc.oneof(fc.constantFrom('payload', 'type', 'a'), fc.string()), fc.jsonValue()));

  forAll([members, whitespace, fc.constantFrom(undefined, 1, '\t')], { numRuns: 250 })(
    'is the text of the property that JSON.parse would use',
    (entries, space, indent) => {
      const text = entries
        .map(
          ([name, value]) => `${space}${JSON.stringify(name)}${space}:${space}${JSON.stringify(value, null, indent)}`,
        )
        .join(`${space},`);
      const object = `${space}{${text}${space}}${space}`;
      const found = memberText(object, 'payload');
      const last = entries.findLast(([name]) => name === 'payload');
      expect(found).toBe(last && JSON.stringify(last[1], null, indent));
      const parsed = (JSON.parse(object) as { payload?: unknown }).payload;
      expect(found && JSON.parse(found)).toEqual(parsed);
    },
  );

  forAll([frames], { numRuns: 125 })(
    'matches the output of JSON.stringify, which is what deployed nodes verify',
    (frame) => {
      const text = createFrameCodec('json', SIGNERS.signed).encode(frame) as string;
      const { payload, signature } = JSON.parse(text) as { payload: unknown; signature: string };
      expect(SIGNERS.signed.verify(Buffer.from(JSON.stringify(payload)), signature)).toBe('ok');
      expect(memberText(text, 'payload')).toBe(JSON.stringify(payload));
    },
  );

  forAll([
    fc.string({ unit: fc.constantFrom('"', '\\', '{', '}', '[', ']', ':', ',', ' ', 'payload', 'a') }),
    fc.nat(3),
  ])('is located without hanging or throwing on any text', (text) => {
    expect(['string', 'undefined']).toContain(typeof memberText(text, 'payload'));
  });
});

/** Replaces byte arrays with base64, because JSON has no binary type. */
function textual(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (Array.isArray(value)) return value.map(textual);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, textual(each)]));
}
