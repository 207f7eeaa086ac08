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
export const KNOWN_FAILURES: readonly KnownFailure[] = [];
