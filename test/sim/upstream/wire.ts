import { createHmac } from 'node:crypto';
import type { HostPort } from '../../../src/basics/address.js';
import { type Clock, type Rng, randomInt } from '../../../src/ports/ports.js';

/** REPRAM's two implementations. They differ in field order, message ids and handling of bad input. */
export const FLAVOURS = ['go', 'ts'] as const;
/** Sopholeth descends from the Go node. */
export type UpstreamFlavour = (typeof FLAVOURS)[number] | 'sopholeth';

/** Go's HTTP helpers append a newline to text and JSON responses. The TypeScript node doesn't. */
export function answerText(flavour: UpstreamFlavour, text: string): Uint8Array {
  return Buffer.from(flavour === 'ts' ? text : `${text}\n`);
}

/** Go escapes HTML-sensitive characters in JSON, so `<` becomes `\u003c`. */
function stringify(flavour: UpstreamFlavour, value: unknown): string {
  const text = JSON.stringify(value);
  if (flavour === 'ts') return text;
  return text.replace(/[<>&\u2028\u2029]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Parses UTF-8 JSON. Returns `undefined` if it is invalid. */
function parseJson(body: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(body).toString());
  } catch {
    return undefined;
  }
}

/**
 * Reads the fields of a JSON object. Missing fields read as empty or zero. If a field has the wrong type, the Go node
 * rejects the whole body (`ok` becomes false). The TypeScript node treats that field as missing, and even accepts an
 * array as an object.
 */
class UpstreamFields {
  readonly #strict: boolean;
  readonly #fields: Readonly<Record<string, unknown>>;
  #ok = true;

  constructor(flavour: UpstreamFlavour, value: unknown) {
    this.#strict = flavour !== 'ts';
    const isObject = typeof value === 'object' && value !== null;
    if (!isObject || (this.#strict && Array.isArray(value))) this.#ok = false;
    this.#fields = isObject ? (value as Record<string, unknown>) : {};
  }

  get ok(): boolean {
    return this.#ok;
  }

  text(name: string): string {
    const value = this.#fields[name];
    return typeof value === 'string' ? value : this.#bad(value, '');
  }

  whole(name: string, max: number = Number.MAX_SAFE_INTEGER): number {
    const value = this.#fields[name];
    return Number.isSafeInteger(value) && (value as number) <= max ? (value as number) : this.#bad(value, 0);
  }

  /** Reads standard base64. The TypeScript node decodes as much of an invalid string as it can. */
  base64(name: string): string {
    const text = this.text(name);
    const canonical = Buffer.from(text, 'base64').toString('base64');
    return this.#strict && canonical !== text ? this.#bad(text, '') : canonical;
  }

  list(name: string): readonly unknown[] {
    const value = this.#fields[name];
    return Array.isArray(value) ? value : this.#bad(value, []);
  }

  /**
   * Reads a nested object, or returns `undefined` if it is missing. An invalid nested object counts as an invalid
   * field.
   */
  inside<T>(name: string, read: (value: unknown) => T | undefined): T | undefined {
    const value = this.#fields[name];
    if (value === undefined || value === null) return undefined;
    return read(value) ?? this.#bad(value, undefined);
  }

  #bad<T>(value: unknown, empty: T): T {
    if (this.#strict && value !== undefined && value !== null) this.#ok = false;
    return empty;
  }
}

const DEFAULT_ENCLAVE = 'default';

/** Included in every node_info, but never dialled. */
export const DEFAULT_GOSSIP_PORT = 9090;

/** A node's description, with the field names and order used on the wire. */
export interface UpstreamNodeInfo {
  readonly id: string;
  readonly address: string;
  readonly port: number;
  readonly http_port: number;
  /** Sopholeth only. It is dialled in place of `address` and `http_port`. */
  readonly http_origin?: string;
  readonly enclave: string;
  /** Sopholeth only. Whether the node accepts children: "true" or "false". */
  readonly inbound?: string;
}

/** A join request has the same content as a node_info, but names two fields differently. */
function readNodeInfo(
  flavour: UpstreamFlavour,
  value: unknown,
  names = { id: 'id', port: 'port' },
): UpstreamNodeInfo | undefined {
  const fields = new UpstreamFields(flavour, value);
  const origin = flavour === 'sopholeth' ? fields.text('http_origin') : '';
  const inbound = flavour === 'sopholeth' ? fields.text('inbound') : '';
  const info = {
    id: fields.text(names.id),
    address: fields.text('address'),
    port: fields.whole(names.port),
    http_port: fields.whole('http_port'),
    ...(origin !== '' && { http_origin: origin }),
    enclave: fields.text('enclave') || DEFAULT_ENCLAVE,
    ...(inbound !== '' && { inbound }),
  };
  return fields.ok ? info : undefined;
}

export function httpAddress(info: UpstreamNodeInfo): HostPort {
  if (info.http_origin === undefined) return { host: info.address, port: info.http_port };
  const { protocol, hostname, port } = new URL(info.http_origin);
  const defaultPort = protocol === 'https:' ? 443 : 80;
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) || defaultPort };
}

/**
 * A gossip message, with the field names used on the wire. An empty string or zero is equivalent to a missing field.
 */
export interface UpstreamMessage {
  readonly type: string;
  readonly from: string;
  readonly to?: string;
  readonly key?: string;
  /** Standard base64 with padding. */
  readonly data?: string;
  /** In seconds. */
  readonly ttl?: number;
  /** Whole seconds since the Unix epoch. */
  readonly timestamp: number;
  readonly message_id: string;
  /** Sopholeth only. How often a PUT has been forwarded. */
  readonly hops?: number;
  /** Sopholeth only. The id of the PING that a PONG answers. */
  readonly in_reply_to?: string;
  readonly node_info?: UpstreamNodeInfo;
}

const FIELD_ORDER = {
  go: ['type', 'from', 'to', 'key', 'data', 'ttl', 'timestamp', 'message_id', 'node_info'],
  sopholeth: [
    'type',
    'from',
    'to',
    'key',
    'data',
    'ttl',
    'timestamp',
    'message_id',
    'hops',
    'in_reply_to',
    'node_info',
  ],
  ts: ['type', 'from', 'timestamp', 'message_id', 'to', 'key', 'data', 'ttl', 'node_info'],
} as const satisfies Record<UpstreamFlavour, readonly (keyof UpstreamMessage)[]>;

const NEVER_LEFT_OUT: ReadonlySet<string> = new Set(['type', 'from', 'timestamp', 'message_id']);

export function encodeMessage(flavour: UpstreamFlavour, message: UpstreamMessage): Uint8Array {
  const fields: Record<string, unknown> = {};
  for (const name of FIELD_ORDER[flavour]) {
    if (message[name] || NEVER_LEFT_OUT.has(name)) fields[name] = message[name];
  }
  return Buffer.from(stringify(flavour, fields));
}

/** Sopholeth reads a TTL into a signed 32-bit integer. */
const MAX_SOPHOLETH_TTL_S = 2 ** 31 - 1;

/** Decodes a message, dropping fields that upstream nodes don't know. Returns `undefined` if the body is invalid. */
export function decodeMessage(flavour: UpstreamFlavour, body: Uint8Array): UpstreamMessage | undefined {
  const fields = new UpstreamFields(flavour, parseJson(body));
  const info = fields.inside('node_info', (value) => readNodeInfo(flavour, value));
  const message: UpstreamMessage = {
    type: fields.text('type'),
    from: fields.text('from'),
    to: fields.text('to'),
    key: fields.text('key'),
    data: fields.base64('data'),
    ttl: fields.whole('ttl', flavour === 'sopholeth' ? MAX_SOPHOLETH_TTL_S : undefined),
    timestamp: fields.whole('timestamp'),
    message_id: fields.text('message_id'),
    ...(flavour === 'sopholeth' && { hops: fields.whole('hops'), in_reply_to: fields.text('in_reply_to') }),
    ...(info !== undefined && { node_info: info }),
  };
  return fields.ok ? message : undefined;
}

export function encodeJoin(flavour: UpstreamFlavour, self: UpstreamNodeInfo): Uint8Array {
  const { id, address, port, ...rest } = self;
  return Buffer.from(stringify(flavour, { node_id: id, address, gossip_port: port, ...rest }));
}

/** Returns the joining node, or `undefined` if the request is invalid. */
export function decodeJoin(flavour: UpstreamFlavour, body: Uint8Array): UpstreamNodeInfo | undefined {
  return readNodeInfo(flavour, parseJson(body), { id: 'node_id', port: 'gossip_port' });
}

/** The response to a join request lists all known nodes, with the responder last. */
export function encodeJoinAnswer(flavour: UpstreamFlavour, peers: readonly UpstreamNodeInfo[]): Uint8Array {
  return answerText(flavour, stringify(flavour, { success: true, peers }));
}

/** Returns the listed nodes, or `undefined` if the response is invalid. */
export function decodeJoinAnswer(flavour: UpstreamFlavour, body: Uint8Array): readonly UpstreamNodeInfo[] | undefined {
  const fields = new UpstreamFields(flavour, parseJson(body));
  const infos = fields.list('peers').map((value) => readNodeInfo(flavour, value));
  return fields.ok ? infos.filter((info) => info !== undefined) : undefined;
}

function headerOf(flavour: UpstreamFlavour): string {
  return flavour === 'sopholeth' ? 'x-gossip-signature' : 'x-repram-signature';
}

/** Signs a body with a hex-encoded HMAC-SHA256. The key is the secret in UTF-8. */
export function signatureHeader(
  flavour: UpstreamFlavour,
  secret: string,
  body: Uint8Array,
): Readonly<Record<string, string>> {
  return { [headerOf(flavour)]: createHmac('sha256', secret).update(body).digest('hex') };
}

/**
 * Returns the error text, or `undefined` if the signature is valid. The texts must match those of the real upstream
 * nodes.
 */
export function signatureFault(
  flavour: UpstreamFlavour,
  secret: string,
  body: Uint8Array,
  headers: Readonly<Record<string, string | undefined>>,
): string | undefined {
  const given = Object.entries(headers).find(([name]) => name.toLowerCase() === headerOf(flavour))?.[1];
  if (!given) return 'Missing signature';
  return given === signatureHeader(flavour, secret, body)[headerOf(flavour)] ? undefined : 'Invalid signature';
}

/**
 * Generates message ids in the formats seen in recorded traffic.
 *
 * - Go: `<key>-<ns>` for writes, and `<ns>-<counter>` otherwise. Writes don't increment the counter.
 * - TypeScript: `<key>-<ms>-<ns>-<counter>` for writes, and `<ns>-<counter>` otherwise. The nanoseconds are just
 *   milliseconds followed by six zeros. Every message increments the counter.
 * - Sopholeth: 32 random hexadecimal digits.
 */
export class MessageIds {
  readonly #clock: Clock;
  readonly #rng: Rng;
  readonly #flavour: UpstreamFlavour;
  #counter = 0;
  #lastMs = -1;
  #fraction = 0;

  constructor(ports: { readonly clock: Clock; readonly rng: Rng }, flavour: UpstreamFlavour) {
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#flavour = flavour;
  }

  forWrite(key: string): string {
    if (this.#flavour === 'sopholeth') return this.forOther();
    if (this.#flavour === 'go') return `${key}-${this.#nanoseconds()}`;
    return `${key}-${this.#milliseconds()}-${this.#nanoseconds()}-${++this.#counter}`;
  }

  forOther(): string {
    if (this.#flavour === 'sopholeth')
      return Array.from({ length: 32 }, () => randomInt(this.#rng, 16).toString(16)).join('');
    return `${this.#nanoseconds()}-${++this.#counter}`;
  }

  #milliseconds(): number {
    return Math.floor(this.#clock.nowMs());
  }

  /**
   * Returns a string because nanoseconds since the epoch exceed 2^53. For Go, calls within one virtual millisecond
   * return consecutive values.
   */
  #nanoseconds(): string {
    const ms = this.#milliseconds();
    if (this.#flavour === 'ts') return `${ms}000000`;
    this.#fraction = ms === this.#lastMs ? (this.#fraction + 1) % 1_000_000 : randomInt(this.#rng, 1_000_000);
    this.#lastMs = ms;
    return `${ms}${String(this.#fraction).padStart(6, '0')}`;
  }
}

type UpstreamBody = Partial<Omit<UpstreamMessage, 'type' | 'from' | 'timestamp'>>;

export class Composer {
  readonly #clock: Clock;
  readonly #ids: MessageIds;
  readonly #self: UpstreamNodeInfo;

  constructor(clock: Clock, ids: MessageIds, self: UpstreamNodeInfo) {
    this.#clock = clock;
    this.#ids = ids;
    this.#self = self;
  }

  ping(to: string): UpstreamMessage {
    return this.#message('PING', { to });
  }

  pong(ping: UpstreamMessage): UpstreamMessage {
    return this.#message('PONG', { to: ping.from, in_reply_to: ping.message_id, node_info: this.#self });
  }

  syncRequest(): UpstreamMessage {
    return this.#message('SYNC_REQUEST', { node_info: this.#self });
  }

  /** Builds a SYNC that describes this node, or another node if `info` is given. */
  sync(info: UpstreamNodeInfo = this.#self): UpstreamMessage {
    return this.#message('SYNC', { node_info: info });
  }

  put(key: string, bytes: Uint8Array, ttl: number): UpstreamMessage {
    const data = Buffer.from(bytes).toString('base64');
    return this.#message('PUT', { key, data, ttl, message_id: this.#ids.forWrite(key) });
  }

  /** An ACK reuses the write's message id. */
  ack(put: UpstreamMessage): UpstreamMessage {
    return this.#message('ACK', { to: put.from, key: put.key ?? '', message_id: put.message_id });
  }

  #message(type: string, body: UpstreamBody): UpstreamMessage {
    const timestamp = Math.floor(this.#clock.nowMs() / 1000);
    return { type, from: this.#self.id, timestamp, ...body, message_id: body.message_id ?? this.#ids.forOther() };
  }
}
