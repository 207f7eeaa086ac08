import { decode } from 'cbor-x/index-no-eval';
import type { HostAnswer } from '../world/links.js';

/** A node as a message describes it. */
interface WireNode {
  readonly id: string;
  readonly incarnation: number | undefined;
  readonly instance: string;
  /** Empty for a node that has no cluster yet, and for earlier releases. */
  readonly clusterId: string;
}

/** What an oracle reads of a message; empty text and undefined where it is absent. */
export interface WireMessage {
  readonly type: string;
  readonly from: string;
  readonly to: string;
  readonly key: string;
  readonly messageId: string;
  /** Where a write says that it belongs. */
  readonly enclave: string;
  readonly node: WireNode | undefined;
  /** It wants its reply in the answer. */
  readonly wantsReply: boolean;
  /** Of a LEAVE. */
  readonly incarnation: number | undefined;
  /** Members that its news says are dead. */
  readonly dead: readonly Death[];
  /** The writes in a message of several. */
  readonly puts: readonly WireMessage[];
  /** Members that its news says have left, or were removed, up to an incarnation. */
  readonly gone: readonly Departure[];
}

interface Departure {
  readonly id: string;
  readonly incarnation: number;
}

interface Death {
  readonly id: string;
  /** Who says so. */
  readonly by: string;
}

const NONE: readonly never[] = [];

/** The first bytes of writes as CBOR, which are a list of six, and of their acknowledgement, a list of two. */
const PUTS_OPENING = 0x86;
const ACK_OPENING = 0x82;

type Fields = Readonly<Record<string, unknown>>;

/** A message goes to many in the same bytes: they are read once. */
const read = new WeakMap<Uint8Array, WireMessage | undefined>();

/** Reads a gossip message, or a request to join, without the node's own decoder. `undefined` where it is none. */
export function readMessage(body: Uint8Array): WireMessage | undefined {
  if (!read.has(body)) read.set(body, messageOf(parsed(body)));
  return read.get(body);
}

/** The writes that a gossip message brings, in one message each or several in one. */
export function writesIn(body: Uint8Array): readonly WireMessage[] {
  const message = readMessage(body);
  if (message?.type === 'PUT') return [message];
  return message?.puts ?? NONE;
}

/** The reply in an answer to a gossip message. */
export function readReply(answer: Pick<HostAnswer, 'status' | 'body'>): WireMessage | undefined {
  if (answer.status !== 200) return undefined;
  const fields = parsed(answer.body);
  return messageOf(answer.body[0] === ACK_OPENING ? fields : objectIn(objectIn(fields, 'x'), 'reply'));
}

function messageOf(fields: Fields | undefined): WireMessage | undefined {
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

function departuresIn(news: unknown): readonly Departure[] {
  if (!Array.isArray(news)) return NONE;
  const items = news.map(object).filter((item) => item?.['k'] === 'left' || item?.['k'] === 'removed');
  return items.flatMap((item) =>
    item === undefined ? [] : [{ id: text(item, 'id'), incarnation: number(item, 'inc') ?? Number.POSITIVE_INFINITY }],
  );
}

function nodeOf(fields: Fields | undefined): WireNode | undefined {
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
type Put = readonly [author: number, ms: number, logical: number, at: number, age: number, ttl: number, key: Text];
type Puts = readonly [Text, Text, number, readonly Text[], readonly (readonly Text[])[], readonly Put[]];

/** The same fields as JSON has, of writes that came as CBOR. */
function fieldsOfPuts(body: Uint8Array): Fields {
  const [from, id, at, part, authors, puts]: Puts = decode(body);
  const fieldsOfPut = ([author, ms, logical, , , , key]: Puts[5][number]): Fields => {
    const [from, enclave, , origin, instance] = (authors[author] ?? NONE).map(String);
    const id = ['hlc', ms, logical, instance, origin].join('.');
    return { type: 'PUT', from, message_id: id, key: String(key), x: { enclave } };
  };
  const x = { reply: true, at, part: part.map(String), puts: puts.map(fieldsOfPut) };
  return { type: 'PUTS', from: String(from), message_id: String(id), x };
}

function parsed(body: Uint8Array): Fields | undefined {
  try {
    if (body[0] === PUTS_OPENING) return fieldsOfPuts(body);
    if (body[0] === ACK_OPENING) return { type: 'ACK', from: String(decode(body)[0]) };
    return object(JSON.parse(Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString()));
  } catch {
    return undefined;
  }
}

function object(value: unknown): Fields | undefined {
  return typeof value === 'object' && value !== null ? (value as Fields) : undefined;
}

function objectIn(fields: Fields | undefined, name: string): Fields | undefined {
  return object(fields?.[name]);
}

function text(fields: Fields, name: string): string {
  const value = fields[name];
  return typeof value === 'string' ? value : '';
}

function number(fields: Fields | undefined, name: string): number | undefined {
  const value = fields?.[name];
  return typeof value === 'number' ? value : undefined;
}

/** What an oracle reads of a frame of the tree; empty text and undefined where it is absent. */
interface WireFrame {
  readonly type: string;
  /** Of a write, an acknowledgement, a question. */
  readonly messageId: string;
  /** The value of a write. */
  readonly data: Uint8Array | undefined;
  /** The enclave that a write names. */
  readonly enclave: string;
}

/** A frame goes to many in the same bytes: they are read once. */
const readFrames = new WeakMap<Uint8Array, WireFrame | undefined>();

/** Reads a frame of two nodes of ours without the node's own decoder. `undefined` where it is none. */
export function readFrame(data: string | Uint8Array): WireFrame | undefined {
  if (typeof data === 'string') return undefined;
  if (!readFrames.has(data)) readFrames.set(data, frameOf(data));
  return readFrames.get(data);
}

function frameOf(data: Uint8Array): WireFrame | undefined {
  const frame = mapIn(data);
  const payload = frame?.['p'];
  if (frame === undefined || !(payload instanceof Uint8Array)) return undefined;
  const fields = mapIn(payload) ?? {};
  const { data: value } = fields;
  return {
    type: textOf(frame['t']),
    messageId: textOf(fields['message_id']),
    data: value instanceof Uint8Array ? value : undefined,
    enclave: textOf(objectIn(fields, 'x')?.['enclave']),
  };
}

/** CBOR carries text as bytes here. */
function textOf(value: unknown): string {
  if (typeof value === 'string') return value;
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString() : '';
}

function mapIn(bytes: Uint8Array): Fields | undefined {
  try {
    return object(decode(bytes));
  } catch {
    return undefined;
  }
}
