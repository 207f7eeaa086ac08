import { Encoder } from 'cbor-x/index-no-eval';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { PutFrame } from '../../../../src/tree/frame.js';
import { CborCodec, JsonCodec, memberText } from '../../../../src/tree/messages/codecs.js';
import type { Signer } from '../../../../src/tree/ports.js';
import { type CborValue, encodeCbor } from '../../../../src/wire/cbor.js';
import { OPEN, plain, SAMPLES, signerOf } from '../../../support/frames.js';

const SECRET = signerOf('s3cret');
const MALFORMED = { ok: false, fault: 'malformed' };
const UNSIGNED = { ok: false, fault: 'unsigned' };

const signatureOf = (payload: string): string => SECRET.sign(Buffer.from(payload)) ?? '';
const payload = (key: string): string => `{"type":"PUT","from":"a","message_id":"m","key":"${key}"}`;
const decode = (text: string | Uint8Array, signer: Signer = OPEN) => new JsonCodec(signer).decode(text);

describe('JsonCodec', () => {
  it.each(SAMPLES)(
    'serialises a $type payload exactly like JSON.stringify, which upstream nodes verify against',
    (frame) => {
      const text = new JsonCodec(SECRET).encode(frame);
      expect(JSON.stringify(JSON.parse(text))).toBe(text);
      const parsed = JSON.parse(text) as { payload: unknown; signature: string };
      expect(Object.keys(parsed)).toEqual(['type', 'payload', 'signature']);
      expect(parsed.signature).toBe(signatureOf(JSON.stringify(parsed.payload)));
      expect(Object.keys(JSON.parse(new JsonCodec(OPEN).encode(frame)) as object)).toEqual(['type', 'payload']);
    },
  );

  it('reads an extension without a version as protocol 1', () => {
    const hello = new JsonCodec(OPEN).encode(SAMPLES[0]).replace(',"protocol":18', '');
    expect(new JsonCodec(OPEN).decode(hello)).toMatchObject({ frame: { extension: { protocol: 1 } } });
  });

  it('puts repram-node extensions under x', () => {
    const x = SAMPLES.map((frame) => new JsonCodec(OPEN).encode(frame)).filter((text) => text.includes('"x":'));
    expect(x).toEqual([
      '{"type":"hello","payload":{"node_id":"a","enclave":"e","address":"[2001:db8::1]","http_port":8080,' +
        '"capabilities":{"inbound":"true"},"x":{"incarnation":1795215357970,"instance":"ab","at":1795215357980,"protocol":18}}}',
      expect.stringMatching(
        /"x":\{"incarnation":1795215357970,"instance":"ab","at":1795215357980,"redirected":true,"protocol":18\}\}\}$/,
      ),
      expect.stringContaining(
        '"your_position":{"depth":1,"parent_id":"a"},"x":{"incarnation":1795215357970,"instance":"ab","at":1795215357980,"protocol":18}}}',
      ),
      '{"type":"goodbye","payload":{"reason":"at capacity","alternative_parents":[' +
        '{"id":"c","address":"10.0.0.3","http_port":8081,"enclave":"e","x":{"room":7}},' +
        '{"id":"c","address":"[::1]","http_port":8081,"enclave":"e","x":{"room":7}}]}}',
      expect.stringMatching(/^\{"type":"put",.*"x":\{"enclave":"e"\}\}\}$/),
      expect.stringMatching(/^\{"type":"ping",.*"x":\{"accused":3\}\}\}$/),
      expect.stringMatching(/^\{"type":"topology_sync",.*"x":\{"digest":"AAAAAQAAAAI="\}\}\}$/),
    ]);
  });

  it('ignores an unreachable node that an upstream parent lists as a member', () => {
    const sync = {
      type: 'SYNC',
      from: 'a',
      message_id: '',
      node_info: { id: 'b', address: 'localhost', http_port: 0 },
    };
    expect(decode(JSON.stringify({ type: 'topology_sync', payload: sync }))).toEqual({
      ok: true,
      frame: { type: 'unknown' },
    });
    const payload = { topology: [sync], your_position: { depth: 1, parent_id: 'a' } };
    expect(decode(JSON.stringify({ type: 'welcome', payload }))).toMatchObject({ ok: true, frame: { topology: [] } });
  });

  it.each([
    [
      'with any whitespace and field order',
      (p: string, s: string) => `{ "signature":"${s}" , "payload" : ${p}\n,"type":"put"}`,
    ],
    ['with other fields', (p: string, s: string) => `{"type":"put","later":[1,"}"],"payload":${p},"signature":"${s}"}`],
    [
      'after a duplicate payload field',
      (p: string, s: string) => `{"payload":{},"type":"put","payload":${p},"signature":"${s}"}`,
    ],
    ['in upper case', (p: string, s: string) => `{"type":"put","payload":${p},"signature":"${s.toUpperCase()}"}`],
  ])('accepts a payload signature %s', (_, frame) => {
    expect(decode(frame(payload('k'), signatureOf(payload('k'))), SECRET)).toMatchObject({
      ok: true,
      frame: { type: 'put', message: { key: 'k' } },
    });
  });

  it('accepts a signature over the bytes as Go sends them, with its spaces and escapes', () => {
    const sent = `{ "type":"PUT","from":"a","message_id":"m","key":"\\u003ca\\u0026b\\u003e","data":null }`;
    expect(decode(`{"type":"put","signature":"${signatureOf(sent)}","payload":${sent}}`, SECRET)).toMatchObject({
      frame: { message: { key: '<a&b>' } },
    });
  });

  it('accepts a signature over the JSON.stringify form if a proxy reformatted the frame', () => {
    const text = `{"type":"put","payload":{ "type" : "PUT", "from":"a","message_id":"m","key":"\\u006b"},"signature":"${signatureOf(payload('k'))}"}`;
    expect(decode(text, SECRET)).toMatchObject({ ok: true, frame: { message: { key: 'k' } } });
  });

  it('rejects a payload if the signature belongs to another payload in the frame', () => {
    const good = payload('good');
    const bad = payload('bad');
    const signature = signatureOf(good);
    for (const text of [
      `{"type":"put","payload":${good},"payload":${bad},"signature":"${signature}"}`,
      `{"type":"put","payload":${good},"pa\\u0079load":${bad},"signature":"${signature}"}`,
      `{"type":"put","a":{"payload":${good}},"payload":${bad},"signature":"${signature}"}`,
      `{"type":"put","Payload":${good},"payload":${bad},"signature":"${signature}"}`,
      `{"payload":${bad},"type":"put","a":"\\"payload\\":${good.replaceAll('"', '\\"')}","signature":"${signature}"}`,
    ]) {
      expect(JSON.parse(text).payload.key).toBe('bad');
      expect(decode(text, SECRET)).toEqual(UNSIGNED);
    }
  });

  it('accepts an unsigned frame if that is allowed, but never a badly signed one', () => {
    const lenient: Signer = { ...SECRET, verify: (bytes, header) => (header ? SECRET.verify(bytes, header) : 'ok') };
    const frame = { type: 'ping', payload: { type: 'PING', from: 'a' } };
    expect(decode(JSON.stringify(frame), lenient).ok).toBe(true);
    expect(decode(JSON.stringify({ ...frame, signature: '0'.repeat(64) }), lenient)).toEqual(UNSIGNED);
  });

  it.each([undefined, null, '', 'ff', 7, true, ['x'], `${'0'.repeat(63)}g`])(
    'treats the signature %j as missing',
    (signature) => {
      const frame = JSON.stringify({ type: 'ping', payload: { type: 'PING', from: 'a' }, signature });
      expect(decode(frame, SECRET)).toEqual(UNSIGNED);
      expect(decode(frame, OPEN).ok).toBe(true);
    },
  );

  it.each([
    '',
    ' ',
    '{',
    '[]',
    '7',
    'null',
    '"put"',
    '{}',
    '{"payload":{}}',
    '{"type":"put"}',
    '{"type":"put","payload":null}',
  ])('rejects %j as malformed', (text) => {
    expect(decode(text)).toEqual(MALFORMED);
  });

  it('accepts an unknown frame without a payload', () => {
    expect(decode('{"type":"later"}')).toEqual({ ok: true, frame: { type: 'unknown' } });
  });

  it('decodes a frame received as bytes if it is valid UTF-8', () => {
    for (const frame of SAMPLES) {
      const text = new JsonCodec(OPEN).encode(frame);
      expect(plain(decode(Buffer.from(text)))).toEqual(plain({ ok: true, frame }));
    }
    expect(decode(Buffer.from([0x7b, 0xff, 0x7d]))).toEqual(MALFORMED);
    expect(decode(Buffer.from('\ufeff{"type":"later"}'))).toEqual(MALFORMED);
  });

  it('rejects non-canonical base64 and bytes written as a list', () => {
    const put = (data: unknown) =>
      decode(JSON.stringify({ type: 'put', payload: { ...(JSON.parse(payload('k')) as object), data } }));
    expect(put('AA==').ok).toBe(true);
    for (const data of ['AA', 'AB==', 'A-==', ' AA==', { type: 'Buffer', data: [1] }]) {
      expect(put(data)).toEqual(MALFORMED);
    }
  });

  it('rejects very deeply nested brackets without crashing, with or without a secret', () => {
    const deep = `${'['.repeat(300_000)}${']'.repeat(300_000)}`;
    const less = `${'['.repeat(100_000)}${']'.repeat(100_000)}`;
    for (const nested of [deep, less]) {
      for (const type of ['welcome', 'hello']) {
        const text = `{"type":"${type}","payload":${nested},"signature":"${'0'.repeat(64)}"}`;
        expect(decode(text, OPEN)).toEqual(MALFORMED);
        expect(decode(text, SECRET).ok).toBe(false);
      }
    }
  });

  it('parses a frame at most once, even if it is full of invalid names', () => {
    const parse = vi.spyOn(JSON, 'parse');
    onTestFinished(() => parse.mockRestore());
    for (const separator of [',', ' ']) {
      parse.mockClear();
      expect(decode(`{${`"\\x":1${separator}`.repeat(10_000)}"b":1}`, SECRET)).toEqual(MALFORMED);
      expect(parse).toHaveBeenCalledOnce();
    }
  });
});

describe('memberText', () => {
  it('recognises a name written with escapes', () => {
    const text = '{"payload":1,"pa\\u0079load":2}';
    expect([memberText(text, 'payload'), JSON.parse(text).payload]).toEqual(['2', 2]);
  });

  it('handles megabytes of backslashes and quotes in linear time', () => {
    const size = 2_000_000;
    for (const part of ['\\', '\\"', '"', '{"', '[', ':']) {
      expect(() => memberText(`{"payload":"${part.repeat(size / part.length)}`, 'payload')).not.toThrow();
    }
  });
});

const reader = new Encoder({ useRecords: false, mapsAsObjects: true });
const text = (value: string): Uint8Array => Buffer.from(value);
const put = { type: text('PUT'), from: text('a'), message_id: text('m'), key: text('k') };
const open = new CborCodec(OPEN);
const sample: PutFrame = {
  type: 'put',
  message: {
    type: 'PUT',
    from: 'a',
    timestampS: 1_795_215_357,
    messageId: 'm-1',
    key: '\ufeffk "1"',
    data: Buffer.from([0, 255]),
    ttlSeconds: 60,
    enclave: 'e',
  },
};
const frameOf = (payload: CborValue): Uint8Array => encodeCbor({ t: 'put', p: encodeCbor(payload) });

describe('CborCodec', () => {
  it("writes the type, payload and payload signature, with JSON's field names and raw bytes", () => {
    const { t, p, s } = reader.decode(new CborCodec(SECRET).encode(sample)) as { t: string; p: Buffer; s: Buffer };
    expect([t, s.toString('hex')]).toEqual(['put', SECRET.sign(p)]);
    expect(reader.decode(p)).toEqual({
      type: Buffer.from('PUT'),
      from: Buffer.from('a'),
      timestamp: 1_795_215_357,
      message_id: Buffer.from('m-1'),
      key: Buffer.from('\ufeffk "1"'),
      data: Buffer.from([0, 255]),
      ttl: 60,
      x: { enclave: Buffer.from('e') },
    });
    expect(Object.keys(reader.decode(open.encode(sample)) as object)).toEqual(['t', 'p']);
  });

  it.each([
    ['invalid UTF-8', { ...put, key: Buffer.from([0xff]) }],
    ['invalid UTF-8 in an optional field', { ...put, x: { enclave: Buffer.from([0xc3]) } }],
    ['bytes as the extension', { ...put, x: Buffer.from([0xff]) }],
    ['base64 as the value', { ...put, data: 'AA==' }],
    ['a map as the value', { ...put, data: { length: 1 } }],
    ['a list as the value', { ...put, data: [1] }],
    ['a number as the key', { ...put, key: 7 }],
  ])('rejects a write with %s', (_, payload) => {
    expect(open.decode(frameOf(payload))).toEqual(MALFORMED);
  });

  it('ignores unknown fields, whatever they contain', () => {
    const later = { ...put, later: Buffer.from([0xff]), map: { deep: [[{}]] } };
    expect(open.decode(frameOf(later))).toEqual(open.decode(frameOf(put)));
    const wider = encodeCbor({ t: 'put', p: encodeCbor(put), z: [1, 2, { a: true }] });
    expect(open.decode(wider)).toEqual(open.decode(frameOf(put)));
  });

  it.each([
    ['text', 'put'],
    ['nothing', new Uint8Array(0)],
    ['a number', encodeCbor(7)],
    ['bytes', encodeCbor(text('put'))],
    ['a list', encodeCbor(['put', encodeCbor(put)])],
    ['a map without a type', encodeCbor({ p: encodeCbor(put) })],
    ['a type that is bytes', encodeCbor({ t: text('put'), p: encodeCbor(put) })],
    ['a map without a payload', encodeCbor({ t: 'put' })],
    ['a payload that is a map', encodeCbor({ t: 'put', p: put })],
    ['a payload that is not CBOR', encodeCbor({ t: 'put', p: text('{}') })],
    ['a payload that is bytes', frameOf(text('put'))],
    ['a payload with trailing data', encodeCbor({ t: 'put', p: Buffer.concat([encodeCbor(put), encodeCbor(1)]) })],
    ['a frame with trailing data', Buffer.concat([frameOf(put), encodeCbor(1)])],
    ['tags', Buffer.concat([Buffer.from([0xc1]), frameOf(put)])],
    ['a map of indefinite length', Buffer.from('bf6174637075746170419fff', 'hex')],
    ['an unbounded list', Buffer.from('a161749affffffff', 'hex')],
    [
      'a frame with too many values',
      encodeCbor({ t: 'put', p: encodeCbor(put), z: Array.from({ length: 64 }, () => 0) }),
    ],
  ])('rejects %s as malformed', (_, data) => {
    expect(open.decode(data)).toEqual(MALFORMED);
  });

  it.each([
    ['none', {}],
    ['text', { s: 'a'.repeat(32) }],
    ['too short', { s: Buffer.alloc(31) }],
    ['too long', { s: Buffer.alloc(33) }],
    ['zeros', { s: Buffer.alloc(32) }],
    ['hexadecimal', { s: text(SECRET.sign(encodeCbor(put)) ?? '') }],
    ['a list', { s: [1] }],
  ])('rejects a frame whose signature is %s', (_, signature) => {
    expect(new CborCodec(SECRET).decode(encodeCbor({ t: 'put', p: encodeCbor(put), ...signature }))).toEqual(UNSIGNED);
  });

  it('accepts an unsigned frame if that is allowed, but never a badly signed one', () => {
    const lenient = {
      ...SECRET,
      verify: (_: Uint8Array, signature?: string) => (signature ? 'invalid' : 'ok'),
    } as const;
    expect(new CborCodec(lenient).decode(open.encode(sample)).ok).toBe(true);
    expect(new CborCodec(lenient).decode(new CborCodec(SECRET).encode(sample))).toEqual(UNSIGNED);
  });

  it('decodes a frame from the middle of a larger buffer', () => {
    for (const frame of SAMPLES) {
      const bytes = Buffer.concat([Buffer.from([1, 2, 3]), open.encode(frame), Buffer.from([4])]);
      expect(plain(open.decode(bytes.subarray(3, -1)))).toEqual(plain({ ok: true, frame }));
      expect(plain(open.decode(Uint8Array.from(bytes.subarray(3, -1))))).toEqual(plain({ ok: true, frame }));
    }
  });
});
