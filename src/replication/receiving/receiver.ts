import { type Entry, endOf, expiredEntry } from '../../basics/entry.js';
import { compareVersions, isLock, type Version, versionOf, writeIdOf } from '../../basics/version.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { isForeign } from '../../gossip/peers/self.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { EventQueue } from '../../ports/event-queue.js';
import { counters } from '../../ports/ports.js';
import type { PutOutcome, Store } from '../../ports/store.js';
import { type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import type { AckNotes, PutMessage, PutsMessage } from '../../wire/message.js';
import type { PurgeStamp } from '../../wire/purge-stamp.js';
import type { ExpiredKey, KeyVersion } from '../../wire/requests.js';
import { Purges } from '../purge/purges.js';
import type { TtlLimits } from '../ttl-limits.js';
import { Dedup } from './dedup.js';
import { MissedWrites } from './missed-writes.js';
import { UnversionedWrites } from './unversioned-writes.js';

/** The ACK of a write that looks older than this carries the cluster time. */
const LATE_MS = 500;

/** An upstream node sends the TTL that its client asked for, and by default keeps the value for at most a day. */
function clampTtl(ttlSeconds: number, { minSeconds, maxSeconds, ownSeconds }: TtlLimits): number {
  return Math.min(maxSeconds, ownSeconds, Math.max(minSeconds, ttlSeconds));
}

/**
 * Applies writes to the store, whether they come from clients, members or repair, and determines each write's version
 * and local expiry. The newest version wins.
 */
export class Applier {
  /** Message ids of the writes that this node has seen. */
  readonly dedup: Dedup;
  /**
   * Emits each write from a client or member that was stored on arrival. Also emits writes from members that didn't fit
   * in the store.
   */
  readonly writes: EventQueue<PutMessage>;
  readonly missedWrites: MissedWrites;
  readonly purges: Purges;
  /** Called for each entry that `merge` has stored. `writes` doesn't emit those. */
  onCopy: ((key: string) => void) | undefined;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #state: OwnState;
  readonly #ttl: TtlLimits;
  readonly #unversioned: UnversionedWrites;
  readonly #counters;

  constructor(ports: Omit<ClusterPorts, 'transport'>, peers: Peers, ttl: TtlLimits) {
    this.missedWrites = new MissedWrites(ports, peers.state);
    this.purges = new Purges(ports, peers);
    this.#state = peers.state;
    this.#unversioned = new UnversionedWrites(ports, peers);
    this.dedup = new Dedup(ports);
    this.writes = new EventQueue(ports.log, 'writes');
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#ttl = ttl;
    this.#counters = counters(ports.metrics, {
      repram_replica_entries_doubted_total: 'Old entries refused because their deletions may have been purged.',
      repram_replica_entries_adopted_total:
        'Entries adopted from other replicas because they were newer than the local copy.',
    });
  }

  /** See `TtlLimits.copySeconds`. */
  get copySeconds(): number {
    return this.#ttl.copySeconds;
  }

  /** Whether the store has the write, or would take it from a client. */
  hasRoomFor(put: PutMessage): boolean {
    return this.holds(put) || this.#store.hasRoomForNew(put.key, put.data.byteLength);
  }

  /** See `Store.hasRoomForNew`. */
  hasRoomForNew(key: string, bytes: Uint8Array): boolean {
    return this.#store.hasRoomForNew(key, bytes.byteLength);
  }

  /** Gives a client's write a new version. `origin` is this node's id. Returns `late` after the cluster time `untilMs`. */
  draft(origin: string, key: string, bytes: Uint8Array, ttlSeconds: number, untilMs?: number): Entry | 'late' {
    const ttl = Math.min(ttlSeconds, this.#ttl.maxSeconds);
    const version = this.#clock.version(origin, this.#store.lastVersion(key));
    // Checked after the version is chosen, because the process can freeze between any two lines.
    if (this.#clock.isPast(untilMs)) return 'late';
    const createdMs = this.#clock.nowMs();
    return { key, bytes, createdMs, ttlSeconds: ttl, expiresAtMs: createdMs + ttl * 1000, version };
  }

  /**
   * Applies a write. Its expiry may be shortened, but is never extended.
   *
   * @param isCopy true if the write isn't new, so that no client is waiting for it
   */
  apply(entry: Entry, isCopy = false): PutOutcome {
    this.#clock.follow(entry.version);
    const outcome = this.#store.put(this.#bounded(entry));
    this.purges.noteStored(entry.version);
    if (outcome !== 'full') return outcome;
    if (this.#store.entry(entry.key) === undefined) this.missedWrites.open();
    else this.missedWrites.outdate(entry);
    if (!isCopy) this.missedWrites.refusals.add(entry);
    return outcome;
  }

  /** Applies another node's write. */
  applyPut(message: PutMessage): PutOutcome {
    if (!this.isTooLate(message)) return this.apply(this.entryOf(message));
    this.#counters.repram_replica_entries_doubted_total.inc();
    return 'stale';
  }

  /**
   * Whether a write is so late that its value may have been deleted, and the deletion purged. A parent has checked that
   * for its children. The writes of upstream nodes have no version, and their clocks may just be behind.
   */
  isTooLate(message: PutMessage): boolean {
    const id = this.purges.stamp.ms > 0 && this.#state.now.role === 'member' ? writeIdOf(message) : undefined;
    return id !== undefined && this.purges.refuses({ key: message.key, version: id.version });
  }

  /** Whether a write that started on an upstream node would replace a lock. That node can't know of the lock. */
  meetsLock(message: PutMessage): boolean {
    const held = writeIdOf(message) === undefined ? this.#store.get(message.key) : undefined;
    return held !== undefined && isLock(held.version);
  }

  /** @param holder `undefined` if the version is known to be current */
  #refuses(copy: KeyVersion, holder: PurgeStamp | undefined): boolean {
    const isRefused = holder !== undefined && this.purges.refuses(copy, holder);
    if (isRefused) this.#counters.repram_replica_entries_doubted_total.inc();
    return isRefused;
  }

  /**
   * Whether the stored value came from this exact write. Always false for upstream nodes, whose writes carry no
   * version.
   */
  holds(message: PutMessage): boolean {
    const { key } = message;
    const known = this.#store.lastVersion(key);
    const id = known && writeIdOf(message);
    if (known === undefined || id === undefined || compareVersions(known, id.version) !== 0) return false;
    // Read the entry only if the versions match. Reading it stops the store from overwriting the value in place later.
    return this.#store.entry(key) !== undefined;
  }

  /**
   * Whether this node knows a later version of the key, or may have purged one. Always false for the writes of upstream
   * nodes.
   */
  knowsNewer(message: PutMessage): boolean {
    const known = this.#store.lastVersion(message.key);
    const id = writeIdOf(message);
    if (id === undefined) return false;
    const order = known === undefined ? -1 : compareVersions(known, id.version);
    return order > 0 || (order < 0 && this.isTooLate(message));
  }

  /**
   * Merges an entry or marker from another replica. If this node already knows the same or a later version, even an
   * expired one, it only updates how long to remember that version. A new marker counts as `stored`.
   *
   * @param holder the sender's stamp. Omit it only if the entry is known to be current
   */
  merge(entry: Entry, holder?: PurgeStamp): PutOutcome {
    const known = this.#store.lastVersion(entry.key);
    const order = known === undefined ? 1 : compareVersions(entry.version, known);
    if (order <= 0) {
      const bounded = this.#bounded(entry);
      this.#store.keepVersion(entry.key, order < 0 ? endOf(bounded) : (bounded.keptUntilMs ?? 0));
      return 'stale';
    }
    if (this.#refuses(entry, holder)) return 'stale';
    const applied = this.apply(entry, true);
    if (applied === 'stored') this.onCopy?.(entry.key);
    const outcome = applied === 'expired' && this.#store.entryOrMarker(entry.key) !== undefined ? 'stored' : applied;
    if (outcome === 'stored') this.#counters.repram_replica_entries_adopted_total.inc();
    return outcome;
  }

  /**
   * Merges a version that has expired on another replica. This removes any older local value, to match the nodes that
   * received the newer version in time.
   */
  mergeExpired(expired: ExpiredKey, holder?: PurgeStamp): void {
    const known = this.#store.lastVersion(expired.key);
    if (known !== undefined && compareVersions(known, expired.version) >= 0) return;
    if (!this.#refuses(expired, holder)) this.apply(expiredEntry(expired.key, expired), true);
  }

  /** Builds the entry for another node's write. It carries its creation time, so all copies expire together. */
  entryOf(message: PutMessage): Entry {
    const { version, exact } = versionOf(message);
    if (!exact) return this.#unversioned.entryOf(message, version, clampTtl(message.ttlSeconds, this.#ttl));
    // The writer has already clamped the TTL to its own range. Raising it here would make the copies expire at
    // different times.
    const ttlSeconds = Math.min(message.ttlSeconds, this.#ttl.copySeconds);
    const createdMs = this.#createdMs(message, version, ttlSeconds);
    const expiresAtMs = createdMs + ttlSeconds * 1000;
    return { key: message.key, bytes: message.data, createdMs, ttlSeconds, expiresAtMs, version };
  }

  /**
   * Returns when the write was created, in local time. `sentMs` is missing if an upstream node forwarded the write. In
   * that case, use the local copy of the same write if there is one, and otherwise the time in the version.
   */
  #createdMs({ key, sentMs, ageMs = 0 }: PutMessage, version: Version, ttlSeconds: number): number {
    const nowMs = this.#clock.nowMs();
    if (sentMs !== undefined) return nowMs - ageMs - this.#clock.sinceMs(sentMs);
    const known = this.#store.entry(key) ?? this.#store.expired(key);
    const isHeld = known !== undefined && compareVersions(known.version, version) === 0;
    return isHeld ? known.expiresAtMs - ttlSeconds * 1000 : Math.min(nowMs, version.ms);
  }

  #bounded(entry: Entry): Entry {
    const maxSeconds = this.#ttl.copySeconds;
    const lastMs = entry.createdMs + maxSeconds * 1000;
    if (endOf(entry) <= lastMs) return entry;
    const { key, bytes, createdMs, ttlSeconds, expiresAtMs, version } = entry;
    if (ttlSeconds > maxSeconds) return { key, bytes, createdMs, ttlSeconds: maxSeconds, expiresAtMs: lastMs, version };
    return { key, bytes, createdMs, ttlSeconds, expiresAtMs, version, keptUntilMs: lastMs };
  }
}

/**
 * - `applied`: this node has stored the write and should acknowledge it.
 * - `outdated`: like `applied`, but this node has a newer version of the key.
 * - `repeated`: the write is a duplicate and was already applied.
 * - `ignored`: the write has expired, or comes from an upstream node and would replace a lock.
 * - `full`: the store has no room. The write may be retried.
 */
export type ReceiveOutcome = 'applied' | 'outdated' | 'repeated' | 'ignored' | 'full';

/** What a replica needs to know about conditional writes. `ListAdopter` implements it. */
interface Decisions {
  mayOvertake(key: string, version: Version): boolean;
}

/** Applies each write from another node once, through `Applier`, and decides what its ACK says. */
export class Receiver {
  readonly #ports: Pick<ClusterPorts, 'clock' | 'metrics'>;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #decisions: Decisions;
  readonly #counters;

  constructor(ports: Pick<ClusterPorts, 'clock' | 'metrics'>, peers: Peers, applier: Applier, decisions: Decisions) {
    this.#decisions = decisions;
    this.#ports = ports;
    this.#peers = peers;
    this.#applier = applier;
    const { metrics } = ports;
    this.#counters = counters(metrics, {
      repram_writes_received_total: 'Writes from other nodes that were applied.',
      repram_writes_repeated_total: 'Duplicate writes received from other nodes.',
      repram_writes_foreign_total: 'Writes dropped because they were for another enclave or cluster.',
    });
  }

  /**
   * Applies a batch of writes and returns the notes for its ACK. Returns `undefined` if the batch is for another
   * enclave or cluster.
   *
   * @param hasRoomFor set if the sender may use less room than the store has
   */
  receiveAll({ puts }: PutsMessage, hasRoomFor?: (put: PutMessage) => boolean): AckNotes | undefined {
    const { self } = this.#peers;
    const lacking: number[] = [];
    const overtaken: number[] = [];
    let isOutdated = false;
    for (const [at, put] of puts.entries()) {
      if (!this.accepts(put)) return undefined;
      const outcome = this.#lacksRoom(put, hasRoomFor) ? 'full' : this.#takeUnlessOwn(put, self.id);
      if (outcome === 'full' || outcome === 'ignored') lacking.push(at);
      else if (this.#mayBeOvertaken(put)) overtaken.push(at);
      isOutdated ||= outcome === 'outdated' || this.#seemsLate(put);
    }
    return this.#notes(lacking, overtaken, isOutdated);
  }

  #notes(lacking: readonly number[], overtaken: readonly number[], isOutdated: boolean): AckNotes {
    return {
      ...(lacking.length > 0 && { lacking }),
      ...(overtaken.length > 0 && { overtaken }),
      ...(isOutdated && { clusterMs: this.#ports.clock.clusterMs() }),
      witness: this.#peers.voterTable.witness,
    };
  }

  #takeUnlessOwn(put: PutMessage, ownId: string): ReceiveOutcome {
    return put.from === ownId ? 'repeated' : this.take(put);
  }

  #lacksRoom(put: PutMessage, hasRoomFor?: (put: PutMessage) => boolean): boolean {
    return hasRoomFor?.(put) === false || (put.isNew === true && !this.#applier.hasRoomFor(put));
  }

  /** Returns the loss warning for a write that this node applied for an attached node. */
  lossWarningFor(put: PutMessage): LossWarning | undefined {
    const isOutdated = writeIdOf(put) !== undefined && (!this.#applier.holds(put) || this.#seemsLate(put));
    const isOvertaken = this.#mayBeOvertaken(put);
    if (isOutdated) return { isOvertaken, clusterMs: this.#ports.clock.clusterMs() };
    return isOvertaken ? OVERTAKEN : undefined;
  }

  /** If the writer's clock is behind, a write looks older than it is, and this node's copy would expire early. */
  #seemsLate({ sentMs }: PutMessage): boolean {
    return sentMs !== undefined && this.#ports.clock.sinceMs(sentMs) > LATE_MS;
  }

  #mayBeOvertaken(put: PutMessage): boolean {
    const id = writeIdOf(put);
    return id !== undefined && this.#decisions.mayOvertake(put.key, id.version);
  }

  /**
   * Deduplicates and applies a write. A write that carries its own version is deduplicated by that version, so its id
   * isn't stored. Writes from upstream nodes are deduplicated by id, because those nodes keep forwarding a write as
   * long as any node treats it as new.
   */
  take(message: PutMessage): ReceiveOutcome {
    const { dedup, writes } = this.#applier;
    const isStamped = message.writeId !== undefined;
    if (this.#applier.meetsLock(message)) return 'ignored';
    if (!isStamped && !dedup.add(message.messageId)) {
      this.#counters.repram_writes_repeated_total.inc();
      return 'repeated';
    }
    if (this.#applier.holds(message)) {
      this.#counters.repram_writes_repeated_total.inc();
      return 'applied';
    }
    const outcome = this.#applier.applyPut(message);
    if (outcome === 'full' || outcome === 'expired') {
      if (!isStamped) dedup.remove(message.messageId);
      if (outcome === 'full') writes.add(message);
      return outcome === 'full' ? 'full' : 'ignored';
    }
    this.#counters.repram_writes_received_total.inc();
    if (outcome === 'stale') return 'outdated';
    writes.add(message);
    return 'applied';
  }

  /**
   * Returns false, and counts the write, if it is meant for another enclave or cluster. Checks the message's own fields
   * first, because the sender may have meant a node that used this address before.
   */
  accepts(message: PutMessage): boolean {
    const { self, members } = this.#peers;
    const enclave = message.enclave ?? members.get(message.from)?.enclave ?? self.enclave;
    const isOurs = enclave === self.enclave && !isForeign(self, message);
    if (!isOurs) this.#counters.repram_writes_foreign_total.inc();
    return isOurs;
  }
}
