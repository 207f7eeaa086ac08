import type { ClusterClock } from '../cluster-clock.js';
import type { Clock, Log } from '../ports/ports.js';
import { Ticker } from '../timers.js';
import { isDeletion } from '../version.js';
import type { Ballot, Decided } from './register.js';
import { isIn, type ListName, type Voter, type VoterList } from './voter-list.js';

/**
 * A node that was a voter. It may restart under a different id, but a new process at its address proves that the old
 * one has exited.
 */
export interface FormerVoter {
  readonly id: string;
  /** Formatted as `host:port`. */
  readonly address: string;
}

/**
 * A node's Paxos state for choosing the successor of the list `after`: its promise, and the proposal it has accepted.
 */
export interface Promised {
  readonly after: ListName;
  readonly ballot: Ballot;
  readonly accepted?: { readonly ballot: Ballot; readonly next: VoterList } | undefined;
}

/** The voting state that a node keeps across restarts. Earlier releases save only `leftMs` and `voters`. */
export interface ClaimsRecord {
  /** Time left until all conditional writes that this node voted for have expired. */
  readonly leftMs: number;
  /** The last known voters. */
  readonly voters: readonly FormerVoter[];
  /** The cluster time at which `leftMs` runs out. No fencing number that this node voted for is higher. */
  readonly clusterMs?: number | undefined;
  /** The latest list that this node knew. */
  readonly list?: VoterList | undefined;
  /** The instances of the processes whose promises are in this record, the latest first. */
  readonly instances?: readonly string[] | undefined;
  readonly promised?: Promised | undefined;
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

/** Number of recent processes to keep in the record, in addition to those on its lists. */
const RECENT_INSTANCES = 8;

type MemoryClock = Clock & Pick<ClusterClock, 'wallMs' | 'clusterMs' | 'follow'>;

/**
 * Saves the voter list, this node's promises about the next list, and the expiry of its votes in the data directory.
 *
 * A restarted process has forgotten its earlier votes. If no other node can supply them, nothing may be decided until
 * they have all expired. Otherwise a claim could be granted twice. So a node votes for a value only after it has
 * saved a record that outlasts the value.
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
  /** The same offset for cluster time. */
  #clusterLeadMs = 0;
  #list: VoterList | undefined;
  /** Monotonic time until which decisions may exist that this node, as a voter of `#list`, hasn't learned. */
  #clearMs = Number.NEGATIVE_INFINITY;
  #instances: readonly string[];
  #promised: Promised | undefined;
  /** Counts the changes to the list and the promise. `#savedChanges` of them are on disk. */
  #changes = 0;
  #savedChanges = 0;
  /** The value of `#changes` after the last `forget`. */
  #forgottenAt = 0;
  #writing: Promise<void> | undefined;
  /** Why the last write failed. */
  #fault: string | undefined;
  readonly #retries: Ticker;
  #isStopped = false;

  /** @param instance identifies this process */
  constructor(
    { clock, log }: { readonly clock: MemoryClock; readonly log: Log },
    file: ClaimsFile | undefined,
    instance: string,
  ) {
    this.#clock = clock;
    this.#log = log;
    this.#retries = new Ticker(clock, RETRY_MS, () => void this.#write());
    this.#file = file;
    this.#former = file?.former;
    this.#instances = [instance];
    this.#startedMs = clock.monotonicMs();
    // The old cluster time may have been ahead of every wall clock, and fencing numbers must not go back.
    const { clusterMs = 0, leftMs = 0 } = file?.former ?? {};
    if (clusterMs > leftMs) clock.follow({ ms: Math.floor(clusterMs - leftMs), logical: 0 });
  }

  /** Takes over the previous process's list and promise, and returns them. Call it only if the cluster is the same. */
  restore(): Pick<ClaimsRecord, 'list' | 'promised'> {
    const { list, promised, instances = [] } = this.#file?.former ?? {};
    this.#list = list;
    this.#promised = promised;
    this.#instances = [...this.#instances, ...instances];
    return { list, promised };
  }

  /** Whether the voter is this process, or an earlier process whose promises this one has taken over. */
  isOwn({ instance }: Voter): boolean {
    return this.#instances.includes(instance);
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

  /** Called when an operator declares that no claims are still held. */
  forget(): void {
    this.#former = undefined;
    this.#coveredMs = Number.NEGATIVE_INFINITY;
    this.#wantedMs = Number.NEGATIVE_INFINITY;
    this.#forgottenAt = ++this.#changes;
  }

  /** @param clearMs the monotonic time until which decisions may exist that this node hasn't learned */
  knows(list: VoterList, clearMs: number): void {
    this.#list = list;
    this.#clearMs = clearMs;
    void this.#save();
  }

  /** Saves a promise. Resolves with true once it is on disk, or at once if there is no data directory. */
  promises(promised: Promised): Promise<boolean> {
    this.#promised = promised;
    return this.#save();
  }

  /** Resolves when the latest changes are on disk, or have failed. */
  async flush(): Promise<void> {
    while (this.#writing !== undefined && this.#savedChanges < this.#changes) await this.#writing;
  }

  /**
   * Like `covers`, for the values in `rows`. Deletions and expired values need no record, because nobody holds them.
   */
  coversAll(rows: readonly { readonly decided?: Decided | undefined }[]): boolean {
    let lastMs = 0;
    for (const { decided } of rows) {
      if (decided !== undefined && !isDeletion(decided.version)) lastMs = Math.max(lastMs, decided.expiresAtMs);
    }
    const leftMs = lastMs - this.#clock.nowMs();
    return leftMs <= 0 || this.covers(leftMs);
  }

  /**
   * Whether the saved record lasts at least another `leftMs`. Starts saving a new record if it doesn't, or soon won't.
   * The record expires by the wall clock, so a forward clock jump shortens it. So does a jump of cluster time, because
   * the record must be ahead of every fencing number.
   */
  covers(leftMs: number): boolean {
    if (this.#file === undefined) return true;
    const nowMs = this.#clock.monotonicMs();
    const setMs = Math.max(
      0,
      this.#clock.wallMs() - nowMs - this.#leadMs,
      this.#clock.clusterMs() - nowMs - this.#clusterLeadMs,
    );
    const untilMs = nowMs + leftMs + setMs;
    if (untilMs + AHEAD_MS / 2 > this.#coveredMs) {
      this.#wantedMs = Math.max(this.#wantedMs, nowMs + leftMs + AHEAD_MS);
      if (!this.isFailing) void this.#write();
    }
    return untilMs <= this.#coveredMs;
  }

  async #save(): Promise<boolean> {
    const change = ++this.#changes;
    while (this.#file !== undefined && this.#savedChanges < change) {
      if (this.isFailing) return false;
      await this.#write();
    }
    return true;
  }

  #write(): Promise<void> | undefined {
    this.#writing ??= this.#file && this.#writeTo(this.#file);
    return this.#writing;
  }

  async #writeTo(file: ClaimsFile): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    // The new record must also outlast the previous process's votes, because this process may exit before they expire.
    const untilMs = Math.max(this.#wantedMs, nowMs + this.leftMs, this.#coveredMs);
    const changes = this.#changes;
    const leadMs = this.#clock.wallMs() - nowMs;
    const clusterLeadMs = this.#clock.clusterMs() - nowMs;
    const fault = await file.write(this.#record(Math.max(untilMs, this.#clearMs) - nowMs));
    this.#writing = undefined;
    if (fault !== undefined) return this.#failed(fault);
    if (this.isFailing) this.#log.info('the data directory is writable again; this node votes for new claims');
    this.#fault = undefined;
    this.#retries.stop();
    if (changes >= this.#forgottenAt) this.#coveredMs = untilMs;
    this.#leadMs = leadMs;
    this.#clusterLeadMs = clusterLeadMs;
    this.#savedChanges = changes;
    if (changes < this.#changes || this.#wantedMs - AHEAD_MS / 2 > untilMs) void this.#write();
  }

  #record(leftMs: number): ClaimsRecord {
    const [list, promised] = [this.#list, this.#promised];
    const listed = [...(list?.voters ?? []), ...(promised?.accepted?.next.voters ?? [])];
    return {
      leftMs,
      voters: list?.voters.map(({ id, address }) => ({ id, address })) ?? this.formerVoters,
      clusterMs: this.#clock.clusterMs() + Math.ceil(leftMs),
      list,
      instances: this.#instances.filter((instance, at) => at < RECENT_INSTANCES || isIn(listed, { instance })),
      promised,
    };
  }

  #failed(reason: string): void {
    const isNews = reason !== this.#fault;
    this.#fault = reason;
    if (this.#isStopped) return;
    if (isNews) this.#log.error('cannot save votes; this node will not vote for new claims until it can', { reason });
    this.#retries.start();
  }
}
