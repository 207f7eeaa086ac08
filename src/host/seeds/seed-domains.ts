import { lookup } from 'node:dns/promises';
import { formatHostPort, type HostPort, isIp, isPort, normaliseHost } from '../../basics/address.js';
import { markAbsolute } from '../../network/transport/dialing.js';
import { TRUNCATED } from '../../omega/ports.js';
import {
  type Clock,
  counters,
  type Log,
  type LogFields,
  type Ports,
  type Rng,
  shuffledByWeight,
} from '../../ports/ports.js';
import { answerOf, type DnsAnswer, lookUp, SRV, type SrvRecord } from '../omega-io/dns-lookup.js';
import { RefreshedSeeds } from './refreshed-seeds.js';

/** Maximum number of seeds used per domain. */
export const MAX_SEEDS_OF_A_NAME = 256;

/**
 * Seeds older than this many milliseconds are refreshed the next time they are read. An isolated node refreshes them
 * immediately.
 */
export const FRESH_MS = 10_000;

/** Timeout per DNS server, in milliseconds. */
const TRY_MS = 1000;

const TOO_LONG =
  "the seed domain's SRV records are too long for UDP, and DNS over TCP failed; allow TCP to the resolver or list fewer nodes";

/** The system's DNS resolver. Both methods reject with an error that has a system error `code`. */
export interface SeedResolver {
  srv(name: string): Promise<readonly SrvRecord[]>;
  addresses(name: string): Promise<readonly string[]>;
}

const systemResolver: SeedResolver = {
  srv: async (name) => {
    const answer = await lookUp(SRV, name, { tryMs: TRY_MS });
    if (answer.kind === 'failed') throw Object.assign(new Error('the SRV lookup failed'), { code: answer.reason });
    return answer.kind === 'found' ? answer.items : [];
  },
  addresses: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};

interface Domain extends HostPort {
  seeds: readonly HostPort[];
  /** Whether the seeds come from SRV records. */
  hasRecords: boolean;
  /** The last log entry about this domain. */
  lastLogged: string;
}

/**
 * Finds seeds in DNS. It uses the SRV records at `_gossip._tcp.NAME`, as upstream nodes do, and falls back to the
 * addresses of NAME with the configured port. If a lookup fails or times out, the previous result stays in use.
 */
export class SeedDomains extends RefreshedSeeds {
  readonly namesSingleNodes = true;
  readonly #clock: Clock;
  readonly #rng: Rng;
  readonly #log: Log;
  readonly #resolver: SeedResolver;
  readonly #counters;
  readonly #domains: readonly Domain[];
  #refreshedMs: number | undefined;

  constructor(ports: Ports, domains: readonly HostPort[], resolver: SeedResolver = systemResolver) {
    super();
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#log = ports.log;
    this.#resolver = resolver;
    this.#counters = counters(ports.metrics, {
      repram_seeds_dropped_total: 'Seeds ignored because a DNS name returned too many records.',
    });
    this.#domains = domains.map((domain) => ({ ...domain, seeds: [], hasRecords: false, lastLogged: '' }));
  }

  get label(): string {
    return `DNS (--seed-domain ${this.#domains.map(({ host }) => host).join()})`;
  }

  /** Whether the first lookup has finished, successfully or not. */
  get hasRefreshed(): boolean {
    return this.#refreshedMs !== undefined;
  }

  /** Returns the seeds from the last lookup. If they are stale or missing, it also starts a background refresh. */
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
    const isTooLong = records.kind === 'failed' && records.reason === TRUNCATED;
    // Fall back to address records if there are no SRV records, but not if the SRV lookup only failed temporarily.
    const isOutOfReach = records.kind === 'failed' && (domain.hasRecords || isTooLong || records.reason === 'ETIMEOUT');
    const mayStay = isOutOfReach && domain.seeds.length > 0;
    const answer = records.kind === 'found' || mayStay ? records : await this.#addresses(domain);
    if (this.isStopped) return;
    if (answer.kind === 'failed') {
      if (isTooLong) return this.#logChange(domain, 'warn', TOO_LONG);
      return this.#logChange(domain, 'warn', 'cannot resolve seed domain', { reason: answer.reason });
    }
    const former = namesOf(domain.seeds);
    domain.seeds = answer.kind === 'found' ? this.#orderSeeds(answer.items) : [];
    domain.hasRecords = records.kind === 'found';
    const { length } = domain.seeds;
    if (isTooLong) this.#logChange(domain, 'warn', TOO_LONG);
    else if (length === 0) this.#logChange(domain, 'warn', 'seed domain lists no nodes');
    else this.#logChange(domain, 'info', 'resolved seed domain', { seeds: length });
    if (namesOf(domain.seeds) !== former) this.changed();
  }

  async #addresses({ host, port }: Domain): Promise<DnsAnswer<SrvRecord>> {
    const answer = await answerOf(this.#resolver.addresses(host));
    if (answer.kind !== 'found') return answer;
    return { kind: 'found', items: answer.items.map((name) => ({ name, port, priority: 0, weight: 1 })) };
  }

  /**
   * Returns the seeds in the order to try them. If there are too many, the same subset is kept each time. Records that
   * point to the DNS root are skipped, since they mean "no such service" (RFC 2782).
   */
  #orderSeeds(records: readonly SrvRecord[]): readonly HostPort[] {
    const usable = records.flatMap(({ name, ...record }) => {
      const host = normaliseHost(name.replace(/\.$/, ''));
      return host !== undefined && isPort(record.port) ? [{ ...record, host }] : [];
    });
    const inOrder = usable.sort((a, b) => a.priority - b.priority || (formatHostPort(a) < formatHostPort(b) ? -1 : 1));
    this.#counters.repram_seeds_dropped_total.inc(Math.max(0, inOrder.length - MAX_SEEDS_OF_A_NAME));
    // A record with weight 0 still gets a small chance.
    const drawn = shuffledByWeight(this.#rng, inOrder.slice(0, MAX_SEEDS_OF_A_NAME), ({ weight }) => weight || 0.1);
    // The target of an SRV record is a full name (RFC 2782).
    for (const { host } of drawn) if (!isIp(host)) markAbsolute(host);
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

/** Returns an order-independent string for comparing seed lists. */
function namesOf(seeds: readonly HostPort[]): string {
  return seeds.map(formatHostPort).sort().join(',');
}
