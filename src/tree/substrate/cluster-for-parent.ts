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
  | 'proxyWriter'
  | 'quorums'
  | 'receiver'
  | 'replica'
  | 'rooms'
  | 'rootLists'
  | 'silent'
  | 'state'
  | 'ttl'
  | 'volunteers'
  | 'voterTable'
> & { readonly applier: Pick<Cluster['applier'], 'purges'> };

/** What the classes of a parent share. */
export interface ParentParts extends Omit<TreePorts, 'store' | 'dialer'> {
  readonly self: Self;
  readonly cluster: ClusterForParent;
  readonly children: Children;
  readonly composer: Composer;
}
