import type { QueueStats } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { Ledger } from '../log/ledger.js';
import type { Logs } from '../log/logs.js';
import { NO_TALLY, totalOf } from '../log/tally.js';
import type { Conversion } from '../older/conversion.js';
import type { IndexStats } from '../tasks/queue-index.js';
import { type Page, type PageQuery, pageOf, type QueueView } from './listing.js';

const NO_QUEUE: QueueView = { ledger: new Ledger(), nowMs: 0, tally: NO_TALLY, read: () => undefined };

/** What the queues count towards the storage cap besides their entries, and how many tasks they have. */
export interface QueueUsage {
  readonly besideBytes: number;
  /** The part of all their bytes that finished tasks take. */
  readonly finishedBytes: number;
  readonly tasks: number;
  readonly longest: { readonly name: string; readonly tasks: number } | undefined;
}

/** Reads this node's own copies of the queues. They may be outdated, but need no majority. */
export class QueueCopies {
  readonly #parts: JobParts;
  readonly #logs: Logs;
  readonly #conversion: Conversion;

  constructor(parts: JobParts, logs: Logs, conversion: Conversion) {
    this.#parts = parts;
    this.#logs = logs;
    this.#conversion = conversion;
  }

  /** Whether other nodes may have tasks of the queue that this node lacks. */
  isPartial(queue: string): boolean {
    if (this.#parts.store.isFull || !this.#logs.mayFold || this.#conversion.hasKeysOf(queue)) return true;
    return this.#logs.get(queue)?.isComplete === false;
  }

  /** The queues that have tasks. The oldest comes first, so it keeps its place in the metrics and on the page. */
  get names(): readonly string[] {
    return [...this.#logs.all()].map(({ queue }) => queue).filter((queue) => this.#view(queue).ledger.index.size > 0);
  }

  /** The queues whose tasks have expired in the last day, in order. */
  get namesWithExpired(): readonly string[] {
    return [...this.#logs.namesFrom('')].filter((queue) => this.expiredIn(queue) > 0);
  }

  /** Leaves out the expiries that no segment has counted yet. This node may have missed that those tasks were done. */
  expiredIn(queue: string): number {
    const { tally, nowMs } = this.#view(queue);
    return totalOf(tally, nowMs);
  }

  counts(queue: string): IndexStats {
    const { ledger, nowMs } = this.#view(queue);
    return ledger.index.stats(nowMs);
  }

  stats(queue: string): QueueStats {
    return { ...this.counts(queue), expired: this.expiredIn(queue) };
  }

  page(queue: string, query: PageQuery): Page {
    return pageOf(this.#view(queue), query);
  }

  waitingIn(queue: string): number {
    return this.#view(queue).ledger.index.waiting;
  }

  hasTaskFor(queue: string, leaseId: string): boolean {
    return this.#view(queue).ledger.index.firstFor(leaseId) !== undefined;
  }

  /** The local time at which the queue's next lease or delay ends. */
  nextDueMs(queue: string): number | undefined {
    const { ledger, nowMs } = this.#view(queue);
    const dueMs = ledger.index.nextDueMs;
    return dueMs && this.#parts.clock.nowMs() + dueMs - nowMs;
  }

  get usage(): QueueUsage {
    let { besideBytes } = this.#conversion;
    let finishedBytes = 0;
    let tasks = 0;
    let longest: QueueUsage['longest'];
    for (const { queue, room, ledger } of this.#logs.all()) {
      const { size } = ledger.index;
      besideBytes += room.besideBytes;
      finishedBytes += size === 0 ? room.bytes : ledger.receiptBytes;
      tasks += size;
      if (size > (longest?.tasks ?? 0)) longest = { name: queue, tasks: size };
    }
    return { besideBytes, finishedBytes, tasks, longest };
  }

  #view(queue: string): QueueView {
    const log = this.#logs.get(queue);
    if (log?.tip === undefined) return NO_QUEUE;
    const { ledger, nowMs } = log;
    ledger.index.advance(nowMs);
    return { ledger, nowMs, tally: log.tip.header.tally, read: (part) => log.read(part) };
  }
}
