import {
  type Cover,
  compareEras,
  follows,
  keptUnder,
  leaseLimitOf,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import type { Scope } from '../../wire/votes.js';
import { Blocks } from '../memory/blocks.js';
import type { Scopes } from '../memory/claims-record.js';
import { type Gaps, isAwaited, withList, withVotesOf } from './gaps.js';

// What a node knows about the time before its list, as a pure state machine. `RightToVote` runs it.

/** What a voter knows about the decisions and values of earlier lists. */
export interface Known {
  /** The keys that may have a decision within `scope` that is missing from its registers. */
  readonly blocks: Blocks;
  /** See the `scope` of a `learn` reply. */
  readonly scope?: Scope | undefined;
  /** `undefined` until the voter has copied the values. */
  readonly cover: Cover | undefined;
}

/** A node's time as a voter of one list. The list may name a previous process with the same data directory. */
export interface Term extends Known {
  readonly list: VoterList;
  readonly scope: Scope;
  /** What the node must block if it can't learn the past: all keys, for the list's TTL limit. */
  readonly guess: Blocks;
  /** Monotonic time by which the leases that the node may have missed have ended. */
  readonly leasesEndMs: number;
  /** True until the node has the values and has asked enough previous voters. */
  readonly isLearning: boolean;
  /** Set if the node knows enough to vote while it is learning. It then votes with this cover. */
  readonly keptCover?: Cover | undefined;
  /** Ids of the unreachable previous voters whose values the node is waiting for. */
  readonly awaited?: readonly string[];
  /** Set if this process has been on every list since it last knew the whole past. */
  readonly gaps?: Gaps | undefined;
}

/** Whether a list names this process, only an earlier process with its data directory, or neither. */
export type ListEntry = 'own' | 'inherited' | 'none';

export interface Progress {
  readonly entry: ListEntry;
  /** The last two terms, the latest first. If the list names the node, the first is its term under the current list. */
  readonly terms: readonly Term[];
  /** Number of rival voters that the node has yet to learn from. */
  readonly merges: number;
  /** The blocks inherited from rival lists. Claims granted under those lists may still be held. */
  readonly rivalBlocks: Blocks;
  /** Conditional writes up to this cluster time may have been decided without the node. */
  readonly votingSinceMs: number;
}

export const NEW_NODE: Progress = {
  entry: 'none',
  terms: [],
  merges: 0,
  rivalBlocks: Blocks.NONE,
  votingSinceMs: Number.NEGATIVE_INFINITY,
};

/**
 * - `outside`: the node isn't on the list.
 * - `restarted`: the list names its previous process. It only passes on its history, and votes on the next list.
 * - `learning`: it is a new voter that doesn't have the values yet.
 * - `merging`: it is learning from the voters of a rival list.
 * - `voting`: it votes and answers quorum reads. Keys may still be blocked for claims.
 */
export type Phase = 'outside' | 'restarted' | 'learning' | 'merging' | 'voting';

/**
 * - `restored`: the node has resumed with the list in its data directory.
 * - `listed`: it has adopted a list. `isRival` is true if that list doesn't descend from its last one.
 * - `learned`: `GapFiller` has updated the current term.
 * - `rival-met`, `rival-learned`, `rival-done`: the steps of learning from one voter of a rival list.
 */
export type ProgressEvent =
  | { readonly kind: 'restored'; readonly list: VoterList; readonly entry: ListEntry; readonly scopes: Scopes }
  | { readonly kind: 'listed'; readonly list: VoterList; readonly entry: ListEntry; readonly isRival: boolean }
  | { readonly kind: 'learned'; readonly term: Term }
  | { readonly kind: 'rival-met' | 'rival-done' }
  | { readonly kind: 'rival-learned'; readonly blocks: Blocks };

/**
 * - `learn`: start to fill the gaps of the new term.
 * - `save`: write the list and the blocks to the data directory.
 * - `announce`: learning has ended, so review the list and log any block.
 */
export type ProgressEffect = 'learn' | 'save' | 'announce';

/** The facts that a transition reads besides its event. */
export interface Situation {
  readonly monotonicMs: number;
  readonly clusterMs: number;
  /** This process. */
  readonly instance: string;
  /** What the previous process may have voted for. */
  readonly formerBlocks: Blocks;
  hasExited(voter: Voter): boolean;
}

export interface Transition {
  readonly progress: Progress;
  readonly effects: readonly ProgressEffect[];
}

export function nextProgress(progress: Progress, event: ProgressEvent, now: Situation): Transition {
  switch (event.kind) {
    case 'restored':
      return restored(progress, event, now);
    case 'listed':
      return listed(progress, event, now);
    case 'learned':
      return learned(progress, event.term);
    case 'rival-met':
      return { progress: { ...progress, merges: progress.merges + 1 }, effects: [] };
    case 'rival-learned':
      return { progress: { ...progress, rivalBlocks: progress.rivalBlocks.or(event.blocks) }, effects: [] };
    case 'rival-done':
      return progressed({ ...progress, merges: progress.merges - 1, votingSinceMs: now.clusterMs });
  }
}

/** The previous process's values are gone, and its record says when its decisions expire. */
function restored(
  progress: Progress,
  { list, entry, scopes: { current = 'share', previous } }: ProgressEvent & { readonly kind: 'restored' },
  now: Situation,
): Transition {
  const saved = { ...worstCaseUnder(list, now.monotonicMs), blocks: now.formerBlocks, cover: undefined };
  const before = { ...list, number: list.number - 1, voters: list.former };
  const term: Term = { ...saved, list, scope: current, isLearning: current === 'votes' };
  const terms = [
    ...(entry === 'none' ? [] : [term]),
    ...(previous === undefined ? [] : [{ ...saved, list: before, scope: previous, isLearning: false }]),
  ];
  return { progress: { ...progress, entry, terms }, effects: entry !== 'none' && term.isLearning ? ['learn'] : [] };
}

function listed(
  progress: Progress,
  { list, entry, isRival }: ProgressEvent & { readonly kind: 'listed' },
  now: Situation,
): Transition {
  const isBegun = list.former.length === 0 && list.era.losses > 0;
  // A wait for old claims carries over from a rival list.
  const carried = isRival ? progress.terms.find(({ isLearning }) => !isLearning)?.blocks : undefined;
  const rivalBlocks = (isBegun ? Blocks.NONE : progress.rivalBlocks).or(carried ?? Blocks.NONE);
  if (entry === 'none') return { progress: { ...progress, entry, rivalBlocks }, effects: ['save'] };
  const term = termUnder(progress, list, entry, now);
  const votingSinceMs = entry === 'own' && term.keptCover === undefined ? now.clusterMs : progress.votingSinceMs;
  return {
    progress: { ...progress, entry, terms: [term, ...progress.terms.slice(0, 1)], rivalBlocks, votingSinceMs },
    effects: term.isLearning ? ['learn', 'save'] : ['save'],
  };
}

function termUnder(progress: Progress, list: VoterList, entry: ListEntry, now: Situation): Term {
  const [last] = progress.terms;
  const before = last !== undefined && list.former.length > 0 && follows(last.list, list) ? last : undefined;
  const knowsPast = before !== undefined && before.scope !== 'votes';
  const hasShare = knowsPast && keptUnder(byNode(before.list), byNode(list)) === 'all';
  const own = entry === 'own' && progress.entry === 'own' ? before : undefined;
  return {
    list,
    ...worstCaseUnder(list, now.monotonicMs),
    ...keptFrom(knowsPast ? own : undefined, list),
    blocks: before?.blocks ?? now.formerBlocks,
    scope: hasShare ? 'share' : 'votes',
    isLearning: entry === 'own' || !hasShare,
    gaps: own && gapsAfter(own, now),
  };
}

/** Returns what a voter that stays on the list keeps from its last term. */
function keptFrom(
  before: Term | undefined,
  list: VoterList,
): Pick<Term, 'cover' | 'keptCover'> & Partial<Pick<Term, 'leasesEndMs'>> {
  if (before?.cover === undefined) return { cover: undefined };
  // Even a voter that had every value may have missed writes under the previous list.
  const keptCover = before.cover === 'lacking' ? 'lacking' : 'share';
  const kept = keptUnder(before.list, list);
  if (kept === 'all') return { cover: keptCover, keptCover, leasesEndMs: before.leasesEndMs };
  return kept === 'votes' ? { cover: undefined, keptCover } : { cover: undefined };
}

function gapsAfter({ list, gaps, scope, blocks, isLearning }: Term, now: Situation): Gaps | undefined {
  const mayLackDecisions = scope !== 'all' || blocks.endMs > now.monotonicMs;
  const isKept = gaps && mayLackDecisions && isAwaited(gaps, now.hasExited);
  if (!isKept && scope !== 'all') return undefined;
  const earlier = isKept
    ? { ...gaps, isPassedOn: gaps.isPassedOn || !isLearning }
    : { blocks, isPassedOn: false, open: [] };
  return withVotesOf(withList(earlier, list.voters), now.instance);
}

function learned(progress: Progress, term: Term): Transition {
  const [before, ...earlier] = progress.terms;
  const next = { ...progress, terms: [term, ...earlier] };
  const isSame = term.blocks === before?.blocks && term.scope === before.scope && term.isLearning === before.isLearning;
  return isSame ? { progress: next, effects: [] } : progressed(next);
}

function progressed(progress: Progress): Transition {
  return { progress, effects: isLearning(progress) ? ['save'] : ['save', 'announce'] };
}

/** Returns the term under the current list. */
export function termOf({ entry, terms }: Progress): Term | undefined {
  return entry === 'none' ? undefined : terms[0];
}

export function isLearning(progress: Progress): boolean {
  return termOf(progress)?.isLearning === true || progress.merges > 0;
}

/** The cover that the node votes with, or `undefined` if it can't vote yet. */
export function coverOf(term: Term | undefined): Cover | undefined {
  return term?.cover ?? term?.keptCover;
}

export function phaseOf(progress: Progress): Phase {
  const term = termOf(progress);
  if (term === undefined) return 'outside';
  if (progress.entry === 'inherited') return 'restarted';
  if (progress.merges > 0) return 'merging';
  return coverOf(term) ? 'voting' : 'learning';
}

/** Returns the keys on which the node must grant no claim. */
export function blocksOf(progress: Progress): Blocks {
  const term = progress.entry === 'own' ? termOf(progress) : undefined;
  const own = term?.keptCover || term?.scope === 'all' ? term.blocks : term?.guess;
  return (own ?? Blocks.NONE).or(progress.rivalBlocks);
}

const BEST_FIRST: readonly Cover[] = ['whole', 'share', 'lacking'];

/** Combines the node's terms under the list before `list` and under later lists. */
export function knownBefore({ terms }: Progress, list: VoterList): Known | undefined {
  const isSince = (other: VoterList): boolean => compareEras(other.era, list.era) === 0 && other.number >= list.number;
  const isRecent = (term: Term): boolean => follows(term.list, list) || (isSince(term.list) && term.scope !== 'votes');
  const recent = terms.filter(isRecent);
  const newest = recent[0];
  const oldest = recent.at(-1);
  if (newest === undefined || oldest === undefined) return undefined;
  const blocks = newest.scope === 'all' ? oldest.blocks.and(newest.blocks) : oldest.blocks;
  const cover = BEST_FIRST.find((each) => each === oldest.cover || each === newest.cover);
  return { blocks, scope: oldest.scope, cover };
}

/** Assumes that every key was claimed, and every task leased, for as long as the list allows. */
export function worstCaseUnder(list: VoterList, nowMs: number): Pick<Term, 'guess' | 'leasesEndMs'> {
  return { guess: Blocks.of(nowMs + list.longestSeconds * 1000), leasesEndMs: nowMs + leaseLimitOf(list) * 1000 };
}

/** Names the voters by their nodes, so that a restarted process counts as the same voter. */
function byNode(list: VoterList): VoterList {
  return { ...list, voters: list.voters.map((voter) => ({ ...voter, instance: voter.id })) };
}
