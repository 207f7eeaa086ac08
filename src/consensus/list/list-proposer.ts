import { majorityOf } from '../../basics/majority.js';
import { NOTICEABLE_MS } from '../../gossip/peers/latency.js';
import { isAlive } from '../../gossip/peers/voter-table.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import {
  compareLists,
  electorsOf,
  FIRST_LONGEST_S,
  isIn,
  leaseLimitOf,
  longestFor,
  MAX_VOTERS,
  type VoterList,
} from '../../wire/voter-list.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import { UNUSED_MS } from '../deciding/ttl-limit.js';
import type { FirstList } from './first-list.js';
import type { ListParts } from './list-parts.js';
import { type ListSearch, PATIENCE_MS } from './list-search.js';
import type { ProofSearch } from './proof-search.js';
import { AGAIN_MS, type Finding } from './review.js';

type ListChange = Partial<Pick<VoterList, 'voters' | 'tieBreaker' | 'longestSeconds' | 'leaseSeconds' | 'unproven'>>;

/** A finding, with the change that it calls for. */
export type Plan = Finding & { readonly before?: VoterList; readonly change?: ListChange };

const DONE: Plan = { kind: 'done' };

/** Works out the next list and proposes it. `CandidatePicker` picks the nodes, and `Succession` runs the election. */
export class ListProposer {
  readonly #parts: ListParts;
  readonly #search: ListSearch;
  readonly #first: FirstList;
  readonly #proofs: ProofSearch;
  /** The monotonic time since which only a new era could replace a list. */
  #short: { readonly list: VoterList; readonly sinceMs: number } | undefined;
  #raising: Promise<void> | undefined;

  constructor(parts: ListParts, search: ListSearch, first: FirstList, proofs: ProofSearch) {
    this.#parts = parts;
    this.#search = search;
    this.#first = first;
    this.#proofs = proofs;
  }

  /** Finds out whether voters should be replaced or added, or a limit should change. */
  async review(list: VoterList): Promise<Plan> {
    const { voterTable: table, members } = this.#parts.peers;
    if (members.isNonVoting) return DONE;
    const alive = table.nodesOf(electorsOf(list)).filter(isAlive).length;
    const left = list.voters.length - this.#parts.picker.writtenOff(list).length;
    if (left > 0 && alive < majorityOf(left)) return DONE;
    // If voters were written off, any node may have to start the new era.
    const rank = this.#parts.picker.rankIn(list) ?? (table.hasVoters ? undefined : MAX_VOTERS + this.#first.lowerIds);
    return rank === undefined ? DONE : this.whileChanging(() => this.#plan(list, rank));
  }

  async #plan(list: VoterList, rank: number): Promise<Plan> {
    const { voterTable: table } = this.#parts.peers;
    const { ttlLimit, succession, rightToVote } = this.#parts.adopter;
    const { electors, isLater, dueMs } = await this.#parts.picker.wanted(list);
    if (this.#parts.adopter.list !== list) return { kind: 'retry' };
    const mayLower = rank === 0 && list.longestSeconds > FIRST_LONGEST_S;
    const limits = { longestSeconds: ttlLimit.wanted(mayLower), leaseSeconds: ttlLimit.wantedForLeases };
    const isUnfinished = succession.isClosed || ttlLimit.isPromised || rightToVote.hasLateVotes;
    // Both rounds wait for the disks, perhaps behind another write. On slow disks, rivals would time each other out.
    const electionMs =
      this.#parts.peers.latency.patienceMs('self', 2) +
      4 * Math.max(0, this.#parts.adopter.memory.disk.writeMs - NOTICEABLE_MS);
    const hasLimits = limits.longestSeconds === list.longestSeconds && limits.leaseSeconds === leaseLimitOf(list);
    const proofMs = this.#proofs.review(list);
    const mark = (proofMs === 0 || rightToVote.doubt !== undefined) && { unproven: rightToVote.doubt };
    const isOutdated = !hasLimits || table.hasOldRows || isUnfinished;
    if (electors !== undefined || isOutdated || mark)
      return { kind: 'change', rank, electionMs, before: list, change: { ...limits, ...electors, ...mark } };
    return isLater ? { kind: 'retry' } : { kind: 'later', ms: Math.min(proofMs, mayLower ? UNUSED_MS / 2 : dueMs) };
  }

  /** Raises the list's limits to allow a hold of `seconds`. Resolves with whether the list then allows it. */
  async allow(seconds: number, isLease: boolean): Promise<boolean> {
    const { clock, rng } = this.#parts;
    const endMs = clock.monotonicMs() + VOTE_TIMEOUT_MS;
    const allows = (list: VoterList | undefined): boolean =>
      list !== undefined && (isLease ? leaseLimitOf(list) : list.longestSeconds) >= seconds;
    // Another change of the list may get in the way, so try more than once.
    for (
      let { list } = this.#parts.adopter;
      list && !allows(list) && clock.monotonicMs() < endMs;
      { list } = this.#parts.adopter
    ) {
      const longestSeconds = Math.max(list.longestSeconds, longestFor(seconds));
      const change = { longestSeconds, ...(isLease && { leaseSeconds: longestFor(seconds) }) };
      this.#raising ??= this.change(list, change).finally(() => {
        this.#raising = undefined;
      });
      await this.#raising;
      if (!allows(this.#parts.adopter.list)) await clock.sleep(AGAIN_MS * rng.next());
    }
    return allows(this.#parts.adopter.list);
  }

  /**
   * Answers a non-voting volunteer that tries to elect the next list. All it may get is a higher TTL limit, which any
   * client can ask for. This node raises that limit itself. Its promise binds it to nothing, and it accepts no list, so
   * the volunteer never has a majority.
   */
  async receiveWish(
    { after, ballot, next }: QuestionOf<'succeed'>,
    maxSeconds: number,
  ): Promise<ReplicaReply<'succeed'>> {
    const before = this.#parts.adopter.list;
    if (before !== undefined && compareLists(before, after) === 0 && isIn(before.voters, this.#parts.peers.self)) {
      if (next === undefined) return { op: 'succeed', promised: ballot };
      await this.allow(Math.min(next.longestSeconds, maxSeconds), false);
      await this.allow(Math.min(leaseLimitOf(next), maxSeconds), true);
    }
    const { list } = this.#parts.adopter;
    return { op: 'succeed', ...(list && { list }) };
  }

  /**
   * Reports this node as changing the list while `work` runs. Stopping nodes wait, because `work` may count on them.
   */
  whileChanging<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#parts.adopter.changes++;
    return work().finally(() => this.#parts.adopter.changes--);
  }

  /** @param mayStartEra whether to start a new era if that is the only way to replace the list */
  async change(before: VoterList, change: ListChange, mayStartEra = false): Promise<void> {
    const { succession } = this.#parts.adopter;
    const voters = (change.voters ?? before.voters).map((voter) => this.#parts.peers.voterTable.marked(voter));
    const { longestSeconds = before.longestSeconds, leaseSeconds: lease = leaseLimitOf(before) } = change;
    // The voters may refuse to lower the limit for claims.
    const isLower = lease < Math.max(longestSeconds, before.longestSeconds);
    const leaseSeconds = isLower ? lease : undefined;
    const next = { ...before, ...change, leaseSeconds, voters, number: before.number + 1, former: before.voters };
    const writtenOff = this.#parts.picker.writtenOff(before);
    // A sole voter needs nobody's vote, so it wouldn't notice that its saved list is outdated. Ask the members first.
    if (before.voters.length === 1 && !isIn(before.voters, this.#parts.peers.self)) await this.#search.askAround();
    let election = await succession.decide(before, next, { writtenOff });
    if (election.kind === 'short' && mayStartEra && (await this.#isLastResort(before, election.isComplete))) {
      election = await succession.decide(before, next, { writtenOff, isForced: true });
    }
    if (election.kind === 'decided') return this.#search.announce(election.list);
    // The change may have failed because some voters never received the current list, so resend it.
    for (const node of this.#parts.peers.voterTable.nodesOf(electorsOf(before)))
      if (typeof node === 'object') void this.#search.askOnce(node);
  }

  /** Whether every running member has had a chance to report a later list than `list`. */
  async #isLastResort(list: VoterList, haveVotersAnswered: boolean): Promise<boolean> {
    const nowMs = this.#parts.clock.monotonicMs();
    if (this.#short?.list !== list) this.#short = { list, sinceMs: nowMs };
    const isLate = nowMs - this.#short.sinceMs >= PATIENCE_MS;
    const haveAllAnswered = (await this.#search.askAround()) && haveVotersAnswered;
    return this.#parts.adopter.list === list && (haveAllAnswered || isLate);
  }
}
