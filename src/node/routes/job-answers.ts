import type { Entry } from '../../gossip/basics/entry.js';
import type { JobOutcome, ListedTask, QueueStats } from '../../jobs/calls.js';
import { decodeTask, nameOfTask, type Task } from '../../jobs/task.js';
import type { QueueStatsJson, SetAsideTaskJson, TakenTaskJson } from '../api-client/job-answers.js';
import { retryAfterOf } from '../http/conditions.js';
import { valueJson } from './inline-values.js';

/** The answer to a call on a counter or a queue, for HTTP and sessions alike. */
export interface JobAnswer {
  readonly status: number;
  readonly body: string;
  readonly isJson: boolean;
  /** In seconds. */
  readonly retryAfter?: number;
}

export function success(json: object, status = 200): JobAnswer {
  return { status, body: JSON.stringify(json), isJson: true };
}

export function refusal(status: number, text: string): JobAnswer {
  return { status, body: text, isJson: false, ...(status === 503 && { retryAfter: 1 }) };
}

export function failure(
  outcome: JobOutcome,
  unknownText = 'Outcome unknown: it is safe to repeat the call',
): JobAnswer {
  switch (outcome.kind) {
    case 'unmet':
      return refusal(409, 'Nothing was changed: the lease has ended, so another worker may get the task');
    case 'declined':
      return refusal(503, `Nothing was changed: ${outcome.why}`);
    case 'undecided':
      return { ...refusal(503, `Nothing was changed: ${outcome.why}`), retryAfter: retryAfterOf(outcome) };
    case 'overloaded':
      return refusal(503, 'Nothing was changed: too many calls are waiting for the voters');
    case 'full':
      return refusal(507, 'Node storage capacity exceeded');
    default:
      return refusal(504, unknownText);
  }
}

function secondsOf(ms: number): number {
  return Math.floor(ms / 1000);
}

function leaseOf({ dueMs }: Task, { createdMs }: Entry): number {
  return secondsOf(dueMs - createdMs);
}

/** @param entry what a renewal wrote */
export function leaseJson(entry: Entry | undefined): { readonly lease: number } | undefined {
  const task = decodeTask(entry);
  return entry && task && { lease: leaseOf(task, entry) };
}

/** @param entry what a take wrote */
export function taskJson(entry: Entry | undefined, waitedMs: number): TakenTaskJson | undefined {
  const [task, name] = [decodeTask(entry), entry && nameOfTask(entry.key)];
  if (entry === undefined || task === undefined || name === undefined) return undefined;
  return {
    id: name.id,
    attempts: task.attempts,
    max_attempts: task.maxAttempts,
    lease_id: task.leaseId,
    lease: leaseOf(task, entry),
    waited_ms: waitedMs,
    fence: entry.version.ms,
    ...valueJson(task.data),
  };
}

export function asideJson({ id, attempts, ageMs, leftMs, data }: ListedTask): SetAsideTaskJson {
  return { id, attempts, age: secondsOf(ageMs), expires_in: secondsOf(leftMs), ...valueJson(data) };
}

export function statsJson(name: string, { waiting, running, delayed, aside, oldestMs }: QueueStats): QueueStatsJson {
  return { name, waiting, running, delayed, set_aside: aside, oldest_age: waiting > 0 ? secondsOf(oldestMs) : null };
}
