import type { Clock } from '../../../src/ports/ports.js';
import type { Outbox, PeerTable, UpstreamSender } from './parts.js';
import type { UpstreamMessage, UpstreamNodeInfo } from './wire.js';

/** These limits apply to each peer. */
const MAX_SENDING = 4;
const MAX_WAITING = 128;
const MAX_WAIT_MS = 15_000;

interface Queue {
  sending: number;
  readonly waiting: { readonly message: UpstreamMessage; readonly queuedMs: number }[];
}

/**
 * Sopholeth queues its writes and its replies per peer. It never retries them, and drops them if the queue is full or
 * they have waited too long. So a slow peer misses part of a burst.
 */
export class SendQueues implements Outbox {
  readonly #clock: Clock;
  readonly #peers: PeerTable;
  readonly #sender: UpstreamSender;
  /** By peer id. An entry exists only while a message to that peer is in flight. */
  readonly #queues = new Map<string, Queue>();

  constructor(clock: Clock, peers: PeerTable, sender: UpstreamSender) {
    this.#clock = clock;
    this.#peers = peers;
    this.#sender = sender;
  }

  send({ id }: UpstreamNodeInfo, message: UpstreamMessage): void {
    const queue = this.#queues.get(id) ?? { sending: 0, waiting: [] };
    this.#queues.set(id, queue);
    if (queue.waiting.length >= MAX_WAITING) return;
    queue.waiting.push({ message, queuedMs: this.#clock.monotonicMs() });
    if (queue.sending < MAX_SENDING) void this.#drain(id, queue);
  }

  async #drain(id: string, queue: Queue): Promise<void> {
    queue.sending++;
    for (let next = queue.waiting.shift(); next !== undefined; next = queue.waiting.shift()) {
      const peer = this.#peers.get(id);
      const isFresh = this.#clock.monotonicMs() - next.queuedMs <= MAX_WAIT_MS;
      if (peer !== undefined && isFresh) await this.#sender.send(peer, next.message);
    }
    if (--queue.sending === 0) this.#queues.delete(id);
  }
}
