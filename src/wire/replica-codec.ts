import type { Entry } from '../basics/entry.js';
import {
  MAX_CURSOR_BYTES,
  MAX_EXPIRY_MS,
  MAX_INSTANCE_BYTES,
  MAX_LISTED_KEYS,
  MAX_REPLICA_BYTES,
  MAX_REPLICA_ITEMS,
  MAX_REPLICA_VALUES,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { fitsUtf8 } from '../basics/text.js';
import { type CborFields, type CborValue, cborFields, decodeCbor, encodeCbor, textFields } from './cbor.js';
import { FieldReader, isJsonObject, isKey, type JsonObject } from './fields.js';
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
  certainVersion,
  entryFields,
  listOf,
  movedEntry,
  type OpCodec,
  present,
  readEntry,
  readMap,
  readVersion,
  upTo,
  versionFields,
} from './replica-fields.js';
import type {
  Delivery,
  ExpiredKey,
  HeldKey,
  Pause,
  QuestionOf,
  ReplicaAnswer,
  ReplicaOp,
  ReplicaReply,
  ReplicaRequest,
  Sent,
  Terms,
  Ticket,
} from './requests.js';
import { PURGE_STEPS } from './requests.js';
import { decidedByOwnTime, listFields, readListName, readText, VOTE_CODECS } from './vote-codec.js';
import { readCover } from './voter-list.js';
import { readWitness, witnessRow } from './voter-list-codec.js';

/** Why a request or response was rejected. Names the invalid field but never includes its content. */
export type ReplicaError = 'Invalid CBOR' | `Invalid request: ${string}` | `Invalid answer: ${string}`;

export type ReplicaRequestResult =
  | { readonly ok: true; readonly request: ReplicaRequest }
  | { readonly ok: false; readonly error: ReplicaError };

const BOUNDS = { maxBytes: MAX_REPLICA_BYTES, maxValues: MAX_REPLICA_VALUES };

/** The fields that contain bytes. `branches` and `leaves` can also be lists of numbers. */
const BYTE_FIELDS: readonly string[] = ['data', 'message', 'more', 'blocked', 'root', 'branches', 'leaves', 'receipts'];

const CODECS: { readonly [Op in ReplicaOp]: OpCodec<Op> } = {
  ...VOTE_CODECS,
  read: {
    question: ({ key, held, lineage }) => ({ key, held: versionFields(held), lineage }),
    readQuestion: (fields) => ({
      op: 'read',
      key: fields.key('key'),
      ...present({ held: fields.parsed('held', readVersion) }),
      ...(fields.flag('lineage') && { lineage: true }),
    }),
    reply: ({ entry, version, expiredMs, newer, replicas, isCatchingUp, lineage, witness, cover, mayLack }) => ({
      cover,
      lacks: mayLack,
      witness: witness && witnessRow(witness),
      entries: entry === undefined ? [] : [entryFields(entry)],
      version: versionFields(version),
      expired: rounded(expiredMs),
      newer: versionFields(newer),
      replicas,
      behind: isCatchingUp,
      lineage: lineage?.map(versionFields),
    }),
    readReply: (fields) => {
      const [entry] = fields.certain('entries', listOf(1, readEntry)) ?? [];
      const version = fields.parsed('version', readVersion);
      const expiredMs = fields.parsed('expired', upTo(MAX_TIMESTAMP_MS));
      const replicas = fields.parsed('replicas', upTo(Number.MAX_SAFE_INTEGER));
      const lineage = fields.parsed('lineage', listOf(MAX_REPLICA_ITEMS, readVersion));
      return {
        op: 'read',
        ...present({ entry, version, expiredMs, replicas, lineage, witness: fields.parsed('witness', readWitness) }),
        ...present({ cover: fields.parsed('cover', readCover), newer: fields.parsed('newer', readVersion) }),
        ...readMayLack(fields),
        ...(fields.flag('behind') && { isCatchingUp: true }),
      };
    },
  },
  keys: {
    question: ({ prefix, cursor, limit, isCurrent }) => ({ prefix, cursor, limit, current: isCurrent }),
    readQuestion: (fields) => ({
      op: 'keys',
      prefix: fields.certain('prefix', (value) => (isCursor(value) ? value : undefined)) ?? '',
      limit: fields.count('limit', MAX_LISTED_KEYS),
      ...readCursor(fields),
      ...(fields.flag('current') && { isCurrent: true }),
    }),
    reply: ({ keys, versions, open, cursor, mayLack, cover, witness }) => ({
      ...(versions ? { data: encodeKeyRows(keys, versions) } : { keys }),
      open,
      cursor,
      lacks: mayLack,
      cover,
      witness: witness && witnessRow(witness),
    }),
    readReply: (fields) => ({
      op: 'keys',
      ...(fields.parsed('data', decodeKeyRows) ?? { keys: readKeys(fields) }),
      ...(fields.has('open') && { open: readKeys(fields, 'open') }),
      ...readCursor(fields),
      ...readMayLack(fields),
      ...present({ cover: fields.parsed('cover', readCover), witness: fields.parsed('witness', readWitness) }),
    }),
  },
  job: {
    question: ({ call, ticket }) => ({ call, ticket }),
    readQuestion: (fields) => ({
      op: 'job',
      call: fields.certain('call', readObject) ?? {},
      ...present({ ticket: fields.parsed('ticket', readTicket) }),
    }),
    reply: ({ outcome, entry, entries }) => ({
      outcome,
      entry: entry && entryFields(entry),
      entries: entries?.map(entryFields),
    }),
    readReply: (fields) => ({
      op: 'job',
      ...present({ outcome: fields.parsed('outcome', readObject), entry: fields.parsed('entry', readEntry) }),
      ...(fields.has('entries') && { entries: readEntries(fields) }),
    }),
  },
  purge: {
    question: ({ step, ms, list, entries }) => ({ step, ms, ...listFields(list), data: encodeEntryRows(entries) }),
    readQuestion: (fields) => ({
      op: 'purge',
      step: fields.certain('step', (value) => PURGE_STEPS.find((step) => step === value)) ?? 'apply',
      ms: fields.count('ms', MAX_TIMESTAMP_MS),
      list: readListName(fields),
      entries: fields.certain('data', decodeEntryRows) ?? [],
    }),
    reply: ({ isDone, why }) => ({ ok: isDone, why }),
    readReply: (fields) => ({
      op: 'purge',
      why: fields.parsed('why', readText),
      ...(fields.flag('ok') && { isDone: true }),
    }),
  },
  give: {
    question: ({ entries, expired }) => ({
      entries: entries.map(entryFields),
      expired: expired?.map(expiredKeyFields),
    }),
    readQuestion: (fields) => ({ op: 'give', entries: readEntries(fields), ...readExpired(fields) }),
    reply: ({ taken, stored, expired, pauseMs }) => ({
      taken,
      stored,
      pause: pauseMs,
      expired: expired?.map(expiredKeyFields),
    }),
    readReply: (fields) => ({
      op: 'give',
      taken: fields.count('taken', MAX_REPLICA_ITEMS),
      ...present({ stored: fields.parsed('stored', upTo(MAX_REPLICA_ITEMS)) }),
      ...readExpired(fields),
      ...readPause(fields),
    }),
  },
  digest: {
    question: ({ root, since }) => ({ root, since }),
    readQuestion: (fields) => ({
      op: 'digest',
      root: fields.certain('root', digestsOf(1, 1)) ?? NO_BYTES,
      ...present({ since: readCount(fields, 'since') }),
    }),
    reply: ({ branches, mayLack, isCatchingUp, bytes, maxBytes, position, entries, expired }) => ({
      branches,
      lacks: mayLack,
      behind: isCatchingUp,
      used: bytes,
      cap: maxBytes,
      position,
      entries: entries?.map(entryFields),
      expired: expired?.map(expiredKeyFields),
    }),
    readReply: (fields) => ({
      op: 'digest',
      ...readMayLack(fields),
      ...(fields.flag('behind') && { isCatchingUp: true }),
      ...present({
        branches: fields.parsed('branches', digestsOf(BRANCHES, BRANCHES)),
        bytes: readCount(fields, 'used'),
        maxBytes: readCount(fields, 'cap'),
        position: readCount(fields, 'position'),
      }),
      ...(fields.has('entries') && { entries: readEntries(fields) }),
      ...readExpired(fields),
    }),
  },
  leaves: {
    question: ({ branches }) => ({ branches }),
    readQuestion: (fields) => ({ op: 'leaves', branches: readIndices(fields, 'branches', BRANCHES) }),
    reply: ({ leaves, ...terms }) => ({ leaves, ...termsFields(terms) }),
    readReply: (fields) => ({
      op: 'leaves',
      leaves: fields.certain('leaves', digestsOf(0, LEAVES)) ?? NO_BYTES,
      ...readTerms(fields),
    }),
  },
  list: {
    question: ({ leaves, cursor, ...terms }) => ({ leaves, cursor, ...termsFields(terms), ...deliveryFields({}) }),
    readQuestion: (fields) => ({ op: 'list', ...readRange(fields), ...readTerms(fields) }),
    reply: ({ items, cursor }) => ({ data: encodeListedRows(items), cursor }),
    readReply: (fields) => {
      const rows = fields.parsed('data', decodeListedRows);
      // 0.9.0 sends fewer than two items as maps.
      const items = rows ?? fields.certain('items', listOf(MAX_REPLICA_ITEMS, readHeldKey)) ?? [];
      return { op: 'list', items, ...readCursor(fields) };
    },
  },
  fetch: {
    question: (question) => ({ keys: question.keys, ...deliveryFields(question) }),
    readQuestion: (fields) => ({ op: 'fetch', keys: readKeys(fields), ...readDelivery(fields) }),
    reply: (reply) => ({ ...copiesFields(reply), pause: reply.pauseMs }),
    readReply: (fields) => ({
      op: 'fetch',
      ...readCopies(fields),
      ...readPause(fields),
    }),
  },
  pull: {
    question: ({ leaves, cursor, ...rest }) => ({ leaves, cursor, ...termsFields(rest), ...deliveryFields(rest) }),
    readQuestion: (fields) => ({ op: 'pull', ...readRange(fields), ...readTerms(fields), ...readDelivery(fields) }),
    reply: (reply) => ({ ...copiesFields(reply), cursor: reply.cursor, longer: reply.longer }),
    readReply: (fields) => ({
      op: 'pull',
      ...readCopies(fields),
      ...readCursor(fields),
      ...(fields.has('longer') && { longer: true }),
    }),
  },
};

export function encodeReplicaRequest<Op extends ReplicaOp>(request: ReplicaRequest<Op>): Uint8Array {
  const { from, instance, enclave, cluster, op, sentMs: at, clusterMs: time } = request;
  const question = codecOf<Op>(op).question(request);
  const purges = request.purges && stampRow(request.purges);
  return encodeCbor(mapOf(op, { from, instance, enclave, cluster, at, time, purges }, question));
}

/**
 * Decodes and validates a request. Never throws.
 *
 * @param clock used to convert the times in the request to local time
 */
export function decodeReplicaRequest(bytes: Uint8Array, clock: OwnTime): ReplicaRequestResult {
  const map = decodeCbor(bytes, BOUNDS);
  if (!isJsonObject(map)) return { ok: false, error: 'Invalid CBOR' };
  const op = map['op'];
  if (!isOp(op)) return { ok: false, error: 'Invalid request: op' };
  const fields = new FieldReader(textFields(map, BYTE_FIELDS));
  const { sentMs, clusterMs } = readSent(fields);
  const purges = fields.parsed('purges', readStamp);
  const origin = {
    sentMs,
    clusterMs,
    from: fields.id('from'),
    enclave: fields.id('enclave'),
    ...(fields.has('instance') && { instance: fields.id('instance', MAX_INSTANCE_BYTES) }),
    ...(fields.has('cluster') && { cluster: fields.id('cluster') }),
  };
  if (purges !== undefined) Object.assign(origin, { purges });
  const request: ReplicaRequest = byOwnTime(Object.assign(origin, CODECS[op].readQuestion(fields)), clock);
  if (fields.wrongField !== undefined) return { ok: false, error: `Invalid request: ${fields.wrongField}` };
  return { ok: true, request };
}

export function encodeReplicaAnswer<Op extends ReplicaOp>(answer: ReplicaAnswer<Op>): Uint8Array {
  const { from, instance, op, sentMs: at, clusterMs: time } = answer;
  const reply = codecOf<Op>(op).reply(answer);
  const purges = answer.purges && stampRow(answer.purges);
  return encodeCbor(mapOf(op, { from, instance, at, time, purges }, reply));
}

/**
 * Decodes and validates the response to an `op` request. Returns `undefined` if it is invalid. Never throws.
 *
 * @param clock used to convert the times in the response to local time
 */
export function decodeReplicaAnswer<Op extends ReplicaOp>(
  bytes: Uint8Array,
  op: Op,
  clock: OwnTime,
): ReplicaAnswer<Op> | undefined {
  const map = decodeCbor(bytes, BOUNDS);
  if (!isJsonObject(map) || map['op'] !== op) return undefined;
  const fields = new FieldReader(textFields(map, BYTE_FIELDS));
  const from = fields.id('from');
  const instance = fields.id('instance', MAX_INSTANCE_BYTES);
  const { sentMs, clusterMs } = readSent(fields);
  const purges = fields.parsed('purges', readStamp);
  const sender = purges ? { from, instance, sentMs, clusterMs, purges } : { from, instance, sentMs, clusterMs };
  const answer: ReplicaAnswer<Op> = byOwnTime(Object.assign(sender, codecOf<Op>(op).readReply(fields)), clock);
  return fields.wrongField === undefined ? answer : undefined;
}

function codecOf<Op extends ReplicaOp>(op: Op): OpCodec<Op> {
  return CODECS[op];
}

function isOp(op: unknown): op is ReplicaOp {
  return typeof op === 'string' && Object.hasOwn(CODECS, op);
}

function mapOf(op: ReplicaOp, sender: CborFields, body: CborFields): CborValue {
  return cborFields(body, cborFields(sender, { op }));
}

function readSent(fields: FieldReader): Sent {
  const sentMs = fields.count('at', MAX_TIMESTAMP_MS);
  return { sentMs, clusterMs: fields.count('time', MAX_TIMESTAMP_MS) };
}

/** The part of `ClusterClock` that converts times. */
interface OwnTime {
  nowMs(): number;
  sinceMs(clusterMs: number): number;
}

/** The fields of a request or response that can contain times. */
interface Moments {
  readonly entry?: Entry;
  readonly entries?: readonly Entry[];
  readonly expired?: readonly ExpiredKey[];
  readonly expiredMs?: number;
}

/**
 * Converts all times in a message that was just decoded to local time, in place. An entry with a minute left on the
 * sender also has a minute left here, regardless of clock skew.
 */
function byOwnTime<Message extends Sent>(message: Message, clock: OwnTime): Message {
  const { sentMs, clusterMs, entry, entries, expired, expiredMs }: Sent & Moments = message;
  const byMs = clock.nowMs() - clock.sinceMs(clusterMs) - sentMs;
  return Object.assign(message, decidedByOwnTime(message, clock.nowMs() - sentMs), {
    ...(entry && { entry: movedEntry(entry, byMs) }),
    ...(entries && { entries: entries.map((each) => movedEntry(each, byMs)) }),
    ...(expired && { expired: expired.map((each) => ({ ...each, expiresAtMs: each.expiresAtMs + byMs })) }),
    ...(expiredMs !== undefined && { expiredMs: expiredMs + byMs }),
  });
}

const NO_BYTES = new Uint8Array(0);

/** Returns a parser for a byte string of `min` to `max` concatenated digests. */
function digestsOf(min: number, max: number): (value: unknown) => Uint8Array | undefined {
  return (value) => {
    const parts = value instanceof Uint8Array ? value.byteLength / DIGEST_BYTES : -1;
    return Number.isInteger(parts) && parts >= min && parts <= max ? (value as Uint8Array) : undefined;
  };
}

/** Reads a list of indices below `count`. */
function readIndices(fields: FieldReader, field: string, count: number): readonly number[] {
  return fields.certain(field, listOf(count, upTo(count - 1))) ?? [];
}

function readRange(fields: FieldReader): Omit<QuestionOf<'list'>, 'op'> {
  return { leaves: readIndices(fields, 'leaves', LEAVES), ...readCursor(fields) };
}

/** Without `markers`, 0.9.0 would leave out the markers of expired keys. */
function termsFields({ capacity, maxTtl }: Terms): CborFields {
  return { room: capacity, ttl: maxTtl, markers: true };
}

function readTerms(fields: FieldReader): Terms {
  const capacity = fields.parsed('room', upTo(MAX_VALUE_BYTES));
  const maxTtl = fields.parsed('ttl', upTo(MAX_WIRE_TTL_S));
  return present({ capacity, maxTtl });
}

/** Without `rows`, 0.9.0 would send a map for each item. */
function deliveryFields({ isBulk }: Delivery): CborFields {
  return { rows: true, bulk: isBulk };
}

function readDelivery(fields: FieldReader): Delivery {
  return fields.flag('bulk') ? { isBulk: true } : {};
}

function readPause(fields: FieldReader): Pause {
  return present({ pauseMs: fields.parsed('pause', upTo(MAX_TIMESTAMP_MS)) });
}

type Copies = Omit<ReplicaReply<'fetch'>, 'op'>;

/** A single entry may be large, and packing it would need one more copy of it. */
function copiesFields({ entries }: Copies): CborFields {
  return entries.length > 1 ? { data: encodeEntryRows(entries) } : { entries: entries.map(entryFields) };
}

function readCopies(fields: FieldReader): Copies {
  return { entries: fields.parsed('data', decodeEntryRows) ?? readEntries(fields) };
}

function readKeys(fields: FieldReader, name = 'keys'): readonly string[] {
  const readKey = (key: unknown): string | undefined => (isKey(key) ? key : undefined);
  return fields.certain(name, listOf(MAX_REPLICA_ITEMS, readKey)) ?? [];
}

function readCount(fields: FieldReader, name: string): number | undefined {
  return fields.parsed(name, upTo(Number.MAX_SAFE_INTEGER));
}

function readMayLack(fields: FieldReader): { readonly mayLack?: true } {
  return fields.flag('lacks') ? { mayLack: true } : {};
}

function readCursor(fields: FieldReader): { readonly cursor?: string } {
  return present({ cursor: fields.parsed('cursor', (value) => (isCursor(value) ? value : undefined)) });
}

function isCursor(value: unknown): value is string {
  return typeof value === 'string' && fitsUtf8(value, MAX_CURSOR_BYTES);
}

function readObject(value: unknown): JsonObject | undefined {
  return isJsonObject(value) ? value : undefined;
}

function readTicket(value: unknown): Ticket | undefined {
  return readMap(value, (fields) => ({
    to: fields.id('to', MAX_INSTANCE_BYTES),
    serial: fields.count('serial', Number.MAX_SAFE_INTEGER),
    oldest: fields.count('oldest', Number.MAX_SAFE_INTEGER),
  }));
}

function readEntries(fields: FieldReader): ReplicaReply<'fetch'>['entries'] {
  return fields.certain('entries', listOf(MAX_REPLICA_ITEMS, readEntry)) ?? [];
}

function readExpired(fields: FieldReader): { readonly expired?: readonly ExpiredKey[] } {
  return present({ expired: fields.parsed('expired', listOf(MAX_REPLICA_ITEMS, readExpiredKey)) });
}

function readHeldKey(value: unknown): HeldKey | undefined {
  return readMap(value, (fields) => ({
    key: fields.key('key'),
    version: certainVersion(fields),
    bytes: fields.count('bytes', MAX_VALUE_BYTES),
    ...(fields.has('gone') && ({ gone: true } as const)),
    ...present({ keptMs: fields.parsed('kept', upTo(MAX_EXPIRY_MS)) }),
  }));
}

function expiredKeyFields({ key, version, expiresAtMs }: ExpiredKey): CborFields {
  return { key, version: versionFields(version), expired: rounded(expiresAtMs) };
}

function readExpiredKey(value: unknown): ExpiredKey | undefined {
  return readMap(value, (fields) => ({
    key: fields.key('key'),
    version: certainVersion(fields),
    expiresAtMs: fields.count('expired', MAX_TIMESTAMP_MS),
  }));
}

function rounded(ms: number | undefined): number | undefined {
  return ms && Math.round(ms);
}
