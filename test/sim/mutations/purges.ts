// Deliberate bugs in the forgetting of deletions.

import { Purges } from '../../../src/replication/purge/purges.js';
import { UnconfirmedWrites } from '../../../src/replication/purge/unconfirmed-writes.js';
import { MissedPurges } from '../../../src/replication/repair/missed-purges.js';
import { STAYS_DELETED, STAYS_STORED } from '../scenarios/purges.js';
import { type Mutation, method } from './patch.js';

export const PURGES: readonly Mutation[] = [
  {
    name: 'a-returning-node-keeps-its-old-copies',
    caughtBy: STAYS_DELETED,
    scenario: 'purges',
    plant: method(MissedPurges, 'doubt', () => false),
  },
  {
    name: 'members-take-old-copies-from-anybody',
    caughtBy: STAYS_DELETED,
    scenario: 'purges',
    seed: 51,
    plant: method(Purges, 'refuses', () => false),
  },
  {
    name: 'a-purge-doubts-offline-writes',
    caughtBy: STAYS_STORED,
    scenario: 'purges',
    plant: method(UnconfirmedWrites, 'add', () => undefined),
  },
];
