import type { ClusterClock } from '../cluster-clock.js';
import { EventQueue } from '../event-queue.js';
import type { Ports } from '../ports/ports.js';
import { hashOfText } from '../topology/view.js';
import type { Task } from '../wire/message.js';

export const MAX_TASKS = 256;

/** How long a task is remembered after its last change. */
export const TASK_MEMORY_MS: number = 24 * 60 * 60 * 1000;

interface TaskBookPorts extends Pick<Ports, 'log' | 'metrics'> {
  readonly clock: Pick<ClusterClock, 'clusterMs'>;
}

/**
 * Stores the cluster's tasks, which are replicated to every member. Merging is commutative, associative and idempotent,
 * so all members converge regardless of the order of updates.
 */
export class TaskBook {
  /** Emits each new or changed task, whichever node changed it. */
  readonly changes: EventQueue<Task>;
  readonly #clock: Pick<ClusterClock, 'clusterMs'>;
  /** Keyed by task id. Bounded by `MAX_TASKS`; see `#makeRoom`. */
  readonly #tasks = new Map<string, Task>();

  constructor({ clock, log, metrics }: TaskBookPorts) {
    this.#clock = clock;
    this.changes = new EventQueue(log, 'tasks');
    metrics.gauge(
      'repram_tasks_running',
      'Tasks that are running in the cluster.',
      () => this.all().filter(({ state }) => state === 'running').length,
    );
  }

  get(id: string): Task | undefined {
    const task = this.#tasks.get(id);
    return task === undefined || this.#isOver(task) ? undefined : task;
  }

  /** Returns all tasks, most recently changed first. */
  all(): readonly Task[] {
    return this.#known().sort(byRecency);
  }

  /** Returns the tasks that `nodeId` is currently running. */
  underWayAt(nodeId: string): readonly Task[] {
    return this.all().filter(({ by, state }) => by === nodeId && state === 'running');
  }

  /** Equal on all nodes that know the same task revisions. The chance of missing a difference is 1 in 2^32. */
  hash(): number {
    return this.#known().reduce(
      (hash, { id, revision, by }) => (hash ^ hashOfText(`${revision} ${id} ${by}`)) >>> 0,
      0,
    );
  }

  /** Merges a task. Returns true if it has new information and wasn't immediately dropped for lack of room. */
  set(task: Task): boolean {
    const known = this.get(task.id);
    if (this.#isOver(task) || (known !== undefined && compareTasks(task, known) <= 0)) return false;
    this.#tasks.set(task.id, task);
    if (this.#tasks.size > MAX_TASKS) this.#makeRoom();
    if (!this.#tasks.has(task.id)) return false;
    this.changes.add(task);
    return true;
  }

  #known(): Task[] {
    return [...this.#tasks.values()].filter((task) => !this.#isOver(task));
  }

  /**
   * Drops the oldest finished task, or the oldest task if all are running. The choice must not depend on arrival order,
   * or members would keep sending each other the tasks they dropped.
   */
  #makeRoom(): void {
    const tasks = [...this.#tasks.values()].sort(byRecency);
    const last = tasks.findLast((task) => task.state !== 'running') ?? tasks.at(-1);
    if (last !== undefined) this.#tasks.delete(last.id);
  }

  /**
   * Whether the task has expired. Uses cluster time, like task timestamps, because the local clock may be days behind.
   */
  #isOver({ changedMs }: Task): boolean {
    return Math.abs(this.#clock.clusterMs() - changedMs) >= TASK_MEMORY_MS;
  }
}

/**
 * Orders two states of a task. The higher revision wins. If two nodes run the task, the lower node id breaks the tie.
 */
export function compareTasks(a: Task, b: Task): number {
  return a.revision - b.revision || Number(a.by < b.by) - Number(a.by > b.by);
}

/** Sorts the most recently changed task first. */
function byRecency(a: Task, b: Task): number {
  return b.changedMs - a.changedMs || (a.id < b.id ? -1 : 1);
}
