// This folder decides one key. Say A, B and C vote, and clients of A and C claim the same lock:
//
// 1. A asks all three to promise its ballot 5. A and B do, and say that the key is free.
// 2. A asks them to accept "A holds it". A and B do. That is a majority, so A's client has the lock.
// 3. C has heard none of this, and asks for promises to its ballot 6. Any majority includes A or B, so C learns
//    "A holds it". Its condition fails, and its client gets 412.
//
// If C's request reaches B between steps 1 and 2, B and C refuse ballot 5. A then starts again with a higher ballot.

import type { Entry } from '../../basics/entry.js';
import { compareVersions } from '../../basics/version.js';
import type { Self } from '../../gossip/peers/self.js';
import { backoffMs } from '../../ports/backoff.js';
import type { KeyVersion } from '../../wire/requests.js';
import { lookAt } from '../../wire/votes.js';
import { attempt } from './attempt.js';
import {
  expiresBetween,
  hasExpired,
  hasReplacedLock,
  hasUnsettledValue,
  type KeyState,
  lineageOf,
  stateOf,
} from './key-state.js';
import { offer } from './offer.js';
import type { Polls } from './polls.js';
import { needsVote, type Proposal, type ProposalResult, type WonVote } from './proposal.js';
import { type DeciderPorts, ProposalState, presentOf } from './proposal-state.js';
import { Receipts } from './receipts.js';

/** Backoff between attempts, since other proposers may be competing for the key. */
const PAUSE = { baseMs: 2, capMs: 200 } as const;
/** Caps the wait for a rival. A longer attempt was stalled, so it doesn't show how long the rival needs. */
const MAX_RIVAL_MS = 500;
/** The limit on slow links, in round trips. An attempt has two rounds, and each may wait for the batch before it. */
const MAX_RIVAL_ROUND_TRIPS = 4;

/**
 * The backoff grows by a millisecond for this many bytes of the value. Each attempt encodes the value again for every
 * voter, so quick retries would fill memory and the queues to the voters.
 */
const PAUSE_BYTES_PER_MS = 32 * 1024;

/** Replicates a decided value or deletion. If it returns a promise, the verdict is delayed until that resolves. */
type OnDecided = (entry: Entry, vote?: WonVote) => Promise<unknown> | undefined;

/**
 * The CASPaxos proposer. It asks a majority of the voters for their last accepted value, applies the change to it, and
 * asks a majority to accept the result. Unfinished proposals from other nodes are completed or aborted first. `Polls`
 * carries the messages, and `Registers` is the acceptor on each voter.
 *
 * A voter usually knows the key's state already. On a short list it first offers the change, which takes one round.
 */
export class Decider {
  readonly #ports: DeciderPorts;
  readonly #self: Self;
  readonly #polls: Polls;
  readonly #timeoutMs: number;
  readonly #onDecided: OnDecided;

  constructor(ports: DeciderPorts, self: Self, polls: Polls, timeoutMs: number, onDecided: OnDecided) {
    this.#ports = ports;
    this.#self = self;
    this.#polls = polls;
    this.#timeoutMs = timeoutMs;
    this.#onDecided = onDecided;
  }

  /**
   * Runs a proposal, retrying until it is decided or times out. Run only one per key at a time, since concurrent
   * proposals just delay each other. Never rejects.
   *
   * @param isLikelyKept whether to start with `keepWithoutVote`, because the proposal has probably lost a race
   */
  async decide(key: string, proposal: Proposal, isLikelyKept = false): Promise<ProposalResult> {
    const { clock } = this.#ports;
    const pauseMs = this.#pauseBefore(key, proposal);
    if (pauseMs > 0) await clock.sleep(pauseMs);
    if (clock.isPast(proposal.untilMs)) return { kind: 'late' };
    const state = new ProposalState(this.#ports, this.#self, this.#polls, key, proposal);
    const deadlineMs = clock.monotonicMs() + this.#timeoutMs;
    const { list } = this.#polls;
    let shortcut = isLikelyKept ? this.keepWithoutVote(key, proposal) : offer(state);
    for (let attempts = 0; !proposal.endsWithList || this.#polls.list === list; attempts++) {
      const startMs = clock.monotonicMs();
      const verdict = (shortcut && (await shortcut)) ?? (await attempt(state));
      if (typeof verdict === 'object') return this.#told(state, verdict);
      const nowMs = clock.monotonicMs();
      if (state.isOutOfTime(deadlineMs - nowMs)) return state.giveUp(verdict);
      if (verdict !== 'at-once') await this.#pause(state, attempts, verdict === 'refused', nowMs - startMs);
      shortcut = verdict === 'refused' ? this.#afterLoss(key, proposal, state) : undefined;
    }
    return state.giveUp();
  }

  /** Slows down the votes that need a new register, while the voters are short of memory for them. */
  #pauseBefore(key: string, { untilMs = Number.POSITIVE_INFINITY }: Proposal): number {
    const { clock, registers } = this.#ports;
    const { pauseMs } = this.#polls;
    if (pauseMs === 0 || registers.look(key).accepted !== undefined) return 0;
    return Math.min(pauseMs, Math.floor((untilMs - clock.clusterMs()) / 2));
  }

  /** @param tookMs the duration of the attempt. If it was refused, its rival needs about as long to finish */
  async #pause(state: ProposalState, attempts: number, isRefused: boolean, tookMs: number): Promise<void> {
    const { rng, clock } = this.#ports;
    const { valueBytes, mayTakeEffect } = state;
    // Other proposers soon push an open attempt out of the key's history, so don't give them much time.
    const pauseMs = backoffMs(rng, isRefused && mayTakeEffect ? 0 : attempts, PAUSE);
    const maxRivalMs = Math.max(MAX_RIVAL_MS, MAX_RIVAL_ROUND_TRIPS * this.#polls.roundTripMs);
    const rivalMs = isRefused ? Math.min(tookMs, maxRivalMs) * (0.5 + 1.5 * rng.next()) : 0;
    const endMs = clock.monotonicMs() + Math.max(pauseMs, rivalMs) + Math.floor(valueBytes / PAUSE_BYTES_PER_MS);
    // A look disturbs nobody, so a distant proposer uses its long pause to find out whether its attempt has won.
    while (state.mayTakeEffect && isRefused && endMs - clock.monotonicMs() > PAUSE.capMs) {
      const [own] = await Promise.all([state.lookForOwn(), clock.sleep(PAUSE.capMs)]);
      if (own !== undefined) return;
    }
    await clock.sleep(Math.max(0, endMs - clock.monotonicMs()));
  }

  /** Tries to end a proposal that was refused, without competing for the key again. */
  async #afterLoss(key: string, proposal: Proposal, state: ProposalState): Promise<ProposalResult | undefined> {
    const changed = state.mayTakeEffect ? await state.lookForOwn() : undefined;
    if (changed !== undefined) return changed;
    // Busy voters mean that there was no race, so another proposer would do no better.
    if (!state.isBusy && proposal.onRefused?.(state.mayTakeEffect) === 'give-up')
      return { kind: state.mayTakeEffect ? 'unknown' : 'late' };
    return state.mayTakeEffect ? undefined : this.keepWithoutVote(key, proposal.afterLoss ?? proposal);
  }

  #told({ finished, won }: ProposalState, verdict: ProposalResult): ProposalResult | Promise<ProposalResult> {
    if (finished !== undefined) void this.#onDecided(finished);
    const spreading = verdict.kind === 'changed' ? this.#onDecided(verdict.entry, won) : undefined;
    return spreading?.then(() => verdict) ?? verdict;
  }

  /**
   * Settles a proposal with a `look`, if its plan leaves the current value unchanged. Otherwise returns `undefined`.
   * Unlike a `prepare`, a `look` outranks no ballot, so the losers of a race don't delay each other or the winner.
   */
  async keepWithoutVote(key: string, proposal: Proposal): Promise<ProposalResult | undefined> {
    if (needsVote(proposal)) return undefined;
    const seen = await this.look(key, proposal.isData, proposal.isSmall);
    if (seen === undefined) return undefined;
    const { decided, newest, isPartlyStored } = seen;
    const present = presentOf(this.#ports, key, newest, proposal);
    if (present === 'no-bytes') return undefined;
    const receipts = new Receipts(decided, this.#ports.clock.clusterMs());
    if (proposal.plan(present, 0, receipts) !== 'keep' || receipts.hasFound) return undefined;
    return { kind: 'kept', present, version: newest?.version, lineage: lineageOf(decided), receipts, isPartlyStored };
  }

  /** Whether some voter's store has this version of the key, or a later one. */
  async isStored({ key, version }: KeyVersion): Promise<boolean> {
    const outcome = await this.#polls.ask(lookAt(key), { isData: true });
    const stored =
      outcome.kind === 'majority' ? outcome.told.map((each) => (each.isDecided ? each.decided : each.held)) : [];
    return stored.some((each) => each !== undefined && compareVersions(each.version, version) >= 0);
  }

  /**
   * Reads the key's state in one round trip, without changing anything. Returns `undefined` if only a full vote can
   * tell.
   *
   * @param isData true if the read must also work while voters wait for old claims to expire
   */
  async look(key: string, isData = false, withValue = false): Promise<KeyState | undefined> {
    const { clock } = this.#ports;
    const askedMs = clock.nowMs();
    const outcome = await this.#polls.ask(withValue ? { ...lookAt(key), withValue } : lookAt(key), { isData });
    if (outcome.kind !== 'majority') return undefined;
    const state = stateOf(outcome.told);
    const { decided, isAgreed, newest } = state;
    const nowMs = clock.nowMs();
    if (expiresBetween(newest, askedMs, nowMs)) return undefined;
    if (hasReplacedLock(state, nowMs) || hasUnsettledValue(state, nowMs)) return undefined;
    const hasEnded = hasExpired(decided, nowMs);
    return newest !== decided || (isAgreed && !hasEnded) ? state : undefined;
  }
}
