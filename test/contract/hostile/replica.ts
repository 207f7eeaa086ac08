import { Encoder } from 'cbor-x/index-no-eval';
import { MAX_LISTED_KEYS } from '../../../src/basics/limits.js';
import { each, type HostileInput, requestBytes, requestText } from './input.js';

const REPLICA = '/v1/replica';
const lenient = new Encoder({ useRecords: false, variableMapSize: true, tagUint8Array: false });
const text = (value: string): Uint8Array => Buffer.from(value);

type ReplicaFields = Readonly<Record<string, unknown>>;

const READ: ReplicaFields = {
  op: 'read',
  from: text('nobody'),
  enclave: text('default'),
  at: Date.now(),
  time: Date.now(),
  key: text('k'),
};
const ENTRY: ReplicaFields = {
  key: text('k'),
  data: text('v'),
  ttl: 600,
  expires: Date.now() + 600_000,
  version: [Date.now(), 0, text('peer')],
};
const GIVE: ReplicaFields = { ...READ, op: 'give', entries: [ENTRY] };
const KEYS: ReplicaFields = { ...READ, op: 'keys', prefix: text(''), limit: 10 };

const body = (name: string, bytes: Uint8Array, expect: HostileInput['expect'] = 400): HostileInput => ({
  name,
  bytes: requestBytes('POST', REPLICA, bytes, ['Content-Type: application/cbor']),
  expect,
});

const question = (
  name: string,
  base: ReplicaFields,
  changed: ReplicaFields,
  expect: HostileInput['expect'] = 400,
): HostileInput => body(name, lenient.encode({ ...base, ...changed }), expect);

/** CBOR values of the wrong type for a string, count, list or time. */
const WRONG = [null, true, -1, 1.5, 2n ** 63n, Number.NaN, 'text', [], {}, new Date(0), /a/, new Set([1])] as const;

/** Returns the values that are invalid for `field`. ASCII strings may be encoded as text or as bytes. */
const wrongFor = (field: string): readonly unknown[] =>
  WRONG.filter((value) => value !== 'text' || !['from', 'enclave', 'key'].includes(field));

/** Malformed and unauthorized requests to the replica route. */
export const REPLICA_INPUTS: readonly HostileInput[] = [
  { name: 'a GET', bytes: requestText('GET', REPLICA), expect: 405 },
  body('no body', new Uint8Array(0)),
  body('JSON', Buffer.from('{"op":"read"}')),
  body('a request with a trailing byte', Buffer.concat([lenient.encode(READ), Buffer.from([0])])),
  body('a truncated request', lenient.encode(READ).subarray(0, -1)),
  body('a list that declares four billion items', Buffer.from([0x9a, 0xff, 0xff, 0xff, 0xff])),
  body('a map that declares four billion keys', Buffer.from([0xba, 0xff, 0xff, 0xff, 0xff])),
  body('a byte string that declares four billion bytes', Buffer.from([0x5a, 0xff, 0xff, 0xff, 0xff])),
  body('an indefinite-length list', Buffer.from([0x9f, 0x01, 0xff])),
  body('a million nested lists', Buffer.alloc(1_000_000, 0x81)),
  body('a million numbers', Buffer.concat([Buffer.from([0x9a, 0, 0x0f, 0x42, 0x40]), Buffer.alloc(1_000_000)])),
  body('a tag', Buffer.from([0xc1, 0x00])),
  body('a reference', Buffer.from([0xd8, 0x1d, 0x00])),
  body('invalid UTF-8 text', Buffer.from([0x61, 0xff])),
  {
    name: 'a body over the size limit',
    bytes: requestText('POST', REPLICA, [`Content-Length: ${17 * 1024 * 1024}`]),
    expect: 413,
  },
  question('a request from an unknown node', READ, {}, 403),
  question('a request from another enclave', READ, { enclave: text('other') }, 403),
  question('values from an unknown node', GIVE, {}, 403),
  question('a __proto__ field', READ, { ['__proto__']: { op: 'read' } }, 403),
  ...each(['', 'toString', '__proto__', 'READ', 'put'], 400, (op) => question(`op ${op}`, READ, { op })),
  ...each(['from', 'enclave', 'at', 'key', 'held'], 400, (field) =>
    question(`read with invalid UTF-8 in ${field}`, READ, { [field]: Buffer.from([0xff]) }),
  ),
  ...['op', 'from', 'enclave', 'at', 'key', 'held'].flatMap((field) =>
    each(wrongFor(field), 400, (value) => question(`read with ${field} ${describe(value)}`, READ, { [field]: value })),
  ),
  ...['key', 'data', 'ttl', 'expires', 'version'].flatMap((field) =>
    each(wrongFor(field), 400, (value) =>
      question(`give with ${field} ${describe(value)}`, GIVE, { entries: [{ ...ENTRY, [field]: value }] }),
    ),
  ),
  question('too many keys', { ...READ, op: 'fetch' }, { keys: Array(16_385).fill(text('k')) }),
  question('a listing for an unknown node', KEYS, {}, 403),
  question('a listing that is too long', KEYS, { limit: MAX_LISTED_KEYS + 1 }),
  question('a prefix that is too long', KEYS, { prefix: Buffer.alloc(3000, 'p') }),
  question('a leaf out of range', { ...READ, op: 'list' }, { leaves: [16_384] }),
  question('a branch out of range', { ...READ, op: 'leaves' }, { branches: [256] }),
  question('too many branches', { ...READ, op: 'leaves' }, { branches: Array(257).fill(0) }),
  question('a digest that is too short', { ...READ, op: 'digest' }, { root: Buffer.alloc(7) }),
  question('a cursor that is too long', { ...READ, op: 'pull' }, { leaves: [0], cursor: Buffer.alloc(3000, 'c') }),
];

function describe(value: unknown): string {
  return value instanceof Date ? 'a date' : String(value);
}
