import {
  MAX_ID_BYTES,
  MAX_INSTANCE_BYTES,
  MAX_KEY_BYTES,
  MAX_MESSAGE_ID_BYTES,
  MAX_PUTS,
  MAX_TIMESTAMP_MS,
  MAX_VALUE_BYTES,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { formatMessageId, MAX_LOGICAL, type WriteId, writeIdOf } from '../basics/version.js';
import { CborInput, CborOutput, HEAD_BYTES, MAX_UNIT_BYTES, maxTextBytes } from './cbor-stream.js';
import type { AckMessage, Part, PutMessage, PutsMessage } from './message.js';
import type { Witness } from './voter-list.js';

/**
 * The CBOR encoding of write batches and their ACKs, used between nodes that have both announced support for it. It
 * uses lists instead of maps, and raw bytes for values:
 *
 *     PUTS = [from, id, at, part, authors, puts]
 *     part = [] or [from, until]
 *     author = [from, enclave, cluster, origin, instance]
 *     put = [author's position, ms, logical, at, age, ttl, key, value]
 *     ACK = [from, ranges], with two positions per range of stored puts: start (inclusive) and end (exclusive)
 *     ACK with loss warnings = [from, ranges, overtaken positions, at or 0]
 *     ACK with a witness = [from, ranges, overtaken positions, at or 0, instance, list]
 *     list = [] or [losses, since, by, number]
 *
 * A write's id is rebuilt from its author, `ms` and `logical`. Writes from upstream nodes have a different id format
 * and are sent as JSON. So are the rare writes with `isNew` or `isForced`.
 */

/** The fields that all writes by one author share. */
interface Author {
  readonly from: string;
  readonly enclave: string;
  readonly cluster: string;
  readonly origin: string;
  readonly instance: string;
}

/** Maximum encoded size of a write without its key and value, in bytes. */
const MAX_PUT_HEADS = 8 * HEAD_BYTES;
const FIELDS = { message: 6, part: 2, author: 5, put: 8, ack: 2, warningAck: 4, witnessedAck: 6, list: 4 } as const;

/** Whether this format can represent the write. */
export function fitsPutsCbor(put: PutMessage): boolean {
  return put.sentMs !== undefined && writeIdOf(put) !== undefined && !put.isNew && !put.isForced;
}

/** Returns `undefined` if any of the writes can't be represented in this format. */
export function encodePutsCbor(message: PutsMessage): Uint8Array | undefined {
  const { from, messageId, sentMs, part, puts } = message;
  const authors: Author[] = [];
  let size = maxTextBytes(from, messageId) + 8 * HEAD_BYTES;
  for (const put of puts) {
    const id = writeIdOf(put);
    if (id === undefined || put.sentMs === undefined || put.isNew || put.isForced) return undefined;
    positionOf(put, id, authors);
    size += MAX_PUT_HEADS + put.key.length * MAX_UNIT_BYTES + put.data.byteLength;
  }
  if (part !== undefined) size += maxTextBytes(part.from, part.until);
  for (const { from: id, enclave, cluster, origin, instance } of authors) {
    size += HEAD_BYTES + maxTextBytes(id, enclave, cluster, origin, instance);
  }
  const out = new CborOutput(size);
  out.list(FIELDS.message);
  out.text(from);
  out.text(messageId);
  out.count(sentMs);
  out.list(part === undefined ? 0 : FIELDS.part);
  if (part !== undefined) {
    out.text(part.from);
    out.text(part.until);
  }
  out.list(authors.length);
  for (const author of authors) writeAuthor(out, author);
  out.list(puts.length);
  for (const put of puts) writePut(out, put, authors);
  return out.take();
}

/**
 * Returns the index of the write's author, and appends the author if it is new. Searches from the end, because an
 * author's writes are usually adjacent.
 */
function positionOf(put: PutMessage, { instance, version: { origin } }: WriteId, authors: Author[]): number {
  const { from, enclave = '', cluster = '' } = put;
  for (let at = authors.length - 1; at >= 0; at--) {
    const known = authors[at];
    const isSameProcess = known?.instance === instance && known.origin === origin && known.from === from;
    if (isSameProcess && known.enclave === enclave && known.cluster === cluster) return at;
  }
  return authors.push({ from, enclave, cluster, origin, instance }) - 1;
}

function writeAuthor(out: CborOutput, { from, enclave, cluster, origin, instance }: Author): void {
  out.list(FIELDS.author);
  out.text(from);
  out.text(enclave);
  out.text(cluster);
  out.text(origin);
  out.text(instance);
}

function writePut(out: CborOutput, put: PutMessage, authors: Author[]): void {
  const id = writeIdOf(put) as WriteId;
  out.list(FIELDS.put);
  out.count(positionOf(put, id, authors));
  out.count(id.version.ms);
  out.count(id.version.logical);
  out.count(put.sentMs ?? 0);
  out.count(put.ageMs ?? 0);
  out.count(put.ttlSeconds);
  out.text(put.key);
  out.bytes(put.data);
}

/** Distinguishes CBOR from JSON, which starts with a brace. */
export function isPutsCbor(body: Uint8Array): boolean {
  return body[0] === 0x80 + FIELDS.message;
}

/** Returns `undefined` for any input that `encodePutsCbor` can't produce. Never throws. */
export function decodePutsCbor(bytes: Uint8Array): PutsMessage | undefined {
  const input = new CborInput(bytes);
  input.row(FIELDS.message);
  const from = input.name(MAX_ID_BYTES);
  const messageId = input.text(MAX_MESSAGE_ID_BYTES);
  const sentMs = input.count(MAX_TIMESTAMP_MS);
  const part = input.list(FIELDS.part) === 0 ? undefined : readPart(input);
  const authors = input.items(MAX_PUTS, readAuthor);
  const puts = input.items(MAX_PUTS, () => readPut(input, authors));
  if (!input.isWhole) return undefined;
  const timestampS = Math.floor(sentMs / 1000);
  return { type: 'PUTS', from, timestampS, messageId, puts, sentMs, ...(part && { part }), wantsReply: true };
}

function optionalName(input: CborInput): string {
  const text = input.text(MAX_ID_BYTES);
  if (text !== '' && !isName(text)) input.fault();
  return text;
}

function readPart(input: CborInput): Part {
  return { from: input.name(MAX_ID_BYTES), until: input.name(MAX_ID_BYTES) };
}

function readAuthor(input: CborInput): Author {
  input.row(FIELDS.author);
  return {
    from: input.name(MAX_ID_BYTES),
    enclave: optionalName(input),
    cluster: optionalName(input),
    origin: input.name(MAX_ID_BYTES),
    instance: instanceName(input),
  };
}

/** The instance must be hexadecimal, or the message id built from it couldn't be parsed. */
function instanceName(input: CborInput): string {
  const text = input.text(MAX_INSTANCE_BYTES);
  if (!/^[\da-f]+$/.test(text)) input.fault();
  return text;
}

type Mutable<T> = { -readonly [Field in keyof T]: T[Field] };

const NOBODY: Author = { from: '', enclave: '', cluster: '', origin: '', instance: '' };

function readPut(input: CborInput, authors: readonly Author[]): PutMessage {
  input.row(FIELDS.put);
  const author = authors[input.count(MAX_PUTS)];
  if (author === undefined) input.fault();
  const { from, enclave, cluster, origin, instance } = author ?? NOBODY;
  const ms = input.count(MAX_TIMESTAMP_MS);
  const id: WriteId = { version: { ms, logical: input.count(MAX_LOGICAL), origin }, instance };
  const sentMs = input.count(MAX_TIMESTAMP_MS);
  const ageMs = input.count(MAX_WIRE_TTL_S * 1000);
  const ttlSeconds = input.count(MAX_WIRE_TTL_S);
  const key = input.text(MAX_KEY_BYTES);
  if (key === '') input.fault();
  const data = input.bytes(MAX_VALUE_BYTES);
  const timestampS = Math.floor(ms / 1000);
  const messageId = formatMessageId(id.version, instance);
  const put: Mutable<PutMessage> = {
    type: 'PUT',
    from,
    timestampS,
    messageId,
    writeId: id,
    key,
    data,
    ttlSeconds,
    sentMs,
  };
  if (enclave !== '') put.enclave = enclave;
  if (cluster !== '') put.cluster = cluster;
  if (ageMs !== 0) put.ageMs = ageMs;
  return put;
}

/** @param count the number of writes in the acknowledged batch */
export function encodeAckCbor(ack: AckMessage, count: number): Uint8Array {
  const { from, lacking = [], overtaken = [], clusterMs = 0, witness } = ack;
  const hasWarnings = overtaken.length > 0 || clusterMs > 0 || witness !== undefined;
  const ranges: number[] = [];
  let begin = 0;
  for (const at of [...lacking, count]) {
    if (at > begin) ranges.push(begin, at);
    begin = at + 1;
  }
  const texts = maxTextBytes(from, witness?.instance ?? '', witness?.list?.era.by ?? '');
  const out = new CborOutput(texts + (ranges.length + overtaken.length + 8) * HEAD_BYTES);
  if (witness) out.list(FIELDS.witnessedAck);
  else out.list(hasWarnings ? FIELDS.warningAck : FIELDS.ack);
  out.text(from);
  out.list(ranges.length);
  for (const at of ranges) out.count(at);
  if (hasWarnings) {
    out.list(overtaken.length);
    for (const at of overtaken) out.count(at);
    out.count(clusterMs);
  }
  if (witness !== undefined) writeWitness(out, witness);
  return out.take();
}

function writeWitness(out: CborOutput, { instance, list }: Witness): void {
  out.text(instance);
  out.list(list === undefined ? 0 : FIELDS.list);
  if (list === undefined) return;
  out.count(list.era.losses);
  out.count(list.era.sinceMs);
  out.text(list.era.by);
  out.count(list.number);
}

function readWitness(input: CborInput): Witness {
  const instance = input.name(MAX_INSTANCE_BYTES);
  const fields = input.list(FIELDS.list);
  if (fields === 0) return { instance, list: undefined };
  if (fields !== FIELDS.list) input.fault();
  const losses = input.count(Number.MAX_SAFE_INTEGER);
  const era = { losses, sinceMs: input.count(MAX_TIMESTAMP_MS), by: input.text(MAX_INSTANCE_BYTES) };
  return { instance, list: { era, number: input.count(Number.MAX_SAFE_INTEGER) } };
}

/**
 * Decodes the ACK for a batch. Writes outside the ACK's ranges count as not stored. Returns `undefined` if the input is
 * invalid. Never throws.
 */
export function decodeAckCbor(bytes: Uint8Array, { messageId, from: to, puts }: PutsMessage): AckMessage | undefined {
  const input = new CborInput(bytes);
  const fields = input.list(FIELDS.witnessedAck);
  if (fields !== FIELDS.ack && fields !== FIELDS.warningAck && fields !== FIELDS.witnessedAck) input.fault();
  const from = input.name(MAX_ID_BYTES);
  const lacking: number[] = [];
  let at = 0;
  for (let left = input.list(2 * MAX_PUTS); left > 0 && !input.isFaulty; left -= 2) {
    const begin = input.count(puts.length);
    const end = input.count(puts.length);
    if (begin < at || end < begin) input.fault();
    while (at < begin) lacking.push(at++);
    at = end;
  }
  while (at < puts.length) lacking.push(at++);
  const ack: Mutable<AckMessage> = { type: 'ACK', from, timestampS: 0, messageId, to, key: '' };
  if (lacking.length > 0) ack.lacking = lacking;
  if (fields !== FIELDS.ack) readLossWarnings(input, puts.length, ack);
  if (fields === FIELDS.witnessedAck) ack.witness = readWitness(input);
  return input.isWhole ? ack : undefined;
}

function readLossWarnings(input: CborInput, count: number, ack: Mutable<AckMessage>): void {
  const overtaken = input.items(MAX_PUTS, () => input.count(count));
  const clusterMs = input.count(MAX_TIMESTAMP_MS);
  if (overtaken.length > 0) ack.overtaken = overtaken;
  if (clusterMs > 0) ack.clusterMs = clusterMs;
}
