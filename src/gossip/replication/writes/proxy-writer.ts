import { majorityOf } from '../../basics/majority.js';
import { textBytes } from '../../basics/text.js';
import { isGone, type Member, type MemberEvent } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import { counters } from '../../ports/ports.js';
import { type Deadline, Deadlines } from '../../ports/timers.js';
import type { OnAck } from '../../ports/uplink.js';
import type { AckMessage, PutMessage } from '../../wire/message.js';
import { bothRemarks, remarkIn, withRemark } from '../../wire/remarks.js';
import { areMostVoters, type Witness } from '../../wire/voter-list.js';
import type { OlderNodes } from '../older/older-nodes.js';
import { type AckWaiter, forwarded, type OutgoingWrite } from './outgoing-write.js';
import { PendingWrite, type WriteContext } from './pending-write.js';
import type { Applier } from './receiver.js';
import type { Spreader } from './spreader.js';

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
  /** ACKs that are held back until the write has its quorum. Bounded by the size of the enclave. */
  readonly held: AckMessage[];
  /** Counts the ACKs. Absent for a write to another enclave, whose voters this node doesn't know. */
  readonly pending: PendingWrite | undefined;
  /** What the members in `acked` said about their voter lists. */
  readonly witnesses: Witness[];
  readonly waiter: AckWaiter;
  /** Kept only while more voters may have to be asked, because it holds the value. */
  write: OutgoingWrite | undefined;
  /** The size of the key and message id. */
  readonly textBytes: number;
  readonly deadline: Deadline<string>;
}

/**
 * Forwards writes from non-members, such as attached children, with this node as the sender. Members send their ACKs to
 * this node, which passes them back. The message id is preserved, and so is the version that it encodes.
 *
 * A child only counts ACKs. If the write needs a majority of the voters, this node therefore holds the ACKs back until
 * it has one.
 */
export class ProxyWriter {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  readonly #older: OlderNodes;
  readonly #context: WriteContext;
  /** The keys of `#proxied`. */
  readonly #deadlines: Deadlines<string>;
  /** Keyed by message id. Bounded by `MAX_PROXIED_WRITES` and `#maxBytes`; the oldest entry is evicted first. */
  readonly #proxied = new Map<string, Proxied>();
  /** The budget of a peer's queue. Waiting writes share their values with that queue, and more wouldn't fit in it. */
  readonly #maxBytes: number;
  /** The size of the keys, message ids and values in `#proxied`. */
  #bytes = 0;
  readonly #counters;

  constructor(
    ports: GossipPorts,
    context: WriteContext,
    applier: Applier,
    spreader: Spreader,
    older: OlderNodes,
    timeoutMs: number,
  ) {
    const { peers } = context;
    this.#context = context;
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    this.#spreader = spreader;
    this.#older = older;
    this.#deadlines = new Deadlines(ports.clock, timeoutMs, (messageId) => this.forget(messageId));
    this.#maxBytes = budgetsOf(ports).peerQueue;
    this.#counters = counters(ports.metrics, {
      repram_relayed_writes_total: 'Writes forwarded for attached nodes.',
      repram_relayed_writes_displaced_total:
        'Forwarded writes whose acknowledgements were abandoned because too many writes were pending.',
    });
    peers.members.subscribe((event) => this.#memberChanged(event));
    peers.voters.changes.subscribe(() => this.#listChanged());
  }

  /**
   * Applies a write and forwards it. `onAck` is called once for each replica that acknowledges within the write
   * timeout. It is never called synchronously.
   */
  write(put: PutMessage, enclave: string, onAck: OnAck): ProxyOutcome {
    const { self } = this.#peers;
    const { dedup } = this.#applier;
    const message = this.#asOwn(put, enclave);
    const isOurs = enclave === self.enclave;
    // As in `Receiver.take`, a write from a batch is recognized by its version alone.
    const isNew = (message.writeId !== undefined || dedup.add(message.messageId)) && !this.#applier.holds(message);
    const entry = this.#applier.entryOf(message);
    const outcome = isOurs && isNew ? this.#applier.apply(entry) : undefined;
    if (outcome === 'expired' || outcome === 'full') dedup.remove(message.messageId);
    if (outcome === 'expired') return 'dropped';
    this.#counters.repram_relayed_writes_total.inc();
    const write = this.#await(message, enclave, outcome !== 'full', onAck);
    if (isOurs) this.#spreader.begin(write);
    else this.#older.sendToEnclave(enclave, message, write.waiter);
    if (!isOurs || outcome === 'full') return 'passed';
    return isNew ? 'held' : 'repeated';
  }

  /** Passes on a member's ACK. If the write was repeated in the meantime, the latest sender gets the ACK. */
  #acknowledged(member: Member, ack: AckMessage, witness: Witness | undefined): void {
    const proxied = this.#proxied.get(ack.messageId);
    if (proxied === undefined || isGone(member) || !this.#peers.voters.countsCopyOf(member)) return;
    if (member.enclave !== proxied.enclave || proxied.acked.has(member.id)) return;
    proxied.acked.add(member.id);
    proxied.held.push(ack);
    if (witness !== undefined) proxied.witnesses.push(witness);
  }

  /** The child may need only the first ACK, so each one carries the remarks of all voters. */
  #passOn(messageId: string): void {
    const proxied = this.#proxied.get(messageId);
    if (proxied === undefined) return;
    const { pending, held, onAck } = proxied;
    if (!this.#hasMajority(proxied)) return;
    for (const ack of held.splice(0)) onAck(withRemark(ack, bothRemarks(remarkIn(ack), pending?.remark)));
  }

  /** True also if the write needs no majority. */
  #hasMajority({ pending, enclave, acked, witnesses }: Proxied): boolean {
    const { peers, quorums } = this.#context;
    if (pending !== undefined) return !quorums.writesNeedVoters || pending.isReached;
    const hasMost = acked.size >= majorityOf(peers.members.replicaCount(enclave));
    if (!quorums.needsVotersOf(enclave)) return hasMost || !quorums.needsMostOf(enclave);
    return witnesses.some(({ list }) => list !== undefined) ? areMostVoters(witnesses) : hasMost;
  }

  #memberChanged(event: MemberEvent): void {
    for (const { pending, write } of this.#proxied.values()) {
      if (pending?.isWaiting) pending.memberChanged(event);
      if (event.kind === 'verified' && write !== undefined) this.#spreader.askAgain(write, event.member);
    }
  }

  #listChanged(): void {
    for (const { pending, write } of this.#proxied.values()) {
      if (!pending?.isWaiting) continue;
      if (pending.isReached) pending.settle(true);
      else if (write !== undefined) this.#spreader.askVoters(write);
    }
  }

  /**
   * Adds the transit time so far to the write's age and resets `sentMs`, so that later hops don't treat the message as
   * late. Returns a copy, because the caller sends `put` to its children with the original times.
   */
  #asOwn(put: PutMessage, enclave: string): PutMessage {
    const [{ clock }, { sentMs, ageMs = 0 }] = [this.#ports, put];
    const message = forwarded(put, this.#peers.self.id, enclave);
    if (sentMs === undefined) return message;
    message.sentMs = clock.clusterMs();
    message.ageMs = ageMs + clock.sinceMs(sentMs);
    return message;
  }

  /**
   * Passes the write's ACKs to `onAck` until the write times out.
   *
   * @param isHeld whether this node has stored the write
   */
  #await(
    message: PutMessage,
    enclave: string,
    isHeld: boolean,
    onAck: OnAck,
  ): OutgoingWrite & { readonly waiter: AckWaiter } {
    const { messageId, timestampS, key, from: to } = message;
    this.forget(messageId);
    const isOurs = enclave === this.#peers.self.enclave;
    const pending = isOurs
      ? new PendingWrite(this.#context, undefined, () => this.#settled(messageId), isHeld)
      : undefined;
    const waiter: AckWaiter = {
      get isWaiting() {
        return pending?.isWaiting ?? true;
      },
      settled: (member, isTaken, remark, witness) => {
        const ack = withRemark({ type: 'ACK', from: member.id, timestampS, messageId, to, key }, remark);
        if (isTaken) this.#acknowledged(member, ack, witness);
        pending?.settled(member, isTaken, remark, witness);
        this.#passOn(messageId);
      },
    };
    const write = { message, waiter };
    const proxied: Proxied = {
      enclave,
      onAck,
      acked: new Set(),
      held: [],
      witnesses: [],
      pending,
      waiter,
      write: isOurs ? write : undefined,
      textBytes: textBytes(key) + textBytes(messageId),
      deadline: this.#deadlines.add(messageId),
    };
    this.#makeRoom(bytesOf(proxied));
    this.#proxied.set(messageId, proxied);
    this.#bytes += bytesOf(proxied);
    return write;
  }

  #makeRoom(bytes: number): void {
    while (this.#proxied.size >= MAX_PROXIED_WRITES || this.#bytes + bytes > this.#maxBytes) {
      const [oldest] = this.#proxied;
      if (oldest === undefined) return;
      const [messageId, { pending }] = oldest;
      if (!pending?.isReached) this.#counters.repram_relayed_writes_displaced_total.inc();
      this.forget(messageId);
    }
  }

  /** Releases the value. Later ACKs are still passed on, because the child may need more copies than this node. */
  #settled(messageId: string): void {
    const proxied = this.#proxied.get(messageId);
    if (proxied === undefined) return;
    this.#bytes -= valueBytesOf(proxied);
    proxied.write = undefined;
    this.#passOn(messageId);
  }

  /** Stops passing on a write's ACKs. The write still reaches all members. */
  forget(messageId: string): void {
    const proxied = this.#proxied.get(messageId);
    if (proxied === undefined) return;
    this.#proxied.delete(messageId);
    this.#bytes -= bytesOf(proxied);
    this.#deadlines.delete(proxied.deadline);
    proxied.pending?.settle(false);
    proxied.waiter.onEnd?.();
  }
}

function bytesOf(proxied: Proxied): number {
  return proxied.textBytes + valueBytesOf(proxied);
}

function valueBytesOf({ write }: Proxied): number {
  return write?.message.data.byteLength ?? 0;
}
