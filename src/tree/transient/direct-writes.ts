import { compareVersions, formatMessageId, versionOf } from '../../basics/version.js';
import { Composer } from '../../gossip/peers/composer.js';
import { quorumSize } from '../../gossip/peers/quorum.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import { addressOf } from '../../gossip/peers/transitions.js';
import type { SendOutcome } from '../../ports/transport.js';
import type { NodeInfo, PutMessage } from '../../wire/message.js';
import { isDialable } from '../../wire/node-info.js';
import { isSopholethKey, SOPHOLETH_LACKS } from '../../wire/sopholeth.js';
import type { ChildParts } from './cluster-for-child.js';
import { MemberQueue } from './member-queue.js';
import type { Outbox } from './outbox.js';
import type { ParentInfo } from './parent.js';

interface Recipient {
  readonly queue: MemberQueue;
  /** Whether it counts in the size of the enclave. Sopholeth also lists its transients, which may be behind NAT. */
  isReplica: boolean;
  /** Whether the log has said that it rejects writes. */
  isNamed: boolean;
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
  #hasNamedKeys = false;

  constructor(parts: ChildParts, outbox: Outbox) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#composer = new Composer(parts.clock, parts.self);
  }

  attached(parent: ParentInfo, topology: readonly NodeInfo[]): void {
    if (!parent.isSopholeth) return this.stop();
    this.#parent = parent;
    this.#setMembers(parent, topology);
    for (const { id, inbound } of topology) {
      const recipient = this.#recipients.get(id);
      if (recipient !== undefined && inbound !== false) recipient.isReplica = true;
    }
  }

  stop(): void {
    this.#parent = undefined;
    for (const { queue } of this.#recipients.values()) queue.clear();
    this.#recipients.clear();
  }

  /** Asks the parent for its members, because it doesn't tell its children when they change. Never rejects. */
  async refresh(): Promise<void> {
    const parent = this.#parent;
    const members = parent && (await this.#parts.transport.listMembers(parent.address, SEND_TIMEOUT_MS));
    if (parent !== undefined && members !== undefined && parent === this.#parent) this.#setMembers(parent, members);
  }

  send(put: PutMessage): void {
    if (!isSopholethKey(put.key)) return this.#sayWhatTheyLack();
    // The members of a large enclave forward the write, and recognize each other's copies by this id.
    const first = this.#composer.underNewId(put);
    const holders = new Set<string>();
    const attempt = (isFirst: boolean): PutMessage | undefined => {
      if (!this.#isOverwritten(put)) return isFirst ? first : this.#composer.underNewId(put);
      this.#outbox.ended(put.messageId, 'quorum');
      return undefined;
    };
    for (const [id, recipient] of this.#recipients) {
      const answered = (outcome: SendOutcome): void => {
        if (outcome.kind === 'rejected') return this.#rejected(id, recipient, outcome);
        recipient.isReplica = true;
        this.#copied(put.messageId, holders.add(id).size);
      };
      recipient.queue.add({ put, attempt, answered });
    }
  }

  /** Whether the members have a newer value, which this write would replace there. */
  #isOverwritten(put: PutMessage): boolean {
    const { store, self } = this.#parts;
    const newest = store.lastVersion(put.key);
    if (newest === undefined || compareVersions(newest, versionOf(put).version) <= 0) return false;
    return !this.#outbox.has(formatMessageId(newest, self.instance));
  }

  #copied(messageId: string, copies: number): void {
    const replicas = [...this.#recipients.values()].filter(({ isReplica }) => isReplica).length;
    this.#outbox.copied(messageId);
    if (copies >= quorumSize(replicas, this.#parts.replication)) this.#outbox.ended(messageId, 'quorum');
  }

  #rejected(
    peer: string,
    recipient: Recipient,
    { kind: _, ...answer }: Extract<SendOutcome, { kind: 'rejected' }>,
  ): void {
    if (!recipient.isNamed) this.#parts.log.warn('an upstream member rejected a value', { peer, ...answer });
    recipient.isNamed = true;
  }

  #sayWhatTheyLack(): void {
    if (!this.#hasNamedKeys)
      this.#parts.log.warn(`the parent runs Sopholeth, which takes ${SOPHOLETH_LACKS}; such writes stay unconfirmed`);
    this.#hasNamedKeys = true;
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
