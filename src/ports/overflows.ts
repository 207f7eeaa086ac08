import type { Counter, Metrics } from './ports.js';

/** The bounded tables that have no metric of their own. These names appear in the metrics. */
export type BoundedTable =
  | 'cache_changes'
  | 'expired_writes'
  | 'job_senders'
  | 'operations'
  | 'other_clusters'
  | 'outdated_keys'
  | 'proposers'
  | 'relayed_operations'
  | 'rival_voters'
  | 'token_issuers'
  | 'too_old_nodes'
  | 'undone_removals'
  | 'used_join_tokens'
  | 'watched_prefixes'
  | 'wrong_tokens';

export function overflowsOf(metrics: Pick<Metrics, 'counter'>, table: BoundedTable): Counter {
  const help = 'Times that a full table forgot or rejected entries.';
  return metrics.counter('repram_table_overflows_total', help, { table });
}
