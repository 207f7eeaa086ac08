import type { Peers } from '../peers.js';
import { type Clock, type Counter, type Ports, sample, type Timer } from '../ports/ports.js';
import type { MembershipUpdate, NodeInfo, PingMessage, Tombstone } from '../wire/message.js';
import { subjectOf, updateBytes } from '../wire/update-codec.js';
import type { Capacities } from './capacity.js';
import {
  incarnationOf,
  isGone,
  lastSignMs,
  type Member,
  type MemberEvent,
  memberInfo,
  speaksExtension,
} from './member.js';
import { compareTasks } from './task-book.js';
import { type DetectorTiming, restMs } from './timing.js';
import { compareTombstones } from './tombstones.js';

/** How much later a sign of life must be to be told all over again, in milliseconds. */
export const FRESHER_BY_MS = 250;

/** Bytes for a comma, and for the digits that a silence gains while it waits. */
const SLACK_BYTES = 8;

type Heard = Extract<MembershipUpdate, { readonly kind: 'heard' }>;
type Status = Exclude<MembershipUpdate, Heard>;

const RANKS = { alive: 0, suspect: 1, dead: 2, left: 3, removed: 4, restored: 5, task: 0 } as const satisfies Record<
  Status['kind'],
  number
>;

/** An update that waits to be sent, for the first time or again. */
class QueuedUpdate {
  readonly update: MembershipUpdate;
  /** Id of the node it is about. */
  readonly id: string;
  /** Tells items apart, and newer from older. */
  readonly sequence: number;
  transmissions = 0;
  /** Monotonic time of the sign of life that it tells of, if any. */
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

  /** What it takes in a message. */
  get bytes(): number {
    this.#bytes ??= updateBytes(this.update) + SLACK_BYTES;
    return this.#bytes;
  }

  /** Whether it is the claim of one member about another. */
  get isClaim(): boolean {
    return 'by' in this.update;
  }

  /** The update as it is sent now: a silence has grown since it was queued. */
  at(nowMs: number): MembershipUpdate {
    const { update } = this;
    return 'silentMs' in update ? { ...update, silentMs: Math.max(0, Math.ceil(nowMs - this.#signMs)) } : update;
  }

  /**
   * What this update is to a queued one about the same node. A later incarnation obsoletes an earlier one. Within one
   * incarnation the worse state obsoletes the better (SWIM, section 4.2), so that `alive` refutes only by a later
   * incarnation. Claims of distinct members stand beside each other, and a sign of life beside a claim.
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

  /** Takes over a later sign of life that is not worth telling all over again. */
  freshen(by: QueuedUpdate): void {
    if (this.update.kind !== 'heard' || by.update.kind !== 'heard') return;
    if (by.update.incarnation === this.update.incarnation) this.#signMs = Math.max(this.#signMs, by.#signMs);
  }
}

function relationOfStatuses(update: Status, queued: Status): 'obsoletes' | 'beside' | 'known' {
  const order =
    subjectOf(update).incarnation - subjectOf(queued).incarnation ||
    RANKS[update.kind] - RANKS[queued.kind] ||
    orderWithinKind(update, queued);
  if (order !== 0) return order > 0 ? 'obsoletes' : 'known';
  return 'by' in update && 'by' in queued && update.by !== queued.by ? 'beside' : 'known';
}

function orderWithinKind(update: Status, queued: Status): number {
  if ('tombstone' in update && 'tombstone' in queued) {
    return compareTombstones(update.tombstone, queued.tombstone);
  }
  return update.kind === 'task' && queued.kind === 'task' ? compareTasks(update.task, queued.task) : 0;
}

/** Whether the status leaves the sign of life without meaning. */
function silences(status: Status, heard: Heard): boolean {
  const age = subjectOf(status).incarnation - heard.incarnation;
  return age > 0 || (age === 0 && RANKS[status.kind] >= RANKS.left);
}

/** Most updates queued. The one that was sent most often is dropped first. */
export const MAX_QUEUED_UPDATES = 4096;

/** Most members whose claims against the same node are passed on. */
export const MAX_CLAIMS = 3;

/**
 * How often an update is sent, in units of the decimal logarithm of the cluster's size (memberlist's RetransmitMult).
 */
export const RETRANSMIT_MULTIPLIER = 4;

/**
 * How much more often a death is sent than other updates. Without it, one death in a hundred misses some member in a
 * cluster of 100, which then waits for the whole silence of a member that others evicted in a second.
 */
export const DEATH_FACTOR = 1.5;

/**
 * How often each node sends an update in a cluster of `nodes`: often enough to reach all of them with high
 * probability (SWIM: Das et al., DSN 2002, section 4.1).
 */
export function retransmitLimit(nodes: number, multiplier: number = RETRANSMIT_MULTIPLIER): number {
  return Math.ceil(multiplier * Math.log10(nodes + 1));
}

export interface UpdateQueueOptions {
  /** How many members the cluster has now, this node included. */
  readonly liveCount: () => number;
  readonly multiplier?: number;
}

/**
 * The updates that this node has to send. Those sent least often go first, and of these the newest. An update is
 * dropped once it was sent often enough, or a later one has overtaken it.
 */
export class UpdateQueue {
  readonly #clock: Clock;
  readonly #options: UpdateQueueOptions;
  readonly #dropped: Counter;
  /** In order of `order`: the next to be told is the last. Bounded by `MAX_QUEUED_UPDATES`. */
  readonly #queue: QueuedUpdate[] = [];
  /** The updates by the node that they are about. Each node has at most its claims or status, and a sign of life. */
  readonly #bySubject = new Map<string, QueuedUpdate[]>();
  #sequence = 0;

  constructor(ports: Pick<Ports, 'clock' | 'metrics'>, options: UpdateQueueOptions) {
    this.#clock = ports.clock;
    this.#options = options;
    this.#dropped = ports.metrics.counter(
      'repram_news_dropped_total',
      'Membership updates that were sent less often than they should be, because there were too many.',
    );
    ports.metrics.gauge('repram_news_queued', 'Membership updates that are being sent.', () => this.size);
  }

  get size(): number {
    return this.#queue.length;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Queues an update, unless what is queued says as much or more; whether it did. */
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
   * The updates for one message, within both bounds; they count as sent. One that does not fit waits. With `maxBytes`
   * of at least `MAX_UPDATE_BYTES` none waits for ever.
   */
  take(maxItems: number, maxBytes: number): readonly MembershipUpdate[] {
    if (this.isEmpty) return [];
    const nodes = this.#options.liveCount();
    for (let [item] = this.#queue; item && item.transmissions >= this.#limitOf(item, nodes); [item] = this.#queue) {
      this.#remove(item);
    }
    const picked = this.#pick(maxItems, maxBytes);
    for (const item of picked) {
      this.#remove(item);
      item.transmissions++;
      if (item.transmissions < this.#limitOf(item, nodes)) this.#insert(item);
    }
    const nowMs = this.#clock.monotonicMs();
    return picked.map((item) => item.at(nowMs));
  }

  /** At least one: a node that is alone, or believes so, must not lose its updates. */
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
    this.#dropped.inc();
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

  /** The position of an update in the queue, found by bisection. */
  #place(item: QueuedUpdate): number {
    let [low, high] = [0, this.#queue.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#queue[middle];
      if (other !== undefined && order(other, item) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Sent most often first; of equals, the oldest. */
function order(a: QueuedUpdate, b: QueuedUpdate): number {
  return b.transmissions - a.transmissions || a.sequence - b.sequence;
}

/** Most updates that go along with a probe or its answer, by number and bytes. */
const ALONG = { items: 8, bytes: 1024 } as const;

/** Most updates in a message of their own, by number and bytes. */
const ALONE = { items: 32, bytes: 4096 } as const;

/** Part of the interval that the first round waits, so that updates which come together are sent together. */
const FIRST_ROUND_SHARE = 0.1;

/** How long a member that never gave a sign of life counts as silent, in milliseconds. */
const LONGEST_SILENCE_MS: number = 24 * 60 * 60 * 1000;

/** How long ago the last sign of life was, as it is told to others. */
export function silenceSince(lastMs: number, nowMs: number): number {
  return Math.round(Math.min(LONGEST_SILENCE_MS, Math.max(0, nowMs - lastMs)));
}

/**
 * Tells members what this node has found out about others. While there are updates, it sends them to a few members in
 * each round; they also go along with probes and their answers (SWIM, section 4.1; the rounds are those of
 * memberlist). Older nodes are sent none.
 */
export class UpdateSender {
  readonly #ports: Ports;
  readonly #timing: DetectorTiming;
  readonly #peers: Peers;
  readonly #capacities: Capacities;
  readonly #queue: UpdateQueue;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(ports: Ports, timing: DetectorTiming, peers: Peers, capacities: Capacities) {
    this.#ports = ports;
    this.#timing = timing;
    this.#peers = peers;
    this.#capacities = capacities;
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

  /** Queues an update and sends it in the next rounds, unless a queued one says as much. */
  tell(update: MembershipUpdate): void {
    if (!this.#queue.add(update) || this.#stopped) return;
    this.#timer ??= this.#schedule(this.#timing.gossipIntervalMs * FIRST_ROUND_SHARE);
  }

  /** Tells others of a change. */
  memberChanged({ kind, member, previous }: MemberEvent): void {
    if (kind === 'evicted') this.accuse('dead', member);
    if (kind === 'left' && member.saidGoodbye) this.tell(departureOf(member));
    const isLater = previous !== undefined && incarnationOf(member) > incarnationOf(previous);
    if ((isLater && !isGone(member)) || kind === 'returned') this.alive(memberInfo(member));
  }

  alive(info: NodeInfo): void {
    if (info.extension !== undefined) this.tell({ kind: 'alive', info });
  }

  /** This node itself has found the member silent, or marked it dead. */
  accuse(kind: 'suspect' | 'dead', member: Member): void {
    const silentMs = silenceSince(lastSignMs(member), this.#ports.clock.monotonicMs());
    this.tell({ kind, id: member.id, incarnation: incarnationOf(member), by: this.#peers.self.id, silentMs });
  }

  removed(tombstone: Tombstone): void {
    this.tell({ kind: 'removed', tombstone });
  }

  /**
   * The fields that go along with a probe or an answer; none for an older node. A member that is said to have left is
   * told so, because rounds go to live members only. It refutes, unless it is about to leave.
   */
  along(member: Member): Pick<PingMessage, 'capacity' | 'updates'> {
    if (!speaksExtension(member)) return {};
    const updates = member.state === 'left' ? [departureOf(member)] : this.#queue.take(ALONG.items, ALONG.bytes);
    return { ...this.#capacities.along(), ...(updates.length > 0 && { updates }) };
  }

  #schedule(delayMs: number): Timer {
    const { clock } = this.#ports;
    const dueMs = clock.monotonicMs() + delayMs;
    return clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      this.#round(clock.monotonicMs() - dueMs);
    });
  }

  /** @param lateMs by how much this machine is behind: the next round comes that much later, and tells more at a time */
  #round(lateMs: number): void {
    const { members, composer, sender } = this.#peers;
    const queue = this.#queue;
    const audience = members.live().filter(speaksExtension);
    for (const member of sample(this.#ports.rng, audience, this.#timing.gossipFanOut)) {
      const updates = queue.take(ALONE.items, ALONE.bytes);
      if (updates.length === 0) break;
      void sender.once(member, composer.updates(updates), this.#timing.timeoutMs);
    }
    if (!queue.isEmpty && audience.length > 0)
      this.#timer = this.#schedule(this.#timing.gossipIntervalMs + restMs(this.#timing, lateMs));
  }
}

function departureOf(member: Member): MembershipUpdate {
  return { kind: 'left', id: member.id, incarnation: incarnationOf(member) };
}
