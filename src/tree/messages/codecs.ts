import { NO_BYTES } from '../../basics/entry.js';
import { orElse } from '../../basics/error.js';
import { cborFields, decodeCbor, encodeCbor, textFields } from '../../wire/cbor.js';
import { EncodedOnce } from '../../wire/encoded-once.js';
import { countsAtMost, encodeBase64, isJsonObject, type JsonObject, parseJsonText, textOf } from '../../wire/fields.js';
import { encodeMessage } from '../../wire/message-codec.js';
import type { Frame } from '../frame.js';
import type { LinkCodec, Signer } from '../ports.js';
import { decodeBatch, encodeBatch } from './batches.js';
import {
  type FrameCodec,
  type FrameResult,
  faultOf,
  frameOf,
  MAX_FRAME_BYTES,
  maxValuesOf,
  payloadFields,
} from './payloads.js';

export function createFrameCodec(kind: LinkCodec, signer: Signer): FrameCodec {
  return kind === 'cbor' ? new CborCodec(signer) : new JsonCodec(signer);
}

/** Encodes each frame, and each array of frames, only once. */
abstract class CachingCodec<Data extends string | Uint8Array> {
  protected readonly signer: Signer;
  readonly #encoded = new EncodedOnce((frame: Frame) => this.write(frame));
  readonly #allEncoded = new EncodedOnce((frames: readonly Frame[]) => frames.map((frame) => this.encode(frame)));

  constructor(signer: Signer) {
    this.signer = signer;
  }

  encode(frame: Frame): Data {
    return this.#encoded.of(frame);
  }

  encodeAll(frames: readonly Frame[]): readonly Data[] {
    return this.#allEncoded.of(frames);
  }

  protected abstract write(frame: Frame): Data;
}

/**
 * Encodes frames in the format of upstream nodes: `{"type":…,"payload":…,"signature":…}`. The signature covers the
 * payload text.
 */
export class JsonCodec extends CachingCodec<string> implements FrameCodec {
  decode(data: string | Uint8Array): FrameResult {
    if (Buffer.byteLength(data) > MAX_FRAME_BYTES) return faultOf('malformed');
    const text = typeof data === 'string' ? data : textOf(data);
    const frame = text === undefined ? undefined : parseJsonText(text, maxValuesOf('welcome'));
    if (text === undefined || frame === undefined) return faultOf('malformed');
    const { type, payload, signature } = frame;
    if (!countsAtMost(text, maxValuesOf(type))) return faultOf('malformed');
    if (this.signer.areGiven && !this.#isSigned(text, payload, signature)) return faultOf('unsigned');
    return frameOf(type, payload);
  }

  protected write(frame: Frame): string {
    const payload = payloadBytes(frame);
    const signature = this.signer.sign(payload);
    const tail = signature === undefined ? '}' : `,"signature":"${signature}"}`;
    return `{"type":"${frame.type}","payload":${payload.toString()}${tail}`;
  }

  /**
   * Go nodes sign the payload exactly as sent. TypeScript nodes sign the output of `JSON.stringify`, which can still be
   * verified after a proxy has re-serialised the frame.
   */
  #isSigned(text: string, payload: unknown, signature: unknown): boolean {
    if (signature === undefined) return this.signer.verify(NO_BYTES, undefined) === 'ok';
    if (typeof signature !== 'string') return false;
    const sent = memberText(text, 'payload');
    if (sent === undefined) return false;
    if (this.signer.verify(Buffer.from(sent), signature) === 'ok') return true;
    // This throws if the payload is nested too deeply.
    const again = orElse(() => JSON.stringify(payload), undefined);
    return again !== undefined && again !== sent && this.signer.verify(Buffer.from(again), signature) === 'ok';
  }
}

function payloadBytes(frame: Frame): Buffer {
  if (frame.type === 'puts') throw new TypeError('batches need a CBOR link');
  if ('message' in frame) {
    const bytes = encodeMessage(frame.message);
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  const fields = payloadFields(frame);
  const body = fields['body'];
  const json = body instanceof Uint8Array ? { ...fields, body: encodeBase64(body) } : fields;
  return Buffer.from(JSON.stringify(json));
}

const BACKSLASH = 0x5c;

const PUNCTUATION = /["{}[\],]/g;

/**
 * Returns the raw text of a property's value in a JSON object, or `undefined` if the property is missing. If a name
 * occurs twice, the last one wins, as in `JSON.parse`. `text` must be valid JSON, or the result is meaningless.
 */
export function memberText(text: string, name: string): string | undefined {
  let found: string | undefined;
  // After each value, the next quotation mark is the start of the next property name.
  for (let key = text.indexOf('"'); key !== -1; ) {
    const keyEnd = endOfString(text, key);
    const end = endOfValue(text, keyEnd);
    if (isName(text.slice(key, keyEnd), name)) found = text.slice(text.indexOf(':', keyEnd) + 1, end).trim();
    key = text.indexOf('"', end);
  }
  return found;
}

/** Returns the index of the comma or brace that ends the current property. */
function endOfValue(text: string, from: number): number {
  let depth = 0;
  for (PUNCTUATION.lastIndex = from; PUNCTUATION.test(text); ) {
    const at = PUNCTUATION.lastIndex - 1;
    const mark = text[at];
    if (mark === '"') PUNCTUATION.lastIndex = endOfString(text, at);
    else if (mark === '{' || mark === '[') depth++;
    else if (depth === 0) return at;
    else if (mark !== ',') depth--;
  }
  return text.length;
}

/** Compares a JSON string literal, which may contain escapes, with `name`. */
function isName(literal: string, name: string): boolean {
  if (!literal.includes('\\')) return literal === `"${name}"`;
  return orElse(() => JSON.parse(literal) === name, false);
}

/**
 * Returns the index after the string that starts at `from`. A quotation mark after an odd number of backslashes is
 * escaped.
 */
function endOfString(text: string, from: number): number {
  for (let end = text.indexOf('"', from + 1); end !== -1; end = text.indexOf('"', end + 1)) {
    let before = end - 1;
    while (text.charCodeAt(before) === BACKSLASH) before--;
    if ((end - before) % 2 === 1) return end + 1;
  }
  return text.length;
}

const SIGNATURE_BYTES = 32;

/** The payload fields that contain bytes rather than text. */
const BYTE_FIELDS: readonly string[] = ['data', 'body'];

/**
 * A frame has three fields, and their keys count as values too. The rest is headroom for fields that later releases
 * add.
 */
const FRAME_BOUNDS = { maxBytes: MAX_FRAME_BYTES, maxValues: 32 };

/**
 * Encodes frames between two repram-node processes as `{ t, p, s? }`: the type, the payload bytes, and the HMAC of the
 * payload.
 */
export class CborCodec extends CachingCodec<Uint8Array> implements FrameCodec {
  decode(data: string | Uint8Array): FrameResult {
    const frame = typeof data === 'string' ? undefined : decodeCbor(data, FRAME_BOUNDS);
    if (!isJsonObject(frame)) return faultOf('malformed');
    const { t: type, p: payload, s: signature } = frame;
    if (!(payload instanceof Uint8Array)) return faultOf('malformed');
    if (this.signer.areGiven && !this.#isSigned(payload, signature)) return faultOf('unsigned');
    if (type !== 'puts') return frameOf(type, payloadOf(type, payload));
    const batch = decodeBatch(payload);
    return batch === undefined ? faultOf('malformed') : { ok: true, frame: batch };
  }

  protected write(frame: Frame): Uint8Array {
    const p = frame.type === 'puts' ? encodeBatch(frame) : encodeCbor(cborFields(payloadFields(frame)));
    const signature = this.signer.sign(p);
    return encodeCbor({
      t: frame.type,
      p,
      ...(signature !== undefined && { s: Buffer.from(signature, 'hex') }),
    });
  }

  #isSigned(payload: Uint8Array, signature: unknown): boolean {
    if (signature === undefined) return this.signer.verify(payload, undefined) === 'ok';
    if (!(signature instanceof Uint8Array) || signature.byteLength !== SIGNATURE_BYTES) return false;
    return this.signer.verify(payload, Buffer.from(signature).toString('hex')) === 'ok';
  }
}

function payloadOf(type: unknown, bytes: Uint8Array): JsonObject | undefined {
  const payload = decodeCbor(bytes, { maxBytes: MAX_FRAME_BYTES, maxValues: maxValuesOf(type) });
  return isJsonObject(payload) && !(payload instanceof Uint8Array) ? textFields(payload, BYTE_FIELDS) : undefined;
}
