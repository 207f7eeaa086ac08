import type { Cluster } from '../cluster/cluster.js';

/** All that operations may use of the `Cluster`. */
export type ClusterForOperations = Pick<
  Cluster,
  | 'formation'
  | 'joiner'
  | 'latency'
  | 'members'
  | 'notices'
  | 'upstream'
  | 'operations'
  | 'presence'
  | 'quorums'
  | 'repair'
  | 'roster'
  | 'state'
  | 'voterTable'
  | 'listChanger'
  | 'writer'
> & { readonly inbox: Pick<Cluster['inbox'], 'onConsent' | 'onMigration'> };
