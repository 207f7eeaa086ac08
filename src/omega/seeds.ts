import { distinctHostPorts, formatSeed, type HostPort, hasUrl, type Seed } from '../basics/address.js';
import type { ConfiguredSeeds, SeedGroup } from '../gossip/formation/seed-book.js';
import type { Clock } from '../ports/ports.js';
import type { ListFault, VerifiedRootList } from './root-list.js';
import { type ResolveName, SeedNames } from './seed-names.js';
import type { SourceFailure } from './sources.js';

/** This node's signed root list. */
export interface RootSource {
  /** On a private network, roots are only seeds. */
  readonly isPublic: boolean;
  /** Whether this node must wait for a list. A public node with other seeds waits only for its first refresh. */
  readonly isRequired: () => boolean;
  /** Makes the roots seeds from now on, even if `--peers` had replaced them. */
  useAsSeeds(): void;
  /** Returns `undefined` if there is no list, or it has expired. */
  current(): VerifiedRootList | undefined;
  /** Looks for a newer list. */
  refresh(): void;
  /** Asks the sources now, even if they have just answered. Has a `failure` if none has a usable list. */
  fetch(): Promise<{ readonly failure?: SourceFailure | undefined }>;
  /** Verifies a list from another node, and uses it if it is the newest. Returns the fault, if any. */
  offer(line: string, from: string): ListFault | undefined;
}

/** A dynamic source of seeds, such as DNS or a root list. */
export interface SeedSource {
  /** The currently known seeds. */
  seeds(): readonly HostPort[];
  /** The seeds that the source itself provides, without those from `--peers`. Defaults to `seeds()`. */
  ownSeeds?(): readonly HostPort[];
  /** Set if each seed is a single node, so that its name doesn't need to be resolved repeatedly. */
  readonly namesSingleNodes?: true;
  readonly isSigned?: true;
  readonly roots?: RootSource;
  /** Looks for new seeds and resolves when done. */
  refresh(): Promise<void>;
  /** Looks for new seeds even if a refresh is already running. */
  refreshNow(): void;
  /** Calls `listener` when the seeds have changed. */
  subscribe(listener: () => void): void;
  /** Whether the first refresh has finished. Until then, the seed list may be incomplete. Defaults to true. */
  readonly hasRefreshed?: boolean;
  /**
   * A readable name for the source. Set only if the source may list nodes that can't be found any other way. The name
   * is stored under `options` in `cluster.json`, so it must not change between releases.
   */
  readonly label?: string;
  stop(): void;
}

/**
 * Combines a node's seeds from its configuration, from a join request at runtime and from its sources. Names with
 * several addresses are expanded to one seed per address.
 */
export class Seeds implements ConfiguredSeeds {
  readonly #configured: readonly HostPort[];
  readonly #sources: readonly SeedSource[];
  readonly #names: SeedNames | undefined;
  #invited: readonly HostPort[] = [];
  /** Stays small: each component subscribes once. */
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

  /** Whether the node has any configured seeds, seed sources or seeds added at runtime. */
  get areConfigured(): boolean {
    return this.#configured.length > 0 || this.#sources.length > 0 || this.#invited.length > 0;
  }

  /** Whether a seed is a URL. The node then dials only its seeds. */
  get includeUrl(): boolean {
    return this.#configured.some(hasUrl);
  }

  get roots(): RootSource | undefined {
    return this.#sources.find(({ roots }) => roots !== undefined)?.roots;
  }

  get options(): string {
    const labels = this.#sources.flatMap(({ label }) => label ?? []);
    return [...this.#configured.map(formatSeed).sort(), ...labels].join();
  }

  /** Sets the seeds added at runtime, replacing any that were added before. */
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

  /**
   * The label of the first source that has returned no seeds. The cluster may have nodes that only this source could
   * list.
   */
  get unnamed(): string | undefined {
    return this.#sources.find((source) => source.label !== undefined && source.seeds().length === 0)?.label;
  }

  /** The currently known seeds, without duplicates. */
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

  /** Looks for new seeds even if a refresh is already running. */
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

  /** The seeds whose names may resolve to several nodes. */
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
 * Wraps `act` so that it runs at most once every `ms` milliseconds. Other calls are ignored, including those in the
 * first `ms`.
 */
export function throttled(clock: Clock, ms: number, act: () => void): () => void {
  let actedMs = clock.monotonicMs();
  return () => {
    if (clock.monotonicMs() - actedMs < ms) return;
    actedMs = clock.monotonicMs();
    act();
  };
}
