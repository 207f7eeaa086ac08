import type { ClusterClock } from '../cluster-clock.js';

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
  /** Never rejects. If the write fails, the record is lost when the process exits. */
  write(record: ClaimsRecord): Promise<void>;
}

/** The saved expiry time is padded by this much, so that the record needn't be rewritten after every vote. */
const AHEAD_MS = 10_000;

/**
 * Saves the voter list and the expiry of this node's votes in the data directory.
 *
 * A restarted process has forgotten its earlier votes. If no other node can supply them, nothing may be decided until
 * they have all expired. Otherwise a claim could be granted twice. The node must also wait while the other voters may
 * still be deciding without it.
 */
export class ClaimsMemory {
  readonly #clock: Pick<ClusterClock, 'monotonicMs' | 'wallMs'>;
  readonly #file: ClaimsFile | undefined;
  #former: ClaimsRecord | undefined;
  /** Monotonic time at which this process started. `#coveredMs` is monotonic too. */
  readonly #startedMs: number;
  #coveredMs = Number.NEGATIVE_INFINITY;
  /** Offset of the wall clock from monotonic time when the record was last written. */
  #leadMs = 0;
  #voters: readonly FormerVoter[];
  #isWriting = false;

  constructor(clock: Pick<ClusterClock, 'monotonicMs' | 'wallMs'>, file: ClaimsFile | undefined) {
    this.#clock = clock;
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

  /** Discards the previous process's record at the operator's request. */
  forget(): void {
    this.#former = undefined;
  }

  knows(voters: readonly FormerVoter[]): void {
    this.#voters = voters;
    void this.#write(0);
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
    if (untilMs + AHEAD_MS / 2 > this.#coveredMs) void this.#write(leftMs + AHEAD_MS);
    return untilMs <= this.#coveredMs;
  }

  async #write(leftMs: number): Promise<void> {
    if (this.#isWriting || this.#file === undefined) return;
    this.#isWriting = true;
    const nowMs = this.#clock.monotonicMs();
    // The new record must also outlast the previous process's votes, because this process may exit before they expire.
    const untilMs = Math.max(nowMs + leftMs, nowMs + this.leftMs, this.#coveredMs);
    const voters = this.#voters;
    const leadMs = this.#clock.wallMs() - nowMs;
    await this.#file.write({ leftMs: untilMs - nowMs, voters });
    this.#coveredMs = untilMs;
    this.#leadMs = leadMs;
    this.#isWriting = false;
    if (voters !== this.#voters) void this.#write(0);
  }
}
