import type { Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';

/** The range of TTLs that a node grants to its clients. */
export interface TtlRange {
  readonly minSeconds: number;
  readonly maxSeconds: number;
}

/** The default limit. An older node doesn't announce its limit, nor does a root that has no list yet. */
const USUAL_MAX_SECONDS = 86_400;

/**
 * `--max-ttl` limits what a client may ask for. A copy keeps the expiry that its writer granted, or the replicas would
 * disagree on whether the key exists. On an open network any node may write, so the highest limit of a root applies to
 * all copies and to the clients of volunteers.
 */
export class TtlLimits implements TtlRange {
  readonly minSeconds: number;
  readonly ownSeconds: number;
  readonly #members: Peers['members'];
  readonly #state: Peers['state'];
  #roots: { readonly revision: number; readonly members: readonly Member[] } | undefined;

  constructor({ members, state }: Pick<Peers, 'members' | 'state'>, { minSeconds, maxSeconds }: TtlRange) {
    this.#members = members;
    this.#state = state;
    this.minSeconds = minSeconds;
    this.ownSeconds = maxSeconds;
  }

  /** The longest TTL that this node grants. */
  get maxSeconds(): number {
    return Math.min(this.ownSeconds, this.#highestOfRoots(Number.POSITIVE_INFINITY) || this.ownSeconds);
  }

  /** The longest time for which this node keeps another node's value. */
  get copySeconds(): number {
    return Math.max(this.ownSeconds, this.#highestOfRoots(USUAL_MAX_SECONDS));
  }

  /** Returns 0 if this node knows no root. `unannounced` stands for the limit of a root that names none. */
  #highestOfRoots(unannounced: number): number {
    const { roots, revision } = this.#members;
    // An attached node knows no roots, and its parent applies their limit.
    if (!roots.isOpen || this.#state.now.role === 'attached') return Number.POSITIVE_INFINITY;
    if (this.#roots?.revision !== revision)
      this.#roots = { revision, members: [...this.#members.all()].filter(({ isRoot }) => isRoot) };
    let seconds = roots.includesSelf ? this.ownSeconds : 0;
    for (const { extension } of this.#roots.members)
      seconds = Math.max(seconds, extension?.maxTtlSeconds ?? unannounced);
    return seconds;
  }
}
