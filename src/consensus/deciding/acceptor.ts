import type { Entry } from '../../basics/entry.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { within } from '../../ports/timers.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';
import type { ReplicaReply, ReplicaRequest } from '../../wire/requests.js';
import { compareLists } from '../../wire/voter-list.js';
import {
  entryOf,
  holdLeftMs,
  type StepResult,
  VOTE_TIMEOUT_MS,
  type VoteStep,
  voteTimeoutMs,
} from '../../wire/votes.js';
import type { RightToVote } from '../learning/right-to-vote.js';
import type { ClaimsMemory } from '../memory/claims-memory.js';
import type { Registers } from '../memory/registers.js';
import type { TtlLimit } from './ttl-limit.js';

/** The results of a request's steps, or `undefined` if this node didn't vote. */
type Results = readonly StepResult[] | undefined;

/** A reply carries at most this much of receipts, because an oversized reply would be lost as a whole. */
const MAX_REPLY_RECEIPTS_CHARS = 1024 * 1024;

/** The part of `ListAdopter` that says what this node may vote on. */
interface VoterRights {
  readonly mayRead: boolean;
  readonly rightToVote: RightToVote;
  readonly ttlLimit: TtlLimit;
}

/**
 * Casts this node's votes. It checks that the node may vote on a key, waits until the value's expiry is saved in the
 * data directory, and then passes the step to `Registers`.
 */
export class Acceptor {
  /** Stores a decision that another node has committed. Set later, because the write path needs the voters. */
  onCommitted: ((entry: Entry) => void) | undefined;
  readonly #clock: ClusterClock;
  readonly #peers: Peers;
  readonly #registers: Registers;
  readonly #memory: ClaimsMemory;
  readonly #voter: VoterRights;

  constructor(clock: ClusterClock, peers: Peers, registers: Registers, memory: ClaimsMemory, voter: VoterRights) {
    this.#clock = clock;
    this.#peers = peers;
    this.#registers = registers;
    this.#memory = memory;
    this.#voter = voter;
  }

  /**
   * Votes on this node's own step. Returns `undefined` if it can't vote right now, and a promise if it must save first.
   */
  vote(step: VoteStep): StepResult | undefined | Promise<StepResult | undefined> {
    const results = this.#vote([step], 0);
    return results instanceof Promise ? results.then((saved) => saved?.[0]) : results?.[0];
  }

  /** Calls `Registers.vouch`, and starts saving the value's expiry so that the disk write overlaps the round trip. */
  vouch(step: VoteStep): boolean {
    if (!this.#voter.mayRead || this.#objectionTo(step) !== undefined || !this.#registers.vouch(step)) return false;
    this.#memory.covers([step]);
    return true;
  }

  /**
   * Saves an offer's expiry before the offer goes out, unless the disk is busy and so known to work. If another voter took
   * the offer and this voter then couldn't, the outcome would be unknown. Resolves with whether the expiry is saved.
   */
  testDisk(step: VoteStep, withinMs: number): Promise<boolean> | undefined {
    if (this.#memory.disk.hasJustWritten || this.#memory.covers([step])) return undefined;
    return this.#save([step], withinMs).then(() => this.#memory.covers([step]));
  }

  /** See `RegisterBudget.pauseMs`. */
  get pauseMs(): number {
    return this.#registers.table.budget.pauseMs;
  }

  isSaved(step: VoteStep): boolean {
    return this.#voter.mayRead && this.#memory.covers(this.#toSave([step]));
  }

  /** Records a decision that this node has proposed. */
  commit(step: VoteStep): void {
    this.#registers.commit(step);
    this.#release([step]);
  }

  /**
   * Handles a vote request. A request older than the vote timeout is ignored, because its values would expire too late.
   * If the request only looks old because the sender's clock is behind, the reply corrects that clock and the sender
   * retries.
   */
  receive(request: ReplicaRequest<'vote'>): ReplicaReply<'vote'> | Promise<ReplicaReply<'vote'>> {
    const { voterTable, members, latency } = this.#peers;
    const { list } = voterTable;
    const transitMs = this.#clock.sinceMs(request.clusterMs);
    if (transitMs > VOTE_TIMEOUT_MS && transitMs > voteTimeoutMs(latency.majorityMs)) return { op: 'vote' };
    if (list === undefined || compareLists(list, request) !== 0) {
      voterTable.doubts.add(members.get(request.from));
      return { op: 'vote', ...(list && { list }) };
    }
    const isOlder = members.get(request.from)?.protocol === PREVIOUS_PROTOCOL;
    const results = isOlder ? this.#voteForOlder(request.steps, transitMs) : this.#vote(request.steps, transitMs);
    return results instanceof Promise ? results.then(this.#reply) : this.#reply(results);
  }

  /** Only for 0.10.0. After `full`, such a node takes its call to the next voter. */
  #voteForOlder(steps: readonly VoteStep[], transitMs: number): Results | Promise<Results> {
    const isClosed = steps.map(({ kind, key }) => kind !== 'commit' && this.#registers.guard?.isClosedToOlder(key));
    const complete = (results: Results): Results => {
      const others = results?.values();
      return others && isClosed.map((is) => (is ? { kind: 'full' } : (others.next().value as StepResult)));
    };
    const results = this.#vote(
      steps.filter((_, at) => !isClosed[at]),
      transitMs,
    );
    return results instanceof Promise ? results.then(complete) : complete(results);
  }

  readonly #reply = (results: Results): ReplicaReply<'vote'> => {
    const { waitMs, cover = 'lacking' } = this.#voter.rightToVote;
    // A wait without results would block every key, although this voter may only be changing its list.
    if (results === undefined) return { op: 'vote' };
    const { pauseMs } = this;
    const reply: ReplicaReply<'vote'> =
      waitMs > 0 ? { op: 'vote', results, cover, waitMs } : { op: 'vote', results, cover };
    const paused = pauseMs > 0 ? { ...reply, pauseMs } : reply;
    const admitted = this.hasMissedWrites ? ({ ...paused, mayLack: true } as const) : paused;
    const isFull = results.some(({ kind }) => kind === 'full');
    return isFull && this.hasLearned ? { ...admitted, hasLearned: true } : admitted;
  };

  /** Whether this voter itself has learned the decisions of all earlier lists. */
  get hasLearned(): boolean {
    return this.#voter.rightToVote.hasAllDecisions;
  }

  /** Whether this voter may have had no room for a write that an earlier read has returned. */
  get hasMissedWrites(): boolean {
    return this.#peers.state.now.hasMissedWrites;
  }

  /** Returns a promise if the values' expiry times have to be saved first. */
  #vote(steps: readonly VoteStep[], transitMs: number): Results | Promise<Results> {
    if (!this.#voter.mayRead) return undefined;
    if (this.#memory.covers(this.#toSave(steps))) return this.#take(steps, transitMs);
    return this.#memory.disk.isFailing ? undefined : this.#voteOnceSaved(steps, transitMs);
  }

  /**
   * Returns the steps whose expiry must be on disk before this node answers. Commits aren't votes, so they don't wait.
   */
  #toSave(steps: readonly VoteStep[]): readonly VoteStep[] {
    return steps.filter((step) => step.kind !== 'commit' && this.#objectionTo(step) === undefined);
  }

  async #voteOnceSaved(steps: readonly VoteStep[], transitMs: number): Promise<Results> {
    const { voterTable } = this.#peers;
    const { list } = voterTable;
    await this.#save(this.#toSave(steps), VOTE_TIMEOUT_MS);
    const mayVote = voterTable.list === list && this.#voter.mayRead;
    if (mayVote && this.#memory.covers(this.#toSave(steps))) return this.#take(steps, transitMs);
    this.#release(steps);
    return undefined;
  }

  async #save(steps: readonly VoteStep[], withinMs: number): Promise<void> {
    const late = { aborted: false };
    await within(this.#clock, this.#memory.cover(steps, late), withinMs);
    late.aborted = true;
  }

  #take(steps: readonly VoteStep[], transitMs: number): Results {
    const results = steps.map((step) => {
      if (step.kind === 'commit') return this.#store(step, transitMs);
      const objection = this.#objectionTo(step);
      if (step.kind === 'offer') return this.#registers.take(step, !objection);
      const result = objection ?? this.#registers.take(step);
      const waitMs = result.kind === 'told' ? this.#voter.rightToVote.waitMsOf(step.key) : 0;
      return waitMs > 0 ? { ...result, waitMs } : result;
    });
    this.#release(steps);
    return withinReply(results);
  }

  /**
   * Stores a committed value. Subtracts the transit time from its expiry, so that all stored copies expire together.
   */
  #store(step: VoteStep, transitMs: number): StepResult {
    const decided = this.#registers.commit(step);
    if (decided === undefined) return { kind: 'declined' };
    this.onCommitted?.(entryOf(step.key, { ...decided, expiresAtMs: decided.expiresAtMs - transitMs }));
    return { kind: 'accepted' };
  }

  #objectionTo(step: VoteStep): StepResult | undefined {
    const { kind, key, ballot, decided } = step;
    const { rightToVote, ttlLimit } = this.#voter;
    const isHeld = holdLeftMs(decided, this.#clock.nowMs()) > 0;
    // A blocked voter still answers and accepts. The proposer knows from the answer that it must not grant a claim.
    const waitMs = kind === 'offer' || (kind === 'prepare' && isHeld) ? rightToVote.waitMsOf(key) : 0;
    if (waitMs > 0) return { kind: 'waiting', waitMs };
    if (!ttlLimit.allows(step)) return { kind: 'refused', promised: ballot };
    // An offer needs only half of the list, which may include no other voter that knows the earlier decisions. So this
    // voter must know them all.
    if (kind === 'offer' && (!rightToVote.knowsAll || this.#registers.isContested(key))) return { kind: 'declined' };
    return this.#memory.disk.isFailing && kind !== 'accept' && isHeld ? { kind: 'unsaved' } : undefined;
  }

  /** Removes keys from the journal if their long-lived value was replaced, or was announced but never accepted. */
  #release(steps: readonly VoteStep[]): void {
    for (const { kind, key, decided } of steps) {
      if (kind !== 'accept' && decided === undefined) continue;
      const register = this.#registers.table.get(key);
      if (register === undefined) this.#memory.release({ key });
      else if (kind !== 'prepare') this.#memory.release(register);
    }
  }
}

/** Withholds the answers that don't fit. Their proposers ask again. */
function withinReply(results: readonly StepResult[]): readonly StepResult[] {
  let chars = 0;
  return results.map((result) => {
    const own = (result.kind === 'told' && result.decided?.receipts?.length) || 0;
    chars += own;
    return own > 0 && chars > MAX_REPLY_RECEIPTS_CHARS ? { kind: 'declined' } : result;
  });
}
