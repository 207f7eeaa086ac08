import type { Entry } from '../ports/store.js';
import { isDeletion, type Version } from '../version.js';

/** The number of an attempt to decide: a reading of the cluster's time, and the instance that makes it. */
export type Ballot = Version;

/** Suffix of a ballot's origin: its proposer won't make a new version. Earlier releases would reject a new field in a step. */
export const NO_CHANGE_SUFFIX = '=';

/** How many of the versions before are remembered. */
export const MAX_FORMER = 8;

/** What is decided for a key: a value, or that there is none. Moments are by this node's own time. */
export interface Decided {
  readonly version: Version;
  /**
   * What was decided before, the latest first, up to `MAX_FORMER`. So a proposer learns whether its own has been decided meanwhile, however many
   * have followed.
   */
  readonly former: readonly Version[];
  readonly ttlSeconds: number;
  readonly expiresAtMs: number;
  /** Until when any replica may hold something of the key. */
  readonly untilMs: number;
  /** Left out where the store of whoever says it has the value. */
  readonly bytes?: Uint8Array | undefined;
}

/**
 * What a voter is asked for one key:
 *
 * - `look`: what has it accepted?
 * - `prepare`: the same, and to accept nothing below this ballot any more.
 * - `accept`: to accept this, which is nothing where there is no `decided`.
 *
 * `withValue`: the value is wanted as well.
 */
export interface Step {
  readonly kind: 'look' | 'prepare' | 'accept';
  readonly key: string;
  readonly ballot: Ballot;
  readonly decided?: Decided | undefined;
  readonly withValue?: boolean | undefined;
}

/**
 * - `told`: what it has accepted, and `held`, what its store has, where that is newer.
 * - `accepted`
 * - `refused`: it has promised a higher ballot.
 * - `full`: it has no capacity for the value, or remembers as many keys as it can.
 */
export type StepResult =
  | {
      readonly kind: 'told';
      readonly accepted?: Ballot | undefined;
      readonly decided?: Decided | undefined;
      readonly held?: Decided | undefined;
      /** It is known that a majority has accepted that. */
      readonly isDecided?: boolean | undefined;
    }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'accepted' | 'full' };

/** What a voter remembers of a key, on its way to one that learns. */
export interface RegisterRecord {
  readonly key: string;
  readonly accepted?: Ballot | undefined;
  readonly decided?: Decided | undefined;
}

/** Whether there is a value at that moment. */
export function isLive({ version, expiresAtMs }: Pick<Decided, 'version' | 'expiresAtMs'>, nowMs: number): boolean {
  return !isDeletion(version) && nowMs < expiresAtMs;
}

const EMPTY = new Uint8Array(0);

/** The same as an entry of the store. */
export function entryOf(key: string, { version, ttlSeconds, expiresAtMs, bytes = EMPTY }: Decided): Entry {
  return { key, bytes, createdMs: expiresAtMs - ttlSeconds * 1000, ttlSeconds, expiresAtMs, version };
}
