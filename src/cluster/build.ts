import type { HostPort } from '../basics/address.js';
import type { FormationStart } from '../gossip/formation/formation-start.js';
import type { Self } from '../gossip/peers/self.js';
import { type JoinTokens, shareTokenUses } from '../gossip/topology/join-tokens.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { Cluster } from './cluster.js';
import type { ClusterOptions } from './options.js';

interface Options extends Omit<ClusterOptions, 'invited'> {
  readonly tokens: JoinTokens;
  readonly requiresToken: boolean;
  /** The configured seeds. They can join without a token. */
  readonly peers: readonly HostPort[];
}

/** Builds this node's `Cluster`, and shares the use of join tokens with the other members. */
export function buildCluster(ports: ClusterPorts, self: Self, options: Options, start: FormationStart): Cluster {
  const { tokens, requiresToken, peers } = options;
  // Members from the cluster file need no join token. After a full cluster restart the member table is empty, so they
  // would otherwise be rejected as unknown.
  const remembered = start.file?.former?.members.map(({ address }) => address) ?? [];
  const invited = requiresToken ? { tokens, exempt: [...peers, ...remembered] } : undefined;
  const cluster = new Cluster(ports, self, { ...options, invited }, start);
  shareTokenUses(ports.clock, self.id, tokens, {
    operations: cluster.operations,
    tell: (operation) => cluster.notices.tell(operation),
  });
  return cluster;
}
