import { describe, expect, it } from 'vitest';
import {
  describeCluster,
  joinsCaller,
  joinsCluster,
  linksTo,
  type MergeFacts,
} from '../../../../src/gossip/belonging/merge-rule.js';
import { type Finding, SeedBook } from '../../../../src/gossip/belonging/seed-book.js';
import { BELONGING_STATES, type BelongingState } from '../../../../src/gossip/belonging/state.js';
import { MemberTable } from '../../../../src/gossip/membership/member-table.js';
import type { JoinerLinks, NodeInfo, OtherCluster } from '../../../../src/gossip/wire/message.js';
import { FakeSeeds, foundOther, meet, otherCluster, seedOf } from '../../../support/belonging.js';
import { IDENTITY, infoOf, SELF } from '../../../support/gossip-bench.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

interface Situation extends Partial<Pick<MergeFacts, 'hasAsked' | 'hasListened' | 'hasChosenId'>> {
  readonly remembers?: boolean;
  readonly id?: string;
  /** By node id. `undefined`: the seed hasn't answered yet. */
  readonly seeds?: Readonly<Record<string, Finding | undefined>>;
  readonly areComplete?: boolean;
  readonly members?: readonly NodeInfo[];
  readonly isSeparate?: boolean;
  readonly holdsValues?: boolean;
}

function factsOf(state: BelongingState, situation: Situation = {}): MergeFacts {
  const { id = 'self', seeds: found = {}, remembers = false, hasAsked = true, hasListened = true } = situation;
  const clock = new VirtualClock();
  const self = { ...SELF, id, address: seedOf(id), identity: IDENTITY };
  const members = new MemberTable({ clock, log: new RecordingLog(), metrics: new ReadableMetrics() }, self);
  void meet(members, ...(situation.members ?? []));
  const book = new SeedBook(clock, self, members);
  for (const [name, finding] of Object.entries(found)) if (finding !== undefined) book.note(seedOf(name), finding);
  const seeds = new FakeSeeds(...Object.keys(found));
  seeds.areComplete = situation.areComplete ?? true;
  return {
    ...{ state, self, members, seeds, book, hasAsked, hasListened },
    remembered: remembers ? [] : undefined,
    hasChosenId: situation.hasChosenId === true,
    isSeparate: () => situation.isSeparate === true,
    holdsValues: () => situation.holdsValues === true,
  };
}

const SILENT: Finding = { state: 'silent' };
const VACANT: Finding = { state: 'vacant' };
const STRANGER = otherCluster('c2');
const KNOWS = otherCluster('c2', { knowsYou: true });
const WANTS = otherCluster('c2', { knowsYou: true, wantsYou: true });
const PROVISIONAL = otherCluster('c2', { isProvisional: true });
const THEIRS = foundOther(STRANGER);
const rival = (parts: Partial<OtherCluster> = {}): Finding => foundOther(otherCluster('c3', parts));

// The other cluster always answers at `a`.
const ONE_SEED = { a: THEIRS, b: SILENT, c: SILENT };
const MOST_SEEDS = { a: THEIRS, b: THEIRS, c: SILENT };
const HALF_THE_SEEDS = { a: THEIRS, b: SILENT };
const LISTS_MOST_SEEDS = { ...ONE_SEED, a: foundOther(STRANGER, [infoOf('b')]) };
const NOT_A_SEED = { b: SILENT };

describe('joinsCluster', () => {
  type Row = readonly [name: string, situation: Situation, other: OtherCluster, joins: boolean];

  const working: readonly Row[] = [
    ['stays out of a cluster that holds most of its seeds', { seeds: MOST_SEEDS }, STRANGER, false],
    ['stays out of a cluster that only knows it', { seeds: MOST_SEEDS }, KNOWS, false],
    ['stays out of a cluster that wants it but is not a seed', { seeds: NOT_A_SEED }, WANTS, false],
  ];

  const TABLE: Readonly<Record<BelongingState, readonly Row[]>> = {
    seeking: [
      ['joins the only cluster at its seeds', { seeds: ONE_SEED }, STRANGER, true],
      ['stays out of a cluster that is not a seed', { seeds: NOT_A_SEED }, WANTS, false],
      ['waits a moment for a slow seed', { seeds: { a: THEIRS, b: undefined }, hasAsked: false }, STRANGER, false],
      ['waits a moment for a name lookup', { seeds: ONE_SEED, areComplete: false, hasAsked: false }, STRANGER, false],
      ['does not wait if all seeds have answered', { seeds: ONE_SEED, hasAsked: false }, STRANGER, true],
      ['stops waiting for a slow seed', { seeds: { a: THEIRS, b: undefined } }, STRANGER, true],
      ['does not pick between two clusters', { seeds: { a: THEIRS, b: rival() } }, STRANGER, false],
      ['picks the cluster that knows it', { seeds: { a: THEIRS, b: rival() } }, KNOWS, true],
      ['picks the cluster with most of its seeds', { seeds: { ...MOST_SEEDS, c: rival() } }, STRANGER, true],
      ['ignores a provisional rival', { seeds: { a: THEIRS, b: rival({ isProvisional: true }) } }, PROVISIONAL, true],
      [
        'prefers a provisional cluster that knows it to one that does not',
        { seeds: { a: THEIRS, b: rival({ isProvisional: true, knowsYou: true }) } },
        PROVISIONAL,
        false,
      ],
    ],
    returning: [
      ['stays out of a cluster at one of three seeds', { seeds: ONE_SEED }, STRANGER, false],
      ['stays out of a cluster at half of its seeds', { seeds: HALF_THE_SEEDS }, STRANGER, false],
      ['joins a cluster at most of its seeds', { seeds: MOST_SEEDS }, STRANGER, true],
      ['joins a cluster that lists most of its seeds as members', { seeds: LISTS_MOST_SEEDS }, STRANGER, true],
      ["joins a cluster at a former member's address that knows it", { seeds: NOT_A_SEED }, KNOWS, true],
      ["stays out of a stranger at a former member's address", { seeds: NOT_A_SEED }, STRANGER, false],
      ['first gives its own cluster time to answer', { seeds: MOST_SEEDS, hasListened: false }, KNOWS, false],
    ],
    provisional: [
      ['joins a cluster at any seed', { seeds: ONE_SEED }, STRANGER, true],
      ['stays out of a cluster that is not a seed', { seeds: NOT_A_SEED }, KNOWS, false],
      ['needs more than one seed if it remembers a cluster', { seeds: ONE_SEED, remembers: true }, STRANGER, false],
      ['leaves a remembered cluster for most of its seeds', { seeds: MOST_SEEDS, remembers: true }, STRANGER, true],
      ['leaves a remembered cluster for one that knows it', { seeds: ONE_SEED, remembers: true }, KNOWS, true],
    ],
    minority: [
      ['joins a cluster at the only seed that is running', { seeds: { a: THEIRS, b: VACANT } }, STRANGER, true],
      ['stays out of a cluster at one seed while the others are silent', { seeds: ONE_SEED }, STRANGER, false],
      [
        'joins most of its seeds even if it is a seed itself',
        { seeds: { a: THEIRS, b: THEIRS, self: undefined } },
        STRANGER,
        true,
      ],
      ["joins a cluster at a former member's address that knows it", { seeds: NOT_A_SEED }, KNOWS, true],
      ["stays out of a stranger at a former member's address", { seeds: NOT_A_SEED }, STRANGER, false],
      ['stays out of a cluster that ran next to its own', { seeds: MOST_SEEDS, isSeparate: true }, KNOWS, false],
    ],
    member: working,
    unattached: working,
    transient: working,
  };

  describe.each(BELONGING_STATES)('a node that is %s', (state) => {
    it('joins a seed whose cluster is configured for it too', () => {
      const facts = factsOf(state, { seeds: ONE_SEED, hasListened: false, isSeparate: true });
      expect(joinsCluster(facts, seedOf('a'), WANTS)).toBe(true);
    });

    it.each(TABLE[state])('%s', (_, situation, other, joins) => {
      expect(joinsCluster(factsOf(state, situation), seedOf('a'), other)).toBe(joins);
    });
  });
});

it.each<[string, readonly string[], boolean]>([
  ['joins a seed whose nodes all run on its former machines', ['a', 'b'], true],
  ['stays out if one of them runs elsewhere', ['a', 'b', 'c'], false],
  ['stays out of a single node', ['a'], false],
])('a working cluster %s', (_, theirs, joins) => {
  const facts = factsOf('member', { seeds: ONE_SEED, members: [infoOf('a'), infoOf('b')] });
  const nodes = theirs.map((id) => infoOf(id));
  expect(joinsCluster(facts, seedOf('a'), STRANGER, nodes)).toBe(joins);
});

/** What node `id` with these seeds says when it calls this node. */
function linksOf(id: string, seeds: readonly string[]): JoinerLinks {
  const found = Object.fromEntries(seeds.map((seed) => [seed, undefined]));
  return linksTo(factsOf('member', { id, seeds: found }), SELF.address);
}

describe('joinsCaller', () => {
  const EXPECTS_IT: JoinerLinks = { isSeed: false, expects: 'self', seedDigests: [] };
  const AS_A_SEED: JoinerLinks = { isSeed: true, seedDigests: [] };
  const REPLACES_A_SEED: JoinerLinks = { ...AS_A_SEED, expects: 'previous' };

  it('says yes only while the node is seeking or provisional', () => {
    const willing = BELONGING_STATES.filter((state) => joinsCaller(factsOf(state), EXPECTS_IT) !== 'no');
    expect(willing).toEqual(['seeking', 'provisional']);
  });

  it.each<[string, string, BelongingState, Situation, JoinerLinks]>([
    ['yes', 'the caller expects its id', 'provisional', { holdsValues: true }, EXPECTS_IT],
    ['no', 'the caller expects another id', 'seeking', {}, { ...EXPECTS_IT, expects: 'previous' }],
    ['no', 'it remembers a cluster', 'provisional', { remembers: true }, EXPECTS_IT],
    ['no', 'its cluster has other members', 'provisional', { members: [infoOf('b')] }, EXPECTS_IT],
    ['yes', "it is the caller's seed and has no seeds", 'provisional', {}, AS_A_SEED],
    ['yes', "it is the caller's seed and its own only seed", 'seeking', { seeds: { self: undefined } }, AS_A_SEED],
    ['no', "it is the caller's seed and has other seeds", 'seeking', { seeds: { b: SILENT } }, AS_A_SEED],
    ['no', "it is the caller's seed and may have other seeds", 'seeking', { areComplete: false }, AS_A_SEED],
    ['no', "it is the caller's seed and has its own values", 'provisional', { holdsValues: true }, AS_A_SEED],
    ['yes', "it may be the caller's seed with a new id", 'provisional', { holdsValues: true }, REPLACES_A_SEED],
    ['no', "its id was chosen, and the caller's seed had another", 'seeking', { hasChosenId: true }, REPLACES_A_SEED],
    ['yes', 'its values arrived while it was seeking', 'seeking', { holdsValues: true }, AS_A_SEED],
    ['later', 'its own seeds may still start', 'seeking', { seeds: { b: SILENT }, hasListened: false }, EXPECTS_IT],
    ['yes', 'its own seeds stayed silent', 'seeking', { seeds: { b: SILENT } }, EXPECTS_IT],
    ['no', 'one of its seeds has admitted it', 'seeking', { seeds: { b: { state: 'met' } } }, EXPECTS_IT],
    ['no', 'one of its seeds is in a cluster', 'seeking', { seeds: { b: rival() } }, EXPECTS_IT],
    [
      'yes',
      'the caller has the same seeds',
      'seeking',
      { seeds: { self: undefined, b: SILENT }, hasListened: false },
      linksOf('x', ['self', 'b']),
    ],
  ])('says %s if %s', (answer, _, state, situation, links) => {
    expect(joinsCaller(factsOf(state, situation), links)).toBe(answer);
  });
});

describe('describeCluster', () => {
  const JOINER = infoOf('x', { extension: { incarnation: 1, instance: 'x1', identity: STRANGER.identity } });
  const UNRELATED = linksOf('x', ['self', 'y']);

  it('names the identity, and says whether the cluster is provisional', () => {
    expect(describeCluster(factsOf('member'), JOINER, UNRELATED)).toEqual(otherCluster('c1'));
    expect(describeCluster(factsOf('provisional'), JOINER, UNRELATED).isProvisional).toBe(true);
  });

  it.each<[string, Situation, JoinerLinks]>([
    ['both have the same seeds, in any order', { seeds: { a: SILENT, b: SILENT } }, linksOf('x', ['b', 'a'])],
    ["one of its seeds is in the joiner's cluster", { seeds: { a: THEIRS } }, UNRELATED],
  ])('wants the joiner if %s', (_, situation, links) => {
    expect(describeCluster(factsOf('member', situation), JOINER, links).wantsYou).toBe(true);
  });

  it.each<[string, Situation]>([
    ['was a member at the same address', { members: [infoOf('x')] }],
    ['is at the address of a seed', { seeds: { x: SILENT, b: SILENT } }],
  ])('only knows a joiner that %s', (_, situation) => {
    const described = describeCluster(factsOf('member', situation), JOINER, UNRELATED);
    expect(described).toMatchObject({ knowsYou: true, wantsYou: false });
  });

  it.each<[string, Situation, JoinerLinks]>([
    ['the seed lists only overlap', { seeds: { a: SILENT, b: SILENT } }, linksOf('x', ['a', 'c'])],
    ['its seed is in a third cluster', { seeds: { a: rival() } }, UNRELATED],
    ['a member at another address has the same id', { members: [infoOf('x', { httpPort: 1 })] }, UNRELATED],
    ['neither has seeds', {}, linksOf('x', [])],
    ["this node has no seeds and is the joiner's only seed", {}, linksOf('x', ['self'])],
  ])('neither knows nor wants the joiner if %s', (_, situation, links) => {
    const described = describeCluster(factsOf('member', situation), JOINER, links);
    expect(described).toMatchObject({ knowsYou: false, wantsYou: false });
  });
});

it('linksTo says whether the address is a seed, and which member ran there last', () => {
  const members = [infoOf('before', { address: 'b.test' }), infoOf('after', { address: 'b.test' })];
  const facts = factsOf('member', { seeds: { a: SILENT }, members });
  expect(linksTo(facts, seedOf('a'))).toMatchObject({ isSeed: true, expects: undefined });
  expect(linksTo(facts, seedOf('b'))).toMatchObject({ isSeed: false, expects: 'after' });
});
