import type { ClusterClock } from '../../ports/cluster-clock.js';
import { FIRST_LONGEST_S } from '../../wire/voter-list.js';
import { type Decided, holdLeftMs } from '../../wire/votes.js';
import { Blocks, type KeyHash } from './blocks.js';
import type { ClaimsFile, ClaimsRecord } from './claims-record.js';
import { SavedKeys } from './saved-keys.js';

/** The saved expiry time is padded by this much, so that the record needn't be rewritten after every vote. */
const AHEAD_MS = 10_000;
/**
 * A value that lives longer than this is saved by key. The others share one time, so that they don't wait for the disk.
 */
const SHORT_MS = (FIRST_LONGEST_S + 1) * 1000;
/** Makes up for rounding when a record has no padding. */
const ROUNDING_MS = 2;

/** A key and the decision that this node has voted for or is about to. */
export interface Row {
  readonly key: string;
  readonly decided?: Decided | undefined;
}

export type TimesClock = Pick<ClusterClock, 'nowMs' | 'monotonicMs' | 'wallMs' | 'clusterMs'>;

/** The times of one write. `saved` makes them count. */
interface Draft {
  readonly times: Pick<ClaimsRecord, 'leftMs' | 'clusterMs' | 'journal'>;
  saved(): void;
}

/**
 * A saved upper bound on when votes expire, in monotonic time. It is set `AHEAD_MS` later than needed, so that most
 * votes don't have to wait for a disk write.
 */
class Horizon {
  savedMs = Number.NEGATIVE_INFINITY;
  /** The next write must save at least this time. */
  wantedMs: number;

  constructor(wantedMs: number = Number.NEGATIVE_INFINITY) {
    this.wantedMs = wantedMs;
  }

  get nextMs(): number {
    return Math.max(this.savedMs, this.wantedMs);
  }

  get isDue(): boolean {
    return this.wantedMs - AHEAD_MS / 2 > this.savedMs;
  }

  /**
   * Whether the saved bound reaches `untilMs`. Also requests a later bound once half of the padding is used up.
   *
   * @param setMs how far a clock has jumped forward since the record was written
   */
  covers(untilMs: number, setMs: number): boolean {
    if (untilMs + setMs + AHEAD_MS / 2 > this.savedMs) this.wantedMs = Math.max(this.wantedMs, untilMs + AHEAD_MS);
    return untilMs + setMs <= this.savedMs;
  }
}

/**
 * Knows until when the disk blocks the keys that this process has voted for, and what must be saved next. Times in
 * memory are monotonic. The record has a duration, and the journal has a clock of its own.
 */
export class SavedTimes {
  readonly keys: SavedKeys = new SavedKeys();
  /** What the previous process voted for. */
  readonly former: Blocks;
  readonly #clock: TimesClock;
  readonly #hashOf: KeyHash;
  /** The journal's clock minus monotonic time. */
  readonly #journalLeadMs: number;
  /** The number of the journal's last finished write. */
  #serial: number;
  /** When all of this process's votes have expired. */
  #end = new Horizon();
  /** When this process's votes have expired, not counting the keys in the journal. */
  #all = new Horizon();
  /** Offsets of the wall clock and of cluster time from monotonic time, when the record was last written. */
  #lead = { wallMs: 0, clusterMs: 0 };

  constructor(clock: TimesClock, file: ClaimsFile | undefined, hashOf: KeyHash) {
    this.#clock = clock;
    this.#hashOf = hashOf;
    const { leftMs = 0, journal } = file?.former ?? {};
    const endMs = clock.monotonicMs() + leftMs;
    this.#journalLeadMs = (journal?.endMs ?? leftMs) - endMs;
    this.#serial = journal?.serial ?? 0;
    const ownOf = (ms: number): number => Math.min(endMs, ms - this.#journalLeadMs);
    const keys = file?.formerKeys && new Map([...file.formerKeys].map(([hash, ms]) => [hash, ownOf(ms)]));
    this.former = journal && keys ? Blocks.of(ownOf(journal.allMs), keys) : Blocks.of(endMs);
    this.keys.inherit([this.former], clock.monotonicMs());
  }

  /** Whether the record needs later times. */
  get isDue(): boolean {
    return this.#end.isDue || this.#all.isDue;
  }

  /**
   * Whether the disk outlasts the values in `rows`. Asks for later times if it doesn't, or soon won't. Returns
   * `undefined` if nobody can hold any of the values, as with counters and waiting tasks.
   *
   * The record expires by the wall clock, so a forward clock jump shortens it. So does a jump of cluster time, because
   * the record must be ahead of every fencing number.
   */
  check(rows: readonly Row[]): { readonly isCovered: boolean; readonly hasJumped: boolean } | undefined {
    const nowMs = this.#clock.monotonicMs();
    const { wallMs, clusterMs } = this.#lead;
    const setMs = Math.max(0, this.#clock.wallMs() - nowMs - wallMs, this.#clock.clusterMs() - nowMs - clusterMs);
    let hasValues = false;
    let isCovered = true;
    for (const { key, decided } of rows) {
      const leftMs = holdLeftMs(decided, this.#clock.nowMs());
      if (leftMs <= 0) continue;
      const untilMs = nowMs + leftMs;
      const isLong = leftMs > SHORT_MS;
      const checks = [
        this.#end.covers(untilMs, setMs),
        this.#all.covers(isLong ? nowMs : untilMs, setMs),
        !isLong || this.keys.covers(this.#hashOf(key), untilMs + setMs, untilMs + AHEAD_MS),
      ];
      hasValues = true;
      isCovered &&= !checks.includes(false);
    }
    return hasValues ? { isCovered, hasJumped: setMs > AHEAD_MS / 2 } : undefined;
  }

  /** Whether the key may be in the journal, although the last vote on it isn't a long-lived value. */
  maySpare({ decided }: Row): boolean {
    return !this.keys.isEmpty && holdLeftMs(decided, this.#clock.nowMs()) <= SHORT_MS;
  }

  release(key: string): void {
    this.keys.release(this.#hashOf(key));
  }

  /** Discards the saved times, and asks for exactly those of `rows`. A write that is under way no longer counts. */
  narrowTo(rows: Iterable<Row>): void {
    const keys = new Map<number, number>();
    const nowMs = this.#clock.monotonicMs();
    for (const { key, decided } of rows) {
      const leftMs = holdLeftMs(decided, this.#clock.nowMs());
      if (leftMs <= 0) continue;
      const hash = this.#hashOf(key);
      keys.set(hash, Math.max(keys.get(hash) ?? nowMs, nowMs + leftMs + ROUNDING_MS));
    }
    // Cluster time must pass this moment before the next process votes, or a fencing number could repeat.
    this.#all = new Horizon(nowMs + ROUNDING_MS);
    this.#end = new Horizon([...keys.values()].reduce((latestMs, ms) => Math.max(latestMs, ms), nowMs));
    this.keys.reset(keys);
  }

  /**
   * Starts a write that also covers the `unknown` keys. Call `writeKeys` next, and then the returned function, which
   * gives the record's times for that moment.
   *
   * A crash may leave the old record with the new journal. So keys are added before the record, and dropped after it.
   */
  begin(unknown: readonly Blocks[]): () => Draft {
    const clock = this.#clock;
    const end = this.#end;
    const all = this.#all;
    const ownEndMs = end.nextMs;
    const ownAllMs = all.nextMs;
    const allMs = Math.max(ownAllMs, ...unknown.map((blocks) => blocks.allMs));
    const lastMs = Math.max(allMs, ownEndMs, ...unknown.map((blocks) => blocks.endMs));
    this.keys.inherit([...this.keys.inherited, ...unknown], clock.monotonicMs());
    return () => {
      const nowMs = clock.monotonicMs();
      const lead = { wallMs: clock.wallMs() - nowMs, clusterMs: clock.clusterMs() - nowMs };
      const leftMs = Math.max(0, Math.ceil(lastMs - nowMs));
      const journal = { allMs: this.#journalAt(allMs), endMs: this.#journalAt(nowMs + leftMs), serial: this.#serial };
      return {
        times: { leftMs, clusterMs: clock.clusterMs() + leftMs, journal },
        saved: () => {
          end.savedMs = ownEndMs;
          all.savedMs = ownAllMs;
          this.#lead = lead;
          this.keys.inherit(unknown, nowMs);
        },
      };
    };
  }

  /** Resolves with an error message if the write failed. */
  async writeKeys(file: ClaimsFile): Promise<string | undefined> {
    if (!this.keys.hasChanges) return undefined;
    const { keys, isWhole } = this.keys.begin(this.#clock.monotonicMs());
    const entries = keys.map(([hash, ms]) => [hash, this.#journalAt(ms)] as const);
    const fault = await file.writeKeys({ isWhole, keys: entries }, this.#serial + 1);
    if (fault === undefined) this.#serial++;
    this.keys.finish(fault === undefined);
    return fault;
  }

  #journalAt(monotonicMs: number): number {
    return Math.max(0, Math.ceil(monotonicMs + this.#journalLeadMs));
  }
}
