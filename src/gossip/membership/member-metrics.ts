import type { Counter, Metrics } from '../ports/ports.js';
import type { MemberTable } from './member-table.js';

export class MemberMetrics {
  readonly joins: Counter;
  readonly evictions: Counter;
  readonly refusedFull: Counter;
  readonly barred: Counter;

  constructor(metrics: Metrics, members: Pick<MemberTable, 'live' | 'dead' | 'replicaCount'>) {
    this.joins = metrics.counter('repram_peer_joins_total', 'Nodes that joined or rejoined.');
    this.evictions = metrics.counter('repram_peer_evictions_total', 'Members evicted.');
    this.refusedFull = metrics.counter(
      'repram_members_refused_total',
      'Nodes rejected because the member table was full.',
    );
    this.barred = metrics.counter('repram_members_barred_total', 'Reports about removed nodes that were ignored.');
    metrics.gauge('repram_peers_active', 'Members that are alive or suspect.', () => members.live().length);
    metrics.gauge(
      'repram_peers_suspect',
      'Members that are suspected to have failed.',
      () => members.live().filter((member) => member.state === 'suspect').length,
    );
    metrics.gauge(
      'repram_quorum_basis',
      'Nodes in the enclave that the quorum is calculated from, including this node.',
      () => members.replicaCount(),
    );
    metrics.gauge(
      'repram_peers_dead',
      'Evicted members that are still in the member table.',
      () => members.dead().length,
    );
  }
}
