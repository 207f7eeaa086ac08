// The stored format of a segment: CBOR items without field names, followed by the bytes that its rows bring.
//
//     segment = 1, header, row, …, bytes
//     header  = nonce, time, until, previous, its until, first, order's ms, its counter, closed until, closed at,
//               is importing, converted at, tally's hour, [count, …], expired now, new ids, purpose, rows, size of the bytes
//     row     = id, changed, data, message, and then 0 and a task, or 1 (done) or 2 (cancelled) and a receipt
//     task    = order's ms, its counter, attempts, max attempts, added, expires, due, request id, marks, lease id,
//               failure, result TTL, time limit, its end, worker, fence
//     receipt = attempts, marks, result TTL, ended, kept until, fence
//
// `data` and `message` are 0 for "as before", 1 for "none", or else their size plus 2.

import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import type { ClockReading } from '../../basics/version.js';
import { CborInput, CborOutput } from '../../wire/cbor-stream.js';
import { FAILURES } from '../calls.js';
import { isReceipt, type Receipt, type Standing } from '../tasks/receipts.js';
import type { Task } from '../tasks/task.js';
import { KEPT_HOURS, type Tally } from './tally.js';

const FORMAT = 1;
const ANY = Number.MAX_SAFE_INTEGER;
const MAX_TEXT_BYTES = 1024;
const NO_MARKS: readonly string[] = [];

/**
 * What a segment needs room for, in the order in which a full node refuses it. Segments store the position.
 *
 * - `new`: tasks or error messages.
 * - `result`: results that are larger than their tasks.
 * - `work`: rows that replace other rows, so it adds only garbage.
 * - `upkeep`: rows that free room, or that the queue must not lose.
 */
export const PURPOSES = ['new', 'result', 'work', 'upkeep'] as const;
export type SegmentPurpose = (typeof PURPOSES)[number];

/**
 * All times are in **log time**, unless they say otherwise. It starts at the cluster time, but never jumps: each segment
 * adds the time that its proposer knows to have passed.
 */
export interface Header {
  /** Lets a proposer recognize its own segment. */
  readonly nonce: number;
  readonly timeMs: number;
  /** When the segment expires. No segment expires before its predecessor. */
  readonly untilMs: number;
  /** The name of the predecessor. Empty if this segment starts a log. */
  readonly previous: string;
  readonly previousUntilMs: number;
  /** The first segment that is still needed. Empty if that is this one. */
  readonly first: string;
  /** The last place that a task has got. */
  readonly lastOrder: ClockReading;
  /** The voters were blocked at the cluster time `closedAtMs`, so an unknown lease may run until `closedUntilMs`. */
  readonly closedUntilMs: number;
  readonly closedAtMs: number;
  /** Set while segments outside this log may have tasks that it lacks. Nodes then keep them. */
  readonly isImporting: boolean;
  /** Only for 0.10.0: the cluster time at which the log had all tasks in that release's format, or 0. */
  readonly convertedMs: number;
  readonly tally: Tally;
  /** How many tasks have expired since the predecessor, including those that were set aside. */
  readonly expiredNow: number;
  /** How many ids the segment adds to the queue. */
  readonly newIds: number;
  readonly purpose: SegmentPurpose;
}

/** In a row, leaves the data or the message where an earlier row has put it. */
export const AS_BEFORE = 'as before';

/** The whole state of one id. `data` is a task's payload, or a receipt's result. */
export interface Row<Bytes> {
  readonly id: string;
  /** A copy of a row keeps this time. */
  readonly changedMs: number;
  readonly standing: Standing;
  readonly data: Bytes | typeof AS_BEFORE | undefined;
  readonly message: Bytes | typeof AS_BEFORE | undefined;
}

/** A range of the bytes behind a segment's rows, counted from the first of them. */
export interface Span {
  readonly start: number;
  readonly length: number;
}

export interface DecodedSegment {
  readonly header: Header;
  readonly rows: readonly Row<Span>[];
  /** The size of the bytes behind the rows. */
  readonly tailBytes: number;
}

/** The most that a row usually takes besides its texts and its bytes. */
export const ROW_BYTES = 80;

/** Estimates a row's size, without its bytes. */
export function bytesOfRow({ id, standing }: Row<Span>): number {
  const bytes = ROW_BYTES + Buffer.byteLength(id) + 13 * standing.marks.length;
  if (isReceipt(standing)) return bytes;
  const { requestId, leaseId, workerName } = standing;
  return bytes + (requestId === id ? 0 : requestId.length) + leaseId.length + workerName.length;
}

export function encodeSegment(header: Header, rows: readonly Row<Span>[], tail: readonly Uint8Array[]): Uint8Array {
  const out = new CborOutput();
  out.count(FORMAT);
  writeHeader(out, header);
  out.count(rows.length);
  out.count(tail.reduce((sum, { byteLength }) => sum + byteLength, 0));
  for (const row of rows) writeRow(out, row);
  return Buffer.concat([out.take(), ...tail]);
}

/** Returns `undefined` if the bytes are no segment. */
export function decodeHeader(bytes: Uint8Array): Header | undefined {
  return readHeader(new CborInput(bytes));
}

export function decodeSegment(bytes: Uint8Array): DecodedSegment | undefined {
  const input = new CborInput(bytes);
  const header = readHeader(input);
  const count = input.count(bytes.byteLength);
  const tailBytes = input.count(bytes.byteLength);
  const rows: Row<Span>[] = [];
  const tail = { start: 0 };
  while (rows.length < count && !input.isFaulty) rows.push(readRow(input, tail));
  return header && !input.isFaulty && tail.start === tailBytes ? { header, rows, tailBytes } : undefined;
}

/** @param tailBytes see `DecodedSegment` */
export function bytesAt(segment: Uint8Array, tailBytes: number, { start, length }: Span): Uint8Array {
  const from = segment.byteLength - tailBytes + start;
  return segment.subarray(from, from + length);
}

function writeHeader(out: CborOutput, header: Header): void {
  out.count(header.nonce);
  out.count(header.timeMs);
  out.count(header.untilMs);
  out.text(header.previous);
  out.count(header.previousUntilMs);
  out.text(header.first);
  out.count(header.lastOrder.ms);
  out.count(header.lastOrder.logical);
  out.count(header.closedUntilMs);
  out.count(header.closedAtMs);
  out.count(Number(header.isImporting));
  out.count(header.convertedMs);
  out.count(header.tally.hour);
  out.list(header.tally.counts.length);
  for (const count of header.tally.counts) out.count(count);
  out.count(header.expiredNow);
  out.count(header.newIds);
  out.count(PURPOSES.indexOf(header.purpose));
}

function readHeader(input: CborInput): Header | undefined {
  if (input.count(FORMAT) !== FORMAT) return undefined;
  const header = {
    nonce: input.count(ANY),
    timeMs: input.count(ANY),
    untilMs: input.count(ANY),
    previous: input.text(MAX_TEXT_BYTES),
    previousUntilMs: input.count(ANY),
    first: input.text(MAX_TEXT_BYTES),
    lastOrder: { ms: input.count(ANY), logical: input.count(ANY) },
    closedUntilMs: input.count(ANY),
    closedAtMs: input.count(ANY),
    isImporting: input.count(1) === 1,
    convertedMs: input.count(ANY),
    tally: { hour: input.count(ANY), counts: input.items(KEPT_HOURS, (from) => from.count(ANY)) },
    expiredNow: input.count(ANY),
    newIds: input.count(ANY),
    purpose: PURPOSES[input.count(PURPOSES.length - 1)] as SegmentPurpose,
  };
  return input.isFaulty ? undefined : header;
}

function writeRow(out: CborOutput, { id, changedMs, standing, data, message }: Row<Span>): void {
  out.text(id);
  out.count(changedMs);
  writeSpan(out, data);
  writeSpan(out, message);
  if (isReceipt(standing)) writeReceipt(out, standing);
  else writeTask(out, id, standing);
}

function readRow(input: CborInput, tail: { start: number }): Row<Span> {
  const id = input.text(MAX_TEXT_BYTES);
  const changedMs = input.count(ANY);
  const data = readSpan(input, tail);
  const message = readSpan(input, tail);
  const kind = input.count(2);
  const standing = kind === 0 ? readTask(input, id) : readReceipt(input, kind === 1 ? 'done' : 'cancelled');
  return { id, changedMs, standing, data, message };
}

function writeSpan(out: CborOutput, span: Row<Span>['data']): void {
  if (span === AS_BEFORE) out.count(0);
  else out.count(span === undefined ? 1 : span.length + 2);
}

function readSpan(input: CborInput, tail: { start: number }): Row<Span>['data'] {
  const code = input.count(MAX_VALUE_BYTES);
  if (code < 2) return code === 0 ? AS_BEFORE : undefined;
  const span = { start: tail.start, length: code - 2 };
  tail.start += span.length;
  return span;
}

function writeTask(out: CborOutput, id: string, task: Task): void {
  out.count(0);
  out.count(task.order.ms);
  out.count(task.order.logical);
  out.count(task.attempts);
  out.count(task.maxAttempts);
  out.count(task.addedMs);
  out.count(task.expiresAtMs);
  out.count(task.dueMs);
  out.text(task.requestId === id ? '' : task.requestId);
  out.text(task.marks.join());
  out.text(task.leaseId);
  out.count(task.failure === undefined ? 0 : FAILURES.indexOf(task.failure) + 1);
  out.count(task.resultSeconds);
  out.count(task.limitSeconds);
  out.count(task.limitMs);
  out.text(task.workerName);
  out.count(task.fence);
}

function readTask(input: CborInput, id: string): Task {
  return {
    order: { ms: input.count(ANY), logical: input.count(ANY) },
    attempts: input.count(ANY),
    maxAttempts: input.count(ANY),
    addedMs: input.count(ANY),
    expiresAtMs: input.count(ANY),
    dueMs: input.count(ANY),
    requestId: input.text(MAX_TEXT_BYTES) || id,
    marks: readMarks(input),
    leaseId: input.text(MAX_TEXT_BYTES),
    failure: FAILURES[input.count(ANY) - 1],
    resultSeconds: input.count(ANY),
    limitSeconds: input.count(ANY),
    limitMs: input.count(ANY),
    workerName: input.word(MAX_TEXT_BYTES),
    fence: input.count(ANY),
  };
}

function writeReceipt(out: CborOutput, receipt: Receipt): void {
  out.count(receipt.state === 'done' ? 1 : 2);
  out.count(receipt.attempts);
  out.text(receipt.marks.join());
  out.count(receipt.resultSeconds);
  out.count(receipt.endedMs);
  out.count(receipt.keptUntilMs);
  out.count(receipt.fence);
}

function readReceipt(input: CborInput, state: Receipt['state']): Receipt {
  return {
    state,
    attempts: input.count(ANY),
    marks: readMarks(input),
    resultSeconds: input.count(ANY),
    endedMs: input.count(ANY),
    keptUntilMs: input.count(ANY),
    fence: input.count(ANY),
  };
}

function readMarks(input: CborInput): readonly string[] {
  const text = input.text(MAX_TEXT_BYTES);
  return text === '' ? NO_MARKS : text.split(',');
}
