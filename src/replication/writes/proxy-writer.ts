import { textBytes } from '../../basics/text.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import type { WriteEnd } from '../../ports/uplink.js';
import { bothWarnings, type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import type { PutMessage } from '../../wire/message.js';
import { forwarded } from '../outgoing-write.js';
import type { Applier, Receiver } from '../receiving/receiver.js';
import type { PendingWrite } from './pending-write.js';
import { type OnReplicated, Replicator, type ReplicatorParts } from './replicator.js';

/** Maximum number of children's writes that can be waiting for a quorum. */
export const MAX_PROXIED_WRITES = 65_536;
/** How often a lone parent checks whether its own copy has become a quorum. */
const ALONE_MS = 200;

/**
 * What this node did with a child's write when it arrived.
 *
 * - `held`: this node stores the write, or a newer one for the key, and has forwarded it.
 * - `passed`: this node forwarded the write without storing it, because it is for another enclave or the store is full.
 * - `asked`: this node stores the write later, unless the voters are full.
 * - `dropped`: the write has expired, or an upstream child's write would replace a lock. Nothing was sent.
 */
export type ProxyOutcome = 'held' | 'passed' | 'asked' | 'dropped';

/** The child that sent a write. */
export interface WriteSource {
  readonly enclave: string;
  /** Its `--replication`, or 0. */
  readonly replication: number;
  /** Whether it understands `full`. Other children have stored the write already, so it may use the reserve. */
  readonly takesRefusals: boolean;
  /** Called if this node has stored the write, and its copy counts. */
  held(put: PutMessage): void;
  /** Called at most once for each write. `pending` is reported only if some member has the write. */
  ended(put: PutMessage, outcome: WriteEnd, lossWarning?: LossWarning, acks?: Pick<PendingWrite, 'holders'>): void;
  /** Returns what to call for each copy that is made after the quorum. It must not keep the value. */
  onLateCopies?(put: PutMessage): ((id: string) => void) | undefined;
}

/** Makes a child's write this node's own. It keeps its message id, and with it the child's version. */
export class ProxyWriter {
  readonly #parts: ReplicatorParts;
  readonly #applier: Applier;
  readonly #receiver: Pick<Receiver, 'lossWarningFor'>;
  readonly #timeoutMs: number;
  /** Separate from the `Writer`'s, so that a child's backlog doesn't use up the room for this node's clients. */
  readonly #replicator: Replicator;
  /** The budget of a peer's queue. Waiting writes share their values with that queue, and more wouldn't fit in it. */
  readonly #maxBytes: number;
  /** The number of open writes, and the size of their keys, message ids and values. */
  #open = 0;
  #bytes = 0;
  readonly #counters;

  constructor(
    ports: Pick<ClusterPorts, 'metrics' | 'budgets'>,
    parts: ReplicatorParts,
    applier: Applier,
    receiver: Pick<Receiver, 'lossWarningFor'>,
    timeoutMs: number,
  ) {
    this.#parts = parts;
    this.#applier = applier;
    this.#receiver = receiver;
    this.#timeoutMs = timeoutMs;
    this.#replicator = new Replicator(parts, timeoutMs);
    this.#maxBytes = budgetsOf(ports).peerQueue;
    this.#counters = counters(ports.metrics, {
      repram_relayed_writes_total: 'Writes forwarded for attached nodes.',
      repram_relayed_writes_displaced_total:
        'Forwarded writes whose acknowledgements were abandoned because too many writes were pending.',
    });
  }

  /** @param isVouched true if the write counts even if it is older than the last purge */
  write(put: PutMessage, source: WriteSource, isVouched = false): ProxyOutcome {
    const message = this.#asOwn(put, source.enclave);
    const isOurs = source.enclave === this.#parts.peers.self.enclave;
    if (isOurs && this.#applier.meetsLock(message)) return 'dropped';
    const isLate = isOurs && isVouched && this.#applier.isTooLate(message);
    if (isLate && !this.#storeLate(message, source)) return 'dropped';
    const outcome = isOurs ? (this.#askFirst(message, source) ?? this.#store(message)) : 'passed';
    if (outcome === 'held' || outcome === 'passed') this.#send(message, source, outcome === 'held', isOurs);
    if (outcome !== 'dropped') this.#counters.repram_relayed_writes_total.inc();
    for (; this.#isOverfull && this.#replicator.pending > 0; this.#replicator.abandonOldest())
      this.#counters.repram_relayed_writes_displaced_total.inc();
    return outcome;
  }

  /** Such a write must not go to the other children. A cache may have evicted the newer version, and would accept it. */
  isOutdated(put: PutMessage): boolean {
    const { enclave } = this.#parts.peers.self;
    return (put.enclave ?? enclave) === enclave && this.#applier.knowsNewer(put);
  }

  get #isOverfull(): boolean {
    return this.#open > MAX_PROXIED_WRITES || this.#bytes > this.#maxBytes;
  }

  /** The other members refuse such a write, so they get it through repair. */
  #storeLate(message: PutMessage, source: WriteSource): boolean {
    const hasRoom = this.#applier.hasRoomFor(message);
    if (!hasRoom) source.ended(message, 'full');
    else if (this.#applier.merge(this.#applier.entryOf(message)) === 'stored') this.#parts.repair.hurry();
    return hasRoom;
  }

  #askFirst(message: PutMessage, source: WriteSource): ProxyOutcome | undefined {
    if (!source.takesRefusals) return undefined;
    if (this.#parts.peers.members.isNonVoting && this.#askRoots(message, source)) return 'asked';
    return this.#applier.hasRoomFor(message) ? undefined : this.#findRoom(message, source);
  }

  #askRoots(message: PutMessage, source: WriteSource): boolean {
    const keep = (): PutMessage => this.#storeLater(message, source).kept;
    const isAsked = this.#replicator.askFirst(
      message,
      source.replication,
      keep,
      this.#reporter(message, source, false),
    );
    if (isAsked) this.#count(message, 1);
    return isAsked;
  }

  /** A child can't turn to another node as a client can, so a full parent refuses only if the other voters are full too. */
  #findRoom(message: PutMessage, source: WriteSource): ProxyOutcome {
    this.#count(message, 1);
    this.#replicator.findRoom(message, (room) => {
      this.#count(message, -1);
      if (room === 'full') source.ended(message, 'full');
      // Without an answer, the child keeps the write and sends it again.
      if (room !== 'found') return;
      const { kept, outcome } = this.#storeLater(message, source);
      if (outcome !== 'dropped') this.#send(kept, source, outcome === 'held', true);
    });
    return 'asked';
  }

  /** Also passes the write to the other children, which the caller of `write` couldn't do. */
  #storeLater(message: PutMessage, { enclave }: WriteSource): { kept: PutMessage; outcome: ProxyOutcome } {
    const kept = this.#asOwn(message, enclave);
    const outcome = this.#store(kept);
    if (outcome !== 'dropped' && !this.isOutdated(kept)) this.#applier.writes.add(kept);
    return { kept, outcome };
  }

  #store(message: PutMessage): ProxyOutcome {
    const { dedup } = this.#applier;
    // As in `Receiver.take`, a write from a batch is recognized by its version alone.
    const isNew = (message.writeId !== undefined || dedup.add(message.messageId)) && !this.#applier.holds(message);
    const outcome = isNew ? this.#applier.applyPut(message) : 'stored';
    if (outcome === 'stored' || outcome === 'stale') return 'held';
    dedup.remove(message.messageId);
    return outcome === 'full' ? 'passed' : 'dropped';
  }

  /** Like a client's write, it waits while this node looks for its peers. */
  #send(message: PutMessage, source: WriteSource, isHeld: boolean, isOurs: boolean): void {
    if (isHeld && !this.#parts.peers.members.isNonVoting) source.held(message);
    const onLateCopy = source.onLateCopies?.(message);
    const terms = { isHeld, replication: source.replication, enclave: isOurs ? undefined : source.enclave, onLateCopy };
    const { clock } = this.#parts;
    const lastMs = clock.monotonicMs() + this.#timeoutMs - ALONE_MS;
    const send = (lossWarning?: LossWarning, isRepeat = false): void => {
      const report = this.#reporter(message, source, isHeld, lossWarning);
      const done: OnReplicated = (outcome, acks) => {
        const isAlone = outcome === 'pending' && isHeld && this.#replicator.isAlone;
        if (!isAlone || this.#isOverfull || clock.monotonicMs() >= lastMs) return report(outcome, acks);
        // This node may soon be the only voter. The voters that have left may have decided the key meanwhile.
        clock.setTimer(ALONE_MS, () =>
          send(bothWarnings(OVERTAKEN, bothWarnings(lossWarning, acks.lossWarning)), true),
        );
      };
      this.#replicator.send(message, terms, done, isRepeat);
    };
    this.#count(message, 1);
    const arrival = this.#isOverfull ? undefined : this.#parts.formation.arrival(this.#timeoutMs);
    if (arrival === undefined) send();
    else void arrival.then(() => send());
  }

  #reporter(message: PutMessage, source: WriteSource, isHeld: boolean, lossWarning?: LossWarning): OnReplicated {
    const ownWarning = isHeld ? bothWarnings(lossWarning, this.#receiver.lossWarningFor(message)) : undefined;
    return (outcome, acks) => {
      this.#count(message, -1);
      if (outcome !== 'pending' || acks.holders.length > 0)
        source.ended(message, outcome, bothWarnings(ownWarning, acks.lossWarning), acks);
    };
  }

  #count({ key, messageId, data }: PutMessage, sign: 1 | -1): void {
    this.#open += sign;
    this.#bytes += sign * (textBytes(key) + textBytes(messageId) + data.byteLength);
  }

  /**
   * Adds the transit time so far to the write's age and resets `sentMs`, so that later hops don't treat the message as
   * late. Returns a copy, because the caller sends `put` to its children with the original times.
   */
  #asOwn(put: PutMessage, enclave: string): PutMessage {
    const { clock } = this.#parts;
    const { sentMs, ageMs = 0 } = put;
    const message = forwarded(put, this.#parts.peers.self.id, enclave);
    if (sentMs === undefined) return message;
    message.sentMs = clock.clusterMs();
    message.ageMs = ageMs + clock.sinceMs(sentMs);
    return message;
  }
}
