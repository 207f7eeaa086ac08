import { formatSeed, type HostPort, hasUrl, isHttps, type Seed, sameHostPort, seedIsAt } from '../../basics/address.js';
import type { Self } from '../../gossip/peers/self.js';
import { addressOf } from '../../gossip/peers/transitions.js';
import { counters, type Ports, type Rng, shuffledByWeight } from '../../ports/ports.js';
import { type Candidate, MAX_ALTERNATIVES, MAX_VIEW_MEMBERS } from '../frame.js';
import type { SeedList } from '../ports.js';
import type { ParentTarget } from './parent-link.js';

/** Maximum number of addresses remembered as leading to this node itself. */
export const MAX_OWN_ADDRESSES = 1024;

/** The room assumed for a candidate that hasn't announced its own. */
const UNKNOWN_ROOM = 1;

/** Which candidates to consider: all of them, or only those known to be in this node's enclave. */
export type Scope = 'any' | 'home';

/** Whether dialling `address` is sure to reach the parent again. A URL may lead to another member. */
export function leadsTo(address: Seed, parent: HostPort | undefined): boolean {
  return parent !== undefined && !hasUrl(address) && sameHostPort(address, parent);
}

/** Tracks the nodes that this node could attach to, and the order in which to try them. */
export class Candidates {
  readonly #rng: Rng;
  readonly #self: Self;
  readonly #seeds: SeedList;
  /** The alternatives from the last goodbye. Bounded by `MAX_ALTERNATIVES`. */
  #alternatives: readonly ParentTarget[] = [];
  /** Replicas that the parent can't reach while it is cut off. Bounded by `MAX_ALTERNATIVES`. */
  #unreached: readonly ParentTarget[] = [];
  /** The members that the parent has reported, starting with this node's enclave. Bounded by `MAX_VIEW_MEMBERS`. */
  #members: readonly ParentTarget[] = [];
  /** Addresses that lead to this node itself. Bounded by `MAX_OWN_ADDRESSES`. */
  readonly #ownAddresses = new Set<string>();
  /** The most recently lost parent. */
  #lost: ParentTarget | undefined;
  readonly #counters;

  constructor(ports: Pick<Ports, 'rng' | 'metrics'>, self: Self, seeds: SeedList) {
    this.#rng = ports.rng;
    this.#self = self;
    this.#seeds = seeds;
    this.#counters = counters(ports.metrics, {
      repram_tree_candidates_dropped_total: 'Candidate parents dropped because too many were known.',
    });
  }

  /** The members that the parent has reported. */
  get members(): readonly Candidate[] {
    return this.#members.map(candidateOf);
  }

  get seeds(): readonly Seed[] {
    return this.#seeds.current();
  }

  /**
   * True if a seed is a URL. The members' own addresses are then never dialled: they may lack TLS, and belong to
   * strangers on this node's network.
   */
  get areSeedsOnly(): boolean {
    return this.seeds.some(hasUrl);
  }

  /** The number of usable addresses. */
  get count(): number {
    return this.#usable(this.#groups().flat()).length;
  }

  /** Stores the alternatives from a goodbye, and returns them in the order in which to try them. */
  setAlternatives(alternatives: readonly Candidate[], scope: Scope): readonly ParentTarget[] {
    this.#alternatives = alternatives.slice(0, MAX_ALTERNATIVES).map(targetOf);
    return this.#select(scope, this.#shuffled(this.#alternatives), undefined);
  }

  /** A parent lists only live members, so these may be the only addresses of the majority that this node knows. */
  setUnreached(replicas: readonly Candidate[]): void {
    this.#unreached = replicas.slice(0, MAX_ALTERNATIVES).map(targetOf);
  }

  isUnreached(id: string): boolean {
    return this.#unreached.some((target) => target.id === id);
  }

  /** Replaces the known members with those that the parent has reported. */
  setMembers(members: readonly Candidate[]): void {
    const [own, others] = this.#byEnclave(members.map(targetOf).filter((target) => this.#isUsable(target)));
    const known = [...own, ...others];
    this.#members = known.slice(0, MAX_VIEW_MEMBERS);
    this.#counters.repram_tree_candidates_dropped_total.inc(known.length - this.#members.length);
  }

  /** Adds a member that the parent has reported. */
  addMember(member: Candidate): void {
    const others = this.#members.filter(({ address }) => !sameHostPort(address, targetOf(member).address));
    this.setMembers([...others.map(candidateOf), member]);
  }

  /** Called when this node attaches to a parent, or decides to keep it. */
  attached(): void {
    this.#alternatives = [];
    this.#unreached = [];
    this.#lost = undefined;
  }

  /**
   * A lost parent remains a candidate and is tried last. If it is an upstream node, it may not be listed anywhere else.
   */
  lost(parent: ParentTarget): void {
    this.#lost = parent;
  }

  /** Excludes an address that leads to this node itself, or to a node with the same id. */
  exclude(address: HostPort): void {
    if (this.#ownAddresses.size < MAX_OWN_ADDRESSES) this.#ownAddresses.add(formatSeed(address));
    else this.#counters.repram_tree_candidates_dropped_total.inc();
  }

  /** Returns true if a node in this node's enclave is known, other than the one at `parent`. */
  knowsHome(parent: HostPort): boolean {
    return this.#select('home', [...this.#alternatives, ...this.#members], parent).length > 0;
  }

  /**
   * Returns the candidates for one search, without duplicates, in this order: replicas that the parent is cut off from,
   * alternatives from the last goodbye, members of this node's enclave, other members, seeds, and the lost parent. Each
   * group is shuffled, weighted by room, so that the children of one parent spread out.
   *
   * @param except the address of the current parent
   */
  round(scope: Scope, except?: HostPort): readonly ParentTarget[] {
    const ordered = this.#groups().flatMap((group) => this.#shuffled(group));
    const isLost = ({ address }: ParentTarget): boolean =>
      this.#lost !== undefined && sameHostPort(address, this.#lost.address);
    const targets = this.#select(scope, ordered, except);
    return [...targets.filter((target) => !isLost(target)), ...targets.filter(isLost)];
  }

  #groups(): readonly (readonly ParentTarget[])[] {
    const seeds = this.#seeds.current().map((address) => ({ address }));
    const lost = this.#lost ? [this.#lost] : [];
    return [this.#unreached, this.#alternatives, ...this.#byEnclave(this.#members), seeds, lost];
  }

  #select(scope: Scope, targets: readonly ParentTarget[], except: HostPort | undefined): readonly ParentTarget[] {
    return this.#usable(targets)
      .filter(({ enclave }) => scope === 'any' || enclave === this.#self.enclave)
      .filter(({ address }) => !leadsTo(address, except));
  }

  #byEnclave(targets: readonly ParentTarget[]): [readonly ParentTarget[], readonly ParentTarget[]] {
    const isOwn = ({ enclave }: ParentTarget): boolean => enclave === this.#self.enclave;
    return [targets.filter(isOwn), targets.filter((target) => !isOwn(target))];
  }

  #usable(targets: readonly ParentTarget[]): readonly ParentTarget[] {
    const seen = new Set<string>();
    const allowed = this.areSeedsOnly ? new Set(this.seeds.map(formatSeed)) : undefined;
    return targets.filter((target) => {
      if (target.inbound === false) return false;
      const name = formatSeed(target.address);
      const isNew = !seen.has(name) && (allowed?.has(name) ?? true) && this.#isUsable(target);
      seen.add(name);
      return isNew;
    });
  }

  #isUsable({ id, address }: ParentTarget): boolean {
    const isSelf = id === this.#self.id || seedIsAt(address, this.#self.address);
    return !isSelf && !this.#ownAddresses.has(formatSeed(address));
  }

  /** Candidates without room come last. */
  #shuffled(targets: readonly ParentTarget[]): readonly ParentTarget[] {
    return shuffledByWeight(this.#rng, targets, ({ room }) => room ?? UNKNOWN_ROOM);
  }
}

function targetOf(candidate: Candidate): ParentTarget {
  const { id, enclave, inbound, room } = candidate;
  return {
    address: addressOf(candidate),
    id,
    enclave,
    ...(inbound === false && { inbound }),
    ...(room !== undefined && { room }),
  };
}

function candidateOf({ id = '', address, enclave = '', inbound, room }: ParentTarget): Candidate {
  return {
    id,
    address: address.host,
    httpPort: address.port,
    ...(isHttps(address) && { isHttps: true }),
    enclave,
    ...(inbound === false && { inbound }),
    ...(room !== undefined && { room }),
  };
}
