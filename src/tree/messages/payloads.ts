import { isPort, normaliseHost } from '../../basics/address.js';
import {
  MAX_ID_BYTES,
  MAX_INSTANCE_BYTES,
  MAX_MESSAGE_VALUES,
  MAX_REPLICA_BYTES,
  MAX_TIMESTAMP_MS,
  MAX_WIRE_TTL_S,
} from '../../basics/limits.js';
import { WEAKNESSES } from '../../ports/uplink.js';
import {
  boolean,
  type Field,
  flag,
  InvalidField,
  invalid,
  nested,
  optional,
  orElse,
  type Parser,
  required,
  type Shift,
  type Table,
  table,
} from '../../wire/field-table.js';
import { DEFAULT_ENCLAVE, decodeBase64, isJsonObject, isMessageId, type JsonObject } from '../../wire/fields.js';
import type { LossWarning } from '../../wire/loss-warnings.js';
import type { NodeInfo } from '../../wire/message.js';
import { messageFields, messageOf } from '../../wire/message-codec.js';
import { hostOnTheWire, isDialable } from '../../wire/node-info.js';
import { readStamp, stampRow } from '../../wire/purge-fields.js';
import { nameUpTo, readCount, upTo } from '../../wire/replica-fields.js';
import { readRootListLine, readRootListStamp, rootListStampRow } from '../../wire/root-list-stamp.js';
import { inboundOf, originOf, type Route, routeTo } from '../../wire/sopholeth.js';
import {
  ANSWER_STATUSES,
  ASK_KINDS,
  type Candidate,
  type DecodedFrame,
  type Frame,
  type FrameExtension,
  MAX_ALTERNATIVES,
  MAX_REASON_CHARACTERS,
  MAX_VIEW_MEMBERS,
  MAX_WELCOME_MEMBERS,
  OUTCOMES,
  type PutsFrame,
  type ViewFrame,
  type WelcomeFrame,
} from '../frame.js';
import { decodeReads, decodeResults, encodeReads, encodeResults } from './read-rows.js';

/** Maximum size of a frame, in bytes. Fits the largest write and the largest replica response, even as JSON. */
export const MAX_FRAME_BYTES: number = 24 * 1024 * 1024;

/**
 * - `malformed`: the data is not a frame, or its payload is invalid.
 * - `unsigned`: the cluster has a secret, and the signature is missing or wrong.
 */
export type FrameFault = 'malformed' | 'unsigned';

export type FrameResult =
  | { readonly ok: true; readonly frame: DecodedFrame }
  | { readonly ok: false; readonly fault: FrameFault };

/** Encodes and decodes frames. Signs and verifies them if the cluster has a secret. */
export interface FrameCodec {
  /** Encodes each frame object only once, no matter how many links it is sent on. */
  encode(frame: Frame): string | Uint8Array;
  /** Like `encode`, but for several frames. The same input array always returns the same output array. */
  encodeAll(frames: readonly Frame[]): readonly (string | Uint8Array)[];
  /** Decodes a frame. Never throws. */
  decode(data: string | Uint8Array): FrameResult;
}

/** Maximum number of values in a welcome, including CBOR map keys. */
const MAX_WELCOME_VALUES: number = 32 * MAX_WELCOME_MEMBERS;
/** A member's `briefInfo` takes up to 41 of those values. */
const MAX_SENT_MEMBERS = 7500;

const UNKNOWN: FrameResult = { ok: true, frame: { type: 'unknown' } };

/** Returns the maximum number of values in the payload of a frame of this type. */
export function maxValuesOf(type: unknown): number {
  return type === 'welcome' ? MAX_WELCOME_VALUES : MAX_MESSAGE_VALUES;
}

/** Returns the payload of a frame, independent of the codec. The codecs omit the fields that are `undefined`. */
export function payloadFields(frame: Exclude<Frame, PutsFrame>): JsonObject {
  if ('message' in frame) return messageFields(frame.message);
  const map = {};
  (PAYLOADS[frame.type] as Field<unknown>).write(frame, map);
  return map;
}

/**
 * Reads a frame whose signature has been verified. Payloads of unknown types aren't validated, because a later release
 * may define them.
 */
export function frameOf(type: unknown, payload: unknown): FrameResult {
  if (typeof type !== 'string') return faultOf('malformed');
  if (MESSAGE_TYPES.has(type)) return messageFrameOf(type, payload);
  if (!Object.hasOwn(PAYLOADS, type)) return UNKNOWN;
  const fields = tryRead(PAYLOADS[type as TableFrame['type']] as Field<object>, payload);
  if (fields === undefined || (type === 'goodbye' && !isGoodbye(payload as JsonObject))) return faultOf('malformed');
  return { ok: true, frame: { type, ...fields } as Frame };
}

export function faultOf(fault: FrameFault): FrameResult {
  return { ok: false, fault };
}

/** The frames that carry one gossip message, and that message's type. */
const MESSAGE_TYPES = new Map(
  Object.entries({ put: 'PUT', ack: 'ACK', ping: 'PING', pong: 'PONG', topology_sync: 'SYNC' }),
);

function messageFrameOf(type: string, payload: unknown): FrameResult {
  const result = isJsonObject(payload) ? messageOf(payload) : undefined;
  if (!result?.ok || result.message.type !== MESSAGE_TYPES.get(type)) return faultOf('malformed');
  const { message } = result;
  // An upstream parent also announces the transients attached to it.
  if (message.type === 'SYNC' && !isDialable(message.nodeInfo)) return UNKNOWN;
  return { ok: true, frame: { type, message } as Frame };
}

/** The signature doesn't cover the frame type, so without this check any signed payload could be replayed as a goodbye. */
function isGoodbye({ reason, alternative_parents: alternatives }: JsonObject): boolean {
  return (reason ?? alternatives ?? undefined) !== undefined;
}

/** Frames carry the sender's times as they are. */
const NO_SHIFT: Shift = { entryMs: 0, decidedMs: 0 };

/** Go sends `null` for an absent field. */
function withoutNulls(object: JsonObject): JsonObject {
  if (!Object.values(object).includes(null)) return object;
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== null));
}

/** Returns `undefined` if the value is not an object or has an invalid field. */
function tryRead<T>({ read }: Field<T>, value: unknown): T | undefined {
  if (!isJsonObject(value)) return undefined;
  try {
    return read(withoutNulls(value), NO_SHIFT);
  } catch (error) {
    if (error instanceof InvalidField) return undefined;
    throw error;
  }
}

/** Like `nested`, but it accepts `null`. */
function inner<T>(fields: Table<T>): readonly [Parser<T>, (value: T) => JsonObject] {
  return [(value) => tryRead(fields, value), nested(fields)[1]];
}

/** A field that reads as `undefined` if it is absent or invalid. */
function tolerant<T>(name: string, parse: Parser<T>): Field<T | undefined> {
  return { write: optional(name, parse).write, read: (map, shift) => parse(map[name], shift) };
}

/** Returns the parser and the format for a list. Both stop after `most` items, and the parser skips malformed ones. */
function listed<T>(
  most: number,
  read: Parser<T>,
  format: (item: T) => unknown,
): readonly [Parser<readonly T[]>, (items: readonly T[]) => unknown] {
  const parse: Parser<readonly T[]> = (entries = [], shift) => {
    if (!Array.isArray(entries)) return undefined;
    const taken: T[] = [];
    for (let at = 0; at < entries.length && taken.length < most; at++) {
      const item = read(entries[at], shift);
      if (item !== undefined) taken.push(item);
    }
    return taken;
  };
  return [parse, (items) => items.slice(0, most).map(format)];
}

function oneOf<Word>(words: readonly Word[]): Parser<Word> {
  return (value) => words.find((word) => word === value);
}

const readName = nameUpTo(MAX_ID_BYTES);
const readTime = upTo(MAX_TIMESTAMP_MS);

/** The bytes are base64 in JSON. */
function readBody(value: unknown = ''): Uint8Array | undefined {
  if (typeof value === 'string') return decodeBase64(value, MAX_REPLICA_BYTES);
  return value instanceof Uint8Array && value.byteLength <= MAX_REPLICA_BYTES ? value : undefined;
}

function rows<Row>(decode: (body: Uint8Array) => Row | undefined, encode: (rows: Row) => Uint8Array): Field<Row> {
  return required('body', (value) => decode(readBody(value) ?? invalid('body')), encode);
}

const id = required('id', readCount);
const enclave = required('enclave', (value = '') => (value === '' ? DEFAULT_ENCLAVE : readName(value)));
const purges = optional('purges', readStamp, stampRow);
const room = optional('room', readCount);
const maxTtlSeconds = optional('max_ttl', upTo(MAX_WIRE_TTL_S));
/** Ignores a weakness that a later release has added, so that default calls throw rather than promise less. */
const weakness = tolerant('weak', oneOf(WEAKNESSES));
const cluster = optional('cluster', (value) => (value === '' ? value : readName(value)));

const EXTENSION = table<FrameExtension>({
  incarnation: required('incarnation', readCount),
  instance: required('instance', nameUpTo(MAX_INSTANCE_BYTES)),
  cluster: { write: cluster.write, read: (map, shift) => cluster.read(map, shift) || undefined },
  sentMs: required('at', readTime, Math.floor),
  clockMs: optional('clock', readTime),
  isRedirected: flag('redirected'),
  majority: flag('majority'),
  cutOffMs: optional('cut_off_ms', readCount),
  isTimeBinding: flag('binding'),
  purges,
  maxTtlSeconds,
  weakness,
  protocol: required('protocol', (value = 0) => (value === 0 ? 1 : readCount(value))),
  replication: optional('replication', readCount),
  asksForTokens: optional('tokens', oneOf([true, false])),
  rebalances: flag('rebalances'),
  room,
});

/** Only repram-node writes `x`, so a malformed `x` invalidates the whole frame. */
const extension = optional('x', ...inner(EXTENSION));

/** Adds `http_origin` to the fields of a node. If it is valid, it replaces the address and the port. */
function withOrigin<T extends Route>(fields: Field<Omit<T, 'isHttps'>>): Field<T> {
  return {
    write: (node, map) => {
      fields.write(node, map);
      if (node.isHttps) map['http_origin'] = originOf(node);
    },
    read: (map, shift) => ({ ...fields.read(map, shift), ...routeTo(map['http_origin']) }) as T,
  };
}

const inbound: Field<false | undefined> = {
  write: optional('inbound', inboundOf, String).write,
  read: (map) => (inboundOf(map['inbound']) === false ? false : undefined),
};

/** Upstream nodes have been seen sending just `{"enclave":"default"}` as a candidate. */
function candidates(most: number, roomField: Field<number | undefined>): ReturnType<typeof listed<Candidate>> {
  const candidate = table<Omit<Candidate, 'isHttps'>>({
    id: required('id', readName),
    address: required(
      'address',
      (value) => (typeof value === 'string' ? normaliseHost(value) : undefined),
      hostOnTheWire,
    ),
    httpPort: required('http_port', (value) => (isPort(value) ? value : undefined)),
    enclave,
    inbound,
    room: roomField,
  });
  return listed(most, ...inner(withOrigin<Candidate>(candidate)));
}

/** A goodbye nests `room` under `x`, because upstream nodes read that frame too. */
const roomExtension = optional('x', ...inner(table<Pick<Candidate, 'room'>>({ room })));
const nestedRoom: Field<number | undefined> = {
  write: (value, map) => value !== undefined && roomExtension.write({ room: value }, map),
  read: (map, shift) => roomExtension.read(map, shift)?.room,
};

/** Control characters, bidirectional controls, line separators that JSON does not escape, and lone surrogates. */
const UNPRINTABLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\p{Cs}]/gu;

/** Truncates the text and removes characters that could control a terminal. */
function reasonOf(text: string): string {
  return text.slice(0, MAX_REASON_CHARACTERS).replace(UNPRINTABLE, '');
}

/** Upstream nodes send all capabilities as strings. */
function saysInbound(capabilities: unknown): boolean {
  return isJsonObject(capabilities) && (capabilities['inbound'] === true || capabilities['inbound'] === 'true');
}

/** Upstream parents also list nodes without a usable address. Those aren't members, so they are skipped. */
function nodeOf(entry: unknown): NodeInfo | undefined {
  const result = messageFrameOf('topology_sync', entry);
  return result.ok && result.frame.type === 'topology_sync' ? result.frame.message.nodeInfo : undefined;
}

const topology = required('topology', ...listed(MAX_WELCOME_MEMBERS, nodeOf, (info) => info));
const POSITION = table<Pick<WelcomeFrame, 'depth' | 'parentId'>>({
  depth: orElse(optional('depth', readCount), 0),
  parentId: required('parent_id', readName),
});
const position = required('your_position', ...inner(POSITION));

const welcome: Field<Omit<WelcomeFrame, 'type'>> = {
  write: (frame, map) => {
    const timestampS = Math.floor((frame.extension?.sentMs ?? 0) / 1000);
    const sync = { type: 'SYNC', from: frame.parentId, timestampS, messageId: '' } as const;
    map['topology'] = frame.topology.slice(0, MAX_SENT_MEMBERS).map((nodeInfo) => messageFields({ ...sync, nodeInfo }));
    position.write(frame, map);
    extension.write(frame.extension, map);
  },
  read: (map, shift) => {
    const x = extension.read(map, shift);
    return { ...position.read(map, shift), topology: topology.read(map, shift), ...(x && { extension: x }) };
  },
};

const VIEW = table<Pick<ViewFrame, 'replicas' | 'members'>>({
  replicas: required('basis', readCount),
  members: required('members', ...candidates(MAX_VIEW_MEMBERS, room)),
});
const VIEW_EXTENSION = table<Omit<ViewFrame, 'type' | 'replicas' | 'members'>>({
  cutOffFrom: optional('cut_off_from', ...candidates(MAX_ALTERNATIVES, room)),
  dead: optional('dead', ...candidates(MAX_VIEW_MEMBERS, room)),
  maxTtlSeconds,
  weakness,
});
const viewExtension = optional('x', ...inner(VIEW_EXTENSION));

const view: Field<Omit<ViewFrame, 'type'>> = {
  write: (frame, map) => {
    VIEW.write(frame, map);
    if ([frame.cutOffFrom, frame.dead, frame.maxTtlSeconds, frame.weakness].some(Boolean))
      viewExtension.write(frame, map);
  },
  read: (map, shift) => ({ ...VIEW.read(map, shift), ...viewExtension.read(map, shift) }),
};

const WARNING = table<LossWarning>({
  isOvertaken: boolean('overtaken'),
  clusterMs: orElse(optional('at', readTime), 0),
});
const lossWarning: Field<LossWarning | undefined> = {
  write: (value, map) => value && WARNING.write(value, map),
  read: (map, shift) => {
    const warning = WARNING.read(map, shift);
    return warning.isOvertaken || warning.clusterMs > 0 ? warning : undefined;
  },
};

type TableFrame = Exclude<Frame, { readonly message: unknown }>;

const PAYLOADS: { readonly [Each in TableFrame as Each['type']]: Field<Omit<Each, 'type'>> } = {
  hello: withOrigin(
    table({
      nodeId: required('node_id', readName),
      enclave,
      address: required('address', readChildHost, hostOnTheWire),
      httpPort: required('http_port', readChildPort),
      inbound: required('capabilities', saysInbound, (inbound) => ({ inbound: String(inbound) })),
      extension,
    }),
  ),
  welcome,
  goodbye: table({
    reason: required('reason', (value = '') => (typeof value === 'string' ? reasonOf(value) : undefined), reasonOf),
    alternatives: required('alternative_parents', ...candidates(MAX_ALTERNATIVES, nestedRoom)),
  }),
  view,
  roots: table({
    stamp: required('roots', readRootListStamp, rootListStampRow),
    line: optional('root_list', readRootListLine),
  }),
  outcome: table({
    outcome: required('outcome', oneOf(OUTCOMES)),
    messageIds: required<readonly string[]>('ids', (ids = []) =>
      Array.isArray(ids) ? ids.filter(isMessageId) : undefined,
    ),
    lossWarning,
  }),
  ask: table({ id, kind: required('kind', oneOf(ASK_KINDS)), body: required('body', readBody) }),
  answer: table({
    id,
    status: required('status', oneOf(ANSWER_STATUSES)),
    body: required('body', readBody, (body) => (body.byteLength === 0 ? undefined : body)),
  }),
  reads: table({ reads: rows(decodeReads, encodeReads) }),
  results: table({
    sentMs: required('at', readTime),
    clusterMs: required('time', readTime),
    purges,
    results: rows(decodeResults, encodeResults),
  }),
};

/** A child is never dialled, so its address may be invalid. An invalid host reads as empty. */
function readChildHost(value: unknown = ''): string | undefined {
  if (typeof value !== 'string') return undefined;
  return normaliseHost(value) ?? '';
}

/** A port that is out of range reads as 0. */
function readChildPort(value: unknown = 0): number | undefined {
  if (isPort(value)) return value;
  return Number.isInteger(value) ? 0 : undefined;
}
