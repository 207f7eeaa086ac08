// Reads and writes wire v1 JSON messages for the harness. Assumes nothing about fields that wire v1 doesn't define.
import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Dialect } from './dialect.js';

export interface WireNodeInfo {
  readonly id: string;
  readonly address: string;
  readonly port: number;
  readonly http_port: number;
  readonly enclave?: string;
  /** Sopholeth: replaces the address and the port. */
  readonly http_origin?: string;
  /** Sopholeth: whether the node accepts children. */
  readonly inbound?: 'true' | 'false';
}

export interface WireMessage {
  readonly type: string;
  readonly from: string;
  readonly to?: string;
  readonly key?: string;
  readonly data?: string;
  readonly ttl?: number;
  readonly timestamp: number;
  readonly message_id: string;
  /** Sopholeth: the message id of the PING that a PONG answers. */
  readonly in_reply_to?: string;
  readonly node_info?: WireNodeInfo;
}

export type JsonObject = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Returns undefined if the text isn't a JSON object. */
export function parseObject(text: string): JsonObject | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns undefined if the type or sender is missing. Other fields are ignored if they have the wrong type. */
export function messageFrom(fields: JsonObject): WireMessage | undefined {
  if (typeof fields['type'] !== 'string' || typeof fields['from'] !== 'string') return undefined;
  const { to, key, data, ttl, timestamp, message_id: messageId, in_reply_to: inReplyTo } = fields;
  const info = parseNodeInfo(fields['node_info']);
  return {
    type: fields['type'],
    from: fields['from'],
    ...(typeof to === 'string' ? { to } : {}),
    ...(typeof key === 'string' ? { key } : {}),
    ...(typeof data === 'string' ? { data } : {}),
    ...(typeof ttl === 'number' ? { ttl } : {}),
    timestamp: typeof timestamp === 'number' ? timestamp : Number.NaN,
    message_id: typeof messageId === 'string' ? messageId : '',
    ...(typeof inReplyTo === 'string' ? { in_reply_to: inReplyTo } : {}),
    ...(info === undefined ? {} : { node_info: info }),
  };
}

export function parseNodeInfo(value: unknown): WireNodeInfo | undefined {
  if (!isObject(value)) return undefined;
  const { id, address, port, http_port: httpPort, enclave, http_origin: origin } = value;
  if (typeof id !== 'string' || typeof address !== 'string' || typeof httpPort !== 'number') return undefined;
  return {
    id,
    address,
    port: typeof port === 'number' ? port : 0,
    http_port: httpPort,
    ...(typeof enclave === 'string' && enclave !== '' ? { enclave } : {}),
    ...(typeof origin === 'string' && origin !== '' ? { http_origin: origin } : {}),
  };
}

export function nowSeconds(): number {
  return Math.floor(Date.now() / 1000);
}

let made = 0;

/** Creates a message with the current time and a unique id. `fields` overrides the defaults. */
export function newMessage(type: string, from: string, fields: Partial<WireMessage> = {}): WireMessage {
  made += 1;
  const messageId = `${from}-${process.pid}-${Date.now()}-${made}`;
  return { type, from, timestamp: nowSeconds(), message_id: messageId, ...fields };
}

/** Returns the hex HMAC-SHA256 of the raw body, keyed with the secret's UTF-8 bytes. */
export function sign(secret: string, body: Uint8Array | string): string {
  return createHmac('sha256', Buffer.from(secret, 'utf8')).update(body).digest('hex');
}

export function isSignedBy(secret: string, body: Uint8Array, signature: string | undefined): boolean {
  const expected = Buffer.from(sign(secret, body));
  const given = Buffer.from(signature ?? '');
  return expected.length === given.length && timingSafeEqual(expected, given);
}

/** Returns the signature header, or no headers if there is no secret. */
export function signatureHeaders(
  secret: string | undefined,
  body: Uint8Array | string,
  dialect: Dialect,
): Record<string, string> {
  return secret === undefined ? {} : { [dialect.signatureHeader]: sign(secret, body) };
}

/**
 * The message types that upstream nodes know. Only Sopholeth knows SYNC_REQUEST; the recorded nodes ignore unknown
 * types.
 */
const OLD_TYPES: ReadonlySet<string> = new Set(['PUT', 'GET', 'PING', 'PONG', 'SYNC', 'SYNC_REQUEST', 'ACK']);

/** Fields of the `x` extension that are only for newer nodes. A node counts as newer once it has sent `x` itself. */
const ONLY_AMONG_NEWER = ['news', 'accused', 'digest'] as const;

type Rule = (value: unknown) => boolean;

const isText: Rule = (value) => typeof value === 'string';
const isInteger: Rule = (value) => Number.isSafeInteger(value);
const isBase64: Rule = (value) => isText(value) && Buffer.from(String(value), 'base64').toString('base64') === value;

const FIELDS: Readonly<Record<string, Rule>> = {
  to: isText,
  key: isText,
  data: isBase64,
  ttl: isInteger,
  hops: isInteger,
  timestamp: isInteger,
  message_id: isText,
  in_reply_to: isText,
};

const NODE_INFO_FIELDS: Readonly<Record<string, Rule>> = {
  id: isText,
  address: isText,
  port: isInteger,
  http_port: isInteger,
  http_origin: isText,
  inbound: isText,
  enclave: isText,
};

/**
 * Returns why a message must not be sent to an upstream node, or `undefined` if it is fine. Upstream nodes ignore
 * unknown fields, but reject a message if a known field has the wrong type.
 */
export function faultByOldRules(text: string): string | undefined {
  const message = parseObject(text);
  if (message === undefined) return 'not a JSON object';
  const { type, from, node_info: info, x } = message;
  if (typeof type !== 'string' || !OLD_TYPES.has(type)) return `unknown type ${JSON.stringify(type)}`;
  if (typeof from !== 'string' || from === '') return `${type} without a sender`;
  const wrong = wrongField(message, FIELDS);
  if (wrong !== undefined) return `${type} with invalid ${wrong} ${JSON.stringify(message[wrong]).slice(0, 40)}`;
  if (info !== undefined && !isObject(info)) return `${type} whose node_info is not an object`;
  const wrongInfo = info && wrongField(info, NODE_INFO_FIELDS);
  if (wrongInfo !== undefined) return `${type} with invalid node_info.${wrongInfo}`;
  const told = isObject(x) ? ONLY_AMONG_NEWER.find((field) => x[field] !== undefined) : undefined;
  return told && `${type} with x.${told}`;
}

/** Returns the first field that is present but has a type that upstream nodes can't decode. */
function wrongField(object: JsonObject, rules: Readonly<Record<string, Rule>>): string | undefined {
  return Object.keys(rules).find((field) => object[field] !== undefined && !rules[field]?.(object[field]));
}
