import type { ClusterClock } from '../../gossip/cluster-clock.js';
import type { Clock, Counter, Timer, UplinkWrite } from '../../gossip/ports/ports.js';
import { Bandwidth } from '../../gossip/replication/bandwidth.js';
import { quorumSize } from '../../gossip/replication/quorum.js';
import type { Remark } from '../../gossip/replication/remarks.js';
import type { Self } from '../../gossip/self.js';
import type { PutMessage } from '../../gossip/wire/message.js';
import { costOf, MAX_QUEUED_UP_BYTES, MAX_WELCOME_MEMBERS, type ViewFrame, type WelcomeFrame } from '../frame.js';
import type { TreePorts } from '../ports.js';
import type { Parent, ParentInfo } from './parent.js';

/** Which substrates make a quorum under the present parent. */
export class QuorumView {
  readonly #self: Self;
  /**
   * Under a parent of another implementation: the nodes of the own enclave that it has named, itself included. Bounded by
   * `MAX_WELCOME_MEMBERS` and the parent. The ACKs of other nodes do not count.
   */
  #named: Set<string> | undefined;
  /** Under a parent of this implementation: what its last view said. */
  #told: number | undefined;
  readonly #uncounted: Counter;

  constructor(ports: Pick<TreePorts, 'metrics'>, self: Self) {
    this.#self = self;
    this.#uncounted = ports.metrics.counter(
      'repram_tree_members_uncounted_total',
      'Nodes that a parent of another implementation named, and that are not counted: too many.',
    );
  }

  /** The number of substrates that a quorum is taken over; `undefined` until the parent has named it. */
  get replicas(): number | undefined {
    return this.#named?.size ?? this.#told;
  }

  attached(parent: ParentInfo, welcome: WelcomeFrame): void {
    this.#told = undefined;
    this.#named = undefined;
    if (parent.isOurs) return;
    // An older parent holds what its child writes, and often does not name its enclave.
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
    else if (!this.#named.has(id)) this.#uncounted.inc();
  }

  /** Whether an ACK of this node counts. A parent of this implementation forwards only those that do; others forward all. */
  counts(id: string): boolean {
    return id !== this.#self.id && (this.#named?.has(id) ?? true);
  }
}

/** The outbox is full when it holds this many writes, or this many bytes. */
export const MAX_OUTBOX_WRITES = 16_384;
export const MAX_OUTBOX_BYTES: number = 64 * 1024 * 1024;

/** A full outbox searches for expired writes no more often than this, in milliseconds. */
const SWEEP_PERIOD_MS = 1000;

export interface OutboxOptions {
  /** Copies wanted of every value. */
  readonly replication: number;
  /** How long a write waits for its quorum, in milliseconds. */
  readonly writeTimeoutMs: number;
}

/** A write without a quorum. */
interface Pending {
  readonly message: PutMessage;
  readonly expiresAtMs: number;
  /** Monotonic time. */
  readonly addedMs: number;
  /** Substrates that acknowledged it. Bounded by the largest quorum. */
  readonly acked: Set<string>;
  wasSent: boolean;
  readonly onRemark: ((remark: Remark) => void) | undefined;
  /** Answers the client, if it still waits. */
  answer: ((outcome: UplinkWrite) => void) | undefined;
}

/**
 * Keeps this node's writes until a quorum of substrates has acknowledged them. Each new parent is sent all of them, oldest
 * first, under their first message ids and with their age.
 */
export class Outbox {
  readonly #clock: ClusterClock;
  readonly #options: OutboxOptions;
  /** By message id, oldest first. Bounded by `MAX_OUTBOX_WRITES` and `MAX_OUTBOX_BYTES`. */
  readonly #writes = new Map<string, Pending>();
  /** Ids of writes that at least one substrate holds, in the order of their first ACKs. Bounded by `#writes`. */
  readonly #held = new Set<string>();
  /** The ids to send to the present parent. Those before `#sent` have been sent. */
  #queue: string[] = [];
  #sent = 0;
  #bytes = 0;
  #sweptMs = Number.NEGATIVE_INFINITY;
  #replicas: number | undefined;
  #isOver = false;
  readonly #expired: Counter;
  readonly #evicted: Counter;
  readonly #resent: Counter;

  constructor(ports: Pick<TreePorts, 'clock' | 'metrics'>, options: OutboxOptions) {
    const { metrics } = ports;
    this.#clock = ports.clock;
    this.#options = options;
    const dropped = (reason: string): Counter =>
      metrics.counter('repram_tree_outbox_dropped_total', 'Writes that left the outbox without a quorum.', { reason });
    this.#expired = dropped('expired');
    this.#evicted = dropped('full');
    this.#resent = metrics.counter('repram_tree_writes_resent_total', 'Writes sent again to another parent.');
    metrics.gauge('repram_tree_outbox_writes', 'Writes that no quorum is known to hold.', () => this.#writes.size);
    metrics.gauge('repram_tree_outbox_bytes', 'Bytes of the writes in the outbox.', () => this.#bytes);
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

  /** The age of the oldest write that no substrate has acknowledged, in milliseconds; 0 if there is none. */
  get oldestUnacknowledgedMs(): number {
    for (const [id, { addedMs }] of this.#writes) if (!this.#held.has(id)) return this.#clock.monotonicMs() - addedMs;
    return 0;
  }

  /** Whether another write can be added. If the outbox is full, it replaces one that a substrate holds. */
  get hasCapacity(): boolean {
    if (!this.#isFull || this.#held.size > 0) return true;
    if (this.#clock.monotonicMs() - this.#sweptMs >= SWEEP_PERIOD_MS) this.sweep();
    return !this.#isFull;
  }

  /** The number of substrates that a quorum is taken over; `undefined` = not known. A change may complete quorums. */
  set replicas(replicas: number | undefined) {
    if (replicas === this.#replicas) return;
    this.#replicas = replicas;
    for (const [id, write] of this.#writes) this.#settleIfReached(id, write);
  }

  /** Adds a write. Resolves when the client is to be answered, and never rejects. */
  add(message: PutMessage, expiresAtMs: number, onRemark?: Pending['onRemark']): Promise<UplinkWrite> {
    if (this.#isOver) return Promise.resolve('pending');
    if (!this.hasCapacity) return Promise.resolve('overloaded');
    while (this.#isFull) this.#evict();
    return new Promise((resolve) => {
      // Without substrates there is no ACK to wait for.
      const hasNoSubstrates = this.#replicas === 0;
      const giveUp = (): void => this.#answer(write, 'pending');
      const timer = hasNoSubstrates ? undefined : this.#clock.setTimer(this.#options.writeTimeoutMs, giveUp);
      const answer = (outcome: UplinkWrite): void => {
        timer?.cancel();
        resolve(outcome);
      };
      const addedMs = this.#clock.monotonicMs();
      const write: Pending = { message, expiresAtMs, addedMs, acked: new Set(), wasSent: false, onRemark, answer };
      this.#writes.set(message.messageId, write);
      this.#queue.push(message.messageId);
      this.#bytes += costOf(message);
      if (hasNoSubstrates) this.#answer(write, 'pending');
    });
  }

  /** A substrate has acknowledged a write. Returns whether the write was still pending. */
  acked(messageId: string, by: string, remark?: Remark): boolean {
    const write = this.#writes.get(messageId);
    if (write === undefined) return false;
    if (remark !== undefined) write.onRemark?.(remark);
    if (write.acked.size <= this.#largestQuorum) write.acked.add(by);
    this.#held.add(messageId);
    this.#settleIfReached(messageId, write);
    return true;
  }

  /** Withdraws all ACKs of a substrate. */
  revoke(by: string): void {
    for (const [id, { acked }] of this.#writes) if (acked.delete(by) && acked.size === 0) this.#held.delete(id);
  }

  /** Makes `next` start again from the oldest write. */
  rewind(): void {
    this.#queue = [...this.#writes.keys()];
    this.#sent = 0;
  }

  /** The next write to send, with its present age. */
  next(): PutMessage | undefined {
    while (this.#sent < this.#queue.length) {
      const id = this.#queue[this.#sent++] ?? '';
      const write = this.#writes.get(id);
      if (write === undefined) continue;
      if (this.#isExpired(write)) {
        this.#expire(id, write);
        continue;
      }
      if (write.wasSent) this.#resent.inc();
      write.wasSent = true;
      const ageMs = Math.round(this.#clock.monotonicMs() - write.addedMs);
      return { ...write.message, sentMs: this.#clock.clusterMs(), ageMs };
    }
    this.#queue = [];
    this.#sent = 0;
    return undefined;
  }

  /** Drops expired writes. Takes time in proportion to all writes. */
  sweep(): void {
    this.#sweptMs = this.#clock.monotonicMs();
    for (const [id, write] of this.#writes) if (this.#isExpired(write)) this.#expire(id, write);
  }

  /** Accepts no more writes, and answers `pending` to all clients. `next` still works. */
  end(): void {
    this.#isOver = true;
    for (const write of this.#writes.values()) this.#answer(write, 'pending');
  }

  get #isFull(): boolean {
    return this.#writes.size >= MAX_OUTBOX_WRITES || this.#bytes >= MAX_OUTBOX_BYTES;
  }

  /** One ACK more than this is kept, since one may be revoked. */
  get #largestQuorum(): number {
    return quorumSize(Number.POSITIVE_INFINITY, this.#options.replication);
  }

  #settleIfReached(id: string, write: Pending): void {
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

  #isExpired({ expiresAtMs }: Pending): boolean {
    return this.#clock.nowMs() >= expiresAtMs;
  }

  #expire(id: string, write: Pending): void {
    this.#expired.inc();
    this.#remove(id, write);
    this.#answer(write, 'pending');
  }

  #remove(id: string, write: Pending): void {
    this.#writes.delete(id);
    this.#held.delete(id);
    this.#bytes -= costOf(write.message);
  }

  #answer(write: Pending, outcome: UplinkWrite): void {
    const { answer } = write;
    write.answer = undefined;
    answer?.(outcome);
  }
}

/** Writes sent a second: fewer than the frames that a parent accepts. */
export const WRITES_PER_SECOND = 8000;
/** Backoff before all writes are sent to the same parent again, in milliseconds. */
const RESEND = { firstMs: 10_000, capMs: 300_000 } as const;
/** How long to wait before the next attempt, if the parent or the rate limit allows no more writes, in milliseconds. */
const RETRY_MS = 20;

/** Sends the writes in the outbox to the parent, no faster than it accepts them. */
export class OutboxSender {
  readonly #clock: Clock;
  readonly #outbox: Outbox;
  #rate: Bandwidth;
  #parent: Parent | undefined;
  #timer: Timer | undefined;
  #backoffMs: number = RESEND.firstMs;
  #resendMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, outbox: Outbox) {
    this.#clock = clock;
    this.#outbox = outbox;
    this.#rate = new Bandwidth(clock, WRITES_PER_SECOND);
  }

  /** Sends all writes to a new parent, or stops if there is none. */
  setParent(parent: Parent | undefined): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#parent = parent;
    if (parent === undefined) return;
    this.#rate = new Bandwidth(this.#clock, WRITES_PER_SECOND);
    this.#backoffMs = RESEND.firstMs;
    this.#sendAll();
  }

  /** Sends all writes again if one has had no ACK for long: the parent's store may have been full, and have space now. */
  resend(): void {
    if (this.#parent === undefined || this.#clock.monotonicMs() < this.#resendMs) return;
    if (this.#outbox.oldestUnacknowledgedMs < RESEND.firstMs) return;
    this.#backoffMs = Math.min(2 * this.#backoffMs, RESEND.capMs);
    this.#sendAll();
  }

  /** Sends what the parent accepts now, and the rest later. */
  send(): void {
    const parent = this.#parent;
    if (parent === undefined || this.#timer !== undefined) return;
    while (parent.bytesQueued < MAX_QUEUED_UP_BYTES && this.#rate.isOpen) {
      if (!this.#sendNext(parent)) return;
    }
    this.#timer = this.#clock.setTimer(RETRY_MS, () => {
      this.#timer = undefined;
      this.send();
    });
  }

  /** Sends everything that is left, whatever the limits: the link is about to be closed. */
  flush(): void {
    const parent = this.#parent;
    if (parent !== undefined) while (this.#sendNext(parent));
    this.setParent(undefined);
  }

  #sendAll(): void {
    this.#resendMs = this.#clock.monotonicMs() + this.#backoffMs;
    this.#outbox.rewind();
    this.send();
  }

  #sendNext(parent: Parent): boolean {
    const message = this.#outbox.next();
    if (message === undefined) return false;
    this.#rate.spend(1);
    parent.send({ type: 'put', message });
    return true;
  }
}
