import { hashOfText } from '../basics/hash.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import { EventQueue } from '../ports/event-queue.js';
import type { Ports } from '../ports/ports.js';
import type { Task, TaskUpdate } from '../wire/message.js';

export const MAX_TASKS = 256;

/** How long a task is remembered after its last change. */
export const TASK_MEMORY_MS: number = 24 * 60 * 60 * 1000;

/** The kind of task that records when a process created join tokens. */
export const CREATE_TOKENS = 'create-join-tokens';

/** The longest TTL of a join token. A `CREATE_TOKENS` task is remembered this long, so that it outlasts its tokens. */
export const MAX_TOKEN_TTL_MS: number = 7 * TASK_MEMORY_MS;

type TaskClock = Pick<ClusterClock, 'nowMs' | 'clusterMs' | 'ownAt' | 'clusterAt'>;

interface TaskBookPorts extends Pick<Ports, 'log' | 'metrics'> {
  readonly clock: TaskClock;
}

interface StoredTask {
  /** The task as its author wrote it. Its times are the same on all members, so they decide the order of tasks. */
  readonly task: Task;
  /** When the task last changed, in local time. This decides how old the task is. */
  readonly changedMs: number;
}

/**
 * Stores the cluster's tasks, which are replicated to every member. Merging is commutative, associative and idempotent,
 * so all members converge regardless of the order of updates.
 *
 * A task travels with its age, and then ages in local time. The book returns tasks with their times converted to the
 * current cluster time, so `ClusterClock.sinceMs` gives the true age even after a jump.
 */
export class TaskBook {
  /** Emits each new or changed task, whichever node changed it. */
  readonly changes: EventQueue<Task>;
  readonly #clock: TaskClock;
  /** Keyed by task id. Bounded by `MAX_TASKS`; see `#makeRoom`. */
  readonly #tasks = new Map<string, StoredTask>();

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
    const held = this.#held(id);
    return held && this.#current(held);
  }

  /** Returns all tasks, most recently changed first. */
  all(): readonly Task[] {
    return this.#known()
      .sort(byRecency)
      .map((held) => this.#current(held));
  }

  /** Returns the updates that tell another node the current state of these tasks. Skips any that were dropped. */
  updatesOf(tasks: readonly Pick<Task, 'id'>[]): readonly TaskUpdate[] {
    const nowMs = this.#clock.nowMs();
    return tasks.flatMap(({ id }) => {
      const held = this.#held(id);
      return held === undefined ? [] : [{ kind: 'task', task: held.task, ageMs: nowMs - held.changedMs }];
    });
  }

  /** Returns the tasks that `nodeId` is currently running. */
  underWayAt(nodeId: string): readonly Task[] {
    return this.all().filter(({ by, state }) => by === nodeId && state === 'running');
  }

  /** Equal on all nodes that know the same task revisions. The chance of missing a difference is 1 in 2^32. */
  hash(): number {
    return this.#known().reduce(
      (hash, { task: { id, revision, by } }) => (hash ^ hashOfText(`${revision} ${id} ${by}`)) >>> 0,
      0,
    );
  }

  /**
   * Merges a task. Returns true if it has new information and wasn't immediately dropped for lack of room.
   *
   * @param ageMs the time since the task's last change. Without it, the task's times count as current cluster time.
   */
  set(task: Task, ageMs?: number): boolean {
    const clock = this.#clock;
    if (ageMs === undefined && task.changedMs - clock.clusterMs() >= TASK_MEMORY_MS) return false;
    const held = { task, changedMs: ageMs === undefined ? clock.ownAt(task.changedMs) : clock.nowMs() - ageMs };
    const known = this.#held(task.id);
    if (this.#isOver(held) || (known !== undefined && compareTasks(task, known.task) <= 0)) return false;
    this.#tasks.set(task.id, held);
    if (this.#tasks.size > MAX_TASKS) this.#makeRoom();
    if (!this.#tasks.has(task.id)) return false;
    this.changes.add(this.#current(held));
    return true;
  }

  #held(id: string): StoredTask | undefined {
    const held = this.#tasks.get(id);
    return held === undefined || this.#isOver(held) ? undefined : held;
  }

  #known(): StoredTask[] {
    return [...this.#tasks.values()].filter((held) => !this.#isOver(held));
  }

  #current({ task, changedMs }: StoredTask): Task {
    const byMs = this.#clock.clusterAt(changedMs) - task.changedMs;
    // Messages can't carry negative times.
    return { ...task, beganMs: Math.max(0, task.beganMs + byMs), changedMs: Math.max(0, task.changedMs + byMs) };
  }

  /**
   * Drops the oldest finished task, or the oldest task if all are running. The choice must not depend on arrival order,
   * or members would keep sending each other the tasks they dropped.
   */
  #makeRoom(): void {
    for (const [id, held] of this.#tasks) if (this.#isOver(held)) this.#tasks.delete(id);
    if (this.#tasks.size <= MAX_TASKS) return;
    const all = [...this.#tasks.values()].sort(byRecency);
    const last = all.findLast(({ task }) => task.state !== 'running') ?? all.at(-1);
    if (last !== undefined) this.#tasks.delete(last.task.id);
  }

  #isOver({ task, changedMs }: StoredTask): boolean {
    return this.#clock.nowMs() - changedMs >= (task.kind === CREATE_TOKENS ? MAX_TOKEN_TTL_MS : TASK_MEMORY_MS);
  }
}

/**
 * Orders two states of a task. The higher revision wins. If two nodes run the task, the lower node id breaks the tie.
 */
export function compareTasks(a: Task, b: Task): number {
  return a.revision - b.revision || Number(a.by < b.by) - Number(a.by > b.by);
}

/** Sorts the most recently changed task first. */
function byRecency({ task: a }: StoredTask, { task: b }: StoredTask): number {
  return b.changedMs - a.changedMs || (a.id < b.id ? -1 : 1);
}
