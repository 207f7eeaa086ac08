import { firstIndex } from '../../basics/search.js';
import { type Clock, counters, type Ports, sample, type Timer } from '../../ports/ports.js';
import { setMeasuredTimer } from '../../ports/timers.js';
import type { MembershipUpdate, NodeInfo, PingMessage, Tombstone } from '../../wire/message.js';
import { subjectOf, updateBytes } from '../../wire/update-codec.js';
import {
  incarnationOf,
  isGone,
  isOurs,
  lastSignMs,
  type Member,
  type MemberEvent,
  memberInfo,
} from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { compareTombstones } from '../peers/tombstones.js';
import { compareOperations } from './operation-book.js';
import type { RoomTable } from './room.js';
import { type DetectorTiming, restMs } from './timing.js';

/** A sign of life must be this much newer than the queued one to be gossiped as a new update. */
export const FRESHER_BY_MS = 250;

/**
 * Extra bytes to reserve per update, for a separating comma and because durations grow while the update is queued.
 */
const SLACK_BYTES = 8;

type Heard = Extract<MembershipUpdate, { readonly kind: 'heard' }>;
type StatusUpdate = Exclude<MembershipUpdate, Heard>;

const RANKS = { alive: 0, suspect: 1, dead: 2, left: 3, removed: 4, restored: 5, task: 0 } as const satisfies Record<
  StatusUpdate['kind'],
  number
>;

/** An update waiting to be sent or retransmitted. */
class QueuedUpdate {
  readonly update: MembershipUpdate;
  /** Id of the node that the update is about. */
  readonly id: string;
  /** A unique number that increases with each queued update. */
  readonly sequence: number;
  transmissions = 0;
  /** Monotonic time of the sign of life that the update reports. If it reports none, the time it was queued. */
  readonly #firstSignMs: number;
  #signMs: number;
  #bytes: number | undefined;

  constructor(update: MembershipUpdate, sequence: number, nowMs: number) {
    this.update = update;
    this.id = subjectOf(update).id;
    this.sequence = sequence;
    this.#firstSignMs = 'silentMs' in update ? nowMs - update.silentMs : nowMs;
    this.#signMs = this.#firstSignMs;
  }

  /** Encoded size in a message. */
  get bytes(): number {
    this.#bytes ??= updateBytes(this.update) + SLACK_BYTES;
    return this.#bytes;
  }

  /** Whether the update is a `suspect` or `dead` report. */
  get isClaim(): boolean {
    return 'by' in this.update;
  }

  /** Returns the update with its duration brought up to date. */
  at(nowMs: number): MembershipUpdate {
    const { update } = this;
    const sinceMs = Math.max(0, Math.ceil(nowMs - this.#signMs));
    if ('silentMs' in update) return { ...update, silentMs: sinceMs };
    if (update.kind === 'task') return { ...update, ageMs: update.ageMs + sinceMs };
    if (!('tombstone' in update)) return update;
    return { ...update, tombstone: { ...update.tombstone, leftMs: Math.max(0, update.tombstone.leftMs - sinceMs) } };
  }

  /**
   * Compares this update with a queued update about the same node. A later incarnation supersedes an earlier one.
   * Within an incarnation, the worse state wins (SWIM, section 4.2), so `alive` only wins with a later incarnation.
   * Suspicions from different members are all kept, and so is a `heard` update next to a suspicion.
   */
  relationTo(queued: QueuedUpdate): 'obsoletes' | 'beside' | 'known' {
    const ours = this.update;
    const theirs = queued.update;
    if (ours.kind !== 'heard') {
      if (theirs.kind !== 'heard') return relationOfStatuses(ours, theirs);
      return silences(ours, theirs) ? 'obsoletes' : 'beside';
    }
    if (theirs.kind !== 'heard') return silences(theirs, ours) ? 'known' : 'beside';
    if (ours.incarnation !== theirs.incarnation) return ours.incarnation > theirs.incarnation ? 'obsoletes' : 'known';
    return this.#signMs - queued.#firstSignMs >= FRESHER_BY_MS ? 'obsoletes' : 'known';
  }

  /** Takes over a slightly newer sign of life from `by`, without resetting this update's transmission count. */
  freshen(by: QueuedUpdate): void {
    if (this.update.kind !== 'heard' || by.update.kind !== 'heard') return;
    if (by.update.incarnation === this.update.incarnation) this.#signMs = Math.max(this.#signMs, by.#signMs);
  }
}

function relationOfStatuses(update: StatusUpdate, queued: StatusUpdate): 'obsoletes' | 'beside' | 'known' {
  const order =
    subjectOf(update).incarnation - subjectOf(queued).incarnation ||
    RANKS[update.kind] - RANKS[queued.kind] ||
    orderWithinKind(update, queued);
  if (order !== 0) return order > 0 ? 'obsoletes' : 'known';
  return 'by' in update && 'by' in queued && update.by !== queued.by ? 'beside' : 'known';
}

function orderWithinKind(update: StatusUpdate, queued: StatusUpdate): number {
  if ('tombstone' in update && 'tombstone' in queued) {
    return compareTombstones(update.tombstone, queued.tombstone);
  }
  return update.kind === 'task' && queued.kind === 'task' ? compareOperations(update.operation, queued.operation) : 0;
}

/** Whether the status update supersedes the `heard` update, which then needn't be sent. */
function silences(status: StatusUpdate, heard: Heard): boolean {
  const age = subjectOf(status).incarnation - heard.incarnation;
  return age > 0 || (age === 0 && RANKS[status.kind] >= RANKS.left);
}

/** Maximum queue length. If the queue is full, the update that has been sent most often is dropped. */
export const MAX_QUEUED_UPDATES = 4096;

/** Maximum number of `suspect` or `dead` reports to forward about the same node. */
export const MAX_CLAIMS = 3;

/** Each update is sent this many times log10 of the cluster size (memberlist's RetransmitMult). */
export const RETRANSMIT_MULTIPLIER = 4;

/**
 * `dead` updates are sent this many times as often as other updates. Without the extra sends, 1% of them fail to reach
 * every member of a 100-node cluster. A member that misses one has to wait for the full suspicion timeout.
 */
export const DEATH_FACTOR = 1.5;

/**
 * Returns how many times each node sends an update so that it reaches all `nodes` with high probability (SWIM: Das et
 * al., DSN 2002, section 4.1).
 */
export function retransmitLimit(nodes: number, multiplier: number = RETRANSMIT_MULTIPLIER): number {
  return Math.ceil(multiplier * Math.log10(nodes + 1));
}

export interface UpdateQueueOptions {
  /** Returns the current number of live members, including this node. */
  readonly liveCount: () => number;
  readonly multiplier?: number;
}

/**
 * The queue of outgoing membership updates. Updates with the fewest transmissions go first, newest first among equals.
 * An update is dropped when it reaches its retransmit limit or is superseded.
 */
export class UpdateQueue {
  readonly #clock: Clock;
  readonly #options: UpdateQueueOptions;
  readonly #counters;
  /** Sorted by `order`, so the next update to send is at the end. Bounded by `MAX_QUEUED_UPDATES`. */
  readonly #queue: QueuedUpdate[] = [];
  /**
   * Queued updates, keyed by the node they are about. Each node has either one status update or several `suspect` and
   * `dead` reports, plus at most one `heard` update.
   */
  readonly #bySubject = new Map<string, QueuedUpdate[]>();
  #sequence = 0;

  constructor(ports: Pick<Ports, 'clock' | 'metrics'>, options: UpdateQueueOptions) {
    this.#clock = ports.clock;
    this.#options = options;
    this.#counters = counters(ports.metrics, {
      repram_news_dropped_total:
        'Membership updates dropped before their last retransmission because the queue was full.',
    });
    ports.metrics.gauge('repram_news_queued', 'Membership updates queued for sending.', () => this.size);
  }

  get size(): number {
    return this.#queue.length;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Queues an update, unless the queue already has the same or newer information. Returns whether it was queued. */
  add(update: MembershipUpdate): boolean {
    const item = new QueuedUpdate(update, ++this.#sequence, this.#clock.monotonicMs());
    const queued = this.#bySubject.get(item.id) ?? [];
    const known = queued.filter((other) => item.relationTo(other) === 'known');
    for (const other of known) other.freshen(item);
    const kept = queued.filter((other) => item.relationTo(other) === 'beside');
    const isOneTooMany = item.isClaim && kept.filter(({ isClaim }) => isClaim).length >= MAX_CLAIMS;
    if (known.length > 0 || isOneTooMany) return false;
    for (const other of queued) if (!kept.includes(other)) this.#remove(other);
    this.#insert(item);
    if (this.size > MAX_QUEUED_UPDATES) this.#dropMostTold();
    return true;
  }

  /**
   * Picks the updates for one message, up to `maxItems` and `maxBytes`, and counts them as sent. An update that doesn't
   * fit stays queued. Every update is eventually sent, provided that `maxBytes` is at least `MAX_UPDATE_BYTES`.
   */
  take(maxItems: number, maxBytes: number): readonly MembershipUpdate[] {
    if (this.isEmpty) return [];
    const nodes = this.#options.liveCount();
    this.#dropSpent(nodes);
    const picked = this.#pick(maxItems, maxBytes);
    for (const item of picked) {
      this.#remove(item);
      item.transmissions++;
      if (item.transmissions < this.#limitOf(item, nodes)) this.#insert(item);
    }
    const nowMs = this.#clock.monotonicMs();
    return picked.map((item) => item.at(nowMs));
  }

  /** The limit falls when the cluster shrinks, so the updates that were sent most often may have reached it. */
  #dropSpent(nodes: number): void {
    let first = this.#queue[0];
    while (first !== undefined && first.transmissions >= this.#limitOf(first, nodes)) {
      this.#remove(first);
      first = this.#queue[0];
    }
  }

  /**
   * Returns the update's transmission limit. It is at least 1, so that a node that believes it is alone doesn't lose
   * its updates.
   */
  #limitOf({ update }: QueuedUpdate, nodes: number): number {
    const { multiplier = RETRANSMIT_MULTIPLIER } = this.#options;
    return Math.max(1, retransmitLimit(nodes, update.kind === 'dead' ? multiplier * DEATH_FACTOR : multiplier));
  }

  #pick(maxItems: number, maxBytes: number): readonly QueuedUpdate[] {
    const picked: QueuedUpdate[] = [];
    let roomBytes = maxBytes;
    for (let at = this.#queue.length - 1; at >= 0 && picked.length < maxItems && roomBytes > 0; at--) {
      const item = this.#queue[at];
      if (item === undefined || item.bytes > roomBytes) continue;
      picked.push(item);
      roomBytes -= item.bytes;
    }
    return picked;
  }

  #dropMostTold(): void {
    const [item] = this.#queue;
    if (item !== undefined) this.#remove(item);
    this.#counters.repram_news_dropped_total.inc();
  }

  #insert(item: QueuedUpdate): void {
    this.#queue.splice(this.#place(item), 0, item);
    const others = this.#bySubject.get(item.id);
    if (others === undefined) this.#bySubject.set(item.id, [item]);
    else others.push(item);
  }

  #remove(item: QueuedUpdate): void {
    this.#queue.splice(this.#place(item), 1);
    const others = this.#bySubject.get(item.id)?.filter((other) => other !== item) ?? [];
    if (others.length === 0) this.#bySubject.delete(item.id);
    else this.#bySubject.set(item.id, others);
  }

  /** Finds an update's position in the queue by binary search. */
  #place(item: QueuedUpdate): number {
    return firstIndex(this.#queue.length, (at) => order(this.#queue[at] as QueuedUpdate, item) < 0);
  }
}

/** Sort order of the queue: the most often sent update comes first, and the older update breaks a tie. */
function order(a: QueuedUpdate, b: QueuedUpdate): number {
  return b.transmissions - a.transmissions || a.sequence - b.sequence;
}

/** Limits for updates piggybacked on a probe or its reply. */
export const ALONG = { items: 8, bytes: 1024 } as const;

/** Size limits for a message that carries only membership updates. */
export const ALONE = { items: 32, bytes: 4096 } as const;

/**
 * Fraction of the gossip interval to wait before the first gossip round, so that updates that arrive together are
 * batched.
 */
const FIRST_ROUND_SHARE = 0.1;

/** The silence reported for a member that has never shown a sign of life. */
const LONGEST_SILENCE_MS: number = 24 * 60 * 60 * 1000;

/** Returns the time since the last sign of life, rounded and clamped for sending. */
export function silenceSince(lastMs: number, nowMs: number): number {
  return Math.round(Math.min(LONGEST_SILENCE_MS, Math.max(0, nowMs - lastMs)));
}

/**
 * Gossips membership updates. While updates are queued, each round sends them to a few random members, as memberlist
 * does. Updates are also piggybacked on probes and their replies (SWIM, section 4.1). Upstream nodes never receive
 * updates.
 */
export class UpdateSender {
  readonly #ports: Ports;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  readonly #rooms: RoomTable;
  readonly #queue: UpdateQueue;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(ports: Ports, timing: DetectorTiming, peers: Peers, rooms: RoomTable) {
    this.#ports = ports;
    this.#timing = timing;
    this.#peers = peers;
    this.#rooms = rooms;
    const liveCount = (): number => peers.members.live().length + 1;
    this.#queue = new UpdateQueue(ports, { liveCount, multiplier: timing.retransmitMultiplier });
  }

  start(): void {
    this.#stopped = false;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Queues an update for gossip, unless the queue already has the same or newer information. */
  tell(update: MembershipUpdate): void {
    if (!this.#queue.add(update) || this.#stopped) return;
    this.#timer ??= this.#schedule(this.#timing.gossipIntervalMs * FIRST_ROUND_SHARE);
  }

  /** Gossips a change in the member table. */
  memberChanged({ kind, member, previous }: MemberEvent): void {
    if (kind === 'evicted') this.accuse('dead', member);
    if (kind === 'left' && member.saidGoodbye) this.tell(departureOf(member));
    const isLater = previous !== undefined && incarnationOf(member) > incarnationOf(previous);
    if ((isLater && !isGone(member)) || kind === 'returned') this.alive(memberInfo(member));
  }

  alive(info: NodeInfo): void {
    if (info.extension !== undefined) this.tell({ kind: 'alive', info });
  }

  /** Announces that this node suspects the member or has marked it dead. */
  accuse(kind: 'suspect' | 'dead', member: Member): void {
    const silentMs = silenceSince(lastSignMs(member), this.#ports.clock.monotonicMs());
    this.tell({ kind, id: member.id, incarnation: incarnationOf(member), by: this.#peers.self.id, silentMs });
  }

  removed(tombstone: Tombstone): void {
    this.tell({ kind: 'removed', tombstone });
  }

  /**
   * Returns the fields to piggyback on a probe or reply (none for an upstream node). A member that is marked as left
   * gets that update here, because regular gossip only reaches live members. It can then refute the update if it isn't
   * really leaving.
   */
  along(member: Member): Pick<PingMessage, 'room' | 'rootList' | 'updates'> {
    if (!isOurs(member)) return {};
    const updates = member.state === 'left' ? [departureOf(member)] : this.#queue.take(ALONG.items, ALONG.bytes);
    const { rootList } = this.#peers.self;
    return { ...this.#rooms.along(), ...(rootList && { rootList }), ...(updates.length > 0 && { updates }) };
  }

  #schedule(delayMs: number): Timer {
    return setMeasuredTimer(this.#ports.clock, delayMs, (lateMs) => this.#round(lateMs));
  }

  /** @param lateMs how late the timer fired. An overloaded machine delays the next round and sends larger batches */
  #round(lateMs: number): void {
    this.#timer = undefined;
    const { members, composer, sender } = this.#peers;
    const queue = this.#queue;
    const audience = members.live().filter(isOurs);
    for (const member of sample(this.#ports.rng, audience, this.#timing.gossipFanOut)) {
      const updates = queue.take(ALONE.items, ALONE.bytes);
      if (updates.length === 0) break;
      void sender.once(member, composer.news(updates), this.#timing.timeoutMs);
    }
    if (!queue.isEmpty && audience.length > 0)
      this.#timer = this.#schedule(this.#timing.gossipIntervalMs + restMs(this.#timing, lateMs));
  }
}

function departureOf(member: Member): MembershipUpdate {
  return { kind: 'left', id: member.id, incarnation: incarnationOf(member) };
}
