import { isIP } from 'node:net';
import { formatHostPort, type HostPort } from '../gossip/basics/address.js';
import { hasRootListSource, hasSeeds, isAddressGiven, isLoopbackOrWildcard, isWildcard } from './config/checks.js';
import type { NodeConfig } from './config/node-config.js';
import { type LocalNetwork, systemNetwork } from './local-network.js';
import { mayDial } from './transport/dialing.js';

/** Lookups share a few threads, so a long list of names would delay the join. */
const MAX_SEEDS_ROUTED = 16;

/** Addresses reserved for documentation (RFC 5737, RFC 3849). Only a default route should lead to them. */
const ELSEWHERE = ['203.0.113.1', '2001:db8::1'];

export interface AddressFacts {
  /** The seeds from all sources. Only called if the options leave the choice open. */
  seeds(): Promise<readonly HostPort[]>;
  /** Whether this node's TLS certificate covers `host`. True without TLS. */
  isCertified(host: string): boolean;
}

export interface ChosenAddress {
  readonly address: string;
  /** For the log. */
  readonly reason: string;
  /** Set if the node has seeds, but they didn't reveal the address. */
  readonly isGuess?: true;
}

/**
 * Chooses the address that a node without `--address` advertises. Returns `undefined` if there is nothing to choose.
 *
 * The choice lasts as long as the process, because voter lists record each process's address. If it is wrong, the
 * seed's dial-back fails and the node attaches.
 */
export async function chooseAddress(
  config: NodeConfig,
  facts: AddressFacts,
  network: LocalNetwork = systemNetwork,
): Promise<ChosenAddress | undefined> {
  if (isAddressGiven(config) || config.inbound === 'false') return undefined;
  const local = (reason: string): ChosenAddress => ({ address: config.address, reason });
  const { host = '::' } = config;
  if (!isWildcard(host)) {
    const reason = `--host is ${host}`;
    return isExternal(host) ? { address: host, reason } : local(reason);
  }
  const isUsable = (ip: string): boolean => isExternal(ip) && (host !== '0.0.0.0' || isIP(ip) === 4);
  const routes = new Routes(network, config.httpPort, isUsable);
  const bySeeds = await routes.toSeeds(await facts.seeds());
  if (bySeeds !== undefined) return bySeeds === 'loopback' ? local('all seeds are on loopback') : bySeeds;
  const main = await routes.main();
  const chosen = main ?? local('this machine has no other usable address');
  if (hasSeeds(config) || hasRootListSource(config)) return { ...chosen, isGuess: true };
  return main && !facts.isCertified(main.address)
    ? local(`the TLS certificate does not cover ${main.address}`)
    : chosen;
}

/** Whether a node on another machine could dial this host. An IPv6 zone means nothing there. */
function isExternal(host: string): boolean {
  return !isLoopbackOrWildcard(host) && !host.includes('%') && mayDial(host);
}

class Routes {
  readonly #network: LocalNetwork;
  readonly #port: number;
  readonly #isUsable: (ip: string) => boolean;
  readonly #own: readonly string[];

  constructor(network: LocalNetwork, port: number, isUsable: (ip: string) => boolean) {
    this.#network = network;
    this.#port = port;
    this.#isUsable = isUsable;
    this.#own = ipv4First(network.addresses().filter(isUsable));
  }

  /** Returns this node's own entry among the seeds, or else the address that routes to most of them. */
  async toSeeds(all: readonly HostPort[]): Promise<ChosenAddress | 'loopback' | undefined> {
    const some = all.filter(({ host }, at) => at < MAX_SEEDS_ROUTED || this.#own.includes(host));
    const seeds = await Promise.all(some.map(async (seed) => ({ ...seed, ips: await this.#ipsOf(seed) })));
    if (seeds.length > 0 && seeds.every(({ ips }) => ips.length > 0 && ips.every(isLoopbackOrWildcard))) {
      return 'loopback';
    }
    const listed = this.#own.find((ip) => seeds.some(({ ips, port }) => port === this.#port && ips.includes(ip)));
    if (listed !== undefined) return { address: listed, reason: 'the seeds list it' };
    const found = await Promise.all(
      seeds.map((seed) => this.#route(seed.ips, `it routes to the seed ${formatHostPort(seed)}`)),
    );
    const routes = found.filter((route) => route !== undefined);
    const uses = ({ address }: ChosenAddress): number => routes.filter((route) => route.address === address).length;
    return routes.toSorted((a, b) => uses(b) - uses(a))[0];
  }

  /** Returns the address that other machines most likely use. */
  async main(): Promise<ChosenAddress | undefined> {
    const [address] = this.#own;
    const first = address === undefined ? undefined : { address, reason: "it is this machine's first address" };
    return (await this.#route(ELSEWHERE, 'it has the default route')) ?? first;
  }

  async #ipsOf({ host, port }: HostPort): Promise<readonly string[]> {
    if (isIP(host) > 0 || isLoopbackOrWildcard(host)) return [host];
    const ips = await this.#network.resolve(host);
    // Debian maps a machine's own name to 127.0.1.1. Other machines still reach it under that name.
    return port === this.#port ? ips.filter(isExternal) : ips;
  }

  async #route(ips: readonly string[], reason: string): Promise<ChosenAddress | undefined> {
    for (const ip of ipv4First(ips.filter(this.#isUsable))) {
      const address = await this.#network.sourceFor(ip);
      if (address !== undefined && this.#isUsable(address)) return { address, reason };
    }
    return undefined;
  }
}

/** More peers can dial IPv4, and an IPv6 source address is often temporary (RFC 8981). */
function ipv4First(ips: readonly string[]): readonly string[] {
  return ips.toSorted((a, b) => isIP(a) - isIP(b));
}
