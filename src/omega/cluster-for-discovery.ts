import type { Cluster } from '../cluster/cluster.js';

/** All that seed discovery may use of the `Cluster`. */
export type ClusterForDiscovery = Pick<Cluster, 'formation' | 'joiner' | 'members' | 'rootLists' | 'state' | 'ttl'> & {
  readonly roster: Pick<Cluster['roster'], 'become'>;
};
