import { overlapOf } from '../../basics/majority.js';
import { isLive, type Member, supports } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import type { Clock } from '../../ports/ports.js';
import { ceilingMs } from '../../ports/timers.js';
import { isIn, type Voter, type VoterList } from '../../wire/voter-list.js';
import type { Scope } from '../../wire/votes.js';
import { Blocks } from '../memory/blocks.js';
import type { DecisionCopier } from './decision-copier.js';
import type { Gaps } from './gaps.js';

/** Delay between requests to one previous voter. */
const AGAIN = { baseMs: 25, capMs: 100 } as const;
/** After this many requests, that delay doubles again, because the voter is waiting for something slow. */
const QUICK_REQUESTS = 20;
const SLOW = { baseMs: 100, capMs: 1000 } as const;
/** The same delay once this node has the values, and only waits for old claims to expire. */
const WAITING = { baseMs: 100, capMs: 5000 } as const;

/** A teacher's new answer must shorten the wait by this much. Smaller differences may just be network latency. */
const SHORTER_MS = 1000;

/** How long a restarted node that isn't a voter again yet waits for more of the previous voters to start. */
const STARTING_MS = 5000;

/** What a voter knows about the decisions and values of earlier lists. */
export interface Known {
  /** The keys that may have a decision within `scope` that is missing from its registers. */
  blocks: Blocks;
  /** See the `scope` of a `learn` reply. */
  scope?: Scope | undefined;
  /** Whether its store has the values that were written under earlier lists. */
  hasValues: boolean;
}

/** This node's time as a voter of one list. The list may name a previous process with the same data directory. */
export interface Term extends Known {
  readonly list: VoterList;
  scope: Scope;
  /** What this node must block if it can't learn the past: all keys, for the list's longest TTL. */
  readonly guess: Blocks;
  /** True until this node has the values and has asked enough previous voters. */
  isLearning: boolean;
  /** Whether this node knows enough to vote while it is learning. */
  readonly keepsVoting: boolean;
  /** Ids of the unreachable previous voters whose values this node is waiting for. */
  awaited?: readonly string[];
  /** Set if this process has been on every list since it last knew the whole past. */
  readonly gaps?: Gaps | undefined;
}

/** A voter of the previous list, and what this node has learned from it so far. */
interface Teacher extends Omit<Known, 'hasValues'> {
  readonly voter: Voter;
  /** Whether the voter's own process has answered. Any other answer comes from a data directory. */
  isSameProcess: boolean;
  /** Whether it has passed on all its votes, so that `blocks` concern only the time before its list. */
  isIntact?: boolean;
  /** `unknown` until the voter, or the node in its place, has answered. */
  values: 'unknown' | 'none' | 'offered' | 'copied';
  /** Monotonic time at which this node stops waiting for the voter. Set only if the last attempt failed. */
  giveUpMs?: number | undefined;
}

export interface GapFillerParts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly copier: DecisionCopier;
  hasExited(voter: Voter): boolean;
  /** Called when the term has changed. */
  onProgress(): void;
  /** Called when this voter goes on although it may have missed values. */
  onLoss(): void;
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
 *
 * A voter that is only unreachable still has its values, so the new voter waits for them unless others have exited.
 */
export class GapFiller {
  readonly #parts: GapFillerParts;
  readonly #term: Term;
  readonly #signal: AbortSignal;
  readonly #teachers: readonly Teacher[];
  readonly #needed: number;
  /** False if the list names a previous process of this node. The node then learns only decisions, to pass them on. */
  readonly #isVoter: boolean;
  /** What this node's previous process may have voted for under this list. */
  readonly #formerVotes: Blocks;
  /** Monotonic time at which this node was last seen looking for its cluster. */
  #seekingMs: number;
  /** Set when a teacher has said something that the term doesn't reflect yet. */
  #hasNews = true;
  #isAskingAll = false;

  /**
   * @param own what this node knows as a voter of the previous list
   * @param signal aborts when the list changes or the node stops
   */
  constructor(parts: GapFillerParts, term: Term, own: Known | undefined, signal: AbortSignal) {
    const { former, voters } = term.list;
    const { self } = parts.peers;
    this.#isVoter = isIn(voters, self);
    this.#formerVotes = this.#isVoter ? Blocks.NONE : term.blocks;
    this.#seekingMs = parts.clock.monotonicMs();
    this.#parts = parts;
    this.#term = term;
    this.#signal = signal;
    this.#needed = overlapOf(former.length);
    this.#teachers = former.map((voter) => {
      const teacher = unasked(voter, term);
      if (parts.peers.voters.nodeOf(voter, former) !== 'self') return teacher;
      const { blocks = term.guess, scope, hasValues } = own ?? {};
      const isSameProcess = voter.instance === self.instance;
      return {
        ...teacher,
        blocks,
        scope,
        isSameProcess,
        isIntact: isSameProcess,
        values: hasValues ? 'copied' : 'none',
      };
    });
  }

  /** Updates the term until there is nothing left to learn. Never rejects. */
  async run(): Promise<void> {
    const [{ clock, hasExited }, { gaps, list }] = [this.#parts, this.#term];
    const earlier = gaps?.missing.filter((voter) => !isIn(list.former, voter) && !hasExited(voter)) ?? [];
    this.#judge();
    for (const teacher of [...this.#teachers, ...earlier.map((voter) => unasked(voter, this.#term))])
      void this.#learnFrom(teacher);
    while (this.#term.isLearning && !this.#signal.aborted) {
      await clock.sleep(AGAIN.baseMs, this.#signal);
      this.#judge();
    }
  }

  get #isOver(): boolean {
    const { isLearning, blocks, scope } = this.#term;
    return this.#signal.aborted || (!isLearning && scope === 'all' && blocks.endMs <= this.#parts.clock.monotonicMs());
  }

  async #learnFrom(teacher: Teacher): Promise<void> {
    const { clock, copier } = this.#parts;
    for (let [attempts, requests, waits] = [0, 0, 0]; !this.#isOver; ) {
      const member = this.#memberOf(teacher);
      if (member !== undefined) {
        teacher.giveUpMs = copier.attempted(member, await this.#ask(teacher, member));
        this.#judge();
      }
      requests = member === undefined ? 0 : requests + 1;
      const againMs =
        requests > QUICK_REQUESTS ? ceilingMs(requests - QUICK_REQUESTS, SLOW) : ceilingMs(attempts++, AGAIN);
      const pauseMs = this.#term.isLearning ? againMs : ceilingMs(waits++, WAITING);
      if (!this.#isOver) await clock.sleep(pauseMs, this.#signal);
    }
  }

  /** Returns false if a request failed. */
  async #ask(teacher: Teacher, member: Member): Promise<boolean> {
    const { clock, copier } = this.#parts;
    // This node may be voting by now, so it must not hear of a decision before it has the value.
    const { instance } = teacher.voter;
    const isLate = teacher.values === 'unknown' && !this.#term.isLearning && member.extension?.instance === instance;
    if (isLate && !(await copier.values(member, instance, this.#signal))) return false;
    const isOpen = teacher.values === 'unknown' || teacher.blocks.allMs > clock.monotonicMs();
    if (isOpen && !(await this.#askForDecisions(teacher, member))) return false;
    if (teacher.values !== 'offered' || !this.#lacksValues || !copier.mayCopyValues) return true;
    if (!(await copier.values(member, instance, this.#signal))) return false;
    teacher.values = 'copied';
    return true;
  }

  async #askForDecisions(teacher: Teacher, member: Member): Promise<boolean> {
    const lesson = await this.#parts.copier.decisions(member, this.#term.list);
    // A current release withholds its decisions only during a merge.
    if (lesson === undefined || (lesson.blocks === undefined && supports(member, 'lists'))) return false;
    const { blocks = teacher.blocks } = lesson;
    const isNews = teacher.values === 'unknown' || blocks.allMs < teacher.blocks.allMs - SHORTER_MS;
    const isSameProcess = lesson.instance === teacher.voter.instance;
    const isIntact = isSameProcess && lesson.isIntact === true;
    if (isNews) Object.assign(teacher, { blocks, scope: lesson.scope, isSameProcess, isIntact });
    if (isIntact && !this.#signal.aborted) this.#term.gaps?.heard(lesson.instance);
    this.#hasNews ||= isNews;
    const hasValues = lesson.hasValues && isSameProcess;
    if (teacher.values !== 'copied') teacher.values = hasValues ? 'offered' : 'none';
    this.#judge();
    return true;
  }

  get #lacksValues(): boolean {
    return this.#isVoter && !this.#term.hasValues;
  }

  #judge(): void {
    if (this.#signal.aborted) return;
    const term = this.#term;
    const before = { ...term };
    if (this.#lacksValues) this.#judgeValues();
    const hasDecisions = this.#judgeDecisions();
    term.isLearning &&= this.#lacksValues || !hasDecisions;
    if (term.blocks !== before.blocks || term.scope !== before.scope || term.isLearning !== before.isLearning)
      this.#parts.onProgress();
  }

  /**
   * Gives up on the values that no running voter can supply. But if half of the previous voters are merely unreachable,
   * they have every value, so this node waits for them. A tie-breaker lets the others elect a list without them.
   */
  #judgeValues(): void {
    const [term, { copier, hasExited }] = [this.#term, this.#parts];
    const copied = this.#teachers.filter(({ values }) => values === 'copied').length;
    const open = this.#teachers.filter(
      ({ values, voter }) => values !== 'copied' && values !== 'none' && !hasExited(voter),
    );
    term.awaited = [];
    term.hasValues = copied > 0 && copied >= this.#needed;
    if (term.hasValues || this.#isAskingAll || !copier.mayCopyValues || open.some((each) => this.#mayAnswer(each)))
      return;
    if (open.length === 0 || open.length < this.#needed) void this.#askAll();
    else term.awaited = open.map(({ voter }) => voter.id);
  }

  /** Updates the term's blocks from the answers so far. Returns true if there is no need to wait for more answers. */
  #judgeDecisions(): boolean {
    const { clock, peers } = this.#parts;
    const [term, teachers, nowMs] = [this.#term, this.#teachers, clock.monotonicMs()];
    const isSure = ({ isSameProcess, scope, blocks }: Teacher): boolean =>
      isSameProcess && scope !== 'votes' && blocks.allMs <= nowMs;
    const silent = teachers.filter(({ values }) => values === 'unknown');
    if (teachers.filter(isSure).length < this.#needed && silent.some((each) => this.#mayAnswer(each))) return false;
    const hasEnough = teachers.length - silent.length >= this.#needed;
    const mustGuess = term.hasValues && !term.keepsVoting;
    if (this.#hasNews && (hasEnough || mustGuess)) this.#adopt(blocksFrom(teachers, term.guess));
    if (peers.self.seeking) this.#seekingMs = nowMs;
    return this.#isVoter || hasEnough || nowMs - this.#seekingMs >= STARTING_MS;
  }

  /**
   * Stores the learned blocks in the term. If they are no better than the worst case, only a voter that needs them to
   * start voting does so. Other nodes keep their more precise blocks, to teach the next list.
   */
  #adopt(taught: Blocks): void {
    const term = this.#term;
    const blocks = term.gaps?.isFilled ? taught.and(term.gaps.blocks) : taught;
    this.#hasNews = false;
    if (blocks.allMs >= term.guess.allMs && (term.keepsVoting || !this.#isVoter || this.#parts.copier.isStopping))
      return;
    term.blocks = blocks.or(this.#formerVotes);
    term.scope = 'all';
  }

  async #askAll(): Promise<void> {
    this.#isAskingAll = true;
    await this.#parts.copier.valuesFromAll(this.#term.list, this.#signal);
    if (this.#signal.aborted) return;
    this.#term.hasValues = true;
    if (this.#teachers.length > 0) this.#parts.onLoss();
    this.#judge();
  }

  #mayAnswer(teacher: Teacher): boolean {
    const { giveUpMs = Number.POSITIVE_INFINITY } = teacher;
    return this.#memberOf(teacher) !== undefined && this.#parts.clock.monotonicMs() < giveUpMs;
  }

  /** Returns the running member in the voter's place, if it can be asked. */
  #memberOf({ voter }: Teacher): Member | undefined {
    const node = this.#parts.peers.voters.nodeOf(voter, this.#term.list.former);
    return typeof node === 'object' && isLive(node) && supports(node, 'replicaRequests') ? node : undefined;
  }
}

function unasked(voter: Voter, { guess }: Term): Teacher {
  return { voter, blocks: guess, isSameProcess: false, values: 'unknown' };
}

/**
 * Returns the keys that may have a decision that no teacher could pass on. A key is free once both periods are covered:
 *
 * - The previous list: by half of the teachers.
 * - All lists before it: by one teacher with the scope `all`, or by half of the teachers with at least a `share`.
 */
function blocksFrom(teachers: readonly Teacher[], guess: Blocks): Blocks {
  const needed = overlapOf(teachers.length);
  const ofHalf = (blocksOf: (teacher: Teacher) => Blocks): Blocks => Blocks.untilFreeIn(needed, teachers.map(blocksOf));
  let earlier = ofHalf(({ scope, blocks }) => (scope === 'votes' ? guess : blocks));
  for (const { scope, blocks } of teachers) if (scope === 'all') earlier = earlier.and(blocks);
  let unknown = ofHalf(({ blocks, isIntact }) => (isIntact ? Blocks.NONE : blocks)).or(earlier);
  // With too few surviving processes, the result depends on data directories, which may be outdated copies. So keep a
  // key blocked as long as any teacher blocks it.
  if (teachers.filter(({ isSameProcess }) => isSameProcess).length < needed) {
    for (const { scope, blocks } of teachers) if (scope !== undefined) unknown = unknown.or(blocks);
  }
  return unknown.and(guess);
}
