// The calls of workers, from `take` to `done` or `retry`. Each is a step on a draft, so it may run several times.

import { MAX_WIRE_TTL_S } from '../../basics/limits.js';
import { type CallOf, FULL, type JobOutcome, OK, type OutcomeOf, UNMET } from '../calls.js';
import type { Draft } from '../log/draft.js';
import { isTask, type TaskItem } from '../log/ledger.js';
import { AS_BEFORE } from '../log/segment-codec.js';
import { MAX_MARKS, markOf, receiptOf, remembers, requeuedMark } from '../tasks/receipts.js';
import { isOverLimit, reportedStateOf, stateOf, type Task, withoutLease, withTtl } from '../tasks/task.js';
import { attemptIdOf } from './listing.js';

/** A lease outlasts the time limit by this much, so that a worker that is alive can report the failure. */
const REPORT_S = 1;

const EMPTY: JobOutcome = { kind: 'empty' };
const DONE: JobOutcome = { kind: 'ok', isSetAside: false, state: 'done' };

type Leased = Pick<CallOf<'renew'>, 'id' | 'leaseId'>;

/** Writes a task's next state. Its error message stays for as long as it describes the last failure. */
export function change(draft: Draft, id: string, task: Task, message?: Uint8Array): void {
  const kept = task.failure === 'error' ? AS_BEFORE : undefined;
  draft.write({ id, changedMs: draft.nowMs, standing: task, data: AS_BEFORE, message: message ?? kept });
}

/** A repeated take finds the lease of the first. */
export function take(draft: Draft, call: CallOf<'take'>): JobOutcome {
  const { nowMs, ledger } = draft;
  const { leaseId, worker: workerName = '' } = call;
  const own = ledger.index.leases.get(leaseId);
  const { item, data } = own ? { item: own, data: own.data && draft.read(own.data) } : (nextFor(draft, leaseId) ?? {});
  if (item === undefined) return EMPTY;
  const { id, task: former } = item;
  if (draft.block !== undefined) return draft.block;
  const task = {
    ...(own ? former : withoutLease(former)),
    attempts: former.attempts + Number(own === undefined),
    // A take is only repeated before its worker has started, so the time limit starts again too.
    limitMs: former.limitSeconds > 0 ? nowMs + former.limitSeconds * 1000 : 0,
    workerName: own ? workerName || former.workerName : workerName,
    fence: Math.max(draft.clusterMs, former.fence + 1),
  };
  const outcome = lease(draft, id, task, call);
  return Object.assign(outcome, { data, isNew: own === undefined, hasMore: ledger.index.waiting > 0 });
}

/** Returns the next task that the take may get, with its payload. */
function nextFor(draft: Draft, leaseId: string): { readonly item: TaskItem; readonly data: Uint8Array } | undefined {
  const { nowMs, ledger } = draft;
  for (let item = ledger.index.firstFor(leaseId); item !== undefined; item = ledger.index.firstFor(leaseId)) {
    const data = item.data && draft.read(item.data);
    // The index may have been read with a later time than the log has. And a segment may expire just before its task.
    if (stateOf(item.task, nowMs) !== 'waiting') ledger.replace(item.id, item, nowMs);
    else if (data === undefined) change(draft, item.id, { ...withoutLease(item.task), expiresAtMs: nowMs });
    else return { item, data };
  }
  return undefined;
}

/** A lease never gets shorter, because a delayed copy of an earlier call may arrive after a renewal. */
function lease(draft: Draft, id: string, task: Task, call: CallOf<'take' | 'renew'>): OutcomeOf<'leased'> {
  const { nowMs } = draft;
  const { leaseId, leaseSeconds } = call;
  const { attempts, maxAttempts, fence, resultSeconds, limitSeconds } = task;
  const mostSeconds = limitSeconds > 0 ? Math.ceil((task.limitMs - nowMs) / 1000) + REPORT_S : leaseSeconds;
  const dueMs = Math.max(task.dueMs, nowMs + Math.min(leaseSeconds, mostSeconds) * 1000);
  change(draft, id, { ...task, leaseId, dueMs });
  draft.grantsLease = true;
  return { kind: 'leased', id, attempts, maxAttempts, leaseMs: dueMs - nowMs, fence, resultSeconds, limitSeconds };
}

export function renew(draft: Draft, call: CallOf<'renew'>): JobOutcome {
  return asWorker(draft, call, ({ id, task }) => {
    const renewed = call.isFinished ? { ...task, limitMs: draft.nowMs + MAX_WIRE_TTL_S * 1000 } : task;
    return draft.situation.block ?? lease(draft, id, renewed, call);
  });
}

export function done(draft: Draft, call: CallOf<'done'>): JobOutcome {
  return asWorker(draft, call, ({ id, task, data }) => {
    const { nowMs } = draft;
    const wantsResult = task.resultSeconds > 0;
    if (call.failure && wantsResult)
      return giveBack(draft, id, { ...returned(task, nowMs, Number.POSITIVE_INFINITY), failure: call.failure });
    const result = wantsResult ? call.data : undefined;
    const growth = (result?.byteLength ?? 0) - (data?.length ?? 0);
    if (growth > 0 && !draft.admits(growth, 'result')) return FULL;
    const standing = receiptOf(id, task, nowMs, 'done', []);
    draft.write({ id, changedMs: nowMs, standing, data: result, message: undefined });
    return DONE;
  });
}

/** A full node does without the error's message. */
export function retry(draft: Draft, call: CallOf<'retry'>): JobOutcome {
  const { nowMs } = draft;
  const fail = ({ id, task }: TaskItem): JobOutcome => {
    const next = returned(task, nowMs, call.delayMs);
    if (isOverLimit(task, nowMs)) return giveBack(draft, id, { ...next, failure: 'time_limit' });
    const message = call.data && draft.admits(call.data.byteLength, 'new') ? call.data : undefined;
    return giveBack(draft, id, { ...next, failure: message ? 'error' : 'no_message' }, message);
  };
  return asWorker(draft, call, fail, true);
}

export function postpone(draft: Draft, call: Leased & Pick<CallOf<'postpone'>, 'delayMs' | 'fence'>): JobOutcome {
  return asWorker(draft, call, ({ id, task }) =>
    task.fence === (call.fence ?? task.fence) ? giveBack(draft, id, postponed(task, draft.nowMs, call.delayMs)) : UNMET,
  );
}

/** Undoes a take whose caller has stopped waiting. */
export function release(draft: Draft, { leaseId }: CallOf<'release'>): JobOutcome {
  const id = draft.ledger.index.leases.get(leaseId)?.id;
  return id === undefined ? UNMET : postpone(draft, { id, leaseId, delayMs: 0 });
}

/** Ends somebody else's attempt. The task remembers that, for a repeat of this call and for the worker. */
export function requeue(draft: Draft, { id, attemptId, ttlSeconds }: CallOf<'requeue'>): JobOutcome {
  const { nowMs } = draft;
  const item = draft.get(id);
  const mark = requeuedMark(attemptId);
  if (!isTask(item) || stateOf(item.task, nowMs) !== 'running' || attemptIdOf(item.task) !== attemptId)
    return { kind: 'unmet', why: remembers(id, item?.standing, mark) ? 'requeued' : 'ended' };
  const marks = [mark, ...item.task.marks].slice(0, MAX_MARKS - 1);
  change(draft, id, { ...postponed(withTtl(item.task, nowMs, ttlSeconds), nowMs, 0), marks });
  return OK;
}

/** Runs the step only while the caller has the lease. Otherwise says how the lease has ended. */
function asWorker(
  draft: Draft,
  { id, leaseId }: Leased,
  step: (item: TaskItem) => JobOutcome,
  mayBeLate = false,
): JobOutcome {
  const { nowMs } = draft;
  const item = draft.get(id);
  if (isTask(item) && item.task.leaseId === leaseId) {
    const isLate = isOverLimit(item.task, nowMs);
    if (stateOf(item.task, nowMs) === 'running' && (mayBeLate || !isLate)) return step(item);
    return isLate ? { kind: 'unmet', why: 'time_limit' } : UNMET;
  }
  const mark = markOf(leaseId);
  if (remembers(id, item?.standing, requeuedMark(mark))) return { kind: 'unmet', why: 'requeued' };
  return remembers(id, item?.standing, mark) ? { kind: 'unmet', why: 'cancelled' } : UNMET;
}

function giveBack(draft: Draft, id: string, task: Task, message?: Uint8Array): JobOutcome {
  change(draft, id, task, message);
  const state = reportedStateOf(task, draft.nowMs);
  return { kind: 'ok', isSetAside: state === 'aside', state };
}

/** Ends the lease, and gives its attempt back. */
function postponed(task: Task, nowMs: number, delayMs: number): Task {
  const failure = delayMs > 0 && nowMs + delayMs >= task.expiresAtMs ? 'postponed' : task.failure;
  return { ...returned(task, nowMs, delayMs), attempts: task.attempts - 1, failure, workerName: '' };
}

/** Ends the lease. A delay that reaches the task's expiry sets it aside. */
function returned(task: Task, nowMs: number, delayMs: number): Task {
  // A task that has outlived its TTL expires only now, so its outcome is kept from now.
  const expiresAtMs = Math.max(task.expiresAtMs, nowMs);
  const dueMs = Math.min(nowMs + delayMs, expiresAtMs);
  return { ...task, leaseId: '', expiresAtMs, dueMs: dueMs > nowMs ? dueMs : 0 };
}
