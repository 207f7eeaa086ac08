import { type HostPort, hasUrl, isIp, type Seed } from '../basics/address.js';
import type { Clock } from '../ports/ports.js';

/** Returns all addresses of a name: none if it doesn't exist, `undefined` if the resolver failed. Never rejects. */
export type ResolveName = (name: string) => Promise<readonly string[] | undefined>;

/** The age at which a name is looked up again. */
export const NAME_FRESH_MS = 10_000;
export const MAX_ADDRESSES_OF_A_NAME = 256;

interface Name {
  /** The addresses that the name resolves to, sorted. */
  addresses: readonly string[];
  /** Monotonic time of the last answer or failure. */
  resolvedMs: number | undefined;
  isResolving: boolean;
}

/**
 * Expands a seed whose name has several addresses into one seed per address. A connection to the name would always go to
 * the first address, and resolvers put a machine's own address first.
 */
export class SeedNames {
  readonly #clock: Clock;
  readonly #resolve: ResolveName;
  readonly #onChange: () => void;
  /** Keyed by host name. Bounded by the number of seeds, because `keepOnly` drops all other names. */
  readonly #names = new Map<string, Name>();

  constructor(clock: Clock, resolve: ResolveName, onChange: () => void) {
    this.#clock = clock;
    this.#resolve = resolve;
    this.#onChange = onChange;
  }

  /** Expands seeds using cached lookups, and refreshes stale ones in the background. */
  expand(seeds: readonly HostPort[]): readonly Seed[] {
    return seeds.flatMap((seed): readonly Seed[] => {
      // A URL's addresses are interchangeable, and a forward proxy may allow only its name.
      const addresses = isIp(seed.host) || hasUrl(seed) ? [] : this.#nameOf(seed.host).addresses;
      return addresses.length > 1 ? addresses.map((ip) => ({ ...seed, ip })) : [seed];
    });
  }

  /** Returns the last known addresses of a host. */
  addressesOf(host: string): readonly string[] {
    return isIp(host) ? [host] : this.#nameOf(host).addresses;
  }

  areResolved(seeds: readonly HostPort[]): boolean {
    return seeds.every(({ host }) => isIp(host) || this.#nameOf(host).resolvedMs !== undefined);
  }

  /** Drops the names that are no longer seeds. */
  keepOnly(seeds: readonly HostPort[]): void {
    const hosts = new Set(seeds.map(({ host }) => host));
    for (const host of this.#names.keys()) if (!hosts.has(host)) this.#names.delete(host);
  }

  refresh(): void {
    for (const [host, name] of this.#names) void this.#lookUp(host, name);
  }

  #nameOf(host: string): Name {
    const name = this.#names.get(host) ?? { addresses: [], resolvedMs: undefined, isResolving: false };
    this.#names.set(host, name);
    const isOld = name.resolvedMs === undefined || this.#clock.monotonicMs() - name.resolvedMs >= NAME_FRESH_MS;
    if (isOld) void this.#lookUp(host, name);
    return name;
  }

  async #lookUp(host: string, name: Name): Promise<void> {
    if (name.isResolving) return;
    name.isResolving = true;
    const found = await this.#resolve(host);
    const addresses = [...new Set(found ?? name.addresses)].sort().slice(0, MAX_ADDRESSES_OF_A_NAME);
    // The first lookup only counts as a change if it finds several addresses. A name with a single address isn't
    // expanded, so the seed list stays the same.
    const isChanged =
      addresses.join() !== name.addresses.join() && (addresses.length > 1 || name.resolvedMs !== undefined);
    Object.assign(name, { addresses, resolvedMs: this.#clock.monotonicMs(), isResolving: false });
    if (isChanged) this.#onChange();
  }
}
