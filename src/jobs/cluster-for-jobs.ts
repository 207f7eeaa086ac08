import type { Cluster } from '../cluster/cluster.js';

/** All that counters and queues may use of the `Cluster`. */
export type ClusterForJobs = Pick<
  Cluster,
  | 'calls'
  | 'conditional'
  | 'latency'
  | 'members'
  | 'polls'
  | 'quorums'
  | 'repair'
  | 'replica'
  | 'replicaClient'
  | 'state'
  | 'ttl'
  | 'voterTable'
  | 'writer'
>;
