import { endOf } from '../../basics/entry.js';
import { compareReadings, isDeletion } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Store } from '../../ports/store.js';
import {
  holdLeftMs,
  LOWEST,
  type RegisterRecord,
  TRANSIT_MS,
  VOTE_TIMEOUT_MS,
  voteTimeoutMs,
} from '../../wire/votes.js';

/**
 * A voter keeps a register at least this long after its last step, so that proposers can still find out what became of
 * their writes. It also keeps it this long after all its values have expired, because another voter may have a later
 * expiry time.
 */
export const REMEMBERED_MS = 10_000;
/** A vote may arrive this late. The expiry in its register is then that much later than in the store. */
const LATE_VOTE_MS = voteTimeoutMs(VOTE_TIMEOUT_MS);

/** Returns how long open calls may need a key's last decision, if a write may take `timeoutMs`. */
export function idleMsFor(timeoutMs: number): number {
  return Math.max(REMEMBERED_MS, 2 * timeoutMs);
}

/** The part of a register that decides how long it is kept. */
interface Retained extends RegisterRecord {
  readonly longestSeconds: number;
  readonly steppedMs: number;
  readonly untilMs: number;
  readonly fenceMs: number;
}

/**
 * Decides when a voter may forget a key: once it has expired on every replica, or once the store has its deletion or
 * its data. A value with a hold keeps its register, because the store's copy may expire early if a clock has jumped.
 * So does a fenced key, because another voter may still have a vote for the lock that this one has ended.
 */
export class Retention {
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #idleMs: number;

  constructor(ports: { readonly clock: ClusterClock; readonly store: Store }, timeoutMs: number) {
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#idleMs = idleMsFor(timeoutMs);
  }

  isIdle({ steppedMs }: Retained): boolean {
    return steppedMs <= this.#clock.monotonicMs() - this.#idleMs;
  }

  /** A fence lasts a little longer than its lock, because another voter may have a later expiry time. */
  isFenced({ fenceMs }: Retained): boolean {
    return fenceMs > 0 && this.#clock.nowMs() < fenceMs + REMEMBERED_MS;
  }

  isOver(register: Retained): boolean {
    if (!this.isIdle(register) || this.isFenced(register)) return false;
    const endedMs = this.#clock.nowMs() - REMEMBERED_MS;
    return (register.untilMs <= endedMs || this.#isSettled(register, endedMs)) && !this.#mayAbort(register);
  }

  /**
   * Whether the store's entry makes the register redundant. That requires a deletion, or data that nobody holds. The
   * entry must be at least as new as the accepted ballot, so that it outranks the same proposals as the register.
   */
  #isSettled({ key, accepted, decided, untilMs }: Retained, endedMs: number): boolean {
    const version = this.#store.lastVersion(key);
    if (accepted === undefined || version === undefined) return false;
    // A value that outlasts its hold is mere data afterwards.
    const isData = decided?.holdSeconds !== undefined && holdLeftMs(decided, endedMs) <= 0;
    if (!(isDeletion(version) || isData)) return false;
    const entry = compareReadings(version, accepted) >= 0 ? this.#store.entryOrMarker(key) : undefined;
    return entry !== undefined && endOf(entry) + (isDeletion(version) ? TRANSIT_MS : LATE_VOTE_MS) >= untilMs;
  }

  /**
   * Whether the register must be kept to stop an aborted proposal from coming back. An absent voter may still have it.
   *
   * A proposal is aborted by accepting the older state again under a higher ballot, and the store doesn't record that
   * ballot. So the register stays until the proposal must have expired, and as long as the store has a value to
   * protect.
   */
  #mayAbort({ key, accepted, decided, steppedMs, longestSeconds }: Retained): boolean {
    const version = this.#store.lastVersion(key) ?? decided?.version ?? LOWEST;
    if (accepted === undefined || compareReadings(version, accepted) >= 0) return false;
    const mayLive = this.#clock.monotonicMs() - steppedMs < longestSeconds * 1000 + REMEMBERED_MS;
    return mayLive || this.#store.get(key) !== undefined;
  }
}
