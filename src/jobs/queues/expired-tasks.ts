// Counts the tasks that expired before a worker finished them, so that no task disappears quietly.
//
// Every node notices the expiries in its own index. The coordinator adds them to the queue's **tally**, a key that
// survives restarts like any other. The tally says up to which second it is complete, so the next coordinator adds only
// later expiries.
//
// A node that misses writes can't tell an expired task from one that the majority has finished. So it counts nothing
// until it has caught up, and the count can be too low after an outage. For the same reason, a node adds an expiry to its
// metric only once the tally covers that second, which takes a majority.

import { dropOldest } from '../../basics/bounded.js';
import { BTree } from '../../basics/btree.js';
import type { Entry } from '../../basics/entry.js';
import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { Update } from '../../consensus/conditional-writer.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Counter } from '../../ports/ports.js';
import type { StoreObserver } from '../../ports/store.js';
import { Ticker } from '../../ports/timers.js';
import { isQueueName } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { headOf } from './task.js';
import type { TaskIndex } from './task-index.js';

const HOUR_S = 3600;
/** An expiry counts for the rest of its hour, and for 24 more. */
const KEPT_HOURS = 25;
const SAVE_MS = 2000;
/** A second goes into the tally only after this time, because a task may be in a vote when it expires. */
const SETTLED_S = 3;
/** The other nodes keep an unsaved expiry this long, in case they take over. */
const TAKEOVER_S = 60;
/** Limits on the expiries that aren't saved yet. Further seconds of a queue are added to its last one. */
const MAX_QUEUES = 10_000;
const MAX_SECONDS = 64;

const SUFFIX = '!expired';
/** A later release may append fields. */
const HEAD = /^expired1 (\d{1,13}) ([\d,]+)(?: |$)/;

interface Tally {
  /** The last second of cluster time that it covers. */
  readonly throughS: number;
  /** The expiries in each hour, from the hour of `throughS` backwards. */
  readonly counts: readonly number[];
}

/** The expiries in each second of cluster time. Tasks that were set aside count for the metric, but not for the tally. */
type Unsaved = Map<number, Record<'expired' | 'aside', number>>;

export class ExpiredTasks implements StoreObserver {
  readonly #parts: JobParts;
  readonly #index: TaskIndex;
  readonly #overflows: Counter;
  readonly #total: Counter;
  /** The queues that have a tally in the store. Bounded by the storage cap. */
  readonly #saved = new BTree<string, undefined>();
  readonly #unsaved = new Map<string, Unsaved>();
  #ticker: Ticker | undefined;
  #isSaving = false;

  constructor(parts: JobParts, index: TaskIndex) {
    this.#parts = parts;
    this.#index = index;
    this.#overflows = overflowsOf(parts.metrics, 'expired_tasks');
    const help = 'Tasks of queues that expired before they were done. Every node counts its own copy.';
    this.#total = parts.metrics.counter('repram_queue_tasks_expired_total', help);
    this.#ticker = new Ticker(parts.clock, SAVE_MS, () => void this.#saveAll());
    index.onExpiry = (queue, endMs, isAside, count) => this.#add(queue, endMs, isAside ? 'aside' : 'expired', count);
    // A node notices a partition only after a few seconds, so its latest expiries may be wrong too.
    parts.cluster.state.reconcilers.add(() => {
      if (this.#missesWrites) for (const unsaved of this.#unsaved.values()) unsaved.clear();
    });
  }

  #add(queue: string, endMs: number, kind: 'expired' | 'aside', count: 1 | -1): void {
    if (this.#missesWrites) return;
    const unsaved: Unsaved = this.#unsaved.get(queue) ?? new Map();
    const { clock } = this.#parts;
    const own = Math.floor((clock.clusterMs() - Math.max(0, clock.nowMs() - endMs)) / 1000);
    const second = unsaved.has(own) || unsaved.size < MAX_SECONDS ? own : Math.max(...unsaved.keys());
    const counts = unsaved.get(second) ?? { expired: 0, aside: 0 };
    unsaved.set(second, { ...counts, [kind]: Math.max(0, counts[kind] + count) });
    dropOldest(this.#unsaved.set(queue, unsaved), MAX_QUEUES, this.#overflows);
    this.#ticker?.start();
  }

  /** Returns how many of the queue's tasks have expired in the last day. */
  countOf(queue: string): number {
    const unsaved = this.#unsaved.has(queue) && this.#isCoordinator ? this.#unsaved.get(queue) : undefined;
    if (unsaved === undefined && !this.#saved.has(queue)) return 0;
    const { counts } = extended(this.#tallyOf(queue), unsaved, this.#nowS);
    return counts.reduce((sum, count) => sum + count, 0);
  }

  /** Returns the first `most` queues with such tasks, in order. */
  namesFrom(first: string, most = Number.POSITIVE_INFINITY): readonly string[] {
    const names = new Set<string>();
    for (const name of this.#saved.keys(first)) if (this.countOf(name) > 0 && names.add(name).size >= most) break;
    for (const name of this.#unsaved.keys()) if (name >= first && this.countOf(name) > 0) names.add(name);
    return [...names].sort().slice(0, most);
  }

  stored({ key }: Entry): void {
    const queue = queueOf(key);
    if (queue !== undefined) this.#saved.set(queue, undefined);
  }

  removed(key: string): void {
    const queue = queueOf(key);
    if (queue !== undefined) this.#saved.delete(queue);
  }

  stop(): void {
    this.#ticker?.stop();
    this.#ticker = undefined;
  }

  /** Only the coordinator counts, because another node may have missed that a task was done. */
  get #isCoordinator(): boolean {
    return this.#parts.cluster.latency.votersInOrder[0]?.instance === this.#parts.self.instance;
  }

  /** Whether this node is cut off, or is catching up after a partition or a pause. A lone voter misses nothing. */
  get #missesWrites(): boolean {
    const { polls, state, calls } = this.#parts.cluster;
    return polls.list?.voters.length !== 1 && (state.now.isCutOff || calls.lookups.asksAlways);
  }

  get #nowS(): number {
    return Math.floor(this.#parts.clock.clusterMs() / 1000);
  }

  #tallyOf(queue: string): Tally {
    return decodeTally(this.#parts.store.get(keyOfTally(queue)));
  }

  async #saveAll(): Promise<void> {
    if (this.#isSaving) return;
    this.#isSaving = true;
    for (const [queue, unsaved] of [...this.#unsaved]) {
      const isCoordinator = this.#ticker !== undefined && this.#isCoordinator;
      const savedS = isCoordinator ? await this.#save(queue, unsaved) : 0;
      const keptS = isCoordinator ? KEPT_HOURS * HOUR_S : TAKEOVER_S;
      this.#settle(unsaved, Math.max(savedS, this.#tallyOf(queue).throughS), this.#nowS - keptS);
      if (unsaved.size === 0) this.#unsaved.delete(queue);
    }
    this.#isSaving = false;
    if (this.#unsaved.size === 0) this.#ticker?.stop();
  }

  /** Moves the expiries up to `savedS` to the metric, and drops the others up to `staleS`. */
  #settle(unsaved: Unsaved, savedS: number, staleS: number): void {
    for (const [second, { expired, aside }] of unsaved) {
      if (second <= savedS) this.#total.inc(expired + aside);
      if (second <= Math.max(savedS, staleS)) unsaved.delete(second);
    }
  }

  /** Returns the last second that it has saved, or 0. If the write fails, the next tick repeats it. */
  async #save(queue: string, unsaved: Unsaved): Promise<number> {
    const settledS = this.#nowS - SETTLED_S;
    // This makes the index report the queue's expiries up to now.
    this.#index.queue(queue);
    const settled = [...unsaved.keys()].filter((second) => second <= settledS);
    if (settled.length === 0) return 0;
    const throughS = Math.max(...settled);
    const ttlSeconds = Math.min(KEPT_HOURS * HOUR_S, this.#parts.cluster.ttl.maxSeconds);
    const plan: Update['plan'] = (present) => {
      const tally = decodeTally(present);
      if (tally.throughS >= throughS) return 'keep';
      const { counts } = extended(tally, unsaved, throughS);
      return { bytes: Buffer.from(`expired1 ${throughS} ${counts.join()}\n`), ttlSeconds, holdSeconds: 0 };
    };
    const outcome = await this.#parts.cluster.conditional.update(keyOfTally(queue), { plan, isUnfenced: true });
    return outcome.kind === 'changed' || outcome.kind === 'kept' ? throughS : 0;
  }
}

/** Moves a tally forward to `toS`, and adds the expiries that it doesn't cover yet. */
function extended(tally: Tally, unsaved: Unsaved | undefined, toS: number): Tally {
  const throughS = Math.max(tally.throughS, toS);
  const hoursSince = (second: number): number => Math.floor(throughS / HOUR_S) - Math.floor(second / HOUR_S);
  const counts = Array.from({ length: KEPT_HOURS }, (_, hour) => tally.counts[hour - hoursSince(tally.throughS)] ?? 0);
  for (const [second, { expired: count }] of unsaved ?? []) {
    const hour = hoursSince(second);
    if (second > tally.throughS && second <= throughS && hour < KEPT_HOURS) counts[hour] = (counts[hour] ?? 0) + count;
  }
  return { throughS, counts };
}

function decodeTally(entry: Entry | undefined): Tally {
  const [, throughS = '0', counts = '0'] = HEAD.exec(entry ? headOf(entry.bytes) : '') ?? [];
  return { throughS: Number(throughS), counts: counts.split(',', KEPT_HOURS).map(Number) };
}

/** No queue's name contains `!`, and the key of an error message has a longer mark after it. */
function keyOfTally(queue: string): string {
  return `${RESERVED_PREFIX}${queue}${SUFFIX}`;
}

function queueOf(key: string): string | undefined {
  const queue = key.endsWith(SUFFIX) ? key.slice(RESERVED_PREFIX.length, -SUFFIX.length) : undefined;
  return isQueueName(queue) ? queue : undefined;
}
