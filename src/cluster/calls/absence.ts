import type { Peers } from '../../gossip/peers/peers.js';
import type { Clock } from '../../ports/ports.js';
import type { MissedWrites } from '../../replication/receiving/missed-writes.js';

/** Knows whether this node is back from a partition or a long pause, and repair hasn't brought it up to date yet. */
export class Absence {
  readonly #clock: Clock;
  readonly #peers: Pick<Peers, 'state' | 'lag'>;
  readonly #missedWrites: Pick<MissedWrites, 'completeMs'>;
  /** Monotonic time at which this node was last known to be away. */
  #awayMs = Number.NEGATIVE_INFINITY;

  constructor(
    clock: Clock,
    peers: Pick<Peers, 'state' | 'lag' | 'members'>,
    missedWrites: Pick<MissedWrites, 'completeMs'>,
  ) {
    this.#clock = clock;
    this.#peers = peers;
    this.#missedWrites = missedWrites;
    const { state, lag, members } = peers;
    let wasCutOff = false;
    state.reconcilers.add(() => {
      if (wasCutOff) this.#note();
      wasCutOff = state.now.isCutOff && state.now.hasCaughtUp;
    });
    lag.pauses.subscribe(() => {
      if (state.now.role === 'attached' || members.votingPeers().length > 0) this.#note();
    });
  }

  /** False while the node is cut off. It then answers from its copies, and marks the answers. */
  get isReturning(): boolean {
    const { state, lag } = this.#peers;
    const { isCutOff, isBehind, parent, role } = state.now;
    if (parent === 'unaskable') return false;
    // A parent drops a child that sleeps. That says nothing about the network, so the child first tries to reattach.
    if (isCutOff) return role === 'attached' && parent !== 'offline' && lag.wasPaused;
    return isBehind || this.#missedWrites.completeMs < this.#awayMs || lag.wasPaused;
  }

  #note(): void {
    this.#awayMs = this.#clock.monotonicMs();
  }
}
