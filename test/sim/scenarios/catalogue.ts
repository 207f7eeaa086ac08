import { withCheckUp } from './advice/check-up.js';
import { lostMachines } from './advice/lost-machines.js';
import { anything } from './anything/anything.js';
import { clockSkew, loss, oneSlowNode, randomEverything } from './bad-days.js';
import { carefulOperator } from './careful-operator.js';
import { CLAIMS } from './claims.js';
import { crashOfEach, majorityCrash, restartStorm, returnBehind, returnCollides, rollingRestart } from './crashes.js';
import { mixed, rough } from './drawn.js';
import { cleanStart, enclaves, fullStorage, joinStorm } from './gatherings.js';
import { healing } from './healing.js';
import { jobs } from './jobs/jobs.js';
import { lossyWrites } from './lossy-writes.js';
import { moves } from './moves.js';
import { oldAndNew, oldDuplicates, oldStorm } from './old-nodes.js';
import { OPEN_TRAPS, openNetwork, openNetworkDay } from './open-network/open-network.js';
import { HALVES, isolationOfOne, totalIsolation } from './partitions.js';
import { OWN_NODE } from './programs/own-node.js';
import { programs } from './programs/programs.js';
import { PROGRAM_TRAPS } from './programs/traps.js';
import { fastRestart, lastCopies, lateJoiner, lossAfterLeaving, readyRestart } from './refills.js';
import { removedForADay } from './removals.js';
import { rootLists } from './root-lists.js';
import type { Scenario } from './scenario.js';
import { GOODBYES, loneSurvivor, removedAlive, SUCCESSORS, TALK } from './traps/departures.js';
import { leaseAcrossRestart } from './traps/leases.js';
import { missedWrites, quorumReads, REPLICAS } from './traps/replicas.js';
import { ACCUSATIONS, STRIKES } from './traps/suspicions.js';
import { busyPeer, FULL_QUEUES, forwarding, fullOfWrites, idle, oneJoin } from './traps/traffic.js';
import { VOTES } from './traps/votes.js';
import { FALSE_ACKS, unsigned, WRITERS } from './traps/writes.js';
import { treeAbroad, treeCrowd, treeEarly, treeFaults, treeFull, treeLateCount, treeRough } from './tree.js';
import { TREE_CUT_OFF } from './tree-cut-off.js';
import { treeLosses } from './tree-losses.js';
import { lostZones } from './zones.js';

/** Traps: scenarios that each target one bug that random scenarios rarely trigger. */
const TRAPS: readonly Scenario[] = [
  ...FALSE_ACKS,
  ...WRITERS,
  ...VOTES,
  leaseAcrossRestart,
  ...REPLICAS,
  ...STRIKES,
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
  oldDuplicates,
  unsigned,
  treeFull,
  treeEarly,
  treeLateCount,
  ...OPEN_TRAPS,
  ...PROGRAM_TRAPS,
  ...OWN_NODE,
];

/** Scripted scenarios that are fast enough to run on every change. */
const SCRIPTED: readonly Scenario[] = [
  cleanStart(3, 5000),
  cleanStart(10, 10_000),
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

/** Scenarios with attached nodes, which accept no inbound connections. */
const TREE: readonly Scenario[] = [treeLosses, treeCrowd, treeFaults, treeRough, treeAbroad, ...TREE_CUT_OFF];

/** Randomized scenarios, which differ for every seed. */
export const DRAWN: readonly Scenario[] = [
  mixed,
  rough,
  rootLists,
  healing,
  moves,
  anything,
  ...CLAIMS,
  carefulOperator,
  jobs,
  openNetwork,
]
  .map((scenario) => withCheckUp(scenario))
  .concat(lostMachines, programs);

/** Scenarios that take up to half a minute. The soak runs them; run them yourself if you change what they cover. */
const SLOW: readonly Scenario[] = [
  cleanStart(50, 20_000),
  cleanStart(300, 30_000),
  loss(50, 20),
  lossyWrites('lossy-writes-of-40', 400, 40, 3),
  removedForADay,
  lostZones(12),
];

/** Scenarios that take minutes. They run only when requested by name. */
const LONG: readonly Scenario[] = [
  lossyWrites('lossy-writes-100000', 100_000, 5, 5),
  lossyWrites('lossy-writes-of-300', 200, 300, 3),
  lateJoiner(100_000),
  lostZones(30),
  withCheckUp(openNetworkDay),
];

const PLAYED: readonly Scenario[] = [...DRAWN, ...SCRIPTED, ...TREE, ...TRAPS];

/** Scenarios that every change must pass. */
const CORPUS_NAMES: readonly string[] = PLAYED.map(({ name }) => name);

/** Scenarios that a soak runs. */
export const SOAK_NAMES: readonly string[] = [...PLAYED, ...SLOW].map(({ name }) => name);

export const CATALOGUE: ReadonlyMap<string, Scenario> = new Map(
  [...PLAYED, ...SLOW, ...LONG].map((scenario) => [scenario.name, scenario]),
);

/** A run that every change must pass. */
interface CorpusRun {
  readonly scenario: string;
  readonly seed: number;
}

/**
 * Runs that once found a bug, and the case each one covers. A seed reproduces its case only while the scenario is
 * unchanged.
 */
const REGRESSIONS: readonly (CorpusRun & { readonly protects: string })[] = [
  { scenario: 'mixed', seed: 209, protects: 'a restart with the clock behind' },
  { scenario: 'mixed', seed: 5059, protects: 'a restart of the only seed with the clock behind' },
  {
    scenario: 'mixed',
    seed: 759962875,
    protects: 'a restart with the clock behind, while peers know two different incarnations',
  },
  { scenario: 'mixed', seed: 5030, protects: 'seeds that are all replaced at once' },
  { scenario: 'mixed', seed: 880000316, protects: 'a repeated write as a sign of life' },
  { scenario: 'tree-rough', seed: 2017, protects: 'the quorum count that is sent to children' },
  { scenario: 'tree-rough', seed: 9058, protects: 'a goodbye that arrives after the successor has joined' },
  { scenario: 'healing', seed: 30445, protects: 'a manager about to step down for a manager that is leaving' },
  { scenario: 'moves', seed: 40658, protects: 'a migration target whose last sync partner leaves during catch-up' },
  { scenario: 'tree-rough', seed: 18, protects: 'the return to an enclave that has no majority' },
  { scenario: 'tree-cut-off-2-3', seed: 23, protects: 'a minority that is slow to suspect the last member' },
  { scenario: 'tree-losses', seed: 1655454665, protects: 'values that a transient overwrote while it was detached' },
  { scenario: 'anything', seed: 337, protects: 'two rival voter lists whose voters have all restarted' },
  { scenario: 'anything', seed: 2732, protects: 'voters that wait for the same unreachable member under two lists' },
  { scenario: 'anything', seed: 306, protects: 'a plain write through the only voter that waits for old claims' },
  { scenario: 'anything', seed: 1000, protects: 'quorum reads while a waiting voter is still learning' },
  { scenario: 'anything', seed: 1258, protects: 'the saved list of a node that restarts with changed seeds' },
  { scenario: 'anything', seed: 2375, protects: 'a node that returns with the list from before a merge' },
  { scenario: 'anything', seed: 1412, protects: 'two lists that must not supersede each other' },
  { scenario: 'anything', seed: 62, protects: 'quorum reads while most nodes of a large enclave lack the voters' },
  { scenario: 'anything', seed: 88, protects: 'a node that gets the old address of the only voter' },
  { scenario: 'anything', seed: 82, protects: 'a crash while another voter restarts gracefully' },
  { scenario: 'anything', seed: 85, protects: 'old machines that are switched off one by one' },
  { scenario: 'anything', seed: 231, protects: 'locks on unused keys after a stop of all nodes' },
  { scenario: 'anything', seed: 21, protects: 'the restart of a majority after a stop of all nodes' },
];

/** Every scenario with seed 1, then the regressions. */
export const CORPUS: readonly CorpusRun[] = [
  ...CORPUS_NAMES.map((scenario) => ({ scenario, seed: 1 })),
  ...REGRESSIONS.map(({ scenario, seed }) => ({ scenario, seed })),
];
