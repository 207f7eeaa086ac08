import { decode } from 'cbor-x/index-no-eval';
import type { HostAnswer } from '../world/links.js';

/** A node's description in a message. */
interface WireNode {
  readonly id: string;
  readonly incarnation: number | undefined;
  readonly instance: string;
  /** Empty for a node that has no cluster yet, and for upstream nodes. */
  readonly clusterId: string;
}

/** The message fields that the oracle needs. Missing fields are empty or undefined. */
export interface WireMessage {
  readonly type: string;
  readonly from: string;
  readonly to: string;
  readonly key: string;
  readonly messageId: string;
  /** The enclave that a write claims to belong to. */
  readonly enclave: string;
  readonly node: WireNode | undefined;
  /** True if the sender wants the reply in the HTTP response. */
  readonly wantsReply: boolean;
  /** Set on a LEAVE. */
  readonly incarnation: number | undefined;
  /** Members that the attached updates report as dead. */
  readonly dead: readonly Death[];
  /** The writes in a batch. */
  readonly puts: readonly WireMessage[];
  /** Members that have left or were removed, according to the message's membership updates. */
  readonly gone: readonly AnnouncedLeave[];
}

interface AnnouncedLeave {
  readonly id: string;
  readonly incarnation: number;
}

interface Death {
  readonly id: string;
  /** The node that reported the death. */
  readonly by: string;
}

const NONE: readonly never[] = [];

/** First byte of a CBOR write batch (an array of six), and of its acknowledgement (an array of two). */
const PUTS_OPENING = 0x86;
const ACK_OPENING = 0x82;

type WireFields = Readonly<Record<string, unknown>>;

const MAX_REMEMBERED = 256;

/**
 * Remembers the latest results of `parse`, because several invariants read each buffer, and one buffer may go to many
 * peers. A `WeakMap` would cost more in garbage collection.
 */
function remembering<Parsed>(parse: (body: Uint8Array) => Parsed): (body: Uint8Array) => Parsed {
  const results = new Map<Uint8Array, Parsed>();
  return (body) => {
    const known = results.get(body);
    if (known !== undefined || results.has(body)) return known as Parsed;
    if (results.size >= MAX_REMEMBERED) results.clear();
    const result = parse(body);
    results.set(body, result);
    return result;
  };
}

/**
 * Parses a gossip message or join request independently of the node's decoder. Returns `undefined` if the body is
 * neither.
 */
export const readMessage: (body: Uint8Array) => WireMessage | undefined = remembering((body) =>
  messageOf(parsed(body)),
);

/** Returns the writes in a gossip message, which may be a single write or a batch. */
export function writesIn(body: Uint8Array): readonly WireMessage[] {
  const message = readMessage(body);
  if (message?.type === 'PUT') return [message];
  return message?.puts ?? NONE;
}

const replyIn = remembering((body) => {
  const fields = parsed(body);
  return messageOf(body[0] === ACK_OPENING ? fields : objectIn(objectIn(fields, 'x'), 'reply'));
});

/** Extracts the reply from the HTTP response to a gossip message. */
export function readReply({ status, body }: Pick<HostAnswer, 'status' | 'body'>): WireMessage | undefined {
  return status === 200 ? replyIn(body) : undefined;
}

function messageOf(fields: WireFields | undefined): WireMessage | undefined {
  if (fields === undefined) return undefined;
  return {
    type: text(fields, 'type'),
    from: text(fields, 'from') || text(fields, 'node_id'),
    to: text(fields, 'to'),
    key: text(fields, 'key'),
    messageId: text(fields, 'message_id'),
    enclave: text(objectIn(fields, 'x') ?? {}, 'enclave'),
    node: nodeOf(objectIn(fields, 'node_info')),
    wantsReply: objectIn(fields, 'x')?.['reply'] === true,
    incarnation: number(objectIn(fields, 'x'), 'incarnation'),
    dead: deathsIn(objectIn(fields, 'x')?.['news']),
    gone: departuresIn(objectIn(fields, 'x')?.['news']),
    puts: putsIn(objectIn(fields, 'x')?.['puts']),
  };
}

function putsIn(puts: unknown): readonly WireMessage[] {
  return Array.isArray(puts) ? puts.flatMap((put) => messageOf(object(put)) ?? []) : NONE;
}

function deathsIn(news: unknown): readonly Death[] {
  if (!Array.isArray(news)) return NONE;
  const items = news.map(object).filter((item) => item?.['k'] === 'dead');
  return items.flatMap((item) => (item === undefined ? [] : [{ id: text(item, 'id'), by: text(item, 'by') }]));
}

function departuresIn(news: unknown): readonly AnnouncedLeave[] {
  if (!Array.isArray(news)) return NONE;
  const items = news.map(object).filter((item) => item?.['k'] === 'left' || item?.['k'] === 'removed');
  return items.flatMap((item) =>
    item === undefined ? [] : [{ id: text(item, 'id'), incarnation: number(item, 'inc') ?? Number.POSITIVE_INFINITY }],
  );
}

function nodeOf(fields: WireFields | undefined): WireNode | undefined {
  if (fields === undefined) return undefined;
  const x = objectIn(fields, 'x') ?? {};
  return {
    id: text(fields, 'id'),
    incarnation: number(x, 'incarnation'),
    instance: text(x, 'instance'),
    clusterId: text(x, 'cluster_id'),
  };
}

type Text = Uint8Array;
type Put = readonly [
  author: number,
  ms: number,
  logical: number,
  at: number,
  age: number,
  ttl: number,
  key: Text,
  data: Uint8Array,
];
type Puts = readonly [Text, Text, number, readonly Text[], readonly (readonly Text[])[], readonly Put[]];

/** Converts a CBOR write batch to the fields of its JSON form. */
function fieldsOfPuts(body: Uint8Array): WireFields {
  const [from, id, at, part, authors, puts]: Puts = decode(body);
  const fieldsOfPut = ([author, ms, logical, , , , key, data]: Puts[5][number]): WireFields => {
    const [from, enclave, , origin, instance] = (authors[author] ?? NONE).map(String);
    const id = ['hlc', ms, logical, instance, origin].join('.');
    return { type: 'PUT', from, message_id: id, key: String(key), data, x: { enclave } };
  };
  const x = { reply: true, at, part: part.map(String), puts: puts.map(fieldsOfPut) };
  return { type: 'PUTS', from: String(from), message_id: String(id), x };
}

function parsed(body: Uint8Array): WireFields | undefined {
  try {
    if (body.length === 0) return undefined;
    if (body[0] === PUTS_OPENING) return fieldsOfPuts(body);
    if (body[0] === ACK_OPENING) return { type: 'ACK', from: String(decode(body)[0]) };
    return object(JSON.parse(textOf(body)));
  } catch {
    return undefined;
  }
}

function object(value: unknown): WireFields | undefined {
  return typeof value === 'object' && value !== null ? (value as WireFields) : undefined;
}

function objectIn(fields: WireFields | undefined, name: string): WireFields | undefined {
  return object(fields?.[name]);
}

function text(fields: WireFields, name: string): string {
  const value = fields[name];
  return typeof value === 'string' ? value : '';
}

function number(fields: WireFields | undefined, name: string): number | undefined {
  const value = fields?.[name];
  return typeof value === 'number' ? value : undefined;
}

/** The parts of a tree frame that the oracle needs. */
interface WireFrame {
  readonly type: string;
  readonly writes: readonly FramedWrite[];
}

/** Missing fields are empty or undefined. */
export interface FramedWrite {
  readonly messageId: string;
  readonly data: Uint8Array | undefined;
  /** The enclave that a write claims to belong to. */
  readonly enclave: string;
}

const frameIn = remembering(frameOf);

/**
 * Parses a binary frame between two repram-node processes, independently of the node's decoder. Returns `undefined` for
 * anything else.
 */
export function readFrame(data: string | Uint8Array): WireFrame | undefined {
  return typeof data === 'string' ? undefined : frameIn(data);
}

function frameOf(data: Uint8Array): WireFrame | undefined {
  const frame = mapIn(data);
  const payload = frame?.['p'];
  if (frame === undefined || !(payload instanceof Uint8Array)) return undefined;
  const type = textOf(frame['t']);
  const batch = type === 'puts' ? (objectIn(parsed(payload), 'x')?.['puts'] as WireFields[] | undefined) : undefined;
  return { type, writes: (type === 'put' ? [mapIn(payload) ?? {}] : (batch ?? [])).map(framedWriteOf) };
}

function framedWriteOf(fields: WireFields): FramedWrite {
  const { data: value } = fields;
  return {
    messageId: textOf(fields['message_id']),
    data: value instanceof Uint8Array ? value : undefined,
    enclave: textOf(objectIn(fields, 'x')?.['enclave']),
  };
}

/** This protocol encodes text as CBOR byte strings. */
function textOf(value: unknown): string {
  if (typeof value === 'string') return value;
  if (Buffer.isBuffer(value)) return value.toString();
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString() : '';
}

function mapIn(bytes: Uint8Array): WireFields | undefined {
  try {
    return object(decode(bytes));
  } catch {
    return undefined;
  }
}
