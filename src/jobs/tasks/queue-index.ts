import { BTree } from '../../basics/btree.js';
import { compareReadings } from '../../basics/version.js';
import type { ListedState, QueueStats } from '../calls.js';
import { stateOf, type Task, type TaskState } from './task.js';

/** The index leaves out expired tasks. The log's tally counts them. */
export type IndexStats = Omit<QueueStats, 'expired'>;

/** Suspect tasks may share a worker for this many attempts, because a deploy can also kill a worker twice. */
const SHARED_ATTEMPTS = 3;

/** A task's position in the listings. */
export interface Place {
  readonly id: string;
  readonly task: Pick<Task, 'order' | 'dueMs'>;
}

export interface IndexedTask extends Place {
  readonly task: Task;
  /** Only the index sets this. */
  state: TaskState;
}

function byOrder(a: Place, b: Place): number {
  return compareReadings(a.task.order, b.task.order) || Number(a.id > b.id) - Number(a.id < b.id);
}

function byDue(a: Place, b: Place): number {
  return a.task.dueMs - b.task.dueMs || byOrder(a, b);
}

function byExpiry(a: IndexedTask, b: IndexedTask): number {
  return a.task.expiresAtMs - b.task.expiresAtMs || byOrder(a, b);
}

/** Merges two sorted sequences. */
function* merged<Each extends Place>(first: Iterator<Each, unknown>, second: Iterable<Each>): Iterable<Each> {
  let next = first.next();
  for (const place of second) {
    for (; !next.done && byOrder(next.value, place) < 0; next = first.next()) yield next.value;
    yield place;
  }
  for (; !next.done; next = first.next()) yield next.value;
}

/** Lease ids that are the same up to `--` belong to one worker process. */
function workerOf(leaseId: string): string | undefined {
  const end = leaseId.indexOf('--', 8);
  return end < 0 ? undefined : leaseId.slice(0, end);
}

/** Whether the task's last worker died, perhaps because of this task. */
function isSuspect({ state, task }: IndexedTask): boolean {
  return task.failure === 'worker_lost' || (task.leaseId !== '' && state !== 'running');
}

/**
 * Whether a suspect must be the only suspect in its worker. It is kept apart from those with fewer attempts too, because
 * the task that kills the worker may be among them.
 */
function isIsolated({ state, task }: IndexedTask): boolean {
  const attempt = state === 'running' ? task.attempts : task.attempts + 1;
  return attempt > SHARED_ATTEMPTS || attempt >= task.maxAttempts;
}

type Tree<Each> = BTree<Each, undefined>;

/** The tasks of one queue, sorted by state. Every step takes logarithmic time. */
export class QueueIndex<Each extends IndexedTask> {
  /** The running tasks by lease id. */
  readonly leases: Map<string, Each> = new Map();
  readonly #waiting = new BTree<Each, undefined>(undefined, byOrder);
  /** The waiting suspects, which aren't in `#waiting`. */
  readonly #suspects = new BTree<Each, undefined>(undefined, byOrder);
  /** For listings. Running tasks keep their place in the queue, because every renewal moves the end of a lease. */
  readonly #running = new BTree<Each, undefined>(undefined, byOrder);
  readonly #byLeaseEnd = new BTree<Each, undefined>(undefined, byDue);
  readonly #delayed = new BTree<Each, undefined>(undefined, byDue);
  readonly #aside = new BTree<Each, undefined>(undefined, byOrder);
  /** The tasks that end with their TTL. A worker may keep its task for longer. */
  readonly #byExpiry = new BTree<Each, undefined>(undefined, byExpiry);
  /** The running suspects by worker. No set is empty. */
  readonly #suspectsOf = new Map<string | undefined, Set<Each>>();
  readonly #onExpiry: (each: Each) => void;

  /** @param onExpiry called when a task expires, and leaves the index */
  constructor(onExpiry: (each: Each) => void) {
    this.#onExpiry = onExpiry;
  }

  /** The waiting task that is next in line. */
  get first(): Each | undefined {
    const task = this.#waiting.minKey();
    const suspect = this.#suspects.minKey();
    return task && !(suspect && byOrder(suspect, task) < 0) ? task : suspect;
  }

  get size(): number {
    return this.#byExpiry.size + this.#running.size;
  }

  get waiting(): number {
    return this.#waiting.size + this.#suspects.size;
  }

  /** When the next lease or delay ends. */
  get nextDueMs(): number | undefined {
    const leaseMs = this.#byLeaseEnd.minKey()?.task.dueMs;
    const delayMs = this.#delayed.minKey()?.task.dueMs;
    return leaseMs === undefined ? delayMs : Math.min(leaseMs, delayMs ?? leaseMs);
  }

  /** When the longest lease ends, or 0. */
  get leasedUntilMs(): number {
    return this.#byLeaseEnd.maxKey()?.task.dueMs ?? 0;
  }

  /** Returns the next task that the take may get. */
  firstFor(leaseId: string): Each | undefined {
    const next = this.first;
    if (next === undefined || !isSuspect(next)) return next;
    const [running] = this.#suspectsOf.get(workerOf(leaseId)) ?? [];
    return running && (isIsolated(running) || isIsolated(next)) ? this.#waiting.minKey() : next;
  }

  stats(nowMs: number): IndexStats {
    const oldestMs = Math.max(0, nowMs - (this.first?.task.addedMs ?? nowMs));
    return {
      waiting: this.waiting,
      running: this.#running.size,
      delayed: this.#delayed.size,
      aside: this.#aside.size,
      oldestMs,
    };
  }

  /** Iterates over the tasks in one state, starting at `start`. */
  from(state: ListedState, start?: Place): Iterable<Each> {
    // These trees compare only the fields of a place.
    const first = start as Each | undefined;
    if (state === 'waiting') return merged(this.#waiting.keys(first), this.#suspects.keys(first));
    return { running: this.#running, delayed: this.#delayed, aside: this.#aside }[state].keys(first);
  }

  /** Moves the tasks whose lease, delay or TTL has ended. */
  advance(nowMs: number): void {
    this.#moveDue(this.#byLeaseEnd, 'dueMs', nowMs);
    this.#moveDue(this.#delayed, 'dueMs', nowMs);
    this.#moveDue(this.#byExpiry, 'expiresAtMs', nowMs);
  }

  #moveDue(tree: Tree<Each>, time: 'dueMs' | 'expiresAtMs', nowMs: number): void {
    for (let each = tree.minKey(); each && each.task[time] <= nowMs; each = tree.minKey()) {
      this.delete(each);
      this.add(each, nowMs);
      if (each.state === 'expired') this.#onExpiry(each);
    }
  }

  /** Sets the task's state. An expired task stays out of the index. */
  add(each: Each, nowMs: number): void {
    each.state = stateOf(each.task, nowMs);
    if (each.state === 'expired') return;
    this.#treeOf(each).set(each, undefined);
    if (each.state !== 'running') return void this.#byExpiry.set(each, undefined);
    this.#byLeaseEnd.set(each, undefined);
    this.leases.set(each.task.leaseId, each);
    const worker = isSuspect(each) ? workerOf(each.task.leaseId) : undefined;
    if (worker !== undefined) this.#suspectsOf.set(worker, (this.#suspectsOf.get(worker) ?? new Set()).add(each));
  }

  delete(each: Each): void {
    if (each.state === 'expired') return;
    this.#treeOf(each).delete(each);
    if (each.state !== 'running') return void this.#byExpiry.delete(each);
    const { leaseId } = each.task;
    this.#byLeaseEnd.delete(each);
    if (this.leases.get(leaseId) === each) this.leases.delete(leaseId);
    const suspects = isSuspect(each) ? this.#suspectsOf.get(workerOf(leaseId)) : undefined;
    if (suspects?.delete(each) && suspects.size === 0) this.#suspectsOf.delete(workerOf(leaseId));
  }

  #treeOf(each: Each): Tree<Each> {
    if (each.state === 'running') return this.#running;
    if (each.state === 'delayed') return this.#delayed;
    if (each.state === 'aside') return this.#aside;
    return isSuspect(each) ? this.#suspects : this.#waiting;
  }
}
