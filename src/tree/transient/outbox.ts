import { dropOldest } from '../../basics/bounded.js';
import { ownedBytes } from '../../basics/entry.js';
import { ownedText } from '../../basics/text.js';
import { compareVersions, formatMessageId, versionOf } from '../../basics/version.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { ClusterClock, Restamp } from '../../ports/cluster-clock.js';
import { overflowsOf } from '../../ports/overflows.js';
import { type Counter, counters } from '../../ports/ports.js';
import { type Deadline, Deadlines } from '../../ports/timers.js';
import type { OnUplinkWrite, UplinkWrite, WriteEnd } from '../../ports/uplink.js';
import { forwarded, sizeOf } from '../../replication/outgoing-write.js';
import type { UnconfirmedWrites } from '../../replication/purge/unconfirmed-writes.js';
import { bothWarnings, type LossWarning } from '../../wire/loss-warnings.js';
import type { PutMessage } from '../../wire/message.js';
import type { ExpiredKey, KeyVersion } from '../../wire/requests.js';
import { costOf } from '../frame.js';
import type { TreePorts } from '../ports.js';

/** The outbox is full when it has this many writes, or has used up its memory budget. */
export const MAX_OUTBOX_WRITES = 16_384;

/** Beyond this many expired writes, the oldest is forgotten. */
const MAX_EXPIRED_WRITES = 4096;

/** The minimum interval between scans of a full outbox for expired writes, in milliseconds. */
const SWEEP_PERIOD_MS = 1000;

export interface OutboxOptions {
  /** How long a write waits for its quorum, in milliseconds. */
  readonly writeTimeoutMs: number;
  /** Defaults to `MAX_OUTBOX_WRITES`. */
  readonly maxOutboxWrites?: number;
}

/** A write that hasn't reached a quorum yet. */
interface OutboxWrite {
  message: PutMessage;
  readonly expiresAtMs: number;
  /** When the write was added, on the monotonic clock. */
  readonly addedMs: number;
  wasSent: boolean;
  /** Set if the last send was the first time that the write left this node. */
  hasLeftOnce: boolean;
  /** True while no node can have stored the write, except through the parent that is about to answer. */
  mayBeRefused: boolean;
  lossWarning: LossWarning | undefined;
  /** These two are `undefined` once the client has its response. */
  answer: OnUplinkWrite | undefined;
  deadline: Deadline<OutboxWrite> | undefined;
}

type Unconfirmed = Pick<UnconfirmedWrites, 'isOpen' | 'vouchesFor' | 'expose' | 'takeBack'>;

function copyOf({ message }: OutboxWrite): KeyVersion {
  return { key: message.key, version: versionOf(message).version };
}

function restamped(message: PutMessage, restamp: Restamp): PutMessage {
  if (message.writeId === undefined) return message;
  const { instance } = message.writeId;
  const version = restamp(message.writeId.version);
  const messageId = formatMessageId(version, instance);
  return { ...message, timestampS: Math.floor(version.ms / 1000), messageId, writeId: { version, instance } };
}

/**
 * Keeps this node's writes until the parent reports their quorum. After a change of parent, all pending
 * writes are resent, oldest first, with their original message ids and current age.
 */
export class Outbox {
  onRemoved: ((messageId: string) => void) | undefined;
  /** The writes that expired without a quorum, by key. They must still replace older values on the members. */
  readonly expiredWrites: Map<string, ExpiredKey> = new Map();
  readonly #clock: ClusterClock;
  readonly #maxWrites: number;
  readonly #maxBytes: number;
  /** The pending writes, keyed by message id, oldest first. Bounded by `#maxWrites` and `#maxBytes`. */
  #writes = new Map<string, OutboxWrite>();
  /** Ids of the writes that at least one substrate has stored, ordered by first ACK. A subset of `#writes`. */
  readonly #held = new Set<string>();
  /** The writes whose clients are waiting. A subset of `#writes`. */
  readonly #waiting: Deadlines<OutboxWrite>;
  /** The ids to send to the current parent. Those before index `#sent` have been sent. */
  #queue: string[] = [];
  #sent = 0;
  #bytes = 0;
  #sweptMs = Number.NEGATIVE_INFINITY;
  #isOver = false;
  readonly #unconfirmed: Unconfirmed;
  /** The ids of the writes that wait for `UnconfirmedWrites.settle`. A subset of `#writes`. */
  readonly #open = new Set<string>();
  readonly #expired: Counter;
  readonly #evicted: Counter;
  readonly #overflows;
  readonly #counters;

  constructor(
    ports: Pick<TreePorts, 'clock' | 'metrics' | 'budgets'>,
    options: OutboxOptions,
    unconfirmed: Unconfirmed,
  ) {
    const { metrics } = ports;
    this.#unconfirmed = unconfirmed;
    this.#clock = ports.clock;
    this.#maxWrites = options.maxOutboxWrites ?? MAX_OUTBOX_WRITES;
    this.#maxBytes = budgetsOf(ports).outbox;
    this.#waiting = new Deadlines(ports.clock, options.writeTimeoutMs, (write) => this.#answer(write, 'pending'));
    const dropped = (reason: string): Counter =>
      metrics.counter('repram_tree_outbox_dropped_total', 'Writes dropped from the outbox before reaching a quorum.', {
        reason,
      });
    this.#expired = dropped('expired');
    this.#evicted = dropped('full');
    this.#overflows = overflowsOf(metrics, 'expired_writes');
    this.#counters = counters(metrics, {
      repram_tree_writes_resent_total: 'Writes resent to a parent.',
    });
    metrics.gauge(
      'repram_tree_outbox_writes',
      'Writes in the outbox that are waiting for a quorum.',
      () => this.#writes.size,
    );
    metrics.gauge('repram_tree_outbox_bytes', 'Size of the writes in the outbox, in bytes.', () => this.#bytes);
  }

  get size(): number {
    return this.#writes.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  has(messageId: string): boolean {
    return this.#writes.has(messageId);
  }

  /** The number of writes that no substrate has acknowledged. */
  get unacknowledged(): number {
    return this.#writes.size - this.#held.size;
  }

  /** The age of the oldest unacknowledged write in milliseconds, or 0 if there is none. */
  get oldestUnacknowledgedMs(): number {
    for (const [id, { addedMs }] of this.#writes) if (!this.#held.has(id)) return this.#clock.monotonicMs() - addedMs;
    return 0;
  }

  /**
   * True if another write can be added. A full outbox can make room by evicting a write that a substrate has stored.
   */
  get hasCapacity(): boolean {
    if (!this.#isFull || this.#held.size > 0) return true;
    if (this.#clock.monotonicMs() - this.#sweptMs >= SWEEP_PERIOD_MS) this.sweep();
    return !this.#isFull;
  }

  /** Adds a write. `answer` is called once, possibly synchronously. See `Uplink.write`. */
  add(message: PutMessage, expiresAtMs: number, answer: OnUplinkWrite, mayBeRefused = false): void {
    if (this.#isOver) return answer('pending');
    if (!this.hasCapacity) return answer('overloaded');
    while (this.#isFull && this.#held.size > 0) this.#evict();
    const addedMs = this.#clock.monotonicMs();
    const write: OutboxWrite = {
      message,
      expiresAtMs,
      addedMs,
      wasSent: false,
      hasLeftOnce: false,
      mayBeRefused,
      lossWarning: undefined,
      answer,
      deadline: undefined,
    };
    write.deadline = this.#waiting.add(write);
    this.#writes.set(message.messageId, write);
    this.#enqueue(message.messageId);
    this.#bytes += costOf(message);
  }

  /** Answers the client. Without a quorum, the write stays, unless it was refused and no node has it. */
  ended(messageId: string, outcome: WriteEnd | 'refused', lossWarning?: LossWarning): void {
    const write = this.#writes.get(messageId);
    if (write === undefined) return;
    write.lossWarning = bothWarnings(write.lossWarning, lossWarning);
    const isRefusal = outcome !== 'quorum' && outcome !== 'pending';
    if (isRefusal && write.hasLeftOnce) this.#unconfirmed.takeBack(copyOf(write));
    const isFinal = outcome === 'quorum' || (isRefusal && write.mayBeRefused);
    if (isFinal) this.#remove(messageId, write);
    this.#answer(write, isFinal ? outcome : 'pending');
  }

  /** Records that some member has the write. Returns false if it has left the outbox. */
  copied(messageId: string, lossWarning?: LossWarning): boolean {
    const write = this.#writes.get(messageId);
    if (write === undefined) return false;
    write.lossWarning = bothWarnings(write.lossWarning, lossWarning);
    this.#held.add(messageId);
    return true;
  }

  /** Gives the writes their corrected versions and ids, and restarts sending. ACKs for the old ids no longer count. */
  restamp(restamp: Restamp): void {
    for (const [key, write] of this.expiredWrites)
      this.expiredWrites.set(key, { ...write, version: restamp(write.version) });
    const writes = [...this.#writes.values()];
    for (const [id, write] of this.#writes) this.#remove(id, write);
    for (const write of writes) {
      write.message = restamped(write.message, restamp);
      this.#writes.set(write.message.messageId, write);
      this.#bytes += costOf(write.message);
    }
    this.rewind();
  }

  /** Undoes `copied`. */
  forgetCopies(mayBeLost: (messageId: string) => boolean): void {
    for (const id of this.#held) if (mayBeLost(id)) this.#held.delete(id);
  }

  /**
   * Restarts sending, so that `next()` returns the oldest write again.
   *
   * @param untilMs writes added after this monotonic time aren't sent a second time
   */
  rewind(untilMs: number = Number.POSITIVE_INFINITY): void {
    const unsent = new Set(this.#queue.slice(this.#sent));
    this.#queue = [...this.#writes]
      .filter(([id, { addedMs }]) => addedMs <= untilMs || unsent.has(id))
      .map(([id]) => id);
    this.#sent = 0;
  }

  /** Queues the writes again that `next` has skipped. */
  reopen(): void {
    for (const id of this.#open) this.#enqueue(id);
    this.#open.clear();
  }

  /** Returns the next writes to send: as many as fit in `maxBytes`, but at least one if any is left. */
  next(maxBytes = 0): readonly PutMessage[] {
    const messages: PutMessage[] = [];
    for (let bytes = 0; this.#sent < this.#queue.length; this.#sent++) {
      const id = this.#queue[this.#sent] ?? '';
      const write = this.#writes.get(id);
      if (write === undefined) continue;
      if (this.#isExpired(write)) {
        this.#expire(id, write);
        continue;
      }
      if (this.#unconfirmed.isOpen(copyOf(write))) {
        this.#open.add(id);
        continue;
      }
      bytes += sizeOf(write.message);
      if (bytes > maxBytes && messages.length > 0) return messages;
      messages.push(this.#sending(write));
    }
    this.#queue = [];
    this.#sent = 0;
    return messages;
  }

  /** Returns the write with its current age. */
  #sending(write: OutboxWrite): PutMessage {
    if (write.wasSent) this.#counters.repram_tree_writes_resent_total.inc();
    write.mayBeRefused &&= !write.wasSent;
    const message = forwarded(write.message);
    const copy = copyOf(write);
    if (write.message.isForced) message.isForced = true;
    if (this.#unconfirmed.vouchesFor(copy)) message.isNew = true;
    write.hasLeftOnce = this.#unconfirmed.expose(copy);
    this.#open.delete(message.messageId);
    write.wasSent = true;
    message.sentMs = this.#clock.clusterMs();
    message.ageMs = Math.round(this.#clock.monotonicMs() - write.addedMs);
    return message;
  }

  /** Drops expired writes. Scans the whole outbox. */
  sweep(): void {
    this.#sweptMs = this.#clock.monotonicMs();
    for (const [id, write] of this.#writes) if (this.#isExpired(write)) this.#expire(id, write);
  }

  /**
   * Stops accepting writes, and responds `pending` to all waiting clients. The remaining writes can still be fetched
   * with `next()`.
   */
  end(): void {
    this.#isOver = true;
    this.answerAll();
  }

  /** Responds `pending` to all waiting clients. Their writes stay. */
  answerAll(): void {
    for (const write of this.#writes.values()) this.#answer(write, 'pending');
  }

  /** Responds `pending` to all waiting clients, and drops their writes. */
  clear(): void {
    for (const [id, write] of this.#writes) {
      this.#remove(id, write);
      this.#answer(write, 'pending');
    }
  }

  /** Without a parent, nothing empties the queue, so the ids of expired writes would pile up. */
  #enqueue(id: string): void {
    if (this.#queue.length >= 2 * this.#maxWrites) {
      this.#queue = this.#queue.slice(this.#sent).filter((queued) => this.#writes.has(queued));
      this.#sent = 0;
    }
    this.#queue.push(id);
  }

  get #isFull(): boolean {
    return this.#writes.size >= this.#maxWrites || this.#bytes >= this.#maxBytes;
  }

  #evict(): void {
    const [id] = this.#held;
    const write = id === undefined ? undefined : this.#writes.get(id);
    if (id === undefined || write === undefined) return;
    this.#evicted.inc();
    this.#remove(id, write);
    this.#answer(write, 'pending');
  }

  #isExpired({ expiresAtMs }: OutboxWrite): boolean {
    return this.#clock.nowMs() >= expiresAtMs;
  }

  #expire(id: string, write: OutboxWrite): void {
    const key = ownedText(write.message.key);
    const { version } = versionOf(write.message);
    const known = this.expiredWrites.get(key);
    if (known === undefined || compareVersions(version, known.version) > 0)
      this.expiredWrites.set(key, { key, version, expiresAtMs: write.expiresAtMs });
    dropOldest(this.expiredWrites, MAX_EXPIRED_WRITES, this.#overflows);
    this.#expired.inc();
    this.#remove(id, write);
    this.#answer(write, 'pending');
  }

  #remove(id: string, write: OutboxWrite): void {
    this.#writes.delete(id);
    // A long-lived Map links its outgrown tables, so its deleted entries would survive until a full garbage collection.
    if (this.#writes.size === 0) this.#writes = new Map();
    this.#held.delete(id);
    this.#open.delete(id);
    this.#bytes -= costOf(write.message);
    this.onRemoved?.(id);
  }

  #answer(write: OutboxWrite, outcome: UplinkWrite): void {
    const { answer, deadline } = write;
    if (deadline !== undefined) this.#waiting.delete(deadline);
    write.answer = undefined;
    write.deadline = undefined;
    write.mayBeRefused = false;
    // The write stays, and must not keep the client's whole request in memory.
    if (outcome === 'pending') write.message = { ...write.message, data: ownedBytes(write.message.data) };
    answer?.(outcome, write.lossWarning, write.wasSent);
  }
}
