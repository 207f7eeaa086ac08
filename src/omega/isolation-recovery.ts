import type { Seed } from '../basics/address.js';
import { resolvable } from '../basics/promises.js';
import type { Formation } from '../gossip/formation/formation.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import type { Joiner } from '../gossip/topology/joiner.js';
import { counters, type Ports, shuffled } from '../ports/ports.js';
import { Ticker } from '../ports/timers.js';
import type { Seeds } from './seeds.js';

interface ClusterForRecovery {
  readonly members: Pick<MemberTable, 'live'>;
  readonly joiner: Pick<Joiner, 'join'>;
  readonly formation: Pick<Formation, 'look' | 'hasSeeds' | 'places'>;
}

/** How a recovery cycle ended: the node found peers again, or it was stopped. */
export type RecoveryOutcome = 'recovered' | 'stopped';

/** The start or end of a recovery cycle. */
export type RecoveryEvent =
  | { readonly kind: 'started' }
  | { readonly kind: 'ended'; readonly outcome: RecoveryOutcome };

/** Called synchronously, in order of subscription. */
export type RecoveryListener = (event: RecoveryEvent) => void;

/** A period during which the node has no live peers. */
interface Cycle {
  readonly sinceMs: number;
  readonly over: Promise<void>;
  readonly end: () => void;
  /** Whether all seeds have failed. */
  hasFailed?: true;
}

/**
 * Brings a node that has no live peers back into its cluster. Recovery is single-flight: at most one cycle runs, and
 * all callers of `check` share it.
 *
 * A cycle consists of rounds, which `SeedSearch` schedules. Each round refreshes the seed sources and tries all seeds,
 * without waiting for unresponsive seeds. A connection attempt made during an outage succeeds only seconds after the
 * outage ends, whereas a new attempt succeeds immediately.
 *
 * The 30 s ticker covers a node that has peers but has lost its roots. Such a node starts no cycle.
 */
export class IsolationRecovery {
  readonly #ports: Ports;
  readonly #intervalMs: number;
  readonly #cluster: ClusterForRecovery;
  readonly #seeds: Seeds;
  readonly #ticker: Ticker | undefined;
  readonly #counters;
  /** Stays small: each component subscribes once, before the node starts. */
  readonly #listeners: RecoveryListener[] = [];
  /** Rounds that are still waiting for a seed. Bounded, because every request times out. */
  readonly #rounds = new Set<AbortController>();
  #isRunning = false;
  #hadPeers = false;
  /** The single cycle in flight. */
  #cycle: Cycle | undefined;

  /**
   * @param intervalMs the ticker's period, and how long a cycle counts as new. 30 s by default.
   * @param onTick called on each tick, even if the node has peers. A node with a root list uses it to look for a newer
   * list.
   */
  constructor(ports: Ports, intervalMs: number, cluster: ClusterForRecovery, seeds: Seeds, onTick?: () => void) {
    this.#ticker = onTick && new Ticker(ports.clock, intervalMs, onTick);
    this.#ports = ports;
    this.#intervalMs = intervalMs;
    this.#cluster = cluster;
    this.#seeds = seeds;
    this.#counters = counters(ports.metrics, {
      repram_recovery_cycles_total: 'Recovery cycles started because the node had no live peers.',
      repram_recoveries_total: 'Recovery cycles in which the node found peers.',
    });
  }

  /** Whether a cycle is in flight. */
  get isIsolated(): boolean {
    return this.#cycle !== undefined;
  }

  /** Whether the cycle in flight started less than one interval ago. */
  get isNewlyIsolated(): boolean {
    return this.#cycle !== undefined && this.#ports.clock.monotonicMs() - this.#cycle.sinceMs < this.#intervalMs;
  }

  subscribe(listener: RecoveryListener): void {
    this.#listeners.push(listener);
  }

  start(): void {
    this.#isRunning = true;
    this.#ticker?.start();
  }

  stop(): void {
    this.#isRunning = false;
    this.#ticker?.stop();
    this.#endCycle('stopped');
  }

  /** Starts or ends a cycle as needed. Resolves once the node has peers or stops, or at once if it has no seeds. */
  check(): Promise<void> {
    const isAlone = this.#cluster.members.live().length === 0;
    this.#hadPeers ||= !isAlone;
    if (!isAlone) this.#endCycle('recovered');
    else if (this.#isRunning && this.#cluster.formation.hasSeeds) this.#beginCycle();
    return this.#cycle?.over ?? Promise.resolve();
  }

  /**
   * Runs one round of the cycle in flight. The seeds are shuffled, so that nodes that start together don't all hit the
   * same seed first. Resolves when a seed admits the node or every seed has had its turn.
   */
  runRound(): Promise<void> {
    const cycle = this.#cycle;
    if (cycle === undefined) return Promise.resolve();
    this.#seeds.refreshNow();
    const seeds = shuffled(this.#ports.rng, this.#cluster.formation.places);
    const round = new AbortController();
    this.#rounds.add(round);
    const { signal } = round;
    return new Promise((resolve) => {
      void this.#cluster.joiner.join(seeds, { signal, onAsked: resolve }).then(() => {
        this.#rounds.delete(round);
        if (!signal.aborted) this.#afterRound(cycle, seeds);
        resolve();
      });
    });
  }

  abortRounds(): void {
    for (const round of this.#rounds) round.abort();
  }

  #afterRound(cycle: Cycle, seeds: readonly Seed[]): void {
    void this.check();
    if (this.#cycle !== cycle || !this.#seeds.areComplete) return;
    if (!cycle.hasFailed && seeds.length > 0) {
      const what = this.#hadPeers ? 'all peers have stopped or are unreachable' : 'not admitted by any seed yet';
      this.#ports.log.info(`${what}; serving alone and retrying`);
    }
    cycle.hasFailed = true;
    this.#cluster.formation.look();
  }

  #beginCycle(): void {
    if (this.#cycle !== undefined) return;
    const { promise: over, resolve: end } = resolvable();
    this.#cycle = { sinceMs: this.#ports.clock.monotonicMs(), over, end };
    this.#counters.repram_recovery_cycles_total.inc();
    this.#emit({ kind: 'started' });
  }

  #endCycle(outcome: RecoveryOutcome): void {
    const cycle = this.#cycle;
    if (cycle === undefined) return;
    this.#cycle = undefined;
    if (outcome === 'recovered') this.#counters.repram_recoveries_total.inc();
    this.abortRounds();
    this.#emit({ kind: 'ended', outcome });
    cycle.end();
  }

  #emit(event: RecoveryEvent): void {
    for (const listener of this.#listeners) listener(event);
  }
}
