import type { Cluster } from '../../cluster/cluster.js';
import type { Composer } from '../../gossip/peers/composer.js';
import type { Self } from '../../gossip/peers/self.js';
import type { TreePorts } from '../ports.js';
import type { Children } from './children.js';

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

/** What the classes of a parent share. */
export interface ParentParts extends Omit<TreePorts, 'store' | 'dialer'> {
  readonly self: Self;
  readonly cluster: ClusterForParent;
  readonly children: Children;
  readonly composer: Composer;
}
