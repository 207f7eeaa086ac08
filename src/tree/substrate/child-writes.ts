import { ownedBytes } from '../../basics/entry.js';
import { versionOf } from '../../basics/version.js';
import { type Counter, countersBy } from '../../ports/ports.js';
import { forwarded } from '../../replication/outgoing-write.js';
import { Dedup } from '../../replication/receiving/dedup.js';
import type { WriteSource } from '../../replication/writes/proxy-writer.js';
import { latestInPuts } from '../../wire/latest-time.js';
import type { PutMessage } from '../../wire/message.js';
import { MAX_QUEUED_UP_BYTES } from '../frame.js';
import { childAge } from './child-admission.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';
import { CountingChild } from './counting-child.js';
import { WriteOutcomes } from './write-outcomes.js';
import { WriteRounds } from './write-rounds.js';

/**
 * - `held`: this node has stored the write, or has a newer version of the key.
 * - `passed`: the write was forwarded without being stored first. See `ProxyOutcome`.
 * - `dropped`: the write has expired, is too old or too new to accept, would break a lock, or exceeds the room that the child may use.
 * - `misplaced`: the write was dropped because its enclave differs from the child's.
 */
type ChildWriteResult = 'held' | 'passed' | 'dropped' | 'misplaced';

/** Forwards children's writes to the cluster, and the cluster's writes to the children. */
export class ChildWrites {
  readonly #parts: ParentParts;
  /** A child resends its writes on every new link, so the answers go to the link that a write came from. */
  readonly #sources = new WeakMap<ChildSocket, WriteSource>();
  /**
   * Prevents duplicates. A child that reconnects resends its unacknowledged writes, which its siblings may already
   * have.
   */
  readonly #sent: Dedup;
  readonly #rounds: WriteRounds;
  readonly #outcomes: Readonly<Record<ChildWriteResult, Counter>>;

  constructor(parts: ParentParts) {
    this.#parts = parts;
    this.#sent = new Dedup(parts, 'repram_tree_sent_down', 'Ids of writes sent down to attached nodes');
    this.#rounds = new WriteRounds(parts);
    this.#outcomes = countersBy(parts.metrics, {
      name: 'repram_tree_child_writes_total',
      help: 'Writes received from attached nodes, by outcome.',
      label: 'outcome',
      values: ['held', 'passed', 'dropped', 'misplaced'],
    });
  }

  receive(child: ChildSocket, puts: readonly PutMessage[]): void {
    const source =
      this.#sources.get(child) ??
      (child.isOurs ? new WriteOutcomes(this.#parts.clock, child) : new CountingChild(this.#parts, child));
    this.#sources.set(child, source);
    for (const put of puts) this.#outcomes[this.#proxy(child, put, source)].inc();
  }

  /**
   * Queues a write for the children in its enclave, unless it was sent before. Skips children that already have it: the
   * sender (`origin`), the author if it wrote through another parent, and children that are also members. Children that
   * were asked to leave still get the write, because they have no other source until they find a new parent.
   */
  sendDown(put: PutMessage, origin?: string): void {
    const others = this.#parts.children.size - (origin !== undefined && this.#parts.children.get(origin) ? 1 : 0);
    // A queue's head and its segment share a version, and so a message id.
    if (others === 0 || !this.#sent.add(`${put.messageId} ${put.key}`)) return;
    this.#parts.cluster.applier.purges.unconfirmed.exposeAll();
    const { enclave = this.#parts.self.enclave } = put;
    const holders = [origin, versionOf(put).version.origin];
    // On a WebSocket, an ACK is always a separate frame.
    this.#rounds.add({ frame: { type: 'put', message: put.wantsReply ? forwarded(put) : put }, enclave, holders });
  }

  stop(): void {
    this.#rounds.stop();
  }

  /**
   * Forwards the write with this node as the sender, keeping the child's message id. All nodes must see the same
   * sender. For a message id in an upstream node's format, the sender is used to derive the value's version.
   */
  #proxy(child: ChildSocket, put: PutMessage, source: WriteSource): ChildWriteResult {
    const { id, enclave } = child;
    if (put.enclave !== undefined && put.enclave !== enclave) return 'misplaced';
    const bytes = MAX_QUEUED_UP_BYTES + put.data.byteLength;
    const isTooOld =
      put.sentMs !== undefined && !childAge(this.#parts).admitsData(id, put.sentMs, bytes, child.arrivingMs);
    if (isTooOld) {
      // The pong carries the cluster time, so the child can correct its clock before it resends the write.
      child.send({ type: 'pong', message: this.#parts.composer.pong(id) });
      return 'dropped';
    }
    if (!this.#isAllowed(child, put, source)) return 'dropped';
    const proxied = forwarded(put, this.#parts.self.id, enclave);
    // The limits on pending writes count only the value, so it must not keep its whole batch in memory.
    proxied.data = ownedBytes(put.data);
    // An upstream node can't vouch for its writes, and would lose all that it wrote offline.
    const isVouched = put.isNew === true || !child.isOurs;
    const outcome = this.#parts.cluster.proxyWriter.write(proxied, source, isVouched);
    if (outcome === 'asked') return 'passed';
    if (outcome !== 'dropped' && !this.#parts.cluster.proxyWriter.isOutdated(proxied)) this.sendDown(proxied, id);
    return outcome;
  }

  /** This node forwards the write under its own name, so nobody else can check it. */
  #isAllowed({ enclave, clientAddress, id, isOurs }: ChildSocket, put: PutMessage, source: WriteSource): boolean {
    const { members, filter, volunteers, calls, proxyWriter } = this.#parts.cluster;
    if (members.roots.isOpen && !filter.admitsTime(latestInPuts([put]))) return false;
    if (enclave !== this.#parts.self.enclave) return true;
    if (!volunteers.mayForward(put, id, true)) return false;
    if (isOurs && !put.isForced && calls.storesLock(put.key) && !proxyWriter.isOutdated(put)) {
      source.ended(put, 'locked');
      return false;
    }
    const hasRoom = volunteers.takesPut(clientAddress, put, id);
    if (!hasRoom) source.ended(put, 'full');
    return hasRoom;
  }
}
