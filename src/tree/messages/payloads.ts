import {
  MAX_INSTANCE_BYTES,
  MAX_MESSAGE_VALUES,
  MAX_REPLICA_BYTES,
  MAX_TIMESTAMP_MS,
  MAX_WIRE_TTL_S,
} from '../../basics/limits.js';
import { WEAKNESSES } from '../../ports/uplink.js';
import { FieldReader, isJsonObject, isMessageId, type JsonObject } from '../../wire/fields.js';
import type { DecodedMessage, Message, NodeInfo } from '../../wire/message.js';
import { messageFields, messageOf } from '../../wire/message-codec.js';
import { hostOnTheWire, isDialable, readCluster } from '../../wire/node-info.js';
import { readStamp, stampRow } from '../../wire/purge-fields.js';
import {
  ANSWER_STATUSES,
  type AnswerFrame,
  ASK_KINDS,
  type AskFrame,
  type Candidate,
  type DecodedFrame,
  type Frame,
  type FrameExtension,
  type FrameType,
  type GoodbyeFrame,
  type HelloFrame,
  MAX_ALTERNATIVES,
  MAX_REASON_CHARACTERS,
  MAX_VIEW_MEMBERS,
  MAX_WELCOME_MEMBERS,
  OUTCOMES,
  type OutcomeFrame,
  type ParentTerms,
  type PutsFrame,
  type ReadsFrame,
  type ResultsFrame,
  type UnknownFrame,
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
/** A member's `briefInfo` takes up to 39 of those values. */
const MAX_SENT_MEMBERS: number = MAX_WELCOME_VALUES / 40;

const UNKNOWN: UnknownFrame = { type: 'unknown' };

/** Returns the maximum number of values in the payload of a frame of this type. */
export function maxValuesOf(type: unknown): number {
  return type === 'welcome' ? MAX_WELCOME_VALUES : MAX_MESSAGE_VALUES;
}

/** The frames whose payload is a map of fields. */
type MapFrame = Exclude<Frame, PutsFrame>;

/** Returns the payload of a frame, independent of the codec. */
export function payloadFields(frame: MapFrame): PayloadFields {
  switch (frame.type) {
    case 'hello':
      return helloFields(frame);
    case 'welcome':
      return welcomeFields(frame);
    case 'goodbye':
      return goodbyeFields(frame);
    case 'view':
      return viewFields(frame);
    case 'outcome':
      return outcomeFields(frame);
    case 'ask':
      return askFields(frame);
    case 'answer':
      return answerFields(frame);
    case 'reads':
      return { body: encodeReads(frame.reads) };
    case 'results':
      return resultsFields(frame);
    default:
      return messageFields(frame.message);
  }
}

/**
 * Reads a frame whose signature has been verified. Payloads of unknown types aren't validated, because a later release
 * may define them.
 */
export function frameOf(type: unknown, payload: unknown): FrameResult {
  if (typeof type !== 'string') return faultOf('malformed');
  if (!isKnown(type)) return { ok: true, frame: UNKNOWN };
  const frame = isJsonObject(payload) ? READERS[type](payload) : undefined;
  return frame === undefined ? faultOf('malformed') : { ok: true, frame };
}

export function faultOf(fault: FrameFault): FrameResult {
  return { ok: false, fault };
}

const READERS: { readonly [Type in MapFrame['type']]: (payload: JsonObject) => DecodedFrame | undefined } = {
  hello: readHello,
  welcome: readWelcome,
  goodbye: readGoodbye,
  put: (payload) => withMessage('put', readMessage(payload, 'PUT')),
  ack: (payload) => withMessage('ack', readMessage(payload, 'ACK')),
  ping: (payload) => withMessage('ping', readMessage(payload, 'PING')),
  pong: (payload) => withMessage('pong', readMessage(payload, 'PONG')),
  topology_sync: (payload) => {
    const message = readMessage(payload, 'SYNC');
    // An older parent also announces the transients attached to it.
    return message && !isDialable(message.nodeInfo) ? UNKNOWN : withMessage('topology_sync', message);
  },
  view: readView,
  outcome: readOutcome,
  ask: readAsk,
  answer: readAnswer,
  reads: readReads,
  results: readResults,
};

function isKnown(type: string): type is MapFrame['type'] {
  return Object.hasOwn(READERS, type);
}

function withMessage<Type extends FrameType, Message>(
  type: Type,
  message: Message | undefined,
): { readonly type: Type; readonly message: Message } | undefined {
  return message && { type, message };
}

/**
 * The fields of an object by wire name, which is the same in every encoding. Fields that are `undefined` are omitted.
 */
export type PayloadFields = Readonly<Record<string, unknown>>;

/** Returns `undefined` if the value is not an object or has an invalid field. */
function readFields<T>(object: unknown, read: (fields: FieldReader) => T | undefined): T | undefined {
  if (!isJsonObject(object)) return undefined;
  const fields = new FieldReader(object);
  const result = read(fields);
  return fields.wrongField === undefined ? result : undefined;
}

/** Returns the first `max` valid entries, skipping malformed ones. */
function readEntries<T>(
  entries: readonly unknown[],
  max: number,
  read: (entry: unknown) => T | undefined,
): readonly T[] {
  const taken: T[] = [];
  for (const entry of entries) {
    if (taken.length === max) break;
    const item = read(entry);
    if (item !== undefined) taken.push(item);
  }
  return taken;
}

function helloFields(hello: HelloFrame): PayloadFields {
  return {
    node_id: hello.nodeId,
    enclave: hello.enclave,
    address: hostOnTheWire(hello.address),
    http_port: hello.httpPort,
    capabilities: { inbound: String(hello.inbound) },
    x: extensionFields(hello.extension),
  };
}

function readHello(payload: JsonObject): HelloFrame | undefined {
  return readFields(payload, (fields) => ({
    type: 'hello',
    nodeId: fields.id('node_id'),
    enclave: fields.enclave('enclave'),
    // A child is never dialled, so its address may be invalid.
    address: fields.anyHost('address'),
    httpPort: fields.anyPort('http_port'),
    inbound: readInbound(fields),
    ...readExtension(fields),
  }));
}

/** Older nodes send all capabilities as strings. */
function readInbound(fields: FieldReader): boolean {
  return fields.parsed('capabilities', saysInbound) ?? false;
}

function saysInbound(capabilities: unknown): boolean {
  if (!isJsonObject(capabilities)) return false;
  const { inbound } = capabilities;
  return inbound === true || inbound === 'true';
}

function welcomeFields(welcome: WelcomeFrame): PayloadFields {
  const timestampS = Math.floor((welcome.extension?.sentMs ?? 0) / 1000);
  const sync = { type: 'SYNC', from: welcome.parentId, timestampS, messageId: '' } as const;
  return {
    topology: welcome.topology.slice(0, MAX_SENT_MEMBERS).map((nodeInfo) => messageFields({ ...sync, nodeInfo })),
    your_position: { depth: welcome.depth, parent_id: welcome.parentId },
    x: extensionFields(welcome.extension),
  };
}

function readWelcome(payload: JsonObject): WelcomeFrame | undefined {
  return readFields(payload, (fields) => {
    const topology = readEntries(fields.list('topology'), MAX_WELCOME_MEMBERS, nodeOf);
    const position = fields.required('your_position', (place) => ({
      parentId: place.id('parent_id'),
      depth: place.optionalCount('depth', Number.MAX_SAFE_INTEGER),
    }));
    return position && { type: 'welcome', ...position, topology, ...readExtension(fields) };
  });
}

/** Older parents also list nodes without a usable address. Those aren't members, so they are skipped. */
function nodeOf(entry: unknown): NodeInfo | undefined {
  const result = isJsonObject(entry) ? messageOf(entry) : undefined;
  const info = result?.ok && result.message.type === 'SYNC' ? result.message.nodeInfo : undefined;
  return info && isDialable(info) ? info : undefined;
}

/** Builds the `x` field of a hello or welcome. */
function extensionFields(extension: FrameExtension | undefined): PayloadFields | undefined {
  return (
    extension && {
      incarnation: extension.incarnation,
      instance: extension.instance,
      cluster: extension.cluster,
      at: Math.floor(extension.sentMs),
      clock: extension.clockMs,
      redirected: extension.isRedirected,
      majority: extension.majority,
      cut_off_ms: extension.cutOffMs,
      binding: extension.isTimeBinding,
      purges: extension.purges && stampRow(extension.purges),
      max_ttl: extension.maxTtlSeconds,
      weak: extension.weakness,
      protocol: extension.protocol,
      replication: extension.replication,
      tokens: extension.asksForTokens,
      rebalances: extension.rebalances,
      room: extension.room,
    }
  );
}

/** Only repram-node writes `x`, so a malformed `x` invalidates the whole frame. */
function readExtension(fields: FieldReader): { readonly extension?: FrameExtension } {
  const extension = fields.optional('x', (x) => ({
    incarnation: x.count('incarnation', Number.MAX_SAFE_INTEGER),
    instance: x.id('instance', MAX_INSTANCE_BYTES),
    ...readCluster(x),
    sentMs: x.count('at', MAX_TIMESTAMP_MS),
    ...(x.has('clock') && { clockMs: x.count('clock', MAX_TIMESTAMP_MS) }),
    ...(x.flag('redirected') && { isRedirected: true as const }),
    ...(x.flag('majority') && { majority: true as const }),
    ...(x.has('cut_off_ms') && { cutOffMs: x.count('cut_off_ms', Number.MAX_SAFE_INTEGER) }),
    ...(x.flag('binding') && { isTimeBinding: true as const }),
    ...(x.has('purges') && { purges: x.certain('purges', readStamp) }),
    protocol: x.optionalCount('protocol', Number.MAX_SAFE_INTEGER) || 1,
    ...(x.has('replication') && { replication: x.count('replication', Number.MAX_SAFE_INTEGER) }),
    ...(x.flag('rebalances') && { rebalances: true as const }),
    ...readRoom(x),
    ...(x.has('tokens') && { asksForTokens: x.flag('tokens') }),
    ...readTerms(x),
  }));
  return extension === undefined ? {} : { extension };
}

/** Ignores a weakness that a later release has added, so that default calls throw rather than promise less. */
function readTerms(x: FieldReader): ParentTerms {
  const weakness = x.parsed('weak', (value) => WEAKNESSES.find((known) => known === value) ?? false);
  return {
    ...(x.has('max_ttl') && { maxTtlSeconds: x.count('max_ttl', MAX_WIRE_TTL_S) }),
    ...(weakness && { weakness }),
  };
}

/** Control characters, bidirectional controls, line separators that JSON does not escape, and lone surrogates. */
const UNPRINTABLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\p{Cs}]/gu;

function goodbyeFields(goodbye: GoodbyeFrame): PayloadFields {
  return {
    reason: reasonOf(goodbye.reason),
    alternative_parents: goodbye.alternatives
      .slice(0, MAX_ALTERNATIVES)
      .map((candidate) => candidateFields(candidate, 'extension')),
  };
}

/**
 * Requires `reason` or `alternative_parents`. The signature doesn't cover the frame type, so without this check any
 * signed payload could be replayed as a goodbye.
 */
function readGoodbye(payload: JsonObject): GoodbyeFrame | undefined {
  if ((payload['reason'] ?? payload['alternative_parents'] ?? undefined) === undefined) return undefined;
  return readFields(payload, (fields) => ({
    type: 'goodbye',
    reason: fields.parsed('reason', (value) => (typeof value === 'string' ? reasonOf(value) : undefined)) ?? '',
    alternatives: readEntries(fields.list('alternative_parents'), MAX_ALTERNATIVES, (entry) =>
      readCandidate(entry, 'extension'),
    ),
  }));
}

/** Truncates the text and removes characters that could control a terminal. */
function reasonOf(text: string): string {
  return text.slice(0, MAX_REASON_CHARACTERS).replace(UNPRINTABLE, '');
}

function viewFields(view: ViewFrame): PayloadFields {
  const listed = (members: readonly Candidate[] | undefined, most: number) =>
    members?.slice(0, most).map((member) => candidateFields(member, 'plain'));
  const x = {
    cut_off_from: listed(view.cutOffFrom, MAX_ALTERNATIVES),
    dead: listed(view.dead, MAX_VIEW_MEMBERS),
    max_ttl: view.maxTtlSeconds,
    weak: view.weakness,
  };
  const members = listed(view.members, MAX_VIEW_MEMBERS);
  return { basis: view.replicas, members, x: Object.values(x).some(Boolean) ? x : undefined };
}

function readView(payload: JsonObject): ViewFrame | undefined {
  const listed = (fields: FieldReader, name: string, most: number) =>
    readEntries(fields.list(name), most, (entry) => readCandidate(entry, 'plain'));
  return readFields(payload, (fields) => ({
    type: 'view',
    replicas: fields.count('basis', Number.MAX_SAFE_INTEGER),
    members: listed(fields, 'members', MAX_VIEW_MEMBERS),
    ...fields.optional('x', (x) => ({
      ...(x.has('cut_off_from') && { cutOffFrom: listed(x, 'cut_off_from', MAX_ALTERNATIVES) }),
      ...(x.has('dead') && { dead: listed(x, 'dead', MAX_VIEW_MEMBERS) }),
      ...readTerms(x),
    })),
  }));
}

/**
 * Selects the wire position of a candidate's `room`. A `goodbye` frame nests it under `x`, because older
 * nodes read that frame too. A `view` frame has it as a plain field.
 */
type RoomPlace = 'extension' | 'plain';

function candidateFields(candidate: Candidate, place: RoomPlace): PayloadFields {
  const { room } = candidate;
  return {
    id: candidate.id,
    address: hostOnTheWire(candidate.address),
    http_port: candidate.httpPort,
    enclave: candidate.enclave,
    ...(room !== undefined && (place === 'plain' ? { room } : { x: { room } })),
  };
}

/** Returns `undefined` if the entry is malformed. Older nodes have been seen sending just `{"enclave":"default"}`. */
function readCandidate(entry: unknown, place: RoomPlace): Candidate | undefined {
  return readFields(entry, (fields) => ({
    id: fields.id('id'),
    address: fields.host('address'),
    httpPort: fields.port('http_port'),
    enclave: fields.enclave('enclave'),
    ...(place === 'plain' ? readRoom(fields) : fields.optional('x', readRoom)),
  }));
}

function readRoom(fields: FieldReader): { readonly room?: number } {
  const room = fields.parsed('room', () => fields.count('room', Number.MAX_SAFE_INTEGER));
  return room === undefined ? {} : { room };
}

function outcomeFields({ outcome, messageIds, lossWarning }: OutcomeFrame): PayloadFields {
  return { outcome, ids: messageIds, overtaken: lossWarning?.isOvertaken, at: lossWarning?.clusterMs };
}

function readOutcome(payload: JsonObject): OutcomeFrame | undefined {
  return readFields(payload, (fields) => {
    const outcome = readWord(fields, 'outcome', OUTCOMES);
    const messageIds = fields.list('ids').filter(isMessageId);
    const [isOvertaken, clusterMs] = [fields.flag('overtaken'), fields.optionalCount('at', MAX_TIMESTAMP_MS)];
    const lossWarning = isOvertaken || clusterMs > 0 ? { isOvertaken, clusterMs } : undefined;
    return outcome && { type: 'outcome', outcome, messageIds, lossWarning };
  });
}

function askFields({ id, kind, body }: AskFrame): PayloadFields {
  return { id, kind, body };
}

function answerFields({ id, status, body }: AnswerFrame): PayloadFields {
  return { id, status, body: body.byteLength === 0 ? undefined : body };
}

function readAsk(payload: JsonObject): AskFrame | undefined {
  return readFields(payload, (fields) => {
    const kind = readWord(fields, 'kind', ASK_KINDS);
    return kind && { type: 'ask', id: readId(fields), kind, body: readBody(fields) };
  });
}

function readAnswer(payload: JsonObject): AnswerFrame | undefined {
  return readFields(payload, (fields) => {
    const status = readWord(fields, 'status', ANSWER_STATUSES);
    return status && { type: 'answer', id: readId(fields), status, body: readBody(fields) };
  });
}

function readReads(payload: JsonObject): ReadsFrame | undefined {
  const reads = readFields(payload, (fields) => decodeReads(readBody(fields)));
  return reads && { type: 'reads', reads };
}

function resultsFields({ sentMs, clusterMs, purges, results }: ResultsFrame): PayloadFields {
  return { at: sentMs, time: clusterMs, purges: purges && stampRow(purges), body: encodeResults(results) };
}

function readResults(payload: JsonObject): ResultsFrame | undefined {
  return readFields(payload, (fields) => {
    const [sentMs, clusterMs] = [fields.count('at', MAX_TIMESTAMP_MS), fields.count('time', MAX_TIMESTAMP_MS)];
    const results = decodeResults(readBody(fields));
    return results && { type: 'results', sentMs, clusterMs, purges: fields.parsed('purges', readStamp), results };
  });
}

function readId(fields: FieldReader): number {
  return fields.count('id', Number.MAX_SAFE_INTEGER);
}

function readBody(fields: FieldReader): Uint8Array {
  return fields.value('body', MAX_REPLICA_BYTES);
}

/** Returns `undefined` if the field is absent or not one of `words`. */
function readWord<Word extends string>(fields: FieldReader, field: string, words: readonly Word[]): Word | undefined {
  return fields.parsed(field, (value) => words.find((word) => word === value));
}

type MessageType = Message['type'];
type MessageOf<Type extends MessageType> = Extract<Message, { type: Type }>;

/** Reads a gossip message. Returns `undefined` if it is malformed or has a different type. */
export function readMessage<Type extends MessageType>(payload: JsonObject, type: Type): MessageOf<Type> | undefined {
  const result = messageOf(payload);
  return result.ok && isOfType(result.message, type) ? result.message : undefined;
}

function isOfType<Type extends MessageType>(message: DecodedMessage, type: Type): message is MessageOf<Type> {
  return message.type === type;
}
