import { overlapOf } from '../../basics/majority.js';
import { isLive, isOurs, type Member } from '../../gossip/peers/member.js';
import { isUp } from '../../gossip/peers/voter-table.js';
import { ceilingMs } from '../../ports/backoff.js';
import { isIn, type Voter } from '../../wire/voter-list.js';
import { Blocks } from '../memory/blocks.js';
import type { DecisionCopier } from './decision-copier.js';
import { missingIn, withVotesOf } from './gaps.js';
import { blocksFrom, judgeValues, type PreviousVoter, type Reach } from './previous-voters.js';
import { coverOf, type Known, type Term } from './progress.js';
import type { VoterParts } from './voter-parts.js';

/**
 * How often this node judges the answers while it is learning, and afterwards. The pause between two requests to a
 * previous voter is `share` of the time since the first one, up to `mostMs`.
 */
const PACE = {
  learning: { tickMs: 25, share: 0.1, mostMs: 1000 },
  afterwards: { tickMs: 250, share: 1, mostMs: 5000 },
} as const;

/** Backoff between the announcements of a voter that lacks values. */
const TELLING = { baseMs: 1000, capMs: 60_000 } as const;

/** A previous voter's new answer must shorten the wait by this much. Smaller differences may be network latency. */
const SHORTER_MS = 1000;

/** How long a restarted node that isn't a voter again yet waits for more of the previous voters to start. */
const STARTING_MS = 5000;

/** A previous voter, and the monotonic times of this node's requests to it. */
interface Asked extends PreviousVoter {
  /** When the first request went out. Unset while no node runs in the previous voter's place. */
  sinceMs?: number | undefined;
  /** When the next request may go out. Infinite while a request is running. */
  dueMs: number;
  /** When this node stops waiting for the previous voter. Set only if the last attempt failed. */
  giveUpMs?: number | undefined;
}

export interface LearnerParts extends VoterParts {
  readonly copier: DecisionCopier;
  /** Whether a voter's process is known to have exited or left the cluster. */
  hasExited(voter: Voter): boolean;
  onLearned(term: Term): void;
  /**
   * Called when this voter goes on although it may have missed values.
   *
   * @param unreached previous voters whose return would make up for that. Empty if too many have exited
   */
  onLoss(unreached: readonly Voter[]): void;
}

/**
 * Brings a voter up to date after a change of the list. Every decision and every acknowledged write is on a majority of
 * the previous list, so it is enough to learn from a group that overlaps each majority.
 *
 * A voter that has exited took its knowledge with it:
 *
 * - Its decisions matter until they expire. If it had a data directory, the node in its place says when that is, and
 *   for which keys. Otherwise the list's longest TTL applies to all keys.
 * - Its values may be lost. The new voter then copies what all running nodes have.
 */
export class GapFiller {
  /** Set if a rival list's values didn't fit. It survives list changes, because previous voters may lack them too. */
  lacksOthers = false;
  readonly #parts: LearnerParts;
  readonly #signal: AbortSignal;
  readonly #previousVoters: readonly Asked[];
  /** The previous voters, and the voters of earlier lists that could fill a gap. */
  readonly #sources: readonly Asked[];
  /** False if the list names a previous process of this node. The node then learns only decisions, to pass them on. */
  readonly #isVoter: boolean;
  /** What this node's previous process may have voted for under this list. */
  readonly #formerVotes: Blocks;
  #term: Term;
  /** Monotonic time at which this node was last seen looking for its cluster. */
  #seekingMs: number;
  /** Set when a previous voter has said something that the term doesn't reflect yet. */
  #hasNews = true;
  /** How far this node has got with copying from all running members. */
  #fromAll: 'unasked' | 'copying' | 'partial' = 'unasked';
  /** Set if that copy leaves out an unreachable voter, or a rival that appeared after it had started. */
  #hasUnasked = false;
  /** Set if a share of the values isn't enough, because another voter lacks some. */
  #wantsAll = false;
  #isRunning = false;
  /** How often this voter has announced that it lacks values, and the monotonic time of the next announcement. */
  #telling = { count: 0, dueMs: Number.NEGATIVE_INFINITY };

  /**
   * @param own what this node knows as a voter of the previous list
   * @param signal aborts when the list changes or the node stops
   */
  constructor(parts: LearnerParts, term: Term, own: Known | undefined, signal: AbortSignal) {
    const { former, voters } = term.list;
    const { self } = parts.peers;
    this.#isVoter = isIn(voters, self);
    this.#formerVotes = this.#isVoter ? Blocks.NONE : term.blocks;
    this.#seekingMs = parts.clock.monotonicMs();
    this.#parts = parts;
    this.#term = term;
    this.#signal = signal;
    this.#previousVoters = former.map((voter) => {
      const previousVoter = unasked(voter, term);
      if (parts.peers.voterTable.nodeOf(voter, former) !== 'self') return previousVoter;
      const { blocks = term.guess, scope, cover } = own ?? {};
      const isSameProcess = voter.instance === self.instance;
      const values = cover ? 'copied' : 'none';
      return { ...previousVoter, blocks, scope, cover, isSameProcess, isIntact: isSameProcess, values };
    });
    const earlier = (term.gaps ? missingIn(term.gaps) : []).filter(
      (voter) => !isIn(former, voter) && !parts.hasExited(voter),
    );
    this.#sources = [...this.#previousVoters, ...earlier.map((voter) => unasked(voter, term))];
  }

  /** Updates the term until there is nothing left to learn. Never rejects. */
  async run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { clock } = this.#parts;
    for (this.#judge(); !this.#isOver; this.#judge()) {
      if (!this.#term.isLearning && this.#term.cover === 'lacking') this.#tellVoters();
      for (const previousVoter of this.#sources)
        if (previousVoter.dueMs <= clock.monotonicMs()) void this.#learnFrom(previousVoter);
      await clock.sleep(this.#pace.tickMs, this.#signal);
    }
    this.#isRunning = false;
  }

  /** Copies all values, although this voter has its share. It can then answer for a voter that lacks some. */
  wantAll(): void {
    this.#wantsAll = true;
    void this.run();
  }

  /** Called if a rival list's values didn't fit. No previous voter has them, so this voter copies from all members. */
  lackValues(): void {
    this.lacksOthers = true;
    this.#hasUnasked = true;
    this.#update({ cover: this.#term.cover && 'lacking', keptCover: this.#term.keptCover && 'lacking' });
    this.#judge();
    void this.run();
  }

  /** The announcement carries this voter's cover. It is repeated, because it may be lost. */
  #tellVoters(): void {
    const { voterTable } = this.#parts.peers;
    const nowMs = this.#parts.clock.monotonicMs();
    const { count, dueMs } = this.#telling;
    if (nowMs < dueMs) return;
    this.#telling = { count: count + 1, dueMs: nowMs + ceilingMs(count, TELLING) };
    for (const node of voterTable.nodesOf(this.#term.list.voters))
      if (typeof node === 'object') voterTable.doubts.add(node);
  }

  get #pace(): (typeof PACE)[keyof typeof PACE] {
    return this.#term.isLearning ? PACE.learning : PACE.afterwards;
  }

  get #isOver(): boolean {
    return this.#signal.aborted || !(this.#wantsValues || this.#wantsDecisions);
  }

  get #wantsValues(): boolean {
    const { cover } = this.#term;
    return this.#isVoter && cover !== 'whole' && (cover !== 'share' || this.#wantsAll);
  }

  get #wantsDecisions(): boolean {
    const { isLearning, blocks, scope } = this.#term;
    return isLearning || scope !== 'all' || blocks.endMs > this.#parts.clock.monotonicMs();
  }

  async #learnFrom(previousVoter: Asked): Promise<void> {
    const { clock, copier } = this.#parts;
    const member = this.#memberOf(previousVoter);
    const sinceMs = previousVoter.sinceMs ?? clock.monotonicMs();
    previousVoter.sinceMs = member && sinceMs;
    if (member === undefined) return;
    previousVoter.dueMs = Number.POSITIVE_INFINITY;
    previousVoter.giveUpMs = copier.attempted(member, await this.#ask(previousVoter, member));
    this.#judge();
    const nowMs = clock.monotonicMs();
    const { share, mostMs } = this.#pace;
    previousVoter.dueMs = nowMs + Math.min(share * (nowMs - sinceMs), mostMs);
  }

  /** Returns false if a request failed. */
  async #ask(previousVoter: PreviousVoter, member: Member): Promise<boolean> {
    const { clock, copier } = this.#parts;
    // This node may be voting by now, so it must not hear of a decision before it has the value.
    const { instance } = previousVoter.voter;
    const isLate =
      previousVoter.values === 'unknown' && !this.#term.isLearning && member.extension?.instance === instance;
    if (isLate && (await copier.values(member, instance, this.#signal)) === 'failed') return false;
    const isOpen = previousVoter.values === 'unknown' || previousVoter.blocks.allMs > clock.monotonicMs();
    if (isOpen && !(await this.#askForDecisions(previousVoter, member))) return false;
    if (previousVoter.values !== 'offered' || !this.#wantsValues || !copier.mayCopyValues) return true;
    const outcome = await copier.values(member, instance, this.#signal);
    if (outcome !== 'failed') previousVoter.values = outcome;
    return outcome !== 'failed';
  }

  async #askForDecisions(previousVoter: PreviousVoter, member: Member): Promise<boolean> {
    const history = await this.#parts.copier.decisions(member, this.#term.list);
    // A member withholds its decisions during a merge.
    if (history?.blocks === undefined) return false;
    const { blocks } = history;
    const isNews = previousVoter.values === 'unknown' || blocks.allMs < previousVoter.blocks.allMs - SHORTER_MS;
    const isSameProcess = history.instance === previousVoter.voter.instance;
    const isIntact = isSameProcess && history.isIntact === true;
    if (isNews) Object.assign(previousVoter, { blocks, scope: history.scope, isSameProcess, isIntact });
    const { gaps } = this.#term;
    if (isIntact && gaps) this.#update({ gaps: withVotesOf(gaps, history.instance) });
    this.#hasNews ||= isNews;
    if (previousVoter.values !== 'copied' && previousVoter.values !== 'partial') {
      previousVoter.cover = isSameProcess ? history.cover : undefined;
      previousVoter.values = previousVoter.cover ? 'offered' : 'none';
    }
    this.#judge();
    return true;
  }

  #update(change: Partial<Term>): void {
    this.#term = { ...this.#term, ...change };
  }

  #judge(): void {
    if (this.#signal.aborted) return;
    if (this.#wantsValues) this.#judgeValues();
    const hasDecisions = !this.#wantsDecisions || this.#judgeDecisions();
    if (hasDecisions && (this.#term.cover !== undefined || !this.#isVoter)) this.#finish();
    this.#parts.onLearned(this.#term);
  }

  #finish(): void {
    const witnesses = this.#previousVoters.filter(({ isSameProcess, scope }) => isSameProcess && scope !== 'votes');
    if (this.#term.isLearning && witnesses.length < overlapOf(this.#previousVoters.length))
      this.#parts.copier.markLoss();
    this.#update({ isLearning: false });
  }

  #judgeValues(): void {
    const { copier } = this.#parts;
    const { cover } = this.#term;
    if (!copier.hasMissedWrites) this.#forgetPartialCopies();
    const verdict = judgeValues(
      this.#previousVoters,
      (previousVoter) => this.#reachOf(previousVoter),
      cover !== undefined,
    );
    if (verdict.kind === 'whole' && !this.lacksOthers) return this.#update({ cover: 'whole', awaited: [] });
    if (this.#fromAll !== 'unasked' || !copier.mayCopyValues) return this.#update({ awaited: [] });
    this.#update({ awaited: verdict.kind === 'await' ? verdict.ids : [] });
    if (verdict.kind === 'lacking') this.#update({ cover: 'lacking' });
    if (verdict.kind === 'go-on') this.#update({ cover: cover ?? 'lacking' });
    if (verdict.kind === 'ask-all' || verdict.kind === 'whole')
      void this.#askAll('isLoss' in verdict && verdict.isLoss);
  }

  #forgetPartialCopies(): void {
    for (const previousVoter of this.#previousVoters)
      if (previousVoter.values === 'partial') previousVoter.values = 'offered';
    if (this.#fromAll === 'partial') this.#fromAll = 'unasked';
  }

  async #askAll(isLoss: boolean): Promise<void> {
    this.#fromAll = 'copying';
    this.#hasUnasked = this.#hasUnreachableVoter;
    const survivors = this.#previousVoters.filter((each) => this.#reachOf(each) !== 'exited');
    const unreached = survivors.filter(({ values }) => values === 'unknown' || values === 'offered');
    const areEnough = survivors.length >= overlapOf(this.#previousVoters.length);
    const outcome = await this.#parts.copier.valuesFromAll(this.#term.list, this.#signal);
    if (this.#signal.aborted) return;
    // If this voter or a previous voter lacks values, a node that wasn't asked may have the only copy.
    const covers = [coverOf(this.#term), ...this.#previousVoters.map(({ cover }) => cover)];
    const hasSkipped = outcome === 'failed' || (outcome === 'copied' && this.#hasUnasked);
    const mustRetry = hasSkipped && (this.lacksOthers || covers.includes('lacking'));
    const isWhole = outcome !== 'partial' && !mustRetry;
    this.lacksOthers &&= !isWhole;
    this.#update({ cover: isWhole ? 'whole' : 'lacking' });
    if (mustRetry) await this.#parts.clock.sleep(PACE.afterwards.mostMs, this.#signal);
    else if (isLoss) this.#parts.onLoss(areEnough ? unreached.map(({ voter }) => voter) : []);
    this.#fromAll = outcome === 'partial' ? 'partial' : 'unasked';
    this.#judge();
  }

  get #hasUnreachableVoter(): boolean {
    const { voters } = this.#term.list;
    const table = this.#parts.peers.voterTable;
    return voters.some((voter) => !isUp(table.nodeOf(voter, voters)) && !this.#parts.hasExited(voter));
  }

  /** Updates the term's blocks from the answers so far. Returns true if there is no need to wait for more answers. */
  #judgeDecisions(): boolean {
    const { clock, peers } = this.#parts;
    const term = this.#term;
    const previousVoters = this.#previousVoters;
    const nowMs = clock.monotonicMs();
    const needed = overlapOf(previousVoters.length);
    const isSure = ({ isSameProcess, scope, blocks }: PreviousVoter): boolean =>
      isSameProcess && scope !== 'votes' && blocks.allMs <= nowMs;
    const silent = previousVoters.filter(({ values }) => values === 'unknown');
    if (previousVoters.filter(isSure).length < needed && silent.some((each) => this.#mayAnswer(each))) return false;
    const hasEnough = previousVoters.length - silent.length >= needed;
    const mustGuess = term.cover !== undefined && term.keptCover === undefined;
    if (this.#hasNews && (hasEnough || mustGuess)) this.#adopt(blocksFrom(previousVoters, term.guess));
    if (peers.self.seeking) this.#seekingMs = nowMs;
    return this.#isVoter || hasEnough || nowMs - this.#seekingMs >= STARTING_MS;
  }

  /**
   * Stores the learned blocks in the term. If they are no better than the worst case, only a voter that needs them to
   * start voting does so. Other nodes keep their more precise blocks, for the next list. So does a stopping voter.
   */
  #adopt(learned: Blocks): void {
    const { gaps, guess, keptCover } = this.#term;
    const blocks = gaps?.open.length === 0 ? learned.and(gaps.blocks) : learned;
    this.#hasNews = false;
    const needsGuess = this.#isVoter && keptCover === undefined && !this.#parts.copier.isStopping;
    if (blocks.allMs < guess.allMs || needsGuess) this.#update({ blocks: blocks.or(this.#formerVotes), scope: 'all' });
  }

  #reachOf(previousVoter: PreviousVoter): Reach {
    if (this.#parts.hasExited(previousVoter.voter)) return 'exited';
    return this.#mayAnswer(previousVoter) ? 'may-answer' : 'unreachable';
  }

  #mayAnswer(previousVoter: PreviousVoter & Pick<Asked, 'giveUpMs'>): boolean {
    const { giveUpMs = Number.POSITIVE_INFINITY } = previousVoter;
    return this.#memberOf(previousVoter) !== undefined && this.#parts.clock.monotonicMs() < giveUpMs;
  }

  /** Returns the running member in the voter's place, if it can be asked. */
  #memberOf({ voter }: PreviousVoter): Member | undefined {
    const node = this.#parts.peers.voterTable.nodeOf(voter, this.#term.list.former);
    return typeof node === 'object' && isLive(node) && isOurs(node) ? node : undefined;
  }
}

function unasked(voter: Voter, { guess }: Term): Asked {
  return { voter, blocks: guess, isSameProcess: false, values: 'unknown', dueMs: Number.NEGATIVE_INFINITY };
}
