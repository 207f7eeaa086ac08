// This folder holds what a voter must remember. Say A, B and C vote, and a client takes a lock for an hour:
//
// 1. Before A and B accept, `ClaimsMemory` saves the key's hash and the end of that hour in their data directories.
//    The value itself is only in memory, in their `Registers`. C misses the vote.
// 2. All three lose power. B and C return ten minutes later, with empty registers.
// 3. B's files say that the key may be held for another 50 minutes. B passes that on to C as one of its `Blocks`.
// 4. B and C refuse claims on that key until the hour is over, and grant claims on all other keys.
//
// Without data directories, nobody could tell which key was held. See `src/consensus/README.md` for what is blocked then.

import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Clock, Log, Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import {
  compareEras,
  compareLists,
  electorsOf,
  FIRST_LONGEST_S,
  isIn,
  type ListName,
  type Testimony,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import { type Ballot, type Decided, holdLeftMs, type Scope } from '../../wire/votes.js';
import { Blocks, type KeyHash } from './blocks.js';
import { DiskHealth } from './disk-health.js';
import { type JournalWrite, SavedKeys } from './saved-keys.js';

/** A node that was a voter. */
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
  /** The proposal that the node had accepted before an unproven one. Missing voters may have elected it. */
  readonly overruled?: VoterList | undefined;
}

/** Returns the last accepted proposal under which locks could be granted. */
export function provenProposalOf(promised: Promised | undefined): VoterList | undefined {
  return promised?.accepted?.next.unproven ? promised.overruled : promised?.accepted?.next;
}

/**
 * How much history a record covers under its list and under the previous list. A record from 0.2 has no scopes, and
 * counts as a `share` of its list.
 */
export interface Scopes {
  readonly current?: Scope | undefined;
  readonly previous?: Scope | undefined;
}

/** The voting state that a node keeps across restarts. Nodes of 0.1 save only `leftMs` and `voters`. */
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
  readonly testimony?: Testimony | undefined;
  readonly scopes?: Scopes | undefined;
  /** The instances of the voters that had exited or were stopping when this node stopped. */
  readonly gone?: readonly string[] | undefined;
  /**
   * Set if the journal names the keys that matter after `allMs`. The journal has its own clock, which never jumps and
   * reads `endMs` when `leftMs` runs out. `serial` is the number of the journal's last finished write.
   */
  readonly journal?: { readonly allMs: number; readonly endMs: number; readonly serial: number } | undefined;
}

/** A key and the decision that this node has voted for or is about to. */
interface Row {
  readonly key: string;
  readonly decided?: Decided | undefined;
}

/** A reading of the machine's clocks. The wall clock can jump. */
export interface Clocks {
  readonly wallMs: number;
  /** Time since the machine booted. */
  readonly upMs: number;
}

/** Returns how much remains of a duration that was recorded at `then`. Uses whichever clock shows less elapsed time. */
export function leftSince(leftMs: number, then: Clocks, now: Clocks): number {
  // If the uptime went down, the machine has rebooted. Nothing proves how long it was off, because its clock may be wrong.
  const upMs = now.upMs < then.upMs ? now.upMs : now.upMs - then.upMs;
  const passedMs = Math.max(0, Math.min(now.wallMs - then.wallMs, upMs));
  return Math.max(0, leftMs - passedMs);
}

export interface ClaimsFile {
  /** The record found at startup, or `undefined` if there was none. */
  readonly former: ClaimsRecord | undefined;
  /** The journal found at startup, as a time per hash. `undefined` if it is missing or damaged. */
  readonly formerKeys: ReadonlyMap<number, number> | undefined;
  /** Resolves with an error message if the write failed. Never rejects. */
  write(record: ClaimsRecord): Promise<string | undefined>;
  /** Like `write`, for the journal. The times are on the journal's clock, and 0 frees a key. */
  writeKeys(write: JournalWrite, serial: number): Promise<string | undefined>;
}

/** The saved expiry time is padded by this much, so that the record needn't be rewritten after every vote. */
const AHEAD_MS = 10_000;
/**
 * A value that lives longer than this is saved by key. The others share one time, so that they don't wait for the disk.
 */
const SHORT_MS = (FIRST_LONGEST_S + 1) * 1000;
/** Makes up for rounding when a record has no padding. */
const ROUNDING_MS = 2;
/** A freed key waits this long to share a write with others. After a crash in that time, it is blocked needlessly. */
const FREE_MS = 20;
/** Minimum interval between two writes that only test the disk. */
const CHECK_MS = 3000;

/** A node with a voter list tests its disk this often, so that `status` and `next` know of a fault before a claim does. */
const IDLE_CHECK_MS = 10_000;
/** Number of recent processes to keep in the record, in addition to those on its lists. */
const RECENT_INSTANCES = 8;

type MemoryClock = Clock & Pick<ClusterClock, 'wallMs' | 'clusterMs' | 'follow'>;

/**
 * A saved upper bound on when votes expire, in monotonic time. It is set `AHEAD_MS` later than needed, so that most
 * votes don't have to wait for a disk write.
 */
class Horizon {
  savedMs = Number.NEGATIVE_INFINITY;
  /** The next write must save at least this time. */
  wantedMs = Number.NEGATIVE_INFINITY;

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

  reset(wantedMs: number): void {
    this.savedMs = Number.NEGATIVE_INFINITY;
    this.wantedMs = wantedMs;
  }
}

/**
 * Saves the voter list, this node's promises about the next list, and the expiry of its votes in the data directory.
 *
 * A restarted process has forgotten its earlier votes. If no other node can supply them, nothing may be decided until
 * they have all expired. Otherwise a claim could be granted twice. So a node votes for a value only after it has
 * saved a record that outlasts the value. A long-lived value blocks only its own key, whose hash goes into a journal.
 */
export class ClaimsMemory {
  readonly disk: DiskHealth;
  readonly #clock: MemoryClock;
  readonly #file: ClaimsFile | undefined;
  #former: ClaimsRecord | undefined;
  readonly #hashOf: KeyHash;
  /** What the previous process voted for. */
  #formerBlocks: Blocks;
  #isRestored = false;
  /** The journal's clock minus monotonic time. */
  readonly #journalLeadMs: number;
  /** When all of this process's votes have expired. */
  readonly #end = new Horizon();
  /** When this process's votes have expired, not counting the keys in the journal. */
  readonly #all = new Horizon();
  readonly #keys = new SavedKeys();
  /** The number of the journal's last finished write. */
  #serial: number;
  /** Offset of the wall clock from monotonic time when the record was last written. */
  #leadMs = 0;
  /** The same offset for cluster time. */
  #clusterLeadMs = 0;
  #list: VoterList | undefined;
  /** Keys that may have a decision that this process doesn't know. They must stay blocked after a restart. */
  #unknown: readonly Blocks[];
  #instances: readonly string[];
  #promised: Promised | undefined;
  #testimony: Testimony | undefined;
  /** The value of `#changes` from which the record has the current era. */
  #eraAt = 0;
  #scopes: Scopes = {};
  #gone: ClaimsRecord['gone'];
  /** Counts the changes to the list and the promise. `#savedChanges` of them are on disk. */
  #changes = 0;
  #savedChanges = 0;
  /** The value of `#changes` when the saved times were last discarded. */
  #resetAt = 0;
  /** Set during a write. Resolves when that write ends or hangs. */
  #writing: Promise<void> | undefined;
  readonly #idleChecks: Ticker;
  #freeing: Timer | undefined;
  #checkedMs = Number.NEGATIVE_INFINITY;

  /** @param instance identifies this process */
  constructor(
    { clock, log }: { readonly clock: MemoryClock; readonly log: Log },
    file: ClaimsFile | undefined,
    instance: string,
    hashOf: KeyHash,
  ) {
    this.#clock = clock;
    this.disk = new DiskHealth({ clock, log }, () => void this.#write());
    this.#idleChecks = new Ticker(clock, IDLE_CHECK_MS, () => this.#list && this.checkDisk());
    this.#file = file;
    this.#former = file?.former;
    this.#instances = [instance];
    this.#hashOf = hashOf;
    const { clusterMs = 0, leftMs = 0, journal } = file?.former ?? {};
    const endMs = clock.monotonicMs() + leftMs;
    this.#journalLeadMs = (journal?.endMs ?? leftMs) - endMs;
    this.#serial = journal?.serial ?? 0;
    const ownOf = (ms: number): number => Math.min(endMs, ms - this.#journalLeadMs);
    const keys = file?.formerKeys && new Map([...file.formerKeys].map(([hash, ms]) => [hash, ownOf(ms)]));
    this.#formerBlocks = journal && keys ? Blocks.of(ownOf(journal.allMs), keys) : Blocks.of(endMs);
    this.#unknown = [this.#formerBlocks];
    this.#keys.inherit(this.#unknown, clock.monotonicMs());
    // The old cluster time may have been ahead of every wall clock, and fencing numbers must not go back.
    if (clusterMs > leftMs) clock.follow({ ms: Math.floor(clusterMs - leftMs), logical: 0 });
  }

  /** Takes over the previous process's list and promise, and returns them. Call it only if the cluster is the same. */
  restore(): Pick<ClaimsRecord, 'list' | 'promised' | 'instances' | 'gone'> {
    const { list, promised, instances = [], gone, testimony } = this.#file?.former ?? {};
    this.#list = list;
    this.#isRestored = list !== undefined;
    this.#promised = promised;
    this.#testimony = testimony;
    this.#instances = [...this.#instances, ...instances];
    this.#scopes = this.formerScopes;
    this.#gone = gone;
    return { list, promised, instances, gone };
  }

  /** Whether the voter is this process, or an earlier process whose promises this one has taken over. */
  isOwn({ instance }: Voter): boolean {
    return this.#instances.includes(instance);
  }

  /** `undefined` until the current era is on disk, because a restart would take this node back to its last list. */
  get testimony(): Testimony | undefined {
    return this.hasFile && this.#savedChanges < this.#eraAt ? undefined : (this.#testimony ?? { instances: [] });
  }

  get hasFile(): boolean {
    return this.#file !== undefined;
  }

  get formerScopes(): Scopes {
    return this.#file?.former?.scopes ?? {};
  }

  get hasFormerList(): boolean {
    return this.#file?.former?.list !== undefined;
  }

  /** True only if this node has certainly never voted before. */
  get isNew(): boolean {
    return this.#file !== undefined && this.#file.former === undefined;
  }

  /** The keys on which the previous process may have voted for a value that is still alive. */
  get formerBlocks(): Blocks {
    return this.#formerBlocks;
  }

  /** Time until everything that the previous process voted for has expired. No first list may start before. */
  get leftMs(): number {
    return Math.max(0, this.#formerBlocks.endMs - this.#clock.monotonicMs());
  }

  /** The last voters known to the previous process. They may still be running. */
  get formerVoters(): readonly FormerVoter[] {
    return this.#former?.voters ?? [];
  }

  /** Whether the last write succeeded. Also starts a test write, because an idle node's last write may be old. */
  checkDisk(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#checkedMs >= CHECK_MS) {
      this.#checkedMs = nowMs;
      void this.#save();
    }
    return !this.disk.isFailing;
  }

  /** May be called again after `stop`. */
  start(): void {
    this.disk.start();
    if (this.hasFile) this.#idleChecks.start();
  }

  stop(): void {
    this.#idleChecks.stop();
    this.#freeing?.cancel();
    this.#freeing = undefined;
    this.disk.stop();
  }

  /** Called when an operator declares that no earlier claims are still held. This process's own votes still count. */
  forget(): void {
    this.#former = undefined;
    this.#formerBlocks = Blocks.NONE;
    this.#unknown = [];
    this.#changes++;
  }

  /**
   * Saves the current list and the keys that are blocked under it.
   *
   * @param blocks the keys that may have a decision that this node hasn't learned
   * @param isWhole true if this node has learned all other decisions, so the previous process's votes no longer matter
   */
  knows(list: VoterList, blocks: readonly Blocks[], isWhole = false, scopes: Scopes = {}): void {
    if (this.#list !== undefined && compareEras(this.#list.era, list.era) !== 0) this.#testify(this.#list);
    this.#scopes = scopes;
    this.#list = list;
    if (isWhole && this.#isRestored) this.#formerBlocks = Blocks.NONE;
    // Keep the previous process's blocks on disk, in case this process also exits before they end.
    this.#unknown = [this.#formerBlocks, ...blocks];
    void this.#save();
  }

  #testify(last: VoterList): void {
    const promised = this.#promised && compareLists(this.#promised.after, last) === 0 ? this.#promised : undefined;
    this.#testimony = { last, accepted: provenProposalOf(promised), instances: this.#instances };
    this.#eraAt = ++this.#changes;
  }

  /**
   * Before a shutdown, narrows the record to the values in `rows`, which must be all of this node's votes. After the
   * restart, every other key is free at once. Never rejects.
   */
  async keepOnly(rows: Iterable<Row>, gone?: ClaimsRecord['gone']): Promise<void> {
    if (this.#file === undefined || this.#list === undefined) return;
    this.#gone = gone;
    const keys = new Map<number, number>();
    const nowMs = this.#clock.monotonicMs();
    for (const { key, decided } of rows) {
      const leftMs = holdLeftMs(decided, this.#clock.nowMs());
      if (leftMs <= 0) continue;
      const hash = this.#hashOf(key);
      keys.set(hash, Math.max(keys.get(hash) ?? nowMs, nowMs + leftMs + ROUNDING_MS));
    }
    // Cluster time must pass this moment before the next process votes, or a fencing number could repeat.
    this.#all.reset(nowMs + ROUNDING_MS);
    this.#end.reset([...keys.values()].reduce((latestMs, ms) => Math.max(latestMs, ms), nowMs));
    this.#keys.reset(keys);
    this.#resetAt = ++this.#changes;
    await this.#save();
  }

  /** Saves a promise. Resolves with true once it is on disk, or at once if there is no data directory. */
  promises(promised: Promised): Promise<boolean> {
    this.#promised = promised;
    return this.#save();
  }

  /** Resolves when the latest changes are on disk, or have failed. */
  async flush(): Promise<void> {
    while (this.#writing !== undefined && !this.disk.isFailing && this.#savedChanges < this.#changes)
      await this.#writing;
  }

  /**
   * Whether the disk has a record that outlasts the values in `rows`. Starts saving one if it doesn't, or soon won't.
   * A value counts only while somebody may hold it, so counters and waiting tasks need no record.
   *
   * The record expires by the wall clock, so a forward clock jump shortens it. So does a jump of cluster time, because
   * the record must be ahead of every fencing number.
   */
  covers(rows: readonly Row[]): boolean {
    if (this.#file === undefined) return true;
    const nowMs = this.#clock.monotonicMs();
    const setMs = Math.max(
      0,
      this.#clock.wallMs() - nowMs - this.#leadMs,
      this.#clock.clusterMs() - nowMs - this.#clusterLeadMs,
    );
    let [hasValues, isCovered] = [false, true];
    for (const { key, decided } of rows) {
      const leftMs = holdLeftMs(decided, this.#clock.nowMs());
      if (leftMs <= 0) continue;
      const [untilMs, isLong] = [nowMs + leftMs, leftMs > SHORT_MS];
      const checks = [
        this.#end.covers(untilMs, setMs),
        this.#all.covers(isLong ? nowMs : untilMs, setMs),
        !isLong || this.#keys.covers(this.#hashOf(key), untilMs + setMs, untilMs + AHEAD_MS),
      ];
      hasValues = true;
      isCovered &&= !checks.includes(false);
    }
    if (hasValues && setMs > AHEAD_MS / 2) this.#changes++;
    if (hasValues) this.#writeIfDue();
    return isCovered;
  }

  /** Resolves once `covers` is true, or the disk has failed. */
  async cover(rows: readonly Row[], signal: { readonly aborted: boolean }): Promise<void> {
    while (!signal.aborted && !this.disk.isFailing && !this.covers(rows)) await (this.#writing ?? this.#save());
  }

  /** Takes the key out of the journal, unless this node's last vote on it is still a long-lived value. */
  release({ key, decided }: Row): void {
    if (this.#keys.isEmpty || holdLeftMs(decided, this.#clock.nowMs()) > SHORT_MS) return;
    // A long-lived value may now be close to expiry. Keep its journal entry until the time for all keys covers it.
    if (!this.covers([{ key, decided }])) return;
    this.#keys.release(this.#hashOf(key));
    this.#writeIfDue();
  }

  get #isRecordDue(): boolean {
    return this.#savedChanges < this.#changes || this.#end.isDue || this.#all.isDue;
  }

  #writeIfDue(): void {
    if (this.disk.isFailing) return;
    if (this.#isRecordDue || this.#keys.isUrgent) return void this.#write();
    if (!this.#keys.hasChanges || this.disk.isStopped) return;
    this.#freeing ??= this.#clock.setTimer(FREE_MS, () => {
      this.#freeing = undefined;
      if (this.#keys.hasChanges) void this.#write();
    });
  }

  async #save(): Promise<boolean> {
    const change = ++this.#changes;
    while (this.#file !== undefined && this.#savedChanges < change) {
      if (this.disk.isFailing) return false;
      await this.#write();
    }
    return true;
  }

  #write(): Promise<void> | undefined {
    this.#writing ??= this.#file && this.disk.watch(this.#writeTo(this.#file));
    return this.#writing;
  }

  async #writeTo(file: ClaimsFile): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    const isRecordDue = this.#isRecordDue || this.disk.isFailing;
    const [unknown, changes] = [this.#unknown, this.#changes];
    const [endMs, allMs] = [this.#end.nextMs, this.#all.nextMs];
    const record = this.#record(endMs, allMs);
    // A crash may leave the old record with the new journal. So keys are added before the record, and dropped after it.
    this.#keys.inherit([...this.#keys.inherited, ...unknown], this.#clock.monotonicMs());
    let fault = await this.#writeKeys(file);
    const nowMs = this.#clock.monotonicMs();
    const [leadMs, clusterLeadMs] = [this.#clock.wallMs() - nowMs, this.#clock.clusterMs() - nowMs];
    if (isRecordDue) fault ??= await file.write(record(nowMs));
    this.#writing = undefined;
    if (fault !== undefined) return this.disk.failed(fault);
    this.disk.succeeded(startMs);
    if (isRecordDue) {
      if (changes >= this.#resetAt) [this.#end.savedMs, this.#all.savedMs] = [endMs, allMs];
      [this.#leadMs, this.#clusterLeadMs] = [leadMs, clusterLeadMs];
      this.#savedChanges = changes;
      this.#keys.inherit(unknown, nowMs);
    }
    this.#writeIfDue();
  }

  async #writeKeys(file: ClaimsFile): Promise<string | undefined> {
    if (!this.#keys.hasChanges) return undefined;
    const { keys, isWhole } = this.#keys.begin(this.#clock.monotonicMs());
    const entries = keys.map(([hash, ms]) => [hash, this.#journalAt(ms)] as const);
    const fault = await file.writeKeys({ isWhole, keys: entries }, this.#serial + 1);
    if (fault === undefined) this.#serial++;
    this.#keys.finish(fault === undefined);
    return fault;
  }

  #journalAt(monotonicMs: number): number {
    return Math.max(0, Math.ceil(monotonicMs + this.#journalLeadMs));
  }

  /** Captures what to save. The returned function builds the record at the moment at which it is written. */
  #record(ownEndMs: number, ownAllMs: number): (nowMs: number) => ClaimsRecord {
    const [list, promised, scopes, testimony] = [this.#list, this.#promised, this.#scopes, this.#testimony];
    const listed = [list, promised?.accepted?.next].flatMap((each) => (each ? electorsOf(each) : []));
    const voters = list?.voters.map(({ id, address }) => ({ id, address })) ?? this.formerVoters;
    const instances = this.#instances.filter((instance, at) => at < RECENT_INSTANCES || isIn(listed, { instance }));
    const allMs = Math.max(ownAllMs, ...this.#unknown.map((blocks) => blocks.allMs));
    const lastMs = Math.max(allMs, ownEndMs, ...this.#unknown.map((blocks) => blocks.endMs));
    return (nowMs) => {
      const leftMs = Math.max(0, Math.ceil(lastMs - nowMs));
      const journal = { allMs: this.#journalAt(allMs), endMs: this.#journalAt(nowMs + leftMs), serial: this.#serial };
      return {
        leftMs,
        voters,
        clusterMs: this.#clock.clusterMs() + leftMs,
        list,
        instances,
        promised,
        testimony,
        scopes,
        gone: this.#gone,
        journal,
      };
    };
  }
}
