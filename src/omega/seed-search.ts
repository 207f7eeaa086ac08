import { formatSeed, type Seed } from '../basics/address.js';
import type { Formation } from '../gossip/formation/formation.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import { type Joiner, NEXT_SEED_MS } from '../gossip/topology/joiner.js';
import { backoffMs } from '../ports/backoff.js';
import type { Ports } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import { IsolationRecovery, type RecoveryListener } from './isolation-recovery.js';
import type { Seeds } from './seeds.js';

interface ClusterForSearch {
  readonly members: Pick<MemberTable, 'live' | 'subscribe'>;
  readonly joiner: Pick<Joiner, 'join'>;
  readonly formation: Pick<Formation, 'look' | 'isSettled' | 'hasSeeds' | 'places' | 'book'>;
}

/** Maximum initial delay between rounds, in milliseconds. It doubles from there. */
export const SHORT_PAUSE_MS = 500;
/** Maximum delay between rounds for an isolated node, in milliseconds. */
export const LONGEST_PAUSE_ALONE_MS = 3000;
/**
 * Maximum delay between attempts to contact the seeds while the node has peers, in milliseconds. It limits how long the
 * two sides of a healed partition take to find each other. Keep it below `LISTEN_MS`, which is how long a restarted
 * seed waits to be contacted.
 */
export const LONGEST_PAUSE_MS = 1000;
/** The delay between rounds if every seed is a live member, in milliseconds. Losing a member cuts it short. */
const LONGEST_PAUSE_MET_MS = 10_000;

/**
 * Keeps sending join requests to every seed that isn't a live member, for as long as the node runs. This reunites
 * groups that would otherwise never meet: nodes that start together join whichever seed is up first, and seeds that are
 * replaced together know only each other. It also tries the addresses of members that stopped recently, because a node
 * that restarts there with wrong or missing seeds would start its own cluster.
 *
 * While the node has no live peers, the same loop runs the rounds of `IsolationRecovery` instead.
 */
export class SeedSearch {
  readonly #ports: Ports;
  readonly #intervalMs: number;
  readonly #cluster: ClusterForSearch;
  readonly #recovery: IsolationRecovery;
  #state: 'new' | 'running' | 'stopped' = 'new';
  /** Rounds that are still waiting for a seed. Bounded, because every request times out. */
  readonly #rounds = new Set<AbortController>();
  /** Seeds with a request in flight outside a recovery cycle. Bounded by the number of seeds. */
  readonly #asking = new Set<string>();
  /** Cuts the current delay short. */
  #wake = new AbortController();
  /** How many times the search has waited since it was last interrupted. Determines the backoff. */
  #pauses = 0;

  /**
   * @param intervalMs how long a newly isolated node retries its seeds before it starts backing off. Also the upper
   * limit for any delay between rounds.
   * @param onTick called once per recovery interval while the search runs
   */
  constructor(ports: Ports, intervalMs: number, cluster: ClusterForSearch, seeds: Seeds, onTick?: () => void) {
    this.#ports = ports;
    this.#intervalMs = intervalMs;
    this.#cluster = cluster;
    this.#recovery = new IsolationRecovery(ports, intervalMs, cluster, seeds, onTick);
    this.#recovery.subscribe(() => this.#interrupt());
    seeds.subscribe(() => {
      cluster.formation.book.endRests();
      this.#interrupt();
    });
    cluster.members.subscribe(({ kind }) => {
      if (kind !== 'evicted' && kind !== 'left' && kind !== 'removed') return;
      this.#wake.abort();
      // Deferred, so that listeners see the lost member before the recovery cycle.
      queueMicrotask(() => void this.#recovery.check());
    });
  }

  subscribe(listener: RecoveryListener): void {
    this.#recovery.subscribe(listener);
  }

  /** Starts the search. Resolves once the node has peers, or if it has no seeds. Does nothing after `stop`. */
  start(): Promise<void> {
    if (this.#state === 'new') {
      this.#state = 'running';
      this.#recovery.start();
      void this.#run();
    }
    return this.#recovery.check();
  }

  /** Starts the search again after `stop`. */
  resume(): void {
    if (this.#state === 'stopped') this.#state = 'new';
    void this.start();
  }

  stop(): void {
    this.#state = 'stopped';
    this.#recovery.stop();
    this.#interrupt();
  }

  async #run(): Promise<void> {
    while (this.#state === 'running') {
      void this.#recovery.check();
      const unmet = this.#unmet;
      const pause = this.#pause(unmet.length === 0);
      await (this.#recovery.isIsolated ? this.#recovery.runRound() : this.#askEach(unmet));
      await pause;
    }
  }

  /**
   * Runs one round for a node that has peers. Each seed is contacted separately, since a response from one says nothing
   * about the others. The next round skips unresponsive seeds instead of waiting for them, because another seed may
   * have restarted and only waits briefly to be found.
   */
  async #askEach(unmet: readonly Seed[]): Promise<void> {
    const idle = unmet.filter((seed) => !this.#asking.has(formatSeed(seed)));
    if (idle.length === 0) return this.#cluster.formation.look();
    const round = new AbortController();
    this.#rounds.add(round);
    const { signal } = round;
    const asked = Promise.all(idle.map((seed) => this.#askOne(seed, signal))).then(() => {
      this.#rounds.delete(round);
      if (!signal.aborted) this.#cluster.formation.look();
    });
    await within(this.#ports.clock, asked, NEXT_SEED_MS);
  }

  /** The addresses to contact, leaving out those that belong to a live member. */
  get #unmet(): readonly Seed[] {
    const { places, book } = this.#cluster.formation;
    book.keepOnly(places);
    return book.unmet(places);
  }

  async #askOne(seed: Seed, signal: AbortSignal): Promise<void> {
    const name = formatSeed(seed);
    this.#asking.add(name);
    await this.#cluster.joiner.join([seed], { signal });
    this.#asking.delete(name);
  }

  /**
   * Waits before contacting the seeds again. The delay starts short and then grows, because most network outages end
   * quickly.
   */
  #pause(isMet: boolean): Promise<void> {
    const { clock, rng } = this.#ports;
    const { isIsolated, isNewlyIsolated } = this.#recovery;
    const longestMs = isIsolated ? LONGEST_PAUSE_ALONE_MS : LONGEST_PAUSE_MS;
    const isShort = isIsolated ? isNewlyIsolated : !this.#cluster.formation.isSettled;
    const capMs = Math.min(longestMs, this.#intervalMs);
    this.#wake = new AbortController();
    if (isMet && !isShort && !isIsolated) {
      return clock.sleep(Math.min(LONGEST_PAUSE_MET_MS, this.#intervalMs), this.#wake.signal);
    }
    return clock.sleep(
      backoffMs(rng, isShort ? 0 : this.#pauses++, { baseMs: SHORT_PAUSE_MS, capMs }),
      this.#wake.signal,
    );
  }

  /** Aborts pending requests and starts the next round immediately. */
  #interrupt(): void {
    for (const round of this.#rounds) round.abort();
    this.#recovery.abortRounds();
    this.#pauses = 0;
    this.#wake.abort();
  }
}
