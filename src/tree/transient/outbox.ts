import { formatMessageId } from '../../gossip/basics/version.js';
import { quorumSize } from '../../gossip/peers/quorum.js';
import type { Self } from '../../gossip/peers/self.js';
import { budgetsOf } from '../../gossip/ports/budgets.js';
import type { ClusterClock, Restamp } from '../../gossip/ports/cluster-clock.js';
import { type Counter, counters } from '../../gossip/ports/ports.js';
import { Deadlines } from '../../gossip/ports/timers.js';
import type { UplinkWrite } from '../../gossip/ports/uplink.js';
import { forwarded, sizeOf } from '../../gossip/replication/writes/outgoing-write.js';
import type { PutMessage } from '../../gossip/wire/message.js';
import { OVERTAKEN, type Remark } from '../../gossip/wire/remarks.js';
import { costOf, MAX_WELCOME_MEMBERS, type ViewFrame, type WelcomeFrame } from '../frame.js';
import type { TreePorts } from '../ports.js';
import type { ParentInfo } from './parent.js';

/** Tracks which substrates count towards a quorum under the current parent. */
export class QuorumView {
  readonly #self: Self;
  /**
   * The nodes whose ACKs count, set only if the parent is an older node. These are the nodes in our enclave that the
   * parent has reported, including the parent itself. Holds at most `MAX_WELCOME_MEMBERS` plus the parent.
   */
  #named: Set<string> | undefined;
  /** The replica count that the parent last reported. Set only if the parent runs repram-node. */
  #told: number | undefined;
  readonly #counters;

  constructor(ports: Pick<TreePorts, 'metrics'>, self: Self) {
    this.#self = self;
    this.#counters = counters(ports.metrics, {
      repram_tree_members_uncounted_total:
        'Nodes that an older parent reported beyond the limit, and that do not count towards a quorum.',
    });
  }

  /** The number of substrates, which determines the quorum size. `undefined` until the parent reports it. */
  get replicas(): number | undefined {
    return this.#named?.size ?? this.#told;
  }

  attached(parent: ParentInfo, welcome: WelcomeFrame): void {
    this.#told = undefined;
    this.#named = undefined;
    if (parent.isOurs) return;
    // Count an older parent unless it reports another enclave. It stores its children's writes, and often reports no
    // enclave at all.
    const isOwn = parent.enclave === undefined || parent.enclave === this.#self.enclave;
    this.#named = new Set(isOwn ? [parent.id] : []);
    for (const info of welcome.topology) this.named(info);
  }

  viewed({ replicas }: ViewFrame): void {
    this.#told = replicas;
  }

  named({ id, enclave }: { readonly id: string; readonly enclave: string }): void {
    if (this.#named === undefined || id === this.#self.id || enclave !== this.#self.enclave) return;
    if (this.#named.size <= MAX_WELCOME_MEMBERS) this.#named.add(id);
    else if (!this.#named.has(id)) this.#counters.repram_tree_members_uncounted_total.inc();
  }

  /**
   * Returns true if an ACK from node `id` counts. A repram-node parent forwards only ACKs that count, but an older
   * parent forwards all of them.
   */
  counts(id: string): boolean {
    return id !== this.#self.id && (this.#named?.has(id) ?? true);
  }
}

/** The outbox is full when it has this many writes, or has used up its memory budget. */
export const MAX_OUTBOX_WRITES = 16_384;

/** The minimum interval between scans of a full outbox for expired writes, in milliseconds. */
const SWEEP_PERIOD_MS = 1000;

export interface OutboxOptions {
  readonly replication: number;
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
  /** The substrates that acknowledged the write. Holds at most one more than the largest quorum. */
  readonly acked: Set<string>;
  wasSent: boolean;
  readonly onRemark: ((remark: Remark) => void) | undefined;
  /** Responds to the client. `undefined` once the client has its response. */
  answer: ((outcome: UplinkWrite) => void) | undefined;
}

function restamped(message: PutMessage, restamp: Restamp): PutMessage {
  if (message.writeId === undefined) return message;
  const { instance } = message.writeId;
  const version = restamp(message.writeId.version);
  const messageId = formatMessageId(version, instance);
  return { ...message, timestampS: Math.floor(version.ms / 1000), messageId, writeId: { version, instance } };
}

/**
 * Keeps this node's writes until a quorum of substrates has acknowledged them. After a change of parent, all pending
 * writes are resent, oldest first, with their original message ids and current age.
 */
export class Outbox {
  readonly #clock: ClusterClock;
  readonly #options: OutboxOptions;
  readonly #maxWrites: number;
  readonly #maxBytes: number;
  /** The pending writes, keyed by message id, oldest first. Bounded by `#maxWrites` and `#maxBytes`. */
  readonly #writes = new Map<string, OutboxWrite>();
  /** Ids of the writes that at least one substrate has stored, ordered by first ACK. A subset of `#writes`. */
  readonly #held = new Set<string>();
  /** The writes whose clients are waiting. A subset of `#writes`. */
  readonly #waiting: Deadlines<OutboxWrite>;
  /** The ids to send to the current parent. Those before index `#sent` have been sent. */
  #queue: string[] = [];
  #sent = 0;
  #bytes = 0;
  #sweptMs = Number.NEGATIVE_INFINITY;
  #replicas: number | undefined;
  #isOver = false;
  readonly #expired: Counter;
  readonly #evicted: Counter;
  readonly #counters;

  constructor(ports: Pick<TreePorts, 'clock' | 'metrics' | 'budgets'>, options: OutboxOptions) {
    const { metrics } = ports;
    this.#clock = ports.clock;
    this.#options = options;
    this.#maxWrites = options.maxOutboxWrites ?? MAX_OUTBOX_WRITES;
    this.#maxBytes = budgetsOf(ports).outbox;
    this.#waiting = new Deadlines(ports.clock, options.writeTimeoutMs, (write) => this.#answer(write, 'pending'));
    const dropped = (reason: string): Counter =>
      metrics.counter('repram_tree_outbox_dropped_total', 'Writes dropped from the outbox before reaching a quorum.', {
        reason,
      });
    this.#expired = dropped('expired');
    this.#evicted = dropped('full');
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

  /**
   * Sets the number of substrates, which determines the quorum size (`undefined` if unknown). A change may complete
   * pending writes.
   */
  set replicas(replicas: number | undefined) {
    if (replicas === this.#replicas) return;
    this.#replicas = replicas;
    for (const [id, write] of this.#writes) {
      // The parent's early ACK is now a quorum. The voters that have left may have decided the key since that ACK.
      if (replicas === 1 && write.acked.size > 0) write.onRemark?.(OVERTAKEN);
      this.#settleIfReached(id, write);
    }
  }

  /** Adds a write, and resolves with the outcome to report to the client. Never rejects. */
  add(message: PutMessage, expiresAtMs: number, onRemark?: OutboxWrite['onRemark']): Promise<UplinkWrite> {
    if (this.#isOver) return Promise.resolve('pending');
    if (!this.hasCapacity) return Promise.resolve('overloaded');
    while (this.#isFull) this.#evict();
    return new Promise((resolve) => {
      const answer = (outcome: UplinkWrite): void => {
        if (deadline !== undefined) this.#waiting.delete(deadline);
        resolve(outcome);
      };
      const addedMs = this.#clock.monotonicMs();
      const write: OutboxWrite = { message, expiresAtMs, addedMs, acked: new Set(), wasSent: false, onRemark, answer };
      // Without substrates there is no ACK to wait for.
      const deadline = this.#replicas === 0 ? undefined : this.#waiting.add(write);
      this.#writes.set(message.messageId, write);
      this.#enqueue(message.messageId);
      this.#bytes += costOf(message);
      if (deadline === undefined) this.#answer(write, 'pending');
    });
  }

  /** Records an ACK from a substrate. Returns true if the write was still pending. */
  acked(messageId: string, by: string, remark?: Remark): boolean {
    const write = this.#writes.get(messageId);
    if (write === undefined) return false;
    if (remark !== undefined) write.onRemark?.(remark);
    if (write.acked.size <= this.#largestQuorum) write.acked.add(by);
    this.#held.add(messageId);
    this.#settleIfReached(messageId, write);
    return true;
  }

  /** Gives the writes their corrected versions and ids, and restarts sending. ACKs for the old ids no longer count. */
  restamp(restamp: Restamp): void {
    const writes = [...this.#writes.values()];
    for (const [id, write] of this.#writes) this.#remove(id, write);
    for (const write of writes) {
      write.message = restamped(write.message, restamp);
      write.acked.clear();
      this.#writes.set(write.message.messageId, write);
      this.#bytes += costOf(write.message);
    }
    this.rewind();
  }

  /** Discards all ACKs from a substrate. */
  revoke(by: string): void {
    for (const [id, { acked }] of this.#writes) if (acked.delete(by) && acked.size === 0) this.#held.delete(id);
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
    write.wasSent = true;
    const message = forwarded(write.message);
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

  /** The largest possible quorum. Each write keeps one more ACK than this, because an ACK may be revoked. */
  get #largestQuorum(): number {
    return quorumSize(Number.POSITIVE_INFINITY, this.#options.replication);
  }

  #settleIfReached(id: string, write: OutboxWrite): void {
    if (this.#replicas === undefined || this.#replicas < 1) return;
    if (write.acked.size < quorumSize(this.#replicas, this.#options.replication)) return;
    this.#remove(id, write);
    this.#answer(write, 'quorum');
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
    this.#expired.inc();
    this.#remove(id, write);
    this.#answer(write, 'pending');
  }

  #remove(id: string, write: OutboxWrite): void {
    this.#writes.delete(id);
    this.#held.delete(id);
    this.#bytes -= costOf(write.message);
  }

  #answer(write: OutboxWrite, outcome: UplinkWrite): void {
    const { answer } = write;
    write.answer = undefined;
    answer?.(outcome);
  }
}
