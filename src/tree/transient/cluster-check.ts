import { distinctHostPorts, isIp, type Seed, seedIsAt } from '../../gossip/address.js';
import { addressOf } from '../../gossip/membership/transitions.js';
import type { Self } from '../../gossip/self.js';
import type { ClusterIdentity } from '../../gossip/wire/message.js';
import type { WelcomeFrame } from '../frame.js';
import type { Candidates } from './candidates.js';
import type { Target } from './parent.js';

/** `undefined` for a parent of an earlier release. */
export function identityOf({ parentId, topology }: WelcomeFrame): ClusterIdentity | undefined {
  return topology.find(({ id }) => id === parentId)?.extension?.identity;
}

/**
 * Keeps a transient in its cluster. A former member's address may belong to a stranger now, and attaching there would
 * carry values from one cluster to the other.
 *
 * A parent with another identity is accepted at once if its cluster runs at most of the known addresses, as it does after
 * a full restart. Otherwise it must be a seed, and a whole round must have found nobody else. A seed that had already left
 * the old cluster is suspect, and counts only together with most other seeds.
 */
export class ClusterCheck {
  readonly #self: Self;
  readonly #candidates: Pick<Candidates, 'members' | 'seeds'>;
  /** The ids of the clusters that were passed over in this round, and in the one before. Bounded by the dials of a round. */
  #passed = new Set<string>();
  #passedBefore = new Set<string>();
  /** The seeds when the last parent was accepted. */
  #formerSeeds: readonly Seed[] = [];

  constructor(self: Self, candidates: Pick<Candidates, 'members' | 'seeds'>) {
    this.#self = self;
    this.#candidates = candidates;
  }

  accepts(target: Target, welcome: WelcomeFrame): boolean {
    const theirs = identityOf(welcome)?.id;
    const isAccepted =
      theirs === undefined || this.#isOwn(theirs, welcome) || this.#isFallback(theirs, target, welcome);
    if (isAccepted) {
      this.#formerSeeds = this.#candidates.seeds;
      this.#passed.clear();
      this.#passedBefore.clear();
    } else {
      this.#passed.add(theirs);
    }
    return isAccepted;
  }

  roundFailed(): void {
    this.#passedBefore = this.#passed;
    this.#passed = new Set();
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

  /** A former member that has kept both its id and its address is as good as a seed. */
  #isFallback(theirs: string, { id, address }: Target, { parentId, topology }: WelcomeFrame): boolean {
    if (!this.#passedBefore.has(theirs)) return false;
    const { seeds } = this.#candidates;
    const isAmong = (places: readonly Seed[]): boolean => places.some((place) => seedIsAt(place, address));
    const hadLeft = isIp(address.host) && isAmong(this.#formerSeeds) && !isAmong(this.#memberAddresses);
    return id === parentId || (isAmong(seeds) && (!hadLeft || seeds.length === 1 || holdsMost(topology, seeds)));
  }
}

function holdsMost(nodes: WelcomeFrame['topology'], places: readonly Seed[]): boolean {
  const isThere = (place: Seed): boolean => nodes.some((info) => seedIsAt(place, addressOf(info)));
  return 2 * places.filter(isThere).length > places.length;
}
