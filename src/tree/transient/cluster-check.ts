import { distinctHostPorts, isIp, type Seed, seedIsAt } from '../../gossip/address.js';
import { addressOf } from '../../gossip/membership/transitions.js';
import type { Self } from '../../gossip/self.js';
import type { ClusterIdentity } from '../../gossip/wire/message.js';
import type { WelcomeFrame } from '../frame.js';
import type { Candidates } from './candidates.js';
import type { Target } from './parent.js';

/** Returns `undefined` if the parent runs an earlier release. */
export function identityOf({ parentId, topology }: WelcomeFrame): ClusterIdentity | undefined {
  return topology.find(({ id }) => id === parentId)?.extension?.identity;
}

/**
 * Stops a transient from drifting into another cluster. A former member's address may have been reused by another
 * cluster, and attaching there would leak values between the two.
 *
 * A parent with a different identity is accepted immediately if its cluster occupies a majority of the known addresses,
 * as after a full restart. Otherwise the parent must be a seed, and a whole search round must have found no other
 * parent. A seed that had already left the old cluster is less trusted, and is accepted only if its cluster includes a
 * majority of the seeds.
 */
export class ClusterCheck {
  readonly #self: Self;
  readonly #candidates: Pick<Candidates, 'members' | 'seeds'>;
  /** Ids of the clusters skipped in this round and in the previous one. Bounded by the number of dials per round. */
  #passed = new Set<string>();
  #passedBefore = new Set<string>();
  /** The seeds at the time when the last parent was accepted. */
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

  /** A former member that still has the same id and address is treated like a seed. */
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
