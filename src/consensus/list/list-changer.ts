// This folder changes who votes. Say list 4 names A, B and C, and C restarts:
//
// 1. A sees a new process at C. That wakes its `ListChanger`, and `CandidatePicker` finds that list 4 names a process
//    that has exited. B finds the same, but waits for its turn, because A comes first.
// 2. `ListProposer` proposes list 5, with C's new process. `Succession` gets two of the three to save and accept it.
//    Those two stop voting under list 4, so that list can decide nothing more.
// 3. A announces list 5, and `ListAdopter` adopts it on each node. C learns the past decisions before it votes.
// 4. The new list wakes the `ListChanger` again, which finds nothing to change.
//
// If A dies during step 2, B proposes instead. If it finds that A's list was accepted, it proposes that list.

import { holdsForMajority } from '../../basics/majority.js';
import { isAlive } from '../../gossip/peers/voter-table.js';
import type { Timer } from '../../ports/ports.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import { type Cover, isIn, type VoterList } from '../../wire/voter-list.js';
import type { VoterParts } from '../learning/voter-parts.js';
import type { Blocked } from '../memory/blocks.js';
import { CandidatePicker } from './candidate-picker.js';
import { FirstList } from './first-list.js';
import { Leaving } from './leaving.js';
import type { ListAdopter } from './list-adopter.js';
import { ListProposer, type Plan } from './list-proposer.js';
import { ListSearch } from './list-search.js';
import { ProofSearch } from './proof-search.js';
import { FIRST_REVIEW, nextReview, type ReviewEvent } from './review.js';
import { VoterStatus, type VotersReport } from './voter-status.js';

/**
 * Keeps the enclave's voter list in step with the members, and is the entry point for everything outside this folder.
 * The rules for when to review the list are in `review.ts`. This class passes them the events, and runs their effects.
 */
export class ListChanger {
  readonly #parts: VoterParts;
  readonly #adopter: ListAdopter;
  readonly #search: ListSearch;
  readonly #first: FirstList;
  readonly #proposer: ListProposer;
  readonly #leaving: Leaving;
  readonly #status: VoterStatus;
  #review = FIRST_REVIEW;
  #timer: Timer | undefined;
  #isStopped = true;
  /** While most voters are missing: the list's number, and the members that this node could ask for a later one. */
  #outage: string | undefined;

  /** @param giveUpMs see `ProofSearch` */
  constructor(shared: VoterParts, adopter: ListAdopter, giveUpMs: number = Number.POSITIVE_INFINITY) {
    const { peers } = shared;
    this.#parts = shared;
    this.#adopter = adopter;
    const picker = new CandidatePicker(shared, adopter);
    const parts = { ...shared, adopter, picker };
    const search = new ListSearch(parts);
    this.#search = search;
    this.#first = new FirstList(parts, search);
    const proofs = new ProofSearch(parts, giveUpMs);
    this.#proposer = new ListProposer(parts, search, this.#first, proofs);
    this.#leaving = new Leaving(parts, search, this.#proposer);
    this.#status = new VoterStatus(parts, search);
    const doubt = (): void => this.#handle({ kind: 'doubted' });
    peers.voterTable.changes.subscribe(() => this.#handle({ kind: 'listed' }));
    peers.voterTable.doubts.subscribe((member) => (member === undefined ? doubt() : void search.askOnce(member)));
    peers.identity.changes.subscribe(doubt);
    peers.members.roots.changes.subscribe(doubt);
    peers.members.subscribe(({ kind, member }) => {
      if (member.enclave !== peers.self.enclave) return;
      // The list may have changed while this node or the member was cut off.
      if (kind === 'returned' || (kind === 'verified' && !adopter.isSettled)) doubt();
    });
    peers.state.reconcilers.add(() => this.#reconcile());
  }

  start(): void {
    this.#isStopped = false;
    this.#first.start();
    this.#adopter.start();
    this.#status.update();
    this.#handle({ kind: 'started' });
  }

  stop(): void {
    this.#isStopped = true;
    this.#handle({ kind: 'stopped' });
    this.#adopter.stop();
  }

  get list(): VoterList | undefined {
    return this.#adopter.list;
  }

  /** See `ListAdopter.areThere`. */
  get areThere(): boolean {
    return this.#adopter.areThere;
  }

  /** See `VoterStatus`, also for `report`. */
  get awaited(): readonly string[] {
    return this.#status.awaited;
  }

  get report(): VotersReport {
    return this.#status.report;
  }

  /** Whether this node is a voter whose answers count for quorum reads. */
  get mayRead(): boolean {
    return this.#adopter.mayRead;
  }

  /** See `ListAdopter.cover`. */
  get cover(): Cover | undefined {
    return this.#adopter.cover;
  }

  /** Set while this node waits for old claims to expire. */
  get blocked(): Blocked | undefined {
    return this.#adopter.blocked;
  }

  /** See `RightToVote.lostAtMs`. */
  get lostAtMs(): number | undefined {
    return this.#adopter.rightToVote.lostAtMs;
  }

  /** Call this last in a shutdown. Never rejects. */
  saveForRestart(): Promise<void> {
    return this.#adopter.saveForRestart();
  }

  /** True while this node can't save its votes. */
  get cannotSave(): boolean {
    return this.#adopter.memory.disk.isFailing;
  }

  /** False from the moment this node gives up a list until the new voters know that they must learn from it. */
  get mayUseList(): boolean {
    return this.#adopter.mayUseList;
  }

  /** See `ListSearch`, also for `unite`. */
  search(): Promise<'found' | 'none' | 'unknown'> {
    return this.#search.search();
  }

  unite(signal: AbortSignal): Promise<boolean> {
    return this.#search.unite(signal);
  }

  /** See `ListProposer`, also for `receiveWish`. */
  allow(seconds: number, isLease = false): Promise<boolean> {
    return this.#proposer.allow(seconds, isLease);
  }

  receiveWish(question: QuestionOf<'succeed'>, maxSeconds: number): Promise<ReplicaReply<'succeed'>> {
    return this.#proposer.receiveWish(question, maxSeconds);
  }

  /** See `FirstList.beginNow`. */
  beginNow(): boolean {
    return !this.#isStopped && this.#first.beginNow();
  }

  /** Records which dead managers the healer has replaced. They no longer count, even without a majority. */
  replace(ids: readonly string[]): void {
    const { replaced } = this.#parts.peers.voterTable;
    const hasChanged = ids.length !== replaced.length || ids.some((id) => !replaced.includes(id));
    this.#parts.peers.voterTable.replaced = ids;
    if (hasChanged) this.#parts.peers.state.reconcilers.wake();
  }

  /** See `Leaving.leave`. */
  leave(signal: AbortSignal, spareMs?: number): Promise<void> {
    return this.#leaving.leave(signal, spareMs);
  }

  /**
   * Like `leave`, for a node that goes on running. It stays and returns false if the other voters can't do without it, or
   * if `isWanted` has turned false in the meantime.
   */
  async giveUpVote(signal: AbortSignal, isWanted: () => boolean): Promise<boolean> {
    const { self, voterTable, state } = this.#parts.peers;
    await this.leave(signal, 0);
    const nodes = voterTable.nodesOf(this.list?.voters ?? []);
    const isSpare =
      !isIn(this.list?.voters ?? [], self) || holdsForMajority(nodes, (node) => node !== 'self' && isAlive(node));
    const goes = isSpare && isWanted();
    this.#adopter.isLeaving = goes || state.now.isDraining;
    state.reconcilers.wake();
    return goes;
  }

  /** The monotonic time of the next review, or Infinity if only a change will cause one. */
  get reviewDueMs(): number {
    return this.#review.phase === 'resting' ? this.#review.dueMs : this.#parts.clock.monotonicMs();
  }

  #reconcile(): void {
    const { list, hasVoters } = this.#parts.peers.voterTable;
    this.#status.update();
    // The missing voters may have handed their votes on without telling this node.
    // Ask again when the list or the running members change.
    const outage = list && !hasVoters ? [list.number, ...this.#search.capable.map(({ id }) => id)].join() : undefined;
    if (outage !== undefined && outage !== this.#outage) this.#handle({ kind: 'doubted' });
    this.#outage = outage;
    this.#handle({ kind: 'changed' });
  }

  /** @param plan what to propose if this node's turn has come */
  #handle(event: ReviewEvent, plan?: Plan): void {
    const { clock } = this.#parts;
    const before = this.#review;
    const nowMs = clock.monotonicMs();
    const { review, effects } = nextReview(before, event, nowMs);
    this.#review = review;
    // A timer can fire a millisecond early, and is then needed again for the same time.
    if (review.dueMs !== before.dueMs || event.kind === 'started' || event.kind === 'due')
      this.#setTimer(review.dueMs - nowMs);
    for (const effect of effects) {
      if (effect === 'ask-around') this.#search.askSome();
      else if (effect === 'review')
        void this.#plan().then((finding) => this.#handle({ kind: 'reviewed', finding }, finding));
      else void this.#propose(plan).then(() => this.#handle({ kind: 'proposed' }));
    }
  }

  #setTimer(ms: number): void {
    this.#timer?.cancel();
    if (this.#isStopped || !Number.isFinite(ms)) return;
    // Round up, or a fractional delay could make the timer fire immediately in a loop.
    this.#timer = this.#parts.clock.setTimer(Math.ceil(ms), () =>
      this.#handle({ kind: 'due', hasList: this.list !== undefined }),
    );
  }

  async #plan(): Promise<Plan> {
    // The wait for a first list has time limits, and the reviews repeat until there is a list.
    this.#status.update();
    if (!this.#adopter.isSettled) return { kind: 'done' };
    const ms = this.list === undefined ? await this.#first.look() : undefined;
    if (ms !== undefined) return { kind: 'later', ms };
    const { list, isLeaving } = this.#adopter;
    if (isLeaving) return { kind: 'done' };
    if (list === undefined) return this.#first.propose();
    return this.#proposer.review(list);
  }

  async #propose({ before, change }: Partial<Plan> = {}): Promise<void> {
    if (before && change) await this.#proposer.whileChanging(() => this.#proposer.change(before, change, true));
  }
}
