import type { Clock, Timer } from './ports/ports.js';
import type { Sent } from './replication/requests.js';
import { compareReadings, type Reading, readingAfter, type Version } from './version.js';

/**
 * The latest time of the cluster, the first millisecond of the year 9000. There it stands still, and writes are
 * counted. Later versions remain possible up to the last time that fits a message, so that an entry with such a
 * version can be replaced.
 */
export const LATEST_MS = 221_845_392_000_000;

/**
 * The earliest time at which a node starts, in milliseconds. A message cannot name a moment before 1970, and a node
 * may have to name one from before its start.
 */
const EARLIEST_MS = 86_400_000;

/**
 * How long data may be on its way, in milliseconds. Data that seems to take longer comes late, out of the buffers of
 * a broken network or a process that stood still; or its sender does not know the time yet.
 *
 * @param bytes how much it is, with what goes before it; the slowest expected line carries 25 kB a second
 */
export function mostOnItsWayMs(bytes: number): number {
  return 10_000 + bytes / 25;
}

/** From this on a difference to the wall clock is more than rounding and drift, in milliseconds. */
const SET_MS = 100;

/**
 * The time by which a node judges data. The wall clock sets it at the start only. There are two:
 *
 * - `nowMs`, of this node alone: it never jumps, so it decides how long a value lives.
 * - `clusterMs`, shared by all nodes: that of the clock furthest ahead, since each node follows any later time that
 *   it hears of. It decides which write is newer (a hybrid logical clock: Kulkarni et al., "Logical Physical Clocks",
 *   OPODIS 2014), and how old a message is.
 *
 * The time of the cluster may jump ahead when nodes meet whose clocks differ. That changes neither the order of
 * writes nor any lifetime. Data of a sender that has not heard of the jump is refused, with the time, and comes
 * again.
 */
export class ClusterClock implements Clock {
  readonly #clock: Clock;
  /**
   * What the wall clock was ahead of monotonic time at the start; one that shows 1970, as without a battery, counts
   * as a day later.
   */
  readonly #originMs: number;
  readonly #startedMs: number;
  /** How far the time of the cluster is ahead of this node's own. */
  #leadMs = 0;
  #last: Reading = { ms: 0, logical: 0 };
  /** By how much the wall clock has been set since the start, as far as was noticed. */
  #setMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#originMs = Math.max(EARLIEST_MS, Math.floor(clock.nowMs())) - Math.floor(clock.monotonicMs());
    this.#startedMs = this.nowMs();
  }

  /** When this process started, by the time of the cluster. */
  get startMs(): number {
    return this.#startedMs + this.#leadMs;
  }

  /** In whole milliseconds. */
  nowMs(): number {
    return this.#originMs + Math.floor(this.#clock.monotonicMs());
  }

  clusterMs(): number {
    return Math.min(this.nowMs() + this.#leadMs, LATEST_MS);
  }

  /** Takes note of a time that another node has named: the cluster's is never behind it. */
  follow(reading: Reading): void {
    if (reading.ms > LATEST_MS) return;
    if (reading.ms > this.clusterMs()) this.#leadMs = reading.ms - this.nowMs();
    if (compareReadings(reading, this.#last) > 0) this.#last = { ms: reading.ms, logical: reading.logical };
  }

  /**
   * A version for a write that is made now: above all that this node has given or heard of.
   *
   * @param known the version that the write replaces, which may be beyond what is followed
   */
  version(origin: string, known: Reading = this.#last): Version {
    const latest = compareReadings(known, this.#last) > 0 ? known : this.#last;
    const ms = this.clusterMs();
    const reading = ms > latest.ms ? { ms, logical: 0 } : readingAfter(latest);
    if (latest === this.#last || reading.ms <= LATEST_MS) this.#last = reading;
    // Field by field: V8 gives an object made by spreading and then extended a hidden class of its own, 200 bytes an
    // entry.
    return { ms: reading.ms, logical: reading.logical, origin };
  }

  /**
   * How long ago another node named this time of the cluster, in milliseconds; 0 where it is ahead of what is known
   * here.
   */
  sinceMs(clusterMs: number): number {
    return Math.max(0, this.clusterMs() - clusterMs);
  }

  /** This node's own time at a time of the cluster: always the same, until the two move apart. Never in the future. */
  ownAt(clusterMs: number): number {
    return Math.min(clusterMs - this.#leadMs, this.nowMs());
  }

  /** What goes with a question or an answer: see `Sent`. */
  sent(): Sent {
    return { sentMs: this.nowMs(), clusterMs: this.clusterMs() };
  }

  /** What the wall clock of this machine shows now: for people, and for other nodes to compare theirs with. */
  wallMs(): number {
    return this.#clock.nowMs();
  }

  /** What it showed at a moment of this node's own time: always the same, unless it was set since. */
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
