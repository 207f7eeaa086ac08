import { describe, expect, it } from 'vitest';
import {
  MAX_KEY_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGE_ID_BYTES,
  MAX_PROBE_TIMEOUT_MS,
  MAX_TIMESTAMP_S,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../../../src/basics/limits.js';
import type { Message, NodeInfo } from '../../../src/wire/message.js';
import { decodeMessage, encodeMessage } from '../../../src/wire/message-codec.js';
import { isDialable } from '../../../src/wire/node-info.js';

describe('encodeMessage', () => {
  const text = (message: Message): string => Buffer.from(encodeMessage(message)).toString();
  const node: NodeInfo = { id: 'n', address: '::1', port: 0, httpPort: 8080, enclave: 'e' };
  const left = { kind: 'left', id: 'n', incarnation: 9 } as const;
  const base = { from: 'a', timestampS: 7, messageId: '' };

  it('omits empty fields, as upstream nodes do', () => {
    const put = { ...base, type: 'PUT', messageId: 'm', key: 'k', data: new Uint8Array(0), ttlSeconds: 0 } as const;
    expect(text(put)).toBe('{"type":"PUT","from":"a","timestamp":7,"message_id":"m","key":"k"}');
    expect(text({ ...base, type: 'ACK', to: '', key: '' })).toBe(
      '{"type":"ACK","from":"a","timestamp":7,"message_id":""}',
    );
    expect(text({ ...base, type: 'PING', to: '' })).toBe('{"type":"PING","from":"a","timestamp":7,"message_id":""}');
  });

  it('brackets IPv6 addresses, which upstream nodes paste into URLs, and writes an unknown port as 0', () => {
    expect(text({ ...base, type: 'SYNC', nodeInfo: node })).toBe(
      '{"type":"SYNC","from":"a","timestamp":7,"message_id":"","node_info":{"id":"n","address":"[::1]","port":0,"http_port":8080,"http_origin":"http://[::1]:8080","enclave":"e"}}',
    );
  });

  it('puts extension fields under x', () => {
    const extended = { ...node, address: 'h', extension: { incarnation: 9, instance: 'ab' } };
    expect(JSON.parse(text({ ...base, type: 'PONG', to: 'b', nodeInfo: extended }))).toMatchObject({
      node_info: { x: { incarnation: 9, instance: 'ab' } },
    });
    expect(text({ ...base, type: 'SYNC', nodeInfo: { ...node, address: 'h' }, wantsReply: true })).toBe(
      '{"type":"SYNC","from":"a","timestamp":7,"message_id":"","node_info":{"id":"n","address":"h","port":0,"http_port":8080,"enclave":"e"},"x":{"reply":true}}',
    );
    expect(JSON.parse(text({ ...base, type: 'SYNC', nodeInfo: node, wantsReply: true, digest: [1] }))).toMatchObject({
      x: { reply: true, digest: 'AAAAAQ==' },
    });
    expect(text({ ...base, type: 'LEAVE', incarnation: 9 })).toBe(
      '{"type":"LEAVE","from":"a","timestamp":7,"message_id":"","x":{"incarnation":9}}',
    );
    expect(text({ ...base, type: 'PING', to: 'b', wantsReply: true, accused: 9, updates: [left] })).toBe(
      '{"type":"PING","from":"a","timestamp":7,"message_id":"","to":"b","x":{"reply":true,"accused":9,"news":[{"k":"left","id":"n","inc":9}]}}',
    );
    expect(text({ ...base, type: 'NEWS', updates: [left] })).toBe(
      '{"type":"NEWS","from":"a","timestamp":7,"message_id":"","x":{"news":[{"k":"left","id":"n","inc":9}]}}',
    );
    const request = { ...base, type: 'PINGREQ', to: 'n', timeoutMs: 500 } as const;
    expect(text(request)).toBe(
      '{"type":"PINGREQ","from":"a","timestamp":7,"message_id":"","to":"n","x":{"timeout_ms":500}}',
    );
    expect(text({ ...base, type: 'PINGACK', to: 'b', acked: false })).toBe(
      '{"type":"PINGACK","from":"a","timestamp":7,"message_id":"","to":"b","x":{"acked":false}}',
    );
  });

  it('omits x if it would be empty', () => {
    for (const message of [
      { ...base, type: 'PING', to: '', updates: [] },
      { ...base, type: 'PONG', to: '', updates: [] },
      { ...base, type: 'SYNC', nodeInfo: node, updates: [] },
    ] as const) {
      expect(text(message)).not.toContain('"x"');
    }
  });

  it('keeps the largest message within the limit peers accept', () => {
    const put = {
      type: 'PUT',
      from: 'a'.repeat(256),
      timestampS: 253_402_300_799,
      messageId: '\u0000'.repeat(MAX_MESSAGE_ID_BYTES),
      key: '\u0000'.repeat(MAX_KEY_BYTES),
      data: new Uint8Array(MAX_VALUE_BYTES),
      ttlSeconds: 2_147_483_647,
    } as const;
    const body = encodeMessage(put);
    expect(body.byteLength).toBeLessThanOrEqual(MAX_MESSAGE_BYTES);
    expect(decodeMessage(body).ok).toBe(true);
  });
});

describe('decodeMessage', () => {
  const node = { id: 'n', address: '10.0.0.1', port: 9090, http_port: 8080, enclave: 'e' };
  const extended = { ...node, x: { incarnation: 1, instance: 'ab' } };
  const put = { type: 'PUT', from: 'a', key: 'k', data: 'AA==', ttl: 60, timestamp: 1, message_id: 'm' };
  const ack = { type: 'ACK', from: 'a', message_id: 'm' };
  const ping = { type: 'PING', from: 'a' };
  const sync = { type: 'SYNC', from: 'a', node_info: node };
  const leave = { type: 'LEAVE', from: 'a', x: { incarnation: 5 } };
  const left = { k: 'left', id: 'n', inc: 5 };
  const news = { type: 'NEWS', from: 'a', x: { news: [left] } };
  const pingReq = { type: 'PINGREQ', from: 'a', to: 'n', message_id: 'm', x: { timeout_ms: 500 } };
  const pingAck = { type: 'PINGACK', from: 'b', to: 'a', message_id: 'm', x: { acked: true } };

  const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
  const decode = (value: unknown) => decodeMessage(bytes(JSON.stringify(value)));
  const message = (value: unknown) => {
    const result = decode(value);
    return result.ok ? result.message : result.error;
  };

  describe('on ordinary input', () => {
    it('treats absent, null and empty optional fields the same', () => {
      const bare = { type: 'PUT', from: 'a', key: 'k', message_id: 'm' };
      const expected = {
        type: 'PUT',
        from: 'a',
        timestampS: 0,
        messageId: 'm',
        key: 'k',
        data: Buffer.alloc(0),
        ttlSeconds: 0,
      };
      expect(message(bare)).toEqual(expected);
      expect(message({ ...bare, data: null, ttl: null, timestamp: null })).toEqual(expected);
      expect(message({ ...bare, data: '', ttl: 0, timestamp: 0 })).toEqual(expected);
      expect(message(ack)).toEqual({ type: 'ACK', from: 'a', timestampS: 0, messageId: 'm', to: '', key: '' });
      expect(message({ ...ack, to: null, key: '', x: { carries: true } })).toEqual(message(ack));
      expect(message({ ...ping, to: '', node_info: null, message_id: '' })).toEqual({
        type: 'PING',
        from: 'a',
        timestampS: 0,
        messageId: '',
        to: '',
      });
    });

    it.each([undefined, null, ''])('reads enclave %j as the default enclave', (enclave) => {
      expect(message({ ...sync, node_info: { ...node, enclave } })).toMatchObject({ nodeInfo: { enclave: 'default' } });
    });

    it.each([
      { http_port: 0 },
      { http_port: undefined },
      { http_port: 65_536 },
      { http_port: -1 },
      { address: '' },
      { address: 'a b' },
      { address: 'http://a' },
    ])('reads a node with %j as not dialable', (parts) => {
      const result = message({ ...sync, node_info: { ...node, port: 65_536, ...parts } });
      expect(result).toMatchObject({ type: 'SYNC', nodeInfo: { id: 'n', port: 0 } });
      if (typeof result === 'string' || result.type !== 'SYNC') throw new TypeError('expected a SYNC');
      expect(isDialable(result.nodeInfo)).toBe(false);
    });

    it.each([undefined, null, 0])('reads gossip port %j as 0', (port) => {
      expect(message({ ...sync, node_info: { ...node, port } })).toMatchObject({ nodeInfo: { port: 0 } });
    });

    it.each([
      ['[2001:DB8::1]', '2001:db8::1'],
      ['2001:db8::1', '2001:db8::1'],
      ['Node-1.Example', 'node-1.example'],
    ])('normalises the address %s, so that each node has one spelling', (address, expected) => {
      expect(message({ ...sync, node_info: { ...node, address } })).toMatchObject({ nodeInfo: { address: expected } });
    });

    it('reads the extension and LEAVE', () => {
      expect(message({ ...sync, node_info: extended })).toMatchObject({
        nodeInfo: { extension: { incarnation: 1, instance: 'ab' } },
      });
      expect(message(leave)).toEqual({ type: 'LEAVE', from: 'a', timestampS: 0, messageId: '', incarnation: 5 });
    });

    it('reads piggybacked updates and accusations', () => {
      const read = [{ kind: 'left', id: 'n', incarnation: 5 }];
      expect(message({ ...ping, x: { reply: true, accused: 5, news: [left] } })).toMatchObject({
        wantsReply: true,
        accused: 5,
        updates: read,
      });
      expect(message({ ...ping, type: 'PONG', x: { news: [left] } })).toMatchObject({ updates: read });
      expect(message({ ...sync, x: { news: [left] } })).toMatchObject({ updates: read });
      expect(message(news)).toEqual({ type: 'NEWS', from: 'a', timestampS: 0, messageId: '', updates: read });
      expect(message({ ...pingReq, x: { ...pingReq.x, news: [left] } })).toMatchObject({ updates: read });
    });

    it('reads PINGREQ and PINGACK', () => {
      expect(message(pingReq)).toEqual({
        type: 'PINGREQ',
        from: 'a',
        timestampS: 0,
        messageId: 'm',
        to: 'n',
        timeoutMs: 500,
      });
      const acked = { type: 'PINGACK', from: 'b', timestampS: 0, messageId: 'm', to: 'a', acked: true };
      expect(message(pingAck)).toEqual(acked);
      expect(message({ ...pingAck, x: {} })).toEqual({ ...acked, acked: false });
    });

    it('skips malformed or unknown updates and keeps the message', () => {
      const entries = [null, { k: 'rumour' }, left, { ...left, inc: -1 }];
      expect(message({ ...ping, x: { news: entries } })).toEqual(message({ ...ping, x: { news: [left] } }));
      expect(message({ ...ping, x: { news: [null] } })).toEqual(message(ping));
      expect(message({ ...news, x: {} })).toMatchObject({ updates: [] });
    });

    it('adds no extension to a node that sent none', () => {
      expect(Object.keys((message(sync) as { nodeInfo: object }).nodeInfo)).not.toContain('extension');
    });

    it.each(['GET', 'WAT', 'put', '', 'constructor', '__proto__', 'hasOwnProperty'])(
      'ignores a message of type %j, whatever its other fields are',
      (type) => {
        expect(message({ type, from: 5, key: [], node_info: 'x' })).toEqual({ type: 'UNKNOWN' });
      },
    );

    it('ignores unknown fields', () => {
      expect(message({ ...put, extra: { deep: [[[{}]]] } })).toEqual(message(put));
    });

    it('does not read fields from a __proto__ key in the message', () => {
      expect(decodeMessage(bytes('{"__proto__":{"from":"a","key":"k","message_id":"m"},"type":"PUT"}'))).toEqual({
        ok: false,
        error: 'Invalid message: from',
      });
    });

    const text = (length: number) => 'x'.repeat(length);
    it.each([
      ['type', {}],
      ['type', { ...put, type: 5 }],
      ['from', { ...put, from: undefined }],
      ['from', { ...put, from: '' }],
      ['from', { ...put, from: text(257) }],
      ['from', { ...put, from: 'ü'.repeat(129) }],
      ['from', { ...put, from: 'a\nb' }],
      ['from', { ...ping, from: undefined }],
      ['key', { ...put, key: '' }],
      ['key', { ...put, key: text(1025) }],
      ['key', { ...put, key: '€'.repeat(342) }],
      ['key', { ...ack, key: 5 }],
      ['message_id', { ...put, message_id: '' }],
      ['message_id', { ...put, message_id: text(2049) }],
      ['message_id', { ...ack, message_id: null }],
      ['data', { ...put, data: 5 }],
      ['data', { ...put, data: 'A' }],
      ['data', { ...put, data: 'AA=A' }],
      ['data', { ...put, data: 'AB==' }],
      ['data', { ...put, data: '-_-_' }],
      ['ttl', { ...put, ttl: -1 }],
      ['ttl', { ...put, ttl: 0.5 }],
      ['ttl', { ...put, ttl: '60' }],
      ['ttl', { ...put, ttl: MAX_WIRE_TTL_S + 1 }],
      ['timestamp', { ...put, timestamp: -1 }],
      ['timestamp', { ...put, timestamp: MAX_TIMESTAMP_S + 1 }],
      ['to', { ...ack, to: text(257) }],
      ['to', { ...ping, to: 0 }],
      ['node_info', { ...sync, node_info: undefined }],
      ['node_info', { ...sync, node_info: [] }],
      ['node_info.id', { ...sync, node_info: { enclave: 'default' } }],
      ['node_info.id', { ...ping, node_info: { ...node, id: 'a\u001b[2J' } }],
      ['node_info.address', { ...sync, node_info: { ...node, address: 5 } }],
      ['node_info.http_port', { ...sync, node_info: { ...node, http_port: '8080' } }],
      ['node_info.port', { ...sync, node_info: { ...node, port: 0.5 } }],
      ['node_info.enclave', { ...sync, node_info: { ...node, enclave: 'a\tb' } }],
      ['node_info.x', { ...sync, node_info: { ...node, x: 5 } }],
      ['node_info.x.incarnation', { ...sync, node_info: { ...node, x: {} } }],
      ['node_info.x.incarnation', { ...sync, node_info: { ...node, x: { incarnation: 2 ** 53, instance: 'a' } } }],
      ['node_info.x.instance', { ...sync, node_info: { ...node, x: { incarnation: 1 } } }],
      ['node_info.x.instance', { ...sync, node_info: { ...node, x: { incarnation: 1, instance: text(65) } } }],
      ['x', { ...leave, x: undefined }],
      ['x.incarnation', { ...leave, x: {} }],
      ['x.news', { ...ping, x: { news: {} } }],
      ['x.accused', { ...ping, x: { accused: -1 } }],
      ['x', { ...news, x: undefined }],
      ['x.news', { ...news, x: { news: left } }],
      ['to', { ...pingReq, to: undefined }],
      ['x', { ...pingReq, x: null }],
      ['x.timeout_ms', { ...pingReq, x: { timeout_ms: MAX_PROBE_TIMEOUT_MS + 1 } }],
      ['x', { ...pingAck, x: undefined }],
      ['x.acked', { ...pingAck, x: { acked: 1 } }],
    ])('rejects an invalid %s: %j', (field, value) => {
      expect(decode(value)).toEqual({ ok: false, error: `Invalid message: ${field}` });
    });

    it.each(['key', 'from', 'message_id'])('rejects a %s with a lone surrogate', (field) => {
      const text = JSON.stringify({ ...put, [field]: 'HERE' }).replace('HERE', 'a\\ud800');
      expect(decodeMessage(bytes(text))).toEqual({ ok: false, error: `Invalid message: ${field}` });
    });

    it('accepts strings and numbers at their limits', () => {
      const limits = {
        from: text(256),
        key: `${'€'.repeat(341)}a`,
        message_id: text(2048),
        ttl: MAX_WIRE_TTL_S,
        timestamp: MAX_TIMESTAMP_S,
      };
      expect(decode({ ...put, ...limits }).ok).toBe(true);
      expect(decode({ ...put, key: '\u0000\n\u007f\u{1f600}' }).ok).toBe(true);
    });

    it('accepts a value at the size limit and rejects one more byte', () => {
      const value = Buffer.alloc(MAX_VALUE_BYTES + 1, 7);
      const largest = message({ ...put, data: value.subarray(1).toString('base64') });
      expect(largest).toMatchObject({ type: 'PUT' });
      expect((largest as { data: Uint8Array }).data.byteLength).toBe(MAX_VALUE_BYTES);
      expect(message({ ...put, data: value.toString('base64') })).toBe('Invalid message: data');
    });

    it('returns data that does not retain the buffer pool or the request body', () => {
      const decoded = message({ ...put, data: 'AAEC' }) as { data: Uint8Array };
      expect([...decoded.data]).toEqual([0, 1, 2]);
      expect(decoded.data.buffer.byteLength).toBe(3);
    });

    it.each([
      ['an empty body', ''],
      ['a truncated message', '{"type":"PUT"'],
      ['an array', '[]'],
      ['null', 'null'],
      ['a string', '"PUT"'],
      ['a number', '1'],
      ['two messages', '{"type":"GET"}{"type":"GET"}'],
      ['a byte order mark', '\ufeff{"type":"GET"}'],
    ])('returns Invalid JSON for %s', (_what, text) => {
      expect(decodeMessage(bytes(text))).toEqual({ ok: false, error: 'Invalid JSON' });
    });

    it.each([
      ['a stray continuation byte', [0x80]],
      ['an overlong slash', [0xc0, 0xaf]],
      ['a surrogate', [0xed, 0xa0, 0x80]],
      ['a code point beyond Unicode', [0xf4, 0x90, 0x80, 0x80]],
      ['a truncated sequence', [0xe2, 0x82]],
    ])('returns Invalid JSON for a key with %s, instead of storing a different key', (_what, wrong) => {
      const body = Buffer.concat([
        bytes('{"type":"PUT","from":"a","message_id":"m","key":"k'),
        Buffer.from(wrong),
        bytes('"}'),
      ]);
      expect(decodeMessage(body)).toEqual({ ok: false, error: 'Invalid JSON' });
    });

    it('rejects a body over the size limit without parsing it', () => {
      const body = Buffer.alloc(MAX_MESSAGE_BYTES + 1, 0x20);
      body.write(JSON.stringify(put));
      expect(decodeMessage(body)).toEqual({ ok: false, error: 'Invalid JSON' });
      expect(decodeMessage(body.subarray(0, MAX_MESSAGE_BYTES)).ok).toBe(true);
    });
  });

  describe('on JSON crafted to be slow', () => {
    // These don't overflow the stack, but JSON.parse would block the event loop for seconds on ten million brackets.
    const million = 10_000_000;
    it.each([
      ['nested arrays', '['.repeat(million)],
      ['closed nested arrays', '['.repeat(million / 2) + ']'.repeat(million / 2)],
      ['nested objects', '{"a":'.repeat(million / 5)],
      [
        'a field of nested arrays',
        `{"type":"PING","from":"a","z":${'['.repeat(million / 2)}${']'.repeat(million / 2)}}`,
      ],
      ['a long array', `{"type":"PING","from":"a","z":[${'0,'.repeat(million / 2)}0]}`],
      ['many fields', `{"type":"PING","from":"a"${',"z":0'.repeat(million / 6)}}`],
    ])('rejects %s (10 MB) without parsing', (_what, text) => {
      expect(decodeMessage(bytes(text))).toEqual({ ok: false, error: 'Invalid JSON' });
    });

    it('accepts nesting within the limit', () => {
      expect(decode({ ...put, z: JSON.parse('['.repeat(4000) + ']'.repeat(4000)) })).toEqual(decode(put));
    });

    it('does not mistake brackets in long strings for nesting', () => {
      const brackets = (length: number) => '[{,'.repeat(length).slice(0, length);
      const widest = {
        ...put,
        from: brackets(256),
        key: brackets(1024),
        message_id: brackets(2048),
        data: Buffer.alloc(9000).toString('base64'),
      };
      expect(decode(widest).ok).toBe(true);
    });
  });
});
