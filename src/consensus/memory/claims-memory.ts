// This folder holds what a voter must remember. Say A, B and C vote, and a client takes a lock for an hour:
//
// 1. Before A and B accept, `ClaimsMemory` saves the key's hash and the end of that hour in their data directories.
//    The value itself is only in memory, in their `Registers`. C misses the vote.
// 2. All three crash. B and C restart ten minutes later, with empty registers.
// 3. B's files say that the key may be held for another 50 minutes. B passes that on to C as one of its `Blocks`.
// 4. B and C refuse claims on that key until the hour is over, and grant claims on all other keys.
//
// If B's machine was switched off, only the time since its boot counts, because its clock may have jumped.
// Without data directories, nobody could tell which key was held. See `src/consensus/README.md` for what is blocked then.

import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Clock, Log, Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Testimony, Voter, VoterList } from '../../wire/voter-list.js';
import type { Blocks, KeyHash } from './blocks.js';
import type { ClaimsFile, ClaimsRecord, FormerVoter, Promised, Scopes } from './claims-record.js';
import { DiskHealth } from './disk-health.js';
import {
  firstKnowledge,
  formerBlocksOf,
  formerVotersOf,
  type Knowledge,
  type KnowledgeEvent,
  nextKnowledge,
  recordOf,
  unknownOf,
} from './knowledge.js';
import { type Row, SavedTimes, type TimesClock } from './saved-times.js';

/** A freed key waits this long to share a write with others. After a crash in that time, it is blocked needlessly. */
const FREE_MS = 20;
/** Minimum interval between two writes that only test the disk. */
const CHECK_MS = 3000;

/** A node with a voter list tests its disk this often, so that `status` and `next` know of a fault before a claim does. */
const IDLE_CHECK_MS = 10_000;

type MemoryClock = Clock & TimesClock & Pick<ClusterClock, 'follow'>;

/**
 * Saves the voter list, this node's promises about the next list, and the expiry of its votes in the data directory.
 *
 * A restarted process has forgotten its earlier votes. If no other node can supply them, nothing may be decided until
 * they have all expired. Otherwise a claim could be granted twice. So a node votes for a value only after it has
 * saved a record that outlasts the value. A long-lived value blocks only its own key, whose hash goes into a journal.
 *
 * `Knowledge` is what this node knows, and `SavedTimes` is what the disk blocks. This class decides when to write them.
 */
export class ClaimsMemory {
  readonly disk: DiskHealth;
  readonly #clock: MemoryClock;
  readonly #file: ClaimsFile | undefined;
  readonly #times: SavedTimes;
  #known: Knowledge;
  /** Counts the reasons to write the record. `#savedChanges` of them are on disk. */
  #changes = 0;
  #savedChanges = 0;
  /** The value of `#changes` from which the record has the current era. */
  #eraAt = 0;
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
    this.#idleChecks = new Ticker(clock, IDLE_CHECK_MS, () => this.#known.list && this.checkDisk());
    this.#file = file;
    this.#times = new SavedTimes(clock, file, hashOf);
    const { clusterMs = 0, leftMs = 0, voters = [] } = file?.former ?? {};
    this.#known = firstKnowledge(instance, voters, this.#times.former);
    // The old cluster time may have been ahead of every wall clock, and fencing numbers must not go back.
    if (clusterMs > leftMs) clock.follow({ ms: Math.floor(clusterMs - leftMs), logical: 0 });
  }

  /** Takes over the previous process's list and promise, and returns them. Call it only if the cluster is the same. */
  restore(): Pick<ClaimsRecord, 'list' | 'promised' | 'instances' | 'gone'> {
    const record = this.#file?.former ?? {};
    this.#apply({ kind: 'restored', record });
    return record;
  }

  /** Whether the voter is this process, or an earlier process whose promises this one has taken over. */
  isOwn({ instance }: Voter): boolean {
    return this.#known.instances.includes(instance);
  }

  /** `undefined` until the current era is on disk, because a restart would take this node back to its last list. */
  get testimony(): Testimony | undefined {
    return this.hasFile && this.#savedChanges < this.#eraAt ? undefined : (this.#known.testimony ?? { instances: [] });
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
    return formerBlocksOf(this.#known);
  }

  /** Time until everything that the previous process voted for has expired. No first list may start before. */
  get leftMs(): number {
    return Math.max(0, this.formerBlocks.endMs - this.#clock.monotonicMs());
  }

  /** The last voters known to the previous process. They may still be running. */
  get formerVoters(): readonly FormerVoter[] {
    return formerVotersOf(this.#known);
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
    this.#apply({ kind: 'declared-free' });
    this.#changes++;
  }

  /**
   * Saves the current list and the keys that are blocked under it.
   *
   * @param unlearned the keys that may have a decision that this node hasn't learned
   * @param isWhole true if this node has learned all other decisions, so the previous process's votes no longer matter
   */
  knows(list: VoterList, unlearned: readonly Blocks[], isWhole = false, scopes: Scopes = {}): void {
    const { testimony } = this.#known;
    this.#apply({ kind: 'listed', list, unlearned, isWhole, scopes });
    if (this.#known.testimony !== testimony) this.#eraAt = ++this.#changes;
    void this.#save();
  }

  /**
   * Before a shutdown, narrows the record to the values in `rows`, which must be all of this node's votes. After the
   * restart, every other key is free at once. Never rejects.
   */
  async keepOnly(rows: Iterable<Row>, gone?: ClaimsRecord['gone']): Promise<void> {
    if (this.#file === undefined || this.#known.list === undefined) return;
    this.#apply({ kind: 'stopping', gone });
    this.#times.narrowTo(rows);
    await this.#save();
  }

  /** Saves a promise. Resolves with true once it is on disk, or at once if there is no data directory. */
  promises(promised: Promised): Promise<boolean> {
    this.#apply({ kind: 'promised', promised });
    return this.#save();
  }

  /** Resolves when the latest changes are on disk, or have failed. */
  async flush(): Promise<void> {
    while (this.#writing !== undefined && !this.disk.isFailing && this.#savedChanges < this.#changes)
      await this.#writing;
  }

  /** Whether the disk has a record that outlasts the values in `rows`. Starts saving one if it doesn't, or soon won't. */
  covers(rows: readonly Row[]): boolean {
    const found = this.#file && this.#times.check(rows);
    if (found === undefined) return true;
    if (found.hasJumped) this.#changes++;
    this.#writeIfDue();
    return found.isCovered;
  }

  /** Resolves once `covers` is true, or the disk has failed. */
  async cover(rows: readonly Row[], signal: { readonly aborted: boolean }): Promise<void> {
    while (!signal.aborted && !this.disk.isFailing && !this.covers(rows)) await (this.#writing ?? this.#save());
  }

  /** Takes the key out of the journal, unless this node's last vote on it is still a long-lived value. */
  release(row: Row): void {
    // A long-lived value may now be close to expiry. Keep its journal entry until the time for all keys covers it.
    if (!this.#times.maySpare(row) || !this.covers([row])) return;
    this.#times.release(row.key);
    this.#writeIfDue();
  }

  #apply(event: KnowledgeEvent): void {
    this.#known = nextKnowledge(this.#known, event);
  }

  get #isRecordDue(): boolean {
    return this.#savedChanges < this.#changes || this.#times.isDue;
  }

  #writeIfDue(): void {
    if (this.disk.isFailing) return;
    const { keys } = this.#times;
    if (this.#isRecordDue || keys.isUrgent) return void this.#write();
    if (!keys.hasChanges || this.disk.isStopped) return;
    this.#freeing ??= this.#clock.setTimer(FREE_MS, () => {
      this.#freeing = undefined;
      if (keys.hasChanges) void this.#write();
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
    const known = this.#known;
    const changes = this.#changes;
    const draft = this.#times.begin(unknownOf(known));
    let fault = await this.#times.writeKeys(file);
    const { times, saved } = draft();
    if (isRecordDue) fault ??= await file.write({ ...recordOf(known), ...times });
    this.#writing = undefined;
    if (fault !== undefined) return this.disk.failed(fault);
    this.disk.succeeded(startMs);
    if (isRecordDue) {
      saved();
      this.#savedChanges = changes;
    }
    this.#writeIfDue();
  }
}
