import { isReservedKey } from '../../basics/reserved-keys.js';
import type { VoterTable } from '../../gossip/peers/voter-table.js';
import type { Clock } from '../../ports/ports.js';
import { FIRST_LONGEST_S, leaseLimitOf, longestFor } from '../../wire/voter-list.js';
import { holdLeftMs, type RegisterRecord, type VoteStep } from '../../wire/votes.js';
import type { RightToVote } from '../learning/right-to-vote.js';
import type { RegisterTable } from '../memory/register-table.js';

/** The limit stays this long after it was last needed, so that a series of long claims doesn't change the list. */
export const UNUSED_MS = 15_000;

/**
 * Enforces the list's TTL limit, `longestSeconds`: no confirmed claim or lease lasts longer. If most voters lose
 * their memory, all keys are blocked for that long. So the limit is lowered when no value needs it.
 *
 * Before it is lowered, a majority promises to accept no longer TTL under the current list. A voter that still sees a
 * longer TTL doesn't vote on that key, and asks for a higher limit.
 *
 * Leases have their own limit within that one. It only falls with `longestSeconds`, so it needs no promise.
 */
export class TtlLimit {
  readonly #clock: Clock;
  readonly #table: VoterTable;
  readonly #registers: RegisterTable;
  readonly #rightToVote: RightToVote;
  /** The lower limit that this voter has promised under the current list. */
  #promisedSeconds: number | undefined;
  /** The limit that this voter is waiting for, or 0. */
  #requiredSeconds = 0;
  /** The same for leases. */
  #requiredLeaseSeconds = 0;
  /** Monotonic time at which the current limit was last needed. */
  #usedMs = 0;

  constructor(clock: Clock, table: VoterTable, registers: RegisterTable, rightToVote: RightToVote) {
    this.#clock = clock;
    this.#table = table;
    this.#registers = registers;
    this.#rightToVote = rightToVote;
  }

  /** True if this voter has promised a lower limit. Only the next list releases it from that promise. */
  get isPromised(): boolean {
    return this.#promisedSeconds !== undefined;
  }

  listChanged(): void {
    this.#promisedSeconds = undefined;
    this.#usedMs = this.#clock.monotonicMs();
    if (this.#requiredSeconds <= this.#seconds) this.#requiredSeconds = 0;
    if (this.#requiredLeaseSeconds <= this.#leaseSeconds) this.#requiredLeaseSeconds = 0;
  }

  /** Whether this voter may vote on the step. If not, it asks for a list that allows the step. */
  allows(step: VoteStep): boolean {
    const asked = step.kind === 'prepare' ? 0 : this.#ttlOf(step);
    const seconds = Math.max(asked, this.#ttlOf(this.#registers.get(step.key)));
    if (seconds === 0) return true;
    if (longestFor(seconds) >= this.#seconds) this.#usedMs = this.#clock.monotonicMs();
    return this.require(seconds, isReservedKey(step.key));
  }

  /** Returns whether the limit allows this TTL. If not, it asks for a list that does. */
  require(seconds: number, isLease: boolean): boolean {
    const isLongLease = isLease && seconds > this.#leaseSeconds;
    if (seconds <= (this.#promisedSeconds ?? this.#seconds) && !isLongLease) return true;
    if (isLongLease) this.#requiredLeaseSeconds = Math.max(this.#requiredLeaseSeconds, longestFor(seconds));
    this.#requiredSeconds = Math.max(this.#requiredSeconds, longestFor(seconds));
    this.#table.doubts.add(undefined);
    return false;
  }

  /**
   * Asks for a list that allows the claims and leases that were copied from a rival list. The rival's own limits may be
   * outdated, so this reads the registers. A block may hide a claim or a lease.
   */
  coverRival(blockedSeconds: number): void {
    this.require(blockedSeconds, true);
    for (const register of this.#registers.current()) this.require(this.#ttlOf(register), isReservedKey(register.key));
  }

  /** Returns the limit that the next list should have. */
  wanted(mayLower: boolean): number {
    const isUnused = mayLower && this.#clock.monotonicMs() - this.#usedMs >= UNUSED_MS;
    return Math.max(this.#requiredSeconds, isUnused ? this.#needed() : this.#seconds);
  }

  /** The limit for leases that the next list should have. */
  get wantedForLeases(): number {
    return Math.max(this.#requiredLeaseSeconds, this.#leaseSeconds);
  }

  /** Promises the lowest possible limit of at least `seconds` for the rest of the current list, and returns it. */
  promise(seconds: number): number {
    const promised = Math.max(seconds, this.#needed());
    if (promised < (this.#promisedSeconds ?? this.#seconds)) this.#promisedSeconds = promised;
    return promised;
  }

  get #seconds(): number {
    return this.#table.list?.longestSeconds ?? FIRST_LONGEST_S;
  }

  get #leaseSeconds(): number {
    return this.#table.list ? leaseLimitOf(this.#table.list) : FIRST_LONGEST_S;
  }

  /** Returns the limit that this voter's values and blocked keys need, up to the current limit. */
  #needed(): number {
    const { cover, isLearning, longestWaitMs } = this.#rightToVote;
    if (cover === undefined || isLearning) return this.#seconds;
    let seconds = longestFor(Math.ceil(longestWaitMs / 1000));
    for (const register of this.#registers.current()) {
      if (seconds >= this.#seconds) break;
      seconds = Math.max(seconds, longestFor(this.#ttlOf(register)));
    }
    return Math.min(seconds, this.#seconds);
  }

  /** Returns 0 if every list allows the value, or if nobody can hold it anymore. */
  #ttlOf(row: RegisterRecord | undefined): number {
    const seconds = row?.decided?.holdSeconds ?? row?.decided?.ttlSeconds ?? 0;
    if (row === undefined || seconds <= FIRST_LONGEST_S) return 0;
    return holdLeftMs(row.decided, this.#clock.nowMs()) > 0 && !this.#registers.isReplaced(row) ? seconds : 0;
  }
}
