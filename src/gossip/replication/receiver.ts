import type { ClusterClock } from '../cluster-clock.js';
import { EventQueue } from '../event-queue.js';
import { type Member, speaksExtension } from '../membership/member.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Counter } from '../ports/ports.js';
import { type Entry, endOf, expiredEntry, type PutOutcome, type Store } from '../ports/store.js';
import { isForeign } from '../self.js';
import { compareVersions, RAISED, readingAfter, type Version, versionOf, writeIdOf } from '../version.js';
import type { Registers } from '../voting/registers.js';
import type { AckNotes, PutMessage, PutsMessage } from '../wire/message.js';
import { Dedup } from './dedup.js';
import { forwards, writeTargets } from './quorum.js';
import type { Remark } from './remarks.js';
import type { ExpiredKey } from './requests.js';

/** How long a write of an older node may be on its way, in milliseconds: older nodes give a request so long. */
const ON_ITS_WAY_MS = 5000;

/** The TTLs a node keeps values for, in seconds. */
export interface TtlRange {
  readonly minSeconds: number;
  readonly maxSeconds: number;
}

/** `ttlSeconds` held within the range: what every way in does to a TTL. */
function clampTtl(ttlSeconds: number, range: TtlRange): number {
  return Math.min(range.maxSeconds, Math.max(range.minSeconds, ttlSeconds));
}

/**
 * Puts writes into the store, whichever way they come: from clients, from members, or by repair. Each gets the version
 * and the expiry that it has here. The newest version wins, and no value outlives the longest TTL of this node.
 */
export class Applier {
  /** The writes that are known here, by message id. */
  readonly dedup: Dedup;
  /**
   * Each write, own or of a member, that was stored here as it came in; and each write of a member that the store had
   * no capacity for.
   */
  readonly writes: EventQueue<PutMessage>;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #ttl: TtlRange;
  readonly #merged: Counter;

  constructor(ports: Omit<GossipPorts, 'transport'>, ttl: TtlRange) {
    this.dedup = new Dedup(ports);
    this.writes = new EventQueue(ports.log, 'writes');
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#ttl = ttl;
    this.#merged = ports.metrics.counter(
      'repram_replica_entries_adopted_total',
      'Entries taken from other replicas because they were newer than what was held here.',
    );
  }

  /**
   * Stores a value that a client writes to this node, `origin`, in a new version. `undefined`: the store has no
   * capacity for it.
   */
  create(origin: string, key: string, bytes: Uint8Array, ttlSeconds: number): Entry | undefined {
    const ttl = clampTtl(ttlSeconds, this.#ttl);
    const version = this.#clock.version(origin, this.#store.lastVersion(key));
    const createdMs = this.#clock.nowMs();
    const entry = { key, bytes, createdMs, ttlSeconds: ttl, expiresAtMs: createdMs + ttl * 1000, version };
    return this.#store.put(entry, true) === 'full' ? undefined : entry;
  }

  /** Applies a write. It expires when it says, or earlier; never later. */
  apply(entry: Entry): PutOutcome {
    this.#clock.follow(entry.version);
    return this.#store.put(this.#bounded(entry));
  }

  /** Whether the value held is of this very write. Older nodes do not say which write it is. */
  holds(message: PutMessage): boolean {
    const { key } = message;
    const known = this.#store.lastVersion(key);
    const id = known && writeIdOf(message);
    if (known === undefined || id === undefined || compareVersions(known, id.version) !== 0) return false;
    // Only now: the store cannot write over a value that was read.
    return this.#store.entry(key) !== undefined;
  }

  /**
   * Merges an entry or a marker of another replica. If this node knows the same version or a later one, expired ones
   * included, it only learns how long to keep that version. A new marker counts as `stored`.
   */
  merge(entry: Entry): PutOutcome {
    const known = this.#store.lastVersion(entry.key);
    const order = known === undefined ? 1 : compareVersions(entry.version, known);
    if (order <= 0) {
      const bounded = this.#bounded(entry);
      this.#store.keepVersion(entry.key, order < 0 ? endOf(bounded) : (bounded.keptUntilMs ?? 0));
      return 'stale';
    }
    const applied = this.apply(entry);
    const outcome = applied === 'expired' && this.#store.entryOrMarker(entry.key) !== undefined ? 'stored' : applied;
    if (outcome === 'stored') this.#merged.inc();
    return outcome;
  }

  /**
   * Merges a version that has expired on another replica. An older value that is held here goes: every node that got
   * the newer version in time has replaced it.
   */
  mergeExpired(expired: ExpiredKey): void {
    const known = this.#store.lastVersion(expired.key);
    if (known !== undefined && compareVersions(known, expired.version) >= 0) return;
    this.apply(expiredEntry(expired.key, expired));
  }

  /**
   * The entry that a write of another node makes. A node of this implementation says when it was made, and every copy
   * expires at the same moment. Older nodes count the TTL from arrival, and so does this node for their writes.
   *
   * @param isFromOlder whether the sender is an older node, and not one of this implementation that passes on what an
   * older one wrote
   */
  entryOf(message: PutMessage, isFromOlder: boolean): Entry {
    const stamped = versionOf(message);
    const version = stamped.exact ? stamped.version : this.#afterHeld(message, stamped.version, isFromOlder);
    // A node of this implementation has clamped the TTL to its own range. Raising it again would let copies expire at
    // different times.
    const ttlSeconds = stamped.exact
      ? Math.min(message.ttlSeconds, this.#ttl.maxSeconds)
      : clampTtl(message.ttlSeconds, this.#ttl);
    const createdMs = stamped.exact ? this.#createdMs(message, version, ttlSeconds) : this.#clock.nowMs();
    const expiresAtMs = createdMs + ttlSeconds * 1000;
    return { key: message.key, bytes: message.data, createdMs, ttlSeconds, expiresAtMs, version };
  }

  /**
   * When the write was made. One that an older node passed on does not say when it was sent, nor does one of an earlier
   * version of this implementation. Then the copy that is known here tells, else the time in its version has to do.
   */
  #createdMs({ key, sentMs, ageMs = 0 }: PutMessage, version: Version, ttlSeconds: number): number {
    const nowMs = this.#clock.nowMs();
    if (sentMs !== undefined) return nowMs - ageMs - this.#clock.sinceMs(sentMs);
    const known = this.#store.entry(key) ?? this.#store.expired(key);
    const isHeld = known !== undefined && compareVersions(known.version, version) === 0;
    return isHeld ? known.expiresAtMs - ttlSeconds * 1000 : Math.min(nowMs, version.ms);
  }

  /**
   * The version of an older node's write. Older nodes know no versions and keep what comes last, so the write counts
   * as newer than what is held here, unless that was made while the write was on its way. How long that took is
   * judged by its timestamp, as far as its clock may be right. Two writes that one older node sent itself have stamps
   * of one clock, and the later one stays in whatever order they come.
   */
  #afterHeld({ key, timestampS }: PutMessage, derived: Version, isFromOlder: boolean): Version {
    const known = this.#store.lastVersion(key);
    if (known === undefined || compareVersions(derived, known) > 0) return derived;
    const heldForMs = this.#clock.nowMs() - (this.#store.entry(key)?.createdMs ?? Number.NEGATIVE_INFINITY);
    const isOwn = isFromOlder && isStampedBy(derived, known);
    // The timestamp is a whole second: the write was made by its end, which may be yet to come.
    const sinceMs = this.#clock.wallMs() - (timestampS * 1000 + 999);
    const onItsWayMs = isOwn ? ON_ITS_WAY_MS : sinceMs <= ON_ITS_WAY_MS ? sinceMs : 0;
    return heldForMs < onItsWayMs ? derived : raisedAbove(known, derived);
  }

  #bounded(entry: Entry): Entry {
    const { maxSeconds } = this.#ttl;
    const lastMs = entry.createdMs + maxSeconds * 1000;
    if (endOf(entry) <= lastMs) return entry;
    const { key, bytes, createdMs, ttlSeconds, expiresAtMs, version } = entry;
    if (ttlSeconds > maxSeconds) return { key, bytes, createdMs, ttlSeconds: maxSeconds, expiresAtMs: lastMs, version };
    return { key, bytes, createdMs, ttlSeconds, expiresAtMs, version, keptUntilMs: lastMs };
  }
}

/** Whether both versions are by the clock of one writer, so that they show the order of its writes. */
function isStampedBy({ origin }: Version, known: Version): boolean {
  return known.origin === origin && known.logical < RAISED;
}

function raisedAbove({ ms, logical }: Version, { origin }: Version): Version {
  return { ...readingAfter({ ms, logical: Math.max(logical, RAISED - 1) }), origin };
}

/**
 * - `applied`: this node holds the write; its origin should know.
 * - `outdated`: the same, but this node holds a newer version of the key.
 * - `repeated`: it was applied when it came before.
 * - `ignored`: the node's own, expired, meant for another enclave or cluster.
 * - `full`: the store has no capacity for it. The write may come again.
 */
export type ReceiveOutcome = 'applied' | 'outdated' | 'repeated' | 'ignored' | 'full';

/** Takes in writes of other nodes: applies each once, and forwards those that their origin does not send to all. */
export class Receiver {
  readonly #ports: Pick<GossipPorts, 'clock' | 'rng' | 'metrics'>;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #registers: Pick<Registers, 'mayOvertake'>;
  readonly #applied: Counter;
  readonly #repeated: Counter;
  readonly #foreign: Counter;

  constructor(
    ports: Pick<GossipPorts, 'clock' | 'rng' | 'metrics'>,
    peers: Peers,
    applier: Applier,
    registers: Pick<Registers, 'mayOvertake'>,
  ) {
    this.#registers = registers;
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    const { metrics } = ports;
    this.#applied = metrics.counter('repram_writes_received_total', 'Writes of other nodes that were applied.');
    this.#repeated = metrics.counter('repram_writes_repeated_total', 'Writes of other nodes that had come before.');
    this.#foreign = metrics.counter(
      'repram_writes_foreign_total',
      'Writes dropped: they are of another enclave or cluster.',
    );
  }

  /** Applies several writes, and returns what their ACK has to say. `undefined`: they are of another enclave or cluster. */
  receiveAll({ from, puts }: PutsMessage): AckNotes | undefined {
    const { self, members } = this.#peers;
    const lacking: number[] = [];
    const overtaken: number[] = [];
    let isOutdated = false;
    for (const [at, put] of puts.entries()) {
      const origin = members.get(put.from);
      if (this.#isForeign(put, origin)) {
        this.#foreign.inc();
        return undefined;
      }
      const outcome = put.from === self.id ? 'repeated' : this.#take(put, origin);
      if (outcome === 'full' || outcome === 'ignored') lacking.push(at);
      else if (this.#mayBeOvertaken(put)) overtaken.push(at);
      isOutdated ||= outcome === 'outdated';
    }
    const readsRemarks = members.get(from)?.extension?.remarks;
    return {
      ...(lacking.length > 0 && { lacking }),
      ...(readsRemarks && overtaken.length > 0 && { overtaken }),
      ...(readsRemarks && isOutdated && { clusterMs: this.#ports.clock.clusterMs() }),
    };
  }

  /** What this node has to remark on a write that it has applied for an attached node. */
  remarkOn(put: PutMessage): Remark {
    const isOutdated = writeIdOf(put) !== undefined && !this.#applier.holds(put);
    return { isOvertaken: this.#mayBeOvertaken(put), clusterMs: isOutdated ? this.#ports.clock.clusterMs() : 0 };
  }

  #mayBeOvertaken(put: PutMessage): boolean {
    const id = writeIdOf(put);
    return id !== undefined && this.#registers.mayOvertake(put.key, id.version);
  }

  /** Takes in a write, and passes it on where its origin relies on that. */
  receive(message: PutMessage): ReceiveOutcome {
    const { self, members } = this.#peers;
    const origin = members.get(message.from);
    if (message.from === self.id) return 'ignored';
    if (this.#isForeign(message, origin)) {
      this.#foreign.inc();
      return 'ignored';
    }
    // Only the origin asks for a reply, so a write with that wish is a sign of life, even a repeated one. A forwarded
    // write is none.
    if (message.wantsReply) members.heard(message.from);
    const outcome = this.#take(message, origin);
    if ((outcome === 'applied' || outcome === 'outdated') && !this.isSpread(message)) this.#forward(message);
    return outcome;
  }

  /**
   * A write with a known version is recognised by that: its id need not be remembered. One of an older node has to be, as
   * older nodes pass writes on to each other for as long as somebody takes them for new.
   */
  #take(message: PutMessage, origin: Member | undefined): ReceiveOutcome {
    const { dedup, writes } = this.#applier;
    const isStamped = message.writeId !== undefined;
    if (!isStamped && !dedup.add(message.messageId)) {
      this.#repeated.inc();
      return 'repeated';
    }
    if (this.#applier.holds(message)) {
      this.#repeated.inc();
      return 'applied';
    }
    const outcome = this.#applier.apply(this.#applier.entryOf(message, isOlder(origin)));
    if (outcome === 'full' || outcome === 'expired') {
      if (!isStamped) dedup.remove(message.messageId);
      if (outcome === 'full') writes.add(message);
      return outcome === 'full' ? 'full' : 'ignored';
    }
    this.#applied.inc();
    if (outcome === 'stale') return 'outdated';
    writes.add(message);
    return 'applied';
  }

  /** Whether the write reaches the whole enclave without this node's help. Older nodes rely on it. */
  isSpread({ from }: PutMessage): boolean {
    const { self, members } = this.#peers;
    const origin = members.get(from);
    return origin?.extension?.spreads === true && origin.speaksExtension && origin.enclave === self.enclave;
  }

  /**
   * Whether the write is of another enclave or cluster. The write itself says where it belongs: this process may have
   * come up at the address of a node from elsewhere.
   */
  #isForeign(message: PutMessage, origin: Member | undefined): boolean {
    const { self } = this.#peers;
    const enclave = message.enclave ?? origin?.enclave ?? self.enclave;
    return enclave !== self.enclave || isForeign(self, message);
  }

  /**
   * A forwarded write asks for no reply. Its receivers acknowledge to the origin, not to the node that forwarded it.
   */
  #forward(message: PutMessage): void {
    const peers = this.#peers.members.enclavePeers();
    if (!forwards(peers.length)) return;
    const { wantsReply: _, ...forwarded } = message;
    const targets = writeTargets(this.#ports.rng, peers, message.from);
    for (const member of targets) void this.#peers.sender.send(member, forwarded);
  }
}

function isOlder(member: Member | undefined): boolean {
  return member === undefined || !speaksExtension(member);
}
