import type { Seed } from '../../basics/address.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { Timer } from '../../ports/ports.js';
import type { SendOutcome } from '../../ports/transport.js';
import { sizeOf } from '../../replication/outgoing-write.js';
import { RESEND_TO_UPSTREAM_MS } from '../../replication/repair/hinted-handoff.js';
import type { PutMessage } from '../../wire/message.js';
import type { TreePorts } from '../ports.js';

const MAX_REQUESTS = 8;
/** The pause after a member was busy or didn't answer. */
const PAUSE_MS = 500;
/** A server may reset the connection instead of reading a large body, so further attempts would fail too. */
const MAX_RESETS = 2;

/** A write on its way to one member. */
export interface Post {
  /** Returns the message for the next attempt, or `undefined` if the write must not be sent any more. */
  attempt(isFirst: boolean): PutMessage | undefined;
  /** Called if the member has taken or rejected the write. */
  answered(outcome: SendOutcome): void;
  readonly put: PutMessage;
}

interface QueuedPost {
  readonly post: Post;
  readonly untilMs: number;
  attempts: number;
  resets: number;
  isUnderWay: boolean;
}

/**
 * Posts an attached node's writes to one member. An upstream node keeps whichever write arrives last, so the writes of
 * one key go one after the other.
 */
export class MemberQueue {
  address: Seed;
  readonly #ports: TreePorts;
  /** Oldest first. Bounded by the budget of a peer's queue. */
  readonly #posts = new Set<QueuedPost>();
  #bytes = 0;
  #requests = 0;
  #pause: Timer | undefined;

  constructor(ports: TreePorts, address: Seed) {
    this.#ports = ports;
    this.address = address;
  }

  /** If the queue is full, its oldest writes are dropped. The outbox resends those that no member has. */
  add(post: Post): void {
    const untilMs = this.#ports.clock.monotonicMs() + RESEND_TO_UPSTREAM_MS;
    this.#bytes += sizeOf(post.put);
    for (const oldest of this.#posts) {
      if (this.#bytes <= budgetsOf(this.#ports).peerQueue) break;
      this.#remove(oldest);
    }
    this.#posts.add({ post, untilMs, attempts: 0, resets: 0, isUnderWay: false });
    this.#sendMore();
  }

  clear(): void {
    this.#pause?.cancel();
    this.#pause = undefined;
    for (const queued of this.#posts) this.#remove(queued);
  }

  #sendMore(): void {
    const busyKeys = new Set<string>();
    for (const queued of this.#posts) {
      if (this.#pause !== undefined || this.#requests >= MAX_REQUESTS) return;
      const { key } = queued.post.put;
      if (!queued.isUnderWay && !busyKeys.has(key)) this.#start(queued);
      if (queued.isUnderWay) busyKeys.add(key);
    }
  }

  #start(queued: QueuedPost): void {
    if (this.#ports.clock.monotonicMs() >= queued.untilMs) return this.#remove(queued);
    queued.attempts++;
    const message = queued.post.attempt(queued.attempts === 1);
    if (message === undefined) return this.#remove(queued);
    queued.isUnderWay = true;
    this.#requests++;
    void this.#ports.transport.send(this.address, message, SEND_TIMEOUT_MS, true).then((outcome) => {
      queued.isUnderWay = false;
      this.#requests--;
      this.#conclude(queued, outcome);
      this.#sendMore();
    });
  }

  #conclude(queued: QueuedPost, outcome: SendOutcome): void {
    if (outcome.kind === 'ok' || outcome.kind === 'rejected') {
      this.#remove(queued);
      queued.post.answered(outcome);
    } else if (outcome.kind === 'reset') {
      queued.resets++;
      if (queued.resets >= MAX_RESETS) this.#remove(queued);
    } else if (this.#posts.size > 0) {
      this.#pause ??= this.#ports.clock.setTimer(PAUSE_MS, () => {
        this.#pause = undefined;
        this.#sendMore();
      });
    }
  }

  #remove(queued: QueuedPost): void {
    if (this.#posts.delete(queued)) this.#bytes -= sizeOf(queued.post.put);
  }
}
