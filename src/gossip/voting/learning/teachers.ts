import { overlapOf } from '../../basics/majority.js';
import { type Cover, haveAllValues, type Voter } from '../../wire/voter-list.js';
import type { Scope } from '../../wire/votes.js';
import { Blocks } from '../memory/blocks.js';

// What a learner may conclude from the answers of the previous voters. `GapFiller` collects them.

/** A voter of the previous list, and what this node has learned from it so far. */
export interface Teacher {
  readonly voter: Voter;
  blocks: Blocks;
  scope?: Scope | undefined;
  cover?: Cover | undefined;
  /** Whether the voter's own process has answered. Any other answer comes from a data directory. */
  isSameProcess: boolean;
  /** Whether it has passed on all its votes, so that `blocks` concern only the time before its list. */
  isIntact?: boolean;
  /**
   * `unknown` until the voter, or the node in its place, has answered. `partial` if this node had no room for some of
   * its values.
   */
  values: 'unknown' | 'none' | 'offered' | 'partial' | 'copied';
}

/** Whether a teacher's process may answer soon, can't be reached, or has exited. */
export type Reach = 'may-answer' | 'unreachable' | 'exited';

/**
 * - `whole`: the learner has every value.
 * - `wait`: it may soon get more.
 * - `lacking`: it has no room for the rest.
 * - `go-on`: it can't reach the rest now. It keeps its cover, or starts as `lacking`.
 * - `await`: half of the teachers are merely unreachable. They have every value, so it waits for them.
 * - `ask-all`: no teacher has more, so it copies what the running members have. With `isLoss`, values may be lost.
 */
export type ValuesVerdict =
  | { readonly kind: 'whole' | 'wait' | 'lacking' | 'go-on' }
  | { readonly kind: 'await'; readonly ids: readonly string[] }
  | { readonly kind: 'ask-all'; readonly isLoss: boolean };

/** @param isVoting true if the learner already votes, and only tries to improve its cover */
export function judgeValues(
  teachers: readonly Teacher[],
  reachOf: (teacher: Teacher) => Reach,
  isVoting: boolean,
): ValuesVerdict {
  const needed = overlapOf(teachers.length);
  const copied = teachers.filter(({ values }) => values === 'copied').map(({ cover }) => cover);
  if (copied.length > 0 && haveAllValues(copied, needed, teachers.length)) return { kind: 'whole' };
  const partial = teachers.filter(({ values }) => values === 'partial').length;
  const hasHalf = teachers.length > 0 && copied.length + partial >= needed;
  if (partial > 0 && (hasHalf || isVoting)) return { kind: 'lacking' };
  const open = teachers.filter(
    (teacher) => (teacher.values === 'unknown' || teacher.values === 'offered') && reachOf(teacher) !== 'exited',
  );
  if (open.some((teacher) => reachOf(teacher) === 'may-answer')) return { kind: 'wait' };
  if (hasHalf && open.length > 0) return { kind: 'go-on' };
  if (hasHalf) return { kind: 'ask-all', isLoss: copied.length < teachers.length };
  if (open.length === 0 || open.length < needed) return { kind: 'ask-all', isLoss: teachers.length > 0 };
  return isVoting ? { kind: 'go-on' } : { kind: 'await', ids: open.map(({ voter }) => voter.id) };
}

/**
 * Returns the keys that may have a decision that no teacher could pass on. A key is free once both periods are covered:
 *
 * - The previous list: by half of the teachers.
 * - All lists before it: by one teacher with the scope `all`, or by half of the teachers with at least a `share`.
 */
export function blocksFrom(teachers: readonly Teacher[], guess: Blocks): Blocks {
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
