import type { Entry } from '../gossip/basics/entry.js';
import type { ClusterClock } from '../gossip/ports/cluster-clock.js';
import type { Store } from '../gossip/ports/store.js';
import type { ConditionalWriter, Update, UpdateOutcome } from '../gossip/voting/conditional-writer.js';
import { type CallOf, type JobOutcome, type ListedTask, MAX_TASK_BYTES, type QueueCall } from './calls.js';
import { addsIn, markOf, receiptOf } from './receipts.js';
import { decodeTask, encodeTask, keyOfTask, stateOf, type Task, type TaskName } from './task.js';
import type { IndexedTask, TaskIndex } from './task-index.js';

/** Maximum number of tasks on a page. Their data may also take at most `MAX_TASK_BYTES`. */
const PAGE_TASKS = 100;
/** A task whose key is blocked is tried again after at most this time, because an operator may end the block. */
const BLOCKED_MS = 60_000;
/** A blocked task also goes to the end of its queue, so that it doesn't hold up newer tasks again. */
const LAST_PLACE = { ms: Number.MAX_SAFE_INTEGER, logical: 0 } as const;
/** After this time, a take tries no further task. Its caller may have moved on to another coordinator. */
const TAKE_MS = 1000;

const UNMET: JobOutcome = { kind: 'unmet' };

/** Returns a task's next state, `done` to finish it, or `keep`. */
type Step = (task: Task, nowMs: number) => Task | 'done' | 'keep';

function isLeasedAs(leaseId: string, task: Task, nowMs: number): boolean {
  return task.leaseId === leaseId && stateOf(task, nowMs) === 'running';
}

/**
 * Runs the calls on queues, on the coordinator. Each change is one conditional write on the task's key, which checks
 * the task's state. So two coordinators can't lease a task twice, and every call may be repeated.
 */
export class Queues {
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #writer: Pick<ConditionalWriter, 'update'>;
  readonly #index: TaskIndex;
  /** The last running take of each lease id. Bounded by `MAX_CALLS`. */
  readonly #taking = new Map<string, Promise<JobOutcome>>();

  constructor(
    ports: { readonly clock: ClusterClock; readonly store: Store },
    writer: Pick<ConditionalWriter, 'update'>,
    index: TaskIndex,
  ) {
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#writer = writer;
    this.#index = index;
  }

  run(call: QueueCall): JobOutcome | Promise<JobOutcome> {
    switch (call.kind) {
      case 'add':
        return this.#add(call);
      case 'take':
        return this.#takeInTurn(call);
      case 'renew':
        return this.#asWorker(call, (task, nowMs) => this.#leased(task, call, nowMs));
      case 'done':
        return this.#asWorker(call, () => 'done');
      case 'retry':
        return this.#asWorker(call, (task, nowMs) => ({ ...task, leaseId: '', dueMs: nowMs + call.delayMs }));
      case 'release':
        return this.#release(call);
      case 'restore':
        return this.#restore(call);
      case 'stats':
        return { kind: 'stats', ...this.#index.stats(call.queue) };
      case 'aside':
        return this.#aside(call);
    }
  }

  async #add(call: CallOf<'add'>): Promise<JobOutcome> {
    const { id, requestId, data, ttlSeconds, delayMs, maxAttempts } = call;
    const key = keyOfTask(call);
    const order = this.#clock.version('');
    const isRepeated = (present: Entry | undefined): boolean =>
      present !== undefined && addsIn(present).includes(markOf(requestId));
    const plan: Update['plan'] = (present, wasUsed) => {
      // Only this call can have used a generated id. Its task may be done by now, and must not be added again.
      if (id === requestId ? wasUsed : isRepeated(present)) return 'keep';
      const [former, addedMs] = [decodeTask(present), this.#clock.nowMs()];
      if (former !== undefined && stateOf(former, addedMs) !== 'expired') return 'keep';
      const [expiresAtMs, dueMs] = [addedMs + ttlSeconds * 1000, addedMs + delayMs];
      const task = { order, attempts: 0, maxAttempts, addedMs, expiresAtMs, dueMs, requestId, leaseId: '', data };
      return encodeTask({ ...task, earlierAdds: addsIn(present) }, addedMs);
    };
    const isLikelyKept = decodeTask(this.#store.get(key)) !== undefined;
    const outcome = await this.#writer.update(key, { plan, ttlSeconds, isUnfenced: true, isLikelyKept });
    if (outcome.kind === 'kept') return { kind: 'added', isNew: id === requestId || isRepeated(outcome.present) };
    return outcome.kind === 'changed' ? { kind: 'added', isNew: true } : outcome;
  }

  /** A repeated take waits for the first, so that it finds that take's lease. */
  async #takeInTurn(call: CallOf<'take'>): Promise<JobOutcome> {
    const endMs = this.#clock.monotonicMs() + TAKE_MS;
    const take = (): Promise<JobOutcome> => this.#take(call, endMs);
    const turn = this.#taking.get(call.leaseId)?.then(take) ?? take();
    this.#taking.set(call.leaseId, turn);
    const outcome = await turn;
    if (this.#taking.get(call.leaseId) === turn) this.#taking.delete(call.leaseId);
    return outcome;
  }

  async #take(call: CallOf<'take'>, endMs: number): Promise<JobOutcome> {
    const step: Step = (task, nowMs) => {
      if (isLeasedAs(call.leaseId, task, nowMs)) return this.#leased(task, call, nowMs);
      if (stateOf(task, nowMs) !== 'waiting') return 'keep';
      return this.#leased({ ...task, attempts: task.attempts + 1 }, call, nowMs);
    };
    while (this.#clock.monotonicMs() < endMs) {
      const queue = this.#index.queue(call.queue);
      const task = queue?.leases.get(call.leaseId) ?? queue?.first;
      if (queue === undefined || task === undefined) return { kind: 'empty' };
      if (task.state === 'waiting') queue.move(task, 'reserved');
      const outcome = await this.#change({ queue: call.queue, id: task.id }, step, true);
      if (queue.tasks.get(task.id) === task) this.#correct(call.queue, task, outcome);
      if (outcome.kind === 'changed') return { kind: 'leased', entry: outcome.entry };
      if (outcome.kind !== 'kept' && !('isOneKey' in outcome)) return outcome;
    }
    return { kind: 'undecided', why: 'the coordinator is still catching up with this queue' };
  }

  /** Updates the index after a take that didn't change the store. */
  #correct(queue: string, task: IndexedTask, outcome: UpdateOutcome): void {
    const { id } = task;
    if (outcome.kind === 'changed' || outcome.kind === 'kept') {
      const entry = outcome.kind === 'changed' ? outcome.entry : outcome.present;
      return entry ? this.#index.stored(entry) : this.#index.removed(keyOfTask({ queue, id }), 'deleted');
    }
    if (!('isOneKey' in outcome)) return this.#index.set(queue, id, task);
    const dueMs = this.#clock.nowMs() + Math.min(outcome.blockedMs ?? 0, BLOCKED_MS);
    this.#index.set(queue, id, { ...task, leaseId: '', dueMs, order: LAST_PLACE });
  }

  /** A lease never gets shorter, because a delayed copy of an earlier call may arrive after a renewal. */
  #leased(task: Task, { leaseId, leaseSeconds }: CallOf<'take' | 'renew'>, nowMs: number): Task {
    return { ...task, leaseId, dueMs: Math.max(task.dueMs, nowMs + leaseSeconds * 1000) };
  }

  /** Undoes a take whose caller has stopped waiting. */
  #release({ queue, leaseId }: CallOf<'release'>): JobOutcome | Promise<JobOutcome> {
    const id = this.#index.queue(queue)?.leases.get(leaseId)?.id;
    const step: Step = (task) => ({ ...task, leaseId: '', dueMs: 0, attempts: task.attempts - 1 });
    return id === undefined ? UNMET : this.#asWorker({ queue, id, leaseId }, step);
  }

  async #restore(name: TaskName): Promise<JobOutcome> {
    const step: Step = (task, nowMs) =>
      stateOf(task, nowMs) === 'aside' ? { ...task, attempts: 0, leaseId: '', dueMs: 0 } : 'keep';
    return outcomeOf(await this.#change(name, step));
  }

  /** Applies the step only while the caller has the lease. */
  async #asWorker(call: TaskName & { readonly leaseId: string }, step: Step): Promise<JobOutcome> {
    const guarded: Step = (task, nowMs) => (isLeasedAs(call.leaseId, task, nowMs) ? step(task, nowMs) : 'keep');
    return outcomeOf(await this.#change(call, guarded));
  }

  #change(name: TaskName, step: Step, isFenced = false): Promise<UpdateOutcome> {
    const plan: Update['plan'] = (present) => {
      const [task, nowMs] = [decodeTask(present), this.#clock.nowMs()];
      if (task === undefined) return 'keep';
      const next = step(task, nowMs);
      if (next === 'done') return name.id === task.requestId ? 'nothing' : receiptOf(task, nowMs);
      return next === 'keep' ? next : encodeTask(next, nowMs);
    };
    return this.#writer.update(keyOfTask(name), { plan, isUnfenced: !isFenced });
  }

  #aside({ queue, cursor = '' }: CallOf<'aside'>): JobOutcome {
    const [ms = 0, logical = 0] = cursor.split('.').map(Number);
    const nowMs = this.#clock.nowMs();
    const tasks: ListedTask[] = [];
    let bytes = 0;
    for (const { id, order } of this.#index.queue(queue)?.asideFrom({ ms, logical }) ?? []) {
      const task = decodeTask(this.#store.get(keyOfTask({ queue, id })));
      if (task === undefined || stateOf(task, nowMs) !== 'aside') continue;
      const { attempts, addedMs, expiresAtMs, data } = task;
      bytes += data.byteLength;
      if (tasks.length === PAGE_TASKS || (tasks.length > 0 && bytes > MAX_TASK_BYTES))
        return { kind: 'aside', tasks, cursor: `${order.ms}.${order.logical}` };
      tasks.push({ id, attempts, ageMs: Math.max(0, nowMs - addedMs), leftMs: expiresAtMs - nowMs, data });
    }
    return { kind: 'aside', tasks, cursor: undefined };
  }
}

function outcomeOf(outcome: UpdateOutcome): JobOutcome {
  if (outcome.kind !== 'changed') return outcome.kind === 'kept' ? UNMET : outcome;
  const task = decodeTask(outcome.entry);
  if (task?.leaseId) return { kind: 'leased', entry: outcome.entry };
  return { kind: 'ok', isSetAside: task !== undefined && stateOf(task, outcome.entry.createdMs) === 'aside' };
}
