import { MAX_WIRE_TTL_S } from '../../basics/limits.js';
import type { UpdateOutcome } from '../../consensus/conditional-writer.js';
import type { Clock } from '../../ports/ports.js';
import { type CallOf, type Failure, type JobOutcome, leaseOf, UNMET } from '../calls.js';
import { attemptIdOf } from './listing.js';
import { receiptOf, remembers } from './receipts.js';
import {
  decodeTask,
  isOverLimit,
  keyOfTask,
  reportedStateOf,
  stateOf,
  type Task,
  type TaskName,
  withoutLease,
  withTtl,
} from './task.js';
import type { IndexedTask, TaskIndex } from './task-index.js';
import { entryIn, type Step, type TaskKeys } from './task-keys.js';

/** A task whose key is blocked is tried again after at most this time, because an operator may end the block. */
const BLOCKED_MS = 60_000;
/** A blocked task also goes to the end of its queue, without the rest of its list. It can't hold up newer tasks there. */
const LAST_PLACE = { ms: Number.MAX_SAFE_INTEGER, logical: 0 } as const;
/** After this time, a take tries no further task. Its caller may have moved on to another coordinator. */
const TAKE_MS = 1000;
/** A lease outlasts the time limit by this much, so that a worker that is alive can report the failure. */
const REPORT_S = 1;

type Leased = TaskName & { readonly leaseId: string };

/** Runs the calls of workers, from `take` to `done` or `retry`. */
export class Attempts {
  readonly #clock: Clock;
  readonly #keys: TaskKeys;
  readonly #index: TaskIndex;
  /** The last running take of each lease id. Bounded by `MAX_CALLS`. */
  readonly #taking = new Map<string, Promise<JobOutcome>>();

  constructor(clock: Clock, keys: TaskKeys, index: TaskIndex) {
    this.#clock = clock;
    this.#keys = keys;
    this.#index = index;
  }

  /** A repeated take waits for the first, so that it finds that take's lease. */
  async take(call: CallOf<'take'>): Promise<JobOutcome> {
    const endMs = this.#clock.monotonicMs() + TAKE_MS;
    const take = (): Promise<JobOutcome> => this.#take(call, endMs);
    const lease = leaseOf(call);
    const turn = this.#taking.get(lease)?.then(take) ?? take();
    this.#taking.set(lease, turn);
    const outcome = await turn;
    if (this.#taking.get(lease) === turn) this.#taking.delete(lease);
    return outcome;
  }

  async #take(call: CallOf<'take'>, endMs: number): Promise<JobOutcome> {
    const { worker: workerName = '' } = call;
    let isNew = true;
    const step: Step = (task, nowMs) => {
      isNew &&= task.leaseId !== call.leaseId;
      // A take is only repeated before its worker has started, so the time limit starts again too.
      const limitMs = nowMs + task.limitSeconds * 1000;
      if (isLeasedAs(call.leaseId, task, nowMs))
        return leased({ ...task, limitMs, workerName: workerName || task.workerName }, call, nowMs);
      if (stateOf(task, nowMs) !== 'waiting') return 'keep';
      const attempts = task.attempts + 1;
      return leased({ ...withoutLease(task), attempts, limitMs, workerName, after: '' }, call, nowMs);
    };
    while (this.#clock.monotonicMs() < endMs) {
      const queue = this.#index.queue(call.queue);
      const isHeld = this.#keys.isHeld(call.queue, queue?.firstFor(call.leaseId)) || undefined;
      const task = queue?.leases.get(call.leaseId) ?? (isHeld ? undefined : queue?.reserve(call.leaseId));
      if (queue === undefined || task === undefined) return { kind: 'empty', isHeld };
      const outcome = await this.#keys.change(
        { queue: call.queue, id: task.id, untilMs: call.untilMs },
        step,
        'fenced',
      );
      if (queue.tasks.get(task.id) === task) this.#correct(call.queue, task, outcome);
      if (outcome.kind === 'changed') return { kind: 'leased', isNew, entry: outcome.entry };
      if (outcome.kind !== 'kept' && !('isOneKey' in outcome)) return outcome;
    }
    return { kind: 'undecided', why: 'the coordinator is still catching up with this queue' };
  }

  /** Updates the index after a take that didn't change the store. */
  #correct(queue: string, task: IndexedTask, outcome: UpdateOutcome): void {
    const { id } = task;
    if (outcome.kind === 'changed' || outcome.kind === 'kept') {
      const entry = entryIn(outcome);
      return entry ? this.#index.stored(entry) : this.#index.removed(keyOfTask({ queue, id }), 'deleted');
    }
    if (!('isOneKey' in outcome)) return this.#index.set(queue, id, task);
    const dueMs = this.#clock.nowMs() + Math.min(outcome.blockedMs ?? 0, BLOCKED_MS);
    this.#index.set(queue, id, { ...task, leaseId: '', dueMs, order: LAST_PLACE, link: '' });
  }

  renew(call: CallOf<'renew'>): Promise<JobOutcome> {
    return this.#report(call, (task, nowMs) =>
      leased(call.isFinished ? { ...task, limitMs: nowMs + MAX_WIRE_TTL_S * 1000 } : task, call, nowMs),
    );
  }

  done(call: CallOf<'done'>): Promise<JobOutcome> {
    const { id, data: result, failure } = call;
    return this.#report(call, (task, nowMs) => {
      const [wantsResult, hasOwnId] = [task.resultSeconds > 0, id !== task.requestId];
      if (failure && wantsResult) return { ...returned(task, nowMs, Number.POSITIVE_INFINITY), failure };
      return receiptOf(task, nowMs, { state: 'done', result, mayBeAsked: hasOwnId });
    });
  }

  /** Saves the message first, so that it is there when the task's new state wakes a waiting producer. */
  async retry(call: CallOf<'retry'>): Promise<JobOutcome> {
    const failure = await this.#saveMessage(call);
    const step: Step = (task, nowMs) => ({
      ...returned(task, nowMs, call.delayMs),
      failure: isOverLimit(task, nowMs) ? 'time_limit' : failure,
    });
    return this.#report(call, step, true);
  }

  async #saveMessage(call: CallOf<'retry'>): Promise<Failure> {
    const task = call.data && (await this.#keys.read(call));
    if (!call.data || !task || !isLeasedAs(call.leaseId, task, this.#clock.nowMs())) return 'no_message';
    return (await this.#keys.saveMessage(call, task, call.data)) ? 'error' : 'no_message';
  }

  /** @param fence set if a node undoes a take whose answer came late. The worker may have another task from that take */
  postpone(call: Leased, delayMs: number, fence?: number): Promise<JobOutcome> {
    if (fence === undefined) return this.#report(call, (task, nowMs) => postponed(task, nowMs, delayMs));
    return this.#asWorker(call, (task, nowMs, { version }) =>
      fence === version.ms ? postponed(task, nowMs, delayMs) : 'keep',
    );
  }

  /** Ends somebody else's attempt. */
  requeue(call: CallOf<'requeue'>): Promise<UpdateOutcome> {
    return this.#keys.change(call, (task, nowMs) => {
      if (stateOf(task, nowMs) !== 'running' || attemptIdOf(task) !== call.attemptId) return 'keep';
      return postponed(withTtl(task, nowMs, call.ttlSeconds), nowMs, 0);
    });
  }

  /** Undoes a take whose caller has stopped waiting. */
  release({ queue, leaseId }: CallOf<'release'>): JobOutcome | Promise<JobOutcome> {
    const id = this.#index.queue(queue)?.leases.get(leaseId)?.id;
    return id === undefined ? UNMET : this.postpone({ queue, id, leaseId }, 0);
  }

  /** A worker that reports on its task can't have the other tasks that its take has leased. So they go back. */
  async #report(call: Leased, step: Step, mayBeLate = false): Promise<JobOutcome> {
    const { queue, leaseId } = call;
    const twins = this.#index.queue(queue)?.twinsOf(call.id, leaseId) ?? [];
    const outcome = await this.#asWorker(call, step, mayBeLate);
    const hadLease = outcome.kind === 'unmet' ? outcome.why !== undefined : ['ok', 'leased'].includes(outcome.kind);
    if (hadLease)
      for (const { id } of twins)
        await this.#asWorker({ queue, id, leaseId }, (task, nowMs) => postponed(task, nowMs, 0), true);
    return outcome;
  }

  /** Applies the step only while the caller has the lease. */
  async #asWorker(call: Leased, step: Step, mayBeLate = false): Promise<JobOutcome> {
    const outcome = await this.#keys.change(call, (task, nowMs, present) => {
      const isAllowed = isLeasedAs(call.leaseId, task, nowMs) && (mayBeLate || !isOverLimit(task, nowMs));
      return isAllowed ? step(task, nowMs, present) : 'keep';
    });
    if (outcome.kind !== 'changed' && outcome.kind !== 'kept') return outcome;
    const [task, nowMs] = [decodeTask(entryIn(outcome)), this.#clock.nowMs()];
    if (outcome.kind === 'kept') {
      if (remembers(outcome.present, call.leaseId)) return { kind: 'unmet', why: 'cancelled' };
      return task?.leaseId === call.leaseId && isOverLimit(task, nowMs) ? { kind: 'unmet', why: 'time_limit' } : UNMET;
    }
    if (task?.leaseId) return { kind: 'leased', entry: outcome.entry };
    const state = task ? reportedStateOf(task, nowMs) : 'done';
    return { kind: 'ok', isSetAside: state === 'aside', state };
  }
}

function isLeasedAs(leaseId: string, task: Task, nowMs: number): boolean {
  return task.leaseId === leaseId && stateOf(task, nowMs) === 'running';
}

/** A lease never gets shorter, because a delayed copy of an earlier call may arrive after a renewal. */
function leased(task: Task, { leaseId, leaseSeconds }: CallOf<'take' | 'renew'>, nowMs: number): Task {
  const mostSeconds = task.limitSeconds > 0 ? Math.ceil((task.limitMs - nowMs) / 1000) + REPORT_S : leaseSeconds;
  return { ...task, leaseId, dueMs: Math.max(task.dueMs, nowMs + Math.min(leaseSeconds, mostSeconds) * 1000) };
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
  return { ...task, leaseId: '', expiresAtMs, dueMs: Math.min(nowMs + delayMs, expiresAtMs) };
}
