import { formatHostPort, type HostPort, normaliseHost, parseHostPort } from '../basics/address.js';
import {
  MAX_BOOTSTRAP_ANSWER_BYTES,
  MAX_BOOTSTRAP_ANSWER_VALUES,
  MAX_BOOTSTRAP_PEERS,
  MAX_BOOTSTRAP_REQUEST_BYTES,
  MAX_CHECKED_HOSTS,
  MAX_GROUP_BYTES,
  MAX_GROUP_SIZE,
  MAX_HASH,
  MAX_INSTANCE_BYTES,
  MAX_JOIN_TOKEN_BYTES,
  MAX_MESSAGE_VALUES,
  MAX_SEED_DIGESTS,
  MAX_TIMESTAMP_MS,
  MAX_WIRE_TTL_S,
} from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { isZone } from '../basics/zone.js';
import {
  decodeBase64,
  encodeBase64,
  FieldReader,
  isCount,
  isJsonObject,
  type JsonObject,
  parseJsonObject,
} from './fields.js';
import type {
  BootstrapAnswer,
  BootstrapRequest,
  ClusterIdentity,
  HeldSlot,
  JoinerLinks,
  MembershipUpdate,
  NodeExtension,
  NodeInfo,
  OtherCluster,
  ViewDigest,
} from './message.js';
import { originOf, readInbound, readRoute } from './sopholeth.js';

export const MAX_MAJORITY_MS = 1000;

export function readNodeInfo(fields: FieldReader): NodeInfo {
  const info: NodeInfo = {
    id: fields.id('id'),
    ...readRoute(fields),
    port: fields.anyPort('port'),
    enclave: fields.enclave('enclave'),
    ...readInbound(fields),
  };
  const extension = fields.optional('x', readNodeExtension);
  return extension === undefined ? info : { ...info, extension };
}

/**
 * Returns true if the node advertises an address to connect to. A node without one can't be a member and has to attach
 * to a member instead.
 */
export function isDialable({ address, httpPort }: Pick<NodeInfo, 'address' | 'httpPort'>): boolean {
  return address !== '' && httpPort !== 0;
}

/** Restricted so that provisioners can safely use the id in file names. */
export const START_ID: RegExp = /^[a-z0-9-]{1,64}$/;

/** Only repram-node writes `x`, so a malformed `x` indicates a bug and invalidates the whole message. */
export function readNodeExtension(fields: FieldReader): NodeExtension {
  return {
    incarnation: fields.count('incarnation', Number.MAX_SAFE_INTEGER),
    instance: fields.id('instance', MAX_INSTANCE_BYTES),
    ...readCluster(fields),
    ...readIdentity(fields),
    // An unknown, higher version is kept, so that it is forwarded unchanged. A missing one is too old.
    protocol: Math.max(1, fields.optionalCount('protocol', Number.MAX_SAFE_INTEGER)),
    ...readHeldSlotOf(fields),
    ...(fields.flag('learner') && { learner: true }),
    ...(fields.flag('moves') && { canMigrate: true }),
    ...(fields.flag('named') && { isNamed: true }),
    ...(fields.has('root') && { rootListS: fields.count('root', Number.MAX_SAFE_INTEGER) }),
    ...(fields.has('ttl') && { maxTtlSeconds: fields.count('ttl', MAX_WIRE_TTL_S) }),
    ...(fields.has('majority_ms') && { majorityMs: fields.count('majority_ms', MAX_MAJORITY_MS) }),
    ...(fields.flag('stalls') && { stalls: true }),
    // A later release may allow more names.
    ...fields.parsed('zone', (zone) => (isZone(zone) ? { zone } : {})),
    ...(fields.flag('seeking') && { seeking: true }),
    ...(fields.flag('returning') && { returning: true }),
    ...(fields.has('awaits') && { awaits: fields.id('awaits') }),
  };
}

export function readIdentity(fields: FieldReader): { readonly identity?: ClusterIdentity } {
  if (!fields.has('cluster_id')) return {};
  const id = fields.certain('cluster_id', (value) =>
    value === '' || isName(value, MAX_INSTANCE_BYTES) ? value : undefined,
  );
  return { identity: { id: id ?? '', epoch: fields.optionalCount('epoch', Number.MAX_SAFE_INTEGER) } };
}

function identityJson({ id, epoch }: ClusterIdentity): JsonObject {
  return { cluster_id: id, ...(epoch > 0 && { epoch }) };
}

/** Reads the node's manager slot. An invalid slot is ignored, because it may be in a later release's format. */
function readHeldSlotOf(fields: FieldReader): { readonly heldSlot?: HeldSlot } {
  const read = fields.parsed('seat', (value) =>
    isJsonObject(value) ? { heldSlot: readHeldSlot(new FieldReader(value)) } : {},
  );
  return read?.heldSlot === undefined ? {} : { heldSlot: read.heldSlot };
}

export function heldSlotJson({ group, size, slot, since, start, wasComplete }: HeldSlot): JsonObject {
  return {
    group,
    size,
    place: slot,
    since,
    ...(start !== undefined && { start }),
    ...(wasComplete && { complete: true }),
  };
}

export function readHeldSlot(fields: FieldReader): HeldSlot | undefined {
  const start = fields.optionalId('start');
  const heldSlot = {
    group: fields.id('group', MAX_GROUP_BYTES),
    size: fields.count('size', MAX_GROUP_SIZE),
    slot: fields.count('place', MAX_GROUP_SIZE),
    since: fields.count('since', MAX_TIMESTAMP_MS),
    ...(START_ID.test(start) && { start }),
    ...(fields.flag('complete') && { wasComplete: true as const }),
  };
  return fields.wrongField !== undefined || heldSlot.slot > heldSlot.size ? undefined : heldSlot;
}

export function readCluster(fields: FieldReader): { readonly cluster?: string } {
  const cluster = fields.optionalId('cluster');
  return cluster === '' ? {} : { cluster };
}

export function nodeInfoJson(info: NodeInfo): JsonObject {
  return {
    id: info.id,
    address: hostOnTheWire(info.address),
    port: info.port,
    http_port: info.httpPort,
    http_origin: originOf(info),
    enclave: info.enclave,
    inbound: info.inbound?.toString(),
    x: nodeExtensionJson(info.extension),
  };
}

export function nodeExtensionJson(extension: NodeExtension | undefined): JsonObject | undefined {
  if (extension === undefined) return undefined;
  const { incarnation, instance, cluster, identity, heldSlot, learner, canMigrate, seeking, returning } = extension;
  return {
    incarnation,
    instance,
    ...(cluster !== undefined && { cluster }),
    ...(identity && identityJson(identity)),
    protocol: extension.protocol,
    ...(heldSlot && { seat: heldSlotJson(heldSlot) }),
    ...(learner && { learner }),
    ...(canMigrate && { moves: true }),
    ...(extension.isNamed && { named: true }),
    ...(extension.rootListS !== undefined && { root: extension.rootListS }),
    ...(extension.maxTtlSeconds !== undefined && { ttl: extension.maxTtlSeconds }),
    ...(extension.majorityMs !== undefined && { majority_ms: extension.majorityMs }),
    ...(extension.stalls && { stalls: true }),
    ...(extension.zone && { zone: extension.zone }),
    ...(seeking && { seeking }),
    ...(returning && { returning }),
    ...(extension.awaits !== undefined && { awaits: extension.awaits }),
  };
}

/**
 * Upstream nodes build `http://{address}:{http_port}` without adding brackets, so IPv6 addresses must be sent with
 * brackets.
 */
export function hostOnTheWire(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}

/** Limits for responses that list nodes (to join requests and SYNCs). */
export const NODE_LIST_BOUNDS: { readonly maxBytes: number; readonly maxValues: number } = {
  maxBytes: MAX_BOOTSTRAP_ANSWER_BYTES,
  maxValues: MAX_BOOTSTRAP_ANSWER_VALUES,
};

export interface NodeList {
  readonly nodes: readonly NodeInfo[];
  /**
   * The number of entries dropped because they were malformed, had no usable address, or exceeded
   * `MAX_BOOTSTRAP_PEERS`.
   */
  readonly skipped: number;
  /** Membership updates piggybacked on the response to a SYNC. */
  readonly updates?: readonly MembershipUpdate[];
  /** The responder's cluster time, if the response is signed. */
  readonly sentMs?: number;
}

/**
 * Reads a list of nodes. Entries that are malformed or have no usable address are skipped without invalidating the
 * list.
 */
export function readNodeList(entries: readonly unknown[]): NodeList {
  const nodes = entries.slice(0, MAX_BOOTSTRAP_PEERS).flatMap((entry) => nodeOf(entry) ?? []);
  return { nodes, skipped: entries.length - nodes.length };
}

/** Encodes the list as JSON, truncated so that the response fits in `NODE_LIST_BOUNDS`. */
export function nodeListText(nodes: readonly NodeInfo[], frameBytes: number): string {
  const texts = textsWithin(nodes.slice(0, MAX_BOOTSTRAP_PEERS), MAX_BOOTSTRAP_ANSWER_BYTES - frameBytes);
  return `[${texts.join(',')}]`;
}

/** Returns the longest prefix of the list whose JSON fits in `maxBytes`. */
export function nodesWithin(nodes: readonly NodeInfo[], maxBytes: number): readonly NodeInfo[] {
  return nodes.slice(0, textsWithin(nodes, maxBytes).length);
}

function textsWithin(nodes: readonly NodeInfo[], maxBytes: number): readonly string[] {
  const texts: string[] = [];
  let roomBytes = maxBytes - '[]'.length;
  // The rest of a response has no more values than a gossip message.
  let roomValues = MAX_BOOTSTRAP_ANSWER_VALUES - MAX_MESSAGE_VALUES;
  for (const info of nodes) {
    const text = JSON.stringify(nodeInfoJson(info));
    roomBytes -= Buffer.byteLength(text) + ','.length;
    roomValues -= text.split(/[[{,]/).length;
    if (roomBytes < 0 || roomValues < 0) break;
    texts.push(text);
  }
  return texts;
}

function nodeOf(entry: unknown): NodeInfo | undefined {
  if (!isJsonObject(entry)) return undefined;
  const fields = new FieldReader(entry);
  const info = readNodeInfo(fields);
  return fields.wrongField === undefined && isDialable(info) ? info : undefined;
}

export type BootstrapRequestResult =
  | { readonly ok: true; readonly request: BootstrapRequest }
  | { readonly ok: false; readonly error: 'Invalid JSON' | `Invalid request: ${string}` };

export type BootstrapAnswerResult =
  | {
      readonly ok: true;
      readonly answer: BootstrapAnswer;
      /** The number of entries that `readNodeList` dropped. */
      readonly skipped: number;
    }
  | { readonly ok: false; readonly error: 'Invalid JSON' | `Invalid answer: ${string}` };

const REQUEST_BOUNDS = { maxBytes: MAX_BOOTSTRAP_REQUEST_BYTES, maxValues: MAX_MESSAGE_VALUES };

/** Decodes and validates a join request. Never throws. */
export function decodeBootstrapRequest(bytes: Uint8Array): BootstrapRequestResult {
  const object = parseJsonObject(bytes, REQUEST_BOUNDS);
  if (object === undefined) return { ok: false, error: 'Invalid JSON' };
  const fields = new FieldReader(object);
  const request: BootstrapRequest = {
    nodeId: fields.id('node_id'),
    ...readRoute(fields),
    gossipPort: fields.anyPort('gossip_port'),
    enclave: fields.enclave('enclave'),
    ...readInbound(fields),
  };
  const extension = fields.optional('x', readJoinerExtension);
  if (fields.wrongField !== undefined) return { ok: false, error: `Invalid request: ${fields.wrongField}` };
  return { ok: true, request: { ...request, ...extension } };
}

type JoinerExtension = Pick<
  BootstrapRequest,
  'extension' | 'wantsReach' | 'check' | 'dialed' | 'clockMs' | 'token' | 'links'
>;

function readJoinerExtension(x: FieldReader): JoinerExtension {
  const dialed = readDialed(x);
  return {
    extension: readNodeExtension(x),
    ...(x.flag('reach') && { wantsReach: true }),
    ...(x.has('check') && { check: hostsIn(x.list('check'), MAX_CHECKED_HOSTS) }),
    ...(dialed && { dialed }),
    ...(x.has('clock') && { clockMs: x.count('clock', MAX_TIMESTAMP_MS) }),
    ...(x.has('token') && { token: x.id('token', MAX_JOIN_TOKEN_BYTES) }),
    ...(x.has('seeds') && { links: readLinks(x) }),
  };
}

export function readDialed(x: FieldReader): HostPort | undefined {
  return x.parsed('dialed', (value) => (typeof value === 'string' ? parseHostPort(value) : undefined));
}

/** Reads the first `most` entries, and skips those that aren't hosts. */
function hostsIn(entries: readonly unknown[], most: number): readonly string[] {
  return entries.slice(0, most).flatMap((entry) => (typeof entry === 'string' && normaliseHost(entry)) || []);
}

function readLinks(x: FieldReader): JoinerLinks {
  const digests = x.list('seeds').slice(0, MAX_SEED_DIGESTS);
  const expects = x.optionalId('expects');
  return {
    isSeed: x.flag('seed'),
    ...(expects !== '' && { expects }),
    seedDigests: digests.filter((digest) => isCount(digest, MAX_HASH)),
  };
}

export function encodeBootstrapRequest(request: BootstrapRequest): Uint8Array {
  return Buffer.from(
    JSON.stringify({
      node_id: request.nodeId,
      address: hostOnTheWire(request.address),
      gossip_port: request.gossipPort,
      http_port: request.httpPort,
      http_origin: originOf(request),
      enclave: request.enclave,
      x: request.extension && {
        ...nodeExtensionJson(request.extension),
        reach: request.wantsReach,
        check: request.check,
        dialed: request.dialed && formatHostPort(request.dialed),
        clock: request.clockMs,
        token: request.token,
        seed: request.links?.isSeed || undefined,
        expects: request.links?.expects,
        seeds: request.links?.seedDigests,
      },
    }),
  );
}

/**
 * Decodes a seed's response. Never throws. Malformed entries are skipped, because an upstream node that once received
 * garbage repeats it to every joining node (for example `{"enclave":"default"}`).
 */
export function decodeBootstrapAnswer(bytes: Uint8Array): BootstrapAnswerResult {
  const object = parseJsonObject(bytes, NODE_LIST_BOUNDS);
  if (object === undefined) return { ok: false, error: 'Invalid JSON' };
  if (object['success'] !== true) return { ok: false, error: 'Invalid answer: success' };
  // Go encodes a nil slice as null.
  const entries: unknown = object['peers'] ?? [];
  if (!Array.isArray(entries)) return { ok: false, error: 'Invalid answer: peers' };
  const { nodes, skipped } = readNodeList(entries);
  return { ok: true, answer: { peers: nodes, ...readAnswerExtension(object['x']) }, skipped };
}

/** Decodes the peers in an upstream node's `/v1/topology`. Never throws. Malformed entries are skipped. */
export function decodeTopology(bytes: Uint8Array): readonly NodeInfo[] | undefined {
  const entries = parseJsonObject(bytes, NODE_LIST_BOUNDS)?.['peers'];
  return Array.isArray(entries) ? readNodeList(entries).nodes : undefined;
}

/** Room for everything in a seed's response except its nodes. */
const ANSWER_FRAME_BYTES = 4096;

export function encodeBootstrapAnswer(answer: BootstrapAnswer): Uint8Array {
  const { peers, other, reachable, reachedAt: reached, atMs, isTimeBinding: binding, clockMs } = answer;
  const isExtended = reachable !== undefined || atMs !== undefined || other !== undefined;
  const x = isExtended
    ? { reachable, reached, at: atMs, binding, clock: clockMs, other: other && otherClusterJson(other) }
    : undefined;
  // The joiner and this node come last, and must stay in a truncated list.
  const listed = nodesWithin(peers.toReversed(), MAX_BOOTSTRAP_ANSWER_BYTES - ANSWER_FRAME_BYTES).toReversed();
  return Buffer.from(JSON.stringify({ success: true, peers: listed.map(nodeInfoJson), x }));
}

function otherClusterJson({ identity, isProvisional, knowsYou, wantsYou }: OtherCluster): JsonObject {
  return { ...identityJson(identity), provisional: isProvisional, knows: knowsYou, wants: wantsYou };
}

/**
 * Reads the seed's description of its cluster. Returns a result even if the field is malformed, because its presence
 * means that the join was rejected.
 */
function readOtherCluster(json: unknown): OtherCluster {
  const fields = new FieldReader(isJsonObject(json) ? json : {});
  return {
    identity: readIdentity(fields).identity ?? { id: '', epoch: 0 },
    isProvisional: fields.flag('provisional'),
    knowsYou: fields.flag('knows'),
    wantsYou: fields.flag('wants'),
  };
}

/** Invalid or unknown fields are ignored, because the peer list is still useful without them. */
function readAnswerExtension(x: unknown): Omit<BootstrapAnswer, 'peers'> {
  if (!isJsonObject(x)) return {};
  const { reachable, reached, at, binding, clock, other } = x;
  return {
    ...(other !== undefined && other !== null && { other: readOtherCluster(other) }),
    ...(typeof reachable === 'boolean' && { reachable }),
    ...(Array.isArray(reached) && { reachedAt: hostsIn(reached, MAX_CHECKED_HOSTS + 1) }),
    ...(isCount(at, MAX_TIMESTAMP_MS) && { atMs: at }),
    ...(binding === true && { isTimeBinding: true }),
    ...(isCount(clock, MAX_TIMESTAMP_MS) && { clockMs: clock }),
  };
}

export const MAX_DIGEST_BUCKETS = 128;

const BUCKET_BYTES = 4;

/** Encodes the digest as base64, in network byte order. */
export function encodeViewDigest(digest: ViewDigest): string {
  const bytes = Buffer.alloc(BUCKET_BYTES * digest.length);
  for (const [at, bucket] of digest.entries()) bytes.writeUInt32BE(bucket, BUCKET_BYTES * at);
  return encodeBase64(bytes);
}

/** Returns `undefined` if `value` is not a valid digest. Never throws. */
export function decodeViewDigest(value: unknown): ViewDigest | undefined {
  const decoded = typeof value === 'string' ? decodeBase64(value, BUCKET_BYTES * MAX_DIGEST_BUCKETS) : undefined;
  if (decoded === undefined || !isPowerOfTwo(decoded.byteLength / BUCKET_BYTES)) return undefined;
  const bytes = Buffer.from(decoded.buffer, decoded.byteOffset, decoded.byteLength);
  return Array.from({ length: bytes.byteLength / BUCKET_BYTES }, (_, at) => bytes.readUInt32BE(BUCKET_BYTES * at));
}

function isPowerOfTwo(value: number): boolean {
  return Number.isInteger(value) && value > 0 && (value & (value - 1)) === 0;
}
