import { MAX_UPDATES } from '../../basics/limits.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Clock, Counter, Log, Ports } from '../../ports/ports.js';
import type { MembershipUpdate, NodeInfo, Tombstone } from '../../wire/message.js';
import { isGone, isOurs } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { SEND_TIMEOUT_MS } from '../peers/sender.js';
import { bars, isSameRemoval, REMOVAL_MEMORY_MS } from '../peers/tombstones.js';
import { isAlive, isUp } from '../peers/voter-table.js';
import type { UpdateSender } from './update-sender.js';

/** Removals that are undone within this time of each other count as one split. */
const SAME_SPLIT_MS = 30_000;

type Removal = Extract<MembershipUpdate, { readonly tombstone: Tombstone }>;

/**
 * Reunites two halves of a cluster that removed each other during a partition.
 *
 * Each half ignores the other's updates, so the split would be permanent. A node detects the split when a removed
 * process replies that this node was removed too. The node then undoes the removals that only one half made, and the
 * halves rejoin as they would after any partition.
 *
 * An automatic removal is undone by any sign that the removed process is running. No operator would restart
 * that process, and it may belong to the majority.
 */
export class Reunion {
  /** Fires once for each split that is healed. */
  readonly splits: EventQueue<void>;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #updates: Pick<UpdateSender, 'tell'>;
  readonly #reunions: Counter;
  #liftedMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, log, metrics }: Ports, peers: Peers, updates: Pick<UpdateSender, 'tell'>) {
    this.splits = new EventQueue(log, 'splits');
    this.#clock = clock;
    this.#log = log;
    this.#peers = peers;
    this.#updates = updates;
    const help = 'Times that the cluster was reunited after two halves had removed each other.';
    this.#reunions = metrics.counter('repram_cluster_splits_total', help);
  }

  /**
   * Checks a probe or its reply for signs that two halves of the cluster have removed each other, and reunites them if
   * so.
   */
  check(speaker: NodeInfo, updates: readonly MembershipUpdate[]): void {
    const { self, members, state } = this.#peers;
    const told = updates.filter((update): update is Removal => 'tombstone' in update);
    const ofSelf = told.find(({ tombstone }) => tombstone.id === self.id && tombstone.instance === self.instance);
    // The speaker has missed the reunion, so gossip about it again.
    if (ofSelf?.kind === 'removed' && members.tombstones.isLifted(ofSelf.tombstone))
      this.#updates.tell({ kind: 'restored', tombstone: ofSelf.tombstone });
    const ofSpeaker = members.tombstones.get(speaker.id);
    if (ofSpeaker === undefined || state.now.removal !== undefined) return;
    const isBack = (id: string): boolean => ofSelf?.kind === 'removed' && this.#hasRejoinedSince(id, ofSelf.tombstone);
    if (!members.tombstones.bars(speaker) && !isBack(speaker.id)) return;
    if (ofSpeaker.isAutomatic) {
      this.lift(ofSpeaker);
      return;
    }
    const remover = ofSelf && members.get(ofSelf.tombstone.by);
    const isRemoverHere = remover !== undefined && !isGone(remover) && !isBack(remover.id);
    // If a member on this side of the partition removed both nodes, there is no split. The sender is only forwarding
    // that removal.
    if (ofSelf === undefined || isRemoverHere) {
      // The speaker may have seen a split that this node can't see, for example because this node has restarted since.
      // The speaker then ignores its removal for good.
      if (told.some(({ kind, tombstone }) => kind === 'restored' && isSameRemoval(tombstone, ofSpeaker)))
        this.lift(ofSpeaker);
      return;
    }
    const shared = new Set(told.filter(({ kind }) => kind === 'removed').map(({ tombstone }) => tombstone.id));
    const ours = members.tombstones.all().filter(({ id, by }) => !shared.has(id) && this.#isHere(by));
    const theirs = told.filter(({ kind, tombstone }) => kind === 'restored' || this.#isHere(tombstone.id));
    const lifted = [ofSelf.tombstone, ofSpeaker, ...theirs.map(({ tombstone }) => tombstone), ...ours];
    const restored = lifted.filter((tombstone) => this.lift(tombstone));
    this.#tell(speaker.id, restored);
  }

  /** Undoes an automatic removal of this process or of a live member. Returns true if the removal must be ignored. */
  refutes(tombstone: Tombstone): boolean {
    const { self, members } = this.#peers;
    const member = members.get(tombstone.id);
    const isSelf = tombstone.id === self.id;
    const barsLiveProcess = (isSelf || isAlive(member)) && bars(tombstone, isSelf ? self : member?.extension);
    const isWrong = tombstone.isAutomatic === true && barsLiveProcess;
    if (isWrong) this.lift(tombstone);
    return isWrong;
  }

  /** Undoes a removal and gossips the change. Returns false if it was already undone, or is final. */
  lift(tombstone: Tombstone): boolean {
    if (this.#isFinal(tombstone) || !this.#peers.members.restore(tombstone)) return false;
    if (this.#clock.monotonicMs() - this.#liftedMs >= SAME_SPLIT_MS) {
      this.#reunions.inc();
      this.splits.add();
      this.#log.warn(
        tombstone.isAutomatic
          ? 'a node that was removed automatically is still running, so it rejoins; both sides may have granted the same lock'
          : 'reuniting two halves of the cluster that had removed each other; both may have granted the same lock',
      );
    }
    this.#liftedMs = this.#clock.monotonicMs();
    this.#updates.tell({ kind: 'restored', tombstone });
    return true;
  }

  /**
   * Sends the undone removals directly to all members. Gossip could be too slow, because the old tombstones start to
   * spread as soon as the two halves of the cluster reconnect.
   */
  #tell(speakerId: string, tombstones: readonly Tombstone[]): void {
    const { members, composer, sender } = this.#peers;
    const restored = tombstones.map((tombstone) => ({ kind: 'restored', tombstone }) as const);
    const news = composer.news(restored.slice(0, MAX_UPDATES));
    for (const member of members.live().filter(isOurs)) void sender.send(member, news);
    const speaker = members.get(speakerId);
    if (speaker === undefined) return;
    const kept = members.tombstones.all().map((tombstone) => ({ kind: 'removed', tombstone }) as const);
    const ping = composer.ping(speaker, { updates: [...restored, ...kept].slice(0, MAX_UPDATES) });
    void sender.once(speaker, ping, SEND_TIMEOUT_MS);
  }

  /** Whether a root's operator has removed a volunteer. The two halves can reunite without undoing that. */
  #isFinal(told: Tombstone): boolean {
    const { self, members } = this.#peers;
    const { id, by, isAutomatic } = members.tombstones.get(told.id) ?? told;
    const isVolunteer = (other: string): boolean => {
      const node = other === self.id ? self : members.get(other);
      return node !== undefined && !members.roots.trusts(node.address);
    };
    return !isAutomatic && isVolunteer(id) && !isVolunteer(by);
  }

  /**
   * Whether an operator here has removed the node, and it rejoined as a new process only after `removal` was made. It then
   * comes from the other half, although its tombstone no longer bars it.
   */
  #hasRejoinedSince(id: string, { leftMs }: Tombstone): boolean {
    const { members } = this.#peers;
    const member = members.get(id);
    const tombstone = members.tombstones.get(id);
    if (member === undefined || tombstone === undefined || tombstone.isAutomatic) return false;
    return this.#clock.monotonicMs() - member.memberSinceMs < REMOVAL_MEMORY_MS - leftMs;
  }

  #isHere(id: string): boolean {
    return id === this.#peers.self.id || isUp(this.#peers.members.get(id));
  }
}
