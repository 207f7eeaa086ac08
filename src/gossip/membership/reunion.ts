import { EventQueue } from '../event-queue.js';
import { type Peers, SEND_TIMEOUT_MS } from '../peers.js';
import type { Clock, Counter, Log, Ports } from '../ports/ports.js';
import { MAX_UPDATES } from '../wire/limits.js';
import type { MembershipUpdate, NodeInfo, Tombstone } from '../wire/message.js';
import { isGone, isLive, speaksExtension } from './member.js';
import type { UpdateSender } from './update-sender.js';

/** Removals that are undone within this time of each other belong to the same split. */
const SAME_SPLIT_MS = 30_000;

type Removal = Extract<MembershipUpdate, { readonly tombstone: Tombstone }>;

/**
 * Reunites two halves of a cluster that have removed each other during a partition.
 *
 * Neither half believes the other, so both would go on alone. A node notices this when a process that it has removed says
 * that this node was removed. It then lifts the removals that only one half made, and the halves meet as they do after
 * any partition.
 */
export class Reunion {
  /** Fires once for each split that ends. */
  readonly splits: EventQueue<void>;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #peers: Peers;
  readonly #updates: Pick<UpdateSender, 'tell'>;
  readonly #count: Counter;
  #liftedMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, log, metrics }: Ports, peers: Peers, updates: Pick<UpdateSender, 'tell'>) {
    this.splits = new EventQueue(log, 'splits');
    this.#clock = clock;
    this.#log = log;
    this.#peers = peers;
    this.#updates = updates;
    const help = 'Times that two halves of the cluster had removed each other, and were reunited.';
    this.#count = metrics.counter('repram_cluster_splits_total', help);
  }

  /** Looks for a split in the updates that came with a probe or its answer. */
  check(speaker: NodeInfo, updates: readonly MembershipUpdate[]): void {
    const { self, members, serving } = this.#peers;
    const ofSpeaker = members.tombstones.get(speaker.id);
    if (ofSpeaker === undefined || !members.tombstones.bars(speaker) || serving.removal !== undefined) return;
    const told = updates.filter((update): update is Removal => 'tombstone' in update);
    const ofSelf = told.find(({ tombstone }) => tombstone.id === self.id && tombstone.instance === self.instance);
    const remover = ofSelf && members.get(ofSelf.tombstone.by);
    // If a member of this half removed both nodes, the speaker is only passing that on.
    if (ofSelf === undefined || (remover !== undefined && !isGone(remover))) return;
    const shared = new Set(told.filter(({ kind }) => kind === 'removed').map(({ tombstone }) => tombstone.id));
    const ours = members.tombstones.all().filter(({ id, by }) => !shared.has(id) && this.#isHere(by));
    const theirs = told.filter(({ kind, tombstone }) => kind === 'restored' || this.#isHere(tombstone.id));
    const lifted = [ofSelf.tombstone, ofSpeaker, ...theirs.map(({ tombstone }) => tombstone), ...ours];
    const restored = lifted.filter((tombstone) => this.lift(tombstone));
    this.#tell(speaker.id, restored);
  }

  /** Undoes a removal, and passes that on. Returns false if it was undone already. */
  lift(tombstone: Tombstone): boolean {
    if (!this.#peers.members.restore(tombstone)) return false;
    if (this.#clock.monotonicMs() - this.#liftedMs >= SAME_SPLIT_MS) {
      this.#count.inc();
      this.splits.add();
      this.#log.warn('two halves of the cluster had removed each other: reuniting them. Both may have granted a lock');
    }
    this.#liftedMs = this.#clock.monotonicMs();
    this.#updates.tell({ kind: 'restored', tombstone });
    return true;
  }

  /** Gossip alone could lose the race against the old tombstones, which spread as soon as the halves talk again. */
  #tell(speakerId: string, tombstones: readonly Tombstone[]): void {
    const { members, composer, sender } = this.#peers;
    const restored = tombstones.map((tombstone) => ({ kind: 'restored', tombstone }) as const);
    const news = composer.updates(restored.slice(0, MAX_UPDATES));
    for (const member of members.live().filter(speaksExtension)) void sender.send(member, news);
    const speaker = members.get(speakerId);
    const kept = members.tombstones.all().map((tombstone) => ({ kind: 'removed', tombstone }) as const);
    const ping = composer.ping(speakerId, { updates: [...restored, ...kept].slice(0, MAX_UPDATES) });
    if (speaker !== undefined) void sender.once(speaker, ping, SEND_TIMEOUT_MS);
  }

  #isHere(id: string): boolean {
    const member = this.#peers.members.get(id);
    return id === this.#peers.self.id || (member !== undefined && isLive(member));
  }
}
