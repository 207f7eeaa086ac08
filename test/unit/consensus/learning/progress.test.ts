import { describe, expect, test } from 'vitest';
import {
  blocksOf,
  knownBefore,
  type ListEntry,
  NEW_NODE,
  nextProgress,
  type Progress,
  type ProgressEvent,
  phaseOf,
  type Term,
} from '../../../../src/consensus/learning/progress.js';
import { Blocks } from '../../../../src/consensus/memory/blocks.js';
import type { VoterList } from '../../../../src/wire/voter-list.js';
import { ERA, listOf, voterNamed } from '../../../support/voter-bench.js';

// This node is `a`. Each event happens at second 100, so the worst case under a list ends at second 160.
const NOW = { monotonicMs: 100_000, clusterMs: 7000, instance: 'a1', formerBlocks: until(130), hasExited: () => false };

function until(second: number): Blocks {
  return Blocks.of(second * 1000);
}

/** Builds list `number`, with one voter for each letter. */
function list(number: number, former: string, voters: string, parts: Partial<VoterList> = {}): VoterList {
  return listOf([...voters].join(' '), { number, former: [...former].map(voterNamed), ...parts });
}

/** A term under list 1 in which the node has learned everything. */
function term(parts: Partial<Term> = {}): Term {
  const past = { blocks: Blocks.NONE, guess: until(150), leasesEndMs: 150_000 };
  return { list: list(1, '', 'abc'), ...past, scope: 'all', cover: 'whole', isLearning: false, ...parts };
}

const seated = (entry: ListEntry, ...terms: Term[]): Progress => ({ ...NEW_NODE, entry, terms });
const voter = (parts: Partial<Term> = {}): Progress => seated('own', term(parts));
const NOT_LEARNED = { scope: 'votes', cover: undefined, isLearning: true } as const;
const VOTER = voter();
const LEARNER = voter(NOT_LEARNED);
const LACKING = voter({ cover: 'lacking' });

const listed = (next: VoterList, entry: ListEntry = 'own', isRival = false): ProgressEvent => ({
  kind: 'listed',
  list: next,
  entry,
  isRival,
});
const to = (voters: string, entry?: ListEntry): ProgressEvent => listed(list(2, 'abc', voters), entry);
const learned = (parts: Partial<Term>): ProgressEvent => ({ kind: 'learned', term: term(parts) });
const restored = (entry: ListEntry, scopes = {}): ProgressEvent => ({
  kind: 'restored',
  list: list(2, 'abc', 'abd'),
  entry,
  scopes,
});
const stateAfter = (progress: Progress, event: ProgressEvent): Progress => nextProgress(progress, event, NOW).progress;

/** Returns `phase scope cover/keptCover`, with a dash for a missing cover. */
function summaryOf(progress: Progress): string {
  const phase = phaseOf(progress);
  const [latest] = progress.terms;
  return phase === 'outside' ? phase : `${phase} ${latest?.scope} ${latest?.cover ?? '-'}/${latest?.keptCover ?? '-'}`;
}

describe('transitions', () => {
  // biome-ignore format: one row per case
  test.each<[string, Progress, ProgressEvent, string, string]>([
    // case, state, event, next state, effects
    ['a new node gets an entry', NEW_NODE, to('abd'), 'learning votes -/-', 'learn save'],
    ['a new node gets no entry', NEW_NODE, to('bcd', 'none'), 'outside', 'save'],
    ['a voter loses its entry', VOTER, to('bcd', 'none'), 'outside', 'save'],
    ['three voters become four', VOTER, to('abcd'), 'voting share share/share', 'learn save'],
    ['another voter is replaced', VOTER, to('abd'), 'voting share share/share', 'learn save'],
    ['three voters become two', VOTER, to('ab'), 'voting votes -/share', 'learn save'],
    ['three voters become one', VOTER, to('a'), 'learning votes -/-', 'learn save'],
    ['a lacking voter stays', LACKING, to('abd'), 'voting share lacking/lacking', 'learn save'],
    ['a lacking voter stays as one of two', LACKING, to('ab'), 'voting votes -/lacking', 'learn save'],
    ['a voter stays before it has learned', LEARNER, to('abd'), 'learning votes -/-', 'learn save'],
    ['a voter with only the decisions stays', voter({ cover: undefined }), to('abd'), 'learning share -/-', 'learn save'],
    ['a voter has missed a list', VOTER, listed(list(3, 'abc', 'abc')), 'learning votes -/-', 'learn save'],
    ['a list has no predecessor', VOTER, listed(list(2, '', 'abc')), 'learning votes -/-', 'learn save'],
    ['a restarted node gets an entry', seated('inherited', term()), to('abc'), 'learning share -/-', 'learn save'],
    ['the previous process stays listed', seated('inherited', term()), to('abd', 'inherited'), 'restarted share -/-', 'save'],
    ['the previous process stays as one of two', seated('inherited', term()), to('ab', 'inherited'), 'restarted votes -/-', 'learn save'],
    ['a restart after learning', NEW_NODE, restored('inherited', { current: 'all' }), 'restarted all -/-', ''],
    ['a restart while learning', NEW_NODE, restored('inherited', { current: 'votes' }), 'restarted votes -/-', 'learn'],
    ['a restart without saved scopes', NEW_NODE, restored('inherited'), 'restarted share -/-', ''],
    ['a restart without an entry', NEW_NODE, restored('none', { current: 'votes' }), 'outside', ''],
    ['nothing new is learned', LEARNER, learned(NOT_LEARNED), 'learning votes -/-', ''],
    ['only the values are learned', LEARNER, learned({ ...NOT_LEARNED, cover: 'whole' }), 'voting votes whole/-', ''],
    ['only the decisions are learned', LEARNER, learned({ ...NOT_LEARNED, scope: 'all' }), 'learning all -/-', 'save'],
    ['everything is learned', LEARNER, learned({}), 'voting all whole/-', 'save announce'],
    ['learning ends without room', LEARNER, learned({ cover: 'lacking' }), 'voting all lacking/-', 'save announce'],
    ['the missing values fit', LACKING, learned({}), 'voting all whole/-', ''],
    ['a block gets shorter', voter({ blocks: until(150) }), learned({ blocks: until(110) }), 'voting all whole/-', 'save announce'],
    ['learning ends during a merge', { ...LEARNER, merges: 1 }, learned({}), 'merging all whole/-', 'save'],
    ['a rival is met', VOTER, { kind: 'rival-met' }, 'merging all whole/-', ''],
    ['one of two rivals is done', { ...VOTER, merges: 2 }, { kind: 'rival-done' }, 'merging all whole/-', 'save'],
    ['the last rival is done', { ...VOTER, merges: 1 }, { kind: 'rival-done' }, 'voting all whole/-', 'save announce'],
    ['the last rival is done while learning', { ...LEARNER, merges: 1 }, { kind: 'rival-done' }, 'learning votes -/-', 'save'],
  ])('%s', (_, before, event, summary, effects) => {
    const next = nextProgress(before, event, NOW);
    expect([summaryOf(next.progress), next.effects.join(' ')]).toEqual([summary, effects]);
  });
});

describe('blocks', () => {
  const BLOCKED = voter({ blocks: until(120) });
  const MERGED = { ...VOTER, rivalBlocks: until(900) };
  const BEGUN = list(1, '', 'a', { era: { ...ERA, losses: 1 } });
  const RIVAL = list(5, 'xy', 'xya', { era: { ...ERA, by: 'x' } });

  // biome-ignore format: one row per case
  test.each<[string, Progress, ProgressEvent, number]>([
    // case, state, event, the second at which the block ends
    ['a learner assumes the worst', NEW_NODE, to('abd'), 160],
    ['the worst case follows the TTL limit', NEW_NODE, listed(list(2, 'abc', 'abd', { longestSeconds: 600 })), 700],
    ['a voter that keeps voting keeps its block', BLOCKED, to('ab'), 120],
    ['a voter that must learn first assumes the worst', BLOCKED, to('a'), 160],
    ['learned blocks replace the worst case', LEARNER, learned({ blocks: until(110) }), 110],
    ['a node without an entry blocks nothing', BLOCKED, to('bcd', 'none'), -Infinity],
    ['a rival adds its block', BLOCKED, { kind: 'rival-learned', blocks: until(900) }, 900],
    ['a rival shortens no block', MERGED, { kind: 'rival-learned', blocks: until(110) }, 900],
    ["a rival's block outlasts the list", MERGED, to('abd'), 900],
    ["`begin` ends a rival's block", MERGED, listed(BEGUN), 160],
    ['a block carries over to the winning list', voter({ blocks: until(900) }), listed(RIVAL, 'own', true), 900],
    ['an unfinished term carries nothing over', voter({ ...NOT_LEARNED, blocks: until(900) }), listed(RIVAL, 'own', true), 160],
  ])('%s', (_, before, event, second) => {
    expect(blocksOf(stateAfter(before, event)).endMs / 1000).toBe(second);
  });

  // biome-ignore format: one row per case
  test.each<[string, Progress, ProgressEvent, number]>([
    ['a learner waits for the TTL limit', NEW_NODE, listed(list(2, 'abc', 'abd', { longestSeconds: 600 })), 700],
    ['a learner waits for a shorter lease limit', NEW_NODE, listed(list(2, 'abc', 'abd', { longestSeconds: 600, leaseSeconds: 60 })), 160],
    ['a voter with a share waits no longer than before', VOTER, to('abd'), 150],
    ['a voter without a share waits again', VOTER, to('ab'), 160],
  ])('leases: %s', (_, before, event, second) => {
    expect(stateAfter(before, event).terms[0]?.leasesEndMs).toBe(second * 1000);
  });
});

test.each<[string, Progress, ProgressEvent, boolean]>([
  ['after it gets an entry', NEW_NODE, to('abd'), true],
  ['if it must learn first', VOTER, to('a'), true],
  ['after a merge', { ...VOTER, merges: 1 }, { kind: 'rival-done' }, true],
  ['if it keeps voting', VOTER, to('ab'), false],
  ['if it only stands in', NEW_NODE, to('abd', 'inherited'), false],
])('whether a node may have missed decisions %s', (_, before, event, mayHave) => {
  expect(stateAfter(before, event).votingSinceMs).toBe(mayHave ? NOW.clusterMs : -Infinity);
});

test.each<[string, Progress, ProgressEvent, number[]]>([
  ['a new list drops the oldest', stateAfter(VOTER, to('abd')), listed(list(3, 'abd', 'abd')), [3, 2]],
  ['a list without an entry adds none', VOTER, to('bcd', 'none'), [1]],
  ['learning keeps the earlier one', stateAfter(VOTER, to('abd')), learned({ list: list(2, 'abc', 'abd') }), [2, 1]],
  ['a restart restores both', NEW_NODE, restored('inherited', { current: 'votes', previous: 'all' }), [2, 1]],
  ['a restart without an entry restores the earlier one', NEW_NODE, restored('none', { previous: 'all' }), [1]],
])('terms: %s', (_, before, event, numbers) => {
  expect(stateAfter(before, event).terms.map((each) => each.list.number)).toEqual(numbers);
});

describe('gaps', () => {
  const gaps = { blocks: Blocks.NONE, isPassedOn: false, open: [{ missing: [...'xy'].map(voterNamed), spare: 1 }] };

  // biome-ignore format: one row per case
  test.each<[string, Progress, string, string | undefined]>([
    // case, state, exited voters, the voters that could fill each gap
    ['a voter that knew everything lacks only the last list', VOTER, '', 'bc'],
    ['a learner tracks none', LEARNER, '', undefined],
    ['a restarted node tracks none', seated('inherited', term()), '', undefined],
    ['an open gap stays', voter({ ...NOT_LEARNED, gaps }), 'x', 'xy bc'],
    ['a blocked voter has passed its gap on', voter({ blocks: until(120), gaps }), '', 'xy bc passed on'],
    ['a gap ends with its block', voter({ blocks: until(100), gaps }), '', 'bc'],
    ['a gap ends if nobody can fill it', voter({ blocks: until(120), gaps }), 'xy', 'bc'],
  ])('%s', (_, before, exited, expected) => {
    const { progress } = nextProgress(before, to('abd'), { ...NOW, hasExited: ({ id }) => exited.includes(id) });
    const next = progress.terms[0]?.gaps;
    const open = next?.open.map(({ missing }) => missing.map(({ id }) => id).join('')).join(' ');
    expect(next?.isPassedOn ? `${open} passed on` : open).toBe(expected);
  });
});

describe('what a node passes on to the voters of list 2', () => {
  const SECOND = list(2, 'abc', 'abd');
  const first = (parts: Partial<Term> = {}): Term => term({ blocks: until(140), ...parts });
  const second = (parts: Partial<Term> = {}): Term => term({ list: SECOND, blocks: until(110), ...parts });

  // biome-ignore format: one row per case
  test.each<[string, Term[], string | undefined]>([
    // case, terms, scope, cover and end of the block
    ['without a term', [], undefined],
    ['with a term of another era', [term({ list: { ...SECOND, era: { ...ERA, by: 'x' } } })], undefined],
    ['as a learner of list 2', [second(NOT_LEARNED)], undefined],
    ['as a voter of list 1', [first()], 'all whole 140'],
    ['as a lacking voter of list 1', [first({ cover: 'lacking' })], 'all lacking 140'],
    ['as a learner of list 1', [first(NOT_LEARNED)], 'votes undefined 140'],
    ['with a share under list 2', [second({ scope: 'share', cover: 'share' }), first()], 'all whole 140'],
    ['after learning under list 2', [second(), first({ cover: 'lacking' })], 'all whole 110'],
    ['after running out of room under list 2', [second({ cover: 'lacking' }), first({ cover: 'share' })], 'all share 110'],
  ])('%s', (_, terms, expected) => {
    const known = knownBefore(seated('own', ...terms), SECOND);
    expect(known && `${known.scope} ${known.cover} ${known.blocks.endMs / 1000}`).toBe(expected);
  });
});
