import { parseJsonText } from '../../gossip/wire/fields.js';
import { MAX_HEAD_BYTES, writeFrameHead } from '../envelope/websocket-frame.js';

/**
 * A post or its response. A WebSocket message contains one or more frames, each with a 12-byte little-endian header:
 *
 *     id u32 | status u16 (0 or `QUESTION` in a post) | headers length u16 | body length u32 | headers as JSON | body
 */
export interface Frame {
  /** Chosen by the sender of the post and echoed in the response. */
  readonly id: number;
  readonly status: number;
  /** Names are lower case. The content type is not sent. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** The `status` of a post that carries a replica request rather than a gossip message. */
export const QUESTION = 1;

const HEAD_BYTES = 12;
/** Maximum number of JSON values in a frame's headers, counting the enclosing object. */
const MAX_HEADERS = 16;
const NO_HEADERS: Frame['headers'] = {};

/** Collects frames and encodes them as one WebSocket message. */
export class FrameBatch {
  #parts: Uint8Array[] = [];
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws RangeError if the headers are longer than 65,535 bytes */
  add({ id, status, headers: { 'content-type': _, ...headers }, body }: Frame): void {
    const text = isEmpty(headers) ? '' : JSON.stringify(headers);
    const head = Buffer.allocUnsafe(HEAD_BYTES + Buffer.byteLength(text));
    head.writeUInt32LE(id, 0);
    head.writeUInt16LE(status, 4);
    head.writeUInt16LE(head.byteLength - HEAD_BYTES, 6);
    head.writeUInt32LE(body.byteLength, 8);
    head.write(text, HEAD_BYTES);
    this.#parts.push(head, body);
    this.#bytes += head.byteLength + body.byteLength;
  }

  /** Returns the message in a new buffer and empties the batch. */
  take(): Buffer {
    return this.#takeAfter(0);
  }

  /** Like `take`, but returns a complete WebSocket frame. */
  takeFrame(isMasked: boolean): Buffer {
    const frame = this.#takeAfter(MAX_HEAD_BYTES);
    return frame.subarray(writeFrameHead(frame, isMasked));
  }

  #takeAfter(start: number): Buffer {
    const bytes = Buffer.allocUnsafe(start + this.#bytes);
    let at = start;
    for (const part of this.#parts) {
      bytes.set(part, at);
      at += part.byteLength;
    }
    this.#parts = [];
    this.#bytes = 0;
    return bytes;
  }
}

/** Splits a message into frames that share its memory. Returns `undefined` if it is malformed. */
export function decodeFrames(message: Buffer): readonly Frame[] | undefined {
  const frames: Frame[] = [];
  for (let at = 0; at < message.byteLength; ) {
    if (message.byteLength - at < HEAD_BYTES) return undefined;
    const headersAt = at + HEAD_BYTES;
    const bodyAt = headersAt + message.readUInt16LE(at + 6);
    const end = bodyAt + message.readUInt32LE(at + 8);
    if (end > message.byteLength) return undefined;
    const headers = bodyAt === headersAt ? NO_HEADERS : headersOf(message.toString('utf8', headersAt, bodyAt));
    if (headers === undefined) return undefined;
    const [id, status] = [message.readUInt32LE(at), message.readUInt16LE(at + 4)];
    frames.push({ id, status, headers, body: message.subarray(bodyAt, end) });
    at = end;
  }
  return frames;
}

function headersOf(text: string): Frame['headers'] | undefined {
  const headers = parseJsonText(text, MAX_HEADERS);
  return headers !== undefined && Object.values(headers).every(isText) ? (headers as Frame['headers']) : undefined;
}

function isText(value: unknown): value is string {
  return typeof value === 'string';
}

function isEmpty(headers: Frame['headers']): boolean {
  for (const _name in headers) return false;
  return true;
}

/**
 * Maximum body size of a batched post, in bytes. A larger post would delay the others, so it is sent as a separate HTTP
 * request.
 */
export const MAX_POST_BYTES: number = 64 * 1024;

/** A batch is sent as soon as it reaches this many bytes. The last post may take it over the limit. */
export const MAX_BATCH_BYTES: number = 128 * 1024;

/** Maximum size of an incoming message, in bytes: a full batch, its last post and their headers. */
export const MAX_MESSAGE_BYTES: number = 2 * (MAX_BATCH_BYTES + MAX_POST_BYTES);

/**
 * Limits for reading messages. An incomplete message keeps all its chunks in memory, and small chunks cost more than
 * their bytes. Nodes of this implementation never fragment a message, but a proxy may.
 */
export const READ_LIMITS: Readonly<Record<'maxPayload' | 'maxFragments' | 'maxBufferedChunks', number>> = {
  maxPayload: MAX_MESSAGE_BYTES,
  maxFragments: 4,
  maxBufferedChunks: 1024,
};

/** Maximum number of open peer WebSockets. Other peers fall back to HTTP requests. */
export const MAX_MUXES = 256;
