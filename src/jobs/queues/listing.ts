import { LISTED_STATES, type ListedState, type ListedTask, MAX_TASK_BYTES, type OutcomeOf, PAGE } from '../calls.js';
import { markOf } from './receipts.js';
import { stateOf, type Task, type TaskName, withoutLease } from './task.js';
import type { Place, QueueIndex } from './task-index.js';
import type { TaskKeys } from './task-keys.js';

export interface PageQuery {
  readonly queue: string;
  readonly state?: ListedState | undefined;
  readonly cursor?: string | undefined;
  readonly size?: number | undefined;
}

/** Lists this node's copy of a queue. The time doesn't depend on the queue's length. */
export function pageOf(keys: TaskKeys, index: QueueIndex | undefined, query: PageQuery, nowMs: number): Page {
  const tasks: ListedTask[] = [];
  let bytes = 0;
  for (const [state, place] of index ? placesOf(index, query) : []) {
    const task = listed(keys, { queue: query.queue, id: place.id }, state, nowMs);
    if (task === undefined) continue;
    bytes += task.data.byteLength + (task.message?.byteLength ?? 0);
    if (tasks.length === (query.size ?? PAGE) || (tasks.length > 0 && bytes > MAX_TASK_BYTES))
      return { tasks, cursor: cursorOf(LISTED_STATES.indexOf(state), place) };
    tasks.push(task);
  }
  return { tasks, cursor: undefined };
}

function* placesOf(index: QueueIndex, { state: wanted, cursor }: PageQuery): Iterable<readonly [ListedState, Place]> {
  const start = cursor === undefined ? undefined : startOf(cursor);
  for (const state of wanted ? [wanted] : LISTED_STATES.slice(start?.section)) {
    const first = start && LISTED_STATES[start.section] === state ? start : undefined;
    for (const place of index.from(state, first)) yield [state, place];
  }
}

export type Page = Pick<OutcomeOf<'tasks'>, 'tasks' | 'cursor'>;

function listed(keys: TaskKeys, name: TaskName, state: ListedState, nowMs: number): ListedTask | undefined {
  const stored = keys.stored(name);
  if (stored === undefined || stateOf(stored, nowMs) !== state) return undefined;
  const task = state === 'running' ? stored : withoutLease(stored);
  const [{ attempts, failure, data }, message] = [task, keys.storedMessage(name, task)];
  const leftMs = Math.max(0, task.expiresAtMs - nowMs);
  return { id: name.id, state, attempts, failure, message, leftMs, data, ...progressOf(task, nowMs) };
}

/** What both a listing and `get` say about a task that hasn't ended. */
export function progressOf(
  task: Task,
  nowMs: number,
): Pick<ListedTask, 'ageMs' | 'worker' | 'attemptId' | 'leaseMs' | 'delayMs'> {
  const [state, waitMs] = [stateOf(task, nowMs), task.dueMs - nowMs];
  return {
    ageMs: Math.max(0, nowMs - task.addedMs),
    worker: task.workerName || undefined,
    ...(state === 'running' && { attemptId: attemptIdOf(task), leaseMs: waitMs }),
    ...(state === 'delayed' && { delayMs: waitMs }),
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
function cursorOf(section: number, { order, addedMs, dueMs, id }: Place): string {
  return [order.ms, order.logical, section, Math.max(0, dueMs - addedMs), Buffer.from(id).toString('base64url')].join(
    '.',
  );
}

/** A cursor of the `aside` call has only the first two parts. */
function startOf(cursor: string): Place & { readonly section: number } {
  const [ms, logical, section = LISTED_STATES.indexOf('aside'), dueMs = 0, id = ''] = cursor.split('.');
  const order = { ms: Number(ms), logical: Number(logical) };
  return {
    order,
    section: Number(section),
    addedMs: 0,
    dueMs: Number(dueMs),
    id: Buffer.from(id, 'base64url').toString(),
  };
}
