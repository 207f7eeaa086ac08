import { compareVersions, isLock } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { type Decided, MIN_FORMER } from '../../wire/votes.js';
import { replacedLockMs } from '../memory/replaced-locks.js';
import { REMEMBERED_MS } from '../memory/retention.js';
import { isSame, type KeyState } from './key-state.js';
import type { Present } from './proposal.js';
import type { Receipts } from './receipts.js';

/** A value that the voters were asked to accept, and the value that it replaces. */
export interface OwnValue {
  readonly decided: Decided;
  readonly former: Present;
  readonly receipts: Receipts;
}

/**
 * What has become of a proposal's values, according to the key's history.
 *
 * - `won`: one of them is the last accepted value, or one of that value's predecessors.
 * - `not-won`: none has won so far.
 * - `unknown`: the history no longer reaches back far enough to tell.
 */
export type Fate = { readonly kind: 'won'; readonly own: OwnValue } | { readonly kind: 'not-won' | 'unknown' };

const NOT_WON: Fate = { kind: 'not-won' };
const UNKNOWN: Fate = { kind: 'unknown' };

/**
 * The values that one proposal has asked the voters to accept. Even if an attempt has failed, another proposer may find
 * its value on one voter and finish it. So the next attempt must first look for these values.
 */
export class OwnValues {
  readonly #clock: ClusterClock;
  readonly #startMs: number;
  /** At most one per attempt. */
  #values: OwnValue[] = [];

  constructor(clock: ClusterClock) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
  }

  get isEmpty(): boolean {
    return this.#values.length === 0;
  }

  add(value: OwnValue): void {
    this.#values.push(value);
  }

  /** Returns the same decision with its bytes, if it is one of these values. */
  copyOf(decided: Decided | undefined): Decided | undefined {
    return this.#values.find((own) => isSame(own.decided.version, decided?.version))?.decided;
  }

  /** Forgets the values if this decision is later than all of them, because none of them can win anymore. */
  dropIfOutrankedBy({ version }: Decided): void {
    if (this.#values.every((own) => compareVersions(version, own.decided.version) > 0)) this.#values = [];
  }

  /** A lock doesn't count as won if `counted-locks` has given it up. */
  fateIn({ decided, newest }: KeyState): Fate {
    const [first] = this.#values;
    if (first === undefined) return NOT_WON;
    // The voters may have forgotten a decision that outranked our value, which then looks like the last one.
    if (this.#clock.monotonicMs() - this.#startMs >= REMEMBERED_MS) return UNKNOWN;
    // After a pause or a jump of cluster time, the voters may have forgotten the key's history.
    const isForgotten = this.#clock.sinceMs(first.decided.version.ms) >= REMEMBERED_MS;
    if (decided === undefined) return isForgotten ? UNKNOWN : NOT_WON;

    const history = [decided.version, ...decided.former];
    const own = this.#values.find((each) => history.some((version) => isSame(version, each.decided.version)));
    if (own !== undefined) {
      const isGivenUp = isLock(own.decided.version) && replacedLockMs(decided, newest, this.#clock.nowMs()) > 0;
      return isGivenUp ? NOT_WON : { kind: 'won', own };
    }
    const oldest = decided.former.length >= MIN_FORMER ? decided.former.at(-1) : undefined;
    const isHistoryTooShort = oldest !== undefined && compareVersions(oldest, first.decided.version) > 0;
    return isHistoryTooShort || isForgotten ? UNKNOWN : NOT_WON;
  }
}
