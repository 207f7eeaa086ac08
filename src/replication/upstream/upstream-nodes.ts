import { dropOldest } from '../../basics/bounded.js';
import { isGone, isOurs, isUpstream, type Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { fanOut, forwards, writeTargets } from '../../gossip/peers/quorum.js';
import type { Log, Ports, Rng } from '../../ports/ports.js';
import type { AckMessage, PutMessage, Receipt } from '../../wire/message.js';
import { MAX_HOPS } from '../../wire/sopholeth.js';
import type { AckWaiter, OutgoingWrite } from '../outgoing-write.js';
import type { Receiver } from '../receiving/receiver.js';
import type { HintedHandoff } from '../repair/hinted-handoff.js';
import type { Repair } from '../repair/repair.js';
import { takesKey, whatItLacks } from '../upstream-keys.js';

const OK: Receipt = { kind: 'ok' };

const MAX_ENDED = 256;

interface Expected {
  readonly waiter: AckWaiter;
  /** Only ACKs from this enclave count. */
  readonly enclave: string;
}

/**
 * The adapter for writes in plain wire v1, which upstream nodes use instead of batches. A PUT
 * carries one write, its receivers forward it in a large enclave, and each ACK names it by message id.
 *
 * The adapter hands incoming writes to `Receiver`, and incoming ACKs to the write's `AckWaiter`. Neither can tell them
 * from the writes and ACKs of a batch.
 */
export class UpstreamNodes {
  readonly hints: HintedHandoff;
  readonly #rng: Rng;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #receiver: Receiver;
  readonly #repair: Pick<Repair, 'missed'>;
  readonly #timeoutMs: number;
  /** The writes that wait for ACKs, by message id. Bounded by `MAX_PENDING_WRITES` plus `MAX_PROXIED_WRITES`. */
  readonly #expected = new Map<string, Expected>();
  /** The latest writes that have ended, but take late ACKs. Bounded by `MAX_ENDED`. */
  readonly #ended = new Map<string, Expected>();
  /** The members that the log has named as lacking keys. */
  readonly #named = new WeakSet<Member>();
  #known: { readonly enclave: readonly Member[]; readonly hasUpstream: boolean } | undefined;

  /** @param timeoutMs how long to keep trying to send a write */
  constructor(
    ports: Pick<Ports, 'rng' | 'log'>,
    peers: Peers,
    receiver: Receiver,
    repair: Pick<Repair, 'missed'>,
    hints: HintedHandoff,
    timeoutMs: number,
  ) {
    this.#rng = ports.rng;
    this.#log = ports.log;
    this.#peers = peers;
    this.#receiver = receiver;
    this.#repair = repair;
    this.hints = hints;
    this.#timeoutMs = timeoutMs;
  }

  start(): void {
    this.hints.start();
  }

  stop(): void {
    this.hints.stop();
  }

  /**
   * Passes the ACKs that name this write to `waiter`. The origin must call this even if a relay sends the write,
   * because the ACKs come straight to the origin.
   */
  expectAcks({ messageId }: PutMessage, waiter: AckWaiter): void {
    if (this.#hasUpstream) this.#expect(messageId, this.#peers.self.enclave, waiter);
  }

  /**
   * Sends each write separately to the upstream nodes among `members`. This includes members of other groups,
   * because their relays only send batches.
   *
   * @param except a member that already has the writes
   */
  send(members: readonly Member[], writes: readonly OutgoingWrite[], except?: string): void {
    if (!this.#hasUpstream) return;
    const upstream = members.filter((member) => isUpstream(member) && member.id !== except);
    const verified = upstream.filter((member) => member.verified);
    const fresh = upstream.filter((member) => !member.verified);
    for (const write of writes) {
      for (const member of [...verified, ...fanOut(this.#rng, fresh)]) {
        if (takesKey(member, write.message.key)) this.#sendTo(member, write);
        else if (member.verified) this.#sayWhatItLacks(member);
      }
    }
  }

  #sayWhatItLacks(member: Member): void {
    if (this.#named.has(member)) return;
    this.#named.add(member);
    this.#log.warn(`an upstream member gets ${whatItLacks(member)}`, { peer: member.id });
  }

  /** Sends a write to members of another enclave. Batches only travel within an enclave, so this needs a plain PUT. */
  sendToEnclave(enclave: string, message: PutMessage, waiter: AckWaiter): void {
    const { members, sender } = this.#peers;
    this.#expect(message.messageId, enclave, waiter);
    const peers = members.live().filter((member) => member.enclave === enclave && takesKey(member, message.key));
    for (const member of writeTargets(this.#rng, peers)) {
      void sender.send(member, { ...message, wantsReply: true }, this.#timeoutMs).then(({ kind }) => {
        if (kind === 'rejected') waiter.excuse?.(member);
      });
    }
  }

  /** Applies a write, forwards it if its origin relies on forwarding, and acknowledges it. */
  receivePut({ hops = 0, ...message }: PutMessage): Receipt {
    const { self, members, sender } = this.#peers;
    if (message.from === self.id || !this.#receiver.accepts(message)) return OK;
    // Only the origin sets `wantsReply`, so the flag proves that the origin is alive, even on a duplicate. A forwarded
    // write proves nothing about the origin.
    if (message.wantsReply) members.heard(message.from);
    const outcome = this.#receiver.take(message);
    if (outcome === 'full') return { kind: 'full' };
    if (outcome === 'ignored') return OK;
    const origin = members.get(message.from);
    // An origin that sends batches reaches its whole enclave by itself, and gets its ACKs in the responses.
    const isSpread = origin !== undefined && isOurs(origin) && origin.enclave === self.enclave;
    const isNew = outcome !== 'repeated';
    if (isNew && !isSpread && hops < MAX_HOPS) this.#forward({ ...message, hops: hops + 1 });
    if (origin === undefined || isGone(origin)) return OK;
    // Acknowledge a duplicate too, because the first response must have been lost.
    if (message.wantsReply) return { kind: 'ok', reply: this.#ackFor(origin, message) };
    if (isNew && !isSpread) void sender.send(origin, this.#ackFor(origin, message));
    return OK;
  }

  #ackFor(origin: Member, message: PutMessage): AckMessage {
    const { composer, voterTable } = this.#peers;
    const ack = composer.ack(message);
    return isOurs(origin) ? { ...ack, witness: voterTable.witnessForOutsiders } : ack;
  }

  /** Handles the ACK of a single write. */
  receiveAck({ from, messageId, witness }: AckMessage): void {
    const { self, members } = this.#peers;
    const member = members.get(from);
    if (member === undefined || isGone(member)) return;
    if (member.enclave === self.enclave) members.heard(from);
    const expected = this.#expected.get(messageId) ?? this.#ended.get(messageId);
    if (expected?.enclave === member.enclave && this.#peers.voterTable.countsCopyOf(member))
      expected.waiter.settled(member, true, undefined, witness);
  }

  /** Cached until the membership changes, so that an enclave without upstream nodes pays nothing per write. */
  get #hasUpstream(): boolean {
    const enclave = this.#peers.members.enclavePeers();
    if (this.#known?.enclave !== enclave) {
      this.#known = { enclave, hasUpstream: enclave.some(isUpstream) };
    }
    return this.#known.hasUpstream;
  }

  #expect(messageId: string, enclave: string, waiter: AckWaiter): void {
    this.#expected.set(messageId, { waiter, enclave });
    waiter.onEnd = () => {
      // A child may have resent the write meanwhile.
      if (this.#expected.get(messageId)?.waiter !== waiter) return;
      this.#expected.delete(messageId);
      if (waiter.takesLateAcks) this.#ended.set(messageId, { waiter, enclave });
      dropOldest(this.#ended, MAX_ENDED);
    };
  }

  #sendTo(member: Member, { message, waiter }: OutgoingWrite): void {
    const put: PutMessage = message.from === this.#peers.self.id ? { ...message, wantsReply: true } : message;
    void this.#peers.sender.send(member, put, this.#timeoutMs).then((outcome) => {
      if (outcome.kind === 'ok') return;
      if (!this.hints.dropIfRejected(member, put, outcome)) this.#repair.missed(member, put.key);
      if (outcome.kind === 'rejected') waiter?.excuse?.(member);
      waiter?.settled(member, false);
    });
  }

  /** Forwards a write without asking for a reply. The receivers send their ACKs to the origin, not to this node. */
  #forward(message: PutMessage): void {
    const peers = this.#peers.members.enclavePeers();
    if (!forwards(peers.length)) return;
    const { wantsReply: _, ...forwarded } = message;
    for (const member of writeTargets(this.#rng, peers, message.from)) void this.#peers.sender.send(member, forwarded);
  }
}
