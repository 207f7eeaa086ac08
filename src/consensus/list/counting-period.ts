// Only for nodes of 0.10.0. Delete this file with `deciding/counted-locks`.

import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { MAX_HOLD_S } from '../../wire/conditional-change.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';

const PERIOD_MS = MAX_HOLD_S * 1000;

/**
 * Nodes of 0.10.0 neither set fences nor ask for them. So the votes for a lock are counted while such a node is a
 * member, and for a day afterwards. The voters pass that time on, because the last node to be upgraded has met none.
 */
export class CountingPeriod {
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  #hadOlderMember = false;
  /** In monotonic time. */
  #endMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ClusterClock, peers: Peers) {
    this.#clock = clock;
    this.#peers = peers;
    peers.members.subscribe(() => this.#update());
  }

  /** 0 if the fences can be trusted. */
  get leftMs(): number {
    this.#update();
    return Math.max(0, Math.floor(this.#endMs - this.#clock.monotonicMs()));
  }

  extend(leftMs: number): void {
    this.#endMs = Math.max(this.#endMs, this.#clock.monotonicMs() + leftMs);
  }

  #update(): void {
    const hasOlderMember = this.#peers.members.enclavePeers().some(({ protocol }) => protocol === PREVIOUS_PROTOCOL);
    if (hasOlderMember || this.#hadOlderMember) this.extend(PERIOD_MS);
    this.#hadOlderMember = hasOlderMember;
  }
}
