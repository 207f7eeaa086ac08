import { formatSeed, type Seed } from '../gossip/basics/address.js';
import type { Belonging } from '../gossip/belonging/belonging.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import { counters, type Ports, shuffled } from '../gossip/ports/ports.js';
import { backoffMs, Ticker, within } from '../gossip/ports/timers.js';
import { type Joiner, NEXT_SEED_MS } from '../gossip/topology/joiner.js';
import type { Seeds } from './seeds.js';

export interface SeedSearchOptions {
  /**
   * How long a newly isolated node retries its seeds before it starts backing off, in milliseconds. Also the upper
   * limit for any delay between rounds.
   */
  readonly intervalMs: number;
}

interface GossipView {
  readonly members: Pick<MemberTable, 'live' | 'subscribe'>;
  readonly joiner: Pick<Joiner, 'join'>;
  readonly belonging: Pick<Belonging, 'look' | 'isSettled' | 'hasSeeds' | 'places' | 'book'>;
}

/** How a recovery cycle ended: the node found peers again, or it was stopped. */
export type RecoveryOutcome = 'recovered' | 'stopped';

/** The start or end of a recovery cycle. */
export type RecoveryEvent =
  | { readonly kind: 'started' }
  | { readonly kind: 'ended'; readonly outcome: RecoveryOutcome };

/** Called synchronously, in order of subscription. */
export type RecoveryListener = (event: RecoveryEvent) => void;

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

/** A period during which the node has no live peers. */
interface Cycle {
  readonly sinceMs: number;
  readonly over: Promise<void>;
  readonly end: () => void;
  /** Whether all seeds have failed. */
  hasFailed?: true;
}

/**
 * Keeps sending join requests to every seed that isn't a live member, for as long as the node runs. This reunites
 * groups that would otherwise never meet: nodes that start together join whichever seed is up first, and seeds that are
 * replaced together know only each other. It also tries the addresses of members that stopped recently, because a node
 * that restarts there with wrong or missing seeds would start its own cluster.
 *
 * A node with no live peers enters a recovery cycle. It refreshes its seed sources and retries all seeds at short
 * intervals, without waiting for unresponsive ones. A connection attempt made during an outage succeeds only seconds
 * after the outage ends, whereas a new one succeeds immediately.
 */
export class SeedSearch {
  readonly #ports: Ports;
  readonly #options: SeedSearchOptions;
  readonly #gossip: GossipView;
  readonly #seeds: Seeds;
  readonly #ticker: Ticker | undefined;
  readonly #counters;
  /** Stays small: each component subscribes once, before the node starts. */
  readonly #listeners: RecoveryListener[] = [];
  #state: 'new' | 'running' | 'stopped' = 'new';
  #cycle: Cycle | undefined;
  /** Rounds that are still waiting for a seed. Bounded, because every request times out. */
  readonly #rounds = new Set<AbortController>();
  /** Seeds with a request in flight outside a recovery cycle. Bounded by the number of seeds. */
  readonly #asking = new Set<string>();
  /** Cuts the current delay short. */
  #wake = new AbortController();
  /** How many times the search has waited since it was last interrupted. Determines the backoff. */
  #pauses = 0;

  /** @param onInterval called once per recovery interval while the search runs */
  constructor(ports: Ports, options: SeedSearchOptions, gossip: GossipView, seeds: Seeds, onInterval?: () => void) {
    this.#ticker = onInterval && new Ticker(ports.clock, options.intervalMs, onInterval);
    this.#ports = ports;
    this.#options = options;
    this.#gossip = gossip;
    this.#seeds = seeds;
    this.#counters = counters(ports.metrics, {
      repram_recovery_cycles_total: 'Recovery cycles started because the node had no live peers.',
      repram_recoveries_total: 'Recovery cycles in which the node found peers.',
    });
    seeds.subscribe(() => {
      gossip.belonging.book.endRests();
      this.#interrupt();
    });
    gossip.members.subscribe(({ kind }) => {
      if (kind !== 'evicted' && kind !== 'left' && kind !== 'removed') return;
      this.#wake.abort();
      // Deferred, so that listeners see the lost member before the recovery cycle.
      queueMicrotask(() => void this.checkIsolation());
    });
  }

  subscribe(listener: RecoveryListener): void {
    this.#listeners.push(listener);
  }

  /** Starts the search. Resolves once the node has peers, or if it has no seeds. Does nothing after `stop`. */
  start(): Promise<void> {
    if (this.#state === 'new') {
      this.#state = 'running';
      this.#ticker?.start();
      void this.#run();
    }
    return this.checkIsolation();
  }

  /** Starts the search again after `stop`. */
  resume(): void {
    if (this.#state === 'stopped') this.#state = 'new';
    void this.start();
  }

  stop(): void {
    this.#state = 'stopped';
    this.#ticker?.stop();
    this.#endCycle('stopped');
    this.#interrupt();
  }

  /** Starts or ends a recovery cycle as needed. Resolves once the node has peers, or if it has no seeds. */
  checkIsolation(): Promise<void> {
    const isAlone = this.#gossip.members.live().length === 0;
    if (!isAlone) this.#endCycle('recovered');
    else if (this.#state === 'running' && this.#gossip.belonging.hasSeeds) this.#beginCycle();
    return this.#cycle?.over ?? Promise.resolve();
  }

  async #run(): Promise<void> {
    while (this.#state === 'running') {
      void this.checkIsolation();
      const unmet = this.#unmet;
      const pause = this.#pause(unmet.length === 0);
      await (this.#cycle === undefined ? this.#askEach(unmet) : this.#askAll(this.#cycle));
      await pause;
    }
  }

  #beginCycle(): void {
    if (this.#cycle !== undefined) return;
    let end = (): void => undefined;
    const over = new Promise<void>((resolve) => {
      end = resolve;
    });
    this.#cycle = { sinceMs: this.#ports.clock.monotonicMs(), over, end };
    this.#counters.repram_recovery_cycles_total.inc();
    this.#interrupt();
    this.#emit({ kind: 'started' });
  }

  #endCycle(outcome: RecoveryOutcome): void {
    const cycle = this.#cycle;
    if (cycle === undefined) return;
    this.#cycle = undefined;
    if (outcome === 'recovered') this.#counters.repram_recoveries_total.inc();
    this.#interrupt();
    this.#emit({ kind: 'ended', outcome });
    cycle.end();
  }

  /**
   * Runs one round for an isolated node. The seeds are shuffled, so that nodes that start together don't all hit the
   * same seed first. Resolves when a seed admits the node or every seed has had its turn.
   */
  #askAll(cycle: Cycle): Promise<void> {
    this.#seeds.refreshNow();
    const seeds = shuffled(this.#ports.rng, this.#gossip.belonging.places);
    const round = this.#beginRound();
    const { signal } = round;
    return new Promise((resolve) => {
      void this.#gossip.joiner.join(seeds, { signal, onAsked: resolve }).then(() => {
        this.#rounds.delete(round);
        if (!signal.aborted) this.#afterRound(cycle, seeds);
        resolve();
      });
    });
  }

  #afterRound(cycle: Cycle, seeds: readonly Seed[]): void {
    void this.checkIsolation();
    if (this.#cycle !== cycle || !this.#seeds.areComplete) return;
    if (!cycle.hasFailed && seeds.length > 0) {
      this.#ports.log.info('not admitted by any seed yet; serving alone and retrying');
    }
    cycle.hasFailed = true;
    this.#gossip.belonging.look();
  }

  /**
   * Runs one round for a node that has peers. Each seed is contacted separately, since a response from one says nothing
   * about the others. The next round skips unresponsive seeds instead of waiting for them, because another seed may
   * have restarted and only waits briefly to be found.
   */
  async #askEach(unmet: readonly Seed[]): Promise<void> {
    const idle = unmet.filter((seed) => !this.#asking.has(formatSeed(seed)));
    if (idle.length === 0) return this.#gossip.belonging.look();
    const round = this.#beginRound();
    const { signal } = round;
    const asked = Promise.all(idle.map((seed) => this.#askOne(seed, signal))).then(() => {
      this.#rounds.delete(round);
      if (!signal.aborted) this.#gossip.belonging.look();
    });
    await within(this.#ports.clock, asked, NEXT_SEED_MS);
  }

  /** The addresses to contact, leaving out those that belong to a live member. */
  get #unmet(): readonly Seed[] {
    const { places, book } = this.#gossip.belonging;
    book.keepOnly(places);
    return book.unmet(places);
  }

  async #askOne(seed: Seed, signal: AbortSignal): Promise<void> {
    const name = formatSeed(seed);
    this.#asking.add(name);
    await this.#gossip.joiner.join([seed], { signal });
    this.#asking.delete(name);
  }

  /**
   * Waits before contacting the seeds again. The delay starts short and then grows, because most network outages end
   * quickly.
   */
  #pause(isMet: boolean): Promise<void> {
    const { clock, rng } = this.#ports;
    const longestMs = this.#cycle === undefined ? LONGEST_PAUSE_MS : LONGEST_PAUSE_ALONE_MS;
    const isNewlyAlone =
      this.#cycle !== undefined && clock.monotonicMs() - this.#cycle.sinceMs < this.#options.intervalMs;
    const isShort = isNewlyAlone || (this.#cycle === undefined && !this.#gossip.belonging.isSettled);
    const capMs = Math.min(longestMs, this.#options.intervalMs);
    this.#wake = new AbortController();
    if (isMet && !isShort && this.#cycle === undefined) {
      return clock.sleep(Math.min(LONGEST_PAUSE_MET_MS, this.#options.intervalMs), this.#wake.signal);
    }
    return clock.sleep(
      backoffMs(rng, isShort ? 0 : this.#pauses++, { baseMs: SHORT_PAUSE_MS, capMs }),
      this.#wake.signal,
    );
  }

  #beginRound(): AbortController {
    const round = new AbortController();
    this.#rounds.add(round);
    return round;
  }

  /** Aborts pending requests and starts the next round immediately. */
  #interrupt(): void {
    for (const round of this.#rounds) round.abort();
    this.#pauses = 0;
    this.#wake.abort();
  }

  #emit(event: RecoveryEvent): void {
    for (const listener of this.#listeners) listener(event);
  }
}
