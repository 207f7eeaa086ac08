import { distinctHostPorts, hasUrl, isIp, type Seed, seedIsAt } from '../../basics/address.js';
import type { Self } from '../../gossip/peers/self.js';
import { addressOf } from '../../gossip/peers/transitions.js';
import type { ClusterIdentity } from '../../wire/message.js';
import type { WelcomeFrame } from '../frame.js';
import type { Candidates } from './candidates.js';
import type { ParentTarget } from './parent-link.js';

/** Returns `undefined` if the parent is an upstream node. */
export function identityOf({ parentId, topology }: WelcomeFrame): ClusterIdentity | undefined {
  return topology.find(({ id }) => id === parentId)?.extension?.identity;
}

/**
 * Stops a transient from joining another cluster by accident. Another cluster may have reused a former member's
 * address, and attaching there would leak values between the two.
 *
 * A parent from a different cluster is accepted in two cases:
 * - Its cluster occupies a majority of the known addresses, as after a full restart.
 * - It is a seed, and a whole search has found no other parent. If that seed had already left the old cluster, its new
 *   cluster must also include a majority of the seeds.
 */
export class ClusterCheck {
  readonly #self: Self;
  readonly #candidates: Pick<Candidates, 'members' | 'seeds'>;
  /**
   * Ids of the foreign clusters skipped in the current search and in the previous one. Bounded by the number of dials
   * per search.
   */
  #passed = new Set<string>();
  #passedBefore = new Set<string>();
  /** The seed list as it was when this node last accepted a parent. */
  #formerSeeds: readonly Seed[] = [];

  constructor(self: Self, candidates: Pick<Candidates, 'members' | 'seeds'>) {
    this.#self = self;
    this.#candidates = candidates;
  }

  /** @param mayFallBack false if this node can keep its current parent, and so needs no last resort */
  accepts(target: ParentTarget, welcome: WelcomeFrame, mayFallBack = true): boolean {
    const theirs = identityOf(welcome)?.id;
    const isOwn = theirs === undefined || this.#isOwn(theirs, welcome);
    const isAccepted = isOwn || (mayFallBack && this.#isFallback(theirs, target, welcome));
    if (isAccepted) {
      this.#formerSeeds = this.#candidates.seeds;
      this.#passed.clear();
      this.#passedBefore.clear();
    } else if (mayFallBack) {
      this.#passed.add(theirs);
    }
    return isAccepted;
  }

  /** Returns true if the search skipped a cluster for the first time, which the next search may then accept. */
  roundFailed(): boolean {
    const hasNew = [...this.#passed].some((id) => !this.#passedBefore.has(id));
    this.#passedBefore = this.#passed;
    this.#passed = new Set();
    return hasNew;
  }

  #isOwn(theirs: string, { topology }: WelcomeFrame): boolean {
    const { members, seeds } = this.#candidates;
    const ours = this.#self.identity.id;
    if (ours === '' ? members.length === 0 : theirs === ours) return true;
    return holdsMost(topology, distinctHostPorts([...this.#memberAddresses, ...seeds]));
  }

  get #memberAddresses(): readonly Seed[] {
    return this.#candidates.members.map(({ address, httpPort }) => ({ host: address, port: httpPort }));
  }

  /**
   * Whether to accept a parent from another cluster as a last resort. The parent must be a seed, or a former member
   * with the same id and address.
   */
  #isFallback(theirs: string, { id, address }: ParentTarget, { parentId, topology }: WelcomeFrame): boolean {
    if (!this.#passedBefore.has(theirs)) return false;
    const { seeds } = this.#candidates;
    const isAmong = (places: readonly Seed[]): boolean => places.some((place) => seedIsAt(place, address));
    const isOneMachine = isIp(address.host) && !hasUrl(address);
    const hadLeft = isOneMachine && isAmong(this.#formerSeeds) && !isAmong(this.#memberAddresses);
    const speaksForSeeds = !hadLeft || seeds.length === 1 || holdsMost(topology, seeds);
    return id === parentId || (isAmong(seeds) && speaksForSeeds);
  }
}

function holdsMost(nodes: WelcomeFrame['topology'], places: readonly Seed[]): boolean {
  const isThere = (place: Seed): boolean => nodes.some((info) => seedIsAt(place, addressOf(info)));
  return 2 * places.filter(isThere).length > places.length;
}
