import { PROTOCOL } from '../../../src/wire/protocol.js';
import { each, type HostileInput, requestBytes } from './input.js';

const MESSAGE = '/v1/gossip/message';
const JSON_TYPE = ['Content-Type: application/json'];

type GossipFields = Readonly<Record<string, unknown>>;

const info = { id: 'peer', address: '127.0.0.1', port: 9090, http_port: 1, enclave: 'default' };
const nowS = Math.floor(Date.now() / 1000);
const PUT: GossipFields = {
  type: 'PUT',
  from: 'peer',
  timestamp: nowS,
  message_id: 'put-1',
  key: 'k',
  data: 'YQ==',
  ttl: 300,
};
const PUTS: GossipFields = { type: 'PUTS', from: 'peer', timestamp: nowS, x: { at: nowS * 1000, puts: [PUT] } };
const ACK: GossipFields = { type: 'ACK', from: 'peer', timestamp: nowS, message_id: 'put-1' };
const PING: GossipFields = { type: 'PING', from: 'peer', timestamp: nowS };
const PONG: GossipFields = { type: 'PONG', from: 'peer', timestamp: nowS };
const SYNC: GossipFields = { type: 'SYNC', from: 'stranger', timestamp: nowS, message_id: '', node_info: info };
const LEAVE: GossipFields = { type: 'LEAVE', from: 'peer', timestamp: nowS, x: { incarnation: 1 } };
const NEWS: GossipFields = { type: 'NEWS', from: 'peer', timestamp: nowS, x: { news: [] } };
const PINGREQ: GossipFields = { type: 'PINGREQ', from: 'peer', timestamp: nowS, to: 'a', x: { timeout_ms: 1 } };
const PINGACK: GossipFields = { type: 'PINGACK', from: 'peer', timestamp: nowS, message_id: 'q', x: { acked: true } };
const CONSENT: GossipFields = { type: 'CONSENT', from: 'peer', timestamp: nowS, x: { group: 'g', place: 1 } };

const body = (name: string, content: string | Uint8Array, expect: HostileInput['expect'] = 400): HostileInput => ({
  name,
  bytes: requestBytes('POST', MESSAGE, content, JSON_TYPE),
  expect,
});

/** Builds `base` with one field changed; `undefined` omits the field. */
const message = (base: GossipFields, field: string, value: unknown, expect: number = 400): HostileInput => ({
  name: `${base['type']} with ${field} ${describeValue(value)}`,
  bytes: requestBytes('POST', MESSAGE, JSON.stringify({ ...base, [field]: value }), JSON_TYPE),
  expect,
});

/** Builds a SYNC with one field of node_info changed. */
const sync = (field: string, value: unknown, expect: number = 400): HostileInput => ({
  name: `SYNC with node_info.${field} ${describeValue(value)}`,
  bytes: requestBytes('POST', MESSAGE, JSON.stringify({ ...SYNC, node_info: { ...info, [field]: value } }), JSON_TYPE),
  expect,
});

function describeValue(value: unknown): string {
  return (JSON.stringify(value) ?? 'omitted').slice(0, 40);
}

const BODIES: readonly HostileInput[] = [
  body('no body', ''),
  body('half a message', '{"type"'),
  body('gzip', Buffer.from('1f8b0800000000000003', 'hex')),
  body('100,000 opening brackets', '['.repeat(100_000)),
  body('100,000 nested objects', `${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`),
  body('ten million opening brackets', '['.repeat(10_000_000)),
  body('10,000 fields', `{${Array.from({ length: 10_000 }, (_, i) => `"f${i}":${i}`).join(',')}}`),
  body('14 MB of NUL', Buffer.alloc(14_000_000)),
  body('16 MB of garbage', Buffer.alloc(16_000_000, 0x7b), 413),
  body('a 13 MB string as the type', `{"type":"${'T'.repeat(13_000_000)}"}`, 200),
  body('a 13 MB string as the sender', `{"type":"PING","from":"${'f'.repeat(13_000_000)}"}`),
  body('a number with a million digits', `{"type":"PING","from":"peer","timestamp":${'9'.repeat(1_000_000)}}`),
  body('a timestamp of 1e999', '{"type":"PING","from":"peer","timestamp":1e999}'),
  body('a ttl of 1e999', JSON.stringify(PUT).replace('"ttl":300', '"ttl":1e999')),
  body('a whole message under __proto__', '{"__proto__":{"type":"PING","from":"peer"},"type":"PING"}'),
  body('the sender of a PING under __proto__', '{"type":"PING","__proto__":{"from":"peer"}}'),
  body(
    'constructor and prototype as fields',
    '{"type":"PING","from":"peer","constructor":{"prototype":{"polluted":1}}}',
    200,
  ),
  body('duplicate fields, the last one valid', '{"type":"NOPE","type":"PING","from":[],"from":"peer"}', 200),
  body('duplicate fields, the last one invalid', '{"type":"PING","from":"peer","from":[]}'),
  body('unknown fields', JSON.stringify({ ...PING, y: { z: [1, 2, 3] } }), 200),
  ...each(
    ['__proto__', 'constructor', 'toString', 'hasOwnProperty', 'GET', 'put', '', ' PUT', 'PUT\0'],
    200,
    (type) => ({
      name: `unknown type ${JSON.stringify(type)}, which is ignored`,
      bytes: requestBytes('POST', MESSAGE, JSON.stringify({ ...PUT, type }), JSON_TYPE),
    }),
  ),
  ...each(
    ['text/html', '', 'application/x-www-form-urlencoded', 'multipart/form-data; boundary=x', '\xff'],
    200,
    (type) => ({
      name: `content type ${JSON.stringify(type)}, which is ignored`,
      bytes: requestBytes('POST', MESSAGE, JSON.stringify(PING), [`Content-Type: ${type}`]),
    }),
  ),
  {
    name: 'a Content-Encoding that was not applied',
    bytes: requestBytes('POST', MESSAGE, JSON.stringify(PING), ['Content-Encoding: gzip']),
    expect: 415,
  },
  {
    name: 'two signatures when none is required',
    bytes: requestBytes('POST', MESSAGE, JSON.stringify(PING), ['X-Repram-Signature: a', 'X-Repram-Signature: b']),
    expect: 200,
  },
  ...each(['GET', 'PUT', 'DELETE', 'TRACE'], 405, (method) => ({
    name: `${method} on the gossip route`,
    bytes: requestBytes(method, MESSAGE, JSON.stringify(PING), JSON_TYPE),
  })),
];

/** One malformed message of each type, followed by malformed or unusual fields. */
const FIELDS: readonly HostileInput[] = [
  ...[PUT, PUTS, ACK, PING, PONG, SYNC, LEAVE, NEWS, PINGREQ, PINGACK, CONSENT].map((base) =>
    message(base, 'from', undefined),
  ),
  message(PUT, 'data', Buffer.alloc(10 * 1024 * 1024 + 1).toString('base64')),
  message(PUT, 'message_id', `hlc.${'9'.repeat(15)}.0.ab.peer`, 200),
  message(PUT, 'message_id', 'hlc.0.0.ab.', 200),
  message(PUT, 'message_id', `k-${'9'.repeat(13)}-${'9'.repeat(19)}-9999999999`, 200),
  message(PUT, 'timestamp', 253_402_300_799, 200),
  ...[undefined, null, 1, 'x', [], {}, { at: 1 }, { at: -1, puts: [] }, { at: '1', puts: [] }].map((value) =>
    message(PUTS, 'x', value),
  ),
  ...[{}, 'x', 1, [1], [null], [{}], [[]], [PING], [PUT, { ...PUT, key: '' }], [{ ...PUT, data: 'Y*==' }]].map((puts) =>
    message(PUTS, 'x', { at: nowS * 1000, puts }),
  ),
  ...['x', 1, {}, [], ['a'], ['a', 1], ['', 'b'], ['a', 'new\nline']].map((part) =>
    message(PUTS, 'x', { at: nowS * 1000, puts: [PUT], part }),
  ),
  message(PUTS, 'x', { at: 1, puts: [PUT], part: ['a', 'a'] }, 403),
  message(PUTS, 'x', { at: nowS * 1000, puts: Array.from({ length: 10_000 }, () => PUT) }),
  ...[1, 'x', {}, ['1'], [-1], [1e9]].map((lacking) => message(ACK, 'x', { lacking })),
  message(ACK, 'message_id', 'of-no-write', 200),
  message(PING, 'to', 'somebody-else', 421),
  message(PONG, 'to', 'somebody-else', 200),
  ...[{}, { reply: false }, { reply: true }, { reply: true, nodes: [SYNC] }, { reply: true, digest: 'AAAAAQ==' }].map(
    (value) => message(SYNC, 'x', value, 200),
  ),
  message(LEAVE, 'from', 'never-seen', 200),
  ...[undefined, null, 1, [], {}, { group: 'g' }, { group: '', place: 1 }, { group: 'g', place: 16 }].map((value) =>
    message(CONSENT, 'x', value),
  ),
  message(CONSENT, 'x', { group: 'g', place: 0 }, 409),
  message(CONSENT, 'x', { group: 'of-nobody', place: 1 }, 409),
];

const ODD_HOSTS = [
  ...[
    '',
    'http://x',
    'a/b',
    'a b',
    'a:b',
    'a@b',
    '[::1',
    '::1]',
    '..',
    '-a-',
    '%41',
    'x?y',
    'x#y',
    '1.2.3.999',
    '1.2.3',
  ],
  ...['0x7f000001', '2130706433', '127.1', ':::', 'fe80::1%eth0', 'h'.repeat(254), 'h\u00f6st', '\u2024', 'x\0'],
  ...['xn--a', 'xn--0.xn--0', '[::1]', '[::ffff:127.0.0.1]', '0.0.0.0'],
];

const NODE_INFO: readonly HostileInput[] = [
  sync('id', undefined),
  sync('id', '__proto__', 200),
  ...ODD_HOSTS.map((value) => sync('address', value, 200)),
  ...[0, -1, 65_536].map((value) => sync('http_port', value, 200)),
  sync('x', { incarnation: Number.MAX_SAFE_INTEGER, instance: 'i', protocol: PROTOCOL }, 200),
  ...[
    'L1',
    { group: 'g'.repeat(65), size: 3, place: 1, since: 1 },
    { group: 'g', size: 16, place: 1, since: 1 },
    { group: 'g', size: 3, place: 1, since: -1 },
  ].map((seat) => sync('x', { incarnation: 1, instance: 'i', protocol: PROTOCOL, seat }, 200)),
];

/** Malformed and unusual gossip messages. */
export const GOSSIP_INPUTS: readonly HostileInput[] = [...BODIES, ...FIELDS, ...NODE_INFO];
