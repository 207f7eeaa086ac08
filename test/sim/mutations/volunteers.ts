// Deliberate bugs that give a volunteer more power than a client has.

import { VolunteerFilter } from '../../../src/gossip/peers/volunteer-filter.js';
import { PassChecker } from '../../../src/network/envelope/passes.js';
import { ClusterClock } from '../../../src/ports/cluster-clock.js';
import { VolunteerRequests } from '../../../src/replication/volunteer-requests.js';
import { PendingWrite } from '../../../src/replication/writes/pending-write.js';
import { INVARIANTS } from '../oracle/invariant.js';
import { both, getter, type Mutation, method } from './patch.js';

const scenario = 'lying-volunteer';

export const VOLUNTEERS: readonly Mutation[] = [
  {
    name: 'a-root-believes-its-own-removal',
    caughtBy: INVARIANTS.rootsAreReady,
    scenario,
    seed: 7,
    plant: method(VolunteerFilter, 'message', (_, filter, message) => {
      if (message.type !== 'PING') return filter(message);
      const { to, updates = [] } = message;
      return { ...message, updates: updates.filter((update) => 'tombstone' in update && update.tombstone.id === to) };
    }),
  },
  {
    name: 'any-pass-will-do',
    caughtBy: INVARIANTS.rootsAreListed,
    scenario,
    seed: 3,
    plant: method(PassChecker, 'check', () => 'genuine' as const),
  },
  {
    name: 'a-volunteer-may-send-voter-lists',
    caughtBy: INVARIANTS.rootsVote,
    scenario,
    seed: 3,
    plant: method(VolunteerRequests, 'receive', (_, receive, request, sender, answer) =>
      receive(request, { ...sender, mayVote: true }, answer),
    ),
  },
  {
    name: 'a-root-absorbs-any-time',
    caughtBy: INVARIANTS.rootsKeepTime,
    scenario,
    seed: 2,
    plant: method(ClusterClock, 'absorb', (clock, _, ms) => {
      clock.follow({ ms, logical: 0 });
      return true;
    }),
  },
  {
    name: 'a-root-takes-shortened-copies',
    caughtBy: INVARIANTS.rootsKeepValues,
    scenario,
    seed: 2,
    plant: both(
      getter(VolunteerRequests, 'isCatchingUp', () => false),
      getter(VolunteerRequests, 'isBehind', () => false),
    ),
  },
  {
    name: 'the-first-answer-confirms-a-write',
    caughtBy: INVARIANTS.rootsHold,
    scenario,
    seed: 3,
    plant: method(PendingWrite, 'settled', (write) => write.settle(true)),
  },
  {
    name: 'a-volunteer-keeps-its-early-clock',
    caughtBy: INVARIANTS.volunteersServe,
    scenario,
    seed: 13,
    plant: method(ClusterClock, 'setBack', () => undefined),
  },
];
