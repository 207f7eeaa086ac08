import { resolvable } from '../../basics/promises.js';
import { type Clock, counters, type Metrics, type Timer } from '../../ports/ports.js';
import type { ChildSocket } from './child-socket.js';

/**
 * Maximum total size of all children's send buffers, in bytes. It doesn't depend on the memory limit, because it counts
 * a write once per child although the children share one copy.
 */
export const MAX_QUEUED_BYTES_OF_ALL: number = 256 * 1024 * 1024;

type Measure = (child: ChildSocket) => number;

const allBytes: Measure = (child) => child.bytesQueued;
const ownBytes: Measure = (child) => child.ownBytesQueued;

/** The attached children, including those that were asked to leave. */
export class Children {
  /** Keyed by node id. Admission limits the size to `#max`, and a child that reconnects replaces its old socket. */
  readonly #byId = new Map<string, ChildSocket>();
  readonly #max: number;
  readonly #maxOwnBytes: number;
  readonly #counters;
  #isClosed = false;

  /** @param maxOwnBytes the limit for the queued frames that children don't share */
  constructor(metrics: Metrics, max: number, maxOwnBytes: number) {
    this.#maxOwnBytes = maxOwnBytes;
    this.#max = max;
    this.#counters = counters(metrics, {
      repram_tree_queues_relieved_total:
        'Slow attached nodes disconnected because all send buffers together exceeded the total limit.',
    });
    metrics.gauge('repram_tree_queued_bytes', 'Bytes queued for attached nodes.', () => this.#sum(allBytes));
    metrics.gauge('repram_tree_children', 'Nodes attached to this node.', () => this.size);
  }

  get size(): number {
    return this.#byId.size;
  }

  /** How many more children this node accepts. */
  get room(): number {
    return this.#isClosed ? 0 : Math.max(0, this.#max - this.size);
  }

  /** True if this node is draining or has stopped. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  open(): void {
    this.#isClosed = false;
  }

  /** Stops accepting children. */
  close(): void {
    this.#isClosed = true;
  }

  get(id: string): ChildSocket | undefined {
    return this.#byId.get(id);
  }

  add(socket: ChildSocket): void {
    this.#byId.set(socket.id, socket);
  }

  remove(socket: ChildSocket): void {
    this.#byId.delete(socket.id);
  }

  /** Returns a copy, so the caller can add and remove children while iterating. */
  all(): readonly ChildSocket[] {
    return [...this.#byId.values()];
  }

  attached(): readonly ChildSocket[] {
    return this.all().filter((socket) => socket.state === 'attached');
  }

  clear(): void {
    this.#byId.clear();
  }

  /** Drops the slowest children until the remaining send buffers fit their limits. */
  dropSlowest(): void {
    this.#dropAbove(MAX_QUEUED_BYTES_OF_ALL, allBytes);
    this.#dropAbove(this.#maxOwnBytes, ownBytes);
  }

  #dropAbove(maxBytes: number, bytesOf: Measure): void {
    let total = this.#sum(bytesOf);
    if (total <= maxBytes) return;
    const queued = this.all().map((child): [ChildSocket, number] => [child, bytesOf(child)]);
    for (const [child, bytes] of queued.sort(([, a], [, b]) => b - a)) {
      if (total <= maxBytes) return;
      total -= bytes;
      this.#counters.repram_tree_queues_relieved_total.inc();
      child.feed('overfull');
    }
  }

  /** Runs on every send, so it avoids allocations. */
  #sum(bytesOf: Measure): number {
    let bytes = 0;
    for (const socket of this.#byId.values()) bytes += bytesOf(socket);
    return bytes;
  }
}

/**
 * Upstream nodes don't report when they have found a new parent, so they are disconnected this many milliseconds after
 * the goodbye.
 */
const FOREIGN_LEAVE_MS = 500;

/** Waits for all children to leave, and disconnects any that take too long. */
export class ChildrenRelease {
  /** Resolves when no child is left. */
  readonly over: Promise<void>;
  readonly #clock: Clock;
  readonly #children: Children;
  /** The pending timers, at most two. */
  readonly #timers: Timer[] = [];
  readonly #released = resolvable();

  constructor(clock: Clock, children: Children) {
    this.#clock = clock;
    this.#children = children;
    this.over = this.#released.promise;
  }

  /** Call this after all children have been asked to leave. */
  start(timeoutMs: number): void {
    this.#after(FOREIGN_LEAVE_MS, () => this.#close(this.#children.all().filter((child) => !child.isOurs)));
    this.#after(timeoutMs, () => {
      this.#close(this.#children.all());
      this.stop();
    });
    this.childLeft();
  }

  childLeft(): void {
    if (this.#children.isClosed && this.#children.size === 0) this.stop();
  }

  stop(): void {
    for (const timer of this.#timers.splice(0)) timer.cancel();
    this.#released.resolve();
  }

  #after(ms: number, fn: () => void): void {
    this.#timers.push(this.#clock.setTimer(ms, fn));
  }

  #close(children: readonly ChildSocket[]): void {
    for (const child of children) child.feed('drain-over');
  }
}
