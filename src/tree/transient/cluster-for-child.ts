import type { Cluster } from '../../cluster/cluster.js';
import type { Self } from '../../gossip/peers/self.js';
import type { SeedList, TreePorts } from '../ports.js';

/** All that an attached node may use of the `Cluster`. */
export type ClusterForChild = Pick<Cluster, 'applier' | 'formation' | 'repair' | 'state'> & {
  readonly inbox: Pick<Cluster['inbox'], 'receive'>;
  readonly members: Pick<Cluster['members'], 'tooOld'>;
  readonly rootLists: Pick<Cluster['rootLists'], 'keeper' | 'lineFor'> & {
    readonly changes: Pick<Cluster['rootLists']['changes'], 'subscribe'>;
  };
  readonly ttl: Pick<Cluster['ttl'], 'parentSeconds'>;
};

/** What the classes of an attached node share. */
export interface ChildParts extends TreePorts {
  readonly self: Self;
  readonly cluster: ClusterForChild;
  readonly seeds: SeedList;
  readonly replication: number;
}
