import { Composer } from '../../gossip/peers/composer.js';
import type { Self } from '../../gossip/peers/self.js';
import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Clock, Timer } from '../../ports/ports.js';
import { inBatches } from '../messages/batches.js';
import type { DirectWrites } from './direct-writes.js';
import type { Outbox } from './outbox.js';
import type { Parent } from './parent.js';

/** The backoff before all writes are resent to the same parent, in milliseconds. */
const RESEND = { baseMs: 10_000, capMs: 300_000 } as const;
/** The retry delay if the send buffer is full or the rate limit is reached, in milliseconds. */
const RETRY_MS = 20;

/** Sends the writes in the outbox to the parent, at a rate that the parent can accept. */
export class OutboxSender {
  readonly #clock: Clock;
  readonly #outbox: Outbox;
  readonly #direct: DirectWrites;
  readonly #composer: Composer;
  readonly #isOffline: () => boolean;
  #parent: Parent | undefined;
  #timer: Timer | undefined;
  /** Set while new writes wait for the end of this turn of the event loop. */
  #isGathering = false;
  #resends = 0;
  #resendMs = Number.POSITIVE_INFINITY;

  constructor(clock: ClusterClock, self: Self, outbox: Outbox, direct: DirectWrites, isOffline: () => boolean) {
    this.#isOffline = isOffline;
    this.#clock = clock;
    this.#outbox = outbox;
    this.#direct = direct;
    this.#composer = new Composer(clock, self);
  }

  /** Resends all writes to a new parent, or stops sending if there is none. */
  setParent(parent: Parent | undefined): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#parent = parent;
    if (parent === undefined) return;
    this.#resends = 0;
    this.#sendAll();
  }

  /**
   * Resends all writes if one has been unacknowledged for too long. The parent's store may have been full and have room
   * again. On a slow line, the write or its ACK may still be under way, so this waits for a round trip first.
   */
  resend(): void {
    const parent = this.#parent;
    const sinceMs = this.#clock.monotonicMs();
    const isOverdue = (): boolean =>
      this.#outbox.oldestUnacknowledgedMs >= RESEND.baseMs + (this.#clock.monotonicMs() - sinceMs);
    const isPausing = this.#timer !== undefined || sinceMs < this.#resendMs;
    if (parent === undefined || isPausing || !isOverdue()) return;
    this.#resendMs = Number.POSITIVE_INFINITY;
    parent.roundTrip(() => {
      if (parent !== this.#parent) return;
      this.#resendMs = sinceMs;
      if (!isOverdue()) return;
      this.#resends++;
      this.#sendAll(sinceMs);
    });
  }

  /** Called for each new write. The writes from one turn of the event loop share a batch. */
  added(): void {
    if (!this.#parent?.takesBatches) return this.send();
    if (this.#isGathering) return;
    this.#isGathering = true;
    this.#clock.setTimer(0, () => {
      this.#isGathering = false;
      this.send();
    });
  }

  /** Sends as many writes as the limits allow, and schedules the rest. */
  send(): void {
    const parent = this.#parent;
    // A new key that is sent into a silent link doesn't survive a purge.
    if (parent === undefined || this.#timer !== undefined || this.#isOffline()) return;
    while (parent.takesWrites) {
      if (!this.#sendNext(parent)) return;
    }
    this.#timer = this.#clock.setTimer(RETRY_MS, () => {
      this.#timer = undefined;
      this.send();
    });
  }

  /** Sends all remaining writes regardless of the limits. Called just before the link closes. */
  flush(): void {
    const parent = this.#parent;
    if (parent !== undefined) while (this.#sendNext(parent));
    this.setParent(undefined);
  }

  #sendAll(untilMs?: number): void {
    this.#resendMs = this.#clock.monotonicMs() + ceilingMs(this.#resends, RESEND);
    this.#outbox.rewind(untilMs);
    this.send();
  }

  /** Sends one frame's worth of writes. Returns false if none was left. */
  #sendNext(parent: Parent): boolean {
    const { takesBatches, batchBytes } = parent;
    const writes = this.#outbox.next(takesBatches ? batchBytes : 0);
    if (parent.info.isSopholeth) {
      for (const write of writes) this.#direct.send(write);
      return writes.length > 0;
    }
    const frames = takesBatches
      ? inBatches(this.#composer, writes)
      : writes.map((message) => ({ type: 'put', message }) as const);
    for (const frame of frames) parent.send(frame);
    return frames.length > 0;
  }
}
