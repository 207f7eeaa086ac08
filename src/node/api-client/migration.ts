import { type MigrationPhase, phaseAfter } from '../../operations/migration/record.js';
import type { ClusterTask } from './answers.js';

/**
 * A migration, in which one node replaces another, as returned by the API. Later releases may add fields and phases.
 */
export interface ClusterMigration {
  /** Id of the migration, which is also its task id. */
  readonly id: string;
  /** Id of the node being replaced. */
  readonly source: string;
  /** Id of the replacement node. */
  readonly target: string;
  /** The current phase: `AddLearner`, `CatchUp`, `PromoteLearner`, `LeadershipTransfer`, `Cutover` or `Complete`. */
  readonly phase: string;
  /** `running`, `done` or `failed`. */
  readonly state: string;
  /** Human-readable keys, bytes, rate and time left, or `null` if nothing is being copied. */
  readonly progress: string | null;
  readonly steps: ClusterTask['steps'];
  /** ISO 8601 timestamp, like `changed_at`. */
  readonly began_at: string;
  readonly changed_at: string;
  readonly [extra: string]: unknown;
}

/** Converts a task to its migration view. */
export function migrationOf({ id, target, by, state, steps, began_at, changed_at }: ClusterTask): ClusterMigration {
  const phase: MigrationPhase = phaseAfter(steps);
  const progress = steps.findLast((step) => step.state === 'running')?.detail || null;
  return { id, source: target, target: by, phase, state, progress, steps, began_at, changed_at };
}
