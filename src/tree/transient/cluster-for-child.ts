import type { Cluster } from '../../cluster/cluster.js';

/** All that an attached node may use of the `Cluster`. */
export type ClusterForChild = Pick<Cluster, 'applier' | 'formation' | 'purges' | 'receive' | 'repair' | 'state'> & {
  readonly members: Pick<Cluster['members'], 'tooOld'>;
  readonly ttl: Pick<Cluster['ttl'], 'parentSeconds'>;
};
