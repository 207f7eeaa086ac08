import { isUtf8 } from 'node:buffer';
import type { Entry } from '../../basics/entry.js';
import { codeOfStatus, type RefusalCode } from '../../contract/error-codes.js';
import { LATE_STATUS } from '../../contract/http-api.js';
import { ANSWER, CALL, CUT_OFF_BIT, hasCodeInTag, MODES, TIME_STATUS } from '../../contract/session-format.js';
import { MAX_HEAD_BYTES } from '../../network/envelope/websocket-frame.js';
import { entityTag, remainingSeconds } from '../../store/entry-facts.js';
import type { PresentValue } from '../../wire/conditional-change.js';
import { isClientKey } from '../../wire/fields.js';

/** A decoded client call. */
export interface DecodedCall {
  readonly id: number;
  /** One of `OPERATIONS`, or an unknown code. */
  readonly operation: number;
  readonly isQuorum: boolean;
  readonly isInLine: boolean;
  readonly isLock: boolean;
  readonly isData: boolean;
  readonly isLongHeld: boolean;
  readonly isCache: boolean;
  readonly canFailOver: boolean;
  readonly wantsMarks: boolean;
  /** `undefined` if the key is invalid. */
  readonly key: string | undefined;
  readonly ttlSeconds: number;
  /** A view into the message, not a copy. */
  readonly body: Buffer;
}

/** Decodes the calls in a message one at a time, so that the session can pause partway through. */
export class CallReader {
  readonly #message: Buffer;
  #at = 0;

  constructor(message: Buffer) {
    this.#message = message;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#message.length;
  }

  /** Returns `undefined` if the message doesn't contain another complete call. */
  next(): DecodedCall | undefined {
    const message = this.#message;
    const at = this.#at;
    const keyAt = at + CALL.headBytes;
    if (keyAt > message.length) return undefined;
    const bodyAt = keyAt + message.readUInt16LE(at + CALL.keyBytes);
    const end = bodyAt + message.readUInt32LE(at + CALL.bodyBytes);
    if (end > message.length) return undefined;
    this.#at = end;
    const mode = message[at + CALL.mode];
    return {
      id: message.readUInt32LE(at + CALL.id),
      operation: message[at + CALL.operation] as number,
      isQuorum: mode === MODES.QUORUM,
      isInLine: mode === MODES.IN_LINE || mode === MODES.LOCK_IN_LINE,
      isLock: mode === MODES.LOCK || mode === MODES.LOCK_IN_LINE,
      isData: mode === MODES.NO_HOLD,
      isLongHeld: mode === MODES.HOLD,
      isCache: mode === MODES.CACHE,
      canFailOver: mode === MODES.FAILOVER,
      wantsMarks: mode === MODES.MARKS,
      key: keyIn(message, keyAt, bodyAt),
      ttlSeconds: message.readUInt32LE(at + CALL.ttl),
      body: message.subarray(bodyAt, end),
    };
  }
}

const REPLACEMENT = '\ufffd';

function keyIn(message: Buffer, start: number, end: number): string | undefined {
  const key = message.toString('utf8', start, end);
  // U+FFFD may mean invalid UTF-8, but a valid key can also contain it.
  if (key.includes(REPLACEMENT) && !isUtf8(message.subarray(start, end))) return undefined;
  return isClientKey(key) ? key : undefined;
}

export interface CallAnswer {
  readonly id: number;
  readonly status: number;
  /** The outcome in the metrics, if `status` doesn't determine it. */
  readonly outcome?: 'cache_full' | undefined;
  /** Without it, a refusal gets the default code of its status. */
  readonly code?: RefusalCode | undefined;
  /** The value that was read or written. */
  readonly entry?: Entry | undefined;
  /** The current value, if a condition failed. */
  readonly present?: PresentValue | undefined;
  /** The value, the fencing number of a conditional write, or an error message. */
  readonly body?: Uint8Array | undefined;
  /** For errors, the number of seconds to wait before retrying. */
  readonly retryAfter?: number | undefined;
  /** Set with `TIME_STATUS`. */
  readonly clusterId?: string;
}

/** The clock used for the timestamps and remaining TTLs in responses. */
export interface EncodingClock {
  nowMs(): number;
  clusterMs(): number;
  wallAt(ms: number): number;
}

/** Encodes responses as one message. It starts after `MAX_HEAD_BYTES`, which leaves room for a frame header. */
export function encodeAnswers(answers: readonly CallAnswer[], clock: EncodingClock, isCutOff = false): Buffer {
  const nowMs = clock.nowMs();
  const setMs = clock.wallAt(nowMs) - nowMs;
  const tags: string[] = [];
  let bytes = 0;
  for (const answer of answers) {
    const { entry, body } = answer;
    const tag = entry === undefined ? tagOrCode(answer) : entityTag(entry);
    tags.push(tag);
    bytes += ANSWER.headBytes + tag.length + (body === undefined ? 0 : body.byteLength);
  }
  const frame = Buffer.allocUnsafe(MAX_HEAD_BYTES + bytes);
  let at = MAX_HEAD_BYTES;
  for (const [i, answer] of answers.entries()) {
    const { id, status, body } = answer;
    const tag = tags[i] as string;
    const bodyBytes = body === undefined ? 0 : body.byteLength;
    frame.writeUInt32LE(id, at + ANSWER.id);
    frame.writeUInt16LE(isCutOff ? status | CUT_OFF_BIT : status, at + ANSWER.status);
    frame.writeUInt16LE(tag.length, at + ANSWER.tagBytes);
    frame.writeUInt32LE(bodyBytes, at + ANSWER.bodyBytes);
    writeFacts(frame, at, answer, nowMs, setMs, clock);
    at += ANSWER.headBytes;
    if (tag !== '') at += frame.write(tag, at, 'latin1');
    if (body !== undefined) frame.set(body, at);
    at += bodyBytes;
  }
  return frame;
}

function tagOrCode({ status, code, present, clusterId }: CallAnswer): string {
  return hasCodeInTag(status) ? (code ?? codeOfStatus(status)) : (present?.tag ?? clusterId ?? '');
}

/** @param setMs offset of the wall clock from the node's clock */
function writeFacts(
  frame: Buffer,
  at: number,
  { status, entry, present, retryAfter = 0 }: CallAnswer,
  nowMs: number,
  setMs: number,
  clock: EncodingClock,
): void {
  const told = entry ?? present;
  if (told === undefined) {
    frame.fill(0, at + ANSWER.ttl, at + ANSWER.headBytes);
    frame.writeUInt32LE(retryAfter, at + ANSWER.ttl);
    // The manual of 0.10.0 lets a client use request ids only if it finds this.
    if (status === TIME_STATUS) frame.writeUInt32LE(1, at + ANSWER.size);
    if (status === TIME_STATUS || status === LATE_STATUS) frame.writeDoubleLE(clock.clusterMs(), at + ANSWER.created);
    return;
  }
  frame.writeUInt32LE(told.ttlSeconds, at + ANSWER.ttl);
  frame.writeUInt32LE(remainingSeconds(told, nowMs), at + ANSWER.remaining);
  frame.writeUInt32LE(entry === undefined ? 0 : entry.bytes.byteLength, at + ANSWER.size);
  frame.writeDoubleLE(told.createdMs + setMs, at + ANSWER.created);
}
