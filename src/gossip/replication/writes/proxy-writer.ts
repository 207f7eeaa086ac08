import { countsForQuorum, isGone } from '../../membership/member.js';
import type { OlderNodes } from '../../older/older-nodes.js';
import type { Peers } from '../../peers.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { counters, type OnAck, type Timer } from '../../ports/ports.js';
import type { AckMessage, PutMessage } from '../../wire/message.js';
import { type QuorumOptions, quorumSize } from '../quorum.js';
import { type Applier, withRemark } from './receiver.js';
import type { AckWaiter, Spreader } from './spreader.js';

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
  readonly waiter: AckWaiter;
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
  readonly #older: OlderNodes;
  readonly #options: QuorumOptions;
  /** Keyed by message id. Bounded by `MAX_PROXIED_WRITES`; the oldest entry is evicted first. */
  readonly #proxied = new Map<string, Proxied>();
  readonly #counters;

  constructor(
    ports: GossipPorts,
    peers: Peers,
    applier: Applier,
    spreader: Spreader,
    older: OlderNodes,
    options: QuorumOptions,
  ) {
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#spreader = spreader;
    this.#older = older;
    this.#options = options;
    this.#counters = counters(ports.metrics, {
      repram_relayed_writes_total: 'Writes forwarded for attached nodes.',
      repram_relayed_writes_displaced_total:
        'Forwarded writes whose acknowledgements were abandoned because too many writes were pending.',
    });
  }

  /**
   * Applies a write and forwards it. `onAck` is called once for each verified enclave member that acknowledges within
   * the write timeout. It is never called synchronously.
   */
  write({ wantsReply: _, ...put }: PutMessage, enclave: string, onAck: OnAck): ProxyOutcome {
    const { self, members } = this.#peers;
    const { dedup } = this.#applier;
    const message: PutMessage = { ...put, ...this.#sentNow(put), from: self.id, enclave };
    const isOurs = enclave === self.enclave;
    // A write that arrived from a member may not be in the dedup set, so check the stored version too.
    const isNew = dedup.add(message.messageId) && !this.#applier.holds(message);
    const entry = this.#applier.entryOf(message);
    const outcome = isOurs && isNew ? this.#applier.apply(entry) : undefined;
    if (outcome === 'expired' || outcome === 'full') dedup.remove(message.messageId);
    if (outcome === 'expired') return 'dropped';
    this.#counters.repram_relayed_writes_total.inc();
    const acks = quorumSize(members.replicaCount(), this.#options.replication) - members.ownCopies;
    const waiter = this.#await(message, enclave, acks, onAck);
    if (isOurs) this.#spreader.begin({ message, waiter }, acks);
    else this.#older.sendToEnclave(enclave, message, waiter);
    if (!isOurs || outcome === 'full') return 'passed';
    return isNew ? 'held' : 'repeated';
  }

  /** Passes on a member's ACK. If the write was repeated in the meantime, the latest sender gets the ACK. */
  #acknowledged(ack: AckMessage): void {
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

  /** Returns the waiter that passes the write's ACKs to `onAck` until the write times out. */
  #await({ messageId, timestampS, key, from: to }: PutMessage, enclave: string, acks: number, onAck: OnAck): AckWaiter {
    this.#forget(messageId);
    const [oldest] = this.#proxied.keys();
    if (oldest !== undefined && this.#proxied.size >= MAX_PROXIED_WRITES) {
      this.#counters.repram_relayed_writes_displaced_total.inc();
      this.#forget(oldest);
    }
    const acked = new Set<string>();
    const waiter: AckWaiter = {
      get isWaiting() {
        return acked.size < acks;
      },
      settled: ({ id: from }, isTaken, remark) => {
        if (isTaken) this.#acknowledged(withRemark({ type: 'ACK', from, timestampS, messageId, to, key }, remark));
      },
    };
    const timer = this.#ports.clock.setTimer(this.#options.timeoutMs, () => this.#forget(messageId));
    this.#proxied.set(messageId, { enclave, onAck, acked, waiter, timer });
    return waiter;
  }

  #forget(messageId: string): void {
    const proxied = this.#proxied.get(messageId);
    proxied?.timer.cancel();
    proxied?.waiter.onEnd?.();
    this.#proxied.delete(messageId);
  }
}
