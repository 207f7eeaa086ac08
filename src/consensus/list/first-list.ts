import { FIRST_LONGEST_S } from '../../wire/voter-list.js';
import { BEGIN_ADVICE, blockedText } from '../memory/blocks.js';
import type { ListParts } from './list-parts.js';
import type { ListSearch } from './list-search.js';
import { type Finding, LOST_MS } from './review.js';

/**
 * A node without a list pauses this long per member between searches. All such nodes ask the same few members, and
 * would overload them when a large cluster starts.
 */
const SEARCH_PAUSE_MS = 50;
/**
 * How long a lone node waits before making itself the only voter. If it was restarted, its former cluster will contact
 * it within this time.
 */
const ALONE_MS = 3000;

/** Creates a list that has no predecessor: the enclave's first, or the one that an operator starts with `begin`. */
export class FirstList {
  readonly #parts: ListParts;
  readonly #search: ListSearch;
  /** Monotonic time at which a review may next search for a first list. */
  #searchMs = Number.NEGATIVE_INFINITY;
  /** Monotonic time at which `start` was first called. */
  #startedMs: number | undefined;
  #hasWarned = false;

  constructor(parts: ListParts, search: ListSearch) {
    this.#parts = parts;
    this.#search = search;
  }

  start(): void {
    this.#startedMs ??= this.#parts.clock.monotonicMs();
  }

  /** Asks the members for a list. Returns the delay if it is too early for that. */
  async look(): Promise<number | undefined> {
    const { clock } = this.#parts;
    const leftMs = this.#searchMs - clock.monotonicMs();
    if (leftMs > 0) return leftMs;
    await this.#search.lookForFirst();
    this.#searchMs = clock.monotonicMs() + SEARCH_PAUSE_MS * this.#search.capable.length;
    return undefined;
  }

  /** Proposes the first list, unless a node with a lower id is responsible for it. */
  async propose(): Promise<Finding> {
    const { self, members } = this.#parts.peers;
    if (this.lowerIds > 0 || members.ownCopies === 0) return { kind: 'retry' };
    const waitMs = this.#firstWaitMs;
    if (waitMs > 0) return { kind: 'later', ms: waitMs };
    const era = { losses: 0, sinceMs: this.#parts.clock.clusterMs(), by: self.instance };
    const next = { era, number: 1, voters: this.#parts.picker.first(), former: [], longestSeconds: FIRST_LONGEST_S };
    const election = await this.#parts.adopter.succession.decide(undefined, next);
    if (election.kind === 'decided') this.#search.announce(election.list);
    return { kind: 'retry' };
  }

  /** Number of members that could propose a list and have a lower id than this node. */
  get lowerIds(): number {
    return this.#search.capable.filter((member) => member.id < this.#parts.peers.self.id).length;
  }

  /** Time until this node may create the first list, or until it should check again. */
  get #firstWaitMs(): number {
    const { hasFormerVoters } = this.#parts.adopter;
    const { leftMs: savedWaitMs, isNew } = this.#parts.adopter.memory;
    if (savedWaitMs > 0 && !this.#hasWarned) {
      this.#hasWarned = true;
      const seconds = Math.ceil(savedWaitMs / 1000);
      this.#parts.log.warn(`${blockedText({ seconds })}; ${BEGIN_ADVICE}`, { seconds, command: 'repram-node begin' });
    }
    if (savedWaitMs > 0 || !hasFormerVoters) return Math.min(savedWaitMs || LOST_MS, LOST_MS);
    if (isNew || this.#parts.formation.isFirstRun || this.#parts.peers.members.votingPeers().length > 0) return 0;
    return Math.max(0, (this.#startedMs ?? 0) + ALONE_MS - this.#parts.clock.monotonicMs());
  }

  /**
   * Starts a new era at the operator's request, if the list has no majority or waits for old claims or voters. The
   * operator guarantees that all claims have ended and all absent voters have stopped. Returns whether it did.
   */
  beginNow(): boolean {
    const { list, memory } = this.#parts.adopter;
    const { members, self } = this.#parts.peers;
    const isStuck = list === undefined ? this.#waitsToBegin : this.#waitsToGrant;
    if (!isStuck || members.isNonVoting) return false;
    memory.forget();
    const era = { losses: (list?.era.losses ?? 0) + 1, sinceMs: this.#parts.clock.clusterMs(), by: self.instance };
    const longestSeconds = list?.longestSeconds ?? FIRST_LONGEST_S;
    const limits = { longestSeconds, leaseSeconds: list?.leaseSeconds };
    this.#search.announce({ era, number: 1, voters: this.#parts.picker.first(list?.voters), former: [], ...limits });
    return true;
  }

  get #waitsToBegin(): boolean {
    const { memory, hasFormerVoters, isSettled } = this.#parts.adopter;
    const { voterTable, members } = this.#parts.peers;
    const waitsForPast = memory.leftMs > 0 || !hasFormerVoters;
    const waitsForDead = isSettled && !voterTable.isUnlisted && members.dead().length > 0;
    return waitsForPast || waitsForDead;
  }

  get #waitsToGrant(): boolean {
    const { news, rightToVote } = this.#parts.adopter;
    const waitsForClaims = rightToVote.blocked !== undefined || news.isAnyWaiting;
    const waitsForVoters = !this.#parts.peers.voterTable.hasVoters || news.isLost || rightToVote.awaited.length > 0;
    return waitsForClaims || waitsForVoters;
  }
}
