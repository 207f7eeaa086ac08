// Deliberate bugs for the checks of nodes that differ.

import { RightToVote } from '../../../src/consensus/learning/right-to-vote.js';
import { RegisterBudget } from '../../../src/consensus/memory/register-budget.js';
import { Roots } from '../../../src/gossip/peers/roots.js';
import { MissedWrites } from '../../../src/replication/receiving/missed-writes.js';
import { Applier } from '../../../src/replication/receiving/receiver.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { MODELS } from '../scenarios/programs/subject.js';
import { DELETES_PASS } from '../scenarios/traps/votes.js';
import { getter, type Mutation, method } from './patch.js';

export const UNEQUAL: readonly Mutation[] = [
  {
    name: 'a-small-node-uses-half-its-room',
    caughtBy: INVARIANTS.replicas,
    scenario: 'mixed',
    seed: 90,
    plant: method(MemoryStore, 'put', (store, put, entry) =>
      store.held.bytes > store.maxBytes / 2 ? 'full' : put(entry),
    ),
  },
  {
    name: 'forgotten-votes-still-count',
    caughtBy: DELETES_PASS,
    scenario: 'spare-votes',
    plant: method(RegisterBudget, 'remove', () => undefined),
  },
  {
    name: 'a-full-voter-takes-any-number-of-votes',
    caughtBy: INVARIANTS.bounds,
    scenario: 'spare-votes',
    plant: method(RegisterBudget, 'hasRoom', () => true),
  },
  {
    name: 'unequal-volunteers-vote',
    caughtBy: INVARIANTS.service,
    scenario: 'unequal',
    seed: 15,
    plant: method(Roots, 'run', () => false),
  },
  {
    name: 'a-restarted-node-copies-no-notes',
    caughtBy: INVARIANTS.absence,
    scenario: 'unequal',
    seed: 2,
    plant: method(Applier, 'merge', (_, merge, entry, ...rest) =>
      entry.key.startsWith('note/') ? 'stale' : merge(entry, ...rest),
    ),
  },
  {
    name: 'a-full-node-trusts-its-store',
    caughtBy: INVARIANTS.absence,
    scenario: 'unequal',
    seed: 5,
    plant: method(MissedWrites, 'open', () => undefined),
  },
  {
    name: 'full-voters-testify',
    caughtBy: MODELS.counters,
    scenario: 'full-voters',
    plant: getter(RightToVote, 'cover', (_, cover) => cover && 'whole'),
  },
];
