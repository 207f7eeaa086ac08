import type { Entry } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions } from '../../basics/version.js';
import type { Formation } from '../../gossip/formation/formation.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters, countersBy, type Log } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { Lineage } from '../../ports/uplink.js';
import { PendingValues } from '../../replication/writes/pending-values.js';
import type { OnAttempt, PlainValue, WriteOutcome, WriterOptions } from '../../replication/writes/writer.js';
import type { LossWarning } from '../../wire/loss-warnings.js';
import { MIN_FORMER } from '../../wire/votes.js';
import type { HasBackend } from './backend.js';

/** @param entry the stored entry, or `undefined` if nothing was written */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/**
 * Takes clients' plain writes to the backend. It limits them, and holds them back while the node starts. If an ACK has
 * a `LossWarning`, it confirms that the write wasn't lost before it answers the client.
 */
export class PlainWrites {
  readonly #clock: ClusterClock;
  readonly #log: Log;
  readonly #options: WriterOptions;
  readonly #formation: Pick<Formation, 'arrival'>;
  readonly #node: HasBackend;
  readonly #values: PendingValues;
  /** Number of writes that are waiting for this node to find its peers, or are being checked for loss. */
  #held = 0;
  readonly #outcomes;
  readonly #counters;

  constructor(ports: ClusterPorts, options: WriterOptions, formation: Pick<Formation, 'arrival'>, node: HasBackend) {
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
      values: ['quorum', 'pending', 'full', 'overloaded', 'late'],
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
   * @param untilMs the write gets no version after this cluster time
   * @param mayFailOver see `PlainValue`
   */
  begin(
    key: string,
    bytes: Uint8Array,
    ttlSeconds: number,
    onDone: OnWritten,
    untilMs?: number,
    mayFailOver = false,
  ): void {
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
      this.#begin({ key, bytes, ttlSeconds, untilMs, mayFailOver }, done);
    } catch (error) {
      // A failed allocation must not use up the budget for good.
      this.#values.release(takenBytes);
      takenBytes = 0;
      throw error;
    }
  }

  #begin(value: PlainValue, done: OnWritten): void {
    if (!this.#node.backend.hasCapacity(this.#held)) return done('overloaded', undefined);
    const onAttempt: OnAttempt = (outcome, entry, lossWarning) => {
      if (outcome === 'quorum' && entry !== undefined && lossWarning !== undefined)
        void this.#confirm(value, entry, lossWarning, done);
      else done(outcome, entry);
    };
    const arrival = this.#formation.arrival(this.#options.writeTimeoutMs);
    if (arrival === undefined) return this.#node.backend.write(value, onAttempt);
    this.#held++;
    void arrival.then(() => {
      this.#held--;
      this.#node.backend.write(value, onAttempt);
    });
  }

  /**
   * Confirms that a write with a loss warning wasn't lost. The client gets `pending` if that exceeds the write
   * timeout.
   */
  async #confirm(value: PlainValue, entry: Entry, lossWarning: LossWarning, done: OnWritten): Promise<void> {
    const deadlineMs = entry.createdMs + this.#options.writeTimeoutMs;
    const repeating = this.#repeatIfLost(value, entry, lossWarning, deadlineMs);
    this.#held++;
    const confirmed = await within(this.#clock, repeating, deadlineMs - this.#clock.nowMs());
    if (confirmed === 'late') done('late', undefined);
    else done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await repeating;
    this.#held--;
  }

  /** Repeats the write if it was lost. Returns the entry that took effect, or `undefined` if the outcome is unknown. */
  async #repeatIfLost(
    value: PlainValue,
    entry: Entry,
    lossWarning: LossWarning,
    deadlineMs: number,
  ): Promise<Entry | 'late' | undefined> {
    const fate = await fateOf(this.#clock, entry, lossWarning, (key) => this.#node.backend.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || !this.#node.backend.hasCapacity(0)) return undefined;
    this.#counters.repram_writes_rewritten_total.inc();
    return new Promise((resolve) => {
      this.#node.backend.write(value, (outcome, next, nextWarning) => {
        if (outcome === 'late') resolve(outcome);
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
 * - `unknown`: the voters didn't answer, or their history no longer reaches back to the write.
 */
type Fate = 'stands' | 'lost' | 'unknown';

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
  return later.length === lineage.length && later.length > MIN_FORMER ? 'unknown' : 'lost';
}
