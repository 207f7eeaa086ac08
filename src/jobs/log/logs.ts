import { BTree } from '../../basics/btree.js';
import type { Entry } from '../../basics/entry.js';
import { isDeletion } from '../../basics/version.js';
import { REMEMBERED_MS } from '../../consensus/memory/retention.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Counter } from '../../ports/ports.js';
import type { LogKeeper } from '../../ports/store.js';
import { Ticker } from '../../ports/timers.js';
import { compareEras, type Era } from '../../wire/voter-list.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { splitLogKey, timeOfSegment } from './log-keys.js';
import { RECENT_LOSS_MS } from './loose-segments.js';
import { type LogHost, type NamedSegment, QueueLog } from './queue-log.js';
import { decodeHeader } from './segment-codec.js';

/** How often every log is tidied. */
export const TICK_MS = 2000;
/** A full node fetches missing segments only while fewer than this many are waiting to be folded. */
const MAX_GAP_WHEN_FULL = 8;

interface Kept {
  readonly log: QueueLog;
  /** The number of calls and chores that are using the log. */
  users: number;
  /** The monotonic time of this voter's last vote for a head. */
  votedMs: number;
  /** The last segment whose expiries are in the metric. */
  counted: string;
}

/** Follows the logs of all queues in this node's store. Every node does, so that it can wake its workers and take over. */
export class Logs implements LogHost, LogKeeper {
  /** Called when a queue has changed. The store's write may still be in progress. */
  onChange: ((queue: string) => void) | undefined;
  /** Called for each id that a decided segment has changed or forgotten. */
  onItem: (log: QueueLog, id: string) => void = () => undefined;
  /** Called after all logs were tidied. */
  onTick: (() => void) | undefined;
  readonly clock: ClusterClock;
  readonly store: JobParts['store'];
  readonly #cluster: JobParts['cluster'];
  /** The oldest log comes first. Bounded by the storage cap, and by the running calls. */
  readonly #kept = new Map<string, Kept>();
  readonly #names = new BTree<string, undefined>();
  readonly #withHeads = new Set<string>();
  readonly #untidy = new Set<QueueLog>();
  readonly #expired: Counter;
  #ticker: Ticker | undefined;
  #era: Era | undefined;
  /** The cluster time at which this node last moved to another era. */
  #eraChangedMs = 0;

  constructor({ clock, store, cluster, metrics }: JobParts) {
    this.clock = clock;
    this.store = store;
    this.#cluster = cluster;
    const help = 'Tasks of queues that expired before they were done. Every node counts its own copy.';
    this.#expired = metrics.counter('repram_queue_tasks_expired_total', help);
    this.#ticker = new Ticker(clock, TICK_MS, () => this.#tick());
    cluster.voterTable.changes.subscribe(() => this.#noteEra());
  }

  get mayFold(): boolean {
    return !this.#cluster.state.now.isCache;
  }

  get hasCaughtUp(): boolean {
    return this.#cluster.state.now.hasCaughtUp;
  }

  /** The cluster time at which the voters may last have lost segments, or 0. */
  get lossMs(): number {
    const { registers, voterTable } = this.#cluster;
    const { losses = 0, sinceMs = 0 } = voterTable.list?.era ?? {};
    return Math.max(registers.table.lossMs, this.#eraChangedMs, losses > 0 ? sinceMs : 0);
  }

  get recentLossMs(): number {
    const { lossMs } = this;
    return this.#isMember && this.clock.sinceMs(lossMs) < RECENT_LOSS_MS ? lossMs : 0;
  }

  /** Tasks only travel down, so an attached node has nothing to share. */
  get sharedMs(): number {
    return this.#isMember ? this.#cluster.repair.missedWrites.completeMs : Number.POSITIVE_INFINITY;
  }

  get #isMember(): boolean {
    return this.#cluster.state.now.role === 'member';
  }

  #noteEra(): void {
    const { era } = this.#cluster.voterTable.list ?? {};
    if (era && this.#era && compareEras(era, this.#era) !== 0) this.#eraChangedMs = this.clock.clusterMs();
    this.#era = era;
  }

  /** Whether some queue has a head in this node's store. */
  get hasHeads(): boolean {
    return this.#withHeads.size > 0;
  }

  get(queue: string): QueueLog | undefined {
    return this.#kept.get(queue)?.log;
  }

  *all(): Iterable<QueueLog> {
    for (const { log } of this.#kept.values()) yield log;
  }

  /** Iterates over the queues in order. That includes a queue whose first head this voter has only accepted. */
  namesFrom(first: string): Iterable<string> {
    return this.#names.keys(first);
  }

  /** Runs `work` with the queue's log, which may be empty. */
  async using<Result>(queue: string, work: (log: QueueLog) => Promise<Result>): Promise<Result> {
    const result = await work(this.open(queue));
    this.close(queue);
    return result;
  }

  /** Keeps the queue's log until `close` is called. */
  open(queue: string): QueueLog {
    const kept = this.#keep(queue);
    kept.users++;
    return kept.log;
  }

  close(queue: string): void {
    const kept = this.#keep(queue);
    kept.users--;
    this.#dropIfUnused(kept);
  }

  /** Returns the queue's log, and keeps it until the vote's head must have been stored. */
  openForVote(queue: string): QueueLog {
    const kept = this.#keep(queue);
    kept.votedMs = this.clock.monotonicMs();
    return kept.log;
  }

  #keep(queue: string): Kept {
    const known = this.#kept.get(queue);
    if (known !== undefined) return known;
    const kept = { log: new QueueLog(this, queue), users: 0, votedMs: Number.NEGATIVE_INFINITY, counted: '' };
    this.#kept.set(queue, kept);
    this.#names.set(queue, undefined);
    this.#ticker?.start();
    return kept;
  }

  #dropIfUnused({ log, users, votedMs }: Kept): void {
    if (users > 0 || !log.isEmpty || this.clock.monotonicMs() - votedMs < REMEMBERED_MS) return;
    log.recount();
    this.#kept.delete(log.queue);
    this.#names.delete(log.queue);
  }

  stored(entry: Entry): void {
    const { queue, name } = splitLogKey(entry.key) ?? {};
    if (queue === undefined) return;
    const { log } = this.#keep(queue);
    if (name) return log.segmentStored(name);
    this.#withHeads.add(queue);
    log.headStored(entry);
    if (!log.isComplete) this.onChange?.(queue);
  }

  removed(key: string, why: 'expired' | 'deleted'): void {
    const { queue = '', name } = splitLogKey(key) ?? {};
    const log = this.get(queue);
    if (name) return log?.segmentRemoved(name, why);
    if (log === undefined) return;
    this.#withHeads.delete(queue);
    if (this.#isMember && this.#cluster.polls.list?.voters.length === 1) this.#countLapsed(log);
    log.headRemoved();
    this.onChange?.(queue);
  }

  /** A log can expire while its node sleeps. Only a lone voter knows that nobody has finished the tasks meanwhile. */
  #countLapsed(log: QueueLog): void {
    const { ledger, nowMs } = log;
    ledger.index.advance(nowMs);
    log.lapsed += ledger.countUnfinished(nowMs);
    this.#expired.inc(ledger.uncounted.size);
  }

  refuses({ key, version }: Entry): boolean {
    const { queue = '', name } = splitLogKey(key) ?? {};
    return !!name && !isDeletion(version) && this.get(queue)?.isPast(name) === true;
  }

  mayUseReserve({ key, bytes }: Entry): boolean {
    const { queue = '', name } = splitLogKey(key) ?? {};
    const log = this.get(queue);
    const header = log && decodeHeader(bytes);
    if (log === undefined || header === undefined) return false;
    // A full node may close a short gap. A long one would only use up the room that the other queues need.
    const isNeeded = !name || (name === log.missing && log.loose.size < MAX_GAP_WHEN_FULL);
    return log.room.isReservedFor(header) || (isNeeded && log.room.fits(header, bytes.byteLength, 'copy'));
  }

  onFolded({ queue }: QueueLog, { name, header }: NamedSegment): void {
    const kept = header.expiredNow > 0 ? this.#kept.get(queue) : undefined;
    if (kept !== undefined && name > kept.counted && timeOfSegment(name) >= this.clock.startMs) {
      kept.counted = name;
      this.#expired.inc(header.expiredNow);
    }
    this.onChange?.(queue);
  }

  tidySoon(log: QueueLog): void {
    if (this.#untidy.size === 0 && this.#ticker) this.clock.setTimer(0, () => this.#tidyNext());
    this.#untidy.add(log);
  }

  #tidyNext(): void {
    const logs = [...this.#untidy];
    this.#untidy.clear();
    for (const log of logs) log.tidy();
  }

  #tick(): void {
    for (const kept of this.#kept.values()) {
      kept.log.tidy();
      this.#dropIfUnused(kept);
    }
    this.onTick?.();
    if (this.#kept.size === 0) this.#ticker?.stop();
  }

  stop(): void {
    this.#ticker?.stop();
    this.#ticker = undefined;
  }
}
