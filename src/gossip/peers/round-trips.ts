import type { Clock } from '../../ports/ports.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { Member } from './member.js';

/** After this long without a sample, a quicker answer replaces the average. An old slow spell must not delay a failover. */
const IDLE_MS = 1000;

/** Estimates how long something takes, as TCP estimates a round trip (RFC 6298), but with a gain of 1/4. */
export class Estimate {
  meanMs = 0;
  variationMs = 0;
  #recent: readonly [number, number, number] = [0, 0, 0];
  #sampledMs = Number.NEGATIVE_INFINITY;

  /** The least of the last three samples. Distance raises it, but a single pause doesn't. */
  get leastMs(): number {
    return Math.min(...this.#recent);
  }

  /** The median of the last three samples. Unlike the mean, it leaves out held requests and doesn't start at 0. */
  get medianMs(): number | undefined {
    const samples = this.#recent.filter((ms) => ms > 0).sort((a, b) => a - b);
    return samples[(samples.length - 1) >> 1];
  }

  /** @param includesWork true if the peer may have held the request, so that the sample says nothing about distance */
  add(tookMs: number, nowMs: number, includesWork = false): void {
    // The cap also bounds the timeout of a vote, which `LATE_VOTE_MS` relies on.
    const ms = Math.min(tookMs, VOTE_TIMEOUT_MS);
    if (ms < this.meanMs && nowMs - this.#sampledMs >= IDLE_MS) {
      this.meanMs = ms;
      this.variationMs = ms / 4;
    }
    this.variationMs += (Math.abs(ms - this.meanMs) - this.variationMs) / 4;
    this.meanMs += (ms - this.meanMs) / 4;
    this.#sampledMs = nowMs;
    if (!includesWork) this.#recent = [ms, this.#recent[0], this.#recent[1]];
  }
}

export type RoundTrip = Readonly<Omit<Estimate, 'add'>>;

const UNMEASURED: RoundTrip = new Estimate();

/** Measures the round trip to each member, from the probes, votes and calls that this node sends anyway. */
export class RoundTrips {
  readonly #clock: Clock;
  /** Entries are garbage-collected with their members. */
  readonly #estimates = new WeakMap<Member, Estimate>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  to(member: Member | undefined): RoundTrip {
    return (member && this.#estimates.get(member)) ?? UNMEASURED;
  }

  /** Records the answer to a request that was sent at the monotonic time `sentMs`. */
  record(member: Member, sentMs: number, includesWork = false): void {
    const estimate = this.#estimates.get(member) ?? new Estimate();
    const nowMs = this.#clock.monotonicMs();
    estimate.add(nowMs - sentMs, nowMs, includesWork);
    this.#estimates.set(member, estimate);
  }
}
