import { LRUCache } from 'lru-cache';
import { type HostPort, isIp } from '../../basics/address.js';
import { ipOf } from '../../config/address-ranges.js';
import { NAME_FRESH_MS, type ResolveName } from '../../omega/seed-names.js';
import type { Clock } from '../../ports/ports.js';
import type { Surroundings } from './entry-rule.js';

/** The least time between two looks at the same hosts. A stranger can ask for a look with each request. */
const APART_MS = 100;
/** The most host names whose addresses are kept. The least recently used go first. */
const MAX_NAMES = 10_000;

export type Known = Pick<Surroundings, 'own' | 'peers'>;

export interface AddressPorts {
  readonly clock: Clock;
  readonly resolveName?: ResolveName | undefined;
  readonly localNetwork?: { addresses(): readonly string[] } | undefined;
}

const NOBODY: Known = { own: new Set(), peers: new Set() };

/** The IP addresses of this machine, and of the node's seeds and members. They are looked up only on demand. */
export class KnownAddresses {
  readonly #ports: AddressPorts;
  readonly #nodes: () => readonly HostPort[];
  readonly #names: LRUCache<string, readonly string[]>;
  #known = NOBODY;
  #lookedMs = Number.NEGATIVE_INFINITY;
  #last: { readonly key: string; readonly atMs: number; readonly done: Promise<void> } | undefined;

  /** @param nodes this node, its seeds and its members */
  constructor(ports: AddressPorts, nodes: () => readonly HostPort[]) {
    this.#ports = ports;
    this.#nodes = nodes;
    this.#names = new LRUCache({
      // Using `max` instead would preallocate memory for all entries.
      maxSize: MAX_NAMES,
      sizeCalculation: () => 1,
      ttl: NAME_FRESH_MS,
      // A failing resolver must not shut members out.
      fetchMethod: async (name, former) => (await ports.resolveName?.(name)) ?? former ?? [],
      allowStale: true,
    });
  }

  /** The result of the last look, unless that is old. */
  get now(): Known {
    return this.#ports.clock.monotonicMs() - this.#lookedMs < NAME_FRESH_MS ? this.#known : NOBODY;
  }

  /** This machine's current addresses, and the peers of the last look, however old that is. */
  get withoutLookup(): Known {
    return { ...this.#known, own: ipsIn(this.#ports.localNetwork?.addresses() ?? []) };
  }

  /** Resolves once `now` has all seeds and members that the node knew at this call. Never rejects. */
  look(): Promise<void> {
    // Behind NAT, the node's own address is on none of its interfaces. Neighbours share it, so it isn't this machine.
    const hosts = this.#nodes().map(({ host }) => host);
    const key = hosts.join();
    const atMs = this.#ports.clock.monotonicMs();
    const last = this.#last;
    if (last?.key === key && atMs - last.atMs < APART_MS) return last.done;
    // An earlier look must not finish later and overwrite this one.
    const done = Promise.all([this.#find(hosts), last?.done]).then(([known]) => {
      this.#known = known;
      this.#lookedMs = this.#ports.clock.monotonicMs();
    });
    this.#last = { key, atMs, done };
    return done;
  }

  async #find(hosts: readonly string[]): Promise<Known> {
    const found = await Promise.all(hosts.map((host) => (isIp(host) ? host : this.#names.fetch(host))));
    return { ...this.withoutLookup, peers: ipsIn(found.flat()) };
  }
}

function ipsIn(addresses: readonly (string | undefined)[]): ReadonlySet<string> {
  return new Set(addresses.flatMap((address = '') => ipOf(address)?.toString() ?? []));
}
