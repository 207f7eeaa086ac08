// Deliberate bugs that make a cluster slow or unfair without a slow node, or that misreport its disks.

import { ListChanger } from '../../../src/consensus/list/list-changer.js';
import { Latency } from '../../../src/gossip/peers/latency.js';
import { Coordinator } from '../../../src/jobs/forwarding/coordinator.js';
import { Jobs } from '../../../src/jobs/jobs.js';
import { ClaimTurns } from '../../../src/jobs/waiting/claim-turns.js';
import { LocalReplica } from '../../../src/replication/repair/local-replica.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { SimNode } from '../world/node.js';
import { both, getter, type Mutation, method, type Plant } from './patch.js';

/** The parts of a node keep their clock private, so these bugs use the node that has started last. */
let newest: SimNode;

function withNewest(plant: Plant): Plant {
  const remember = method(SimNode, 'start', (node, start) => {
    newest = node;
    start();
  });
  return both(remember, plant);
}

function delayIncrements(delayMs: (nowMs: number) => number): Plant {
  return withNewest(
    method(Jobs, 'run', async (_, run, call) => {
      if (call.kind === 'increment') await newest.clock.sleep(delayMs(newest.clock.monotonicMs()));
      return run(call);
    }),
  );
}

function spendOnEachPage(ms: number): Plant {
  return withNewest(
    method(LocalReplica, 'receive', (_, receive, ...args) => {
      if (!newest.isReady) newest.process.spend(ms);
      return receive(...args);
    }),
  );
}

const hideFailedDisks = getter(ListChanger, 'cannotSave', () => false);

export const SLOWNESS: readonly Mutation[] = [
  {
    name: 'increments-get-slower-with-time',
    caughtBy: INVARIANTS.latency,
    scenario: 'slow-control',
    plant: delayIncrements((nowMs) => (nowMs / 1000) ** 2),
  },
  {
    name: 'a-coordinator-rejects-increments',
    caughtBy: INVARIANTS.noErrors,
    scenario: 'slow-control',
    plant: method(Coordinator, 'run', async (_, run, call) =>
      call.kind === 'increment' ? { kind: 'undecided' as const, why: 'no majority' } : run(call),
    ),
  },
  {
    name: 'the-coordinator-changes-every-second',
    caughtBy: INVARIANTS.steadyCoordinator,
    scenario: 'slow-control',
    plant: withNewest(
      getter(Latency, 'votersInOrder', (_, sound) => {
        const first = Math.floor(newest.clock.monotonicMs() / 1000) % sound.length;
        return [...sound.slice(first), ...sound.slice(0, first)];
      }),
    ),
  },
  {
    name: 'a-working-disk-is-reported',
    caughtBy: INVARIANTS.noFalseAlarm,
    scenario: 'slow-control',
    plant: getter(ListChanger, 'cannotSave', () => true),
  },
  {
    name: 'status-misses-a-failed-disk',
    caughtBy: INVARIANTS.stallsAreNamed,
    scenario: 'slow-disk-control',
    plant: hideFailedDisks,
  },
  {
    name: 'next-misses-a-failed-disk',
    caughtBy: INVARIANTS.safeNext,
    scenario: 'slow-disk-control',
    plant: hideFailedDisks,
  },
  {
    name: 'increments-wait-needlessly',
    caughtBy: INVARIANTS.fairCounter,
    scenario: 'slow-regions-control',
    plant: delayIncrements(() => 200),
  },
  {
    name: 'one-node-hears-of-its-turn-late',
    caughtBy: INVARIANTS.fairLock,
    scenario: 'slow-regions-control',
    plant: withNewest(
      method(ClaimTurns, 'begin', (turns, begin, ...args) => {
        const waiting = begin(...args);
        if (turns !== newest.core.jobs.turns) return waiting;
        return { ...waiting, result: waiting.result.finally(() => newest.clock.sleep(2000)) };
      }),
    ),
  },
  {
    name: 'a-copy-pauses-after-each-page',
    caughtBy: INVARIANTS.copyRate,
    scenario: 'slow-copy-control',
    plant: spendOnEachPage(300),
  },
  {
    name: 'a-page-blocks-the-event-loop',
    caughtBy: INVARIANTS.responsiveCopy,
    scenario: 'slow-copy-control',
    plant: spendOnEachPage(700),
  },
];
