import { hashOfText } from '../../basics/hash.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { EventQueue } from '../../ports/event-queue.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Ports } from '../../ports/ports.js';
import type { Operation, OperationUpdate } from '../../wire/message.js';

export const MAX_OPERATIONS = 256;

/** How long an operation is remembered after its last change. */
export const OPERATION_MEMORY_MS: number = 24 * 60 * 60 * 1000;

/** The kind of operation that records when a process created join tokens. */
export const CREATE_TOKENS = 'create-join-tokens';

/**
 * The longest TTL of a join token. A `CREATE_TOKENS` operation is remembered this long, so that it outlasts its tokens.
 */
export const MAX_TOKEN_TTL_MS: number = 7 * OPERATION_MEMORY_MS;

type OperationClock = Pick<ClusterClock, 'nowMs' | 'clusterMs' | 'ownAt' | 'clusterAt'>;

interface OperationBookPorts extends Pick<Ports, 'log' | 'metrics'> {
  readonly clock: OperationClock;
}

interface StoredOperation {
  /**
   * The operation as its author wrote it. Its times are the same on all members, so they decide the order of
   * operations.
   */
  readonly operation: Operation;
  /** When the operation last changed, in local time. This decides how old the operation is. */
  readonly changedMs: number;
}

/**
 * Stores the cluster's operations, which are replicated to every member. Merging is commutative, associative and
 * idempotent, so all members converge regardless of the order of updates.
 *
 * An operation travels with its age, and then ages in local time. The book returns operations with their times
 * converted to the current cluster time, so `ClusterClock.sinceMs` gives the true age even after a jump.
 */
export class OperationBook {
  /** Emits each new or changed operation, whichever node changed it. */
  readonly changes: EventQueue<Operation>;
  readonly #clock: OperationClock;
  /** Keyed by operation id. Bounded by `MAX_OPERATIONS`; see `#makeRoom`. */
  readonly #operations = new Map<string, StoredOperation>();
  readonly #overflows;

  constructor({ clock, log, metrics }: OperationBookPorts) {
    this.#clock = clock;
    this.#overflows = overflowsOf(metrics, 'operations');
    this.changes = new EventQueue(log, 'tasks');
    metrics.gauge(
      'repram_tasks_running',
      'Operations that are running in the cluster.',
      () => this.all().filter(({ state }) => state === 'running').length,
    );
  }

  get(id: string): Operation | undefined {
    const held = this.#held(id);
    return held && this.#current(held);
  }

  /** Returns all operations, most recently changed first. */
  all(): readonly Operation[] {
    return this.#known()
      .sort(byRecency)
      .map((held) => this.#current(held));
  }

  /** Returns the updates that tell another node the current state of these operations. Skips any that were dropped. */
  updatesOf(operations: readonly Pick<Operation, 'id'>[]): readonly OperationUpdate[] {
    const nowMs = this.#clock.nowMs();
    return operations.flatMap(({ id }) => {
      const held = this.#held(id);
      return held === undefined ? [] : [{ kind: 'task', operation: held.operation, ageMs: nowMs - held.changedMs }];
    });
  }

  /** Returns the operations that `nodeId` is currently running. */
  underWayAt(nodeId: string): readonly Operation[] {
    return this.all().filter(({ by, state }) => by === nodeId && state === 'running');
  }

  /** Equal on all nodes that know the same operation revisions. The chance of missing a difference is 1 in 2^32. */
  hash(): number {
    return this.#known().reduce(
      (hash, { operation: { id, revision, by } }) => (hash ^ hashOfText(`${revision} ${id} ${by}`)) >>> 0,
      0,
    );
  }

  /**
   * Merges an operation. Returns true if it has new information and wasn't immediately dropped for lack of room.
   *
   * @param ageMs the time since the operation's last change. Omit it for this node's own change, which is dated in the
   * current cluster time.
   */
  set(operation: Operation, ageMs?: number): boolean {
    const clock = this.#clock;
    const held = {
      operation,
      changedMs: ageMs === undefined ? clock.ownAt(operation.changedMs) : clock.nowMs() - ageMs,
    };
    const known = this.#held(operation.id);
    if (this.#isOver(held) || (known !== undefined && compareOperations(operation, known.operation) <= 0)) return false;
    this.#operations.set(operation.id, held);
    if (this.#operations.size > MAX_OPERATIONS) this.#makeRoom();
    if (!this.#operations.has(operation.id)) return false;
    this.changes.add(this.#current(held));
    return true;
  }

  #held(id: string): StoredOperation | undefined {
    const held = this.#operations.get(id);
    return held === undefined || this.#isOver(held) ? undefined : held;
  }

  #known(): StoredOperation[] {
    return [...this.#operations.values()].filter((held) => !this.#isOver(held));
  }

  #current({ operation, changedMs }: StoredOperation): Operation {
    const byMs = this.#clock.clusterAt(changedMs) - operation.changedMs;
    // Messages can't carry negative times.
    return {
      ...operation,
      beganMs: Math.max(0, operation.beganMs + byMs),
      changedMs: Math.max(0, operation.changedMs + byMs),
    };
  }

  /**
   * Drops the oldest finished operation, or the oldest operation if all are running. The choice must not depend on
   * arrival order, or members would keep sending each other the operations they dropped.
   */
  #makeRoom(): void {
    for (const [id, held] of this.#operations) if (this.#isOver(held)) this.#operations.delete(id);
    if (this.#operations.size <= MAX_OPERATIONS) return;
    const all = [...this.#operations.values()].sort(byRecency);
    const last = all.findLast(({ operation }) => operation.state !== 'running') ?? all.at(-1);
    if (last !== undefined) this.#operations.delete(last.operation.id);
    this.#overflows.inc();
  }

  #isOver({ operation, changedMs }: StoredOperation): boolean {
    return (
      this.#clock.nowMs() - changedMs >= (operation.kind === CREATE_TOKENS ? MAX_TOKEN_TTL_MS : OPERATION_MEMORY_MS)
    );
  }
}

/**
 * Orders two states of an operation. The higher revision wins. If two nodes run the operation, the lower node id breaks
 * the tie.
 */
export function compareOperations(a: Operation, b: Operation): number {
  return a.revision - b.revision || Number(a.by < b.by) - Number(a.by > b.by);
}

/** Sorts the most recently changed operation first. */
function byRecency({ operation: a }: StoredOperation, { operation: b }: StoredOperation): number {
  return b.changedMs - a.changedMs || (a.id < b.id ? -1 : 1);
}
