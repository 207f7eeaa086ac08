import type { Entry } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions, isLock } from '../../basics/version.js';
import type { Formation } from '../../gossip/formation/formation.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters, countersBy, type Log } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { Lineage } from '../../ports/uplink.js';
import { PendingValues } from '../../replication/writes/pending-values.js';
import type { OnAttempt, PlainValue, WriteOutcome, WriterOptions } from '../../replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../../wire/conditional-change.js';
import { bothWarnings, type LossWarning } from '../../wire/loss-warnings.js';
import { MIN_FORMER } from '../../wire/votes.js';
import type { HasBackend } from './backend.js';
import type { LockGuard } from './lock-guard.js';

type WritingNode = HasBackend & { readonly locks: LockGuard; change(asked: ConditionalChange): Promise<ChangeOutcome> };

/** @param entry the stored entry, or `undefined` if nothing was written */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/**
 * Takes clients' plain writes to the backend. It limits them, refuses them for locks, and holds them back while the node
 * starts. If an ACK has a `LossWarning`, it confirms that the write wasn't lost before it answers the client.
 */
export class PlainWrites {
  readonly #clock: ClusterClock;
  readonly #log: Log;
  readonly #options: WriterOptions;
  readonly #formation: Pick<Formation, 'arrival'>;
  readonly #node: WritingNode;
  readonly #values: PendingValues;
  /** Number of writes that are waiting for this node to find its peers, or are being checked for a lock or for loss. */
  #held = 0;
  /**
   * Counts the writes per key that may have replaced a lock. Further writes would keep the voters from restoring it.
   * Bounded by `#held`.
   */
  readonly #overtaken = new Map<string, number>();
  readonly #outcomes;
  readonly #counters;

  constructor(ports: ClusterPorts, options: WriterOptions, formation: Pick<Formation, 'arrival'>, node: WritingNode) {
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#options = options;
    this.#formation = formation;
    this.#node = node;
    this.#values = new PendingValues(ports);
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_writes_total',
      help: 'Client writes, by outcome.',
      label: 'outcome',
      values: ['quorum', 'pending', 'full', 'overloaded', 'late', 'locked', 'unsure', 'refused'],
    });
    this.#counters = counters(ports.metrics, {
      repram_writes_rewritten_total:
        'Writes repeated under a new version because a conditional write or a lagging clock would have discarded them.',
    });
  }

  /**
   * Writes one value. The caller must not modify `bytes` afterwards. `bytes` may be a view of a larger buffer.
   * `ttlSeconds` is cut to this node's maximum. The caller applies any minimum.
   *
   * @param onDone called once, possibly synchronously
   */
  begin(value: PlainValue, onDone: OnWritten): void {
    const { key, bytes } = value;
    const totalBytes = textBytes(key) + bytes.byteLength;
    const hasRoom = this.#values.take(totalBytes, bytes.byteLength);
    let takenBytes = hasRoom ? totalBytes : 0;
    const done: OnWritten = (outcome, entry) => {
      this.#values.release(takenBytes);
      takenBytes = 0;
      this.#outcomes[outcome].inc();
      try {
        onDone(outcome, entry);
      } catch (error) {
        // Don't let one callback stop the other writes that are completing in the same loop.
        this.#log.error('a write callback threw an error', faultOf(error));
      }
    };
    if (!hasRoom) return done('overloaded', undefined);
    try {
      this.#begin(value, done);
    } catch (error) {
      // A failed allocation must not use up the budget for good.
      this.#values.release(takenBytes);
      takenBytes = 0;
      throw error;
    }
  }

  #begin(value: PlainValue, done: OnWritten): void {
    if (!this.#node.backend.hasCapacity(this.#held)) return done('overloaded', undefined);
    const arrival = this.#formation.arrival(this.#options.writeTimeoutMs);
    if (arrival === undefined) this.#checkForLock(value, done);
    else void this.#holdFor(arrival, done, () => this.#checkForLock(value, done));
  }

  #checkForLock(value: PlainValue, done: OnWritten): void {
    const isLikely = this.#node.locks.knowsLock(value.key) || this.#overtaken.has(value.key);
    if (value.isForced) return isLikely ? this.#breakLock(value, done) : this.#write(value, done);
    if (isLikely || this.#node.locks.isInDoubt) this.#writeUnlessLocked(value, isLikely, done);
    else this.#write(value, done);
  }

  /** If the vote fails, a plain write still replaces the value here. */
  #breakLock(value: PlainValue, done: OnWritten): void {
    void this.#holdFor(this.#force(value), done, (entry) => (entry ? done('quorum', entry) : this.#write(value, done)));
  }

  /** Only a vote ends a lock. Returns `undefined` if it fails. */
  async #force({ key, bytes, ttlSeconds, untilMs }: PlainValue): Promise<Entry | undefined> {
    const change = { key, condition: { isForced: true, isData: true }, value: { bytes, ttlSeconds }, untilMs };
    const outcome = await this.#node.change(change);
    return outcome.kind === 'written' ? outcome.entry : undefined;
  }

  #writeUnlessLocked(value: PlainValue, isLikely: boolean, done: OnWritten, releases = 0): void {
    void this.#holdFor(this.#node.locks.refusalOf(value.key, isLikely), done, (refusal) =>
      refusal ? done(refusal, undefined) : this.#write(value, done, releases + Number(isLikely)),
    );
  }

  /**
   * @param releases how often a quorum has shown that the key's lock is gone. If a parent refused the write between two
   *   such answers, its copy is outdated. That forces only this attempt, because a repeat may meet a newer lock
   */
  #write(value: PlainValue, done: OnWritten, releases = 0): void {
    const attempt = releases > 1 ? { ...value, isForced: true } : value;
    this.#attempt(attempt, (outcome, entry, lossWarning) => {
      if (outcome === 'locked' && !attempt.isForced) this.#writeUnlessLocked(value, true, done, releases);
      else if (outcome === 'quorum' && entry !== undefined && lossWarning !== undefined)
        void this.#confirm(value, entry, lossWarning, done);
      else done(outcome, entry);
    });
  }

  #attempt(value: PlainValue, done: OnAttempt): void {
    const own = this.#node.locks.warningFor(value.key);
    const warned: OnAttempt = own ? (outcome, entry, theirs) => done(outcome, entry, bothWarnings(own, theirs)) : done;
    this.#node.backend.write(value, warned);
  }

  async #holdFor<Result>(waiting: Promise<Result>, done: OnWritten, next: (result: Result) => void): Promise<void> {
    this.#held++;
    const result = await waiting;
    this.#held--;
    try {
      next(result);
    } catch (error) {
      this.#log.error('a delayed write failed', faultOf(error));
      done('overloaded', undefined);
    }
  }

  /**
   * Confirms that a write with a loss warning wasn't lost. The client gets `pending` if that exceeds the write
   * timeout.
   */
  async #confirm(value: PlainValue, entry: Entry, lossWarning: LossWarning, done: OnWritten): Promise<void> {
    const deadlineMs = entry.createdMs + this.#options.writeTimeoutMs;
    const repeating = this.#repeatIfLost(value, entry, lossWarning, deadlineMs);
    this.#held++;
    if (lossWarning.isOvertaken) this.#countOvertaken(value.key, 1);
    const confirmed = await within(this.#clock, repeating, deadlineMs - this.#clock.nowMs());
    if (typeof confirmed === 'string') done(confirmed, undefined);
    else done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await repeating;
    this.#held--;
    if (lossWarning.isOvertaken) this.#countOvertaken(value.key, -1);
  }

  #countOvertaken(key: string, change: 1 | -1): void {
    const count = (this.#overtaken.get(key) ?? 0) + change;
    if (count > 0) this.#overtaken.set(key, count);
    else this.#overtaken.delete(key);
  }

  /** Repeats the write if it was lost. Returns the entry that took effect, or `undefined` if the outcome is unknown. */
  async #repeatIfLost(
    value: PlainValue,
    entry: Entry,
    lossWarning: LossWarning,
    deadlineMs: number,
  ): Promise<Entry | 'late' | 'locked' | undefined> {
    const fate = await fateOf(this.#clock, entry, lossWarning, (key) => this.#node.backend.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'locked') return value.isForced ? this.#force(value) : fate;
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || !this.#node.backend.hasCapacity(0)) return undefined;
    this.#counters.repram_writes_rewritten_total.inc();
    return new Promise((resolve) => {
      this.#attempt(value, (outcome, next, nextWarning) => {
        if (outcome === 'late' || outcome === 'locked') resolve(outcome);
        else if (outcome !== 'quorum' || next === undefined) resolve(undefined);
        else resolve(nextWarning === undefined ? next : this.#repeatIfLost(value, next, nextWarning, deadlineMs));
      });
    });
  }
}

/** Clock differences up to this size are ignored, because they may come from rounding to milliseconds. */
const ROUNDING_MS = 2;

/**
 * - `stands`: the write is correctly ordered.
 * - `lost`: the write must be repeated.
 * - `locked`: it was lost to a lock, which a repeat would break.
 * - `unknown`: the voters didn't answer, or their history no longer reaches back to the write.
 */
type Fate = 'stands' | 'lost' | 'locked' | 'unknown';

/**
 * Determines whether a write with a loss warning was really lost. Advances the clock past any version that
 * beat the write.
 */
async function fateOf(clock: ClusterClock, entry: Entry, lossWarning: LossWarning, lineageOf: Lineage): Promise<Fate> {
  const { key, version, createdMs } = entry;
  const wasBehind = lossWarning.clusterMs > version.ms + (clock.nowMs() - createdMs) + ROUNDING_MS;
  clock.follow({ ms: lossWarning.clusterMs, logical: 0 });
  const lineage = lossWarning.isOvertaken || wasBehind ? await lineageOf(key) : [];
  if (lineage === undefined) return 'unknown';
  // A conditional write saw this write and replaced it. Repeating the write would bring the old value back.
  if (lineage.some((each) => compareVersions(each, version) === 0)) return 'stands';
  const later = lineage.filter((each) => compareVersions(each, version) > 0);
  if (later[0] === undefined) return wasBehind ? 'lost' : 'stands';
  clock.follow(later[0]);
  if (later.length === lineage.length && later.length > MIN_FORMER) return 'unknown';
  return isLock(later[0]) ? 'locked' : 'lost';
}
