import { isIP } from 'node:net';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { hasRootListSource, hasSeeds, isLoopbackOrWildcard } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import type { LocalNetwork } from '../address/local-network.js';
import { isElsewhere } from '../address/own-address.js';

/** Lookups share a few threads, so a long list of names would delay the start. */
const MAX_RESOLVED = 16;

/** A node on a random port can't find its directory again, and an attached node has no votes to keep. */
export function allowsDefault(config: NodeConfig): boolean {
  const { dataDir, noDataDir, httpPort, inbound } = config;
  return dataDir === undefined && !noDataDir && httpPort !== 0 && inbound !== 'false';
}

export function isLone(config: NodeConfig): boolean {
  return !hasSeeds(config) && !hasRootListSource(config);
}

interface LocatedSeeds {
  /** `ips` is empty if the name didn't resolve. */
  readonly all: readonly (HostPort & { readonly ips: readonly string[] })[];
  /** This machine's addresses. */
  readonly own: readonly string[];
}

export async function locate(
  all: readonly HostPort[],
  network: Omit<LocalNetwork, 'sourceFor'>,
): Promise<LocatedSeeds> {
  const located = all.map(async ({ host, port }, at) => {
    if (isIP(host) > 0 || isLoopbackOrWildcard(host)) return { host, port, ips: [host] };
    return { host, port, ips: at < MAX_RESOLVED ? await network.resolve(host) : [] };
  });
  return { all: await Promise.all(located), own: network.addresses() };
}

/**
 * Lists everything that leads the node to its cluster: seeds by name and by address, seed domains, and the keys of root
 * lists. This machine's own addresses say nothing about the cluster, so they are left out.
 */
export function seedNames(config: NodeConfig, { all, own }: LocatedSeeds): readonly string[] {
  const seeds = all.flatMap(({ host, port, ips }) =>
    [host, ...ips].filter((each) => isElsewhere(each, own)).map((each) => ({ host: each, port })),
  );
  const addresses = [...seeds, ...(config.seedDomains ?? [])].map(formatHostPort);
  return [...new Set([...addresses, ...config.omegaPublicKeys])];
}
