import { type ClockReading, compareReadings, DELETED, LASTING, readingAfter, type Version } from '../basics/version.js';
import type { Sent } from '../wire/requests.js';
import type { Clock, Timer } from './ports.js';

/**
 * The maximum cluster time: the first millisecond of the year 9000. The clock stops there, and only the logical counter
 * advances. Messages can carry later times, so a write can still replace an entry whose version is past this limit.
 */
export const LATEST_MS = 221_845_392_000_000;

/**
 * Lower bound for a node's start time: one day after the Unix epoch, in milliseconds. A node may need to send a time
 * from before it started, and messages can't carry negative times.
 */
const EARLIEST_MS = 86_400_000;

/**
 * Returns the maximum time that data may spend in transit, in milliseconds. Data that looks older was delayed by a
 * broken network or a paused process, or its sender hasn't learned the cluster time yet.
 *
 * @param bytes the size of the data, including anything queued ahead of it. The slowest link we expect carries 25 kB/s.
 */
export function mostOnItsWayMs(bytes: number): number {
  return 10_000 + bytes / 25;
}

/**
 * On an open network, volunteers together can move the cluster time through each root by this many milliseconds, plus
 * `ABSORBED_SHARE` of the time that passes. That covers rounding, transit times and the drift of their clocks.
 */
export const ABSORBED_MS = 500;
export const ABSORBED_SHARE = 1 / 1000;

/** A node keeps its own time if that is at most this far ahead of the roots', whose time is late by its transit. */
const KEPT_LEAD_MS = 100;

/** A wall clock change of at least this many milliseconds counts as an adjustment rather than rounding or drift. */
const SET_MS = 100;

/** Corrects a version from before the clock was set back. Returns the same object if it needs no correction. */
export type Restamp = (version: Version) => Version;

/**
 * The clock that a node uses for its data. It is initialised from the wall clock at startup and provides two times:
 *
 * - `nowMs` is local time. It never jumps, so it decides when values expire.
 * - `clusterMs` is cluster time. Every node adopts any later time that it sees, so the clock that is furthest ahead
 *   wins. Cluster time decides which write is newer and how old a message is. It is a hybrid logical clock (Kulkarni et
 *   al., "Logical Physical Clocks", OPODIS 2014).
 *
 * Cluster time can jump forward when nodes with different clocks meet. A jump affects neither the order of writes nor
 * TTLs. If a sender has missed the jump, the receiver rejects its data and returns the current time, and the sender
 * retries. Keep a deadline in cluster time only if it may end early, because a jump would end it. Otherwise send a
 * duration, and let each node keep the deadline in its local time.
 */
export class ClusterClock implements Clock {
  readonly #clock: Clock;
  /**
   * Wall clock minus monotonic time at startup. A wall clock earlier than `EARLIEST_MS`, as on a machine without a
   * clock battery, counts as `EARLIEST_MS`.
   */
  readonly #originMs: number;
  readonly #startedMs: number;
  /** How far cluster time is ahead of local time. Negative only after `setBack`. */
  #leadMs = 0;
  #last: ClockReading = { ms: 0, logical: 0 };
  /** The total adjustment of the wall clock detected since startup. */
  #setMs = 0;
  /** How far volunteers may still move the cluster time, as of the monotonic time `atMs`. */
  #allowance = { ms: ABSORBED_MS, atMs: 0 };
  /** Whether the roots may have accepted a version from this process. Such a version must never be lowered. */
  #hasMetRoots = false;
  #restamp: Restamp | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#originMs = Math.max(EARLIEST_MS, Math.floor(clock.nowMs())) - Math.floor(clock.monotonicMs());
    this.#startedMs = this.nowMs();
  }

  /** When this process started, in cluster time. */
  get startMs(): number {
    return this.#startedMs + this.#leadMs;
  }

  /** Returns local time in whole milliseconds. */
  nowMs(): number {
    return this.#originMs + Math.floor(this.#clock.monotonicMs());
  }

  clusterMs(): number {
    return Math.min(this.nowMs() + this.#leadMs, LATEST_MS);
  }

  /** Records a time received from another node, and advances cluster time if it is behind. */
  follow(reading: ClockReading): void {
    if (reading.ms > LATEST_MS) return;
    if (reading.ms > this.clusterMs()) this.#leadMs = reading.ms - this.nowMs();
    if (compareReadings(reading, this.#last) > 0) this.#last = { ms: reading.ms, logical: reading.logical };
  }

  /** Like `follow`, for a time from a node without authority. Returns false if that time is too far ahead. */
  absorb(ms: number): boolean {
    const aheadMs = ms - this.clusterMs();
    if (aheadMs <= 0) return true;
    const atMs = this.monotonicMs();
    const allowedMs = Math.min(ABSORBED_MS, this.#allowance.ms + (atMs - this.#allowance.atMs) * ABSORBED_SHARE);
    if (aheadMs > allowedMs) return false;
    this.#allowance = { ms: allowedMs - aheadMs, atMs };
    this.follow({ ms, logical: 0 });
    return true;
  }

  /**
   * Sets the cluster time back to the roots' time, because they would refuse this node's writes. Call it only while no
   * ballot of this node can be in use.
   *
   * At the first contact, it returns a correction that the caller must apply at once to all stored and queued writes.
   * Their versions move back as far as the clock does. So they keep their order, and lose to later writes elsewhere.
   */
  setBack(ms: number, self: { readonly id: string; readonly instance: string }): Restamp | undefined {
    const aheadMs = this.clusterMs() - ms;
    const isFirst = !this.#hasMetRoots;
    this.metRoots();
    if (aheadMs <= KEPT_LEAD_MS) return undefined;
    this.#leadMs = ms - this.nowMs();
    // Keep the counter, because a write from this millisecond is restamped to `ms`.
    this.#last = { ms, logical: this.#last.ms === ms + aheadMs ? this.#last.logical : 0 };
    if (!isFirst) return undefined;
    const origins = [self.id, DELETED + self.instance, DELETED + self.instance + LASTING];
    this.#restamp = (version) => {
      const isOwn = origins.includes(version.origin) && version.ms >= this.#startedMs;
      if (!isOwn && version.ms <= ms + ABSORBED_MS) return version;
      return { ms: Math.max(0, version.ms - aheadMs), logical: version.logical, origin: version.origin };
    };
    return this.#restamp;
  }

  /** From now on, `setBack` leaves existing versions alone. */
  metRoots(): void {
    this.#hasMetRoots = true;
  }

  /** The correction that `setBack` returned. It is set at most once. */
  get restamp(): Restamp | undefined {
    return this.#restamp;
  }

  /**
   * Returns a version for a new write, higher than any that this node has issued or seen.
   *
   * @param known the version being replaced. It may be past `LATEST_MS`, in which case `follow` has ignored it.
   */
  version(origin: string, known: ClockReading = this.#last): Version {
    const latest = compareReadings(known, this.#last) > 0 ? known : this.#last;
    const ms = this.clusterMs();
    const reading = ms > latest.ms ? { ms, logical: 0 } : readingAfter(latest);
    if (latest === this.#last || reading.ms <= LATEST_MS) this.#last = reading;
    // Don't use a spread here. V8 gives each object that is spread and then extended its own hidden class, which costs
    // 200 bytes per entry.
    return { ms: reading.ms, logical: reading.logical, origin };
  }

  /** Returns the milliseconds elapsed since the given cluster time, or 0 if that time is in the future. */
  sinceMs(clusterMs: number): number {
    return Math.max(0, this.clusterMs() - clusterMs);
  }

  /** Whether the deadline of an attempt has passed. Its sender may then have repeated the call and moved on. */
  isPast(untilMs: number | undefined): boolean {
    return untilMs !== undefined && this.clusterMs() > untilMs;
  }

  /** Converts cluster time to local time, capped at the present. The result is stable until cluster time jumps. */
  ownAt(clusterMs: number): number {
    return clusterMs >= LATEST_MS ? this.nowMs() : Math.min(clusterMs - this.#leadMs, this.nowMs());
  }

  /** Converts local time to cluster time. The result is stable until cluster time jumps. */
  clusterAt(ownMs: number): number {
    return Math.min(ownMs + this.#leadMs, LATEST_MS);
  }

  /** Returns the timestamps to attach to a request or response. See `Sent`. */
  sent(): Sent {
    return { sentMs: this.nowMs(), clusterMs: this.clusterMs() };
  }

  /** Returns this machine's wall clock time, for display and for comparing clocks between nodes. */
  wallMs(): number {
    return this.#clock.nowMs();
  }

  /** Converts local time to wall clock time. The result is stable until the wall clock is adjusted. */
  wallAt(ownMs: number): number {
    const setMs = Math.floor(this.wallMs()) - this.nowMs();
    if (Math.abs(setMs - this.#setMs) >= SET_MS) this.#setMs = setMs;
    return ownMs + this.#setMs;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  setTimer(ms: number, fn: () => void): Timer {
    return this.#clock.setTimer(ms, fn);
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return this.#clock.sleep(ms, signal);
  }
}
