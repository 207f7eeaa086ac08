import { overlapOf } from '../basics/majority.js';
import { isLive, type Member, supports } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { Clock } from '../ports/ports.js';
import { ceilingMs } from '../ports/timers.js';
import type { Voter, VoterList } from '../wire/voter-list.js';
import { Blocks } from './blocks.js';
import type { Lessons } from './lessons.js';

/** Delay between requests to one previous voter. */
const AGAIN = { baseMs: 25, capMs: 100 } as const;
/** The same delay once this node has the values, and only waits for old claims to expire. */
const WAITING = { baseMs: 100, capMs: 5000 } as const;

/** A teacher's new answer counts only if it shortens the wait by this much, and not just by a faster reply. */
const SHORTER_MS = 1000;

/** What a voter knows about the time before its list. */
export interface Known {
  /** The keys that may have a decision that is missing from its registers. */
  blocks: Blocks;
  /** Whether its store has the values that were written under earlier lists. */
  hasValues: boolean;
}

/** This node's time as a voter of one list. */
export interface Term extends Known {
  readonly list: VoterList;
  /** True until this node has the values and has asked every previous voter that is running. */
  isLearning: boolean;
  /** Whether this node knows enough to vote while it is learning. */
  readonly keepsVoting: boolean;
  /**
   * What this node's earlier votes block. Set if the list has so few new nodes that any half of it has a node from
   * every earlier majority. A node that crashes while it is learning then needs to answer only for these.
   */
  readonly ownBlocks?: Blocks | undefined;
}

/** The progress with one voter of the previous list. */
interface Teacher {
  readonly voter: Voter;
  blocks: Blocks;
  /** `unknown` until the voter, or the node in its place, has answered. */
  values: 'unknown' | 'none' | 'offered' | 'copied';
  /** Monotonic time at which this node stops waiting for the voter. Set only if the last attempt failed. */
  giveUpMs: number | undefined;
}

export interface LearningParts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly lessons: Lessons;
  hasExited(voter: Voter): boolean;
  /** Called when the term has changed. */
  onProgress(): void;
}

/**
 * Brings a new voter up to date. Every decision and every acknowledged write is on a majority of the previous list, so
 * it is enough to learn from a group that overlaps each majority.
 *
 * A voter that has exited took its knowledge with it:
 *
 * - Its decisions matter until they expire. If it had a data directory, the node in its place says when that is, and
 *   for which keys. Otherwise the list's longest TTL applies to all keys.
 * - Its values may be lost. The new voter then copies what all running nodes have.
 *
 * A voter that is only unreachable still has its values, so the new voter waits for them unless others have exited.
 */
export class Learning {
  readonly #parts: LearningParts;
  readonly #term: Term;
  readonly #signal: AbortSignal;
  readonly #teachers: readonly Teacher[];
  readonly #needed: number;
  #isAskingAll = false;

  /**
   * @param own what this node knows as a voter of the previous list
   * @param signal aborts when the list changes or the node stops
   */
  constructor(parts: LearningParts, term: Term, own: Known | undefined, signal: AbortSignal) {
    const { former, longestSeconds } = term.list;
    const blocks = Blocks.of(parts.clock.monotonicMs() + longestSeconds * 1000);
    this.#parts = parts;
    this.#term = term;
    this.#signal = signal;
    this.#needed = overlapOf(former.length);
    this.#teachers = former.map((voter) => {
      const teacher: Teacher = { voter, blocks, values: 'unknown', giveUpMs: undefined };
      if (parts.peers.voters.nodeOf(voter, former) !== 'self') return teacher;
      return { ...teacher, blocks: own?.blocks ?? blocks, values: own?.hasValues ? 'copied' : 'none' };
    });
  }

  /** Updates the term until there is nothing left to learn. Never rejects. */
  async run(): Promise<void> {
    const { clock } = this.#parts;
    this.#judge(true);
    for (const teacher of this.#teachers) void this.#learnFrom(teacher);
    while (this.#term.isLearning && !this.#signal.aborted) {
      await clock.sleep(AGAIN.baseMs, this.#signal);
      this.#judge();
    }
  }

  get #isOver(): boolean {
    const { isLearning, blocks } = this.#term;
    return this.#signal.aborted || (!isLearning && blocks.endMs <= this.#parts.clock.monotonicMs());
  }

  async #learnFrom(teacher: Teacher): Promise<void> {
    const { clock, lessons } = this.#parts;
    for (let [attempts, waits] = [0, 0]; !this.#isOver; ) {
      const member = this.#memberOf(teacher);
      if (member !== undefined) {
        teacher.giveUpMs = lessons.attempted(member, await this.#ask(teacher, member));
        this.#judge();
      }
      const pauseMs = this.#term.isLearning ? ceilingMs(attempts++, AGAIN) : ceilingMs(waits++, WAITING);
      if (!this.#isOver) await clock.sleep(pauseMs, this.#signal);
    }
  }

  /** Returns false if a request failed. */
  async #ask(teacher: Teacher, member: Member): Promise<boolean> {
    const { clock, lessons } = this.#parts;
    const isOpen = teacher.values === 'unknown' || teacher.blocks.allMs > clock.monotonicMs();
    if (isOpen && !(await this.#askForDecisions(teacher, member))) return false;
    if (teacher.values !== 'offered' || this.#term.hasValues || !lessons.mayCopyValues) return true;
    if (!(await lessons.values(member, teacher.voter.instance, this.#signal))) return false;
    teacher.values = 'copied';
    return true;
  }

  async #askForDecisions(teacher: Teacher, member: Member): Promise<boolean> {
    const lesson = await this.#parts.lessons.decisions(member, this.#term.list);
    // A current release withholds its decisions only during a merge.
    if (lesson === undefined || (lesson.blocks === undefined && supports(member, 'lists'))) return false;
    const { blocks = teacher.blocks } = lesson;
    const isNews = teacher.values === 'unknown' || blocks.allMs < teacher.blocks.allMs - SHORTER_MS;
    if (isNews) teacher.blocks = teacher.blocks.and(blocks);
    const hasValues = lesson.hasValues && lesson.instance === teacher.voter.instance;
    if (teacher.values !== 'copied') teacher.values = hasValues ? 'offered' : 'none';
    this.#judge(isNews);
    return true;
  }

  /** @param hasNewBlocks whether a teacher's blocks have changed */
  #judge(hasNewBlocks = false): void {
    if (this.#signal.aborted) return;
    const { clock, lessons, onProgress } = this.#parts;
    const term = this.#term;
    const before = { ...term };
    if (hasNewBlocks) {
      const taught = this.#teachers.map(({ blocks }) => blocks);
      term.blocks = term.blocks.and(Blocks.untilFreeIn(this.#needed, taught));
    }
    const copied = this.#teachers.filter(({ values }) => values === 'copied').length;
    term.hasValues ||= copied > 0 && copied >= this.#needed;
    if (!term.hasValues && !this.#isAskingAll && lessons.mayCopyValues && this.#areValuesLost) void this.#askAll();
    const isAwaited = (teacher: Teacher): boolean => teacher.values === 'unknown' && this.#mayAnswer(teacher);
    term.isLearning &&= !term.hasValues || (term.blocks.endMs > clock.monotonicMs() && this.#teachers.some(isAwaited));
    if (term.blocks !== before.blocks || term.isLearning !== before.isLearning) onProgress();
  }

  /** True if too few previous voters still have their values, and no other can answer. */
  get #areValuesLost(): boolean {
    const hasNone = ({ values, voter }: Teacher): boolean => values === 'none' || this.#parts.hasExited(voter);
    const open = this.#teachers.filter((teacher) => teacher.values !== 'copied' && !hasNone(teacher));
    return this.#teachers.length - open.length >= this.#needed && !open.some((teacher) => this.#mayAnswer(teacher));
  }

  async #askAll(): Promise<void> {
    this.#isAskingAll = true;
    await this.#parts.lessons.valuesFromAll(this.#term.list, this.#signal);
    if (this.#signal.aborted) return;
    this.#term.hasValues = true;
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
