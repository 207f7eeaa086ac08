import { addresses } from './addresses/addresses.js';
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
import { crowdedJobs, jobs } from './jobs/jobs.js';
import { queueUpgrade } from './jobs/upgrade.js';
import { lyingVolunteer } from './liar/lying-volunteer.js';
import { lossyWrites } from './lossy-writes.js';
import { moves } from './moves.js';
import { ONE_KIND_OF_FAILURE, oneFailure } from './one-failure/one-failure.js';
import { OPEN_TRAPS, openNetwork, openNetworkDay } from './open-network/open-network.js';
import { HALVES, isolationOfOne, totalIsolation } from './partitions.js';
import { fullVoters } from './programs/full-voters.js';
import { lockRaces } from './programs/lock-races.js';
import { OWN_NODE } from './programs/own-node.js';
import { minority, programs } from './programs/programs.js';
import { SLEEPS } from './programs/sleep.js';
import { PROGRAM_TRAPS } from './programs/traps.js';
import { purges } from './purges.js';
import { fastRestart, lastCopies, lateJoiner, lossAfterLeaving, readyRestart } from './refills.js';
import { removedForADay } from './removals.js';
import { rootLists } from './root-lists.js';
import type { Scenario } from './scenario.js';
import { SLOW_NODES } from './slow/slow.js';
import { busyKey } from './traps/busy-key.js';
import { GOODBYES, loneSurvivor, removedAlive, SUCCESSORS, TALK } from './traps/departures.js';
import { leaseAcrossRestart } from './traps/leases.js';
import { deadMigrationSource } from './traps/migrations.js';
import { missedWrites, overlappingReads, quorumReads, REPLICAS } from './traps/replicas.js';
import { missedSegments } from './traps/segments.js';
import { ACCUSATIONS, STRIKES } from './traps/suspicions.js';
import { busyPeer, FULL_QUEUES, forwarding, fullOfWrites, idle, oneJoin } from './traps/traffic.js';
import { VOTES } from './traps/votes.js';
import { FALSE_ACKS, unsigned, WRITERS } from './traps/writes.js';
import { treeAbroad, treeCrowd, treeEarly, treeFaults, treeFull, treeLateCount, treeRough } from './tree.js';
import { TREE_CUT_OFF } from './tree-cut-off.js';
import { treeLosses } from './tree-losses.js';
import { treeSmall } from './tree-small.js';
import { unequal } from './unequal/unequal.js';
import { oldAndNew, oldDuplicates, oldStorm } from './upstream-nodes.js';
import { lostZones } from './zones.js';

/** Traps: scenarios that each target one bug that random scenarios rarely trigger. */
const TRAPS: readonly Scenario[] = [
  ...FALSE_ACKS,
  ...WRITERS,
  ...VOTES,
  leaseAcrossRestart,
  missedSegments,
  deadMigrationSource,
  ...REPLICAS,
  ...STRIKES,
  ...GOODBYES,
  ...SUCCESSORS,
  ...TALK,
  ...ACCUSATIONS,
  removedAlive,
  missedWrites,
  quorumReads,
  overlappingReads,
  busyKey,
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
  fullVoters,
  ...OWN_NODE,
  ...SLEEPS,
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
const TREE: readonly Scenario[] = [
  treeLosses,
  treeCrowd,
  treeFaults,
  treeRough,
  treeSmall,
  purges,
  treeAbroad,
  ...TREE_CUT_OFF,
];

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
  .concat(
    lostMachines,
    programs,
    minority,
    lockRaces,
    unequal,
    lyingVolunteer,
    addresses,
    SLOW_NODES,
    oneFailure,
    crowdedJobs,
    queueUpgrade,
  );

/** Scenarios that take up to half a minute. The soak runs them; run them yourself if you change what they cover. */
const SLOW: readonly Scenario[] = [
  cleanStart(50, 20_000),
  cleanStart(300, 30_000),
  loss(50, 20),
  lossyWrites('lossy-writes-of-40', 400, 40, 3),
  removedForADay,
  lostZones(12),
  ...ONE_KIND_OF_FAILURE,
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
export const CORPUS_NAMES: readonly string[] = PLAYED.map(({ name }) => name);

/** Scenarios that a soak runs. */
export const SOAK_NAMES: readonly string[] = [...PLAYED, ...SLOW].map(({ name }) => name);

export const CATALOGUE: ReadonlyMap<string, Scenario> = new Map(
  [...PLAYED, ...SLOW, ...LONG].map((scenario) => [scenario.name, scenario]),
);
