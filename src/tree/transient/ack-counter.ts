import { majorityOf } from '../../basics/majority.js';
import { quorumSize } from '../../gossip/peers/quorum.js';
import { counters } from '../../ports/ports.js';
import { lossWarningIn, OVERTAKEN } from '../../wire/loss-warnings.js';
import type { AckMessage } from '../../wire/message.js';
import { MAX_WELCOME_MEMBERS, type WelcomeFrame } from '../frame.js';
import type { ChildParts } from './cluster-for-child.js';
import type { Outbox } from './outbox.js';
import type { ParentInfo } from './parent.js';

/** The adapter for REPRAM parents, which relay ACKs instead of reporting outcomes. */
export class AckCounter {
  readonly #parts: ChildParts;
  readonly #outbox: Outbox;
  /** The members that have acknowledged each write in the outbox. */
  readonly #acked = new Map<string, Set<string>>();
  /**
   * The nodes whose ACKs count, set only if the parent is an upstream node. These are the nodes in our enclave that the
   * parent has reported, including the parent itself. Holds at most `MAX_WELCOME_MEMBERS` plus the parent.
   */
  #named: Set<string> | undefined;
  readonly #counters;

  constructor(parts: ChildParts, outbox: Outbox) {
    this.#parts = parts;
    this.#outbox = outbox;
    outbox.onRemoved = (id) => this.#acked.delete(id);
    this.#counters = counters(parts.metrics, {
      repram_tree_acks_ignored_total: 'ACKs ignored because their sender does not count towards a quorum.',
      repram_tree_members_uncounted_total:
        'Nodes that an upstream parent reported beyond the limit, and that do not count towards a quorum.',
    });
  }

  /** The number of substrates, which determines the quorum size. `undefined` without an upstream parent. */
  get replicas(): number | undefined {
    return this.#named?.size;
  }

  attached(parent: ParentInfo, welcome: WelcomeFrame): void {
    this.#named = undefined;
    if (parent.isOurs || parent.isSopholeth) return;
    // Count an upstream parent unless it reports another enclave. It stores its children's writes, and often reports no
    // enclave at all.
    const isOwn = parent.enclave === undefined || parent.enclave === this.#parts.self.enclave;
    this.#named = new Set(isOwn ? [parent.id] : []);
    for (const info of welcome.topology) this.named(info);
    this.#recount();
  }

  /** The parent's copies may be lost. If it is still alive, it acknowledges again through the next parent. */
  detached({ id }: ParentInfo): void {
    this.#named = undefined;
    for (const acked of this.#acked.values()) acked.delete(id);
    this.#outbox.forgetCopies((messageId) => !this.#acked.get(messageId)?.size);
  }

  named({ id, enclave }: { readonly id: string; readonly enclave: string }): void {
    if (this.#named === undefined || id === this.#parts.self.id || enclave !== this.#parts.self.enclave) return;
    if (this.#named.size <= MAX_WELCOME_MEMBERS) this.#named.add(id);
    else if (!this.#named.has(id)) this.#counters.repram_tree_members_uncounted_total.inc();
  }

  /** The parent forwards all ACKs, even those that don't count. */
  acked(ack: AckMessage, isFromFormerParent: boolean): void {
    const { messageId, from } = ack;
    if (isFromFormerParent || from === this.#parts.self.id || !this.#named?.has(from))
      this.#counters.repram_tree_acks_ignored_total.inc();
    else if (this.#outbox.copied(messageId, lossWarningIn(ack))) this.#add(messageId, from);
  }

  /** Keeps one ACK more than the largest quorum, because the parent's may be discarded. */
  #add(messageId: string, from: string): void {
    const acked = this.#acked.get(messageId) ?? new Set();
    if (acked.size <= majorityOf(this.#parts.replication)) acked.add(from);
    this.#acked.set(messageId, acked);
    if (this.#isQuorum(acked)) this.#outbox.ended(messageId, 'quorum');
  }

  /** If one early ACK is now a quorum, the voters that have left may have decided the key since that ACK. */
  #recount(): void {
    for (const [id, acked] of this.#acked)
      if (this.#isQuorum(acked)) this.#outbox.ended(id, 'quorum', this.replicas === 1 ? OVERTAKEN : undefined);
  }

  #isQuorum({ size }: ReadonlySet<string>): boolean {
    const { replicas = 0 } = this;
    return replicas > 0 && size >= quorumSize(replicas, this.#parts.replication);
  }
}
