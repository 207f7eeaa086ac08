import { NO_BYTES } from '../../basics/entry.js';
import { type RefusalCode, statusOfCode } from '../../contract/error-codes.js';
import {
  type AsideTask,
  type Failure,
  type JobOutcome,
  type ListedTask,
  MAX_TASK_BYTES,
  type OutcomeOf,
  type QueueStats,
} from '../../jobs/calls.js';
import { OVER_SHARE_TEXT, retryAfterOf, undecidedCode } from '../../network/http/conditions.js';
import { LATE_TEXT } from '../../network/http/deadlines.js';
import { valueJson } from './inline-values.js';
import type { ListedTaskJson, QueueStatsJson, SetAsideTaskJson, TakenTaskJson, TaskStatusJson } from './job-schemas.js';

/** The answer to a call on a counter or a queue, for HTTP and sessions alike. */
export interface JobAnswer {
  readonly status: number;
  readonly code?: RefusalCode;
  readonly body: string;
  readonly isJson: boolean;
  /** In seconds. */
  readonly retryAfter?: number;
}

export function success(json: object, status = 200): JobAnswer {
  return { status, body: JSON.stringify(json), isJson: true };
}

export function refusal(code: RefusalCode, text: string): JobAnswer {
  const status = statusOfCode(code);
  return { status, code, body: text, isJson: false, ...(status === 503 && { retryAfter: 1 }) };
}

const LOST = {
  ended: refusal('lease_lost', 'Nothing was changed: the lease has ended, so another worker may get the task'),
  cancelled: refusal('task_cancelled', 'Nothing was changed: the task was cancelled'),
  requeued: refusal('task_requeued', 'Nothing was changed: the task was requeued, so another worker may get it'),
  time_limit: refusal('time_limit_passed', 'Nothing was changed: the attempt has passed its time limit'),
} as const;

export const FAILURE_TEXTS: Readonly<Record<Exclude<Failure, 'error'>, string>> = {
  no_message: 'the attempt failed, and no message was saved',
  worker_lost: 'the worker died or hung: it did not report before its lease or time limit ended',
  time_limit: 'the attempt passed its time limit',
  result_too_large: `the work was done, but its result is too large: the limit is ${MAX_TASK_BYTES} bytes`,
  storage_full: 'the work was done, but the nodes had no room for its result',
  postponed: 'the task was postponed beyond its TTL',
};

export function failure(
  outcome: JobOutcome,
  unknownText = 'Outcome unknown: it is safe to repeat the call',
): JobAnswer {
  switch (outcome.kind) {
    case 'unmet':
      return LOST[outcome.why ?? 'ended'];
    case 'declined':
      return refusal('unavailable', `Nothing was changed: ${outcome.why}`);
    case 'undecided':
      return {
        ...refusal(undecidedCode(outcome), `Nothing was changed: ${outcome.why}`),
        retryAfter: retryAfterOf(outcome),
      };
    case 'overloaded':
      return refusal('unavailable', 'Nothing was changed: too many calls are waiting for the voters');
    case 'late':
      return refusal('deadline_passed', LATE_TEXT);
    case 'full':
      return refusal('storage_full', outcome.isOverShare ? OVER_SHARE_TEXT : 'Node storage capacity exceeded');
    default:
      return refusal('outcome_unknown', unknownText);
  }
}

function secondsOf(ms: number): number {
  return Math.floor(ms / 1000);
}

export function leaseSecondsOf({ leaseMs }: OutcomeOf<'leased'>): number {
  return secondsOf(leaseMs);
}

export function taskJson(task: OutcomeOf<'leased'>, leaseId: string, waitedMs: number): TakenTaskJson {
  return {
    id: task.id,
    attempts: task.attempts,
    max_attempts: task.maxAttempts,
    lease_id: leaseId,
    lease: leaseSecondsOf(task),
    waited_ms: waitedMs,
    fence: task.fence,
    result_ttl: task.resultSeconds || undefined,
    time_limit: task.limitSeconds || undefined,
    ...valueJson(task.data ?? NO_BYTES),
  };
}

function errorJson({
  failure,
  message,
}: Pick<ListedTask, 'failure' | 'message'>): Pick<TaskStatusJson, 'failure' | 'error' | 'error_base64'> {
  if (failure !== 'error') return failure ? { failure, error: FAILURE_TEXTS[failure] } : {};
  if (message === undefined) return errorJson({ failure: 'no_message' });
  const json = valueJson(message);
  return 'value' in json ? { failure, error: json.value } : { failure, error_base64: json.value_base64 };
}

export function asideJson(task: AsideTask): SetAsideTaskJson {
  const { id, attempts, ageMs, leftMs, data } = task;
  return { id, attempts, age: secondsOf(ageMs), expires_in: secondsOf(leftMs), ...errorJson(task), ...valueJson(data) };
}

function progressJson(
  task: ListedTask | OutcomeOf<'task'>,
): Pick<ListedTaskJson, 'worker' | 'attempt_id' | 'lease_ends_in' | 'due_in'> {
  const { worker, attemptId, leaseMs, delayMs } = task;
  const [leaseSeconds, delaySeconds] = [leaseMs, delayMs].map((ms) => ms && Math.ceil(ms / 1000));
  return { worker, attempt_id: attemptId, lease_ends_in: leaseSeconds, due_in: delaySeconds };
}

export function listedJson(task: ListedTask): ListedTaskJson {
  return { ...asideJson(task), state: task.state === 'aside' ? 'set_aside' : task.state, ...progressJson(task) };
}

function stateJson(state: OutcomeOf<'task'>['state']): TaskStatusJson['state'] {
  return state === 'aside' ? 'set_aside' : state;
}

export function statusJson(id: string, task: OutcomeOf<'task'>): TaskStatusJson {
  const json = task.data?.byteLength ? valueJson(task.data) : undefined;
  const result = json && ('value' in json ? { result: json.value } : { result_base64: json.value_base64 });
  const details = task.own && {
    age: secondsOf(task.ageMs ?? 0),
    ...progressJson(task),
    ...valueJson(task.own.data),
  };
  return { id, state: stateJson(task.state), attempts: task.attempts, ...errorJson(task), ...details, ...result };
}

/** The answer to `retry` and `postpone`. */
export function returnAnswer(outcome: JobOutcome): JobAnswer {
  if (outcome.kind !== 'ok') return failure(outcome);
  return success({ set_aside: outcome.isSetAside, state: outcome.state && stateJson(outcome.state) });
}

export function statsJson(name: string, stats: QueueStats): QueueStatsJson {
  const { waiting, running, delayed, aside, expired, oldestMs } = stats;
  const age = waiting > 0 ? secondsOf(oldestMs) : null;
  return { name, waiting, running, delayed, set_aside: aside, expired, oldest_age: age };
}
