// One attempt of a proposal, in two rounds. The first round asks a majority to promise a ballot. Their answers show the
// key's state. That state and the caller's plan (`Proposal.plan`) decide the phase of the second round.
//
// | phase      | entered if                             | the voters accept         | a majority leads to    |
// | ---------- | -------------------------------------- | ------------------------- | ---------------------- |
// | restoring  | a plain write has replaced a live lock | the lock again            | another attempt        |
// | confirming | an earlier attempt's value has won     | the key's state again     | `changed`              |
// | changing   | the plan has a change                  | the new value or deletion | `changed`              |
// | keeping    | it has none, or there is an obstacle   | the key's state again     | `kept` or the obstacle |
// | ended      | the answers aren't enough to go on     | nothing                   |                        |
//
// The first row that applies wins, but each check on the way can lead to `ended`. An obstacle is a reason to make no
// change, such as a passed deadline.
// `keeping` needs no vote if the state is known to be decided, and deletes a value that has expired.
//
// Any phase may find that it needs another attempt before it sends anything, for example to get the value's bytes. If a
// round gets no majority, the attempt ends with the reason. `src/consensus/README.md` explains fences and blocks.

import { majorityOf } from '../../basics/majority.js';
import { compareReadings, isDeletion, isLock, isShareable } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { holdOf, KEEP_TTL } from '../../wire/conditional-change.js';
import {
  type Ballot,
  type Decided,
  entryOf,
  holdLeftMs,
  isLive,
  isLockUnder,
  MAX_FORMER,
  type Told,
  type VoteStep,
} from '../../wire/votes.js';
import { isOutdatedLock, replacedLockMs, withHoldOf } from '../memory/replaced-locks.js';
import { REMEMBERED_MS } from '../memory/retention.js';
import { standingOfLock, stateWithoutLocks } from './counted-locks.js';
import {
  adopted,
  expiresBetween,
  hasExpired,
  hasReplacedLock,
  hasUnsettledValue,
  isSame,
  type KeyState,
  lacksBytes,
  lineageOf,
  stateOf,
} from './key-state.js';
import { inheriting, nextDeletion, nextValue, type Position } from './next-value.js';
import type { OwnValue } from './own-values.js';
import type { PollOutcome } from './polls.js';
import { needsVote, type Present, type ProposalResult } from './proposal.js';
import { type Again, type Change, type ProposalState, presentOf } from './proposal-state.js';
import { Receipts } from './receipts.js';

/** A lock may expire this long after the fence that was promised for it. Voters keep a fence for twice as long. */
const FENCE_SLACK_MS = REMEMBERED_MS / 2;

/** A result ends the proposal. A string asks `Decider` for another attempt, and says why. */
type Outcome = ProposalResult | Again;

type Phase =
  | { readonly name: 'restoring'; readonly found: KeyState }
  | { readonly name: 'confirming'; readonly found: KeyState; readonly own: OwnValue }
  | { readonly name: 'changing'; readonly change: Change }
  | { readonly name: 'keeping'; readonly found: KeyState; readonly present: Present; readonly receipts: Receipts }
  | { readonly name: 'ended'; readonly outcome: Outcome };

/** A majority's answers to a `prepare`. */
interface Promises {
  readonly prepare: VoteStep;
  /** When the voters were asked. */
  readonly askedMs: number;
  readonly told: readonly Told[];
}

export async function attempt(state: ProposalState): Promise<Outcome> {
  const { ports, polls, lessons } = state;
  const ballot = state.ballotAbove(lessons.above);
  const { list } = polls;
  const askedMs = ports.clock.nowMs();
  const prepare = prepareStep(state, ballot);
  const asking = polls.ask(prepare, { isData: lessons.passesBlocks, fullVoters: lessons.fullVoters });
  const answer = state.heard(await asking, list);
  if ((answer.kind === 'full' || answer.kind === 'unsaved') && !state.mayTakeEffect) return { kind: answer.kind };
  if (answer.kind === 'waiting' && !state.mayTakeEffect) return answer;
  if (answer.kind !== 'majority') return answer.kind;
  // Start over if the list changed, because new voters learn accepted values but not promises.
  if (polls.list !== list) return 'at-once';
  return new SecondRound(state, { prepare, askedMs, told: answer.told }).run();
}

/**
 * Announces the value's expiry, so that voters that can't save it say so before any voter has accepted the value.
 * Otherwise the outcome would be unknown.
 */
function prepareStep({ ports, key, proposal, lessons, mayTakeEffect }: ProposalState, ballot: Ballot): VoteStep {
  const nowMs = ports.clock.nowMs();
  const withValue = lessons.needsValue;
  const fenceMs = lessons.lockSeconds && nowMs + lessons.lockSeconds * 1000;
  const { ttlSeconds } = proposal;
  if (ttlSeconds === undefined || mayTakeEffect) return { kind: 'prepare', key, ballot, withValue, fenceMs };
  const holdSeconds = holdOf(ttlSeconds, proposal.holdSeconds);
  const expiresAtMs = nowMs + ttlSeconds * 1000;
  const decided = { version: ballot, former: [], ttlSeconds, holdSeconds, expiresAtMs, untilMs: expiresAtMs };
  return { kind: 'prepare', key, ballot, withValue, fenceMs, decided };
}

function ended(outcome: Outcome): Phase {
  return { name: 'ended', outcome };
}

/** Continues an attempt once a majority has promised its ballot. */
class SecondRound {
  readonly #state: ProposalState;
  readonly #clock: ClusterClock;
  readonly #promises: Promises;
  readonly #ballot: Ballot;
  /** The longest block among the answers. */
  readonly #blockedMs: number;
  /** The latest cluster time at which one of these voters may have lost decisions. */
  readonly #lossMs: number;
  /** The latest fence among the answers. */
  readonly #fenceMs: number | undefined;

  constructor(state: ProposalState, promises: Promises) {
    const { told, prepare } = promises;
    this.#state = state;
    this.#clock = state.ports.clock;
    this.#promises = promises;
    this.#ballot = prepare.ballot;
    this.#blockedMs = Math.max(...told.map(({ waitMs = 0 }) => waitMs));
    this.#lossMs = Math.max(state.polls.list?.era.sinceMs ?? 0, ...told.map(({ lossMs = 0 }) => lossMs));
    this.#fenceMs = Math.max(...told.map(({ fenceMs = 0 }) => fenceMs)) || undefined;
  }

  async run(): Promise<Outcome> {
    const phase = this.#choosePhase();
    switch (phase.name) {
      case 'restoring':
        return this.#restoreLock(phase.found);
      case 'confirming':
        return (await this.#confirm(phase.found)) ?? this.#state.resultOf(phase.own);
      case 'changing':
        return this.#change(phase.change);
      case 'keeping':
        return this.#keep(phase.found, phase.present, phase.receipts);
      case 'ended':
        return phase.outcome;
    }
  }

  #choosePhase(): Phase {
    const found = this.#withTrueExpiry(stateOf(this.#promises.told));
    if (hasReplacedLock(found, this.#clock.nowMs()))
      return this.#state.polls.countsLocks ? this.#phaseByCount() : { name: 'restoring', found };
    const lost = this.#lostIn(found);
    return lost === undefined ? this.#phaseFor(found) : this.#phaseWithoutBytes(lost);
  }

  /**
   * If a voter's clock has stood still, its vote for a lock can outlast the fences of the votes that have outranked it.
   * So a replaced lock has expired if the cluster time says so, and some voter has no fence. Neither would be enough alone.
   */
  #withTrueExpiry(found: KeyState): KeyState {
    const { told, askedMs } = this.#promises;
    const { decided: lock, newest } = found;
    if (!isLockUnder(lock, newest?.version) || told.every(({ fenceMs }) => fenceMs !== undefined)) return found;
    const isOver = this.#clock.sinceMs(lock.version.ms) > lock.ttlSeconds * 1000 + FENCE_SLACK_MS;
    return isOver ? { ...found, decided: { ...lock, expiresAtMs: Math.min(lock.expiresAtMs, askedMs) } } : found;
  }

  /** Only for 0.10.0: see `counted-locks`. */
  #phaseByCount(): Phase {
    const { told } = this.#promises;
    const standing = standingOfLock(told, majorityOf(this.#state.voterCount));
    if (standing === 'in force') return { name: 'restoring', found: stateOf(told) };
    return this.#phaseFor(standing === 'void' ? stateWithoutLocks(told) : stateOf(told));
  }

  /** Returns the last decision if no voter has its bytes, as after a jump of the clock or a crash of most voters. */
  #lostIn(found: KeyState): Decided | undefined {
    const { ports, key, proposal, lessons, mayTakeEffect, voterCount } = this.#state;
    const { decided, newest } = found;
    const haveAllAnswered = this.#promises.told.length === voterCount;
    const mayGiveUp = haveAllAnswered && lessons.needsValue && !proposal.isConcluding && !mayTakeEffect;
    if (!mayGiveUp || !decided || decided !== newest) return undefined;
    const nowMs = this.#clock.nowMs();
    // A reply may have had no room for the stored bytes, beside those of a vote that was then hidden.
    const isStored = ({ held }: Told): boolean =>
      !!held && isSame(held.version, decided.version) && isLive(held, nowMs);
    if (this.#promises.told.some(isStored)) return undefined;
    const isLost = lacksBytes(found, nowMs) && !ports.registers.withValue(key, decided).bytes;
    return isLost ? decided : undefined;
  }

  #phaseWithoutBytes(lost: Decided): Phase {
    const { readsValue, isToBeTold } = this.#state.proposal;
    const waitMs = holdLeftMs(lost, this.#clock.nowMs());
    // The stored copies of a value may simply expire a little before its votes.
    if (waitMs > REMEMBERED_MS && (readsValue || isToBeTold)) return ended({ kind: 'lost', waitMs });
    // A lost value counts as expired, unless somebody may hold it.
    const decided = waitMs > 0 ? lost : { ...lost, expiresAtMs: this.#promises.askedMs };
    return this.#phaseFor({ decided, isAgreed: false, newest: decided });
  }

  /** Looks for the proposal's earlier values in the key's state, and otherwise asks its plan what to do. */
  #phaseFor(found: KeyState): Phase {
    const { ports, key, proposal, lessons, ownValues } = this.#state;
    const { decided, newest } = found;
    const fate = ownValues.fateIn(found);
    if (fate.kind === 'unknown') return ended({ kind: 'unknown' });
    if (fate.kind === 'won') return { name: 'confirming', found, own: fate.own };

    const nowMs = this.#clock.nowMs();
    if (expiresBetween(newest, this.#promises.askedMs, nowMs) && !isSame(newest.version, lessons.expired)) {
      lessons.expired = newest.version;
      return ended('at-once');
    }
    const present = presentOf(ports, key, newest, proposal, nowMs);
    if (present === 'no-bytes') return ended(this.#retryWithValue());

    const receipts = new Receipts(decided, this.#clock.clusterMs(), this.#lossMs);
    const isUndecided = newest === decided && !found.isAgreed;
    const plan = lessons.obstacle ? 'keep' : proposal.plan(present, this.#blockedMs, receipts, isUndecided);
    const heldMs = replacedLockMs(decided, newest, nowMs);
    if (this.#state.isChange(plan, present !== undefined || heldMs > 0)) {
      lessons.obstacle = this.#obstacleToChange(heldMs);
      if (lessons.obstacle === undefined) return { name: 'changing', change: { newest, present, plan, receipts } };
    }
    return { name: 'keeping', found, present, receipts };
  }

  /** @param heldMs how much longer somebody may hold a lock that a plain write has replaced */
  #obstacleToChange(heldMs: number): ProposalResult | undefined {
    const { isForced, untilMs } = this.#state.proposal;
    if (heldMs > 0 && !isForced) return { kind: 'lost', waitMs: heldMs };
    return this.#clock.isPast(untilMs) ? { kind: 'late' } : undefined;
  }

  /**
   * Puts the lock back, under a version above the plain write's. That write wasn't confirmed: the fence made its origin
   * ask the voters first, and a vote in its favour would now outrank the lock.
   */
  async #restoreLock({ decided: lock, newest: plain }: KeyState): Promise<Again> {
    if (lock?.bytes === undefined || plain === undefined) return this.#retryWithValue();
    if (!this.#mayFollow(plain)) return 'at-once';
    const position = this.#positionAfter({ ...lock, untilMs: Math.max(lock.untilMs, plain.untilMs) });
    const value = { bytes: lock.bytes, ttlSeconds: KEEP_TTL, holdSeconds: lock.holdSeconds, isLock: true } as const;
    const restored = nextValue(position, value, this.#state.self.id);
    const votes = await this.#accept(inheriting(restored, lock), true);
    if (votes.kind !== 'majority') return votes.kind;
    this.#state.finished = entryOf(this.#state.key, restored);
    return 'at-once';
  }

  /** Asks the voters to accept the key's current state again under this ballot. Returns `undefined` on success. */
  async #confirm(found: KeyState): Promise<Again | undefined> {
    const { key, lessons, ownValues } = this.#state;
    if (this.#mayEraseClaim(found)) return this.#retryWithoutBlocked();
    const restated = this.#restated(found);
    const own = ownValues.copyOf(restated);
    const whole = own ?? restated;
    const needsValue = whole !== undefined && whole.bytes === undefined && isLive(whole, this.#clock.nowMs());
    if (needsValue && !lessons.needsValue) return this.#retryWithValue();
    const votes = await this.#accept(whole);
    if (votes.kind !== 'majority') return votes.kind;
    const isStorable = whole !== undefined && (whole.bytes !== undefined || isDeletion(whole.version));
    if (isStorable && own === undefined) this.#state.finished = entryOf(key, whole);
    return undefined;
  }

  /**
   * Returns what to accept in order to confirm the last decision. A write confirms a deletion with a new one. The store
   * then records that lower ballots have lost, so the voters can forget the key.
   *
   * A stored entry may stand for a later decision that its voter has forgotten. Unless a majority has stored it,
   * accepting the older state would erase that decision on the voters that have only accepted it. Nor may
   * the older state erase a claim that blocked voters have missed. And a replaced lock must gain no votes, because
   * `counted-locks` would take it to be in force.
   */
  #restated({ decided, newest, isPartlyStored }: KeyState): Decided | undefined {
    const isRecent = decided !== undefined && this.#clock.sinceMs(decided.version.ms) < REMEMBERED_MS / 2;
    const isAtRisk = (isPartlyStored && !isRecent) || (this.#mayMissClaim && newest !== decided);
    if (newest && ((isAtRisk && !isShareable(newest.version)) || isOutdatedLock(decided, newest.version)))
      return inheriting(withHoldOf(decided, adopted(newest), this.#clock.nowMs()), decided);
    const isDeleted = decided !== undefined && decided === newest && isDeletion(decided.version);
    return isDeleted && !needsVote(this.#state.proposal) ? this.#deletionAfter(decided) : decided;
  }

  async #change(change: Change): Promise<Outcome> {
    const state = this.#state;
    const { lessons } = state;
    const { newest, present, plan, receipts } = change;
    if (!this.#mayFollow(newest)) return 'at-once';
    const step = state.acceptStep(this.#ballot, change, MAX_FORMER, this.#fenceMs);
    const { decided, keepsExpiry } = step;

    const grantsHold = plan !== 'nothing' && !plan.keepsHold && holdLeftMs(decided, this.#clock.nowMs()) > 0;
    if (this.#mayMissClaim && grantsHold) return this.#retryWithoutBlocked();
    if (state.isTooLong(decided)) {
      lessons.obstacle = { kind: 'too-long', seconds: decided.holdSeconds ?? decided.ttlSeconds };
      return state.mayTakeEffect ? 'at-once' : lessons.obstacle;
    }
    const promisedFenceMs = this.#promises.prepare.fenceMs ?? 0;
    if (isLock(decided.version) && decided.expiresAtMs > promisedFenceMs + FENCE_SLACK_MS) {
      lessons.lockSeconds = decided.ttlSeconds;
      return 'at-once';
    }

    state.ownValues.add({ decided, former: present, receipts });
    const votes = await this.#accept(decided, keepsExpiry);
    if (votes.kind === 'majority') return state.win(step, change, votes.holders);
    if (votes.kind === 'full') lessons.obstacle = { kind: 'full' };
    return votes.kind;
  }

  /**
   * Makes sure that the current state is decided before reporting it, so that a later read can't return something
   * older.
   */
  async #keep(found: KeyState, present: Present, receipts: Receipts): Promise<Outcome> {
    const { proposal, lessons } = this.#state;
    const { decided, isAgreed, newest, isPartlyStored } = found;
    const isWhole = present === undefined || newest?.bytes !== undefined;
    if (proposal.isToBeTold && !isWhole) return this.#retryWithValue();

    const nowMs = this.#clock.nowMs();
    const gone = hasEnded(found, nowMs) && !proposal.isConcluding ? this.#deletionAfter(decided) : undefined;
    const version = gone?.version ?? newest?.version;
    const lineage = lineageOf(decided);
    const verdict = lessons.obstacle ?? { kind: 'kept', present, version, lineage, receipts, isPartlyStored };
    const isCertain = newest !== decided || (isAgreed && !hasExpired(decided, nowMs));
    if (isCertain && !this.#mustVote(found) && !receipts.hasFound) return verdict;
    if (gone === undefined) return (await this.#confirm(found)) ?? verdict;

    if (this.#mayEraseClaim(found)) return this.#retryWithoutBlocked();
    // This deletion isn't announced, because watchers would take the expiry for a delete.
    const votes = await this.#accept(gone);
    return votes.kind === 'majority' ? verdict : votes.kind;
  }

  /** If no voter has a value to announce, a recall's vote would only leave a register that can't be forgotten. */
  #mustVote(found: KeyState): boolean {
    const { proposal, mayTakeEffect } = this.#state;
    if (mayTakeEffect || proposal.isConcluding || proposal.isRepeat) return true;
    if (hasUnsettledValue(found, this.#clock.nowMs())) return true;
    return proposal.isToBeTold === true && (found.decided !== undefined || !found.isAgreed);
  }

  /** Whether this attempt has counted a blocked voter. It must then neither grant a claim nor erase one by accident. */
  get #mayMissClaim(): boolean {
    return this.#blockedMs > 0;
  }

  /**
   * Whether accepting the key's state again could erase a claim that the blocked voters have missed. A state that was
   * written under the current list is safe, because it has already replaced any such claim.
   */
  #mayEraseClaim({ newest }: KeyState): boolean {
    if (!this.#mayMissClaim) return false;
    const isOfThisList = newest !== undefined && newest.version.ms > this.#state.polls.listedMs;
    return !isOfThisList || isShareable(newest.version);
  }

  /** Whether the ballot can be the version of the next value. If not, the next attempt's ballot can. */
  #mayFollow(newest: Decided | undefined): boolean {
    const least = this.#state.leastAfter(newest);
    const isLow = compareReadings(this.#ballot, least) < 0;
    this.#state.lessons.above = isLow ? least : this.#ballot;
    return !isLow && !isShareable(this.#ballot);
  }

  /** Arranges a retry in which only voters without a block count. */
  #retryWithoutBlocked(): Again {
    this.#state.lessons.passesBlocks = false;
    return 'at-once';
  }

  /**
   * Arranges a retry that also requests the value's bytes. Backs off if they were already requested and no responding
   * voter had them.
   */
  #retryWithValue(): Again {
    const { lessons } = this.#state;
    const again = lessons.needsValue ? 'silent' : 'at-once';
    lessons.needsValue = true;
    return again;
  }

  #positionAfter(newest: Decided | undefined): Position {
    return { ballot: this.#ballot, newest, historyLength: MAX_FORMER, nowMs: this.#clock.nowMs() };
  }

  /** Builds a deletion that no call has asked for. */
  #deletionAfter(decided: Decided | undefined): Decided {
    return inheriting(nextDeletion(this.#positionAfter(decided)), decided);
  }

  #accept(decided: Decided | undefined, keepsExpiry = false): Promise<PollOutcome> {
    const { key } = this.#state;
    const step = { kind: 'accept', key, ballot: this.#ballot, decided, fenceMs: this.#fenceMs } as const;
    return this.#state.accept(keepsExpiry ? { ...step, keepsExpiry } : step);
  }
}

/** Whether the key's last state is a decision that has expired, and that nobody holds anymore. */
function hasEnded({ decided, newest }: KeyState, nowMs: number): boolean {
  return newest === decided && hasExpired(decided, nowMs) && replacedLockMs(decided, newest, nowMs) === 0;
}
