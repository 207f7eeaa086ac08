// This folder brings a new voter up to date. Say A, B and C vote, and only A and C have accepted a lock:
//
// 1. C restarts and forgets the lock. If it voted now, B and C would be a majority that grants the lock again.
// 2. So under the next list, C is `learning`. `GapFiller` copies the decisions and values of the previous voters.
// 3. B's answer isn't enough, because A and C's old process were a majority without B. A's answer has the lock.
// 4. C has now heard from a member of every possible majority, so it is `voting`.
//
// If A has restarted too, no process remembers the lock. The voters then block its key until it must have expired.

import { isReservedKey } from '../../basics/reserved-keys.js';
import type { Peers } from '../../gossip/peers/peers.js';
import {
  type Cover,
  compareEras,
  type Era,
  FIRST_LONGEST_S,
  follows,
  isIn,
  isLater,
  type Origin,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import { BEGIN_ADVICE, type Blocked, Blocks, blockedText, LOSS_TEXT } from '../memory/blocks.js';
import { DecisionCopier } from './decision-copier.js';
import { GapFiller, type LearnerParts } from './gap-filler.js';
import {
  blocksOf,
  coverOf,
  isLearning,
  type Known,
  knownBefore,
  type ListEntry,
  NEW_NODE,
  nextProgress,
  type ProgressEvent,
  phaseOf,
  type Term,
  termOf,
  worstCaseUnder,
} from './progress.js';
import { Rivals } from './rivals.js';
import type { VoterParts } from './voter-parts.js';

/** An unproven list first waits for the `missing` voters, and then until the monotonic time `freeMs`. */
interface ProofWait extends Pick<Blocked, 'missing' | 'lost'> {
  readonly freeMs?: number;
}

/**
 * Says if this node may vote, answer quorum reads or pass on its history. The rules are in `progress.ts`. This class
 * passes them the events, and runs their effects.
 */
export class RightToVote {
  /** Local time at which this voter last went on without the memory of most previous voters. */
  lostAtMs: number | undefined;
  /** A rival that may have unknown holders. The next list must be unproven, and this voter acts as if it were already. */
  doubt: Origin | undefined;
  readonly rivals: Rivals;
  readonly #peers: Peers;
  readonly #parts: LearnerParts;
  #progress = NEW_NODE;
  /** Caches `blocksOf`, which every vote needs. */
  #blocks = Blocks.NONE;
  #learning: { readonly filler: GapFiller; readonly stop: AbortController } | undefined;
  #running = new AbortController();
  /** The end of the wait that was last logged, in monotonic time. */
  #loggedMs = Number.NEGATIVE_INFINITY;
  #proof: (ProofWait & { readonly era: Era }) | undefined;

  constructor(parts: VoterParts, hasExited: LearnerParts['hasExited']) {
    this.#peers = parts.peers;
    this.#parts = {
      ...parts,
      copier: new DecisionCopier(parts),
      hasExited,
      onLearned: (term) => this.#handle({ kind: 'learned', term }),
      onLoss: (unreached) => void this.#lost(unreached),
    };
    this.rivals = new Rivals(
      this.#parts,
      (event) => this.#handle(event),
      () => this.lackValues(),
    );
  }

  get isLearning(): boolean {
    return isLearning(this.#progress);
  }

  /** How many of the values of earlier lists this voter has. `undefined` until it has copied them. */
  get cover(): Cover | undefined {
    return this.#peers.state.now.isVoter ? coverOf(this.#term) : undefined;
  }

  /** Whether this node has the earlier values and decisions. Individual keys may still be blocked. */
  get isComplete(): boolean {
    return this.#peers.state.now.isVoter && this.waitMs === 0;
  }

  /** Whether this voter itself has learned the decisions of all earlier lists. */
  get hasAllDecisions(): boolean {
    return this.#term?.scope === 'all';
  }

  /** Whether it also has its share of their values. */
  get knowsAll(): boolean {
    return this.hasAllDecisions && this.#term?.cover !== undefined && this.cover !== 'lacking';
  }

  /** Whether this process is a new voter that hasn't copied the previous voters' fences yet. */
  get lacksFences(): boolean {
    const term = this.#term;
    return term !== undefined && term.scope !== 'all' && term.keptCover === undefined;
  }

  /** See `Term.awaited`. */
  get awaited(): readonly string[] {
    return this.#term?.awaited ?? [];
  }

  /** Whether this voter has filled a gap that other voters have inherited. They learn from it under the next list. */
  get hasLateVotes(): boolean {
    const gaps = this.#term?.gaps;
    return gaps?.isPassedOn === true && gaps.open.length === 0 && !this.isLearning;
  }

  /** Time until the block on all keys ends. It is 0 while this voter is still copying the values. */
  get waitMs(): number {
    return this.#peers.state.now.isVoter ? Math.max(this.#leftUntil(this.#blocks.allMs), this.#unprovenMs) : 0;
  }

  /** Like `waitMs`, but includes the wait for single keys. */
  get longestWaitMs(): number {
    return this.#peers.state.now.isVoter ? Math.max(this.#leftUntil(this.#blocks.endMs), this.#unprovenMs) : 0;
  }

  /** How long somebody may still hold the key through a decision that this voter doesn't know. */
  waitMsOf(key: string): number {
    if (this.#leftUntil(this.#blocks.endMs) === 0 && this.#unprovenMs === 0) return 0;
    const hash = this.#parts.hashOf(key);
    const untilMs = this.#blocks.untilOf(hash);
    if (!isReservedKey(key)) return Math.max(this.#leftUntil(untilMs), this.#unprovenMs);
    // Only a lease can hold a task.
    const leasesEndMs = Math.max(this.#term?.leasesEndMs ?? untilMs, this.rivalBlocks.untilOf(hash));
    return this.#leftUntil(Math.min(untilMs, leasesEndMs));
  }

  get blocked(): Blocked | undefined {
    const { waitMs, longestWaitMs } = this;
    const { missing, lost } = this.#proofWait ?? {};
    if (missing !== undefined)
      return { seconds: Math.max(FIRST_LONGEST_S, Math.ceil(waitMs / 1000)), missing, ...(lost && { lost }) };
    if (waitMs > 0) return { seconds: Math.ceil(waitMs / 1000) };
    if (longestWaitMs === 0) return undefined;
    return { seconds: Math.ceil(longestWaitMs / 1000), keys: this.#blocks.countAfter(this.#parts.clock.monotonicMs()) };
  }

  /** Called by `ProofSearch` with what the current list waits for. */
  awaitProof(wait: ProofWait): void {
    const { list } = this.#peers.voterTable;
    const isKnown = this.#proof === this.#proofWait && this.#proof?.missing?.join() === wait.missing?.join();
    this.#proof = list && { ...wait, era: list.era };
    const isOver = wait.freeMs !== undefined && this.#leftUntil(wait.freeMs) === 0;
    if (!isOver && !isKnown) this.#logBlock();
  }

  get #proofWait(): ProofWait | undefined {
    const { list } = this.#peers.voterTable;
    if (list?.unproven === undefined) return this.doubt && { missing: [] };
    return this.#proof && compareEras(this.#proof.era, list.era) === 0 ? this.#proof : { missing: [] };
  }

  /** Only the next list ends this wait, so it never reaches 0 before. */
  get #unprovenMs(): number {
    const wait = this.#proofWait;
    if (wait === undefined) return 0;
    return wait.freeMs === undefined ? FIRST_LONGEST_S * 1000 : Math.max(1, this.#leftUntil(wait.freeMs));
  }

  /** See `Progress.votingSinceMs`. */
  get votingSinceMs(): number {
    return this.#progress.votingSinceMs;
  }

  /** See `Progress.rivalBlocks`. */
  get rivalBlocks(): Blocks {
    return this.#progress.rivalBlocks;
  }

  /** The current term, if the list names this process. */
  get #term(): Term | undefined {
    return this.#progress.entry === 'own' ? termOf(this.#progress) : undefined;
  }

  start(): void {
    if (!this.#running.signal.aborted) return;
    this.#running = new AbortController();
    if (termOf(this.#progress)?.isLearning || this.#term !== undefined) this.#learn();
  }

  stop(): void {
    this.#running.abort();
    this.#learning?.stop.abort();
  }

  /** Takes over the terms of the previous process. */
  restore(list: VoterList): void {
    const scopes = this.#parts.memory.formerScopes;
    this.#handle({ kind: 'restored', list, entry: this.#entryIn(list.voters), scopes });
  }

  /**
   * Called when this node has adopted a list.
   *
   * @param isRival true if the list doesn't descend from this node's last one
   */
  follow(list: VoterList, isRival: boolean): void {
    if (!this.mustMark(this.doubt)) this.doubt = undefined;
    if (list.unproven === undefined) this.#proof = undefined;
    this.#learning?.stop.abort();
    this.#handle({ kind: 'listed', list, entry: this.#entryIn(list.voters), isRival });
  }

  /** Whether the list must become unproven for this origin. That applies only to a first era that has displaced it. */
  mustMark(origin: Origin | undefined): boolean {
    const { list } = this.#peers.voterTable;
    if (origin === undefined || list?.era.losses !== 0 || compareEras(origin.era, list.era) <= 0) return false;
    return isLater(origin, list.unproven);
  }

  /** Learns from the voters of a list that lost to the current one. This node doesn't vote until it has. */
  merge(rival: VoterList, reporter: string | undefined): void {
    if (this.#term === undefined) return;
    if (this.mustMark(rival.unproven) && isLater(rival.unproven, this.doubt)) {
      this.doubt = rival.unproven;
      this.#peers.voterTable.doubts.add(undefined);
    }
    // Each key keeps the receipts of only one list.
    this.#parts.copier.markLoss();
    this.rivals.merge(rival, reporter, this.#running.signal);
  }

  /** Called when another voter of the current list lacks values. */
  standBy(): void {
    this.#learning?.filler.wantAll();
  }

  /**
   * Returns what this node can tell a voter of `list`, or `undefined` if it must finish a merge first. The decisions
   * themselves are in the registers.
   */
  historyFor(list: VoterList): Known | undefined {
    if (this.#progress.merges > 0) return undefined;
    const known = this.#knownBefore(list);
    if (known === undefined)
      return { blocks: worstCaseUnder(list, this.#parts.clock.monotonicMs()).guess, cover: undefined };
    return { ...known, blocks: known.blocks.or(this.rivalBlocks) };
  }

  #handle(event: ProgressEvent): void {
    const { clock } = this.#parts;
    const { progress, effects } = nextProgress(this.#progress, event, {
      monotonicMs: clock.monotonicMs(),
      clusterMs: clock.clusterMs(),
      instance: this.#peers.self.instance,
      formerBlocks: this.#parts.memory.formerBlocks,
      hasExited: this.#parts.hasExited,
    });
    const awaitedBefore = this.awaited.join();
    if (isLearning(progress) !== this.isLearning) this.#peers.state.reconcilers.wake();
    this.#progress = progress;
    const voters = this.awaited.join();
    if (voters !== '' && voters !== awaitedBefore)
      this.#parts.log.warn('waiting for unreachable voters that may have the only copy of some values', { voters });
    this.#report();
    if (event.kind !== 'learned' || effects.length > 0) this.#blocks = blocksOf(progress);
    for (const effect of effects) {
      if (effect === 'learn') this.#learn();
      else if (effect === 'save') this.#save();
      else this.#announce();
    }
  }

  #report(): void {
    const { state } = this.#peers;
    const cover = coverOf(this.#term);
    // While a voter learns under a new list, its last cover still applies.
    const isUnknown = cover === undefined && this.#term !== undefined;
    const lacksEarlierValues = isUnknown ? state.now.lacksEarlierValues : cover === 'lacking';
    state.apply({ kind: 'progress', isVoter: phaseOf(this.#progress) === 'voting', lacksEarlierValues });
  }

  #entryIn(voters: readonly Voter[]): ListEntry {
    if (isIn(voters, this.#peers.self)) return 'own';
    return voters.some((voter) => this.#parts.memory.isOwn(voter)) ? 'inherited' : 'none';
  }

  #learn(): void {
    const term = termOf(this.#progress);
    if (term === undefined || this.#running.signal.aborted) return;
    const stop = new AbortController();
    const filler = new GapFiller(this.#parts, term, this.#knownBefore(term.list), stop.signal);
    filler.lacksOthers = this.#learning?.filler.lacksOthers ?? false;
    this.#learning = { filler, stop };
    void filler.run();
  }

  #knownBefore(list: VoterList): Known | undefined {
    const known = knownBefore(this.#progress, list);
    if (known !== undefined) return known;
    // This node has missed the previous list, but it still knows what it has voted for.
    const knowsVotes = this.#entryIn(list.former) !== 'none' && !isLater(this.#peers.voterTable.list, list);
    return knowsVotes ? { blocks: this.#parts.memory.formerBlocks, scope: 'votes', cover: undefined } : undefined;
  }

  /** Called if some values of a rival list didn't fit. */
  lackValues(): void {
    this.#learning?.filler.lackValues();
  }

  #leftUntil(monotonicMs: number): number {
    return Math.max(0, Math.ceil(monotonicMs - this.#parts.clock.monotonicMs()));
  }

  async #lost(unreached: readonly Voter[]): Promise<void> {
    const nowMs = this.#parts.clock.nowMs();
    if (!(await this.#parts.copier.markLostValues(unreached, this.#running.signal))) return;
    this.lostAtMs = nowMs;
    this.#parts.log.warn(`most voters restarted, or were full or unreachable at once; ${LOSS_TEXT}`);
  }

  #announce(): void {
    this.#peers.voterTable.doubts.add(undefined);
    const { blocked } = this;
    const { endMs } = this.#blocks;
    if (blocked === undefined || this.#proofWait !== undefined || Math.abs(endMs - this.#loggedMs) < 1000) return;
    this.#loggedMs = endMs;
    this.#logBlock();
  }

  #logBlock(): void {
    const { blocked } = this;
    if (blocked === undefined) return;
    const keys = this.#blocks.countAfter(this.#parts.clock.monotonicMs());
    const fields = { seconds: blocked.seconds, keys, command: 'repram-node begin' };
    this.#parts.log.warn(`${blockedText(blocked)}; ${BEGIN_ADVICE}`, fields);
  }

  #save(): void {
    const { list } = this.#peers.voterTable;
    if (list === undefined) return;
    const term = termOf(this.#progress);
    const hasLearned = term?.scope === 'all';
    // If all nodes crash before the voters have learned, this node must still have its history after its restart.
    const previous =
      hasLearned || list.former.length === 0
        ? undefined
        : this.#progress.terms.find((each) => follows(each.list, list));
    const blocks = [term?.blocks, previous?.blocks, this.rivalBlocks].filter((each) => each !== undefined);
    const isWhole = hasLearned && term === this.#term && !this.isLearning;
    this.#parts.memory.knows(list, blocks, isWhole, { current: term?.scope, previous: previous?.scope });
  }
}
