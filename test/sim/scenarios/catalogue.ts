import { clockSkew, loss, oneSlowNode, randomEverything } from './bad-days.js';
import { CLAIMS } from './claims.js';
import { crashOfEach, majorityCrash, restartStorm, returnBehind, returnCollides, rollingRestart } from './crashes.js';
import { mixed, rough } from './drawn.js';
import { cleanStart, enclaves, fullStorage, joinStorm } from './gatherings.js';
import { healing } from './healing.js';
import { histories } from './histories.js';
import { lossyWrites } from './lossy-writes.js';
import { moves } from './moves.js';
import { oldAndNew, oldStorm } from './old-nodes.js';
import { HALVES, isolationOfOne, totalIsolation } from './partitions.js';
import { fastRestart, lastCopies, lateJoiner, lossAfterLeaving, readyRestart } from './refills.js';
import { removedForADay } from './removals.js';
import { rootLists } from './root-lists.js';
import type { Scenario } from './scenario.js';
import { GOODBYES, loneSurvivor, removedAlive, SUCCESSORS, TALK } from './traps/departures.js';
import { missedWrites, quorumReads, REPLICAS } from './traps/replicas.js';
import { ACCUSATIONS, FAILED_PROBES } from './traps/suspicions.js';
import { busyPeer, FULL_QUEUES, forwarding, fullOfWrites, idle, oneJoin } from './traps/traffic.js';
import { FALSE_ACKS, unsigned, WRITERS } from './traps/writes.js';
import { treeAbroad, treeCrowd, treeEarly, treeFaults, treeFull, treeLateCount, treeRough } from './tree.js';
import { treeLosses } from './tree-losses.js';

/** Scenarios that are laid for one defect each, which random ones come across too rarely. */
const TRAPS: readonly Scenario[] = [
  ...FALSE_ACKS,
  ...WRITERS,
  ...REPLICAS,
  ...FAILED_PROBES,
  ...GOODBYES,
  ...SUCCESSORS,
  ...TALK,
  ...ACCUSATIONS,
  removedAlive,
  missedWrites,
  quorumReads,
  loneSurvivor,
  busyPeer,
  ...FULL_QUEUES,
  fullOfWrites,
  idle,
  oneJoin,
  forwarding,
  unsigned,
  treeFull,
  treeEarly,
  treeLateCount,
];

/** Those that are told from beginning to end, cheap enough to be tried with every change. */
const SCRIPTED: readonly Scenario[] = [
  cleanStart(3, 5000),
  cleanStart(10, 10_000),
  cleanStart(50, 20_000),
  cleanStart(100, 20_000),
  crashOfEach,
  rollingRestart,
  majorityCrash,
  restartStorm,
  totalIsolation,
  isolationOfOne,
  oneSlowNode,
  loss(30, 10),
  clockSkew,
  joinStorm,
  enclaves,
  fullStorage,
  returnBehind,
  returnCollides,
  oldAndNew,
  oldStorm,
  ...HALVES,
  lossyWrites('lossy-writes-4000', 4000, 5, 5),
  lateJoiner(2000),
  fastRestart,
  readyRestart(3, 1),
  readyRestart(5, 2),
  lastCopies,
  lossAfterLeaving,
  randomEverything,
];

/** Those in which some nodes cannot be dialled, and are attached to others. */
const TREE: readonly Scenario[] = [treeLosses, treeCrowd, treeFaults, treeRough, treeAbroad];

/** Those that are another one with each seed. */
export const DRAWN: readonly Scenario[] = [mixed, rough, rootLists, healing, moves, ...CLAIMS, histories];

/** Those that take half a minute: they are left to the soak, and to whoever changes what they are about. */
const SLOW: readonly Scenario[] = [
  cleanStart(300, 30_000),
  loss(50, 20),
  lossyWrites('lossy-writes-of-40', 400, 40, 3),
  removedForADay,
];

/** Those that take minutes: they are played by name. */
const LONG: readonly Scenario[] = [
  lossyWrites('lossy-writes-100000', 100_000, 5, 5),
  lossyWrites('lossy-writes-of-300', 200, 300, 3),
  lateJoiner(100_000),
];

const PLAYED: readonly Scenario[] = [...DRAWN, ...SCRIPTED, ...TREE, ...TRAPS];

/** Those that every change has to pass. */
const CORPUS_NAMES: readonly string[] = PLAYED.map(({ name }) => name);

/** Those that a soak plays, too. */
export const SOAK_NAMES: readonly string[] = [...PLAYED, ...SLOW].map(({ name }) => name);

/** Every scenario by its name. */
export const CATALOGUE: ReadonlyMap<string, Scenario> = new Map(
  [...PLAYED, ...SLOW, ...LONG].map((scenario) => [scenario.name, scenario]),
);

/** A run that every change has to pass. */
interface CorpusRun {
  readonly scenario: string;
  readonly seed: number;
}

/** Runs that found a bug once, and what they protect. A seed finds it again only while its scenario stays as it is. */
const REGRESSIONS: readonly (CorpusRun & { readonly protects: string })[] = [
  { scenario: 'mixed', seed: 209, protects: 'a return with the clock behind' },
  { scenario: 'mixed', seed: 5059, protects: 'a return with the clock behind, of the only seed' },
  { scenario: 'mixed', seed: 759962875, protects: 'a return with the clock behind, known by two incarnations' },
  { scenario: 'mixed', seed: 5030, protects: 'seeds that are replaced at once' },
  { scenario: 'mixed', seed: 880000316, protects: 'a repeated write as a sign of life' },
  { scenario: 'tree-rough', seed: 2017, protects: 'the count of a quorum that goes down to children' },
  { scenario: 'tree-rough', seed: 9058, protects: 'a goodbye that comes after the successor' },
  { scenario: 'healing', seed: 30445, protects: 'a manager that would step down for one that is leaving' },
  { scenario: 'moves', seed: 40658, protects: 'a target whose last partner leaves while it catches up' },
  { scenario: 'tree-losses', seed: 1655454665, protects: 'what a transient overwrote while it was detached' },
];

/** Seeds besides the first, of scenarios that go close to what a node can bear and differ from seed to seed. */
const MORE: readonly CorpusRun[] = [2, 3].map((seed) => ({ scenario: 'one-slow-node', seed }));

/** Every scenario once, with the same seed always, then some with more seeds, then what once failed. */
export const CORPUS: readonly CorpusRun[] = [
  ...CORPUS_NAMES.map((scenario) => ({ scenario, seed: 1 })),
  ...MORE,
  ...REGRESSIONS.map(({ scenario, seed }) => ({ scenario, seed })),
];
