import { describe, expect, it } from 'vitest';
import {
  describeCluster,
  joinsCaller,
  joinsCluster,
  linksTo,
  type MergeFacts,
} from '../../../../src/gossip/formation/merge-rule.js';
import { SeedBook, type SeedFinding } from '../../../../src/gossip/formation/seed-book.js';
import { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import type { FormationState } from '../../../../src/gossip/state/formation-states.js';
import type { JoinerLinks, NodeInfo, OtherCluster } from '../../../../src/wire/message.js';
import { IDENTITY, infoOf, SELF } from '../../../support/cluster-bench.js';
import { FakeSeeds, FORMATION_STATES, foundOther, meet, otherCluster, seedOf } from '../../../support/formation.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

interface Situation extends Partial<Pick<MergeFacts, 'hasAsked' | 'hasListened' | 'hasChosenId'>> {
  readonly remembers?: boolean;
  readonly id?: string;
  /** What each seed answered, keyed by node id. `undefined` means that the seed hasn't answered yet. */
  readonly seeds?: Readonly<Record<string, SeedFinding | undefined>>;
  readonly areComplete?: boolean;
  readonly members?: readonly NodeInfo[];
  readonly isSeparate?: boolean;
  readonly holdsValues?: boolean;
}

function factsOf(state: FormationState, situation: Situation = {}): MergeFacts {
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

const SILENT: SeedFinding = { state: 'silent' };
const VACANT: SeedFinding = { state: 'vacant' };
const STRANGER = otherCluster('c2');
const KNOWS = otherCluster('c2', { knowsYou: true });
const WANTS = otherCluster('c2', { knowsYou: true, wantsYou: true });
const PROVISIONAL = otherCluster('c2', { isProvisional: true });
const THEIRS = foundOther(STRANGER);
const rival = (parts: Partial<OtherCluster> = {}): SeedFinding => foundOther(otherCluster('c3', parts));

// The other cluster always answers at seed `a`.
const ONE_SEED = { a: THEIRS, b: SILENT, c: SILENT };
const MOST_SEEDS = { a: THEIRS, b: THEIRS, c: SILENT };
const HALF_THE_SEEDS = { a: THEIRS, b: SILENT };
const LISTS_MOST_SEEDS = { ...ONE_SEED, a: foundOther(STRANGER, [infoOf('b')]) };
const NOT_A_SEED = { b: SILENT };

describe('joinsCluster', () => {
  type Row = readonly [name: string, situation: Situation, other: OtherCluster, joins: boolean];

  const working: readonly Row[] = [
    ['does not join a cluster that contains most of its seeds', { seeds: MOST_SEEDS }, STRANGER, false],
    ['does not join a cluster that merely knows it', { seeds: MOST_SEEDS }, KNOWS, false],
    ['does not join a cluster that wants it but contains none of its seeds', { seeds: NOT_A_SEED }, WANTS, false],
  ];

  const TABLE: Readonly<Record<FormationState, readonly Row[]>> = {
    seeking: [
      ['joins the only cluster found among its seeds', { seeds: ONE_SEED }, STRANGER, true],
      ['does not join a cluster that contains none of its seeds', { seeds: NOT_A_SEED }, WANTS, false],
      ['waits briefly for a slow seed', { seeds: { a: THEIRS, b: undefined }, hasAsked: false }, STRANGER, false],
      ['waits briefly for a DNS lookup', { seeds: ONE_SEED, areComplete: false, hasAsked: false }, STRANGER, false],
      ['does not wait if all seeds have answered', { seeds: ONE_SEED, hasAsked: false }, STRANGER, true],
      ['stops waiting for a slow seed', { seeds: { a: THEIRS, b: undefined } }, STRANGER, true],
      ['does not pick between two clusters', { seeds: { a: THEIRS, b: rival() } }, STRANGER, false],
      ['picks the cluster that knows it', { seeds: { a: THEIRS, b: rival() } }, KNOWS, true],
      ['picks the cluster with most of its seeds', { seeds: { ...MOST_SEEDS, c: rival() } }, STRANGER, true],
      [
        'ignores a competing provisional cluster',
        { seeds: { a: THEIRS, b: rival({ isProvisional: true }) } },
        PROVISIONAL,
        true,
      ],
      [
        'does not join a provisional cluster if another provisional cluster knows it',
        { seeds: { a: THEIRS, b: rival({ isProvisional: true, knowsYou: true }) } },
        PROVISIONAL,
        false,
      ],
    ],
    returning: [
      ['does not join a cluster that contains only one of its three seeds', { seeds: ONE_SEED }, STRANGER, false],
      ['does not join a cluster that contains only half of its seeds', { seeds: HALF_THE_SEEDS }, STRANGER, false],
      ['joins a cluster that contains most of its seeds', { seeds: MOST_SEEDS }, STRANGER, true],
      ['joins a cluster that lists most of its seeds as members', { seeds: LISTS_MOST_SEEDS }, STRANGER, true],
      ["joins a cluster that knows it and runs at a former member's address", { seeds: NOT_A_SEED }, KNOWS, true],
      ["does not join an unrelated cluster at a former member's address", { seeds: NOT_A_SEED }, STRANGER, false],
      ['first gives its own cluster time to answer', { seeds: MOST_SEEDS, hasListened: false }, KNOWS, false],
    ],
    provisional: [
      ['joins a cluster that contains any of its seeds', { seeds: ONE_SEED }, STRANGER, true],
      ['does not join a cluster that contains none of its seeds', { seeds: NOT_A_SEED }, KNOWS, false],
      ['needs more than one seed if it remembers a cluster', { seeds: ONE_SEED, remembers: true }, STRANGER, false],
      [
        'leaves a remembered cluster for a cluster that contains most of its seeds',
        { seeds: MOST_SEEDS, remembers: true },
        STRANGER,
        true,
      ],
      ['leaves a remembered cluster for a cluster that knows it', { seeds: ONE_SEED, remembers: true }, KNOWS, true],
    ],
    minority: [
      ['joins the cluster of its only running seed', { seeds: { a: THEIRS, b: VACANT } }, STRANGER, true],
      ["does not join one seed's cluster while the other seeds are unresponsive", { seeds: ONE_SEED }, STRANGER, false],
      [
        'joins a cluster that contains most of its seeds, even if it is a seed itself',
        { seeds: { a: THEIRS, b: THEIRS, self: undefined } },
        STRANGER,
        true,
      ],
      ["joins a cluster that knows it and runs at a former member's address", { seeds: NOT_A_SEED }, KNOWS, true],
      ["does not join an unrelated cluster at a former member's address", { seeds: NOT_A_SEED }, STRANGER, false],
      [
        'does not join a cluster that it has seen running separately',
        { seeds: MOST_SEEDS, isSeparate: true },
        KNOWS,
        false,
      ],
    ],
    member: working,
    unattached: working,
    transient: working,
  };

  describe.each(FORMATION_STATES)('a node in state %s', (state) => {
    it("joins a seed's cluster that is also configured to join it", () => {
      const facts = factsOf(state, { seeds: ONE_SEED, hasListened: false, isSeparate: true });
      expect(joinsCluster(facts, seedOf('a'), WANTS)).toBe(true);
    });

    it.each(TABLE[state])('%s', (_, situation, other, joins) => {
      expect(joinsCluster(factsOf(state, situation), seedOf('a'), other)).toBe(joins);
    });
  });
});

it.each<[string, readonly string[], boolean]>([
  ['joins a cluster whose nodes all run on its former machines', ['a', 'b'], true],
  ['does not join a cluster that has a node on another machine', ['a', 'b', 'c'], false],
  ['does not join a single node', ['a'], false],
])('a working cluster %s', (_, theirs, joins) => {
  const facts = factsOf('member', { seeds: ONE_SEED, members: [infoOf('a'), infoOf('b')] });
  const nodes = theirs.map((id) => infoOf(id));
  expect(joinsCluster(facts, seedOf('a'), STRANGER, nodes)).toBe(joins);
});

/** Returns the `JoinerLinks` that node `id` would send to this node if it had these seeds. */
function linksOf(id: string, seeds: readonly string[]): JoinerLinks {
  const found = Object.fromEntries(seeds.map((seed) => [seed, undefined]));
  return linksTo(factsOf('member', { id, seeds: found }), SELF.address);
}

describe('joinsCaller', () => {
  const EXPECTS_IT: JoinerLinks = { isSeed: false, expects: 'self', seedDigests: [] };
  const AS_A_SEED: JoinerLinks = { isSeed: true, seedDigests: [] };
  const REPLACES_A_SEED: JoinerLinks = { ...AS_A_SEED, expects: 'previous' };

  it('accepts only while the node is seeking or provisional', () => {
    const willing = FORMATION_STATES.filter((state) => joinsCaller(factsOf(state), EXPECTS_IT) !== 'no');
    expect(willing).toEqual(['seeking', 'provisional']);
  });

  it.each<[string, string, FormationState, Situation, JoinerLinks]>([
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
    [
      'no',
      "its id is configured and the caller's seed had a different id",
      'seeking',
      { hasChosenId: true },
      REPLACES_A_SEED,
    ],
    ['yes', 'its values arrived while it was seeking', 'seeking', { holdsValues: true }, AS_A_SEED],
    ['later', 'its own seeds may still start', 'seeking', { seeds: { b: SILENT }, hasListened: false }, EXPECTS_IT],
    ['yes', 'its own seeds never answered', 'seeking', { seeds: { b: SILENT } }, EXPECTS_IT],
    ['no', 'one of its seeds has admitted it', 'seeking', { seeds: { b: { state: 'met' } } }, EXPECTS_IT],
    ['no', 'one of its seeds is in a cluster', 'seeking', { seeds: { b: rival() } }, EXPECTS_IT],
    [
      'yes',
      'the caller has the same seeds',
      'seeking',
      { seeds: { self: undefined, b: SILENT }, hasListened: false },
      linksOf('x', ['self', 'b']),
    ],
  ])('returns %s if %s', (answer, _, state, situation, links) => {
    expect(joinsCaller(factsOf(state, situation), links)).toBe(answer);
  });
});

describe('describeCluster', () => {
  const JOINER = infoOf('x', { extension: { incarnation: 1, instance: 'x1', identity: STRANGER.identity } });
  const UNRELATED = linksOf('x', ['self', 'y']);

  it('reports the identity and whether the cluster is provisional', () => {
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
  ])('knows but does not want a joiner that %s', (_, situation) => {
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

it('linksTo reports whether the address is a seed, and which member ran there last', () => {
  const members = [infoOf('before', { address: 'b.test' }), infoOf('after', { address: 'b.test' })];
  const facts = factsOf('member', { seeds: { a: SILENT }, members });
  expect(linksTo(facts, seedOf('a'))).toMatchObject({ isSeed: true, expects: undefined });
  expect(linksTo(facts, seedOf('b'))).toMatchObject({ isSeed: false, expects: 'after' });
});
