import type { ClusterClock } from '../cluster-clock.js';
import type { Clock, Log } from '../ports/ports.js';
import { Ticker } from '../timers.js';

/**
 * A node that was a voter. It may restart under a different id, but a new process at its address proves that the old
 * one has exited.
 */
export interface FormerVoter {
  readonly id: string;
  /** Formatted as `host:port`. */
  readonly address: string;
}

/** The voting state that a node keeps across restarts. */
export interface ClaimsRecord {
  /** Time left until all conditional writes that this node voted for have expired. */
  readonly leftMs: number;
  /** The last known voters. */
  readonly voters: readonly FormerVoter[];
}

/** A reading of the machine's clocks. The wall clock can jump. */
export interface Clocks {
  readonly wallMs: number;
  /** Time since the machine booted. */
  readonly upMs: number;
}

/** Returns how much remains of a duration that was recorded at `then`. Uses whichever clock shows less elapsed time. */
export function leftSince(leftMs: number, then: Clocks, now: Clocks): number {
  // If the uptime went down, the machine has rebooted, so only the wall clock can be used.
  const upMs = now.upMs < then.upMs ? Number.POSITIVE_INFINITY : now.upMs - then.upMs;
  const passedMs = Math.max(0, Math.min(now.wallMs - then.wallMs, upMs));
  return Math.max(0, leftMs - passedMs);
}

export interface ClaimsFile {
  /** The record found at startup, or `undefined` if there was none. */
  readonly former: ClaimsRecord | undefined;
  /** Resolves with an error message if the write failed. Never rejects. */
  write(record: ClaimsRecord): Promise<string | undefined>;
}

/** The saved expiry time is padded by this much, so that the record needn't be rewritten after every vote. */
const AHEAD_MS = 10_000;
/** Interval between retries while the record can't be written. */
const RETRY_MS = 1000;

type MemoryClock = Clock & Pick<ClusterClock, 'wallMs'>;

/**
 * Saves the voter list and the expiry of this node's votes in the data directory.
 *
 * A restarted process has forgotten its earlier votes. If no other node can supply them, nothing may be decided until
 * they have all expired. Otherwise a claim could be granted twice. The node must also wait while the other voters may
 * still be deciding without it. So a node votes for a value only after it has saved a record that outlasts the value.
 */
export class ClaimsMemory {
  readonly #clock: MemoryClock;
  readonly #log: Log;
  readonly #file: ClaimsFile | undefined;
  #former: ClaimsRecord | undefined;
  /** Monotonic time at which this process started. `#coveredMs` and `#wantedMs` are monotonic too. */
  readonly #startedMs: number;
  /** When the saved record expires. */
  #coveredMs = Number.NEGATIVE_INFINITY;
  /** The earliest time at which the next record may expire. */
  #wantedMs = Number.NEGATIVE_INFINITY;
  /** Offset of the wall clock from monotonic time when the record was last written. */
  #leadMs = 0;
  #voters: readonly FormerVoter[];
  #writing: Promise<void> | undefined;
  /** Why the last write failed. */
  #fault: string | undefined;
  readonly #retries: Ticker;
  #isStopped = false;

  constructor({ clock, log }: { readonly clock: MemoryClock; readonly log: Log }, file: ClaimsFile | undefined) {
    this.#clock = clock;
    this.#log = log;
    this.#retries = new Ticker(clock, RETRY_MS, () => void this.#write());
    this.#file = file;
    this.#former = file?.former;
    this.#voters = file?.former?.voters ?? [];
    this.#startedMs = clock.monotonicMs();
  }

  /** True only if this node has certainly never voted before. */
  get isNew(): boolean {
    return this.#file !== undefined && this.#file.former === undefined;
  }

  /** Time until everything that the previous process voted for has expired. */
  get leftMs(): number {
    return Math.max(0, this.#startedMs + (this.#former?.leftMs ?? 0) - this.#clock.monotonicMs());
  }

  /** The last voters known to the previous process. They may still be running. */
  get formerVoters(): readonly FormerVoter[] {
    return this.#former?.voters ?? [];
  }

  /** True from a failed write until a retry succeeds. */
  get isFailing(): boolean {
    return this.#fault !== undefined;
  }

  /** May be called again after `stop`. */
  start(): void {
    this.#isStopped = false;
    if (this.isFailing) this.#retries.start();
  }

  stop(): void {
    this.#isStopped = true;
    this.#retries.stop();
  }

  /** Discards the previous process's record at the operator's request. */
  forget(): void {
    this.#former = undefined;
  }

  knows(voters: readonly FormerVoter[]): void {
    this.#voters = voters;
    void this.#write();
  }

  /**
   * Whether the saved record lasts at least another `leftMs`. Starts saving a new record if it doesn't, or soon won't.
   * The record expires by the wall clock, so a forward clock jump shortens it.
   */
  covers(leftMs: number): boolean {
    if (this.#file === undefined) return true;
    const nowMs = this.#clock.monotonicMs();
    const setMs = Math.max(0, this.#clock.wallMs() - nowMs - this.#leadMs);
    const untilMs = nowMs + leftMs + setMs;
    if (untilMs + AHEAD_MS / 2 > this.#coveredMs) {
      this.#wantedMs = Math.max(this.#wantedMs, nowMs + leftMs + AHEAD_MS);
      if (!this.isFailing) void this.#write();
    }
    return untilMs <= this.#coveredMs;
  }

  /** Rewrites the record to find out whether the disk works. */
  async canSave(): Promise<boolean> {
    if (!this.isFailing) await this.#write();
    return !this.isFailing;
  }

  #write(): Promise<void> | undefined {
    this.#writing ??= this.#file && this.#writeTo(this.#file);
    return this.#writing;
  }

  async #writeTo(file: ClaimsFile): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    // The new record must also outlast the previous process's votes, because this process may exit before they expire.
    const untilMs = Math.max(this.#wantedMs, nowMs + this.leftMs, this.#coveredMs);
    const voters = this.#voters;
    const leadMs = this.#clock.wallMs() - nowMs;
    const fault = await file.write({ leftMs: untilMs - nowMs, voters });
    this.#writing = undefined;
    if (fault !== undefined) return this.#failed(fault);
    if (this.isFailing) this.#log.info('the data directory is writable again; this node votes for new claims');
    this.#fault = undefined;
    this.#retries.stop();
    this.#coveredMs = untilMs;
    this.#leadMs = leadMs;
    if (voters !== this.#voters || this.#wantedMs - AHEAD_MS / 2 > untilMs) void this.#write();
  }

  #failed(reason: string): void {
    const isNews = reason !== this.#fault;
    this.#fault = reason;
    if (this.#isStopped) return;
    if (isNews) this.#log.error('cannot save votes; this node will not vote for new claims until it can', { reason });
    this.#retries.start();
  }
}
