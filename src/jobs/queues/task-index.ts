import { BTree } from '../../basics/btree.js';
import type { Entry } from '../../basics/entry.js';
import { compareReadings } from '../../basics/version.js';
import type { Clock } from '../../ports/ports.js';
import type { Store, StoreObserver } from '../../ports/store.js';
import type { ListedState, QueueStats } from '../calls.js';
import { idIn, linkTo } from './list-order.js';
import { isReceipt } from './receipts.js';
import {
  decodeTask,
  isTaskName,
  reportedStateOf,
  splitKey,
  stateOf,
  type Task,
  type TaskFacts,
  type TaskName,
  type TaskState,
} from './task.js';

/** The index forgets expired tasks. `ExpiredTasks` counts them. */
export type IndexStats = Omit<QueueStats, 'expired'>;

/** The heap that a task takes in the index besides its id, and that a queue takes. Both count towards the storage cap. */
const TASK_BYTES = 512;
const QUEUE_BYTES = 2048;
/** Suspect tasks may share a worker for this many attempts, because a deploy can also kill a worker twice. */
const SHARED_ATTEMPTS = 3;

export type IndexedStore = Pick<Store, 'countBeside'> & { readonly isFull: boolean };

export interface IndexedTask extends TaskFacts {
  readonly id: string;
  /** The `after` of the next task in its list. */
  readonly link: string;
  /** Later than the stored place if the task has moved behind the one before it in its list. */
  order: Task['order'];
  readonly dataBytes: number;
  /** `reserved` means that this node is voting on a lease for it. */
  state: TaskState | 'reserved';
  /** Set while the task is a suspect that this worker process has. */
  worker: string | undefined;
}

interface QueueLength {
  readonly name: string;
  readonly tasks: number;
}

export type Place = Pick<IndexedTask, 'order' | 'id' | 'addedMs' | 'dueMs'>;

function byOrder(a: Place, b: Place): number {
  return compareReadings(a.order, b.order) || Number(a.id > b.id) - Number(a.id < b.id);
}

/** Compares the ends of two delays in cluster time, so that all nodes agree. */
function byDelay(a: Place, b: Place): number {
  return a.order.ms - b.order.ms + (a.dueMs - a.addedMs) - (b.dueMs - b.addedMs) || byOrder(a, b);
}

/** Merges two sorted sequences. */
function* merged(first: Iterator<Place, unknown>, second: Iterable<Place>): Iterable<Place> {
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
function isSuspect({ state, leaseId, failure }: IndexedTask): boolean {
  return failure === 'worker_lost' || (leaseId !== '' && state !== 'running');
}

/**
 * Whether a suspect must be the only suspect in its worker. It is kept apart from those with fewer attempts too, because
 * the task that kills the worker may be among them.
 */
function isIsolated({ state, attempts, maxAttempts }: IndexedTask): boolean {
  const attempt = state === 'running' ? attempts : attempts + 1;
  return attempt > SHARED_ATTEMPTS || attempt >= maxAttempts;
}

/** Whether the task ends with its TTL. A worker may keep its task for longer. */
function isIdle({ state }: IndexedTask): boolean {
  return state === 'waiting' || state === 'delayed' || state === 'aside';
}

/** The tasks of one queue, sorted by state. Every step takes logarithmic time. */
export class QueueIndex {
  readonly tasks: Map<string, IndexedTask> = new Map();
  /** The running tasks by lease id. */
  readonly leases: Map<string, IndexedTask> = new Map();
  /** The running tasks that a later task with the same lease id has replaced in `leases`. */
  readonly #displaced = new Set<IndexedTask>();
  /** The tasks that have an `after`, by that link. */
  readonly #followers = new Map<string, IndexedTask>();
  readonly #waiting = new BTree<IndexedTask, undefined>(undefined, byOrder);
  /** The waiting suspects, which aren't in `#waiting`. */
  readonly #suspects = new BTree<IndexedTask, undefined>(undefined, byOrder);
  /** The running and reserved suspects by worker. No set is empty. */
  readonly #suspectsOf = new Map<string | undefined, Set<IndexedTask>>();
  /** The idle tasks by expiry. Their keys outlive them, so the store reports their expiry too late. */
  readonly #byExpiry = new BTree<IndexedTask, undefined>(
    undefined,
    (a, b) => a.expiresAtMs - b.expiresAtMs || byOrder(a, b),
  );
  /** For listings. Running tasks keep their place in the queue, because every renewal moves the end of a lease. */
  readonly #listed = {
    running: new BTree<Place, undefined>(undefined, byOrder),
    delayed: new BTree<Place, undefined>(undefined, byDelay),
    aside: new BTree<Place, undefined>(undefined, byOrder),
  };
  /** The running and delayed tasks. */
  readonly #timed = new BTree<IndexedTask, undefined>(undefined, (a, b) => a.dueMs - b.dueMs || byOrder(a, b));
  readonly #counts = { waiting: 0, running: 0, reserved: 0, delayed: 0, aside: 0, expired: 0 };
  readonly #onExpiry: ((task: IndexedTask) => void) | undefined;
  #dataBytes = 0;

  constructor(onExpiry?: (task: IndexedTask) => void) {
    this.#onExpiry = onExpiry;
  }

  get dataBytes(): number {
    return this.#dataBytes;
  }

  /** The waiting task that is next in line. */
  get first(): IndexedTask | undefined {
    const [task, suspect] = [this.#waiting.minKey(), this.#suspects.minKey()];
    return task && !(suspect && byOrder(suspect, task) < 0) ? task : suspect;
  }

  get isEmpty(): boolean {
    return this.#counts.expired === this.tasks.size;
  }

  /** Returns the next task that the take may get. */
  firstFor(leaseId: string): IndexedTask | undefined {
    const next = this.first;
    if (next === undefined || !isSuspect(next)) return next;
    const [running] = this.#suspectsOf.get(workerOf(leaseId)) ?? [];
    return running && (isIsolated(running) || isIsolated(next)) ? this.#waiting.minKey() : next;
  }

  /** Returns the other tasks that run under a lease id. Two coordinators may each have served the same take. */
  twinsOf(id: string, leaseId: string): readonly IndexedTask[] {
    return [...this.#displaced, this.leases.get(leaseId)].filter(
      (task): task is IndexedTask => task?.leaseId === leaseId && task.id !== id,
    );
  }

  reserve(leaseId: string): IndexedTask | undefined {
    const task = this.firstFor(leaseId);
    if (task !== undefined) this.#move(task, 'reserved', leaseId);
    return task;
  }

  /** When the next lease or delay ends. */
  get nextDueMs(): number | undefined {
    return this.#timed.minKey()?.dueMs;
  }

  get waiting(): number {
    return this.#counts.waiting;
  }

  stats(nowMs: number): IndexStats {
    const { waiting, running, reserved, delayed, aside } = this.#counts;
    const oldestMs = Math.max(0, nowMs - (this.first?.addedMs ?? nowMs));
    return { waiting, running: running + reserved, delayed, aside, oldestMs };
  }

  /** Iterates over the tasks in one state, starting at `start`. */
  from(state: ListedState, start?: Place): Iterable<Place> {
    if (state !== 'waiting') return this.#listed[state].keys(start);
    // These trees compare only the fields of a place.
    const first = start as IndexedTask | undefined;
    return merged(this.#waiting.keys(first), this.#suspects.keys(first));
  }

  /** Moves the tasks whose lease, delay or TTL has ended. */
  advance(nowMs: number): void {
    for (let task = this.#timed.minKey(); task && task.dueMs <= nowMs; task = this.#timed.minKey())
      this.#move(task, stateOf(task, nowMs));
    for (let task = this.#byExpiry.minKey(); task && task.expiresAtMs <= nowMs; task = this.#byExpiry.minKey())
      this.#move(task, 'expired');
  }

  #move(task: IndexedTask, state: IndexedTask['state'], leaseId?: string): void {
    this.#unlink(task);
    task.state = state;
    this.#link(task, leaseId);
    if (state === 'expired') this.#onExpiry?.(task);
  }

  /** Adds or replaces a task. */
  set(task: IndexedTask): void {
    const former = this.tasks.get(task.id);
    if (former !== undefined) this.#forget(former);
    if (task.after) this.#followers.set(task.after, task);
    this.tasks.set(task.id, task);
    this.#link(task);
    const before = task.after && this.tasks.get(idIn(task.after));
    if (before) this.#moveFollowers(before);
    this.#moveFollowers(task);
  }

  /** Moves the rest of a task's list behind it. Lists that reuse request ids can form a cycle, which ends at `first`. */
  #moveFollowers(first: IndexedTask): void {
    let [task, next] = [first, this.#followers.get(first.link)];
    while (next !== undefined && next !== first && byOrder(next, task) < 0) {
      this.#unlink(next);
      next.order = { ms: task.order.ms, logical: task.order.logical + 1 };
      this.#link(next);
      [task, next] = [next, this.#followers.get(next.link)];
    }
  }

  delete(id: string): boolean {
    const task = this.tasks.get(id);
    if (task !== undefined) this.#forget(task);
    return this.tasks.delete(id);
  }

  #forget(task: IndexedTask): void {
    this.#unlink(task);
    if (this.#followers.get(task.after) === task) this.#followers.delete(task.after);
  }

  #link(task: IndexedTask, leaseId = task.leaseId): void {
    const isTaken = task.state === 'running' || task.state === 'reserved';
    task.worker = isTaken && isSuspect(task) ? workerOf(leaseId) : undefined;
    if (task.worker !== undefined)
      this.#suspectsOf.set(task.worker, (this.#suspectsOf.get(task.worker) ?? new Set()).add(task));
    if (isIdle(task)) this.#byExpiry.set(task, undefined);
    this.#counts[task.state]++;
    this.#dataBytes += task.dataBytes;
    this.#treeOf(task)?.set(task, undefined);
    this.#listOf(task)?.set(task, undefined);
    if (task.state !== 'running') return;
    const twin = this.leases.get(task.leaseId);
    if (twin !== undefined) this.#displaced.add(twin);
    this.leases.set(task.leaseId, task);
  }

  #unlink(task: IndexedTask): void {
    const suspects = this.#suspectsOf.get(task.worker);
    if (suspects?.delete(task) && suspects.size === 0) this.#suspectsOf.delete(task.worker);
    if (isIdle(task)) this.#byExpiry.delete(task);
    this.#counts[task.state]--;
    this.#dataBytes -= task.dataBytes;
    this.#treeOf(task)?.delete(task);
    this.#listOf(task)?.delete(task);
    if (task.state !== 'running') return;
    this.#displaced.delete(task);
    if (this.leases.get(task.leaseId) === task) this.leases.delete(task.leaseId);
  }

  #listOf({ state }: IndexedTask): BTree<Place, undefined> | undefined {
    return state === 'running' || state === 'delayed' || state === 'aside' ? this.#listed[state] : undefined;
  }

  #treeOf(task: IndexedTask): Pick<BTree<IndexedTask, undefined>, 'set' | 'delete'> | undefined {
    const { state } = task;
    if (state === 'running' || state === 'delayed') return this.#timed;
    if (state !== 'waiting') return undefined;
    return isSuspect(task) ? this.#suspects : this.#waiting;
  }
}

/**
 * Follows the tasks in this node's store. Every node has an index, so that it can wake its own workers and take over as
 * coordinator. The index only says which task to try: the voters decide whether it is free.
 */
export class TaskIndex implements StoreObserver {
  /** Called when a task of the queue has changed. The store's write may still be in progress. */
  onChange: ((queue: string) => void) | undefined;
  /**
   * Called with 1 for each task that expires without being done or cancelled, and with -1 if a late write shows that it
   * didn't. `endMs` is local time.
   */
  onExpiry: ((queue: string, endMs: number, isAside: boolean, count: 1 | -1) => void) | undefined;
  /** Whether another voter had a task that this node couldn't store, when they last compared. */
  lacksTasks = false;
  readonly #clock: Clock;
  readonly #store: IndexedStore;
  /** The queues that have tasks. Bounded by the storage cap. */
  readonly #queues = new Map<string, QueueIndex>();
  readonly #names = new BTree<string, undefined>();
  readonly #isCache: () => boolean;

  #bytes = 0;

  constructor(ports: { readonly clock: Clock; readonly store: IndexedStore }, isCache: () => boolean) {
    this.#isCache = isCache;
    this.#clock = ports.clock;
    this.#store = ports.store;
  }

  /** Whether other nodes may have tasks that this node lacks. */
  get isPartial(): boolean {
    return this.lacksTasks || this.#store.isFull || this.#isCache();
  }

  /** The queue that has had tasks the longest comes first, so it keeps its place in the metrics and on the page. */
  get names(): Iterable<string> {
    return [...this.#queues.keys()].filter((name) => !this.queue(name)?.isEmpty);
  }

  /** Iterates in order over the queues that have a task that hasn't expired. */
  *namesFrom(first: string): Iterable<string> {
    for (const name of this.#names.keys(first)) if (!this.queue(name)?.isEmpty) yield name;
  }

  /** What the index itself counts towards the storage cap. */
  get bytes(): number {
    return this.#bytes;
  }

  countTasks(): { readonly total: number; readonly longest: QueueLength | undefined } {
    let total = 0;
    let longest: QueueLength | undefined;
    for (const [name, { tasks }] of this.#queues) {
      total += tasks.size;
      if (tasks.size > (longest?.tasks ?? 0)) longest = { name, tasks: tasks.size };
    }
    return { total, longest };
  }

  /** Returns a queue as it is now, or `undefined` if it has no tasks. */
  queue(name: string): QueueIndex | undefined {
    const queue = this.#queues.get(name);
    queue?.advance(this.#clock.nowMs());
    return queue;
  }

  stats(name: string): IndexStats {
    return (this.queue(name) ?? new QueueIndex()).stats(this.#clock.nowMs());
  }

  bytesFor(entry: Entry): number {
    if (entry.bytes.byteLength === 0 || isReceipt(entry)) return 0;
    const name = splitKey(entry.key);
    return !this.#has(name) && isTaskName(name) ? bytesOf(this.#queues.get(name.queue), name.queue, name.id) : 0;
  }

  #has({ queue, id }: TaskName): boolean {
    return this.#queues.get(queue)?.tasks.has(id) ?? false;
  }

  stored(entry: Entry): void {
    const task = decodeTask(entry);
    if (task === undefined) return this.removed(entry.key, 'deleted');
    const name = splitKey(entry.key);
    if (this.#has(name) || isTaskName(name)) this.set(name.queue, name.id, task);
  }

  set(name: string, id: string, task: Task | IndexedTask): void {
    const queue = this.#queues.get(name) ?? new QueueIndex((ended) => this.#reportExpiry(name, ended));
    const former = queue.tasks.get(id);
    if (former === undefined) this.#countBytes(bytesOf(queue, name, id));
    // If a new task has taken over the key, the store won't report the expiry.
    const isSuccessor = former !== undefined && task.attempts === 0 && task.addedMs >= former.expiresAtMs;
    if (queue.tasks.size === 0) {
      this.#queues.set(name, queue);
      this.#names.set(name, undefined);
    }
    const { order, attempts, maxAttempts, addedMs, expiresAtMs, dueMs, leaseId, failure, resultSeconds } = task;
    const { link, dataBytes } =
      'data' in task ? { link: linkTo(id, task.requestId), dataBytes: task.data.length } : task;
    const nowMs = this.#clock.nowMs();
    const state = stateOf(task, nowMs);
    const isUnreported = former !== undefined && former.state !== 'expired';
    if (isUnreported && (isSuccessor || state === 'expired')) this.#reportExpiry(name, isSuccessor ? former : task);
    const wasReported = former?.state === 'expired' && !isSuccessor;
    if (wasReported && (state !== 'expired' || reportedStateOf(task, nowMs) !== reportedStateOf(former, nowMs)))
      this.#reportExpiry(name, former, -1);
    queue.set({
      id,
      link,
      after: task.after,
      dataBytes,
      state,
      order,
      attempts,
      maxAttempts,
      addedMs,
      expiresAtMs,
      dueMs,
      leaseId,
      failure,
      resultSeconds,
      worker: undefined,
    });
    this.onChange?.(name);
  }

  removed(key: string, why: 'expired' | 'deleted'): void {
    const name = splitKey(key);
    const queue = this.#queues.get(name.queue);
    const task = queue?.tasks.get(name.id);
    if (task === undefined || !queue?.delete(name.id)) return;
    // A node that has missed a receipt gets its marker later, and the store reports that as an expiry too.
    const isDue = task.expiresAtMs <= this.#clock.nowMs() + 1000;
    if (why === 'expired' && isDue && task.state !== 'expired') this.#reportExpiry(name.queue, task);
    if (why === 'deleted' && task.state === 'expired') this.#reportExpiry(name.queue, task, -1);
    if (queue.tasks.size === 0) {
      this.#queues.delete(name.queue);
      this.#names.delete(name.queue);
    }
    this.onChange?.(name.queue);
    this.#countBytes(-bytesOf(queue, name.queue, name.id));
  }

  #reportExpiry(queue: string, task: TaskFacts, count: 1 | -1 = 1): void {
    const endMs = Math.max(task.expiresAtMs, task.leaseId === '' ? 0 : task.dueMs);
    this.onExpiry?.(queue, endMs, reportedStateOf(task, endMs) === 'aside', count);
  }

  #countBytes(bytes: number): void {
    this.#bytes += bytes;
    this.#store.countBeside(bytes);
  }
}

/** Returns what one more task counts in the queue. Its id is a slice that keeps the whole key in memory. */
function bytesOf(queue: QueueIndex | undefined, name: string, id: string): number {
  return TASK_BYTES + 2 * (name.length + id.length) + (queue?.tasks.size ? 0 : QUEUE_BYTES);
}
