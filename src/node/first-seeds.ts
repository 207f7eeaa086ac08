import type { NodeConfig } from '../config/node-config.js';
import { LOOKUP_MS } from '../host/address/local-network.js';
import { type KnownSeeds, knownSeeds } from '../host/address/own-address.js';
import { createHttpGet } from '../host/omega-io/list-sources.js';
import { SeedDomains } from '../host/seeds/seed-domains.js';
import { ForwardProxy } from '../network/transport/forward-proxy.js';
import type { Environment } from '../network/transport/proxy-variables.js';
import { Seeds } from '../omega/seeds.js';
import { within } from '../ports/timers.js';
import { systemClock } from '../runtime/system-clock.js';
import { type Inputs, readJoinToken, standIn } from './inputs.js';

/**
 * Reads every seed source once, before the node exists. Logs nothing, because the node reads them again and reports
 * their problems.
 *
 * @throws RepramError `BAD_CONFIG` if a root list's key is invalid
 */
export async function firstSeeds(
  config: NodeConfig,
  { createOmega, joinToken }: Inputs,
  env: Environment,
): Promise<KnownSeeds> {
  const { ports, self } = standIn(config);
  // Only the data directory can tell whether the node needs its token, and that isn't open yet.
  const invitation = joinToken && readJoinToken(config, joinToken, true);
  const http = createHttpGet(new ForwardProxy(ports, env, () => false));
  const omega = createOmega?.(config, self, ports, { http });
  const domains = new SeedDomains(ports, config.seedDomains ?? []);
  const sources = [omega, domains, invitation].filter((source) => source !== undefined);
  await within(systemClock, Promise.all([omega?.start(), domains.refresh()]), LOOKUP_MS);
  const seeds = new Seeds(config.peers, sources);
  seeds.stop();
  return knownSeeds(seeds);
}
