import type { ClockReading } from '../../basics/version.js';
import type { Failure } from '../calls.js';

/** How long a wait can still learn the outcome of a task that has no result TTL. */
export const OUTCOME_S = 60;
const MIN_OUTCOME_S = 10;

/** The state of a task that hasn't been done or cancelled. Times are in the time of its queue's log. */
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
  /** The marks of its requeued leases, and of the calls on earlier tasks with this id. See `receipts.ts`. */
  readonly marks: readonly string[];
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
  /** The fencing number of the last lease, also of an earlier task with this id. */
  readonly fence: number;
}

export type TaskState = 'waiting' | 'running' | 'delayed' | 'aside' | 'expired';

/** The state follows from the time, so the end of a lease or a delay needs no write. */
export function stateOf(task: Task, nowMs: number): TaskState {
  if (nowMs < task.dueMs && task.leaseId !== '') return 'running';
  if (nowMs >= task.expiresAtMs) return 'expired';
  if (isExhausted(task)) return 'aside';
  return nowMs < task.dueMs ? 'delayed' : 'waiting';
}

/** Whether the task has no attempts left, or no time for another. */
function isExhausted({ attempts, maxAttempts, dueMs, expiresAtMs }: Task): boolean {
  return attempts >= maxAttempts || dueMs >= expiresAtMs;
}

/** Like `stateOf`, but a task that was set aside doesn't get a second outcome when it expires. */
export function reportedStateOf(task: Task, nowMs: number): TaskState {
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

/** How long a task's outcome is kept. A short TTL shortens this time to save memory. */
export function keptMsOf({ resultSeconds, addedMs, expiresAtMs }: Task): number {
  return resultSeconds * 1000 || Math.min(Math.max(MIN_OUTCOME_S * 1000, expiresAtMs - addedMs), OUTCOME_S * 1000);
}

/** Returns when both the task's TTL and its lease have ended. */
export function endOf({ expiresAtMs, leaseId, dueMs }: Task): number {
  return Math.max(expiresAtMs, leaseId === '' ? 0 : dueMs);
}
