import { hostname } from 'node:os';
import { normaliseHost } from '../basics/address.js';
import { hasClientTokens, isLoopback } from '../config/checks.js';
import type { NodeConfig } from '../config/node-config.js';
import { NO_IDENTITY } from '../gossip/peers/identity.js';
import type { Self } from '../gossip/peers/self.js';
import { type Ports, type Rng, randomHex } from '../ports/ports.js';
import { PROTOCOL } from '../wire/protocol.js';

/** Generates a unique node id from the host name and a random suffix. */
export function createNodeId(rng: Rng): string {
  return `${normaliseHost(hostname()) ?? 'node'}-${randomHex(rng, 12)}`;
}

/**
 * Creates this process's identity in the cluster. The incarnation is the start time, so a restarted node outranks its
 * previous process.
 */
export function createSelf(
  config: NodeConfig,
  boundPort: number,
  ports: Pick<Ports, 'clock' | 'rng'>,
  savedId?: string,
): Self {
  return {
    id: config.nodeId ?? savedId ?? createNodeId(ports.rng),
    address: { host: config.address, port: boundPort },
    gossipPort: config.gossipPort,
    enclave: config.enclave,
    ...(config.zone && { zone: config.zone }),
    ...(config.cluster !== undefined && { cluster: config.cluster }),
    identity: NO_IDENTITY,
    incarnation: ports.clock.nowMs(),
    instance: randomHex(ports.rng, 16),
    protocol: PROTOCOL,
    ...(config.dataDir !== undefined && { canMigrate: true }),
    ...(config.nodeId !== undefined && { isNamed: true }),
    access: accessOf(config),
    conflicts: new Map(),
  };
}

/** How the node's port is guarded while it is attached. */
function accessOf(config: NodeConfig): NonNullable<Self['access']> {
  if (hasClientTokens(config)) return 'tokens';
  const isWidened = config.allowFrom !== undefined || !isLoopback(config.host ?? 'localhost');
  return isWidened && !config.isPortPrivate ? 'open' : 'private';
}
