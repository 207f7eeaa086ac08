import { distinctHostPorts, type HostPort, parseHostPort, type Seed, seedIsAt } from '../../basics/address.js';
import type { Clock } from '../../ports/ports.js';
import type { Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { type Belonging, isSettled, isStarting } from '../state/formation-states.js';
import type { ClusterMemory } from './memory.js';
import type { Roster, RosterEntry } from './roster.js';
import type { ConfiguredSeeds, SeedBook } from './seed-book.js';
import type { Sightings } from './sightings.js';

/** How long to keep looking for a member that shut down gracefully. */
export const RETURN_MS: number = 60 * 1000;
/** Maximum number of former members to contact in addition to the seeds. */
const MAX_FORMER = 16;

interface PlacesParts {
  readonly belonging: () => Belonging;
  readonly seeds: ConfiguredSeeds;
  readonly book: SeedBook;
  readonly memory: ClusterMemory;
  readonly roster: Roster;
  readonly sightings: Sightings;
}

/**
 * The addresses at which this node looks for its cluster. They depend on its state:
 *
 * | addresses                                      | asked while the node                                |
 * | ---------------------------------------------- | --------------------------------------------------- |
 * | the seeds, and voters that it hasn't met       | is in any state                                     |
 * | the members saved in the data directory        | hasn't found its cluster                            |
 * | members that shut down in the last minute      | has found its cluster                               |
 * | absent members, if another cluster runs there  | is a `minority`                                     |
 * | members that were removed in a `minority`      | has their tombstones, and they may be running       |
 * | the lead: its previous address, or its parent  | is a `minority`, or is starting but was admitted    |
 */
export class Places {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #parts: PlacesParts;
  /**
   * Members removed while this node had no majority. They may still be running as a cluster. Bounded by `MAX_FORMER`.
   */
  #cutOff: readonly RosterEntry[] = [];
  /** An address at which to look for the cluster for a while, after this node has moved or has left its parent. */
  #lead: { readonly address: HostPort; readonly untilMs: number } | undefined;

  constructor(clock: Clock, peers: Peers, parts: PlacesParts) {
    this.#clock = clock;
    this.#peers = peers;
    this.#parts = parts;
  }

  /** The seeds come first. */
  get all(): readonly Seed[] {
    const { roots } = this.#peers.members;
    const seeds = this.#parts.seeds.current();
    const former = [...this.remembered, ...this.#cutOff, ...this.#inOtherClusters].slice(0, MAX_FORMER);
    const members = [...former, ...this.#recentlyLeft].map(({ address }) => address);
    const others = [...members, ...this.#clues];
    const isWorthAsking = (at: HostPort): boolean => roots.trusts(at) && !seeds.some((seed) => seedIsAt(seed, at));
    return distinctHostPorts([...seeds, ...others.filter(isWorthAsking)]);
  }

  /** Whether there are seeds, remembered members or clues to contact. */
  get hasSeeds(): boolean {
    const { seeds, memory } = this.#parts;
    const hasFormerMembers = !this.#isSettled && (memory.former?.members.length ?? 0) > 0;
    return seeds.areConfigured || hasFormerMembers || this.#clues.length > 0;
  }

  /** The members saved in the data directory. Empty once this node has settled. */
  get remembered(): readonly RosterEntry[] {
    return this.#isSettled ? [] : (this.#parts.memory.record?.members ?? []);
  }

  /** Replaces the lead. */
  follow(address: HostPort | undefined): void {
    this.#lead = address && { address, untilMs: this.#clock.monotonicMs() + RETURN_MS };
  }

  memberRemoved(member: RosterEntry): void {
    if (this.#isMinority) this.#cutOff = [member, ...this.#cutOff].slice(0, MAX_FORMER);
  }

  /** Whether a removed member may still be running in a cluster of its own. */
  isCutOff(id: string): boolean {
    return this.#cutOff.some((entry) => entry.id === id);
  }

  /** Forgets a removed member once its tombstone has expired, or its machine refuses connections. */
  prune(): void {
    const { tombstones } = this.#peers.members;
    const mayRun = ({ address }: RosterEntry): boolean => this.#parts.book.stateOf(address) !== 'vacant';
    this.#cutOff = this.#cutOff.filter((entry) => tombstones.get(entry.id) !== undefined && mayRun(entry));
  }

  /** Absent members at whose address another cluster has answered. The failure detector already probes the others. */
  get #inOtherClusters(): readonly RosterEntry[] {
    const { roster, sightings } = this.#parts;
    return this.#isMinority ? roster.absent.filter(({ address }) => sightings.isAt(address)) : [];
  }

  /**
   * Members that recently shut down. This node keeps contacting them, because they may restart with wrong seeds or
   * none. A starting node has no cluster to lead them back to.
   */
  get #recentlyLeft(): readonly Member[] {
    if (!this.#isSettled) return [];
    const sinceMs = this.#clock.monotonicMs() - RETURN_MS;
    return [...this.#peers.members.all()].filter((member) => member.state === 'left' && member.sinceMs > sinceMs);
  }

  /** Addresses that neither the seeds nor the members may lead to. */
  get #clues(): readonly HostPort[] {
    const lead = this.#currentLead;
    return lead === undefined ? this.#unmetVoters : [...this.#unmetVoters, lead];
  }

  /** The voter list can name nodes that this node hasn't met since it started. */
  get #unmetVoters(): readonly HostPort[] {
    const { voterTable } = this.#peers;
    const listed = voterTable.list?.voters ?? [];
    const unmet = listed.filter((voter) => voterTable.nodeOf(voter, listed) === undefined);
    return unmet.flatMap(({ address }) => parseHostPort(address) ?? []);
  }

  /** The lead counts only while this node is missing its cluster. */
  get #currentLead(): HostPort | undefined {
    const belonging = this.#parts.belonging();
    const isMissingCluster = this.#isMinority || (isStarting(belonging) && belonging.hasMetCluster);
    if (!isMissingCluster || this.#lead === undefined) return undefined;
    return this.#clock.monotonicMs() < this.#lead.untilMs ? this.#lead.address : undefined;
  }

  get #isSettled(): boolean {
    return isSettled(this.#parts.belonging().name);
  }

  get #isMinority(): boolean {
    return this.#parts.belonging().name === 'minority';
  }
}
