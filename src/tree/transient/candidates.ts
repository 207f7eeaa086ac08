import { formatSeed, type HostPort, type Seed, sameHostPort, seedIsAt } from '../../gossip/address.js';
import { type Counter, type Ports, type Rng, shuffledByWeight } from '../../gossip/ports/ports.js';
import type { Self } from '../../gossip/self.js';
import { type Candidate, MAX_ALTERNATIVES, MAX_VIEW_MEMBERS } from '../frame.js';
import type { SeedList } from '../ports.js';
import type { Target } from './parent.js';

/** Most addresses that are remembered as this node's own. */
export const MAX_OWN_ADDRESSES = 1024;

/** The capacity that is assumed of a candidate that has not announced any. */
const UNKNOWN_CAPACITY = 1;

/** Which candidates count: any, or only those known to be of this node's own enclave. */
export type Scope = 'any' | 'home';

/** The nodes that this one may attach to. */
export class Candidates {
  readonly #rng: Rng;
  readonly #self: Self;
  readonly #seeds: SeedList;
  /** Named in the last goodbye. Bounded by `MAX_ALTERNATIVES`. */
  #alternatives: readonly Target[] = [];
  /** Named in the last view, the own enclave first. Bounded by `MAX_VIEW_MEMBERS`. */
  #members: readonly Target[] = [];
  /** Addresses that lead to this node itself. Bounded by `MAX_OWN_ADDRESSES`. */
  readonly #ownAddresses = new Set<string>();
  /** The parent that was lost last. */
  #lost: Target | undefined;
  readonly #dropped: Counter;

  constructor(ports: Pick<Ports, 'rng' | 'metrics'>, self: Self, seeds: SeedList) {
    this.#rng = ports.rng;
    this.#self = self;
    this.#seeds = seeds;
    this.#dropped = ports.metrics.counter(
      'repram_tree_candidates_dropped_total',
      'Nodes to attach to that were not remembered, because there were too many.',
    );
  }

  /** The members in the last view. */
  get members(): readonly Candidate[] {
    return this.#members.map(candidateOf);
  }

  get seeds(): readonly Seed[] {
    return this.#seeds.current();
  }

  /** How many addresses can be tried. */
  get count(): number {
    return this.#usable(this.#groups().flat()).length;
  }

  /** Remembers the alternatives in a goodbye, and returns them in the order in which to try them. */
  setAlternatives(alternatives: readonly Candidate[], scope: Scope): readonly Target[] {
    this.#alternatives = alternatives.slice(0, MAX_ALTERNATIVES).map(targetOf);
    return this.#select(scope, this.#shuffled(this.#alternatives), undefined);
  }

  /** Replaces the known members by those that the parent has named. */
  setMembers(members: readonly Candidate[]): void {
    const [own, others] = this.#byEnclave(members.map(targetOf).filter((target) => this.#isUsable(target)));
    const known = [...own, ...others];
    this.#members = known.slice(0, MAX_VIEW_MEMBERS);
    this.#dropped.inc(known.length - this.#members.length);
  }

  /** Adds a member that the parent has named. */
  addMember(member: Candidate): void {
    const others = this.#members.filter(({ address }) => !sameHostPort(address, targetOf(member).address));
    this.setMembers([...others.map(candidateOf), member]);
  }

  /** This node is attached again. */
  attached(): void {
    this.#alternatives = [];
    this.#lost = undefined;
  }

  /** The lost parent stays a candidate, the last one: if it is an older node, it may be named nowhere else. */
  lost(parent: Target): void {
    this.#lost = parent;
  }

  /** The node at this address is this one, or has its id. It is not tried again. */
  exclude(address: HostPort): void {
    if (this.#ownAddresses.size < MAX_OWN_ADDRESSES) this.#ownAddresses.add(formatSeed(address));
    else this.#dropped.inc();
  }

  /** Whether a node of the own enclave is known, other than the one at `parent`. */
  knowsHome(parent: HostPort): boolean {
    return this.#select('home', [...this.#alternatives, ...this.#members], parent).length > 0;
  }

  /**
   * The candidates of one search, each address once, in the order in which to try them: the alternatives in the last
   * goodbye, members of the own enclave, other members, seeds, and the lost parent. Within a group the order is random,
   * weighted by capacity, so that the children of one parent spread out.
   *
   * @param except the address of the present parent
   */
  round(scope: Scope, except?: HostPort): readonly Target[] {
    const ordered = this.#groups().flatMap((group) => this.#shuffled(group));
    const isLost = ({ address }: Target): boolean =>
      this.#lost !== undefined && sameHostPort(address, this.#lost.address);
    const targets = this.#select(scope, ordered, except);
    return [...targets.filter((target) => !isLost(target)), ...targets.filter(isLost)];
  }

  #groups(): readonly (readonly Target[])[] {
    const seeds = this.#seeds.current().map((address) => ({ address }));
    return [this.#alternatives, ...this.#byEnclave(this.#members), seeds, this.#lost ? [this.#lost] : []];
  }

  #select(scope: Scope, targets: readonly Target[], except: HostPort | undefined): readonly Target[] {
    return this.#usable(targets)
      .filter(({ enclave }) => scope === 'any' || enclave === this.#self.enclave)
      .filter(({ address }) => except === undefined || !sameHostPort(address, except));
  }

  #byEnclave(targets: readonly Target[]): [readonly Target[], readonly Target[]] {
    const isOwn = ({ enclave }: Target): boolean => enclave === this.#self.enclave;
    return [targets.filter(isOwn), targets.filter((target) => !isOwn(target))];
  }

  #usable(targets: readonly Target[]): readonly Target[] {
    const seen = new Set<string>();
    return targets.filter((target) => {
      const name = formatSeed(target.address);
      const isNew = !seen.has(name) && this.#isUsable(target);
      seen.add(name);
      return isNew;
    });
  }

  #isUsable({ id, address }: Target): boolean {
    const isSelf = id === this.#self.id || seedIsAt(address, this.#self.address);
    return !isSelf && !this.#ownAddresses.has(formatSeed(address));
  }

  /** Full candidates come last. */
  #shuffled(targets: readonly Target[]): readonly Target[] {
    return shuffledByWeight(this.#rng, targets, ({ capacity }) => capacity ?? UNKNOWN_CAPACITY);
  }
}

function targetOf({ id, address, httpPort, enclave, capacity }: Candidate): Target {
  return { address: { host: address, port: httpPort }, id, enclave, ...(capacity !== undefined && { capacity }) };
}

function candidateOf({ id = '', address, enclave = '', capacity }: Target): Candidate {
  return { id, address: address.host, httpPort: address.port, enclave, ...(capacity !== undefined && { capacity }) };
}
