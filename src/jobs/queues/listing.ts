import { NO_BYTES } from '../../basics/entry.js';
import {
  type Failure,
  LISTED_STATES,
  type ListedState,
  type ListedTask,
  MAX_TASK_BYTES,
  type OutcomeOf,
  PAGE,
  type QueueStats,
} from '../calls.js';
import type { Item, Ledger, Part, TaskItem } from '../log/ledger.js';
import { type Tally, totalOf } from '../log/tally.js';
import type { Place, QueueIndex } from '../tasks/queue-index.js';
import { markOf } from '../tasks/receipts.js';
import { stateOf, type Task, withoutLease } from '../tasks/task.js';

export interface PageQuery {
  readonly state?: ListedState | undefined;
  readonly cursor?: string | undefined;
  readonly size?: number | undefined;
}

export type Page = Pick<OutcomeOf<'tasks'>, 'tasks' | 'cursor'>;

/** A queue at one time: either a draft, or this node's copy. */
export interface QueueView {
  readonly ledger: Ledger;
  readonly nowMs: number;
  readonly tally: Tally;
  read(part: Part): Uint8Array | undefined;
}

export function statsOf({ ledger, nowMs, tally }: QueueView): QueueStats {
  return { ...ledger.index.stats(nowMs), expired: totalOf(tally, nowMs) + ledger.countUnfinished(nowMs) };
}

/** The time doesn't depend on the queue's length. */
export function pageOf(view: QueueView, query: PageQuery): Page {
  const tasks: ListedTask[] = [];
  let bytes = 0;
  for (const [state, item] of itemsOf(view.ledger.index, query)) {
    const task = listed(view, item, state);
    bytes += task.data.byteLength + (task.message?.byteLength ?? 0);
    if (tasks.length === (query.size ?? PAGE) || (tasks.length > 0 && bytes > MAX_TASK_BYTES))
      return { tasks, cursor: cursorOf(state, item) };
    tasks.push(task);
  }
  return { tasks, cursor: undefined };
}

function* itemsOf(index: QueueIndex<TaskItem>, query: PageQuery): Iterable<readonly [ListedState, TaskItem]> {
  const start = query.cursor === undefined ? undefined : startOf(query.cursor);
  for (const state of query.state ? [query.state] : LISTED_STATES.slice(start?.section)) {
    const first = start && LISTED_STATES[start.section] === state ? start : undefined;
    for (const item of index.from(state, first)) yield [state, item];
  }
}

function listed(view: QueueView, item: TaskItem, state: ListedState): ListedTask {
  const task = state === 'running' ? item.task : withoutLease(item.task);
  const { attempts, failure } = task;
  const data = (item.data && view.read(item.data)) ?? NO_BYTES;
  const leftMs = Math.max(0, task.expiresAtMs - view.nowMs);
  const message = messageOf(view, item, failure);
  return { id: item.id, state, attempts, failure, message, leftMs, data, ...progressOf(task, view.nowMs) };
}

export function messageOf(view: QueueView, { message }: Item, failure: Failure | undefined): Uint8Array | undefined {
  return failure === 'error' ? message && view.read(message) : undefined;
}

/** What both a listing and `get` say about a task that hasn't ended. */
export function progressOf(
  task: Task,
  nowMs: number,
): Pick<ListedTask, 'ageMs' | 'worker' | 'attemptId' | 'leaseMs' | 'delayMs'> {
  const state = stateOf(task, nowMs);
  const waitMs = task.dueMs - nowMs;
  return {
    ageMs: Math.max(0, nowMs - task.addedMs),
    worker: task.workerName || undefined,
    ...(state === 'running' && { attemptId: attemptIdOf(task), leaseMs: waitMs }),
    // A delay is stored with a spare millisecond.
    ...(state === 'delayed' && { delayMs: Math.max(1, waitMs - 1) }),
  };
}

/**
 * The attempt's number can't name it, because the next worker gets the same number after a requeue. The lease id would
 * let a reader finish the task.
 */
export function attemptIdOf({ leaseId }: Task): string {
  return markOf(leaseId);
}

/** A cursor is the next task's place. It means the same on every node. */
function cursorOf(state: ListedState, { id, task: { order, dueMs } }: Place): string {
  return [order.ms, order.logical, LISTED_STATES.indexOf(state), dueMs, Buffer.from(id).toString('base64url')].join(
    '.',
  );
}

/** A cursor of the `aside` call has only the first two parts. */
function startOf(cursor: string): Place & { readonly section: number } {
  const [ms, logical, section = LISTED_STATES.indexOf('aside'), dueMs = 0, id = ''] = cursor.split('.');
  const task = { order: { ms: Number(ms), logical: Number(logical) }, dueMs: Number(dueMs) };
  return { id: Buffer.from(id, 'base64url').toString(), task, section: Number(section) };
}
