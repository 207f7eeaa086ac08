// The calls of producers and operators. Each is a step on a draft, so it may run several times.

import { type ClockReading, compareReadings } from '../../basics/version.js';
import {
  type CallOf,
  FULL,
  type JobOutcome,
  LISTED_STATES,
  type ListedCall,
  OK,
  type OutcomeOf,
  UNMET,
} from '../calls.js';
import type { Draft } from '../log/draft.js';
import { type Item, isTask, sizeOfNew, type TaskItem } from '../log/ledger.js';
import { MAX_ROWS_BYTES } from '../log/log-room.js';
import { isReceipt, MAX_MARKS, markOf, marksOf, type Receipt, receiptOf, remembers } from '../tasks/receipts.js';
import { endOf, reportedStateOf, stateOf, type Task, withoutLease, withTtl } from '../tasks/task.js';
import { change } from './attempts.js';
import { messageOf, progressOf } from './listing.js';

/** About what the row of a cancelled task takes besides its id. */
const CANCELLED_ROW_BYTES = 80;
const NO_MARKS: readonly string[] = [];
const ADDED: JobOutcome = { kind: 'added', isNew: true };

export function add(draft: Draft, call: CallOf<'add'>): JobOutcome {
  const { nowMs } = draft;
  const { id, requestId, data } = call;
  const former = draft.get(id);
  // Only this call can have used a generated id. Its task may be done by now, and must not be added again.
  if (former && (id === requestId || remembers(id, former.standing, markOf(requestId)))) return ADDED;
  if (former && (call.isOnce || isLive(former, nowMs))) return { kind: 'added', isNew: false };
  if (!draft.admits(sizeOfNew(id, requestId, data.byteLength), 'new')) return FULL;
  const standing: Task = {
    order: draft.nextOrder(),
    attempts: 0,
    maxAttempts: call.maxAttempts,
    addedMs: nowMs,
    expiresAtMs: nowMs + call.ttlSeconds * 1000,
    // The current millisecond may be almost over, and a delay must not end early.
    dueMs: call.delayMs > 0 ? Math.min(nowMs + call.delayMs + 1, nowMs + call.ttlSeconds * 1000 - 1) : 0,
    requestId,
    marks: former ? marksOf(id, former.standing).slice(0, MAX_MARKS - 1) : NO_MARKS,
    leaseId: '',
    failure: undefined,
    resultSeconds: call.resultSeconds ?? 0,
    limitSeconds: call.limitSeconds ?? 0,
    limitMs: 0,
    workerName: '',
    fence: former?.standing.fence ?? 0,
  };
  draft.write({ id, changedMs: nowMs, standing, data, message: undefined });
  return ADDED;
}

/** Whether all new tasks of a list would fit. */
export function hasRoomForAll(draft: Draft, calls: readonly ListedCall[]): boolean {
  let bytes = 0;
  for (const call of calls)
    if (call.kind === 'add' && draft.get(call.id) === undefined)
      bytes += sizeOfNew(call.id, call.requestId, call.data.byteLength);
  return bytes === 0 || draft.hasRoomFor(bytes, 'new');
}

function isLive(item: Item | undefined, nowMs: number): item is TaskItem {
  return isTask(item) && stateOf(item.task, nowMs) !== 'expired';
}

export function restore(draft: Draft, { id, ttlSeconds }: CallOf<'restore'>): JobOutcome {
  const item = draft.get(id);
  if (!isTask(item) || stateOf(item.task, draft.nowMs) !== 'aside') return UNMET;
  change(draft, id, { ...withTtl(withoutLease(item.task), draft.nowMs, ttlSeconds), attempts: 0, dueMs: 0 });
  return OK;
}

export function cancel(draft: Draft, { id, requestId }: CallOf<'cancel'>): JobOutcome {
  const item = draft.get(id);
  if (remembers(id, item?.standing, markOf(requestId))) return OK;
  if (!isLive(item, draft.nowMs)) return UNMET;
  writeCancelled(draft, item, requestId);
  return OK;
}

function writeCancelled(draft: Draft, { id, task }: TaskItem, requestId = ''): void {
  const standing = receiptOf(id, task, draft.nowMs, 'cancelled', [requestId, task.leaseId].filter(Boolean));
  draft.write({ id, changedMs: draft.nowMs, standing, data: undefined, message: undefined });
}

/** Cancels one segment's worth of the tasks that were added before the first page's call. The cursor is that place. */
export function clear(draft: Draft, cursor: string | undefined): JobOutcome {
  const start = cursor === undefined ? draft.nextOrder() : readingIn(cursor);
  const items: TaskItem[] = [];
  let bytes = 0;
  for (const item of tasksBefore(draft, start)) {
    bytes += CANCELLED_ROW_BYTES + Buffer.byteLength(item.id) + 13 * item.task.marks.length;
    if (bytes > MAX_ROWS_BYTES) break;
    items.push(item);
  }
  for (const item of items) writeCancelled(draft, item);
  return { kind: 'cleared', count: items.length, cursor: bytes > MAX_ROWS_BYTES ? cursorOf(start) : undefined };
}

function* tasksBefore({ ledger }: Draft, start: ClockReading): Iterable<TaskItem> {
  for (const state of LISTED_STATES) {
    for (const item of ledger.index.from(state)) {
      if (compareReadings(item.task.order, start) < 0) yield item;
      else if (state !== 'delayed') break;
    }
  }
}

export function readingIn(cursor: string): ClockReading {
  const [ms = 0, logical = 0] = cursor.split('.').map(Number);
  return { ms, logical };
}

export function cursorOf({ ms, logical }: ClockReading): string {
  return `${ms}.${logical}`;
}

export function get(draft: Draft, { id, isAwaited = false }: CallOf<'get'>): JobOutcome {
  const { nowMs } = draft;
  const item = draft.get(id);
  if (item === undefined) return UNMET;
  const { standing } = item;
  if (!isReceipt(standing)) return describe(draft, item as TaskItem, isAwaited);
  if (!isShown(standing.resultSeconds, standing.endedMs, nowMs, isAwaited)) return UNMET;
  return outcomeOfReceipt(id, standing, item.data && draft.read(item.data));
}

/** Without a result TTL, only a wait sees a task after its end. */
function isShown(resultSeconds: number, endMs: number, nowMs: number, isAwaited: boolean): boolean {
  return nowMs < endMs + resultSeconds * 1000 || (isAwaited && resultSeconds === 0);
}

function describe(draft: Draft, item: TaskItem, isAwaited: boolean): JobOutcome {
  const { nowMs } = draft;
  const { task } = item;
  const data = isAwaited ? undefined : item.data && draft.read(item.data);
  const state = reportedStateOf(task, nowMs);
  // So far this end follows only from the time. A node whose time is a little behind could still lease the task.
  const hasJustEnded = state !== reportedStateOf(task, draft.situation.last?.timeMs ?? nowMs);
  if (hasJustEnded && (state === 'aside' || state === 'expired')) draft.commit();
  if (!isShown(task.resultSeconds, endOf(task), nowMs, isAwaited)) return UNMET;
  const { attempts, failure } = state === 'running' ? task : withoutLease(task);
  const progress = progressOf(task, nowMs);
  return {
    kind: 'task',
    state,
    attempts,
    failure,
    message: messageOf(draft, item, failure),
    mark: markOf(task.requestId),
    leftMs: Math.max(task.expiresAtMs - nowMs, progress.leaseMs ?? 0),
    own: data && { data },
    ...progress,
  };
}

export function outcomeOfReceipt(id: string, receipt: Receipt, data: Uint8Array | undefined): OutcomeOf<'task'> {
  const [mark = ''] = marksOf(id, receipt);
  return { kind: 'task', state: receipt.state, attempts: receipt.attempts, mark, data };
}
