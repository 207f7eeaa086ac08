import type { Entry } from '../../basics/entry.js';
import type { Version } from '../../basics/version.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterClock, Restamp } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { within } from '../../ports/timers.js';
import type { UplinkWrite } from '../../ports/uplink.js';
import type { LossWarning } from '../../wire/loss-warnings.js';
import type { PutMessage } from '../../wire/message.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { Applier } from '../receiving/receiver.js';
import { type AckTally, Replicator, type ReplicatorParts } from './replicator.js';
import type { Spreader } from './spreader.js';
import { OWN_WRITE } from './write-tally.js';

/** Maximum number of writes that can be waiting for a quorum. */
export const MAX_PENDING_WRITES = 10_000;

export interface WriterOptions {
  /** How long a write waits for its quorum. With 0 it doesn't wait, but is still sent to the members. */
  readonly writeTimeoutMs: number;
}

/**
 * - `quorum`: the value has its quorum (see `Quorums`).
 * - `pending`: this node has the value, but a quorum wasn't reached in time or is impossible.
 * - `full`: the store has no room. Nothing was written.
 * - `locked`: the key is a lock. Nothing was written.
 * - `unsure`: the key may be a lock, and no quorum can tell. Nothing was written.
 * - `unknown`: the key is fenced, and the vote on the write has no result. The client should send it again.
 * - `overloaded`: too many writes, or too many bytes, are pending. Nothing was written.
 * - `refused`: the parent runs Sopholeth, whose members refuse the key or the value's size. Nothing was written.
 * - `late`: the deadline passed before the write took effect. The client should send it again.
 */
export type WriteOutcome = UplinkWrite | 'late' | 'unsure' | 'unknown';

/** Receives the result of one write attempt. */
export type OnAttempt = (outcome: WriteOutcome, entry: Entry | undefined, lossWarning?: LossWarning) => void;

/** A client's write. */
export interface PlainValue {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly ttlSeconds: number;
  /** The write gets no version after this cluster time. */
  readonly untilMs?: number | undefined;
  /** The write may break a lock. */
  readonly isForced?: boolean | undefined;
  /** Set if the client may send the same write to another node. It may then be deleted without ever leaving this one. */
  readonly mayFailOver?: boolean | undefined;
}

/** A client's write under its new version. */
interface NewWrite {
  readonly entry: Entry;
  readonly message: PutMessage;
  /** See `UnconfirmedWrites.replacedBy`. */
  readonly replaced: Version | undefined;
}

/** Gives this node's writes their versions, stores them, and passes them to a `Replicator`. */
export class Writer {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  /** Its writes are bounded by `MAX_PENDING_WRITES`. */
  readonly #replicator: Replicator;

  constructor(
    { metrics }: Pick<ClusterPorts, 'metrics'>,
    options: WriterOptions,
    parts: ReplicatorParts,
    applier: Applier,
  ) {
    this.#clock = parts.clock;
    this.#peers = parts.peers;
    this.#applier = applier;
    this.#spreader = parts.spreader;
    this.#replicator = new Replicator(parts, options.writeTimeoutMs);
    metrics.gauge('repram_writes_pending', 'Writes waiting for a quorum.', () => this.pending);
  }

  /** Reports how removing this member affected the pending writes. Only the most recent removal is recorded. */
  verdictAfter(memberId: string): AckTally | undefined {
    return this.#replicator.verdictAfter(memberId);
  }

  /** The number of writes that are waiting for a quorum. */
  get pending(): number {
    return this.#replicator.pending;
  }

  /** Stores a decision of the voters, and returns it as a write. Children get it even if it doesn't fit. */
  keep(entry: Entry): PutMessage {
    const message = this.#messageOf(entry);
    const outcome = this.#applier.holds(message) ? 'stored' : this.#applier.apply(entry);
    if (outcome === 'stored' || outcome === 'full') this.#applier.writes.add(message);
    return message;
  }

  #messageOf({ key, bytes, ttlSeconds, version, createdMs }: Entry): PutMessage {
    const put = this.#peers.composer.put(key, bytes, ttlSeconds, version);
    return Object.assign(put, { ageMs: Math.max(0, this.#clock.nowMs() - createdMs) });
  }

  /**
   * Only for 0.10.0: sends a stored segment of a queue to the replicas.
   *
   * @param done gets true if the entry has a quorum
   */
  confirm(entry: Entry, done: (isConfirmed: boolean) => void): void {
    const message = this.#messageOf(entry);
    const isHeld = this.#applier.holds(message) || this.#applier.knowsNewer(message);
    this.#replicator.send(message, { isHeld, replication: 0 }, (outcome) => done(outcome === 'quorum'));
  }

  /** Sends a decision to the replicas that lack it. */
  announce(message: PutMessage, lacks: (id: string) => boolean): void {
    this.#spreader.announce(message, lacks);
  }

  /** Stores an entry that other members are waiting for, and sends it at once. Nobody waits for a quorum. */
  rush(entry: Entry, waits: (id: string) => boolean, isNew: boolean): void {
    this.#spreader.rush(this.keep(entry), waits, isNew);
  }

  /** Sends a decision to all replicas. If there are any, the promise resolves when a quorum has it, or on failure. */
  spread(message: PutMessage): Promise<unknown> | undefined {
    if (this.#replicator.isAlone) return void this.announce(message, () => true);
    return within(
      this.#clock,
      new Promise((resolve) => this.#replicator.send(message, OWN_WRITE, resolve)),
      VOTE_TIMEOUT_MS,
    );
  }

  /** See `Backend.write`. */
  write(value: PlainValue, done: OnAttempt): void {
    if (!this.#applier.hasRoomForNew(value.key, value.bytes)) return done('full', undefined);
    const write = this.draft(value);
    if (typeof write === 'string') return done(write, undefined);
    if (this.#peers.members.isNonVoting && this.#askFirst(write, done)) return;
    const { entry, message, replaced } = write;
    const hasLeft = value.mayFailOver === true || this.#peers.members.enclavePeers().length > 0;
    if (this.#applier.apply(entry) === 'stored') this.#applier.writes.add(message);
    this.#replicator.send(message, OWN_WRITE, (outcome, { lossWarning }) => {
      if (outcome === 'pending') this.#applier.purges.unconfirmed.add(entry, replaced, hasLeft);
      done(outcome, entry, lossWarning);
    });
  }

  /** Gives a client's write its version, but doesn't store it yet. */
  draft({ key, bytes, ttlSeconds, untilMs }: PlainValue): NewWrite | 'late' {
    const { self, composer } = this.#peers;
    const entry = this.#applier.draft(self.id, key, bytes, ttlSeconds, untilMs);
    if (typeof entry === 'string') return entry;
    const replaced = this.#applier.purges.unconfirmed.replacedBy(key);
    return { entry, message: composer.put(key, bytes, entry.ttlSeconds, entry.version), replaced };
  }

  #askFirst({ entry, message, replaced }: NewWrite, done: OnAttempt): boolean {
    const { restamp } = this.#clock;
    let kept: Entry | undefined;
    const keep = (reached: boolean): PutMessage => {
      // With a quorum, the roots have accepted the original version.
      kept = reached ? entry : restamped(this.#clock, entry, restamp);
      return this.keep(kept);
    };
    return this.#replicator.askFirst(message, 0, keep, (outcome, { lossWarning }) => {
      if (outcome === 'pending' && kept) this.#applier.purges.unconfirmed.add(kept, replaced, true);
      done(outcome, kept, lossWarning);
    });
  }
}

/**
 * Corrects the entry's version if the clock was set back while its write was waiting.
 *
 * @param before the clock's `restamp` when the entry was created
 */
export function restamped({ restamp }: ClusterClock, entry: Entry, before: Restamp | undefined): Entry {
  return restamp === undefined || restamp === before ? entry : { ...entry, version: restamp(entry.version) };
}
