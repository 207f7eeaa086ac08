import type { Entry } from '../basics/entry.js';
import {
  MAX_CURSOR_BYTES,
  MAX_ID_BYTES,
  MAX_INSTANCE_BYTES,
  MAX_LISTED_KEYS,
  MAX_REPLICA_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_REPLICA_VALUES,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { CborInput, CborOutput } from './cbor-stream.js';
import {
  type Field,
  flag,
  InvalidField,
  ifHas,
  nested,
  optional,
  type Parser,
  required,
  type Table,
  table,
} from './field-table.js';
import { isCount, isJsonObject, type JsonObject } from './fields.js';
import { BRANCHES, DIGEST_BYTES, LEAVES } from './key-space.js';
import { readStamp, stampRow } from './purge-fields.js';
import {
  decodeEntryRows,
  decodeKeyRows,
  decodeListedRows,
  encodeEntryRows,
  encodeKeyRows,
  encodeListedRows,
} from './repair-rows.js';
import {
  entryFields,
  listOf,
  nameUpTo,
  type OpTables,
  readCount,
  readEntry,
  readKey,
  readVersion,
  textUpTo,
  upTo,
  versionFields,
} from './replica-fields.js';
import {
  type ExpiredKey,
  PURGE_STEPS,
  type ReplicaAnswer,
  type ReplicaOp,
  type ReplicaReply,
  type ReplicaRequest,
  type Sent,
  type Ticket,
} from './requests.js';
import { cover, listName, mayLack, VOTE_TABLES, why } from './vote-codec.js';
import { readWitness, witnessRow } from './voter-list-codec.js';

/** Why a request or response was rejected. Names the invalid field but never includes its content. */
export type ReplicaError = 'Invalid CBOR' | `Invalid request: ${string}` | `Invalid answer: ${string}`;

export type ReplicaRequestResult =
  | { readonly ok: true; readonly request: ReplicaRequest }
  | { readonly ok: false; readonly error: ReplicaError };

/** The fields that contain bytes, at any depth. `branches` and `leaves` can also be lists of numbers. */
const BYTE_FIELDS = new Set(['data', 'message', 'more', 'blocked', 'root', 'branches', 'leaves', 'receipts']);

const readTime = upTo(MAX_TIMESTAMP_MS);
const readExpiry: Parser<number> = (ms, { entryMs }) => (isCount(ms, MAX_TIMESTAMP_MS) ? ms + entryMs : undefined);
const readInstance = nameUpTo(MAX_INSTANCE_BYTES);
const readObject = (value: unknown): JsonObject | undefined => (isJsonObject(value) ? value : undefined);

/** Returns a parser for a byte string of `min` to `max` concatenated digests. */
function digestsOf(min: number, max: number): Parser<Uint8Array> {
  return (value) => {
    const parts = value instanceof Uint8Array ? value.byteLength / DIGEST_BYTES : -1;
    return Number.isInteger(parts) && parts >= min && parts <= max ? (value as Uint8Array) : undefined;
  };
}

/** A required list. */
function many<T>(name: string, parse: Parser<T>, format?: (item: T) => unknown): Field<readonly T[]> {
  return required(name, listOf(MAX_REPLICA_ITEMS, parse), format && ((items) => items.map(format)));
}

/** Reads `rows` if the map has `data`, and `plain` otherwise. */
function rowsOr<T>(rows: Field<T>, plain: Field<T>, writesRows: (value: T) => unknown): Field<T> {
  return {
    write: (value, map) => (writesRows(value) ? rows : plain).write(value, map),
    read: (map, shift) => (map['data'] === undefined ? plain : rows).read(map, shift),
  };
}

const key = required('key', readKey);
const keys = many('keys', readKey);
const version = required('version', readVersion, versionFields);
const cursor = optional('cursor', textUpTo(MAX_CURSOR_BYTES));
const witness = optional('witness', readWitness, witnessRow);
const isCatchingUp = flag('behind');
const isBulk = flag('bulk');
const pauseMs = optional('pause', readTime);
const leaves = required('leaves', listOf(LEAVES, upTo(LEAVES - 1)));
const terms = { capacity: optional('room', upTo(MAX_VALUE_BYTES)), maxTtl: optional('ttl', upTo(MAX_WIRE_TTL_S)) };
const entries = many('entries', readEntry, entryFields);
const entryRows = required('data', decodeEntryRows, encodeEntryRows);
/** A single entry may be large, and packing it would need one more copy of it. */
const copies = rowsOr(entryRows, entries, ({ length }) => length > 1);

const expiredKey = table<ExpiredKey>({ key, version, expiresAtMs: required('expired', readExpiry, Math.round) });
const expired = ifHas('expired', many('expired', ...nested(expiredKey)));

const ticket = table<Ticket>({
  to: required('to', readInstance),
  serial: required('serial', readCount),
  oldest: required('oldest', readCount),
});

const oneOrNone = required('entries', listOf(1, readEntry), (all) => all.map(entryFields));
const foundEntry: Field<Entry | undefined> = {
  write: (entry, map) => oneOrNone.write(entry ? [entry] : [], map),
  read: (map, shift) => oneOrNone.read(map, shift)[0],
};

type Listing = Pick<ReplicaReply<'keys'>, 'keys' | 'versions'>;
const listing = rowsOr<Listing>(
  required<Listing>('data', decodeKeyRows, (all) => encodeKeyRows(all.keys, all.versions ?? [])),
  table<Pick<Listing, 'keys'>>({ keys }),
  ({ versions }) => versions,
);
const listingEnd = table<Omit<ReplicaReply<'keys'>, 'op' | 'purges' | keyof Listing>>({
  open: ifHas('open', many('open', readKey)),
  cursor,
  mayLack,
  cover,
  witness,
});

const TABLES: { readonly [Op in ReplicaOp]: OpTables<Op> } = {
  ...VOTE_TABLES,
  read: {
    question: table({ key, held: optional('held', readVersion, versionFields), lineage: flag('lineage') }),
    reply: table({
      cover,
      mayLack,
      witness,
      entry: foundEntry,
      version: ifHas('version', version),
      expiredMs: optional('expired', readExpiry, Math.round),
      newer: optional('newer', readVersion, versionFields),
      replicas: optional('replicas', readCount),
      isCatchingUp,
      lineage: ifHas('lineage', many('lineage', readVersion, versionFields)),
    }),
  },
  keys: {
    question: table({
      prefix: required('prefix', textUpTo(MAX_CURSOR_BYTES)),
      cursor,
      limit: required('limit', upTo(MAX_LISTED_KEYS)),
      isCurrent: flag('current'),
      onlyLocks: flag('locks'),
    }),
    reply: {
      write: (reply, map) => {
        listing.write(reply, map);
        listingEnd.write(reply, map);
      },
      read: (map, shift, into) => Object.assign(listingEnd.read(map, shift, into), listing.read(map, shift)),
    },
  },
  job: {
    question: table({ call: required('call', readObject), ticket: optional('ticket', ...nested(ticket)) }),
    reply: table({
      outcome: optional('outcome', readObject),
      entry: optional('entry', readEntry, entryFields),
      entries: ifHas('entries', entries),
    }),
  },
  purge: {
    question: table({
      step: required('step', (value) => PURGE_STEPS.find((step) => step === value)),
      ms: required('ms', readTime),
      list: listName,
      entries: entryRows,
    }),
    reply: table({ isDone: flag('ok'), why }),
  },
  give: {
    question: table({ entries, expired }),
    reply: table({
      taken: required('taken', upTo(MAX_REPLICA_ITEMS)),
      stored: optional('stored', upTo(MAX_REPLICA_ITEMS)),
      pauseMs,
      expired,
    }),
  },
  digest: {
    question: table({ root: required('root', digestsOf(1, 1)), since: optional('since', readCount) }),
    reply: table({
      branches: optional('branches', digestsOf(BRANCHES, BRANCHES)),
      mayLack,
      isCatchingUp,
      bytes: optional('used', readCount),
      maxBytes: optional('cap', readCount),
      position: optional('position', readCount),
      entries: ifHas('entries', entries),
      expired,
    }),
  },
  leaves: {
    question: table({ branches: required('branches', listOf(BRANCHES, upTo(BRANCHES - 1))) }),
    reply: table({ leaves: required('leaves', digestsOf(0, LEAVES)), ...terms }),
  },
  list: {
    question: table({ leaves, cursor, ...terms }),
    reply: table({ items: required('data', decodeListedRows, encodeListedRows), cursor }),
  },
  fetch: {
    question: table({ keys, isBulk }),
    reply: table({ entries: copies, pauseMs }),
  },
  pull: {
    question: table({ leaves, cursor, ...terms, isBulk }),
    reply: table({ entries: copies, cursor, longer: optional('longer', () => true) }),
  },
};

const from = required('from', nameUpTo(MAX_ID_BYTES));
const instance = required('instance', readInstance);
const sent = {
  sentMs: required('at', readTime),
  clusterMs: required('time', readTime),
  purges: optional('purges', readStamp, stampRow),
};

const ASKER = table<Pick<ReplicaRequest, 'from' | 'instance' | 'enclave' | 'cluster' | keyof typeof sent>>({
  from,
  instance: ifHas('instance', instance),
  enclave: required('enclave', nameUpTo(MAX_ID_BYTES)),
  cluster: optional('cluster', nameUpTo(MAX_ID_BYTES)),
  ...sent,
});
const ANSWERER = table<Pick<ReplicaAnswer, 'from' | 'instance' | keyof typeof sent>>({ from, instance, ...sent });

/** The part of `ClusterClock` that converts times. */
interface OwnTime {
  nowMs(): number;
  sinceMs(clusterMs: number): number;
}

export function encodeReplicaRequest<Op extends ReplicaOp>(request: ReplicaRequest<Op>): Uint8Array {
  return encode(request, ASKER, TABLES[request.op].question);
}

export function encodeReplicaAnswer<Op extends ReplicaOp>(answer: ReplicaAnswer<Op>): Uint8Array {
  return encode(answer, ANSWERER, TABLES[answer.op].reply);
}

/** Decodes and validates a request, and converts its times to local time. Never throws. */
export function decodeReplicaRequest(bytes: Uint8Array, clock: OwnTime): ReplicaRequestResult {
  const map = mapIn(bytes);
  if (map === undefined) return { ok: false, error: 'Invalid CBOR' };
  const request = isOp(map['op']) ? messageIn(map, ASKER, TABLES[map['op']].question, clock) : 'op';
  if (typeof request === 'string') return { ok: false, error: `Invalid request: ${request}` };
  return { ok: true, request: request as ReplicaRequest };
}

/** Like `decodeReplicaRequest`, for the response to an `op` request. Returns `undefined` if it is invalid. */
export function decodeReplicaAnswer<Op extends ReplicaOp>(
  bytes: Uint8Array,
  op: Op,
  clock: OwnTime,
): ReplicaAnswer<Op> | undefined {
  const map = mapIn(bytes);
  const answer = map?.['op'] === op ? messageIn(map, ANSWERER, TABLES[op].reply, clock) : 'op';
  return typeof answer === 'string' ? undefined : (answer as ReplicaAnswer<Op>);
}

function isOp(op: unknown): op is ReplicaOp {
  return typeof op === 'string' && Object.hasOwn(TABLES, op);
}

type Writer = Pick<Table<never>, 'write'>;
type Reader<T> = Pick<Table<T>, 'read'>;

function encode(message: { readonly op: ReplicaOp }, sender: Writer, body: Writer): Uint8Array {
  const map = {};
  sender.write(message as never, map);
  body.write(message as never, map);
  const out = new CborOutput();
  out.map(map, ['op', message.op]);
  return out.take();
}

function mapIn(bytes: Uint8Array): JsonObject | undefined {
  if (bytes.byteLength > MAX_REPLICA_BYTES) return undefined;
  const input = new CborInput(bytes, MAX_REPLICA_VALUES);
  const map = input.value({ bytes: BYTE_FIELDS, kind: 'op' });
  return input.isWhole ? readObject(map) : undefined;
}

/** Returns the message, or the name of its first invalid field. */
function messageIn(map: JsonObject, sender: Reader<Sent>, body: Reader<object>, clock: OwnTime): object | string {
  try {
    const message = sender.read(map, { entryMs: 0, decidedMs: 0 }, { op: map['op'] });
    const decidedMs = clock.nowMs() - message.sentMs;
    return body.read(map, { entryMs: decidedMs - clock.sinceMs(message.clusterMs), decidedMs }, message);
  } catch (error) {
    if (error instanceof InvalidField) return error.message;
    throw error;
  }
}
