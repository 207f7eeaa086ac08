import type { Entry } from '../basics/entry.js';
import { isDeletion, type Version } from '../basics/version.js';

/** Too few replicas exist or answered in time. `why` is set if the counts alone don't explain the failure. */
export interface Unreached {
  readonly kind: 'unreached';
  readonly answered: number;
  readonly needed: number;
  readonly why?: string;
}

/**
 * - `found`: the newest version known to the quorum.
 * - `absent`: the quorum knows no version, or the newest one (`version`) has expired or was deleted.
 * - `overloaded`: too many reads are pending.
 */
export type ReadOutcome =
  | { readonly kind: 'found'; readonly entry: Entry }
  | { readonly kind: 'absent'; readonly version?: Version | undefined }
  | { readonly kind: 'overloaded' }
  | Unreached;

type ConclusiveRead = Extract<ReadOutcome, { readonly kind: 'found' | 'absent' }>;

/** Readers see a deleted key as absent. */
export function outcomeOf(entry: Entry): ConclusiveRead {
  return isDeletion(entry.version) ? { kind: 'absent', version: entry.version } : { kind: 'found', entry };
}

export function versionIn(outcome: ConclusiveRead): Version | undefined {
  return outcome.kind === 'found' ? outcome.entry.version : outcome.version;
}
