import { compareVersions, formatMessageId, versionOf } from '../../basics/version.js';
import { Composer } from '../../gossip/peers/composer.js';
import { quorumSize } from '../../gossip/peers/quorum.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import { addressOf } from '../../gossip/peers/transitions.js';
import type { SendOutcome } from '../../ports/transport.js';
import type { NodeInfo, PutMessage } from '../../wire/message.js';
import { isDialable } from '../../wire/node-info.js';
import { isSopholethKey } from '../../wire/sopholeth.js';
import type { ChildParts } from './cluster-for-child.js';
import { MemberQueue } from './member-queue.js';
import type { Outbox } from './outbox.js';
import type { ParentInfo } from './parent.js';

/** A write waits for a new member list if the last one is older than this, and waits at most this long. */
const LIST_MS = 1000;

interface Recipient {
  readonly queue: MemberQueue;
  /** Whether it counts in the size of the enclave. Sopholeth also lists its transients, which may be behind NAT. */
  isReplica: boolean;
  /** Whether the log has said that it rejects writes. */
  isNamed: boolean;
}

/** The members' answers to one write. Each member answers at most once. */
interface Tally {
  copies: number;
  /** The HTTP status from each member that has rejected the write. */
  readonly rejections: Map<Recipient, number>;
}

/**
 * The adapter for Sopholeth parents, which drop their children's writes. Their own transients post each write to every
 * member, and so does this class. A member sends no ACK to a node that isn't its peer, so its 200 counts as a copy.
 * That is true only for a message id that it hasn't seen, so no id is sent twice.
 */
export class DirectWrites {
  readonly #parts: ChildParts;
  readonly #outbox: Outbox;
  readonly #composer: Composer;
  /** The members of this node's enclave, by id. Bounded by the size of a welcome or a member list. */
  readonly #recipients = new Map<string, Recipient>();
  #parent: ParentInfo | undefined;
  /** The monotonic time at which this node last had or asked for the member list. */
  #listedMs = 0;
  /** The writes that wait for the member list. Bounded by the outbox. */
  #held: PutMessage[] | undefined;

  constructor(parts: ChildParts, outbox: Outbox) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#composer = new Composer(parts.clock, parts.self);
  }

  attached(parent: ParentInfo, topology: readonly NodeInfo[]): void {
    if (!parent.isSopholeth) return this.stop();
    this.#parent = parent;
    this.#listedMs = this.#parts.clock.monotonicMs();
    this.#setMembers(parent, topology);
    for (const { id, inbound } of topology) {
      const recipient = this.#recipients.get(id);
      if (recipient !== undefined) recipient.isReplica = inbound !== false;
    }
  }

  stop(): void {
    this.#parent = undefined;
    for (const { queue } of this.#recipients.values()) queue.clear();
    this.#recipients.clear();
  }

  send(put: PutMessage): void {
    if (!isSopholethKey(put.key)) return this.#outbox.ended(put.messageId, 'refused');
    const isListOld = this.#parts.clock.monotonicMs() - this.#listedMs >= LIST_MS;
    if (this.#held !== undefined) this.#held.push(put);
    else if (isListOld && this.#parent !== undefined) void this.#postAfterListing(this.#parent, put);
    else this.#post(put);
  }

  /**
   * The parent passes on every write in the order in which it has stored them, including this node's. A member's
   * earlier write may have arrived late, and replaced this node's write here. The echo then counts as a new write.
   */
  asArrival(put: PutMessage): PutMessage {
    const { self, store, clock } = this.#parts;
    const newest = this.#parent && put.from === self.id ? store.lastVersion(put.key) : undefined;
    if (this.#parent === undefined || newest === undefined || newest.origin === self.id) return put;
    if (compareVersions(newest, versionOf(put).version) <= 0) return put;
    const { key, data, ttlSeconds } = put;
    const timestampS = Math.floor(clock.wallMs() / 1000);
    return {
      type: 'PUT',
      from: this.#parent.id,
      timestampS,
      messageId: `echo ${put.messageId}`,
      key,
      data,
      ttlSeconds,
    };
  }

  /** The parent doesn't tell its children when its members change. Never rejects. */
  async #postAfterListing(parent: ParentInfo, put: PutMessage): Promise<void> {
    const held = [put];
    this.#held = held;
    const members = await this.#parts.transport.listMembers(parent.address, LIST_MS);
    this.#held = undefined;
    this.#listedMs = this.#parts.clock.monotonicMs();
    if (parent === this.#parent && members !== undefined) this.#setMembers(parent, members);
    for (const each of held) this.#post(each);
  }

  #post(put: PutMessage): void {
    const createdMs = this.#parts.clock.nowMs() - (put.ageMs ?? 0);
    // The members of a large enclave forward the write, and recognize each other's copies by this id.
    const first = this.#composer.underNewId(put);
    const attempt = (isFirst: boolean): PutMessage | undefined => {
      if (!this.#isOverwritten(put, createdMs)) return isFirst ? first : this.#composer.underNewId(put);
      this.#outbox.ended(put.messageId, 'quorum');
      return undefined;
    };
    const tally: Tally = { copies: 0, rejections: new Map() };
    for (const [peer, recipient] of this.#recipients) {
      const answered = (outcome: SendOutcome): void => {
        this.#noteAnswer(peer, recipient, outcome);
        if (outcome.kind === 'rejected') tally.rejections.set(recipient, outcome.status);
        else tally.copies++;
        this.#conclude(put.messageId, tally);
      };
      recipient.queue.add({ put, attempt, answered });
    }
  }

  /** Whether the members have a newer value, which this write would replace there. */
  #isOverwritten(put: PutMessage, createdMs: number): boolean {
    const { key, data, messageId } = put;
    const { store, self } = this.#parts;
    const held = store.entry(key);
    // A confirmed write is only on its way to a member that has missed it.
    if (!this.#outbox.has(messageId)) return held === undefined || Buffer.compare(held.bytes, data) !== 0;
    if (held === undefined) return false;
    // A member's write has no version, and may be older than this one although it has arrived later.
    if (held.version.origin !== self.id) return held.createdMs > createdMs + SEND_TIMEOUT_MS;
    const isNewer = compareVersions(held.version, versionOf(put).version) > 0;
    return isNewer && !this.#outbox.has(formatMessageId(held.version, self.instance));
  }

  #noteAnswer(peer: string, recipient: Recipient, outcome: SendOutcome): void {
    recipient.isReplica = true;
    if (outcome.kind !== 'rejected' || recipient.isNamed) return;
    recipient.isNamed = true;
    this.#parts.log.warn('an upstream member rejected a value', {
      peer,
      status: outcome.status,
      reason: outcome.reason,
    });
  }

  /** Ends the write if it has its quorum, or if every replica has rejected it. */
  #conclude(messageId: string, { copies, rejections }: Tally): void {
    // The replicas may have changed since the last answer.
    const replicas = [...this.#recipients.values()].filter(({ isReplica }) => isReplica);
    if (copies > 0) this.#outbox.copied(messageId);
    if (copies >= quorumSize(replicas.length, this.#parts.replication)) return this.#outbox.ended(messageId, 'quorum');
    if (copies > 0 || !replicas.every((recipient) => rejections.has(recipient))) return;
    const statuses = [...rejections.values()];
    // A full member answers 500.
    if (statuses.every((status) => status === 500)) this.#outbox.ended(messageId, 'full');
    else if (statuses.includes(413)) this.#outbox.ended(messageId, 'refused');
  }

  /** The parent stays, because its member list leaves itself out. It is asked at the address that this node dialled. */
  #setMembers(parent: ParentInfo, listed: readonly NodeInfo[]): void {
    const { self } = this.#parts;
    const members = listed.filter((info) => info.enclave === self.enclave && info.id !== self.id && isDialable(info));
    const addresses = new Map(members.map((info) => [info.id, addressOf(info)]));
    if (parent.enclave === self.enclave) addresses.set(parent.id, parent.address);
    for (const [id, { queue }] of this.#recipients) {
      if (addresses.has(id)) continue;
      queue.clear();
      this.#recipients.delete(id);
    }
    for (const [id, address] of addresses) {
      const known = this.#recipients.get(id);
      if (known !== undefined) known.queue.address = address;
      else this.#recipients.set(id, { queue: new MemberQueue(this.#parts, address), isReplica: false, isNamed: false });
    }
  }
}
