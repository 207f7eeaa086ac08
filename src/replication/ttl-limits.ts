import { PRIVATE_MAX_TTL_S, USUAL_MAX_TTL_S } from '../basics/limits.js';
import { isGone, isUpstream, type Member } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';

/** The range of TTLs that a node grants to its clients. */
export interface TtlRange {
  readonly minSeconds: number;
  readonly maxSeconds: number;
}

/** `--min-ttl`, and `--max-ttl` if it is set. */
export interface TtlOptions {
  readonly minSeconds: number;
  readonly maxSeconds: number | undefined;
}

interface Survey {
  readonly revision: number;
  readonly roots: readonly Member[];
  /** Whether an upstream node is a member, or is dead and may return. */
  readonly hasUpstream: boolean;
}

/**
 * `--max-ttl` limits what a client may ask for. A copy keeps the expiry that its writer granted, or the replicas would
 * disagree on whether the key exists. On an open network any node may write, so the highest limit of a root applies to
 * all copies and to the clients of volunteers.
 *
 * Without `--max-ttl`, a private cluster grants 400 days. It grants a day while it has upstream members, because
 * they would cut such a value short or hold its key for months.
 */
export class TtlLimits implements TtlRange {
  readonly minSeconds: number;
  /** `--max-ttl`, or else a day. It limits the writes of upstream nodes, and a root announces it. */
  readonly ownSeconds: number;
  /** The limit of an attached node's last parent. It still applies while detached, because writes wait for a parent. */
  parentSeconds: number | undefined;
  readonly #isSet: boolean;
  readonly #members: Peers['members'];
  readonly #state: Peers['state'];
  #survey: Survey | undefined;

  constructor({ members, state }: Pick<Peers, 'members' | 'state'>, { minSeconds, maxSeconds }: TtlOptions) {
    this.#members = members;
    this.#state = state;
    this.minSeconds = minSeconds;
    this.ownSeconds = maxSeconds ?? USUAL_MAX_TTL_S;
    this.#isSet = maxSeconds !== undefined;
  }

  /** The longest TTL that this node grants. */
  get maxSeconds(): number {
    const { ownSeconds, parentSeconds = ownSeconds } = this;
    if (this.#state.now.role === 'attached') return this.#isSet ? Math.min(ownSeconds, parentSeconds) : parentSeconds;
    const { isOpen, isAwaited } = this.#members.roots;
    if (isOpen) return Math.min(ownSeconds, this.#highestOfRoots(Number.POSITIVE_INFINITY) || ownSeconds);
    return this.#isSet || isAwaited || this.#surveyed.hasUpstream ? ownSeconds : PRIVATE_MAX_TTL_S;
  }

  /** The longest time for which this node keeps another node's value. */
  get copySeconds(): number {
    return Math.max(this.ownSeconds, this.#highestOfRoots(USUAL_MAX_TTL_S));
  }

  get #surveyed(): Survey {
    const { revision } = this.#members;
    if (this.#survey?.revision !== revision) {
      const members = [...this.#members.all()];
      const hasUpstream = members.some((member) => isUpstream(member) && !isGone(member));
      this.#survey = { revision, roots: members.filter(({ isRoot }) => isRoot), hasUpstream };
    }
    return this.#survey;
  }

  /** Returns 0 if this node knows no root. `unannounced` stands for the limit of a root that names none. */
  #highestOfRoots(unannounced: number): number {
    const { roots } = this.#members;
    // An attached node knows no roots, and its parent applies their limit.
    if (!roots.isOpen || this.#state.now.role === 'attached') return Number.POSITIVE_INFINITY;
    let seconds = roots.includesSelf ? this.ownSeconds : 0;
    for (const { extension } of this.#surveyed.roots)
      seconds = Math.max(seconds, extension?.maxTtlSeconds ?? unannounced);
    return seconds;
  }
}
