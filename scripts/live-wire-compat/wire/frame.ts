import { Encoder } from 'cbor-x';
import { isObject, isSignedBy, type JsonObject, messageFrom, parseObject, sign, type WireMessage } from './message.js';

const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]/gs;
const DEPTHS: Readonly<Record<string, number>> = { '{': 1, '[': 1, '}': -1, ']': -1 };

/** The longest frame that we parse for its raw payload. No check verifies the signature of a longer frame. */
const MAX_CHARACTERS = 1024 * 1024;

/**
 * Returns the raw source text of a JSON property's value, or undefined if the property is missing. `text` must be a
 * valid JSON object.
 */
function rawMember(text: string, name: string): string | undefined {
  for (const [literal, value] of members(text)) {
    if (JSON.parse(literal) === name) return value;
  }
  return undefined;
}

/** Yields the raw source text of each JSON property's name and value. */
function* members(text: string): Iterable<readonly [string, string]> {
  if (text.length > MAX_CHARACTERS) return;
  let name = '';
  let from: number | undefined;
  for (const { token, index } of outermost(text)) {
    if (token === ':') from = index + 1;
    else if (token.startsWith('"')) name = from === undefined ? token : name;
    else if (from !== undefined) {
      yield [name, text.slice(from, index).trim()];
      from = undefined;
    }
  }
}

/** Yields the object's top-level tokens, without its opening brace. */
function* outermost(text: string): Iterable<{ readonly token: string; readonly index: number }> {
  let depth = 0;
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    const change = DEPTHS[token] ?? 0;
    if (depth === 1 && change <= 0) yield { token, index };
    depth += change;
  }
}

/** The WebSocket subprotocol that selects CBOR frames. */
export const CBOR_SUBPROTOCOL = 'repram.tree.1';

/**
 * Fields that hold binary data, which JSON carries as base64. All other CBOR byte strings in a payload are UTF-8 text.
 */
const BYTE_FIELDS: ReadonlySet<string> = new Set(['data', 'body']);

const codec = new Encoder({ useRecords: false, mapsAsObjects: true, variableMapSize: true, tagUint8Array: false });

/** Encodes a payload as CBOR with the same fields as in JSON. Both text and binary data become byte strings. */
function encodePayload(payload: JsonObject): Uint8Array {
  return Buffer.from(codec.encode(toCbor(payload)));
}

/** Returns undefined if the bytes aren't a CBOR map. */
function decodePayload(bytes: Uint8Array): JsonObject | undefined {
  const value = toJson(decodeMap(bytes));
  return isObject(value) ? value : undefined;
}

/** Encodes `{ t, p, s? }`: the type, the payload and an optional signature. */
function encodeEnvelope(type: string, payload: Uint8Array, signature: string | undefined): Uint8Array {
  const signed = signature === undefined ? {} : { s: Buffer.from(signature, 'hex') };
  return Buffer.from(codec.encode({ t: type, p: payload, ...signed }));
}

interface Envelope {
  readonly type: string;
  readonly payload: Uint8Array;
  readonly signature?: string;
}

function decodeEnvelope(bytes: Uint8Array): Envelope | undefined {
  const fields = decodeMap(bytes);
  if (fields === undefined) return undefined;
  const { t: type, p: payload, s: signature } = fields;
  if (typeof type !== 'string' || !(payload instanceof Uint8Array)) return undefined;
  const isSigned = signature instanceof Uint8Array;
  return { type, payload, ...(isSigned ? { signature: Buffer.from(signature).toString('hex') } : {}) };
}

function decodeMap(bytes: Uint8Array): JsonObject | undefined {
  try {
    const value: unknown = codec.decode(bytes);
    return isObject(value) && !(value instanceof Uint8Array) ? value : undefined;
  } catch {
    return undefined;
  }
}

function toCbor(value: unknown, name = ''): unknown {
  if (typeof value === 'string') return Buffer.from(value, BYTE_FIELDS.has(name) ? 'base64' : 'utf8');
  if (Array.isArray(value)) return value.map((item) => toCbor(item));
  return isObject(value) ? mapFields(value, toCbor) : value;
}

function toJson(value: unknown, name = ''): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString(BYTE_FIELDS.has(name) ? 'base64' : 'utf8');
  if (Array.isArray(value)) return value.map((item) => toJson(item));
  return isObject(value) ? mapFields(value, toJson) : value;
}

function mapFields(object: JsonObject, convert: (value: unknown, name: string) => unknown): JsonObject {
  const entries = Object.entries(object).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries.map(([name, value]) => [name, convert(value, name)]));
}

/**
 * How a frame is encoded and signed.
 * - `typescript`: JSON, signed over the `JSON.stringify` output of the payload.
 * - `go`: JSON with different spacing, escapes and field order, signed over the raw payload bytes.
 * - `cbor`: the format of the `repram.tree.1` subprotocol.
 */
export type FrameForm = 'typescript' | 'go' | 'cbor';

/** A decoded frame from a connection between parent and child. */
export interface WireFrame {
  readonly type: string;
  readonly payload: JsonObject;
  /** Set if the payload is a gossip message. */
  readonly message?: WireMessage;
  readonly isBinary: boolean;
  /** The text of a JSON frame. Empty for binary frames and for frames longer than 4096 characters. */
  readonly raw: string;
  /**
   * The result of verifying the signature in two ways: `printed` as TypeScript nodes do, and `sent` as Go nodes do.
   * Undefined if there is no secret.
   */
  readonly signature?: { readonly printed: boolean; readonly sent: boolean };
}

const MAX_KEPT_CHARACTERS = 4096;

export function encodeFrame(
  form: FrameForm,
  type: string,
  payload: JsonObject,
  secret: string | undefined,
): string | Uint8Array {
  if (form === 'cbor') {
    const bytes = encodePayload(payload);
    return encodeEnvelope(type, bytes, secret === undefined ? undefined : sign(secret, bytes));
  }
  const text = form === 'go' ? goText(payload) : JSON.stringify(payload);
  const signature = secret === undefined ? undefined : sign(secret, text);
  if (form === 'typescript')
    return `{"type":"${type}","payload":${text}${signature === undefined ? '' : `,"signature":"${signature}"`}}`;
  return `{ "type": "${type}",${signature === undefined ? '' : ` "signature": "${signature}",`}\n "payload": ${text} }`;
}

/** Returns undefined if the data isn't a valid frame. */
export function decodeFrame(data: string | Uint8Array, secret: string | undefined): WireFrame | undefined {
  return typeof data === 'string' ? decodeText(data, secret) : decodeBinary(data, secret);
}

function decodeText(text: string, secret: string | undefined): WireFrame | undefined {
  const { type, payload, signature } = parseObject(text) ?? {};
  if (typeof type !== 'string' || !isObject(payload)) return undefined;
  const raw = text.length > MAX_KEPT_CHARACTERS ? '' : text;
  const given = typeof signature === 'string' ? signature : undefined;
  const verdict = secret && {
    printed: isSignedBy(secret, Buffer.from(JSON.stringify(payload)), given),
    sent: isSignedBy(secret, Buffer.from(rawMember(text, 'payload') ?? ''), given),
  };
  return frameOf({ type, payload, isBinary: false, raw, ...(verdict ? { signature: verdict } : {}) });
}

function decodeBinary(bytes: Uint8Array, secret: string | undefined): WireFrame | undefined {
  const envelope = decodeEnvelope(bytes);
  const payload = envelope && decodePayload(envelope.payload);
  if (envelope === undefined || payload === undefined) return undefined;
  const isGood = secret !== undefined && isSignedBy(secret, envelope.payload, envelope.signature);
  const verdict = secret === undefined ? {} : { signature: { printed: isGood, sent: isGood } };
  return frameOf({ type: envelope.type, payload, isBinary: true, raw: '', ...verdict });
}

function frameOf(frame: Omit<WireFrame, 'message'>): WireFrame {
  const message = messageFrom(frame.payload);
  return message === undefined ? frame : { ...frame, message };
}

/**
 * Serialises with Go's escaping. Also reverses the field order and adds whitespace, to catch receivers that rely on
 * either.
 */
function goText(payload: JsonObject): string {
  const reversed = Object.fromEntries(Object.entries(payload).reverse());
  return JSON.stringify(reversed, null, 1).replace(/[<>&]/g, (sign) => `\\u00${sign.charCodeAt(0).toString(16)}`);
}
