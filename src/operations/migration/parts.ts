import type { Healer } from '../healing/healer.js';
import type { Parts } from '../parts.js';
import type { OwnRecord, Reached } from './record.js';

export interface MigrationParts
  extends Pick<
    Parts,
    'clock' | 'rng' | 'log' | 'self' | 'cluster' | 'store' | 'runner' | 'askNode' | 'answer' | 'abortAfterMs'
  > {
  readonly healer: Healer | undefined;
  readonly memory: OwnRecord;
  readonly reached: Reached;
  /** Stops this node gracefully. */
  readonly stop: (why: string) => void;
}

/** The default for `abortAfterMs`. */
export const ABORT_AFTER_MS: number = 60 * 60 * 1000;
