import { INVARIANTS } from '../oracle/invariant.js';
import { MODELS } from './programs/subject.js';

/** Runs that fail because of a fault in the product that isn't fixed yet. */
export interface KnownFailure {
  readonly scenario: string;
  readonly fault: string;
  /** The name of the invariant that each seed violates. */
  readonly invariant: string;
  readonly seeds: readonly number[];
}

/**
 * Every failing seed in `ci-runs.ts`. A series of runs fails if one of these seeds passes, or violates another
 * invariant. So when you fix a fault, remove its seeds. Never add a seed that your own change has broken.
 */
export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    scenario: 'unequal',
    fault: 'a node answers 404 while it catches up',
    invariant: INVARIANTS.absence,
    seeds: [4, 20, 26, 35, 36, 39, 42, 43, 45, 47, 64, 69, 70, 76, 82, 89, 93],
  },
  {
    scenario: 'unequal',
    fault: 'a node that is full or has a lower TTL limit answers 404 for values that it lacks',
    invariant: INVARIANTS.absence,
    seeds: [
      1, 2, 5, 6, 8, 9, 10, 12, 14, 18, 19, 21, 23, 25, 27, 28, 29, 30, 31, 37, 40, 41, 44, 46, 48, 50, 51, 52, 53, 54,
      55, 56, 57, 58, 61, 62, 65, 66, 67, 71, 73, 75, 77, 78, 79, 80, 81, 86, 87, 88, 90, 91, 92, 95, 96, 97, 98, 99,
    ],
  },

  {
    scenario: 'unequal',
    fault: 'voters that are full or have a lower TTL limit lose confirmed changes',
    invariant: MODELS.values,
    seeds: [7, 85],
  },
  {
    scenario: 'unequal',
    fault: 'voters that are full or have a lower TTL limit lose confirmed changes',
    invariant: MODELS.sessions,
    seeds: [68, 84],
  },
  {
    scenario: 'unequal',
    fault: 'voters that are full or have a lower TTL limit lose confirmed changes',
    invariant: MODELS.counters,
    seeds: [17],
  },
  {
    scenario: 'claims-moves',
    fault: "conditional writes don't return after migrations",
    invariant: 'conditional writes work again',
    seeds: [4],
  },
  {
    scenario: 'anything',
    fault: 'all keys wait for old claims after every voter has stopped during changes of the list',
    invariant: 'a healthy majority serves every kind of call',
    seeds: [78],
  },
  {
    scenario: 'rough',
    fault: "beside older nodes, a write doesn't count a restarted member until its second answer",
    invariant: INVARIANTS.quorum,
    seeds: [7],
  },
];
