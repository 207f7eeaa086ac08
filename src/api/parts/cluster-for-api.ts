import type { Cluster } from '../../cluster/cluster.js';

/** All that routes and sessions may use of the `Cluster`. */
export type ClusterForApi = Pick<
  Cluster,
  | 'addressWatch'
  | 'calls'
  | 'filter'
  | 'formation'
  | 'inbox'
  | 'joinAdmission'
  | 'joiner'
  | 'lag'
  | 'latency'
  | 'listChanger'
  | 'members'
  | 'operations'
  | 'purger'
  | 'quorums'
  | 'repair'
  | 'replica'
  | 'state'
  | 'voteBudget'
  | 'voterTable'
>;
