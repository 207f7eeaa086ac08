import type { Entry } from '../gossip/basics/entry.js';
import { RESERVED_PREFIX } from '../gossip/basics/reserved-keys.js';
import type { ClockReading } from '../gossip/basics/version.js';
import type { NewValue } from '../gossip/wire/conditional-change.js';
import { isQueueName, isTaskId } from './calls.js';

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
  readonly data: Uint8Array;
}

export type TaskFacts = Omit<Task, 'data' | 'requestId' | 'earlierAdds'>;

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

export interface TaskName {
  readonly queue: string;
  readonly id: string;
}

export function keyOfTask({ queue, id }: TaskName): string {
  return `${RESERVED_PREFIX}${queue}/${id}`;
}

/** Splits a reserved key. Returns `undefined` if it isn't a task's key. */
export function nameOfTask(key: string): TaskName | undefined {
  const slash = key.indexOf('/', RESERVED_PREFIX.length);
  const [queue, id] = [key.slice(RESERVED_PREFIX.length, slash), key.slice(slash + 1)];
  return slash >= 0 && isQueueName(queue) && isTaskId(id) ? { queue, id } : undefined;
}

/** A later release may append fields. */
const HEAD = /^task1(?: \d{1,16}){7} [\w-]{1,64} [\w-]{0,64}(?: |$)/;
/** The line is padded to its greatest length, so that a take needs no room on a full node. */
export const HEAD_BYTES = 216;
const MAX_HEAD_BYTES = 512;
const LINE_FEED = 10;

/**
 * Encodes a task as one line of fields, followed by its data. Times count from the write. A voter dates a write no
 * earlier than it happened, so a lease never ends early, whatever the clocks show.
 */
export function encodeTask(task: Task, nowMs: number): NewValue {
  const { order, attempts, maxAttempts, requestId, leaseId, data } = task;
  const ageMs = Math.max(0, nowMs - task.addedMs);
  const leftMs = Math.max(0, task.expiresAtMs - nowMs);
  const waitMs = Math.max(0, task.dueMs - nowMs);
  const fields = [order.ms, order.logical, attempts, maxAttempts, ageMs, leftMs, waitMs, requestId, leaseId];
  const leaseMs = leaseId === '' ? 0 : waitMs;
  const ttlSeconds = ttlOf(task, nowMs);
  const holdSeconds = Math.ceil(Math.max(0, leaseMs - 1) / 1000);
  const earlier = ` ${task.earlierAdds.join()}`.trimEnd();
  const head = `task1 ${fields.join(' ')}${earlier}`.padEnd(HEAD_BYTES + earlier.length);
  return { bytes: Buffer.concat([Buffer.from(`${head}\n`), data]), ttlSeconds, holdSeconds };
}

/** Returns the seconds until both the task's TTL and its lease have ended. */
export function ttlOf({ expiresAtMs, leaseId, dueMs }: Task, nowMs: number): number {
  const leftMs = Math.max(expiresAtMs, leaseId === '' ? 0 : dueMs) - nowMs;
  // Subtract the millisecond that the decider adds to every TTL. Otherwise an hour could grow to 3,601 seconds.
  return Math.max(1, Math.ceil((leftMs - 1) / 1000));
}

/** Returns a value's first line, or an empty string if that is too long. */
export function headOf({ bytes }: Entry): string {
  const start = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.byteLength, MAX_HEAD_BYTES));
  return start.toString('latin1', 0, Math.max(0, start.indexOf(LINE_FEED)));
}

/** Returns `undefined` for no value, a receipt, or anything that a client of an earlier release has written. */
export function decodeTask(entry: Entry | undefined): Task | undefined {
  if (entry === undefined) return undefined;
  const { bytes, createdMs } = entry;
  const head = headOf(entry);
  if (!HEAD.test(head)) return undefined;
  const [, ms, logical, attempts, maxAttempts, ageMs, leftMs, waitMs, requestId = '', leaseId = '', earlier] =
    head.split(' ', 11);
  return {
    order: { ms: Number(ms), logical: Number(logical) },
    attempts: Number(attempts),
    maxAttempts: Number(maxAttempts),
    addedMs: createdMs - Number(ageMs),
    expiresAtMs: createdMs + Number(leftMs),
    dueMs: waitMs === '0' ? 0 : createdMs + Number(waitMs),
    requestId,
    earlierAdds: earlier ? earlier.split(',') : [],
    leaseId,
    data: bytes.subarray(head.length + 1),
  };
}
