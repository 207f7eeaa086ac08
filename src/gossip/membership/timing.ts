import type { Ports } from '../../ports/ports.js';

/** Intervals, timeouts and fan-outs of the failure detector. */
export interface DetectorTiming {
  /**
   * Interval between probes of a suspect. Routine probes run every second period. A shorter period detects failures
   * sooner, but costs proportionally more messages.
   */
  readonly periodMs: number;
  /**
   * How long to wait for a reply before probing indirectly. Set it above the 99th percentile of the round-trip time.
   * Keep it to half a period or less, so that the indirect probes get the same amount of time.
   */
  readonly timeoutMs: number;
  /** Interval between gossip rounds while updates are queued. */
  readonly gossipIntervalMs: number;
  /**
   * Number of members that each gossip round is sent to. An update reaches n nodes in about log(n) / log(fan-out + 1)
   * rounds.
   */
  readonly gossipFanOut: number;
  /** Number of members asked to probe an unresponsive member (SWIM's k). */
  readonly indirectProbes: number;
  /**
   * A member is evicted after this many periods without a sign of life, if enough other members confirm. This limits
   * the detection time, regardless of cluster size.
   */
  readonly silencePeriods: number;
  /** Periods until eviction if no other member confirms (see `silenceMs`). */
  readonly maxSilencePeriods: number;
  /** Each node forwards an update ceil(multiplier * log10(n + 1)) times, in a cluster of n nodes. */
  readonly retransmitMultiplier: number;
}

export const PROFILE_NAMES = ['lan', 'wan', 'local'] as const;
export type ProfileName = (typeof PROFILE_NAMES)[number];

/**
 * Timing presets.
 *
 * - `lan`: round trips of a few milliseconds. Evicts a killed node in 1 to 4 s, an unresponsive one within 10 s.
 * - `wan`: round trips of up to a second. Evicts a killed node in 3 to 12 s, an unresponsive one within 30 s.
 * - `local`: one machine, or tests. Evicts a killed node in about 1 s, an unresponsive one within 4 s.
 */
export const PROFILES: Readonly<Record<ProfileName, DetectorTiming>> = {
  lan: {
    periodMs: 1000,
    timeoutMs: 500,
    gossipIntervalMs: 200,
    gossipFanOut: 3,
    indirectProbes: 3,
    silencePeriods: 9.5,
    maxSilencePeriods: 27,
    retransmitMultiplier: 4,
  },
  wan: {
    periodMs: 3000,
    timeoutMs: 1500,
    gossipIntervalMs: 500,
    gossipFanOut: 4,
    indirectProbes: 3,
    silencePeriods: 9.5,
    maxSilencePeriods: 36,
    retransmitMultiplier: 4,
  },
  local: {
    periodMs: 500,
    timeoutMs: 250,
    gossipIntervalMs: 100,
    gossipFanOut: 3,
    indirectProbes: 1,
    silencePeriods: 7.5,
    maxSilencePeriods: 14,
    retransmitMultiplier: 3,
  },
};

/** Overrides a preset's period and timeout. Keeps at least five gossip rounds per period, like the presets. */
export function tuned(preset: DetectorTiming, periodMs: number, timeoutMs: number): DetectorTiming {
  return { ...preset, periodMs, timeoutMs, gossipIntervalMs: Math.min(preset.gossipIntervalMs, periodMs / 5) };
}

/**
 * If a timer fires late, the node postpones its next gossip or probe round by the delay times this factor. The wait is
 * capped at `MAX_REST_PERIODS` periods.
 */
const LATE_FACTOR = 40;
const MAX_REST_PERIODS = 3;

/**
 * Returns how long an overloaded machine waits before its next gossip or probe round. The delay is capped, because a
 * very late timer indicates a pause rather than overload.
 */
export function restMs({ periodMs }: DetectorTiming, lateMs: number): number {
  return Math.min(LATE_FACTOR * lateMs, MAX_REST_PERIODS * periodMs);
}

/** Number of independent confirmations at which the suspicion timeout reaches its minimum (Lifeguard's K). */
const MAX_CONFIRMATIONS = 3;

/**
 * If local health is disabled, a member is evicted after this many failed probes in a row. This is SWIM without
 * suspicion, kept as a baseline for comparison.
 */
export const STRIKES_WITHOUT_HEALTH = 3;

/** Returns how many confirmations to expect for a suspicion, if `able` other members could send one. */
export function expectedConfirmations(able: number): number {
  return Math.min(MAX_CONFIRMATIONS, able);
}

/**
 * Returns the suspicion timeout, given `confirmations` out of `expected`: max - (max - min) * log(c + 1) / log(k + 1)
 * (Dadgar, Phillips and Currey, "Lifeguard", DSN-W 2018, section IV-B). If no member could confirm, the minimum
 * applies.
 */
export function silenceMs(timing: DetectorTiming, confirmations: number, expected: number): number {
  const minMs = timing.silencePeriods * timing.periodMs;
  const maxMs = timing.maxSilencePeriods * timing.periodMs;
  if (confirmations >= expected) return minMs;
  return maxMs - ((maxMs - minMs) * Math.log(confirmations + 1)) / Math.log(expected + 1);
}

/**
 * Returns the probability of probing a suspect in this period, for a node that only knows the suspicion from gossip. In
 * a cluster of any size, about twice as many nodes probe as are needed to confirm, so a slow member isn't flooded.
 */
export function volunteerChance(live: number): number {
  return Math.min(1, (2 * MAX_CONFIRMATIONS) / Math.max(1, live));
}

/** Maximum local health score, which also limits the probe timeout. memberlist uses the same limit. */
const MAX_SCORE = 8;

/** Number of recent routine probes that the failure rate is calculated over. */
const WINDOW = 32;

/** Minimum denominator for the failure rate. In a smaller sample, one failure says little about the network. */
const MIN_SAMPLE = 8;

/** A failure rate up to this is normal, since a few members may have problems at the same time. */
const USUAL_SHARE = 0.15;

/** The suspicion timeout's multiplier is 1 + `STRETCH` * (failure rate - `USUAL_SHARE`), up to `MAX_STRETCH`. */
const STRETCH = 6;
const MAX_STRETCH = 4;

interface Turn {
  readonly id: string;
  readonly failed: boolean;
}

/**
 * Estimates how far this node can trust its own observations, using two measures.
 *
 * The score is Lifeguard's local health (Dadgar, Phillips and Currey, DSN-W 2018) and lengthens probe timeouts. It
 * rises when this node runs late, is suspected, or gets no reports from its helpers. It falls with every reply.
 *
 * The failure rate of routine probes indicates packet loss and lengthens suspicion timeouts. If many probes fail, an
 * unresponsive member is more likely unreachable than dead.
 */
export class LocalHealth {
  readonly isConsidered: boolean;
  /** The most recent routine probes, one per member. Bounded by `WINDOW`. */
  #turns: readonly Turn[] = [];
  #score = 0;

  constructor(ports: Pick<Ports, 'metrics'>, options: { readonly enabled: boolean }) {
    this.isConsidered = options.enabled;
    const { metrics } = ports;
    metrics.gauge(
      'repram_local_health_score',
      'Local health score, from 0 (healthy) to 8 (overloaded or missing replies).',
      () => this.#score,
    );
    metrics.gauge('repram_probe_failure_share', 'Fraction of recent routine probes that failed.', () =>
      this.#failureShare(),
    );
  }

  /**
   * Records the result of a routine probe. Repeated probes of suspects don't count, because they say nothing about the
   * other members.
   */
  turned(id: string, failed: boolean): void {
    this.#turns = [...this.#turns.filter((turn) => turn.id !== id), { id, failed }].slice(-WINDOW);
  }

  /** Drops the probe result of a member that is no longer probed regularly, since no later result would replace it. */
  forget(id: string): void {
    this.#turns = this.#turns.filter((turn) => turn.id !== id);
  }

  answered(): void {
    this.#score = Math.max(0, this.#score - 1);
  }

  /** Records a sign that the problem may be local. `times` is the number of helpers that didn't report. */
  degrade(times = 1): void {
    this.#score = Math.min(MAX_SCORE, this.#score + times);
  }

  /** Multiplier for probe timeouts, from 1 to 9 (Lifeguard's LHA-Probe). */
  get timeoutFactor(): number {
    return this.isConsidered ? 1 + this.#score : 1;
  }

  /** Multiplier for a member's suspicion timeout, from 1 to 4. It grows with the failure rate of the other members. */
  silenceFactor(id: string): number {
    if (!this.isConsidered) return 1;
    return Math.min(MAX_STRETCH, 1 + STRETCH * Math.max(0, this.#failureShare(id) - USUAL_SHARE));
  }

  #failureShare(exceptId?: string): number {
    const others = this.#turns.filter((turn) => turn.id !== exceptId);
    return others.filter((turn) => turn.failed).length / Math.max(MIN_SAMPLE, others.length);
  }
}
