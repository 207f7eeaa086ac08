// Encodes replica requests and the frames of the multiplexed WebSocket, independently of the node's own codecs.
import { Encoder } from 'cbor-x';
import { isObject, type JsonObject } from './message.js';

const codec = new Encoder({ useRecords: false, mapsAsObjects: true, variableMapSize: true, tagUint8Array: false });

/** Nodes send text as byte strings. */
function toCbor(value: unknown): unknown {
  if (typeof value === 'string') return Buffer.from(value);
  if (Array.isArray(value)) return value.map(toCbor);
  return isMap(value) ? mapValues(value, toCbor) : value;
}

/** No check reads binary data, so every byte string becomes text. */
function fromCbor(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (Array.isArray(value)) return value.map(fromCbor);
  return isMap(value) ? mapValues(value, fromCbor) : value;
}

function isMap(value: unknown): value is JsonObject {
  return isObject(value) && !(value instanceof Uint8Array);
}

function mapValues(map: JsonObject, convert: (value: unknown) => unknown): JsonObject {
  const present = Object.entries(map).filter(([, value]) => value !== undefined);
  return Object.fromEntries(present.map(([name, value]) => [name, convert(value)]));
}

export function encodeReplica({ op, ...fields }: JsonObject): Buffer {
  return Buffer.from(codec.encode({ op, ...mapValues(fields, toCbor) }));
}

export function decodeReplica(bytes: Uint8Array): JsonObject {
  return fromCbor(codec.decode(bytes)) as JsonObject;
}

export type WireVersion = readonly [ms: number, logical: number, origin: string];

const STEP_KINDS = ['look', 'prepare', 'accept', 'offer', 'commit'] as const;

interface WireStep {
  readonly kind: Exclude<(typeof STEP_KINDS)[number], 'offer'>;
  readonly key: string;
  readonly ballot: WireVersion;
  /** The ballot is also the value's version. */
  readonly value?: { readonly text: string; readonly ttlSeconds: number; readonly expiresMs: number };
}

/** A row needs a 64-bit integer where `cbor-x` would write a float. */
function rowItem(item: number | string): unknown {
  return typeof item === 'number' && item >= 2 ** 32 ? BigInt(item) : toCbor(item);
}

/** Returns the `data` of a `vote` request with one step. It is a sequence of CBOR items, which starts with a list head. */
export function encodeStep({ kind, key, ballot, value }: WireStep): Buffer {
  const listHead = (length: number): Buffer => Buffer.of(0x80 + length);
  const items = (...values: readonly (number | string)[]): Buffer =>
    Buffer.concat(values.map((item) => Buffer.from(codec.encode(rowItem(item)))));
  const start = [listHead(1), items(STEP_KINDS.indexOf(kind), key, ...ballot, 0)];
  if (value === undefined) return Buffer.concat([...start, listHead(0)]);
  const { text, ttlSeconds, expiresMs } = value;
  const decided = [items(...ballot), listHead(0), items(ttlSeconds, expiresMs, expiresMs), listHead(1), items(text)];
  return Buffer.concat([...start, listHead(1), ...decided]);
}

const MUX_HEAD_BYTES = 12;

interface MuxFrame {
  readonly id: number;
  /** 0 for gossip and 1 for a replica request. In an answer, the HTTP status. */
  readonly code: number;
  readonly body: Buffer;
}

export function encodeMuxFrame({ id, code, body }: MuxFrame, headers: Readonly<Record<string, string>>): Buffer {
  const json = Buffer.from(JSON.stringify(headers));
  const head = Buffer.alloc(MUX_HEAD_BYTES);
  head.writeUInt32LE(id, 0);
  head.writeUInt16LE(code, 4);
  head.writeUInt16LE(json.length, 6);
  head.writeUInt32LE(body.length, 8);
  return Buffer.concat([head, json, body]);
}

export function* decodeMuxFrames(bytes: Buffer): Iterable<MuxFrame> {
  for (let at = 0; at + MUX_HEAD_BYTES <= bytes.length; ) {
    const start = at + MUX_HEAD_BYTES + bytes.readUInt16LE(at + 6);
    const end = start + bytes.readUInt32LE(at + 8);
    yield { id: bytes.readUInt32LE(at), code: bytes.readUInt16LE(at + 4), body: bytes.subarray(start, end) };
    at = end;
  }
}
