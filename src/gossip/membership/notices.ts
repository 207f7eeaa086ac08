import { type Rng, sample } from '../../ports/ports.js';
import type { SendOutcome } from '../../ports/transport.js';
import type { HeldSlot, Message, MigrationAsk, Operation, Tombstone } from '../../wire/message.js';
import { isLive, isOurs, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { selfInfo } from '../peers/self.js';
import type { OperationBook } from './operation-book.js';
import type { UpdateSender } from './update-sender.js';
import { wordToRemoved } from './word-to-removed.js';

/** Timeout for delivering a notice to a member, in milliseconds. */
const NOTICE_TIMEOUT_MS = 1000;
/** How many members get a new operation directly, before the operator's request is answered. */
const TOLD_AT_ONCE = 3;

/** The result of sending a notice to all members. */
export interface Reach {
  readonly taken: number;
  /** Ids of the members that didn't accept the notice. */
  readonly lacking: readonly string[];
}

/**
 * Sends notices and requests directly to members when they are too important to leave to gossip. Upstream nodes don't
 * understand these messages and are skipped.
 */
export class Notices {
  readonly #rng: Rng;
  readonly #peers: Peers;
  readonly #operations: OperationBook;
  readonly #updates: UpdateSender;

  constructor(rng: Rng, peers: Peers, operations: OperationBook, updates: UpdateSender) {
    this.#rng = rng;
    this.#peers = peers;
    this.#operations = operations;
    this.#updates = updates;
  }

  /** Sends a message directly to every live member. */
  async toAll(message: Message): Promise<Reach> {
    const members = this.#peers.members.live().filter(isOurs);
    const told = members.map(async (member) => {
      const { kind } = await this.#peers.sender.once(member, message, NOTICE_TIMEOUT_MS);
      return kind === 'ok' ? [] : [member.id];
    });
    const lacking = (await Promise.all(told)).flat();
    return { taken: members.length - lacking.length, lacking };
  }

  /** Announces a removal directly to every live member, in addition to the usual gossip. */
  announce(tombstone: Tombstone): Promise<Reach> {
    return this.toAll(this.#peers.composer.news([{ kind: 'removed', tombstone }]));
  }

  /**
   * Copies an operation to other members so that it survives the loss of this node. Resolves when one member has it or
   * all attempts have failed.
   */
  async share(operation: Operation): Promise<void> {
    const { composer, sender } = this.#peers;
    const members = this.#peers.members.live().filter((member) => member.state === 'alive' && isOurs(member));
    const message = composer.news(this.#operations.updatesOf([operation]));
    const told = sample(this.#rng, members, TOLD_AT_ONCE).map(async (member) => {
      const { kind } = await sender.once(member, message, NOTICE_TIMEOUT_MS);
      if (kind !== 'ok') throw new Error(kind);
    });
    await Promise.any(told).catch(() => undefined);
  }

  /** A lagging node gossips rarely, and gossip through volunteers doesn't reach a root. The voters pass this on. */
  describeSelfToVoters(): void {
    const { self, voterTable, composer, sender } = this.#peers;
    const news = composer.news([{ kind: 'alive', info: selfInfo(self) }]);
    for (const node of voterTable.nodesOf(voterTable.list?.voters ?? []))
      if (typeof node === 'object' && isLive(node)) void sender.once(node, news, NOTICE_TIMEOUT_MS);
  }

  /** Records the operation's state and gossips it to all members. */
  tell(operation: Operation): void {
    if (!this.#operations.set(operation)) return;
    const updates = this.#operations.updatesOf([operation]);
    for (const update of updates) this.#updates.tell(update);
    if (operation.state === 'running' || !this.#peers.members.roots.includesSelf) return;
    // Gossip may reach only volunteers, and a root doesn't believe what they say about operations.
    const { composer, sender } = this.#peers;
    const roots = this.#peers.members.live().filter((member) => member.isRoot && isOurs(member));
    for (const root of roots) void sender.once(root, composer.news(updates), NOTICE_TIMEOUT_MS);
  }

  /**
   * Notifies a member that it was removed. Only the node that received the removal request does this. Returns true if
   * this node sent the notice.
   */
  async tellRemoved(member: Member): Promise<boolean> {
    const { self, composer, sender } = this.#peers;
    const tombstone = this.#peers.members.tombstones.get(member.id);
    if (!isOurs(member) || tombstone?.by !== self.id) return false;
    await sender.once(member, composer.news(wordToRemoved(this.#peers.members, tombstone)), NOTICE_TIMEOUT_MS);
    return true;
  }

  /** Requests a manager's consent to start a new manager. */
  async askConsent(manager: Member, { group, slot }: Pick<HeldSlot, 'group' | 'slot'>): Promise<boolean> {
    const { composer, sender } = this.#peers;
    const { kind } = await sender.once(manager, composer.consent(group, slot), NOTICE_TIMEOUT_MS);
    return kind === 'ok';
  }

  /** Asks a node to perform one step of a migration. */
  async askMigration(node: Member, ask: MigrationAsk, move: string, source: string): Promise<SendOutcome> {
    const { composer, sender } = this.#peers;
    return sender.once(node, composer.move(ask, move, source), NOTICE_TIMEOUT_MS);
  }
}
