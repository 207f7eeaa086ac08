import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MAX_BOOTSTRAP_PEERS } from '../../../src/basics/limits.js';
import { FieldReader } from '../../../src/wire/fields.js';
import {
  decodeBootstrapAnswer,
  decodeBootstrapRequest,
  decodeViewDigest,
  encodeViewDigest,
  MAX_DIGEST_BUCKETS,
  nodeExtensionJson,
  readNodeExtension,
} from '../../../src/wire/node-info.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { viewDigests } from '../../support/messages.js';
import { forAll } from '../../support/property.js';

const bytes = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const request = { node_id: 'j', address: '127.0.0.1', gossip_port: 1, http_port: 2, enclave: 'e' };
const peer = { id: 'n', address: 'h', port: 1, http_port: 2, enclave: 'e' };

describe('decodeBootstrapRequest', () => {
  it('fills in fields that upstream nodes omit', () => {
    expect(decodeBootstrapRequest(bytes({ node_id: 'j', address: 'H', http_port: 2 }))).toEqual({
      ok: true,
      request: { nodeId: 'j', address: 'h', gossipPort: 0, httpPort: 2, enclave: 'default' },
    });
  });

  it('treats an undialable address as absent, because embedded nodes send those', () => {
    for (const parts of [{ http_port: 0 }, { http_port: undefined }, { http_port: 70_000 }, { http_port: -1 }]) {
      const result = decodeBootstrapRequest(bytes({ ...request, gossip_port: 70_000, ...parts }));
      expect(result).toMatchObject({ ok: true, request: { httpPort: 0, gossipPort: 0 } });
    }
    const result = decodeBootstrapRequest(bytes({ ...request, address: 'a/b' }));
    expect(result).toMatchObject({ ok: true, request: { address: '' } });
  });

  it.each([
    ['node_id', { ...request, node_id: '' }],
    ['address', { ...request, address: 5 }],
    ['gossip_port', { ...request, gossip_port: '9090' }],
    ['http_port', { ...request, http_port: 1.5 }],
    ['enclave', { ...request, enclave: 7 }],
    ['x.instance', { ...request, x: { incarnation: 1 } }],
    ['x.token', { ...request, x: { incarnation: 1, instance: 'i', token: 'x'.repeat(4097) } }],
  ])('rejects an invalid %s', (field, value) => {
    expect(decodeBootstrapRequest(bytes(value))).toEqual({ ok: false, error: `Invalid request: ${field}` });
  });

  it.each([[[]], ['x'], [null], [{ ...request, pad: 'x'.repeat(16 * 1024) }]])(
    'returns Invalid JSON for a body that is not an object or is too large',
    (value) => {
      expect(decodeBootstrapRequest(bytes(value))).toEqual({ ok: false, error: 'Invalid JSON' });
    },
  );
});

describe('decodeBootstrapAnswer', () => {
  it('skips malformed entries and counts them', () => {
    const wrong = [{ enclave: 'default' }, null, 5, [], { ...peer, http_port: 0 }, { ...peer, x: {} }];
    expect(decodeBootstrapAnswer(bytes({ success: true, peers: [...wrong, peer] }))).toEqual({
      ok: true,
      answer: { peers: [{ id: 'n', address: 'h', port: 1, httpPort: 2, enclave: 'e' }] },
      skipped: wrong.length,
    });
  });

  it.each([null, undefined, []])('reads peers %j as an empty list', (peers) => {
    expect(decodeBootstrapAnswer(bytes({ success: true, peers }))).toEqual({
      ok: true,
      answer: { peers: [] },
      skipped: 0,
    });
  });

  it.each([
    ['Invalid JSON', []],
    ['Invalid answer: success', { peers: [peer] }],
    ['Invalid answer: success', { success: false, peers: [] }],
    ['Invalid answer: peers', { success: true, peers: {} }],
    ['Invalid answer: peers', { success: true, peers: 'n' }],
  ])('returns %s for %j', (error, value) => {
    expect(decodeBootstrapAnswer(bytes(value))).toEqual({ ok: false, error });
  });

  it('accepts peers up to the limit and counts the rest as skipped', () => {
    const peers = Array.from({ length: MAX_BOOTSTRAP_PEERS + 5 }, (_, i) => ({ ...peer, id: `n${i}` }));
    const result = decodeBootstrapAnswer(bytes({ success: true, peers }));
    expect(result.ok && [result.answer.peers.length, result.skipped]).toEqual([MAX_BOOTSTRAP_PEERS, 5]);
  });

  it('rejects megabytes of nesting without parsing', () => {
    expect(decodeBootstrapAnswer(Buffer.alloc(4_000_000, '['))).toEqual({ ok: false, error: 'Invalid JSON' });
  });
});

const zeros = (bytes: number): string => Buffer.alloc(bytes).toString('base64');

describe('a digest on the wire', () => {
  it('is the base64 of its numbers in network byte order', () => {
    expect(encodeViewDigest([1, 0xfffefdfc])).toBe('AAAAAf/+/fw=');
  });

  forAll([viewDigests])('survives a round trip', (digest) => {
    expect(decodeViewDigest(encodeViewDigest(digest))).toEqual(digest);
  });

  it.each([
    ['undefined', undefined],
    ['empty', ''],
    ['a number', 4],
    ['an array', [0]],
    ['half a number', zeros(2)],
    ['one and a half numbers', zeros(6)],
    ['three buckets', zeros(12)],
    ['too many buckets', zeros(8 * MAX_DIGEST_BUCKETS)],
    ['non-canonical base64', 'AAAAAQ'],
    ['the base64url alphabet', 'AAAAAf_-_fw='],
  ])('is rejected if it is invalid: %s', (_what, value) => {
    expect(decodeViewDigest(value)).toBeUndefined();
  });

  forAll([fc.anything()])('never makes the decoder throw', (value) => {
    expect(() => decodeViewDigest(value)).not.toThrow();
  });
});

it('sends a slot and the support for migrations under the names that 0.10.0 reads', () => {
  const heldSlot = { group: 'g', size: 3, slot: 2, since: 5, start: 'abc', wasComplete: true } as const;
  const extension = { incarnation: 1, instance: 'i', protocol: PROTOCOL, heldSlot, canMigrate: true } as const;
  const json = {
    incarnation: 1,
    instance: 'i',
    protocol: PROTOCOL,
    seat: { group: 'g', size: 3, place: 2, since: 5, start: 'abc', complete: true },
    moves: true,
  };
  expect([nodeExtensionJson(extension), readNodeExtension(new FieldReader(json))]).toEqual([json, extension]);
});
