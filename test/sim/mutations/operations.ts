// Deliberate bugs in what `status` says, and in how a network recovers.

import { Calls } from '../../../src/cluster/calls/calls.js';
import { Roster } from '../../../src/cluster/roster.js';
import { ListChanger } from '../../../src/consensus/list/list-changer.js';
import { RootListGossip } from '../../../src/gossip/membership/root-list-gossip.js';
import { MemberTable } from '../../../src/gossip/peers/member-table.js';
import { Roots } from '../../../src/gossip/peers/roots.js';
import { VoterTable } from '../../../src/gossip/peers/voter-table.js';
import { AutoRemoval } from '../../../src/operations/auto-removal.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { both, getter, type Mutation, method } from './patch.js';

export const OPERATIONS: readonly Mutation[] = [
  {
    name: 'status-hides-voters-that-cannot-vote',
    caughtBy: INVARIANTS.health,
    scenario: 'lost-machines',
    plant: both(
      getter(ListChanger, 'blocked', () => undefined),
      getter(ListChanger, 'report', (_, report) => ({ ...report, canVote: true })),
    ),
  },
  {
    name: 'removed-voters-still-count',
    caughtBy: INVARIANTS.advice,
    scenario: 'lost-machines',
    plant: both(
      method(VoterTable, 'isWrittenOff', () => false),
      method(ListChanger, 'beginNow', () => false),
    ),
  },
  {
    name: 'volunteers-vote',
    caughtBy: INVARIANTS.openWrites,
    scenario: 'vanished-volunteers',
    plant: method(Roots, 'run', () => false),
  },
  {
    name: 'vanished-volunteers-stay-listed',
    caughtBy: INVARIANTS.selfHealing,
    scenario: 'vanished-volunteers',
    plant: method(MemberTable, 'markDead', () => undefined),
  },
  {
    name: 'dropped-roots-stay-members',
    caughtBy: INVARIANTS.openWrites,
    scenario: 'replaced-roots',
    plant: method(AutoRemoval, 'start', () => undefined),
  },
  {
    name: 'a-replayed-list-counts-as-newer',
    caughtBy: INVARIANTS.rootsStay,
    scenario: 'replayed-list',
    seed: 38,
    // A newcomer would get the newest list from the members, before it could act on the replayed one.
    plant: both(
      method(Roster, 'become', (_, become, change) => become(change.rootListS ? { rootListS: 1 } : change)),
      method(RootListGossip, 'receive', () => undefined),
    ),
  },
  {
    name: 'a-claim-ignores-the-holder',
    caughtBy: INVARIANTS.oneHolder,
    scenario: 'open-network',
    plant: method(Calls, 'change', (_, make, change) => make({ ...change, condition: {} })),
  },
];
