import type { Entry } from '../../basics/entry.js';
import { type ClockReading, compareReadings } from '../../basics/version.js';
import type { Update, UpdateOutcome } from '../../consensus/conditional-writer.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import {
  type CallOf,
  FULL,
  type JobOutcome,
  LATE,
  type OutcomeOf,
  PAGE,
  type QueueCall,
  type QueueStats,
  UNMET,
} from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { Attempts } from './attempts.js';
import type { Drafts } from './drafts.js';
import type { ExpiredTasks } from './expired-tasks.js';
import { newPlace } from './list-order.js';
import { type Page, type PageQuery, pageOf, progressOf } from './listing.js';
import { addsIn, decodeReceipt, markOf, receiptOf, remembers } from './receipts.js';
import { QueueRoom } from './room.js';
import {
  decodeTask,
  type EncodedTask,
  keyOfTask,
  reportedStateOf,
  stateOf,
  type Task,
  withoutLease,
  withTtl,
} from './task.js';
import type { TaskIndex } from './task-index.js';
import { entryIn, type Step, TaskKeys } from './task-keys.js';

/** `clear` cancels a page of tasks at a time, and returns a cursor after this long. */
const CLEAR_MS = 1000;

const OK: JobOutcome = { kind: 'ok', isSetAside: false };

/**
 * Runs the calls on queues, on the coordinator. Each change is one conditional write on the task's key, which checks
 * the task's state. So two coordinators can't lease a task twice, and every call may be repeated.
 */
export class Queues {
  readonly #clock: ClusterClock;
  readonly #keys: TaskKeys;
  readonly #index: TaskIndex;
  readonly #attempts: Attempts;
  readonly #room: QueueRoom;
  readonly #drafts: Drafts;
  readonly #expired: ExpiredTasks;

  constructor(parts: JobParts, index: TaskIndex, drafts: Drafts, expired: ExpiredTasks) {
    this.#clock = parts.clock;
    this.#keys = new TaskKeys(parts);
    this.#index = index;
    this.#room = new QueueRoom(parts.store);
    this.#drafts = drafts;
    this.#expired = expired;
    this.#attempts = new Attempts(parts.clock, this.#keys, index);
  }

  run(call: QueueCall): JobOutcome | Promise<JobOutcome> {
    switch (call.kind) {
      case 'add':
        return this.#room.admitTask(call, (hasRoom) => this.#add(call, hasRoom));
      case 'take':
        return this.#attempts.take(call);
      case 'renew':
        return this.#attempts.renew(call);
      case 'done':
        return this.#room.admitResult(call, () => this.#attempts.done(call));
      case 'retry':
        return this.#attempts.retry(call);
      case 'postpone':
        return this.#attempts.postpone(call, call.delayMs, call.fence);
      case 'release':
        return this.#attempts.release(call);
      case 'restore':
        return this.#restore(call);
      case 'requeue':
        return this.#attempts.requeue(call).then(outcomeOf);
      case 'get':
        return this.#get(call);
      case 'cancel':
        return this.#cancel(call);
      case 'clear':
        return this.#clear(call);
      case 'stats':
        return { kind: 'stats', ...this.stats(call.queue) };
      case 'aside':
        return this.#aside(call);
      case 'tasks':
        return { kind: 'tasks', ...this.page(call) };
      case 'queues':
        return this.#queues(call);
    }
  }

  async #add(call: CallOf<'add'>, hasRoom: boolean): Promise<JobOutcome> {
    const { id, requestId, ttlSeconds } = call;
    const order = newPlace(this.#clock);
    const encode = (nowMs: number): EncodedTask => this.#keys.encode(newTask(call, order, [], nowMs), nowMs);
    const drafted = hasRoom && this.#drafts.write(call, encode);
    if (drafted) return drafted;
    let isFree = false;
    const plan: Update['plan'] = (present, wasUsed, heldMs) => {
      const nowMs = this.#clock.nowMs();
      isFree = !isTaken(call, present, wasUsed, nowMs);
      // A task that nobody has taken may be a draft on a single voter, so it is written again.
      const own = id === requestId ? decodeTask(present) : undefined;
      if (own?.attempts === 0 && stateOf(own, nowMs) !== 'expired') return this.#keys.encode(own, nowMs);
      if (!isFree || !hasRoom) return 'keep';
      return this.#keys.encode(newTask(call, order, addsIn(present), nowMs), nowMs, id === requestId ? 0 : heldMs);
    };
    const isLikelyKept = !hasRoom || (this.#index.queue(call.queue)?.tasks.has(id) ?? false);
    const outcome = await this.#keys.writer.update(keyOfTask(call), {
      plan,
      ttlSeconds,
      isUnfenced: true,
      isLikelyKept,
      untilMs: call.untilMs,
    });
    if (outcome.kind === 'kept')
      return isFree ? FULL : { kind: 'added', isNew: id === requestId || remembers(outcome.present, requestId) };
    return outcome.kind === 'changed' ? { kind: 'added', isNew: true } : outcome;
  }

  async #restore(call: CallOf<'restore'>): Promise<JobOutcome> {
    const step: Step = (task, nowMs) =>
      stateOf(task, nowMs) === 'aside'
        ? { ...withTtl(withoutLease(task), nowMs, call.ttlSeconds), attempts: 0, dueMs: 0 }
        : 'keep';
    return outcomeOf(await this.#keys.change(call, step));
  }

  /** @param call only a call with `isAwaited` sees the outcome of a task that is gone and had no result TTL */
  async #get(call: CallOf<'get'>): Promise<JobOutcome> {
    const outcome = await this.#keys.change(call, recordEnd, 'rare');
    if (outcome.kind !== 'changed' && outcome.kind !== 'kept') return outcome;
    const [entry, nowMs] = [entryIn(outcome), this.#clock.nowMs()];
    const [task, receipt] = [decodeTask(entry), decodeReceipt(entry)];
    if (receipt && (receipt.keptMs === undefined ? call.isAwaited : nowMs < receipt.keptMs)) return receipt.outcome;
    if (entry === undefined || task === undefined) return UNMET;
    // The task may have ended while the voters answered.
    if (recordEnd(task, nowMs, entry) !== 'keep') return this.#get(call);
    const isGone = task.resultSeconds === 0 && stateOf(task, nowMs) === 'expired';
    return isGone && !call.isAwaited ? UNMET : this.#describe(call, task, nowMs);
  }

  async #describe(call: CallOf<'get'>, task: Task, nowMs: number): Promise<JobOutcome> {
    const state = reportedStateOf(task, nowMs);
    const shown = state === 'running' ? task : withoutLease(task);
    const progress = progressOf(task, nowMs);
    const leftMs = Math.max(task.expiresAtMs - nowMs, progress.leaseMs ?? 0);
    const [{ attempts, failure }, message] = [shown, await this.#keys.readMessage(call, shown)];
    const [mark, own] = [markOf(task.requestId), call.isAwaited ? undefined : { data: Buffer.from(task.data) }];
    return { kind: 'task', state, attempts, failure, message, mark, leftMs, own, ...progress };
  }

  async #cancel(call: CallOf<'cancel'>): Promise<JobOutcome> {
    const { id, requestId } = call;
    const step: Step = (task, nowMs, present) =>
      remembers(present, requestId) ? 'keep' : cancelled(id, task, nowMs, requestId);
    const outcome = await this.#keys.change(call, step);
    return outcome.kind === 'kept' && remembers(outcome.present, requestId) ? OK : outcomeOf(outcome);
  }

  /** Cancels the tasks that were added before the first page's call. The cursor is that time. */
  async #clear({ queue, cursor, untilMs }: CallOf<'clear'>): Promise<JobOutcome> {
    const start = cursor === undefined ? newPlace(this.#clock) : readingIn(cursor);
    // The writes below need no deadline, because they spare every task that is added after `start`.
    if (cursor === undefined && this.#clock.isPast(untilMs)) return LATE;
    const isOld = ({ order }: Pick<Task, 'order'>): boolean => compareReadings(order, start) < 0;
    const cancel = ({ id }: { readonly id: string }): Promise<UpdateOutcome> =>
      this.#keys.change({ queue, id }, (task, nowMs) => (isOld(task) ? cancelled(id, task, nowMs) : 'keep'));
    const tasks = [...(this.#index.queue(queue)?.tasks.values() ?? [])].filter(
      (task) => task.state !== 'expired' && isOld(task),
    );
    const endMs = this.#clock.monotonicMs() + CLEAR_MS;
    let count = 0;
    for (let at = 0; at < tasks.length; at += PAGE) {
      if (this.#clock.monotonicMs() >= endMs) return { kind: 'cleared', count, cursor: cursorOf(start) };
      const outcomes = (await Promise.all(tasks.slice(at, at + PAGE).map(cancel))).map(outcomeOf);
      count += outcomes.filter((outcome) => outcome === OK).length;
      const failure = outcomes.find((outcome) => outcome !== OK && outcome !== UNMET);
      if (failure !== undefined) return count > 0 ? { kind: 'cleared', count, cursor: cursorOf(start) } : failure;
      // A lone node decides without any I/O, so let other calls run.
      await this.#clock.sleep(0);
    }
    return { kind: 'cleared', count };
  }

  #aside(call: CallOf<'aside'>): JobOutcome {
    const { tasks, cursor } = this.page({ ...call, state: 'aside' });
    return { kind: 'aside', tasks, cursor: cursor && cursorOf(readingIn(cursor)) };
  }

  /** Lists this node's copy of a queue. */
  page(query: PageQuery): Page {
    return pageOf(this.#keys, this.#index.queue(query.queue), query, this.#clock.nowMs());
  }

  /** Counts this node's copy of a queue. */
  stats(queue: string): QueueStats {
    return { ...this.#index.stats(queue), expired: this.#expired.countOf(queue) };
  }

  /** Also lists the empty queues whose tasks have expired lately. */
  #queues({ prefix, cursor = '' }: CallOf<'queues'>): JobOutcome {
    const first = cursor > prefix ? cursor : prefix;
    const names = new Set<string>();
    for (const name of this.#index.namesFrom(first)) if (!name.startsWith(prefix) || names.add(name).size > PAGE) break;
    for (const name of this.#expired.namesFrom(first, PAGE + 1)) names.add(name);
    const queues: OutcomeOf<'queues'>['queues'][number][] = [];
    for (const name of [...names].sort()) {
      if (!name.startsWith(prefix)) break;
      if (queues.length === PAGE) return { kind: 'queues', queues, cursor: name };
      queues.push({ name, ...this.stats(name), dataBytes: this.#index.queue(name)?.dataBytes ?? 0 });
    }
    return { kind: 'queues', queues };
  }
}

/** Whether the id is in use, perhaps by an earlier attempt of this call. */
function isTaken(
  call: CallOf<'add'>,
  present: Entry | undefined,
  wasUsed: boolean | undefined,
  nowMs: number,
): boolean {
  // Only this call can have used a generated id. Its task may be done by now, and must not be added again.
  if (call.id === call.requestId ? wasUsed : remembers(present, call.requestId)) return true;
  if (call.isOnce && present !== undefined) return true;
  const former = decodeTask(present);
  return former !== undefined && stateOf(former, nowMs) !== 'expired';
}

function newTask(call: CallOf<'add'>, order: ClockReading, earlierAdds: readonly string[], addedMs: number): Task {
  return {
    order,
    attempts: 0,
    maxAttempts: call.maxAttempts,
    addedMs,
    expiresAtMs: addedMs + call.ttlSeconds * 1000,
    dueMs: addedMs + call.delayMs,
    requestId: call.requestId,
    earlierAdds,
    leaseId: '',
    failure: undefined,
    resultSeconds: call.resultSeconds ?? 0,
    limitSeconds: call.limitSeconds ?? 0,
    limitMs: 0,
    workerName: '',
    after: call.after ?? '',
    data: call.data,
  };
}

/**
 * Writes an end that so far follows only from the time. Otherwise a `take` or `done` that was planned a moment earlier
 * could still win after a producer has seen that end.
 */
const recordEnd: Step = (task, nowMs, { createdMs }) => {
  const state = reportedStateOf(task, nowMs);
  if (state !== 'aside' && state !== 'expired') return 'keep';
  if (task.leaseId === '') return state === 'aside' || task.expiresAtMs < createdMs ? 'keep' : task;
  return { ...withoutLease(task), expiresAtMs: Math.max(task.expiresAtMs, task.dueMs) };
};

function cancelled(id: string, task: Task, nowMs: number, requestId = ''): ReturnType<Step> {
  const state = stateOf(task, nowMs);
  const mayBeAsked = id !== task.requestId || state === 'running';
  const ids = [requestId, task.leaseId].filter(Boolean);
  return state === 'expired' ? 'keep' : receiptOf(task, nowMs, { state: 'cancelled', ids, mayBeAsked });
}

function outcomeOf(outcome: UpdateOutcome): JobOutcome {
  if (outcome.kind === 'changed') return OK;
  return outcome.kind === 'kept' ? UNMET : outcome;
}

function readingIn(cursor: string): ClockReading {
  const [ms = 0, logical = 0] = cursor.split('.').map(Number);
  return { ms, logical };
}

function cursorOf({ ms, logical }: ClockReading): string {
  return `${ms}.${logical}`;
}
