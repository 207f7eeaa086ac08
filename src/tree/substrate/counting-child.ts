import { NO_BYTES } from '../../basics/entry.js';
import type { WriteEnd } from '../../ports/uplink.js';
import type { PendingWrite } from '../../replication/writes/pending-write.js';
import type { WriteSource } from '../../replication/writes/proxy-writer.js';
import { type LossWarning, withLossWarning } from '../../wire/loss-warnings.js';
import type { PutMessage } from '../../wire/message.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';

/** The same in all implementations. */
const DEFAULT_REPLICATION = 3;

/**
 * The adapter for upstream nodes, which count ACKs themselves. They get this node's ACK at once, and the others when
 * the write has its quorum.
 */
export class CountingChild implements WriteSource {
  readonly #parts: ParentParts;
  readonly enclave: string;
  readonly replication: number = DEFAULT_REPLICATION;
  readonly takesRefusals = false;
  readonly #child: ChildSocket;

  constructor(parts: ParentParts, child: ChildSocket) {
    this.#parts = parts;
    this.#child = child;
    this.enclave = child.enclave;
  }

  held(put: PutMessage): void {
    this.#acknowledge(put, this.#parts.self.id, this.#parts.cluster.receiver.lossWarningFor(put));
  }

  ended(put: PutMessage, outcome: WriteEnd, lossWarning?: LossWarning, acks?: Pick<PendingWrite, 'holders'>): void {
    if (outcome !== 'quorum' || acks === undefined) return;
    // The child would count this node's ACK twice.
    for (const id of acks.holders) if (id !== this.#parts.self.id) this.#acknowledge(put, id, lossWarning);
  }

  /** The child doesn't name its replication factor, and may wait for more copies than this node does. */
  onLateCopies(put: PutMessage): (id: string) => void {
    const withoutValue = { ...put, data: NO_BYTES };
    return (id) => this.#acknowledge(withoutValue, id, undefined);
  }

  #acknowledge(put: PutMessage, from: string, lossWarning: LossWarning | undefined): void {
    const message = withLossWarning({ ...this.#parts.composer.ack(put), from, to: this.#child.id }, lossWarning);
    this.#child.send({ type: 'ack', message });
  }
}
