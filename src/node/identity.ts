import { hostname } from 'node:os';
import { normaliseHost } from '../gossip/address.js';
import { NO_IDENTITY } from '../gossip/belonging/identity.js';
import { type Ports, type Rng, randomHex } from '../gossip/ports/ports.js';
import type { Self } from '../gossip/self.js';
import type { NodeConfig } from './config/node-config.js';

/** An id that no other node has. */
export function createNodeId(rng: Rng): string {
  return `${normaliseHost(hostname()) ?? 'node'}-${randomHex(rng, 12)}`;
}

/**
 * The identity of this process in the cluster. Its incarnation is the start time, so that it outranks the process
 * before a restart.
 */
export function createSelf(config: NodeConfig, boundPort: number, ports: Pick<Ports, 'clock' | 'rng'>): Self {
  return {
    id: config.nodeId ?? createNodeId(ports.rng),
    address: { host: config.address, port: boundPort },
    gossipPort: config.gossipPort,
    enclave: config.enclave,
    ...(config.cluster !== undefined && { cluster: config.cluster }),
    identity: NO_IDENTITY,
    incarnation: ports.clock.nowMs(),
    instance: randomHex(ports.rng, 16),
    ...(config.dataDir !== undefined && { moves: true }),
    conflicts: new Map(),
  };
}
