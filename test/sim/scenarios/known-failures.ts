import { allOf, INVARIANTS } from '../oracle/invariant.js';

/** Runs that fail because of a fault in the product that isn't fixed yet. */
export interface KnownFailure {
  readonly scenario: string;
  readonly fault: string;
  /** The name of the invariant that each seed violates. Use `allOf` if a scenario reports several. */
  readonly invariant: string;
  readonly seeds: readonly number[];
}

/**
 * Every failing seed in `ci-runs.ts`. A series of runs fails if one of these seeds passes, or violates another
 * invariant. So when you fix a fault, remove its seeds. Never add a seed that your own change has broken.
 */
export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    scenario: 'slow-link',
    fault: 'a distant voter keeps coordinating',
    invariant: INVARIANTS.latency,
    seeds: [1, 2],
  },
  {
    scenario: 'slow-process',
    fault: 'a stalling process goes unnoticed',
    invariant: allOf(INVARIANTS.latency, INVARIANTS.stallsAreNamed, INVARIANTS.steadyCoordinator),
    seeds: [2],
  },
  {
    scenario: 'slow-process',
    fault: 'a stalling process goes unnoticed',
    invariant: allOf(INVARIANTS.latency, INVARIANTS.stallsAreNamed),
    seeds: [1],
  },
  {
    scenario: 'slow-process',
    fault: 'a stalling process goes unnoticed',
    invariant: INVARIANTS.stallsAreNamed,
    seeds: [3],
  },
  {
    scenario: 'slow-disk',
    fault: 'a hung disk goes unnoticed',
    invariant: allOf(INVARIANTS.latency, INVARIANTS.stallsAreNamed, INVARIANTS.safeNext),
    seeds: [1],
  },
  {
    scenario: 'slow-disk',
    fault: 'a hung disk goes unnoticed',
    invariant: allOf(INVARIANTS.latency, INVARIANTS.stallsAreNamed),
    seeds: [2],
  },
  {
    scenario: 'slow-disk',
    fault: 'a hung disk goes unnoticed',
    invariant: allOf(INVARIANTS.stallsAreNamed, INVARIANTS.safeNext),
    seeds: [3],
  },
  {
    scenario: 'slow-disk-idle',
    fault: 'a hung disk goes unnoticed',
    invariant: allOf(INVARIANTS.stallsAreNamed, INVARIANTS.safeNext),
    seeds: [1, 3],
  },
  {
    scenario: 'slow-disk-idle',
    fault: 'a hung disk goes unnoticed',
    invariant: INVARIANTS.stallsAreNamed,
    seeds: [2],
  },
  {
    scenario: 'slow-regions',
    fault: 'some regions keep a counter and a lock to themselves',
    invariant: allOf(INVARIANTS.fairCounter, INVARIANTS.fairLock, INVARIANTS.noErrors),
    seeds: [1],
  },
  {
    scenario: 'slow-regions',
    fault: 'some regions keep a counter and a lock to themselves',
    invariant: INVARIANTS.fairLock,
    seeds: [2],
  },
  {
    scenario: 'slow-regions',
    fault: 'some regions keep a counter and a lock to themselves',
    invariant: allOf(INVARIANTS.fairCounter, INVARIANTS.fairLock),
    seeds: [3],
  },
  {
    scenario: 'slow-copy-link',
    fault: 'a copy fetches one page per round trip',
    invariant: INVARIANTS.copyRate,
    seeds: [1, 2, 3],
  },
  {
    scenario: 'slow-copy-cpu',
    fault: 'a copy stores a whole page without yielding',
    invariant: INVARIANTS.responsiveCopy,
    seeds: [1, 2, 3],
  },
];
