import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { formatMessageId, MAX_LOGICAL, versionOf } from '../../src/basics/version.js';
import { decodeBase64, encodeBase64 } from '../../src/wire/fields.js';
import { decodeMessage, encodeMessage } from '../../src/wire/message-codec.js';
import {
  decodeBootstrapAnswer,
  decodeBootstrapRequest,
  encodeBootstrapAnswer,
  encodeBootstrapRequest,
} from '../../src/wire/node-info.js';
import { readUpdate, readUpdates, updateJson } from '../../src/wire/update-codec.js';
import { extensions, hosts, membershipUpdates, messages, names, nodeInfos, ports } from '../support/messages.js';
import { forAll } from '../support/property.js';

const FIELDS = [
  'type',
  'from',
  'to',
  'key',
  'data',
  'ttl',
  'timestamp',
  'message_id',
  'node_info',
  'x',
  'id',
  'address',
  'port',
  'http_port',
  'enclave',
  'incarnation',
  'instance',
  'success',
  'peers',
  'nodes',
  'reply',
  'node_id',
  'news',
  'accused',
  'node',
  'timeout_ms',
  'acked',
  'puts',
  'part',
  'at',
  'lacking',
  'protocol',
  'k',
  'n',
  'inc',
  'by',
  'silent',
  'gossip_port',
  '__proto__',
  'constructor',
];
const TYPES = [
  'PUT',
  'PUTS',
  'GET',
  'PING',
  'PONG',
  'SYNC',
  'ACK',
  'LEAVE',
  'NEWS',
  'PINGREQ',
  'PINGACK',
  'CONSENT',
  'toString',
  '__proto__',
];
const KINDS = ['alive', 'suspect', 'dead', 'heard', 'left', 'removed'];

/** JSON values that often contain the protocol's field names and edge-case scalars. */
const { value: shapes } = fc.letrec<{ value: unknown; object: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.oneof(
      fc.constantFrom<unknown>(...TYPES, ...KINDS, '', 'a', 'AA==', 0, -1, 0.5, 8080, 65_536, 1e300, true, null),
      fc.jsonValue({ maxDepth: 1 }),
    ),
    tie('object'),
    fc.array(tie('object'), { maxLength: 3 }),
  ),
  object: fc
    .array(fc.tuple(fc.constantFrom(...FIELDS), tie('value')), { maxLength: 10 })
    .map((entries) => Object.fromEntries(entries)),
}));

/** The decoder returns values as Buffers. */
const asDecoded = (message) => {
  if (message.type === 'PUTS') return { ...message, puts: message.puts.map(asDecoded) };
  return 'data' in message ? { ...message, data: Buffer.from(message.data) } : message;
};

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

describe('codec', () => {
  forAll([messages], { numRuns: 125 })('round-trips any message', (message) => {
    const result = decodeMessage(encodeMessage(message));
    expect(result).toEqual({
      ok: true,
      message: asDecoded(message),
    });
  });

  forAll([fc.uint8Array({ maxLength: 2000 })])('never throws on arbitrary bytes', (body) => {
    for (const decode of [decodeMessage, decodeBootstrapRequest, decodeBootstrapAnswer]) {
      expect(typeof decode(body).ok).toBe('boolean');
    }
  });

  forAll([shapes], { numRuns: 250 })('never throws on JSON of nearly the right shape', (value) => {
    const body = bytes(JSON.stringify(value));
    for (const decode of [decodeMessage, decodeBootstrapRequest, decodeBootstrapAnswer]) {
      const result = decode(body);
      if (!result.ok) expect(result.error).toMatch(/^Invalid (JSON|(message|request|answer): [a-z_]+(\.[a-z_]+)*)$/);
    }
  });

  forAll([messages, fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 })], { numRuns: 250 })(
    'never throws on a corrupted message, and round-trips it if it is still valid',
    (message, changes) => {
      const body = Uint8Array.from(encodeMessage(message));
      for (const [at, byte] of changes) body[at % body.length] = byte;
      const result = decodeMessage(body);
      if (!result.ok || result.message.type === 'UNKNOWN') return;
      expect(decodeMessage(encodeMessage(result.message))).toEqual(result);
    },
  );

  forAll([messages, fc.double({ min: 0, max: 1, maxExcluded: true })])(
    'rejects a truncated message',
    (message, share) => {
      const body = encodeMessage(message);
      expect(decodeMessage(body.subarray(0, Math.floor(body.length * share)))).toEqual({
        ok: false,
        error: 'Invalid JSON',
      });
    },
  );

  forAll([
    fc.record(
      { nodeId: names, address: hosts, gossipPort: ports, httpPort: ports, enclave: names, extension: extensions },
      { requiredKeys: ['nodeId', 'address', 'gossipPort', 'httpPort', 'enclave'] },
    ),
  ])('round-trips bootstrap requests', (request) => {
    expect(decodeBootstrapRequest(encodeBootstrapRequest(request))).toEqual({ ok: true, request });
  });

  forAll([fc.array(nodeInfos, { maxLength: 8 })])('round-trips bootstrap answers', (peers) => {
    expect(decodeBootstrapAnswer(encodeBootstrapAnswer({ peers }))).toEqual({
      ok: true,
      answer: { peers },
      skipped: 0,
    });
  });
});

describe('membership updates', () => {
  const written = (news: Parameters<typeof updateJson>[0]): unknown => JSON.parse(JSON.stringify(updateJson(news)));

  forAll([membershipUpdates], { numRuns: 125 })('survive a round trip', (news) => {
    expect(readUpdate(written(news))).toEqual(news);
  });

  forAll([fc.array(fc.oneof(shapes, membershipUpdates.map(written)), { maxLength: 8 })], { numRuns: 250 })(
    'are skipped individually if malformed, and the rest survive a round trip',
    (entries) => {
      const read = readUpdates(entries);
      expect(read).toEqual(entries.map(readUpdate).filter((news) => news !== undefined));
      expect(readUpdates(read.map(written))).toEqual(read);
    },
  );
});

describe('base64', () => {
  forAll([fc.uint8Array({ maxLength: 200 })])('encodes and decodes like Buffer', (value) => {
    const text = Buffer.from(value).toString('base64');
    expect(encodeBase64(value)).toBe(text);
    expect(decodeBase64(text, value.length)).toEqual(Buffer.from(value));
  });

  forAll([fc.oneof(fc.base64String(), fc.string(), fc.stringMatching(/^[\w+/=\s-]{0,12}$/))], { numRuns: 250 })(
    'accepts only the canonical encoding',
    (text) => {
      const canonical = Buffer.from(text, 'base64').toString('base64') === text;
      expect(decodeBase64(text, 1000) !== undefined).toBe(canonical);
    },
  );
});

describe('message ids', () => {
  const version = fc.record({
    ms: fc.integer({ min: 0, max: 253_402_300_799_999 }),
    logical: fc.integer({ min: 0, max: MAX_LOGICAL }),
    origin: names,
  });

  forAll([version, fc.stringMatching(/^[\da-f]{16}$/), names])(
    'yield the original version, no matter which node forwarded them',
    (stamped, instance, from) => {
      const messageId = formatMessageId(stamped, instance);
      const timestampS = Math.floor(stamped.ms / 1000);
      expect(versionOf({ from, timestampS, messageId })).toEqual({ version: stamped, exact: true });
      expect(versionOf({ from: stamped.origin, timestampS, messageId })).toEqual({ version: stamped, exact: true });
    },
  );

  forAll([fc.record({ from: names, timestampS: fc.nat(), messageId: fc.string() })])(
    'always yield a version within a second of the timestamp',
    (stamp) => {
      const { version: derived } = versionOf(stamp);
      expect(Math.abs(Math.floor(derived.ms / 1000) - stamp.timestampS)).toBeLessThanOrEqual(1);
      expect(Number.isSafeInteger(derived.logical)).toBe(true);
    },
  );
});
