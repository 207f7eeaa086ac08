import { countsForQuorum, isGone } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Counter, OnAck, Timer } from '../ports/ports.js';
import type { AckMessage, PutMessage } from '../wire/message.js';
import { type QuorumOptions, quorumSize, writeTargets } from './quorum.js';
import type { Applier } from './receiver.js';
import { withRemark } from './remarks.js';
import type { Spreader } from './spreader.js';
import type { Waiter } from './write-batcher.js';

/** Most proxied writes whose acknowledgements are awaited at a time. */
export const MAX_PROXIED_WRITES = 65_536;

/**
 * What became of a proxied write.
 *
 * - `held`: this node holds it, or a newer one of the key, and has sent it on.
 * - `repeated`: this node held it before, and has sent it on again.
 * - `passed`: this node has sent it on and does not hold it: it is of another enclave, or the store has no capacity.
 * - `dropped`: it has expired. Nothing was sent.
 */
export type ProxyOutcome = 'held' | 'repeated' | 'passed' | 'dropped';

interface Proxied {
  readonly enclave: string;
  readonly onAck: OnAck;
  /**
   * Members whose acknowledgement was passed on. Each counts once, since older children count every one. Bounded by
   * the enclave.
   */
  readonly acked: Set<string>;
  readonly timer: Timer;
}

/**
 * Sends on the writes of nodes that are no members, in this node's name. Members acknowledge to this node, which
 * passes the acknowledgements on. The message id stays, and with it the version.
 */
export class ProxyWriter {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  readonly #options: QuorumOptions;
  /** By message id. Bounded by `MAX_PROXIED_WRITES`: the one that has waited for longest is dropped first. */
  readonly #proxied = new Map<string, Proxied>();
  readonly #writes: Counter;
  readonly #displaced: Counter;

  constructor(ports: GossipPorts, peers: Peers, applier: Applier, spreader: Spreader, options: QuorumOptions) {
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#spreader = spreader;
    this.#options = options;
    this.#writes = ports.metrics.counter('repram_relayed_writes_total', 'Writes of attached nodes that were sent on.');
    this.#displaced = ports.metrics.counter(
      'repram_relayed_writes_displaced_total',
      'Writes of attached nodes whose acknowledgements are waited for no more, because too many were.',
    );
  }

  /**
   * Takes in a write and sends it on. `onAck` is called for each distinct verified member of the enclave that
   * acknowledges within the write timeout, never from within this call.
   */
  write({ wantsReply: _, ...put }: PutMessage, enclave: string, onAck: OnAck): ProxyOutcome {
    const { self } = this.#peers;
    const { dedup } = this.#applier;
    const message: PutMessage = { ...put, ...this.#sentNow(put), from: self.id, enclave };
    const isOurs = enclave === self.enclave;
    // Members bring writes that are recognised by their version alone.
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
    const waiter: Waiter = {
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

  /** Members of another enclave pass the write on among themselves. */
  #sendElsewhere(message: PutMessage, enclave: string): void {
    const peers = this.#peers.members.live().filter((member) => member.enclave === enclave);
    for (const member of writeTargets(this.#ports.rng, peers)) {
      void this.#peers.sender.send(member, { ...message, wantsReply: true }, this.#options.timeoutMs);
    }
  }

  /** An acknowledgement came in. It may be of a proxied write. */
  receiveAck(ack: AckMessage): void {
    const proxied = this.#proxied.get(ack.messageId);
    const member = this.#peers.members.get(ack.from);
    if (proxied === undefined || member === undefined || isGone(member) || !countsForQuorum(member)) return;
    if (member.enclave !== proxied.enclave || proxied.acked.has(member.id)) return;
    proxied.acked.add(member.id);
    proxied.onAck(ack);
  }

  /** The age of a write includes its way to this node. From here on it does not count as a late message. */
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
