import { formatHostPort } from '../basics/address.js';
import {
  MAX_GROUP_BYTES,
  MAX_GROUP_SIZE,
  MAX_HASH,
  MAX_INSTANCE_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGE_VALUES,
  MAX_PROBE_TIMEOUT_MS,
  MAX_PUTS_VALUES,
  MAX_ROOM,
  MAX_TIMESTAMP_MS,
  MAX_TIMESTAMP_S,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { encodeBase64, FieldReader, isCount, isJsonObject, type JsonObject, parseJsonObject } from './fields.js';
import {
  type AckMessage,
  type AckNotes,
  type ConsentMessage,
  type DecodedMessage,
  type LeaveMessage,
  type MembershipUpdate,
  type Message,
  MIGRATION_ASKS,
  type MigrationMessage,
  type NewsMessage,
  type NodeInfo,
  type Part,
  type PingMessage,
  type PingReqMessage,
  type PongMessage,
  type PutMessage,
  type PutsMessage,
  type ReplyMessage,
  type SyncMessage,
  type UnknownMessage,
} from './message.js';
import {
  decodeViewDigest,
  encodeViewDigest,
  NODE_LIST_BOUNDS,
  type NodeList,
  nodeExtensionJson,
  nodeInfoJson,
  nodeListText,
  readCluster,
  readDialed,
  readNodeExtension,
  readNodeInfo,
  readNodeList,
} from './node-info.js';
import { type RootListStamp, readRootListLine, readRootListStamp, rootListStampRow } from './root-list-stamp.js';
import { readHops, readInReplyTo } from './sopholeth.js';
import { readUpdates, updateJson } from './update-codec.js';
import { readWitness, witnessRow } from './voter-list-codec.js';

/**
 * Encodes a gossip message in wire v1. The output matches the upstream TypeScript nodes byte for byte: fields are in
 * the same order, and empty fields are omitted.
 */
export function encodeMessage(message: Message): Uint8Array {
  if (message.type === 'PUT') return Buffer.from(JSON.stringify(putJson(message)));
  return Buffer.from(JSON.stringify(message.type === 'PUTS' ? putsJson(message) : messageFields(message)));
}

/**
 * Returns the fields of a message with their wire names, in wire order. Fields to omit are `undefined`. The value of a
 * write is left as raw bytes for the caller to encode.
 */
export function messageFields(message: Exclude<Message, PutsMessage>): JsonObject {
  if (message.type === 'PUT') return putFields(message);
  return message.type === 'ACK' ? ackFields(message) : otherFields(message);
}

function otherFields(message: Exclude<Message, PutMessage | PutsMessage | AckMessage>): JsonObject {
  const base = baseFields(message);
  switch (message.type) {
    case 'PING':
      return { ...base, ...probeFields(message), x: extensionJson(pingJson(message), message) };
    case 'PONG':
      return {
        ...base,
        ...probeFields(message),
        in_reply_to: message.inReplyTo || undefined,
        x: extensionJson(pongJson(message), message),
      };
    case 'SYNC':
      return {
        ...base,
        ...(message.isRequest && { type: 'SYNC_REQUEST' }),
        node_info: nodeInfoJson(message.nodeInfo),
        x: extensionJson(syncJson(message), message),
      };
    case 'LEAVE':
      return { ...base, x: extensionJson({ incarnation: message.incarnation }, message) };
    case 'NEWS':
      return { ...base, x: { news: message.updates.map(updateJson), root_list: message.signedRootList } };
    case 'PINGREQ':
      return { ...base, to: message.to, x: extensionJson({ timeout_ms: message.timeoutMs }, message) };
    case 'PINGACK':
      return { ...base, to: message.to || undefined, x: { acked: message.acked } };
    case 'CONSENT':
      return { ...base, x: { group: message.group, place: message.slot } };
    case 'MOVE':
      return { ...base, x: { ask: message.ask, move: message.move, source: message.source } };
  }
}

function baseFields({ type, from, timestampS, messageId }: Message): JsonObject {
  return { type, from, timestamp: timestampS, message_id: messageId };
}

function probeFields(message: PingMessage | PongMessage): JsonObject {
  return { to: message.to || undefined, node_info: message.nodeInfo && nodeInfoJson(message.nodeInfo) };
}

function pingJson({ wantsReply, accused, room, dialed, rootList }: PingMessage): JsonObject {
  const roots = rootList && rootListStampRow(rootList);
  return { reply: wantsReply, accused, room, dialed: dialed && formatHostPort(dialed), roots };
}

function pongJson({ known, knownIsGone, room, rootList }: PongMessage): JsonObject {
  return { known: nodeExtensionJson(known), gone: knownIsGone, room, roots: rootList && rootListStampRow(rootList) };
}

function syncJson({ wantsReply, digest, tasks }: SyncMessage): JsonObject {
  return { reply: wantsReply, digest: digest && encodeViewDigest(digest), tasks };
}

/** Builds `x` from the given fields and the membership updates. Returns `undefined` if it would be empty. */
function extensionJson(
  fields: JsonObject,
  { updates = [] }: { readonly updates?: readonly MembershipUpdate[] },
): JsonObject | undefined {
  const all = { ...fields, ...(updates.length > 0 && { news: updates.map(updateJson) }) };
  return Object.values(all).some((value) => value !== undefined) ? all : undefined;
}

/** Why a message was rejected. Names the invalid field but never includes its content. */
export type MessageError = 'Invalid JSON' | `Invalid message: ${string}`;

export type MessageResult =
  | { readonly ok: true; readonly message: DecodedMessage }
  | { readonly ok: false; readonly error: MessageError };

const BOUNDS = { maxBytes: MAX_MESSAGE_BYTES, maxValues: MAX_MESSAGE_VALUES };
const PUTS_BOUNDS = { maxBytes: MAX_MESSAGE_BYTES, maxValues: MAX_PUTS_VALUES };
const PUTS_OPENING: Uint8Array = Buffer.from('{"type":"PUTS"');
const UNKNOWN: UnknownMessage = { type: 'UNKNOWN' };

/** Decodes and validates a wire v1 gossip message. Never throws. */
export function decodeMessage(bytes: Uint8Array): MessageResult {
  const isPuts = PUTS_OPENING.every((byte, at) => bytes[at] === byte);
  const object = parseJsonObject(bytes, isPuts ? PUTS_BOUNDS : BOUNDS);
  return object === undefined ? { ok: false, error: 'Invalid JSON' } : messageOf(object);
}

/**
 * A message of an unknown type decodes as UNKNOWN without further validation, because a newer node may use different
 * field formats.
 */
export function messageOf(object: JsonObject): MessageResult {
  const type = object['type'];
  if (typeof type !== 'string') return { ok: false, error: 'Invalid message: type' };
  if (!isKnown(type)) return { ok: true, message: UNKNOWN };
  const fields = new FieldReader(object);
  const message = READERS[type](fields);
  if (fields.wrongField !== undefined || message === undefined) {
    return { ok: false, error: `Invalid message: ${fields.wrongField}` };
  }
  return { ok: true, message };
}

type ProbeFields = Omit<PongMessage, 'type' | 'inReplyTo' | 'known' | 'knownIsGone' | 'room' | 'rootList' | 'updates'>;

/** Returns `undefined` only if a field is invalid. */
type MessageDecoder = (fields: FieldReader) => Message | undefined;

const READERS = {
  PUT: readPut,
  PUTS: (fields) => extended({ type: 'PUTS', ...readBase(fields), wantsReply: true }, fields, readPutsExtension),
  ACK: (fields) => ({
    type: 'ACK',
    from: fields.id('from'),
    timestampS: timestamp(fields),
    messageId: fields.messageId('message_id'),
    to: fields.optionalId('to'),
    key: fields.optionalKey('key'),
    ...fields.optional('x', readAckExtension),
  }),
  PING: (fields) => ({ ...readProbe('PING', fields), ...fields.optional('x', readPingExtension) }),
  PONG: (fields) => ({
    ...readProbe('PONG', fields),
    ...readInReplyTo(fields),
    ...fields.optional('x', readPongExtension),
  }),
  SYNC: readSync,
  SYNC_REQUEST: (fields) => {
    const sync = readSync(fields);
    return sync && { ...sync, isRequest: true };
  },
  LEAVE: (fields) => extended({ type: 'LEAVE', ...readBase(fields) }, fields, readLeaveExtension),
  NEWS: (fields) => extended({ type: 'NEWS', ...readBase(fields) }, fields, readNewsExtension),
  PINGREQ: (fields) =>
    extended({ type: 'PINGREQ', ...readBase(fields), to: fields.id('to') }, fields, readPingReqExtension),
  PINGACK: (fields) =>
    extended({ type: 'PINGACK', ...readBase(fields), to: fields.optionalId('to') }, fields, (x) => ({
      acked: x.flag('acked'),
    })),
  CONSENT: (fields) => extended({ type: 'CONSENT', ...readBase(fields) }, fields, readConsent),
  MOVE: (fields) => extended({ type: 'MOVE', ...readBase(fields) }, fields, readMigration),
} as const satisfies Record<Message['type'] | 'SYNC_REQUEST', MessageDecoder>;

function isKnown(type: string): type is keyof typeof READERS {
  return Object.hasOwn(READERS, type);
}

/** Completes a message that must have an extension. */
function extended<const Head, Extension>(head: Head, fields: FieldReader, read: (x: FieldReader) => Extension) {
  const extension = fields.required('x', read);
  return extension && { ...head, ...extension };
}

function readLeaveExtension(x: FieldReader): Pick<LeaveMessage, 'incarnation' | 'updates'> {
  return { incarnation: x.count('incarnation', Number.MAX_SAFE_INTEGER), ...readUpdatesOf(x) };
}

function readConsent(x: FieldReader): Pick<ConsentMessage, 'group' | 'slot'> {
  return { group: x.id('group', MAX_GROUP_BYTES), slot: x.count('place', MAX_GROUP_SIZE) };
}

function readMigration(x: FieldReader): Pick<MigrationMessage, 'ask' | 'move' | 'source'> {
  const ask = x.certain('ask', (value) => MIGRATION_ASKS.find((known) => known === value)) ?? 'cancel';
  return { ask, move: x.id('move', MAX_INSTANCE_BYTES), source: x.id('source') };
}

function readPingExtension(
  x: FieldReader,
): WishAndUpdates & Pick<PingMessage, 'accused' | 'room' | 'dialed' | 'rootList'> {
  const accused = x.optionalCount('accused', Number.MAX_SAFE_INTEGER);
  const dialed = readDialed(x);
  return {
    ...readWishAndUpdates(x),
    ...(accused !== 0 && { accused }),
    ...readRoom(x),
    ...readRootList(x),
    ...(dialed && { dialed }),
  };
}

function readPongExtension(x: FieldReader): Omit<PongMessage, keyof ProbeFields | 'type'> {
  const known = x.optional('known', readNodeExtension);
  const knownIsGone = x.flag('gone');
  return {
    ...(known && { known }),
    ...(knownIsGone && { knownIsGone }),
    ...readRoom(x),
    ...readRootList(x),
    ...readUpdatesOf(x),
  };
}

function readRoom(x: FieldReader): { readonly room?: number } {
  return x.has('room') ? { room: x.count('room', MAX_ROOM) } : {};
}

function readRootList(x: FieldReader): { readonly rootList?: RootListStamp } {
  const rootList = x.parsed('roots', readRootListStamp);
  return rootList === undefined ? {} : { rootList };
}

function readNewsExtension(x: FieldReader): Pick<NewsMessage, 'updates' | 'signedRootList'> {
  const signedRootList = x.parsed('root_list', readRootListLine);
  return { updates: [], ...readUpdatesOf(x), ...(signedRootList !== undefined && { signedRootList }) };
}

function readSync(fields: FieldReader): SyncMessage | undefined {
  const base = readBase(fields);
  const nodeInfo = fields.required('node_info', readNodeInfo);
  const extension = fields.optional('x', readSyncExtension);
  return nodeInfo && { type: 'SYNC', ...base, nodeInfo, ...extension };
}

function readSyncExtension(x: FieldReader): Pick<SyncMessage, 'wantsReply' | 'digest' | 'tasks' | 'updates'> {
  const digest = x.parsed('digest', decodeViewDigest);
  return {
    ...readWishAndUpdates(x),
    ...(digest && { digest }),
    ...(x.has('tasks') && { tasks: x.count('tasks', MAX_HASH) }),
  };
}

function readPingReqExtension(x: FieldReader): Pick<PingReqMessage, 'timeoutMs' | 'updates'> {
  return { timeoutMs: x.count('timeout_ms', MAX_PROBE_TIMEOUT_MS), ...readUpdatesOf(x) };
}

interface WishAndUpdates {
  readonly wantsReply?: true;
  readonly updates?: readonly MembershipUpdate[];
}

/** Reads the piggybacked updates, and whether the sender expects the reply in the HTTP response. */
function readWishAndUpdates(x: FieldReader): WishAndUpdates {
  return { ...(x.flag('reply') && { wantsReply: true }), ...readUpdatesOf(x) };
}

/** Omits `updates` if the message has no valid update. */
function readUpdatesOf(x: FieldReader): { readonly updates?: readonly MembershipUpdate[] } {
  const updates = readUpdates(x.list('news'));
  return updates.length === 0 ? {} : { updates };
}

function readProbe<Type extends 'PING' | 'PONG'>(
  type: Type,
  fields: FieldReader,
): ProbeFields & { readonly type: Type } {
  const base = readBase(fields);
  const to = fields.optionalId('to');
  const nodeInfo = fields.optional('node_info', readNodeInfo);
  return nodeInfo === undefined ? { type, ...base, to } : { type, ...base, to, nodeInfo };
}

/** Maximum size of the response to a write, a probe or membership updates, in bytes. */
export const MAX_ANSWER_BYTES: number = 32 * 1024;

const ANSWER_BOUNDS = { maxBytes: MAX_ANSWER_BYTES, maxValues: MAX_MESSAGE_VALUES };

/**
 * Encodes the response to an accepted message: the standard success body, plus the reply if the sender requested one.
 */
export function encodeAnswer(reply?: ReplyMessage): Uint8Array {
  if (reply === undefined) return TAKEN;
  return Buffer.concat([HEAD, encodeMessage(reply), TAIL]);
}

const TAKEN: Uint8Array = Buffer.from('{"success":true}');
const HEAD: Uint8Array = Buffer.from('{"success":true,"x":{"reply":');
const NODES_HEAD = '{"success":true,"x":{"nodes":';
const TAIL: Uint8Array = Buffer.from('}}');

/**
 * Encodes the response to a SYNC that requested a reply. It lists the known nodes, starting with this one, and the
 * removed nodes. The node list is truncated to fit `MAX_BOOTSTRAP_ANSWER_BYTES`.
 *
 * @param sentMs the cluster time, if the response is signed. It limits how long the response is valid.
 */
export function encodeNodesAnswer(
  nodes: readonly NodeInfo[],
  updates: readonly MembershipUpdate[] = [],
  sentMs?: number,
): Uint8Array {
  const updatesText = updates.length === 0 ? '' : `,"news":${JSON.stringify(updates.map(updateJson))}`;
  const rest = sentMs === undefined ? updatesText : `${updatesText},"at":${sentMs}`;
  const frameBytes = NODES_HEAD.length + Buffer.byteLength(rest) + TAIL.byteLength;
  return Buffer.from(`${NODES_HEAD}${nodeListText(nodes, frameBytes)}${rest}}}`);
}

/** Extracts the reply from a response. Returns `undefined` if it is missing or malformed. Never throws. */
export function decodeAnswer(bytes: Uint8Array): Message | undefined {
  if (bytes.byteLength <= HEAD.byteLength) return undefined;
  const extension = parseJsonObject(bytes, ANSWER_BOUNDS)?.['x'];
  const reply = isJsonObject(extension) ? extension['reply'] : undefined;
  if (!isJsonObject(reply)) return undefined;
  const result = messageOf(reply);
  return result.ok && result.message.type !== 'UNKNOWN' ? result.message : undefined;
}

/**
 * Extracts the node list from a response. Returns `undefined` if there is none, as with upstream nodes. Never throws.
 */
export function decodeNodesAnswer(bytes: Uint8Array): NodeList | undefined {
  if (bytes.byteLength <= NODES_HEAD.length) return undefined;
  const extension = parseJsonObject(bytes, NODE_LIST_BOUNDS)?.['x'];
  if (!isJsonObject(extension)) return undefined;
  const { nodes: entries, news: items, at: sentMs } = extension;
  if (!Array.isArray(entries)) return undefined;
  const updates = Array.isArray(items) ? readUpdates(items) : [];
  return {
    ...readNodeList(entries),
    ...(updates.length > 0 && { updates }),
    ...(isCount(sentMs, MAX_TIMESTAMP_MS) && { sentMs }),
  };
}

function putFields(message: PutMessage): JsonObject {
  const { wantsReply: reply, enclave, cluster, sentMs: at, ageMs: age } = message;
  const isPlain = (reply ?? enclave ?? cluster ?? at) === undefined;
  return {
    type: message.type,
    from: message.from,
    timestamp: message.timestampS,
    message_id: message.messageId,
    key: message.key,
    data: message.data,
    ttl: message.ttlSeconds,
    hops: message.hops,
    x: isPlain ? undefined : { reply, enclave, cluster, at, age, new: message.isNew, force: message.isForced },
  };
}

function ackFields(message: AckMessage): JsonObject {
  const { lacking, overtaken, clusterMs: at } = message;
  const witness = message.witness && witnessRow(message.witness);
  return {
    type: message.type,
    from: message.from,
    timestamp: message.timestampS,
    message_id: message.messageId,
    to: message.to || undefined,
    key: message.key || undefined,
    x: (lacking ?? overtaken ?? at ?? witness) === undefined ? undefined : { lacking, overtaken, at, witness },
  };
}

/** Returns the JSON form of a write. The value is base64, and empty fields are omitted. */
function putJson(message: PutMessage): JsonObject {
  const { data, ttlSeconds } = message;
  return { ...putFields(message), data: encodeBase64(data) || undefined, ttl: ttlSeconds || undefined };
}

function putsJson(message: PutsMessage): JsonObject {
  const { part, sentMs } = message;
  const x = { reply: true, at: sentMs, part: part && [part.from, part.until], puts: message.puts.map(putJson) };
  return { ...baseFields(message), x };
}

function readPut(fields: FieldReader): PutMessage {
  return {
    type: 'PUT',
    from: fields.id('from'),
    timestampS: timestamp(fields),
    messageId: fields.messageId('message_id'),
    key: fields.key('key'),
    data: fields.value('data'),
    ttlSeconds: fields.optionalCount('ttl', MAX_WIRE_TTL_S),
    ...readHops(fields),
    ...fields.optional('x', readPutExtension),
  };
}

function readPutsExtension(x: FieldReader): Pick<PutsMessage, 'puts' | 'sentMs' | 'part'> {
  const part = x.parsed('part', readPart);
  return {
    puts: x.certain('puts', readPuts) ?? [],
    sentMs: x.count('at', MAX_TIMESTAMP_MS),
    ...(part && { part }),
  };
}

/** Returns `undefined` if any of the writes is malformed. */
function readPuts(entries: unknown): readonly PutMessage[] | undefined {
  if (!Array.isArray(entries)) return undefined;
  const puts: PutMessage[] = [];
  for (const entry of entries) {
    if (!isJsonObject(entry)) return undefined;
    const fields = new FieldReader(entry);
    puts.push(readPut(fields));
    if (fields.wrongField !== undefined) return undefined;
  }
  return puts;
}

function readPart(ids: unknown): Part | undefined {
  const [from, until] = Array.isArray(ids) ? (ids as readonly unknown[]) : [];
  return isName(from) && isName(until) ? { from, until } : undefined;
}

function readAckExtension(x: FieldReader): AckNotes {
  const lacking = x.parsed('lacking', readPositions);
  const overtaken = x.parsed('overtaken', readPositions);
  const witness = x.parsed('witness', readWitness);
  return {
    ...(witness && { witness }),
    ...(lacking && { lacking }),
    ...(overtaken && { overtaken }),
    ...(x.has('at') && { clusterMs: x.count('at', MAX_TIMESTAMP_MS) }),
  };
}

function readPositions(positions: unknown): readonly number[] | undefined {
  return Array.isArray(positions) && positions.every((at) => isCount(at, MAX_PUTS_VALUES)) ? positions : undefined;
}

function readPutExtension(
  x: FieldReader,
): Pick<PutMessage, 'wantsReply' | 'enclave' | 'cluster' | 'sentMs' | 'ageMs' | 'isNew' | 'isForced'> {
  const enclave = x.optionalId('enclave');
  return {
    ...(enclave !== '' && { enclave }),
    ...readCluster(x),
    ...(x.has('at') && { sentMs: x.count('at', MAX_TIMESTAMP_MS) }),
    ...(x.has('age') && { ageMs: x.count('age', MAX_WIRE_TTL_S * 1000) }),
    ...(x.flag('new') && { isNew: true }),
    ...(x.flag('force') && { isForced: true }),
    ...(x.flag('reply') && { wantsReply: true }),
  };
}

function readBase(fields: FieldReader): { from: string; timestampS: number; messageId: string } {
  return {
    from: fields.id('from'),
    timestampS: timestamp(fields),
    messageId: fields.optionalMessageId('message_id'),
  };
}

function timestamp(fields: FieldReader): number {
  return fields.optionalCount('timestamp', MAX_TIMESTAMP_S);
}
