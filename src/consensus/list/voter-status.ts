import { formatHostPort } from '../../basics/address.js';
import { isUpstream } from '../../gossip/peers/member.js';
import { isIn, MAX_VOTERS, type VoterList } from '../../wire/voter-list.js';
import type { ListParts } from './list-parts.js';
import { type ListSearch, PATIENCE_MS } from './list-search.js';

/** One node's view of its enclave's voters. */
export interface VotersReport {
  /** Identifies the list. Empty if the node knows no voters that can decide. */
  readonly list: string;
  readonly seats: number;
  /** Ids of the voters whose processes are still running. */
  readonly running: readonly string[];
  /** Whether the node is a voter and has learned enough to vote. */
  readonly canVote: boolean;
}

/** Says what this node still waits for before it counts as a voter. Readiness and `status` report that. */
export class VoterStatus {
  readonly #parts: ListParts;
  readonly #search: ListSearch;

  constructor(parts: ListParts, search: ListSearch) {
    this.#parts = parts;
    this.#search = search;
  }

  /** Brings the node's state up to date with the list and the members. */
  update(): void {
    const { self, state, voterTable } = this.#parts.peers;
    const { list, isMixed } = voterTable;
    const isVoteDue =
      !isMixed && (list === undefined ? this.#isListDue : voterTable.hasVoters && this.#awaitsVoteOn(list));
    const known = isMixed ? 'mixed' : 'known';
    state.apply({
      kind: 'voters',
      majority: voterTable.majorityIn(self.enclave),
      list: list ? known : 'none',
      isVoteDue,
    });
  }

  #awaitsVoteOn(list: VoterList): boolean {
    const { self, voterTable } = this.#parts.peers;
    if (isIn(list.voters, self)) return this.#parts.adopter.isLearning;
    if (!voterTable.isEligible(formatHostPort(self.address))) return false;
    const taken = list.voters.filter(({ address }) => voterTable.isEligible(address));
    return taken.length < MAX_VOTERS || voterTable.nodesOf(list.voters).includes('self');
  }

  /** Whether this node is about to hear of a list, or its enclave is about to elect the first one. */
  get #isListDue(): boolean {
    const isLate =
      this.#parts.clock.monotonicMs() - (this.#search.unlistedMs ?? Number.POSITIVE_INFINITY) >= PATIENCE_MS;
    const isAlone =
      this.#parts.peers.members.votingPeers().every(isUpstream) && this.#parts.adopter.memory.leftMs === 0;
    return (this.#search.capable.length > 0 || isAlone) && !isLate;
  }

  /** Ids of the absent nodes that this node needs. They have the values, or may know a list if this node knows none. */
  get awaited(): readonly string[] {
    if (this.#parts.adopter.list !== undefined || this.#parts.peers.voterTable.isUnlisted)
      return this.#parts.adopter.rightToVote.awaited;
    const needed = [...this.#search.likelyVoters.filter(({ verified }) => verified), ...this.#search.census.strangers];
    return needed.filter(({ state }) => state === 'dead').map(({ id }) => id);
  }

  get report(): VotersReport {
    const { list, mayGrant } = this.#parts.adopter;
    if (list === undefined || !this.#parts.adopter.areThere) return { list: '', seats: 0, running: [], canVote: false };
    const { era, number, voters } = list;
    const running = voters.filter((voter) => this.#parts.adopter.news.isRunning(voter)).map(({ id }) => id);
    return { list: `${era.by}-${era.losses}-${number}`, seats: voters.length, running, canVote: mayGrant };
  }
}
