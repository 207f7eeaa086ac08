import { distinctHostPorts, formatHostPort, type HostPort, type Seed } from '../gossip/address.js';
import type { ConfiguredSeeds, SeedGroup } from '../gossip/belonging/seed-book.js';
import type { Clock } from '../gossip/ports/ports.js';
import { type ResolveName, SeedNames } from './seed-names.js';

/** A source of seeds besides the configuration. */
export interface SeedSource {
  /** The seeds that are known now. */
  seeds(): readonly HostPort[];
  /** The seeds without those from `--peers`, if `seeds` includes them. */
  ownSeeds?(): readonly HostPort[];
  /** Set if each of its seeds is a single node, so that their names need not be looked up again and again. */
  readonly namesSingleNodes?: true;
  readonly isSigned?: true;
  /** Looks for new seeds. Resolves when that is done. */
  refresh(): Promise<void>;
  /** Looks for new seeds even while a refresh runs. */
  refreshNow(): void;
  /** Calls `listener` when the seeds have changed. */
  subscribe(listener: () => void): void;
  /** Whether one refresh has ended. Until then there may be seeds that nobody has asked. `true` unless given. */
  readonly hasRefreshed?: boolean;
  /** What it is, for people. Given where it may know nodes that nothing else names. */
  readonly label?: string;
  stop(): void;
}

/** All seeds of a node: those in its configuration, and those of its sources. */
export class Seeds implements ConfiguredSeeds {
  readonly #configured: readonly HostPort[];
  readonly #sources: readonly SeedSource[];
  readonly #names: SeedNames | undefined;
  #invited: readonly HostPort[] = [];
  /** Bounded by the wiring of the node: each part subscribes once. */
  readonly #listeners: (() => void)[] = [];

  constructor(
    configured: readonly HostPort[],
    sources: readonly SeedSource[],
    dns?: { readonly clock: Clock; readonly resolve: ResolveName },
  ) {
    this.#configured = configured;
    this.#sources = sources;
    this.#names = dns && new SeedNames(dns.clock, dns.resolve, () => this.#changed());
  }

  /** Whether the configuration names seeds or a source of seeds, or the running node was given some. */
  get areConfigured(): boolean {
    return this.#configured.length > 0 || this.#sources.length > 0 || this.#invited.length > 0;
  }

  get options(): string {
    const labels = this.#sources.flatMap(({ label }) => label ?? []);
    return [...this.#configured.map(formatHostPort).sort(), ...labels].join();
  }

  /** The running node is given further seeds, in place of those it was given before. */
  invite(seeds: readonly HostPort[]): void {
    this.#invited = seeds;
    this.#changed();
  }

  /** Whether every source and name has been looked up once. */
  get areComplete(): boolean {
    return (
      this.#sources.every(({ hasRefreshed = true }) => hasRefreshed) && (this.#names?.areResolved(this.#named) ?? true)
    );
  }

  /** A source that has named no seeds, where there may be some all the same. */
  get unnamed(): string | undefined {
    return this.#sources.find((source) => source.label !== undefined && source.seeds().length === 0)?.label;
  }

  /** The seeds that are known now, without duplicates. */
  current(): readonly Seed[] {
    this.#names?.keepOnly(this.#named);
    return distinctHostPorts(this.bySource().flatMap(({ seeds }) => seeds));
  }

  bySource(): readonly SeedGroup[] {
    const given = [this.#configured, this.#invited].map((seeds) => ({ seeds: this.#expanded(seeds) }));
    const found = this.#sources.map((source) => ({
      label: source.label,
      isSigned: source.isSigned,
      seeds: source.namesSingleNodes ? seedsOf(source) : this.#expanded(seedsOf(source)),
    }));
    return [...given, ...found];
  }

  refresh(): void {
    for (const source of this.#sources) void source.refresh();
    this.#names?.refresh();
  }

  /** Looks for new seeds even while a refresh runs. */
  refreshNow(): void {
    for (const source of this.#sources) source.refreshNow();
    this.#names?.refresh();
  }

  /** Calls `listener` when the seeds have changed. */
  subscribe(listener: () => void): void {
    this.#listeners.push(listener);
    for (const source of this.#sources) source.subscribe(listener);
  }

  stop(): void {
    for (const source of this.#sources) source.stop();
  }

  /** The seeds whose names may stand for several nodes. */
  get #named(): readonly HostPort[] {
    const sources = this.#sources.filter(({ namesSingleNodes }) => !namesSingleNodes);
    return [...this.#configured, ...this.#invited, ...sources.flatMap(seedsOf)];
  }

  #expanded(seeds: readonly HostPort[]): readonly Seed[] {
    return this.#names?.expand(seeds) ?? seeds;
  }

  #changed(): void {
    for (const listener of this.#listeners) listener();
  }
}

function seedsOf(source: SeedSource): readonly HostPort[] {
  return source.ownSeeds?.() ?? source.seeds();
}

/**
 * Wraps `act` so that it runs at most once every `ms` milliseconds, for the first time after `ms`. Calls in between
 * are ignored.
 */
export function throttled(clock: Clock, ms: number, act: () => void): () => void {
  let actedMs = clock.monotonicMs();
  return () => {
    if (clock.monotonicMs() - actedMs < ms) return;
    actedMs = clock.monotonicMs();
    act();
  };
}
