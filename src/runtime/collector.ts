import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { orElse } from '../basics/error.js';
import { counters, type Ports } from '../ports/ports.js';
import { Ticker } from '../ports/timers.js';
import type { MemoryLimit } from './memory-limit.js';
import { GARBAGE_BYTES, isTight } from './memory-plan.js';

/** How often memory is checked, in milliseconds. Large values can leave tens of MiB of garbage in this time. */
export const CHECK_MS = 20;

/** A collection is only worth its pause if `usedBytes` has grown by this many bytes. */
export const GROWTH_BYTES: number = 16 * 1024 * 1024;

export interface ProcessMemory {
  residentBytes(): number;
  /** Buffers and old objects, including garbage. Young objects don't count, because V8 bounds them. */
  usedBytes(): number;
  collect(): void;
}

let gc: (() => void) | undefined;

export const processMemory: ProcessMemory = {
  residentBytes: () => process.memoryUsage.rss(),
  usedBytes: () =>
    getHeapSpaceStatistics()
      .filter(({ space_name }) => !space_name.startsWith('new_'))
      .reduce((sum, space) => sum + space.space_used_size, getHeapStatistics().external_memory),
  collect: () => {
    if (gc === undefined) {
      // The flag only affects contexts that are created while it is set.
      trySetFlag('--expose-gc');
      gc = runInNewContext('globalThis.gc ?? (() => {})');
      trySetFlag('--no-expose-gc');
    }
    gc?.();
  },
};

function trySetFlag(flag: string, setFlag: (flag: string) => void = setFlagsFromString): void {
  // Other runtimes, such as Bun, have no V8 flags. They manage their heap in their own way.
  orElse(() => setFlag(flag), undefined);
}

/**
 * Runs the garbage collector when a small node nears its memory limit. V8 lets about 100 MiB of unused buffers pile up.
 * It doesn't see a ulimit either, and then lets its heap grow to several times the size of the live objects.
 */
export class Collector {
  readonly #limit: MemoryLimit;
  readonly #memory: ProcessMemory;
  readonly #ticker: Ticker;
  readonly #counters;
  /** The lowest `usedBytes` since the last collection. V8 frees buffers in the background, a moment later. */
  #lowestBytes = Number.POSITIVE_INFINITY;

  constructor(ports: Pick<Ports, 'clock' | 'metrics'>, limit: MemoryLimit, memory: ProcessMemory = processMemory) {
    this.#limit = limit;
    this.#memory = memory;
    this.#ticker = new Ticker(ports.clock, CHECK_MS, () => this.#check());
    this.#counters = counters(ports.metrics, {
      repram_memory_collections_total: 'Garbage collections forced because the process was close to its memory limit.',
    });
  }

  /** @param storageCap in bytes, or 0 if there is none */
  start(storageCap: number): void {
    if (!isTight(this.#limit, storageCap)) return;
    try {
      this.#memory.usedBytes();
      this.#ticker.start();
    } catch {
      // This runtime lacks V8's heap statistics.
    }
  }

  stop(): void {
    this.#ticker.stop();
  }

  #check(): void {
    const bytes = this.#memory.usedBytes();
    this.#lowestBytes = Math.min(this.#lowestBytes, bytes);
    if (bytes - this.#lowestBytes < GROWTH_BYTES) return;
    if (this.#memory.residentBytes() < this.#limit.bytes - GARBAGE_BYTES) return;
    this.#memory.collect();
    this.#counters.repram_memory_collections_total.inc();
    this.#lowestBytes = this.#memory.usedBytes();
  }
}

/** With less memory than this, a node leaves the pace of collections to V8. */
const ROOMY_BYTES = 2 * 1024 ** 3;

/**
 * Lets the heap grow to twice its live size before the next full collection. More would cost memory and save no CPU time.
 * Our heap is small because values live in buffers, but V8 counts new buffers as growth. So it would run a full
 * collection after every few thousand writes, and free almost nothing.
 *
 * This affects the whole process, so embedded nodes don't call it.
 */
export function collectLessOften(limit: MemoryLimit, storageCap: number, setFlag?: (flag: string) => void): void {
  if (limit.bytes >= ROOMY_BYTES && !isTight(limit, storageCap)) trySetFlag('--heap-growing-percent=100', setFlag);
}
