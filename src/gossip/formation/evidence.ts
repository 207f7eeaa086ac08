import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { type Belonging, isStarting } from '../state/formation-states.js';
import type { FormationStart } from './formation-start.js';
import type { ClusterMemory } from './memory.js';
import type { MergeFacts } from './merge-rule.js';
import type { Reachability } from './reachability.js';
import type { SeedBook } from './seed-book.js';
import type { Sightings } from './sightings.js';
import { areMostSeedsHere, type StartFacts } from './start-rule.js';

/**
 * How long a node that finds no cluster waits to be contacted. A running cluster retries its missing seeds every
 * second.
 */
export const LISTEN_MS = 2000;
/** How long a new node waits for slower seeds before it joins the only cluster that has answered. */
const ASK_MS = 500;

interface EvidenceParts {
  readonly belonging: () => Belonging;
  readonly start: FormationStart;
  /** The number of copies that make a quorum in a full enclave. */
  readonly quorum: number;
  readonly book: SeedBook;
  readonly memory: ClusterMemory;
  readonly reachability: Reachability;
  readonly sightings: Sightings;
}

/**
 * Gathers the facts from which `Formation` decides. They come from the seeds' answers, the members, the data directory
 * and dial-backs. This class decides nothing, and changes none of them.
 */
export class Evidence {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #parts: EvidenceParts;
  readonly #startedMs: number;
  #calledMs = Number.NEGATIVE_INFINITY;

  constructor(ports: ClusterPorts, peers: Peers, parts: EvidenceParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#startedMs = ports.clock.monotonicMs();
  }

  /** Records that a cluster has contacted this node, which may join it later. */
  called(): void {
    this.#calledMs = this.#ports.clock.monotonicMs();
  }

  /** The input for the rules in `start-rule.ts`. */
  get startFacts(): StartFacts {
    const { self, members, voterTable } = this.#peers;
    const { start, quorum, book, memory, reachability } = this.#parts;
    const belonging = this.#parts.belonging();
    const { record } = memory;
    return {
      self,
      voterTable,
      seeds: start.seeds,
      book,
      quorum,
      members: { live: () => this.#deciders },
      remembered: record && { ...record, members: record.members.filter((entry) => members.roots.decides(entry)) },
      isNonVoting: members.isNonVoting,
      isRoot: members.roots.includesSelf,
      hasListened: start.isFirstRun === true || this.#ageMs >= LISTEN_MS,
      isCalled: this.#ports.clock.monotonicMs() - this.#calledMs < LISTEN_MS,
      cameFirst: isStarting(belonging) && belonging.cameFirst,
      hasMetCluster: belonging.hasMetCluster,
      wasReached: reachability.wasReached,
      loopbackTrap: start.loopbackTrap,
      startsAlone: start.startsAlone === true,
    };
  }

  /** The input for the rules in `merge-rule.ts`. */
  get mergeFacts(): MergeFacts {
    const { self, members } = this.#peers;
    const { belonging, start, book, memory, sightings } = this.#parts;
    return {
      state: belonging().name,
      self,
      members,
      seeds: start.seeds,
      book,
      remembered: memory.record?.members,
      hasAsked: this.#ageMs >= ASK_MS,
      hasListened: this.#ageMs >= LISTEN_MS,
      hasChosenId: start.hasChosenId === true,
      isSeparate: (id) => sightings.isSeparate(id),
      holdsValues: () => this.#ports.store.inventory.root().some((byte) => byte !== 0),
    };
  }

  get isOwnSeed(): boolean {
    const { start, book } = this.#parts;
    return start.seeds.current().some((seed) => book.stateOf(seed) === 'itself');
  }

  /** Whether the seeds have had time to answer, and none is in another cluster. */
  get seedsLeadNowhere(): boolean {
    const { start, book } = this.#parts;
    const states = start.seeds.current().map((seed) => book.stateOf(seed));
    const haveAllAnswered = start.seeds.areComplete && !states.includes(undefined);
    return !states.includes('other') && (haveAllAnswered || this.#ageMs >= LISTEN_MS);
  }

  /** Whether this node has peers, and all of them are looking for a cluster too. */
  get areAllStarting(): boolean {
    const deciders = this.#deciders;
    return deciders.length > 0 && deciders.every(({ verified, extension }) => verified && extension?.seeking);
  }

  /**
   * Whether other nodes, including most of the seeds, have joined the cluster that this node started. If the cluster
   * was restored from the data directory, any one member is enough.
   */
  get isConfirmed(): boolean {
    const { start, book, memory } = this.#parts;
    const { seeds } = start;
    const hasSeeds = !seeds.areConfigured || memory.record !== undefined || areMostSeedsHere({ seeds, book });
    return hasSeeds && this.hasVerifiedMember;
  }

  get hasVerifiedMember(): boolean {
    return this.#peers.members.live().some(({ verified }) => verified);
  }

  /** The live members that count when this node looks for its cluster. */
  get #deciders(): readonly Member[] {
    const { members } = this.#peers;
    return members.live().filter((member) => members.roots.decides(member));
  }

  get #ageMs(): number {
    return this.#ports.clock.monotonicMs() - this.#startedMs;
  }
}
