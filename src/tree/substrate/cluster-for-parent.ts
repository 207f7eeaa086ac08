import type { Cluster } from '../../cluster/cluster.js';

/** All that a parent may use of the `Cluster`. */
export type ClusterForParent = Pick<
  Cluster,
  | 'calls'
  | 'filter'
  | 'formation'
  | 'members'
  | 'otherClusters'
  | 'proxyWriter'
  | 'purges'
  | 'quorums'
  | 'receiver'
  | 'replica'
  | 'rooms'
  | 'silent'
  | 'state'
  | 'ttl'
  | 'volunteers'
  | 'voterTable'
>;
