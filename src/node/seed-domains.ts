import { lookup } from 'node:dns/promises';
import { formatHostPort, type HostPort, isPort, normaliseHost } from '../gossip/address.js';
import {
  type Clock,
  type Counter,
  type Log,
  type LogFields,
  type Ports,
  type Rng,
  shuffledByWeight,
} from '../gossip/ports/ports.js';
import { askServers, NOTHING_THERE } from './omega/list-sources.js';
import { platformCode } from './platform-code.js';
import { RefreshedSeeds } from './refreshed-seeds.js';

/** Most seeds that are used of one name. */
export const MAX_SEEDS_OF_A_NAME = 256;

/**
 * Age at which the seeds are refreshed when somebody asks for them, in milliseconds. An isolated node refreshes them
 * at once.
 */
export const FRESH_MS = 10_000;

/** Time limit for each DNS server, in milliseconds. */
const TRY_MS = 1000;

/**
 * A record as in RFC 2782: the lowest priority comes first, and within it a higher weight makes a record more likely.
 */
interface SrvRecord {
  readonly name: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
}

/** DNS as this machine is configured to use it. Both methods reject with an error that has the platform's `code`. */
export interface SeedResolver {
  srv(name: string): Promise<readonly SrvRecord[]>;
  addresses(name: string): Promise<readonly string[]>;
}

const systemResolver: SeedResolver = {
  srv: (name) => askServers({ tryMs: TRY_MS }, (resolver) => resolver.resolveSrv(name)),
  addresses: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};

interface Domain extends HostPort {
  seeds: readonly HostPort[];
  /** Whether the seeds come from SRV records. */
  hasRecords: boolean;
  /** The last log entry about this domain. */
  lastLogged: string;
}

/** `none`: DNS answers that there are no records. `failed`: DNS does not answer. */
type DnsAnswer<T> =
  | { readonly kind: 'found'; readonly items: readonly T[] }
  | { readonly kind: 'none' }
  | { readonly kind: 'failed'; readonly reason: string };

/**
 * Seeds from DNS: the SRV records `_gossip._tcp.NAME`, which older nodes read as well, else the addresses of NAME,
 * with the configured port. If a resolver fails or is silent, its last answer stays in use.
 */
export class SeedDomains extends RefreshedSeeds {
  readonly namesSingleNodes = true;
  readonly #clock: Clock;
  readonly #rng: Rng;
  readonly #log: Log;
  readonly #resolver: SeedResolver;
  readonly #dropped: Counter;
  readonly #domains: readonly Domain[];
  #refreshedMs: number | undefined;

  constructor(ports: Ports, domains: readonly HostPort[], resolver: SeedResolver = systemResolver) {
    super();
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#log = ports.log;
    this.#resolver = resolver;
    this.#dropped = ports.metrics.counter(
      'repram_seeds_dropped_total',
      'Seeds that DNS names and this node does not ask, because one name stands for too many.',
    );
    this.#domains = domains.map((domain) => ({ ...domain, seeds: [], hasRecords: false, lastLogged: '' }));
  }

  get label(): string {
    return `DNS (--seed-domain ${this.#domains.map(({ host }) => host).join()})`;
  }

  /** Whether DNS has answered or failed once. */
  get hasRefreshed(): boolean {
    return this.#refreshedMs !== undefined;
  }

  /** The seeds of the last answer. If it is old or missing, a refresh starts for the next caller. */
  seeds(): readonly HostPort[] {
    if (this.#clock.monotonicMs() - (this.#refreshedMs ?? Number.NEGATIVE_INFINITY) >= FRESH_MS) this.refreshNow();
    return this.#domains.flatMap(({ seeds }) => seeds);
  }

  protected async look(): Promise<void> {
    await Promise.all(this.#domains.map((domain) => this.#resolve(domain)));
    this.#refreshedMs = this.#clock.monotonicMs();
  }

  async #resolve(domain: Domain): Promise<void> {
    const records = await answerOf(this.#resolver.srv(`_gossip._tcp.${domain.host}`));
    // Addresses are used if there are no SRV records, and not if the records are only out of reach.
    const isOutOfReach = records.kind === 'failed' && (domain.hasRecords || records.reason === 'ETIMEOUT');
    const mayStay = isOutOfReach && domain.seeds.length > 0;
    const answer = records.kind === 'found' || mayStay ? records : await this.#addresses(domain);
    if (this.isStopped) return;
    if (answer.kind === 'failed') {
      return this.#logChange(domain, 'warn', 'a seed domain cannot be resolved now', { reason: answer.reason });
    }
    const former = namesOf(domain.seeds);
    domain.seeds = answer.kind === 'found' ? this.#orderSeeds(answer.items) : [];
    domain.hasRecords = records.kind === 'found';
    const { length } = domain.seeds;
    if (length === 0) this.#logChange(domain, 'warn', 'a seed domain names no nodes');
    else this.#logChange(domain, 'info', 'a seed domain names nodes to join through', { seeds: length });
    if (namesOf(domain.seeds) !== former) this.changed();
  }

  async #addresses({ host, port }: Domain): Promise<DnsAnswer<SrvRecord>> {
    const answer = await answerOf(this.#resolver.addresses(host));
    if (answer.kind !== 'found') return answer;
    return { kind: 'found', items: answer.items.map((name) => ({ name, port, priority: 0, weight: 1 })) };
  }

  /**
   * The seeds in the order in which they are asked. If there are too many, the same ones are kept each time. A record
   * whose target is the DNS root means that the service does not exist (RFC 2782).
   */
  #orderSeeds(records: readonly SrvRecord[]): readonly HostPort[] {
    const usable = records.flatMap(({ name, ...record }) => {
      const host = normaliseHost(name.replace(/\.$/, ''));
      return host !== undefined && isPort(record.port) ? [{ ...record, host }] : [];
    });
    const inOrder = usable.sort((a, b) => a.priority - b.priority || (formatHostPort(a) < formatHostPort(b) ? -1 : 1));
    this.#dropped.inc(Math.max(0, inOrder.length - MAX_SEEDS_OF_A_NAME));
    // A record of weight 0 keeps a small chance.
    const drawn = shuffledByWeight(this.#rng, inOrder.slice(0, MAX_SEEDS_OF_A_NAME), ({ weight }) => weight || 0.1);
    return drawn.sort((a, b) => a.priority - b.priority).map(({ host, port }) => ({ host, port }));
  }

  /** Logs the result for a domain if it differs from the last one. */
  #logChange(domain: Domain, level: 'info' | 'warn', outcome: string, fields: LogFields = {}): void {
    const entry = JSON.stringify([outcome, fields]);
    if (domain.lastLogged === entry) return;
    domain.lastLogged = entry;
    this.#log[level](outcome, { domain: domain.host, ...fields });
  }
}

async function answerOf<T>(pending: Promise<readonly T[]>): Promise<DnsAnswer<T>> {
  try {
    const items = await pending;
    return items.length === 0 ? { kind: 'none' } : { kind: 'found', items };
  } catch (error) {
    const reason = platformCode(error);
    return NOTHING_THERE.includes(reason) ? { kind: 'none' } : { kind: 'failed', reason };
  }
}

/** A text that is equal for equal seeds in any order. */
function namesOf(seeds: readonly HostPort[]): string {
  return seeds.map(formatHostPort).sort().join(',');
}
