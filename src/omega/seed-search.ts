import { formatSeed, type Seed } from '../gossip/address.js';
import type { Belonging } from '../gossip/belonging/belonging.js';
import type { MemberTable } from '../gossip/membership/member-table.js';
import { type Counter, type Ports, shuffled } from '../gossip/ports/ports.js';
import { backoffMs, within } from '../gossip/timers.js';
import { type Joiner, NEXT_SEED_MS } from '../gossip/topology/joiner.js';
import type { Seeds } from './seeds.js';

export interface SeedSearchOptions {
  /**
   * How long an isolated node asks its seeds without longer pauses, in milliseconds. No pause is longer than this
   * either.
   */
  readonly intervalMs: number;
}

interface GossipView {
  readonly members: Pick<MemberTable, 'live' | 'subscribe'>;
  readonly joiner: Pick<Joiner, 'join'>;
  readonly belonging: Pick<Belonging, 'look' | 'isSettled' | 'hasSeeds' | 'places' | 'book'>;
}

/** How a recovery cycle ended: the node knows others again, or it was stopped. */
export type RecoveryOutcome = 'recovered' | 'stopped';

/** The beginning or the end of a recovery cycle. */
export type RecoveryEvent =
  | { readonly kind: 'started' }
  | { readonly kind: 'ended'; readonly outcome: RecoveryOutcome };

/** Called synchronously, in order of subscription. */
export type RecoveryListener = (event: RecoveryEvent) => void;

/** Upper limit of the first pause between two rounds, in milliseconds. It doubles from there. */
export const SHORT_PAUSE_MS = 500;
/** Longest pause between two rounds of an isolated node, in milliseconds. */
export const LONGEST_PAUSE_ALONE_MS = 3000;
/**
 * Longest pause between two rounds of a node that knows others, in milliseconds. It bounds how long the two halves of
 * a healed partition take to find each other, and how long a cluster takes to find a seed that has come back and knows
 * nobody: less than that listens (`LISTEN_MS`).
 */
export const LONGEST_PAUSE_MS = 1000;
/** The same where a member lives at every seed, in milliseconds. The loss of one ends the pause. */
const LONGEST_PAUSE_MET_MS = 10_000;

/** A period in which the node knows no other. */
interface Cycle {
  readonly sinceMs: number;
  readonly over: Promise<void>;
  readonly end: () => void;
  /** Whether all seeds have failed. */
  hasFailed?: true;
}

/**
 * Asks every seed at which no member lives, for as long as the node runs. Nodes that start together join whichever
 * seed is up first, and seeds that are replaced together know only each other. Without the search, such groups would
 * never find each other. It asks where members have just stopped, too: one that starts there again with a wrong list of
 * seeds, or none, would begin a cluster of its own.
 *
 * A node that knows no other is in a recovery cycle: it asks all seeds and refreshes their sources, with short
 * pauses, and does not wait for seeds that are silent. A connection attempt that began while the network was down
 * succeeds only seconds after its return; a new one succeeds at once.
 */
export class SeedSearch {
  readonly #ports: Ports;
  readonly #options: SeedSearchOptions;
  readonly #gossip: GossipView;
  readonly #seeds: Seeds;
  readonly #cycles: Counter;
  readonly #recoveries: Counter;
  /** Bounded by the wiring of the node: each subscriber subscribes once, before the start. */
  readonly #listeners: RecoveryListener[] = [];
  #state: 'new' | 'running' | 'stopped' = 'new';
  #cycle: Cycle | undefined;
  /** Rounds in which a seed has neither answered nor failed yet. Bounded by the timeout of a seed. */
  readonly #rounds = new Set<AbortController>();
  /** Seeds that a node which knows others is asking. Bounded by the seeds. */
  readonly #asking = new Set<string>();
  /** Ends the present pause. */
  #wake = new AbortController();
  /** Pauses since the last interruption. The backoff grows with them. */
  #pauses = 0;

  constructor(ports: Ports, options: SeedSearchOptions, gossip: GossipView, seeds: Seeds) {
    this.#ports = ports;
    this.#options = options;
    this.#gossip = gossip;
    this.#seeds = seeds;
    this.#cycles = ports.metrics.counter('repram_recovery_cycles_total', 'Isolation recovery cycles begun.');
    this.#recoveries = ports.metrics.counter('repram_recoveries_total', 'Recovery cycles that ended the isolation.');
    seeds.subscribe(() => {
      gossip.belonging.book.endRests();
      this.#interrupt();
    });
    gossip.members.subscribe(({ kind }) => {
      if (kind !== 'evicted' && kind !== 'left' && kind !== 'removed') return;
      this.#wake.abort();
      // Deferred, so that all listeners hear of the lost member before they hear of the recovery cycle.
      queueMicrotask(() => void this.checkIsolation());
    });
  }

  subscribe(listener: RecoveryListener): void {
    this.#listeners.push(listener);
  }

  /** Starts the search. Resolves when the node knows others, or has no seeds to ask. Does nothing after `stop`. */
  start(): Promise<void> {
    if (this.#state === 'new') {
      this.#state = 'running';
      void this.#run();
    }
    return this.checkIsolation();
  }

  stop(): void {
    this.#state = 'stopped';
    this.#endCycle('stopped');
    this.#interrupt();
  }

  /** Starts or ends a recovery cycle as needed. Resolves when the node knows others, or has no seeds to ask. */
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
    this.#cycles.inc();
    this.#interrupt();
    this.#emit({ kind: 'started' });
  }

  #endCycle(outcome: RecoveryOutcome): void {
    const cycle = this.#cycle;
    if (cycle === undefined) return;
    this.#cycle = undefined;
    if (outcome === 'recovered') this.#recoveries.inc();
    this.#interrupt();
    this.#emit({ kind: 'ended', outcome });
    cycle.end();
  }

  /**
   * One round of an isolated node, which asks the seeds in another order each time: many that start together would all begin
   * with the same one. Resolves when a seed has let it join, or each seed has had its time.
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
      this.#ports.log.info('no seed has let this node join yet; serving alone and trying again');
    }
    cycle.hasFailed = true;
    this.#gossip.belonging.look();
  }

  /**
   * One round of a node that knows others. Each seed is asked on its own, since one that answers says nothing about
   * the rest. The next round does not wait for seeds that are silent, and leaves them out: another one may have come
   * back, and listens for a short time only.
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

  /** The places at which no member lives. */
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

  /** Pauses are short at first and grow later: most isolations end soon, and no event announces their end. */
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

  /** Discards the answers that are outstanding, and starts the next round at once. */
  #interrupt(): void {
    for (const round of this.#rounds) round.abort();
    this.#pauses = 0;
    this.#wake.abort();
  }

  #emit(event: RecoveryEvent): void {
    for (const listener of this.#listeners) listener(event);
  }
}
