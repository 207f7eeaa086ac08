import type { Entry } from '../../basics/entry.js';
import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { ClockReading } from '../../basics/version.js';
import type { NewValue } from '../../wire/conditional-change.js';
import { FAILURES, type Failure, isQueueName, isTaskId } from '../calls.js';

/** How long a wait can still learn the outcome of a task that has no result TTL. */
export const OUTCOME_S = 60;
const MIN_OUTCOME_S = 10;

/** Everything that the cluster knows about a task. It is the value of one key. Times are local. */
export interface Task {
  /** The task's place in its queue: the cluster time at which it was added. */
  readonly order: ClockReading;
  /** How often the task has been taken. */
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly addedMs: number;
  /** Nobody can take the task after this time. A worker that has it may still finish. */
  readonly expiresAtMs: number;
  /** The end of the lease or delay, or 0 if there is none. */
  readonly dueMs: number;
  /** Identifies the call that added the task. */
  readonly requestId: string;
  /** The marks of the calls that added earlier tasks with this id. See `receipts.ts`. */
  readonly earlierAdds: readonly string[];
  /** Identifies the last lease. Empty if the task hasn't been taken, or was given back. */
  readonly leaseId: string;
  /** Why the last recorded attempt failed. `withoutLease` records a lease that has run out. */
  readonly failure: Failure | undefined;
  /** How long the outcome is kept, or 0. */
  readonly resultSeconds: number;
  /** The time limit of each attempt, or 0. */
  readonly limitSeconds: number;
  /** When the last attempt reaches that limit. */
  readonly limitMs: number;
  /** The name of the worker that has the task, or whose attempt failed last. May be empty. */
  readonly workerName: string;
  /** Links to the task before it in its list, or is empty. The first take clears it. See `list-order.ts`. */
  readonly after: string;
  readonly data: Uint8Array;
}

export type TaskFacts = Omit<Task, 'data' | 'requestId' | 'earlierAdds' | 'limitSeconds' | 'limitMs' | 'workerName'>;

export type TaskState = 'waiting' | 'running' | 'delayed' | 'aside' | 'expired';

/** The state follows from the time, so the end of a lease or a delay needs no write. */
export function stateOf(task: TaskFacts, nowMs: number): TaskState {
  if (nowMs < task.dueMs && task.leaseId !== '') return 'running';
  if (nowMs >= task.expiresAtMs) return 'expired';
  if (isExhausted(task)) return 'aside';
  return nowMs < task.dueMs ? 'delayed' : 'waiting';
}

/** Whether the task has no attempts left, or no time for another. */
function isExhausted({ attempts, maxAttempts, dueMs, expiresAtMs }: TaskFacts): boolean {
  return attempts >= maxAttempts || dueMs >= expiresAtMs;
}

/** Like `stateOf`, but a task that was set aside doesn't get a second outcome when it expires. */
export function reportedStateOf(task: TaskFacts, nowMs: number): TaskState {
  const state = stateOf(task, nowMs);
  if (state !== 'expired') return state;
  return task.attempts >= task.maxAttempts || (task.leaseId === '' && isExhausted(task)) ? 'aside' : state;
}

export function isOverLimit({ limitSeconds, limitMs }: Task, nowMs: number): boolean {
  return limitSeconds > 0 && nowMs >= limitMs;
}

/** For a task that isn't running: records the end of its last lease, if its worker never reported. */
export function withoutLease(task: Task): Task {
  return task.leaseId === '' ? task : { ...task, leaseId: '', dueMs: 0, failure: 'worker_lost' };
}

/** Leaves the task at least `seconds` to be taken. */
export function withTtl(task: Task, nowMs: number, seconds: number): Task {
  return { ...task, expiresAtMs: Math.max(task.expiresAtMs, nowMs + seconds * 1000) };
}

export interface TaskName {
  readonly queue: string;
  readonly id: string;
}

export function keyOfTask({ queue, id }: TaskName): string {
  return `${RESERVED_PREFIX}${queue}/${id}`;
}

/** Splits a reserved key without checking its parts. That is enough to look up a known task. */
export function splitKey(key: string): TaskName {
  const slash = key.indexOf('/', RESERVED_PREFIX.length);
  return { queue: slash < 0 ? '' : key.slice(RESERVED_PREFIX.length, slash), id: key.slice(slash + 1) };
}

export function isTaskName({ queue, id }: TaskName): boolean {
  return isQueueName(queue) && isTaskId(id);
}

/** Splits a reserved key. Returns `undefined` if it isn't a task's key. */
export function nameOfTask(key: string): TaskName | undefined {
  const name = splitKey(key);
  return isTaskName(name) ? name : undefined;
}

/** A later release may append fields. */
const HEAD = new RegExp(
  `^task1${' (\\d{1,16})'.repeat(7)} ([\\w-]{1,64}) ([\\w-]{0,64})${'(?: ([^ ]*))?'.repeat(7)}(?: |$)`,
);
/** The line is padded to its greatest length, so that a take needs no room on a full node. */
export const HEAD_BYTES = 216;
/** Extra padding for a task that has a result TTL or a time limit. */
const OPTIONS_BYTES = 32;
const MAX_HEAD_BYTES = 512;
const LINE_FEED = 10;
const CUT = '…';
const CUT_BYTES = Buffer.byteLength(CUT);

export type EncodedTask = NewValue & { readonly ttlSeconds: number };

/**
 * Encodes a task as one line of fields, followed by its data. Times count from the write. A voter dates a write no
 * earlier than it happened, so a lease never ends early, whatever the clocks show.
 *
 * @param maxSeconds the key outlives the task by `keptMsOf`, but only within this maximum TTL
 */
export function encodeTask(task: Task, nowMs: number, maxSeconds: number): EncodedTask {
  const { order, attempts, maxAttempts, requestId, leaseId, failure, resultSeconds, limitSeconds, data } = task;
  const ageMs = Math.max(0, nowMs - task.addedMs);
  const leftMs = Math.max(0, task.expiresAtMs - nowMs);
  const waitMs = Math.max(0, task.dueMs - nowMs);
  const fields = [order.ms, order.logical, attempts, maxAttempts, ageMs, leftMs, waitMs, requestId, leaseId];
  const leaseMs = leaseId === '' ? 0 : waitMs;
  const ttlSeconds = Math.max(ttlOf(task, nowMs), Math.min(ttlOf(task, nowMs - keptMsOf(task)), maxSeconds));
  const holdSeconds = Math.ceil(Math.max(0, leaseMs - 1) / 1000);
  const earlier = task.earlierAdds.join();
  const options =
    resultSeconds + limitSeconds > 0 ? `${resultSeconds} ${limitSeconds} ${Math.max(0, task.limitMs - nowMs)}` : '';
  const line = `task1 ${fields.join(' ')} ${earlier} ${failure ? FAILURES.indexOf(failure) : ''} ${options || '  '} `;
  const size = HEAD_BYTES + earlier.length + (options ? OPTIONS_BYTES : 0);
  const name = nameField(task.workerName, size - line.length);
  const after = nameField(task.after, Number.POSITIVE_INFINITY);
  // Only a long id with many marks is too long. Such a task goes without its link.
  const rest = after && line.length + name.length + after.length < MAX_HEAD_BYTES - 1 ? `${name} ${after}` : name;
  const head = (rest ? line + rest : line.trimEnd()).padEnd(size);
  const bytes = Buffer.allocUnsafe(head.length + 1 + data.byteLength);
  bytes.set(data, bytes.write(`${head}\n`, 'latin1'));
  return { bytes, ttlSeconds, holdSeconds };
}

/** Returns a name's UTF-8 bytes as Latin-1 text, cut to fit the padding. Tabs stand for spaces, which separate fields. */
function nameField(name: string, room: number): string {
  if (name === '' || room <= CUT_BYTES) return '';
  const bytes = Buffer.from(name.replaceAll(' ', '\t'));
  if (bytes.length <= room) return bytes.toString('latin1');
  let end = room - CUT_BYTES;
  while (((bytes[end] ?? 0) & 0xc0) === 0x80) end--;
  return bytes.toString('latin1', 0, end + bytes.write(CUT, end));
}

function nameIn(field: string | undefined): string {
  return field ? Buffer.from(field, 'latin1').toString().replaceAll('\t', ' ') : '';
}

/** How long a task's outcome is kept. A short TTL shortens this time to save memory. */
export function keptMsOf({ resultSeconds, addedMs, expiresAtMs }: Task): number {
  return resultSeconds * 1000 || Math.min(Math.max(MIN_OUTCOME_S * 1000, expiresAtMs - addedMs), OUTCOME_S * 1000);
}

/** Returns the seconds until both the task's TTL and its lease have ended. */
export function ttlOf({ expiresAtMs, leaseId, dueMs }: Task, nowMs: number): number {
  const leftMs = Math.max(expiresAtMs, leaseId === '' ? 0 : dueMs) - nowMs;
  // Subtract the millisecond that the decider adds to every TTL. Otherwise an hour could grow to 3,601 seconds.
  return Math.max(1, Math.ceil((leftMs - 1) / 1000));
}

/** Whether a value starts with this ASCII text. */
export function hasTag(bytes: Uint8Array, tag: string): boolean {
  for (let at = 0; at < tag.length; at++) if (bytes[at] !== tag.charCodeAt(at)) return false;
  return true;
}

/** Returns a value's first line, or an empty string if that is too long. */
export function headOf(bytes: Uint8Array): string {
  const start = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.byteLength, MAX_HEAD_BYTES));
  return start.toString('latin1', 0, Math.max(0, start.indexOf(LINE_FEED)));
}

/** Returns `undefined` for no value, a receipt, or any other value that isn't a task. */
export function decodeTask(entry: Entry | undefined): Task | undefined {
  if (entry === undefined) return undefined;
  const { bytes, createdMs } = entry;
  if (!hasTag(bytes, 'task1 ')) return undefined;
  const head = headOf(bytes);
  const fields = HEAD.exec(head);
  if (fields === null) return undefined;
  const [, ms, logical, attempts, maxAttempts, ageMs, leftMs, waitMs, requestId = '', leaseId = '', earlier] = fields;
  const [failure, resultSeconds, limitSeconds, limitMs, name, after] = fields.slice(11);
  return {
    order: { ms: Number(ms), logical: Number(logical) },
    attempts: Number(attempts),
    maxAttempts: Number(maxAttempts),
    addedMs: createdMs - Number(ageMs),
    // A write is dated a millisecond ahead, which must not revive an expired task.
    expiresAtMs: createdMs + (Number(leftMs) || -1),
    dueMs: waitMs === '0' ? 0 : createdMs + Number(waitMs),
    requestId,
    earlierAdds: earlier ? earlier.split(',') : [],
    leaseId,
    failure: failure ? FAILURES[Number(failure)] : undefined,
    resultSeconds: Number(resultSeconds) || 0,
    limitSeconds: Number(limitSeconds) || 0,
    limitMs: createdMs + (Number(limitMs) || -1),
    workerName: nameIn(name),
    after: nameIn(after),
    data: bytes.subarray(head.length + 1),
  };
}
