import type { Cluster } from '../cluster/cluster.js';
import type { Self } from '../gossip/peers/self.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { Store } from '../ports/store.js';

/** All that counters and queues may use of the `Cluster`. */
export type ClusterForJobs = Pick<
  Cluster,
  | 'applier'
  | 'calls'
  | 'conditional'
  | 'latency'
  | 'members'
  | 'polls'
  | 'registers'
  | 'repair'
  | 'replica'
  | 'replicaClient'
  | 'state'
  | 'ttl'
  | 'voterTable'
  | 'writer'
>;

/** What the classes of this folder share. */
export interface JobParts extends Ports {
  readonly clock: ClusterClock;
  readonly store: Store & { readonly isFull: boolean };
  readonly self: Self;
  readonly cluster: ClusterForJobs;
}
