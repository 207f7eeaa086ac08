import type { Majority } from '../../basics/majority.js';
import { type Member, memberInfo } from '../../gossip/peers/member.js';
import { type Rng, sample, shuffledByWeight } from '../../ports/ports.js';
import { type Candidate, candidateOf, MAX_ALTERNATIVES } from '../frame.js';
import type { ClusterForParent } from './cluster-for-parent.js';

/** The room assumed for a member that hasn't announced its own. */
const UNKNOWN_ROOM = 10;

/** Returns the live members as candidate parents. */
export function memberCandidates({ members, rooms }: ClusterForParent): readonly Candidate[] {
  return members.live().map((member) => candidateOf(memberInfo(member), rooms.of(member.id)));
}

/** A node that can't find its cluster, such as after a restart behind a partition, has no majority. */
export function majorityFor({ silent, formation }: ClusterForParent, enclave: string): Majority {
  return formation.doubt === undefined ? silent.majorityIn(enclave) : 'lost';
}

/** Picks replicas that this node can't reach. If it is cut off, that is where a child may find the majority. */
export function chooseUnreached(
  rng: Rng,
  { members, silent }: ClusterForParent,
  enclave: string,
): readonly Candidate[] {
  const isUnreached = (member: Member): boolean =>
    member.inbound !== false && (member.state !== 'alive' || silent.has(member));
  const unreached = [...members.all()].filter((each) => each.enclave === enclave && each.verified && isUnreached(each));
  return sample(rng, unreached, MAX_ALTERNATIVES).map((member) => candidateOf(memberInfo(member)));
}

/**
 * Chooses alternative parents for a child, starting with members of its enclave. Each group is shuffled, weighted by
 * room, so that the children of one parent spread out. Full members are listed only if all members are full.
 */
export function chooseAlternatives(
  rng: Rng,
  members: readonly Candidate[],
  child: { readonly id: string; readonly enclave: string },
): readonly Candidate[] {
  const others = members.filter(({ id, inbound }) => id !== child.id && inbound !== false);
  const free = others.filter(({ room }) => room !== 0);
  const chosen = free.length > 0 ? free : others;
  const near = chosen.filter(({ enclave }) => enclave === child.enclave);
  const far = chosen.filter(({ enclave }) => enclave !== child.enclave);
  return [...byRoom(rng, near), ...byRoom(rng, far)].slice(0, MAX_ALTERNATIVES);
}

function byRoom(rng: Rng, candidates: readonly Candidate[]): Candidate[] {
  return shuffledByWeight(rng, candidates, ({ room }) => Math.max(1, room ?? UNKNOWN_ROOM));
}

/** A substrate with fewer children than this doesn't redirect new ones to balance load. */
export const MIN_CHILDREN = 16;
/**
 * The minimum margin for load balancing. A new child is redirected only if another member's room exceeds this
 * node's by more than the margin.
 */
export const MIN_SLACK = 4;
/** The load-balancing margin as a fraction of this node's child count. The margin is never less than `MIN_SLACK`. */
export const SLACK_SHARE = 0.1;

interface Redirected {
  /** The room that the member last announced. */
  readonly room: number;
  /** Children redirected to the member since that announcement. */
  readonly children: number;
}

/**
 * Balances the children of an enclave across its substrates. A child attaches to the first substrate that answers, so a
 * slow substrate would otherwise stay empty. A substrate that has far more children than another redirects new children
 * there.
 *
 * Announcements are a few seconds old, so children redirected since the announcement are subtracted.
 */
export class LoadBalancer {
  readonly #cluster: ClusterForParent;
  /** Keyed by member id. Bounded because `choose` removes members that are no longer live. */
  readonly #redirected = new Map<string, Redirected>();

  constructor(cluster: ClusterForParent) {
    this.#cluster = cluster;
  }

  /** Returns true if another member of the enclave has much more room than this node. */
  isUneven(enclave: string, own: { readonly room: number; readonly size: number }): boolean {
    if (own.size < MIN_CHILDREN) return false;
    const slack = Math.max(MIN_SLACK, own.size * SLACK_SHARE);
    return (this.#leastLoaded(enclave)?.room ?? 0) > own.room + slack;
  }

  /** Picks the member with the most room, and counts one child against it. */
  choose(enclave: string): Candidate | undefined {
    const chosen = this.#leastLoaded(enclave);
    if (chosen === undefined) return undefined;
    const { id } = chosen.member;
    const { rooms } = this.#cluster;
    const announced = rooms.of(id) ?? 0;
    for (const other of this.#redirected.keys()) if (rooms.of(other) === undefined) this.#redirected.delete(other);
    this.#redirected.set(id, { room: announced, children: this.#redirectedTo(id, announced) + 1 });
    return candidateOf(memberInfo(chosen.member), chosen.room);
  }

  /** Finds the enclave's member with the most room. Runs for every hello, so it avoids allocations. */
  #leastLoaded(enclave: string): { readonly member: Member; readonly room: number } | undefined {
    const { members, rooms } = this.#cluster;
    let best: { readonly member: Member; readonly room: number } | undefined;
    for (const member of members.live()) {
      const announced = member.enclave === enclave ? rooms.of(member.id) : undefined;
      if (announced === undefined) continue;
      const room = announced - this.#redirectedTo(member.id, announced);
      if (room > (best?.room ?? 0)) best = { member, room };
    }
    return best;
  }

  /** A new announcement resets the count, because it already reflects the children redirected earlier. */
  #redirectedTo(id: string, announced: number): number {
    const redirected = this.#redirected.get(id);
    return redirected?.room === announced ? redirected.children : 0;
  }
}
