import { countsForQuorum, isGone } from '../../membership/member.js';
import type { Peers } from '../../peers.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import type { Counter, OnAck, Timer } from '../../ports/ports.js';
import type { AckMessage, PutMessage } from '../../wire/message.js';
import { type QuorumOptions, quorumSize, writeTargets } from '../quorum.js';
import type { Applier } from './receiver.js';
import { withRemark } from './remarks.js';
import type { Spreader } from './spreader.js';
import type { AckWaiter } from './write-batcher.js';

/** Maximum number of proxied writes that can be waiting for ACKs. */
export const MAX_PROXIED_WRITES = 65_536;

/**
 * The result of a proxied write.
 *
 * - `held`: this node stores the write, or a newer one for the key, and has forwarded it.
 * - `repeated`: this node already had the write and has forwarded it again.
 * - `passed`: this node forwarded the write without storing it, because it is for another enclave or the store is full.
 * - `dropped`: the write has expired. Nothing was sent.
 */
export type ProxyOutcome = 'held' | 'repeated' | 'passed' | 'dropped';

interface Proxied {
  readonly enclave: string;
  readonly onAck: OnAck;
  /**
   * Members whose ACK has been passed on. Each is passed on only once, because children that are older nodes would
   * count duplicates. Bounded by the size of the enclave.
   */
  readonly acked: Set<string>;
  readonly timer: Timer;
}

/**
 * Forwards writes from non-members, such as attached children, with this node as the sender. Members send their ACKs to
 * this node, which passes them back. The message id is preserved, and so is the version that it encodes.
 */
export class ProxyWriter {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  readonly #options: QuorumOptions;
  /** Keyed by message id. Bounded by `MAX_PROXIED_WRITES`; the oldest entry is evicted first. */
  readonly #proxied = new Map<string, Proxied>();
  readonly #writes: Counter;
  readonly #displaced: Counter;

  constructor(ports: GossipPorts, peers: Peers, applier: Applier, spreader: Spreader, options: QuorumOptions) {
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#spreader = spreader;
    this.#options = options;
    this.#writes = ports.metrics.counter('repram_relayed_writes_total', 'Writes forwarded for attached nodes.');
    this.#displaced = ports.metrics.counter(
      'repram_relayed_writes_displaced_total',
      'Forwarded writes whose acknowledgements were abandoned because too many writes were pending.',
    );
  }

  /**
   * Applies a write and forwards it. `onAck` is called once for each verified enclave member that acknowledges within
   * the write timeout. It is never called synchronously.
   */
  write({ wantsReply: _, ...put }: PutMessage, enclave: string, onAck: OnAck): ProxyOutcome {
    const { self } = this.#peers;
    const { dedup } = this.#applier;
    const message: PutMessage = { ...put, ...this.#sentNow(put), from: self.id, enclave };
    const isOurs = enclave === self.enclave;
    // A write that arrived from a member may not be in the dedup set, so check the stored version too.
    const isNew = dedup.add(message.messageId) && !this.#applier.holds(message);
    const entry = this.#applier.entryOf(message, false);
    const outcome = isOurs && isNew ? this.#applier.apply(entry) : undefined;
    if (outcome === 'expired' || outcome === 'full') dedup.remove(message.messageId);
    if (outcome === 'expired') return 'dropped';
    this.#writes.inc();
    this.#await(message.messageId, enclave, onAck);
    if (isOurs) this.#spread(message);
    else this.#sendElsewhere(message, enclave);
    if (!isOurs || outcome === 'full') return 'passed';
    return isNew ? 'held' : 'repeated';
  }

  #spread(message: PutMessage): void {
    const { self, members } = this.#peers;
    const { timestampS, messageId, key } = message;
    const acks = quorumSize(members.replicaCount(), this.#options.replication) - members.ownCopies;
    const proxied = this.#proxied.get(messageId);
    const waiter: AckWaiter = {
      get isWaiting() {
        return proxied !== undefined && proxied.acked.size < acks;
      },
      settled: ({ id: from }, isTaken, remark) => {
        if (isTaken)
          this.receiveAck(withRemark({ type: 'ACK', from, timestampS, messageId, to: self.id, key }, remark));
      },
    };
    this.#spreader.begin({ message, waiter }, acks);
  }

  /** Sends a write to members of another enclave, which then spread it among themselves. */
  #sendElsewhere(message: PutMessage, enclave: string): void {
    const peers = this.#peers.members.live().filter((member) => member.enclave === enclave);
    for (const member of writeTargets(this.#ports.rng, peers)) {
      void this.#peers.sender.send(member, { ...message, wantsReply: true }, this.#options.timeoutMs);
    }
  }

  /** Handles an incoming ACK. Ignores it unless it belongs to a proxied write. */
  receiveAck(ack: AckMessage): void {
    const proxied = this.#proxied.get(ack.messageId);
    const member = this.#peers.members.get(ack.from);
    if (proxied === undefined || member === undefined || isGone(member) || !countsForQuorum(member)) return;
    if (member.enclave !== proxied.enclave || proxied.acked.has(member.id)) return;
    proxied.acked.add(member.id);
    proxied.onAck(ack);
  }

  /**
   * Adds the transit time so far to the write's age and resets `sentMs`, so that later hops don't treat the message as
   * late.
   */
  #sentNow({ sentMs, ageMs = 0 }: PutMessage): Pick<PutMessage, 'sentMs' | 'ageMs'> {
    const { clock } = this.#ports;
    return sentMs === undefined ? {} : { sentMs: clock.clusterMs(), ageMs: ageMs + clock.sinceMs(sentMs) };
  }

  #await(messageId: string, enclave: string, onAck: OnAck): void {
    this.#forget(messageId);
    const [oldest] = this.#proxied.keys();
    if (oldest !== undefined && this.#proxied.size >= MAX_PROXIED_WRITES) {
      this.#displaced.inc();
      this.#forget(oldest);
    }
    const timer = this.#ports.clock.setTimer(this.#options.timeoutMs, () => this.#proxied.delete(messageId));
    this.#proxied.set(messageId, { enclave, onAck, acked: new Set(), timer });
  }

  #forget(messageId: string): void {
    this.#proxied.get(messageId)?.timer.cancel();
    this.#proxied.delete(messageId);
  }
}
