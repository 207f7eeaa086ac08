// Only for 0.10.0, which stores each task under a key of its own. Delete this folder with that release.
//
//     queue/NAME/ID       "task1" and its fields, a line feed and the data; or "done1" and a receipt
//     queue/NAME!MARK     the task's last error message
//     queue/NAME!expired  the tally
//
// A task's times are milliseconds from the write.

import type { Entry } from '../../basics/entry.js';
import { isReservedKey, RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import { FAILURES, isQueueName, isTaskId } from '../calls.js';
import type { Row } from '../log/segment-codec.js';
import { extended, KEPT_HOURS, NO_TALLY, type Tally } from '../log/tally.js';
import { MAX_MARKS, markOf, type Receipt } from '../tasks/receipts.js';
import type { Task } from '../tasks/task.js';

const TASK = new RegExp(
  `^task1${' (\\d{1,16})'.repeat(7)} ([\\w-]{1,64}) ([\\w-]{0,64})${'(?: ([^ ]*))?'.repeat(7)}(?: |$)`,
);
const RECEIPT = /^done1 ([\w,-]+) (done|cancelled) (\d{1,4}) (\d{1,10})(?: |$)/;
const TALLY = /^expired1 (\d{1,13}) ([\d,]+)(?: |$)/;
const MAX_LINE_BYTES = 512;
const LINE_FEED = 10;
const HOUR_MS = 3_600_000;

/** Splits a reserved key. `id` is set if it is a task's. Returns `undefined` for the keys of logs and places. */
export function splitOlderKey(key: string): { readonly queue: string; readonly id?: string } | undefined {
  const rest = key.slice(RESERVED_PREFIX.length);
  const at = rest.search(/[/!#]/);
  const queue = rest.slice(0, at);
  if (at < 0 || rest[at] === '#' || !isQueueName(queue)) return undefined;
  const id = rest.slice(at + 1);
  return rest[at] === '/' && isTaskId(id) ? { queue, id } : { queue };
}

export function isOlderKey(key: string): boolean {
  return isReservedKey(key) && splitOlderKey(key) !== undefined;
}

export function keyOfTask(queue: string, id: string): string {
  return `${RESERVED_PREFIX}${queue}/${id}`;
}

export function keyOfMessage(queue: string, id: string, { requestId }: Task): string {
  return `${RESERVED_PREFIX}${queue}!${markOf(`${requestId} ${id}`)}`;
}

export function keyOfTally(queue: string): string {
  return `${RESERVED_PREFIX}${queue}!expired`;
}

function lineOf(bytes: Uint8Array): string {
  const start = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.byteLength, MAX_LINE_BYTES));
  return start.toString('latin1', 0, Math.max(0, start.indexOf(LINE_FEED)));
}

export type OlderRow = Row<Uint8Array> & { readonly data: Uint8Array };

/**
 * Returns a task or a receipt, without its message.
 *
 * @param leadMs the log's time minus the local time
 */
export function rowOf(id: string, entry: Entry, leadMs: number): OlderRow | undefined {
  const line = lineOf(entry.bytes);
  const changedMs = Math.ceil(entry.createdMs + leadMs);
  const standing = taskIn(line, entry, changedMs) ?? receiptIn(line, entry, changedMs);
  return standing && { id, changedMs, standing, data: entry.bytes.subarray(line.length + 1), message: undefined };
}

function taskIn(line: string, { version }: Entry, writtenMs: number): Task | undefined {
  const fields = TASK.exec(line);
  if (fields === null) return undefined;
  const [, ms, logical, attempts, maxAttempts, ageMs, leftMs, waitMs, requestId = '', leaseId = '', marks] = fields;
  const [failure, resultSeconds, limitSeconds, limitMs, name = ''] = fields.slice(11);
  return {
    order: { ms: Number(ms), logical: Number(logical) },
    attempts: Number(attempts),
    maxAttempts: Number(maxAttempts),
    addedMs: Math.max(0, writtenMs - Number(ageMs)),
    // A write is dated a millisecond ahead, which must not revive an expired task.
    expiresAtMs: writtenMs + (Number(leftMs) || -1),
    dueMs: waitMs === '0' ? 0 : writtenMs + Number(waitMs),
    requestId,
    marks: marks ? marks.split(',', MAX_MARKS - 1) : [],
    leaseId,
    failure: failure ? FAILURES[Number(failure)] : undefined,
    resultSeconds: Number(resultSeconds) || 0,
    limitSeconds: Number(limitSeconds) || 0,
    limitMs: writtenMs + (Number(limitMs) || -1),
    // Tabs stand for spaces, which separate the fields.
    workerName: Buffer.from(name, 'latin1').toString().replaceAll('\t', ' '),
    fence: version.ms,
  };
}

function receiptIn(line: string, { version, ttlSeconds }: Entry, writtenMs: number): Receipt | undefined {
  const [, marks = '', state, attempts, resultSeconds] = RECEIPT.exec(line) ?? [];
  if (state !== 'done' && state !== 'cancelled') return undefined;
  return {
    state,
    attempts: Number(attempts),
    marks: marks.split(',', MAX_MARKS),
    resultSeconds: Number(resultSeconds),
    endedMs: writtenMs,
    keptUntilMs: writtenMs + ttlSeconds * 1000,
    fence: version.ms,
  };
}

export interface OlderTally extends Tally {
  /** It has counted the expiries before this cluster time. */
  readonly untilMs: number;
}

/** @param leadMs the log's time minus the cluster time */
export function tallyIn(entry: Entry | undefined, leadMs: number): OlderTally {
  const [, throughS, counts] = TALLY.exec(entry ? lineOf(entry.bytes) : '') ?? [];
  if (counts === undefined) return { ...NO_TALLY, untilMs: 0 };
  const throughMs = Math.max(0, Number(throughS) * 1000 + leadMs);
  const { hour } = extended(NO_TALLY, throughMs, 1);
  const tally = extended({ hour, counts: counts.split(',', KEPT_HOURS).map(Number) }, throughMs, 0);
  return { ...tally, untilMs: (Number(throughS) + 1) * 1000 };
}

/** Adds two tallies up, as of `nowMs`. */
export function sumOf(a: Tally, b: Tally, nowMs: number): Tally {
  const latestMs = Math.max(nowMs, a.hour * HOUR_MS, b.hour * HOUR_MS);
  const first = extended(a, latestMs, 0).counts;
  const second = extended(b, latestMs, 0).counts;
  const counts = Array.from({ length: KEPT_HOURS }, (_, back) => (first[back] ?? 0) + (second[back] ?? 0));
  return extended({ hour: Math.floor(latestMs / HOUR_MS), counts }, latestMs, 0);
}
