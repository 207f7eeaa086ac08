import type { Entry } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions, isLock } from '../../basics/version.js';
import type { ListAdopter } from '../../consensus/list/list-adopter.js';
import type { Formation } from '../../gossip/formation/formation.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters, countersBy, type Log } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';
import type { Lineage } from '../../ports/uplink.js';
import { PendingValues } from '../../replication/writes/pending-values.js';
import type { OnAttempt, PlainValue, WriteOutcome, WriterOptions } from '../../replication/writes/writer.js';
import type { ChangeOutcome, Condition } from '../../wire/conditional-change.js';
import { bothWarnings, type LossWarning, OVERTAKEN } from '../../wire/loss-warnings.js';
import { MIN_FORMER } from '../../wire/votes.js';
import type { HasBackend } from './backend.js';

interface WritingNode extends HasBackend {
  storesLock(key: string): boolean;
  writeIf(
    key: string,
    bytes: Uint8Array,
    ttlSeconds: number,
    condition: Condition,
    untilMs?: number,
  ): Promise<ChangeOutcome>;
}

export interface PlainWritesParts {
  readonly formation: Pick<Formation, 'arrival'>;
  readonly adopter: Pick<ListAdopter, 'mayBeLocked' | 'countsLocks' | 'rightToVote'>;
}

/** Leaves time for a plain write, because a client's first attempt has 0.9 s. */
const TRY_VOTE_MS = 500;
const SPARING_LOCK: Condition = { isData: true, sparesLock: true };
const BREAKING_LOCK: Condition = { isData: true, isForced: true };

/** @param entry the stored entry, or `undefined` if nothing was written */
export type OnWritten = (outcome: WriteOutcome, entry: Entry | undefined) => void;

/**
 * Takes clients' plain writes to the backend. It limits them, and holds them back while the node starts. If the key may
 * be a lock, the voters decide the write instead. If an ACK has a `LossWarning`, it confirms that the write wasn't lost
 * before it answers the client.
 */
export class PlainWrites {
  readonly #clock: ClusterClock;
  readonly #log: Log;
  readonly #options: WriterOptions;
  readonly #parts: PlainWritesParts;
  readonly #node: WritingNode;
  readonly #values: PendingValues;
  /** Number of writes that are waiting for this node to find its peers, or for a vote or a check for loss. */
  #held = 0;
  /**
   * The latest check per key of a write that may have replaced a lock. Further writes wait for it, or they would replace
   * the lock again each time that it is restored. Bounded by `#held`.
   */
  readonly #checks = new Map<string, Promise<unknown>>();
  readonly #outcomes;
  readonly #counters;

  constructor(ports: ClusterPorts, options: WriterOptions, parts: PlainWritesParts, node: WritingNode) {
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#options = options;
    this.#parts = parts;
    this.#node = node;
    this.#values = new PendingValues(ports);
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_writes_total',
      help: 'Client writes, by outcome.',
      label: 'outcome',
      values: ['quorum', 'pending', 'full', 'overloaded', 'late', 'locked', 'unsure', 'unknown', 'refused'],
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
    const waiting = this.#parts.formation.arrival(this.#options.writeTimeoutMs) ?? this.#checks.get(value.key);
    if (waiting === undefined) this.#voteOrWrite(value, false, done);
    else void this.#holdFor(waiting, done, (end) => this.#voteOrWrite(value, end === 'locked', done));
  }

  /** @param hasMetLock true if an earlier write of the key has just been lost to a lock */
  #voteOrWrite(value: PlainValue, hasMetLock: boolean, done: OnWritten): void {
    const { adopter } = this.#parts;
    const isLocked = hasMetLock || this.#node.storesLock(value.key);
    if (isLocked && !value.isForced) this.#vote(value, done);
    // Only for 0.10.0: a count may leave a key blocked for votes, although it has no lock.
    else if (isLocked || (adopter.mayBeLocked(value.key) && !adopter.countsLocks)) this.#tryVote(value, done);
    else this.#write(value, done);
  }

  /** For a key that is a lock as far as this node knows. It may just have been released. */
  #vote(value: PlainValue, done: OnWritten): void {
    void this.#holdFor(this.#decide(value), done, (outcome) => {
      if (outcome.kind === 'written') done('quorum', outcome.entry);
      else done(refusalFor(outcome), undefined);
    });
  }

  /** For a write that must also work without a majority. A plain write is safe too, because the voters warn of it. */
  #tryVote(value: PlainValue, done: OnWritten): void {
    const untilMs = Math.min(value.untilMs ?? Number.POSITIVE_INFINITY, this.#clock.clusterMs() + TRY_VOTE_MS);
    const deciding = within(this.#clock, this.#decide({ ...value, untilMs }), TRY_VOTE_MS);
    void this.#holdFor(deciding, done, (outcome) => {
      if (outcome?.kind === 'written') done('quorum', outcome.entry);
      else if (outcome?.kind === 'locked') done('locked', undefined);
      else this.#write(value, outcome === undefined || outcome.kind === 'unknown' ? inDoubt(done) : done);
    });
  }

  #decide({ key, bytes, ttlSeconds, untilMs, isForced }: PlainValue): Promise<ChangeOutcome> {
    return this.#node.writeIf(key, bytes, ttlSeconds, isForced ? BREAKING_LOCK : SPARING_LOCK, untilMs);
  }

  #write(value: PlainValue, done: OnWritten): void {
    this.#attempt(value, (outcome, entry, lossWarning) => {
      // The parent's copy of the lock may be outdated.
      if (outcome === 'locked' && !value.isForced) this.#vote(value, done);
      else if (outcome === 'quorum' && entry !== undefined && lossWarning !== undefined)
        void this.#confirm(value, entry, lossWarning, done);
      else done(outcome, entry);
    });
  }

  /** This node's own copy counts like an ACK, so it adds the warning that another voter would give for a fence. */
  #attempt(value: PlainValue, done: OnAttempt): void {
    const { adopter } = this.#parts;
    this.#node.backend.write(value, (outcome, entry, lossWarning) => {
      const mayMeetLock = adopter.mayBeLocked(value.key) || adopter.rightToVote.lacksFences;
      done(outcome, entry, mayMeetLock ? bothWarnings(lossWarning, OVERTAKEN) : lossWarning);
    });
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
    const checking = within(this.#clock, repeating, deadlineMs - this.#clock.nowMs());
    if (lossWarning.isOvertaken) this.#checks.set(value.key, checking);
    const confirmed = await checking;
    if (this.#checks.get(value.key) === checking) this.#checks.delete(value.key);
    if (typeof confirmed === 'string') done(confirmed, undefined);
    else done(confirmed === undefined ? 'pending' : 'quorum', confirmed ?? entry);
    await repeating;
    this.#held--;
  }

  /**
   * Repeats the write if it was lost. Returns the entry that took effect, or `undefined` if it is still unconfirmed.
   * Reads may have returned a lost write, so the outcome is `unknown` if its repeat is refused.
   */
  async #repeatIfLost(
    value: PlainValue,
    entry: Entry,
    lossWarning: LossWarning,
    deadlineMs: number,
  ): Promise<Entry | 'locked' | 'unknown' | undefined> {
    const fate = await fateOf(this.#clock, entry, lossWarning, (key) => this.#node.backend.lineage(key));
    if (fate === 'stands') return entry;
    if (fate === 'locked' || fate === 'locked-later') {
      if (!value.isForced) return fate === 'locked' ? 'locked' : 'unknown';
      return this.#decide(value).then((end) => (end.kind === 'written' ? end.entry : undefined));
    }
    if (fate === 'unknown' || this.#clock.nowMs() >= deadlineMs || !this.#node.backend.hasCapacity(0)) return undefined;
    this.#counters.repram_writes_rewritten_total.inc();
    return new Promise((resolve) => {
      this.#attempt(value, (outcome, next, nextWarning) => {
        if (outcome === 'late' || outcome === 'locked') resolve('unknown');
        else if (outcome !== 'quorum' || next === undefined) resolve(undefined);
        else if (nextWarning === undefined) resolve(next);
        else resolve(this.#repeatIfLost(value, next, nextWarning, deadlineMs).then(unknownIfLocked));
      });
    });
  }
}

/** Once a vote on the write may have taken effect, no refusal may say that nothing was changed. */
function inDoubt(done: OnWritten): OnWritten {
  return (outcome, entry) => done(entry === undefined ? 'unknown' : outcome, entry);
}

function unknownIfLocked<End>(end: End | 'locked'): End | 'unknown' {
  return end === 'locked' ? 'unknown' : end;
}

function refusalFor({ kind }: ChangeOutcome): WriteOutcome {
  switch (kind) {
    case 'locked':
    case 'full':
    case 'overloaded':
    case 'late':
    case 'unknown':
      return kind;
    default:
      return 'unsure';
  }
}

/** Clock differences up to this size are ignored, because they may come from rounding to milliseconds. */
const ROUNDING_MS = 2;

/**
 * - `stands`: the write is correctly ordered.
 * - `lost`: the write must be repeated.
 * - `locked`: it was lost to a lock, which a repeat would break. The lock's fence has kept current reads from seeing it.
 * - `locked-later`: it was lost to another change, and the key has become a lock since.
 * - `unknown`: the voters didn't answer, or their history no longer reaches back to the write.
 */
type Fate = 'stands' | 'lost' | 'locked' | 'locked-later' | 'unknown';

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
  if (!isLock(later[0])) return 'lost';
  const overtaker = later.at(-1) ?? later[0];
  return isLock(overtaker) ? 'locked' : 'locked-later';
}
