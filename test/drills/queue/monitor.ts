import { residentMiB } from '../../../scripts/lib/node-process.js';
import type { DrillNode } from '../nodes.js';
import { TASK_PREFIX, TASK_TTL_S, type TaskQueue } from './clients.js';

/** The overhead that docs/reference/limits.md gives for each entry, including a deleted one. */
const ENTRY_BYTES = 256;
/** A task may have a register for this long after its delete, and the register may count this many bytes. */
export const REGISTER_MS = 15_000;
const REGISTER_BYTES = 1024;
/** Room for the lock, and for the values of the backlog. */
const OTHER_BYTES = 64 * 1024;
/** How long a delete may take to reach every node, and an expired entry to be freed. */
const LAG_MS = 10_000;

/** A client fails over after a 507, so only the nodes can count them all. */
const FULL_SERIES = /^repram_(?:conditional_)?writes_total\{outcome="full"\} (\S+)$/gm;
const STORE_BYTES = /^repram_store_bytes (\S+)$/m;
const REGISTERS_BYTES = /^repram_registers_bytes (\S+)$/m;

/** Restarts the nodes of the queue drill, and compares their memory and keys with the tasks so far. */
export class NodeMonitor {
  readonly residentKiB: number[] = [];
  readonly storedKiB: number[] = [];
  /** By how much each sample of `storedKiB` was above or below the expected range. */
  readonly excessKiB: number[] = [];
  readonly shortfallKiB: number[] = [];
  /** Describes each sample that was above the range. */
  readonly excesses: string[] = [];
  /** Describes each process that crashed, or failed to stop cleanly. */
  readonly exits: string[] = [];
  /** The deleted tasks that a node still listed. */
  readonly left: Set<string> = new Set();
  readonly #nodes: readonly DrillNode[];
  readonly #tasks: TaskQueue;
  /** The number of 507 responses, by process id. */
  readonly #full = new Map<number, number>();
  /** The ids of the processes that were told to stop, or are already in `exits`. */
  readonly #ended = new Set<number>();

  constructor(nodes: readonly DrillNode[], tasks: TaskQueue) {
    this.#nodes = nodes;
    this.#tasks = tasks;
  }

  get rejectedAsFull(): number {
    return [...this.#full.values()].reduce((sum, count) => sum + count, 0);
  }

  async sample(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => this.#sample(node)));
  }

  async restart(node: DrillNode): Promise<void> {
    await this.#sample(node);
    if (!this.#ended.has(node.pid)) {
      this.#ended.add(node.pid);
      node.signal('SIGTERM');
      if ((await node.exited()) !== 0) await this.#recordExit(node);
    }
    await node.start();
  }

  /** Looks for deleted tasks in each node's keys. Returns false if a node didn't answer. */
  async findLeftTasks(): Promise<boolean> {
    const beforeMs = performance.now() - LAG_MS;
    const lists = await Promise.all(this.#nodes.map((node) => node.keys(TASK_PREFIX).catch(() => undefined)));
    for (const key of lists.flatMap((keys) => keys ?? [])) {
      const doneMs = this.#tasks.doneMs[Number(key.slice(TASK_PREFIX.length))] ?? 0;
      if (doneMs > 0 && doneMs < beforeMs) this.left.add(key);
    }
    return !lists.includes(undefined);
  }

  async #sample(node: DrillNode): Promise<void> {
    const { pid } = node;
    if (this.#ended.has(pid)) return;
    if (node.hasExited) return this.#recordExit(node);
    this.residentKiB.push(1024 * residentMiB(pid));
    const askedMs = performance.now();
    // A node that isn't ready is still copying entries.
    const isReady = await node.isReady().catch(() => false);
    const text = (await node.request('/v1/metrics').catch(() => undefined))?.text ?? '';
    const bytes = Number(STORE_BYTES.exec(text)?.[1]);
    if (Number.isNaN(bytes) || node.pid !== pid) return;
    this.#full.set(
      pid,
      [...text.matchAll(FULL_SERIES)].reduce((sum, [, count]) => sum + Number(count), 0),
    );
    const { least, most } = this.#expectedBytes(askedMs, performance.now());
    this.storedKiB.push(bytes / 1024);
    this.excessKiB.push(Math.max(0, bytes - most) / 1024);
    const registers = `${REGISTERS_BYTES.exec(text)?.[1]} of them in registers`;
    if (bytes > most) this.excesses.push(`${node.id} counted ${bytes} bytes instead of at most ${most}, ${registers}`);
    if (isReady) this.shortfallKiB.push(Math.max(0, least - bytes) / 1024);
  }

  async #recordExit(node: DrillNode): Promise<void> {
    this.#ended.add(node.pid);
    this.exits.push(`${node.id} exited with ${await node.exited()}: ${node.lastLines(3)}`);
  }

  /** The range that `repram_store_bytes` must be in, if it was read between these two times. */
  #expectedBytes(fromMs: number, untilMs: number): { readonly least: number; readonly most: number } {
    const { putMs, doneMs } = this.#tasks;
    const entryBytes = ENTRY_BYTES + this.#tasks.keyOf(0).length;
    const ttlMs = 1000 * TASK_TTL_S;
    let least = 0;
    let most = OTHER_BYTES;
    for (let task = 0; task < putMs.length; task += 1) {
      const sentMs = putMs[task] ?? 0;
      if (sentMs === 0) continue;
      // The task's TTL started between its first put and its delete.
      const endedMs = doneMs[task] || untilMs;
      if (endedMs < fromMs - LAG_MS && sentMs + ttlMs > untilMs + LAG_MS) least += entryBytes;
      if (endedMs + ttlMs + LAG_MS > fromMs) most += entryBytes;
      if (endedMs + REGISTER_MS > fromMs) most += REGISTER_BYTES;
    }
    return { least, most };
  }
}
