import { ANSWER, CALL, CUT_OFF_BIT, hasCodeInTag, MODES } from '../../contract/session-format.js';
import type { RequestBody } from '../arguments.js';

/** The options of a call on a value. A session sends them as the call's mode. */
export interface Marks {
  readonly isQuorum?: boolean | undefined;
  /** Makes a create fail while other claims wait for the key. */
  readonly isInLine?: boolean | undefined;
  /** Set by `hold: false`. */
  readonly isData?: boolean | undefined;
  /** Set by `hold: true`. */
  readonly isLongHeld?: boolean | undefined;
  readonly isCache?: boolean | undefined;
  /** Marks the value as a lock. */
  readonly isLock?: boolean | undefined;
}

export interface SessionCall extends Marks {
  /** One of `OPERATIONS`. */
  readonly operation: number;
  readonly key: string;
  /** Whether the client has other nodes to go to. */
  readonly canFailOver?: boolean;
  readonly wantsMarks?: boolean;
  /** In seconds. 0 uses the node's default. */
  readonly ttl?: number;
  /** Marks a long poll. */
  readonly isHeld?: boolean;
  readonly body?: RequestBody;
}

const FIRST_BYTES = 4096;

/** Encodes a series of calls into one message. */
export class CallBatch {
  readonly #encoder = new TextEncoder();
  #bytes = new Uint8Array(FIRST_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(id: number, call: SessionCall): void {
    const { operation, key, ttl = 0, body = '' } = call;
    // A UTF-16 code unit needs at most three bytes in UTF-8.
    this.#makeRoom(CALL.headBytes + 3 * key.length + (typeof body === 'string' ? 3 : 1) * body.length);
    const at = this.#size;
    const keyAt = at + CALL.headBytes;
    const bodyAt = keyAt + this.#write(key, keyAt);
    const end = bodyAt + this.#write(body, bodyAt);
    const view = this.#view;
    view.setUint32(at + CALL.id, id, true);
    view.setUint8(at + CALL.operation, operation);
    view.setUint8(at + CALL.mode, modeOf(call));
    view.setUint16(at + CALL.keyBytes, bodyAt - keyAt, true);
    view.setUint32(at + CALL.ttl, ttl, true);
    view.setUint32(at + CALL.bodyBytes, end - bodyAt, true);
    this.#size = end;
  }

  /** Returns the message and empties the batch. The returned buffer is never reused. */
  take(): Uint8Array<ArrayBuffer> {
    const message = this.#bytes.slice(0, this.#size);
    this.#size = 0;
    return message;
  }

  #write(data: string | Uint8Array, at: number): number {
    if (data.length === 0) return 0;
    if (typeof data === 'string') return this.#encoder.encodeInto(data, this.#bytes.subarray(at)).written;
    this.#bytes.set(data, at);
    return data.length;
  }

  #makeRoom(bytes: number): void {
    if (this.#size + bytes <= this.#bytes.length) return;
    const larger = new Uint8Array(2 * (this.#size + bytes));
    larger.set(this.#bytes.subarray(0, this.#size));
    this.#bytes = larger;
    this.#view = new DataView(larger.buffer);
  }
}

function modeOf(call: SessionCall): number {
  const { isQuorum, isLock, isInLine, isData, isLongHeld, isCache, canFailOver, wantsMarks } = call;
  if (isQuorum) return MODES.QUORUM;
  if (isLock) return isInLine ? MODES.LOCK_IN_LINE : MODES.LOCK;
  if (isInLine) return MODES.IN_LINE;
  if (isData) return MODES.NO_HOLD;
  if (isLongHeld) return MODES.HOLD;
  if (isCache) return MODES.CACHE;
  if (canFailOver) return MODES.FAILOVER;
  return wantsMarks ? MODES.MARKS : MODES.PLAIN;
}

/** A decoded answer. The metadata fields are 0 or empty if there is no value. */
export interface SessionAnswer {
  readonly status: number;
  /** The error code, if the node sent one. */
  readonly code?: string | undefined;
  readonly isCutOff: boolean;
  /** The TTL in seconds. In an error, the retry delay. */
  readonly ttl: number;
  readonly remaining: number;
  readonly size: number;
  readonly createdMs: number;
  readonly tag: string;
  /** A copy that shares no memory with the message. */
  readonly body: Uint8Array<ArrayBuffer>;
}

/** Created lazily because some test runners define `TextDecoder` only after this module has loaded. */
let decoder: InstanceType<typeof TextDecoder> | undefined;

/** Calls `take` for each answer in a message. Returns false if the message is malformed. */
export function readAnswers(message: ArrayBuffer, take: (id: number, answer: SessionAnswer) => void): boolean {
  const view = new DataView(message);
  const bytes = new Uint8Array(message);
  decoder ??= new TextDecoder();
  for (let at = 0; at < message.byteLength; ) {
    const tagAt = at + ANSWER.headBytes;
    if (tagAt > message.byteLength) return false;
    const bodyAt = tagAt + view.getUint16(at + ANSWER.tagBytes, true);
    const end = bodyAt + view.getUint32(at + ANSWER.bodyBytes, true);
    if (end > message.byteLength) return false;
    const status = view.getUint16(at + ANSWER.status, true);
    const tag = bodyAt === tagAt ? '' : decoder.decode(bytes.subarray(tagAt, bodyAt));
    const isCode = tag !== '' && hasCodeInTag(status & ~CUT_OFF_BIT);
    take(view.getUint32(at + ANSWER.id, true), {
      status: status & ~CUT_OFF_BIT,
      isCutOff: status >= CUT_OFF_BIT,
      ttl: view.getUint32(at + ANSWER.ttl, true),
      remaining: view.getUint32(at + ANSWER.remaining, true),
      size: view.getUint32(at + ANSWER.size, true),
      createdMs: view.getFloat64(at + ANSWER.created, true),
      tag: isCode ? '' : tag,
      code: isCode ? tag : undefined,
      body: bytes.slice(bodyAt, end),
    });
    at = end;
  }
  return true;
}
