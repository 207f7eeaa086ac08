import type { Entry } from '../../basics/entry.js';
import type { Version } from '../../basics/version.js';
import type { NewValue } from '../../wire/conditional-change.js';
import type { RequestId } from '../../wire/request-id.js';
import type { Decided, VoteStep } from '../../wire/votes.js';
import type { PollOutcome } from './polls.js';
import type { Receipts } from './receipts.js';
import type { VoterLink } from './voter-links.js';

/** The key's current value according to a majority of the voters. */
export type Present = Entry | undefined;

/** A proposed change to a key. */
export interface Proposal {
  /**
   * Chooses what replaces the current value: a new value, `nothing` to delete it, or `keep` to leave it unchanged.
   *
   * @param present its `bytes` are empty, unless `readsValue` is set or an upstream node wrote the value
   * @param heldMs how long somebody may still hold the key through a value that the voters have lost
   * @param receipts the results of recent calls. A plan may add to them, and they are decided with its value
   * @param isOpen true if `present` may not be decided yet. It is once this proposal has kept or replaced it
   */
  plan(present: Present, heldMs?: number, receipts?: Receipts, isOpen?: boolean): ProposedValue;
  /** Adds the receipt of a call whose result is the decision itself. */
  sign?(receipts: Receipts, decided: Decided, former: Present): void;
  /**
   * Called when an attempt has lost to another proposer. A proposal that gives up is `late`, or `unknown` if it is open.
   */
  readonly onRefused?: ((isOpen: boolean) => 'give-up' | 'retry') | undefined;
  /** What to try without a vote after losing, if not this proposal itself. */
  readonly afterLoss?: Proposal;
  readonly requestId?: RequestId | undefined;
  /** Set if an earlier attempt of a call in this proposal may have taken effect, or still might. */
  readonly isRepeat?: boolean;
  /** Whether `plan` needs the value's bytes, and a creation time that is never too early. */
  readonly readsValue?: true;
  /** Set if the value is so small that voters should always send it. That saves a round if this node's copy is stale. */
  readonly isSmall?: boolean;
  /** Set if nobody gets the new version as a fencing number. It may then share a millisecond with the last version. */
  readonly isUnfenced?: boolean;
  /** The TTL of the value that `plan` is expected to choose. */
  readonly ttlSeconds?: number | undefined;
  readonly holdSeconds?: number | undefined;
  /** The TTL of the lock that `plan` is expected to choose. An unexpected lock needs another round for its fence. */
  readonly lockSeconds?: number | undefined;
  /** If set, `nothing` leaves a lasting deletion for at least this long, even if the key has no value. */
  readonly lastingSeconds?: number | undefined;
  /** Set if the proposal may pass a block, like a plain write. It still waits if `plan` chooses a value with a hold. */
  readonly isData?: boolean | undefined;
  /** Set if the change may end the hold of a lock that a plain write has replaced. Only for `counted-locks`. */
  readonly isForced?: boolean | undefined;
  /**
   * Whether to announce the existing decision to all nodes, because its proposer may have died before announcing it.
   */
  readonly isToBeTold?: true;
  /** The proposal only completes or aborts other proposals, and never creates a new version. */
  readonly isConcluding?: true;
  /** Whether to give up when the list changes. */
  readonly endsWithList?: true;
  /** After this cluster time, the proposal asks for no new value. It still settles those that it has asked for. */
  readonly untilMs?: number | undefined;
}

/** A proposal that completes or aborts all earlier proposals, so that none of them can be decided later. */
export const CONCLUDE: Proposal = { plan: () => 'keep', isConcluding: true, isData: true };

/** A proposal that changes nothing, but announces the latest decision to all nodes. */
export const RECALL: Proposal = { plan: () => 'keep', isToBeTold: true, isData: true };

/** A recall for a quorum read. A distant reader may never win a vote on a busy key, so it then only reads the value. */
export const READ: Proposal = {
  ...RECALL,
  afterLoss: { plan: () => 'keep', isData: true, readsValue: true, isSmall: true },
};

/** Whether the proposal needs a vote even if it changes nothing. */
export function needsVote({ isToBeTold, isConcluding, isRepeat }: Proposal): boolean {
  return isToBeTold === true || isConcluding === true || isRepeat === true;
}

export type ProposedValue = NewValue | 'nothing' | 'keep';

/**
 * - `changed`: the change was decided. `entry` is the new value or the deletion.
 * - `kept`: no change was needed. `version` identifies the current value or its deletion. `lineage` lists the latest
 *   decisions, newest first. `isPartlyStored` means that `version` is a stored entry which a majority may lack.
 * - `undecided`: no majority was reachable. Nothing has changed.
 * - `busy`: the voters have used up their budget for registers. Nothing has changed.
 * - `lacking`: the voters that answer are full, and may lack the key's value. Nothing has changed.
 * - `unknown`: the voters were asked to accept the change, but it isn't known whether a majority did.
 * - `full`: the voters have no room. Nothing has changed.
 * - `late`: the deadline has passed, or `onRefused` gave up. Nothing has changed.
 * - `unsaved`: too few voters can write to their data directories. Nothing has changed.
 * - `waiting`: the voters are waiting `waitMs` longer for old claims to expire. Nothing has changed.
 * - `lost`: no voter has the value's bytes, or a count couldn't restore a lock. But it may be held for `waitMs` longer.
 *   Nothing has changed.
 * - `too-long`: the value would be held for `seconds`, which the voter list doesn't allow. Nothing has changed.
 *
 * `receipts` is the object that the deciding attempt passed to `plan`.
 */
export type ProposalResult =
  | { readonly kind: 'changed'; readonly entry: Entry; readonly former: Present; readonly receipts: Receipts }
  | {
      readonly kind: 'kept';
      readonly present: Present;
      readonly version: Version | undefined;
      readonly lineage: readonly Version[];
      readonly receipts: Receipts;
      readonly isPartlyStored?: boolean | undefined;
    }
  | Extract<PollOutcome, { readonly kind: 'waiting' }>
  | { readonly kind: 'lost'; readonly waitMs: number }
  | { readonly kind: 'too-long'; readonly seconds: number }
  | { readonly kind: 'undecided' | 'busy' | 'lacking' | 'unknown' | 'full' | 'late' | 'unsaved' };

/** The step that decided a value, and the voters that have that value. */
export interface WonVote {
  readonly step: VoteStep & { readonly decided: Decided };
  readonly holders: readonly VoterLink[];
}
