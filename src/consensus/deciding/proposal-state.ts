// One proposal, across all its attempts. `Decider` runs the attempts: first an `offer` if it can, then one `attempt`
// after another. This file holds what they share, and what each has learned for the next.
//
// | standing  | event                                                | next standing |
// | --------- | ---------------------------------------------------- | ------------- |
// | no-effect | it asks the voters to accept a value of its own      | in-doubt      |
// | in-doubt  | the key's history has gone on without its value      | no-effect     |
// | in-doubt  | a majority accepts its value                         | won           |
// | in-doubt  | the key's history has its value                      | won           |
//
// A proposal starts with no effect. The standing decides what the client hears if time runs out: either that nothing
// has changed, or that the outcome is unknown. For the same reason, a proposal in doubt can't end at an obstacle such as
// full voters. It must first get the key's state decided without its value.

import type { Entry } from '../../basics/entry.js';
import { majorityOf } from '../../basics/majority.js';
import { type ClockReading, isDeletion, isShareable, readingAfter, type Version } from '../../basics/version.js';
import type { Self } from '../../gossip/peers/self.js';
import { assertionsOf } from '../../ports/assertions.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Ports } from '../../ports/ports.js';
import { KEEP_TTL } from '../../wire/conditional-change.js';
import { holdLimitOf, type VoterList } from '../../wire/voter-list.js';
import {
  type Ballot,
  type Decided,
  entryOf,
  isLive,
  LOWEST,
  lookAt,
  NO_CHANGE_SUFFIX,
  type VoteStep,
  withReceipts,
} from '../../wire/votes.js';
import type { Registers } from '../memory/registers.js';
import { hasReplacedLock, stateOf } from './key-state.js';
import { nextDeletion, nextValue } from './next-value.js';
import { type OwnValue, OwnValues } from './own-values.js';
import type { FullVoters, PollOutcome, Polls } from './polls.js';
import type { Present, Proposal, ProposalResult, ProposedValue, WonVote } from './proposal.js';
import type { Receipts } from './receipts.js';
import type { VoterLink } from './voter-links.js';

export interface DeciderPorts extends Pick<Ports, 'rng' | 'assertions'> {
  readonly clock: ClusterClock;
  readonly registers: Pick<Registers, 'look' | 'withValue'>;
}

/** Why another attempt is needed. `at-once` means retry without backoff. */
export type Again = PollOutcome['kind'] | 'at-once';

/** What an attempt has decided to do with the state that it found. */
export interface Change {
  readonly newest: Decided | undefined;
  readonly present: Present;
  readonly plan: Exclude<ProposedValue, 'keep'>;
  readonly receipts: Receipts;
}

/** What a failed attempt passes on to the next. */
interface Lessons {
  /** The next ballot must be higher than this. */
  above: ClockReading | undefined;
  /** Whether the voters must send the value's bytes. */
  needsValue: boolean;
  /** Whether the answers of blocked voters count. */
  passesBlocks: boolean;
  /** Set if too few voters had room for a value. The next attempt then needn't finish a vote that can never succeed. */
  fullVoters: FullVoters | undefined;
  /** See `Proposal.lockSeconds`. */
  lockSeconds: number | undefined;
  /** The value that expired during an earlier attempt. */
  expired: Version | undefined;
  /** Set once the proposal may ask for no further value. It becomes the result, unless an earlier attempt has won. */
  obstacle: ProposalResult | undefined;
}

export class ProposalState {
  readonly ports: DeciderPorts;
  readonly self: Self;
  readonly polls: Polls;
  readonly key: string;
  readonly proposal: Proposal;
  readonly ownValues: OwnValues;
  readonly lessons: Lessons;
  /** Another proposer's unfinished write, if this proposal completed one. */
  finished: Entry | undefined;
  /** The vote that decided this proposal's value, unless a later attempt or a look found out about it. */
  won: WonVote | undefined;
  /** The size of the value that the voters were last asked to accept. */
  valueBytes = 0;
  /** The success that `lookForOwn` has found. The key's history may soon lose it. */
  #found: ProposalResult | undefined;
  #isBusy = false;

  constructor(ports: DeciderPorts, self: Self, polls: Polls, key: string, proposal: Proposal) {
    this.ports = ports;
    this.self = self;
    this.polls = polls;
    this.key = key;
    this.proposal = proposal;
    this.ownValues = new OwnValues(ports.clock);
    this.lessons = {
      above: undefined,
      needsValue: proposal.isSmall === true,
      passesBlocks: proposal.isData === true,
      fullVoters: undefined,
      lockSeconds: proposal.lockSeconds,
      expired: undefined,
      obstacle: undefined,
    };
  }

  get standing(): 'no-effect' | 'in-doubt' | 'won' {
    if (this.won !== undefined || this.#found !== undefined) return 'won';
    return this.ownValues.isEmpty ? 'no-effect' : 'in-doubt';
  }

  /** Whether a voter may have accepted one of this proposal's values, or still might. */
  get mayTakeEffect(): boolean {
    return this.standing !== 'no-effect';
  }

  /** Whether the last poll failed because the voters had no memory for the key's register. */
  get isBusy(): boolean {
    return this.#isBusy;
  }

  get voterCount(): number {
    return this.polls.list?.voters.length ?? 0;
  }

  /**
   * If the voters are busy, the call's own deadline counts too. Its client may not wait for the timeout, and would never
   * learn the reason.
   *
   * @param leftMs what is left of the timeout
   */
  isOutOfTime(leftMs: number): boolean {
    return leftMs <= 0 || (this.#isBusy && !this.mayTakeEffect && this.ports.clock.isPast(this.proposal.untilMs));
  }

  /** @param last why the last attempt failed */
  giveUp(last?: Again): ProposalResult {
    if (this.mayTakeEffect) return { kind: 'unknown' };
    if (this.#isBusy) return { kind: 'busy' };
    return { kind: last === 'lacking' || last === 'full' ? 'lacking' : 'undecided' };
  }

  /** Looks at the last decision, without a vote. Returns the result if an earlier attempt has succeeded. */
  async lookForOwn(): Promise<ProposalResult | undefined> {
    this.#found ??= await this.#lookForOwn();
    return this.#found;
  }

  async #lookForOwn(): Promise<ProposalResult | undefined> {
    const outcome = await this.polls.ask(lookAt(this.key), { isData: this.lessons.passesBlocks });
    if (outcome.kind !== 'majority') return undefined;
    const state = stateOf(outcome.told);
    const { decided, isAgreed } = state;
    if (decided === undefined || !isAgreed || hasReplacedLock(state, this.ports.clock.nowMs())) return undefined;
    const fate = this.ownValues.fateIn(state);
    if (fate.kind === 'won') return this.resultOf(fate.own);
    if (fate.kind === 'not-won') this.ownValues.dropIfOutrankedBy(decided);
    return undefined;
  }

  ballotAbove(least: ClockReading | undefined): Ballot {
    const origin = this.self.instance + (this.proposal.isConcluding ? NO_CHANGE_SUFFIX : '');
    const drawn = this.ports.clock.version(origin, least);
    // A shareable version needs the value's bytes to form a unique entity tag, and voters don't return the bytes.
    return isShareable(drawn) ? this.ports.clock.version(origin, drawn) : drawn;
  }

  /** Returns the lowest version that may follow. A fencing number is only the `ms` of a version, so `ms` must rise. */
  leastAfter(newest: Decided | undefined): ClockReading {
    const version = newest?.version ?? LOWEST;
    return this.proposal.isUnfenced ? readingAfter(version) : { ms: version.ms + 1, logical: 0 };
  }

  /** Deleting an unused key is no change, unless the proposal wants a lasting deletion. */
  isChange(plan: ProposedValue, isInUse: boolean): plan is Change['plan'] {
    return plan === 'nothing' ? isInUse || this.proposal.lastingSeconds !== undefined : plan !== 'keep';
  }

  /** @param fenceMs the key's latest fence, which every later vote carries on */
  acceptStep(ballot: Ballot, change: Change, historyLength: number, fenceMs: number | undefined): WonVote['step'] {
    const { newest, present, plan, receipts } = change;
    const position = { ballot, newest, historyLength, nowMs: this.ports.clock.nowMs() };
    const next =
      plan === 'nothing'
        ? nextDeletion(position, this.proposal.lastingSeconds)
        : nextValue(position, plan, this.self.id);
    this.proposal.sign?.(receipts, next, present);
    const decided = withReceipts(next, receipts.textAt(ballot.ms));
    const keepsExpiry = (plan !== 'nothing' && plan.ttlSeconds === KEEP_TTL) || undefined;
    return { kind: 'accept', key: this.key, ballot, decided, keepsExpiry, fenceMs };
  }

  /** Whether the value would be held for longer than the voter list allows. */
  isTooLong({ version, ttlSeconds, holdSeconds = ttlSeconds }: Decided): boolean {
    const { list } = this.polls;
    return list !== undefined && !isDeletion(version) && holdSeconds > holdLimitOf(list, this.key);
  }

  /** Records that a majority has accepted the step. */
  win(step: WonVote['step'], { present, receipts }: Change, holders: readonly VoterLink[] = []): ProposalResult {
    this.won = { step, holders };
    return this.resultOf({ decided: step.decided, former: present, receipts });
  }

  resultOf({ decided, former, receipts }: OwnValue): ProposalResult {
    return { kind: 'changed', entry: entryOf(this.key, decided), former, receipts };
  }

  /** Asks the voters to accept a value. */
  async accept(step: VoteStep): Promise<PollOutcome> {
    this.valueBytes = step.decided?.bytes?.byteLength ?? 0;
    const { list } = this.polls;
    return this.heard(await this.polls.ask(step), list);
  }

  /**
   * Learns from the outcome of a poll, and returns it.
   *
   * @param list the list that was asked
   */
  heard(outcome: PollOutcome, list: VoterList | undefined): PollOutcome {
    if (outcome.kind === 'refused') this.lessons.above = outcome.promised;
    if ('fullVoters' in outcome) this.lessons.fullVoters = outcome.fullVoters;
    this.#isBusy = outcome.kind === 'refused' && outcome.isBusy === true;
    return outcome.kind === 'majority' && !this.isMajority(outcome, list) ? { kind: 'silent' } : outcome;
  }

  isMajority({ told, holders }: PollOutcome & { readonly kind: 'majority' }, list: VoterList | undefined): boolean {
    const isMajority = told.length + (holders?.length ?? 0) >= majorityOf(list?.voters.length ?? 0);
    return assertionsOf(this.ports).holds(isMajority, 'a majority takes each step of a vote');
  }
}

/** Returns the value that the proposal's plan gets, or `no-bytes` if the voters must send its bytes first. */
export function presentOf(
  { clock, registers }: DeciderPorts,
  key: string,
  newest: Decided | undefined,
  { readsValue }: Proposal,
  nowMs = clock.nowMs(),
): Present | 'no-bytes' {
  if (newest === undefined || !isLive(newest, nowMs)) return undefined;
  if (!readsValue) return entryOf(key, newest);
  const whole = registers.withValue(key, newest);
  return whole.bytes === undefined ? 'no-bytes' : entryOf(key, whole);
}
