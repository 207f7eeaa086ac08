import type { Entry } from '../../basics/entry.js';
import { majorityOf } from '../../basics/majority.js';
import {
  type ClockReading,
  compareReadings,
  compareVersions,
  DELETED,
  isDeletion,
  isLasting,
  isLock,
  isShareable,
  LASTING,
  lockOrigin,
  readingAfter,
  type Version,
} from '../../basics/version.js';
import type { Self } from '../../gossip/peers/self.js';
import { assertionsOf } from '../../ports/assertions.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Ports } from '../../ports/ports.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { holdOf, KEEP_TTL, type NewValue } from '../../wire/conditional-change.js';
import { holdLimitOf, type VoterList } from '../../wire/voter-list.js';
import {
  type Ballot,
  type Decided,
  entryOf,
  holdLeftMs,
  isLive,
  isLockUnder,
  LOWEST,
  lookAt,
  MAX_FORMER,
  MIN_FORMER,
  NO_CHANGE_SUFFIX,
  type Told,
  type VoteStep,
  withReceipts,
} from '../../wire/votes.js';
import type { Registers } from '../memory/registers.js';
import { isOutdatedLock, replacedLockMs, withHoldOf } from '../memory/replaced-locks.js';
import { REMEMBERED_MS } from '../memory/retention.js';
import { standingOfLock, stateWithoutLocks } from './counted-locks.js';
import {
  adopted,
  formerOf,
  hasReplacedLock,
  hasUnsettledValue,
  isSame,
  type KeyState,
  lacksBytes,
  lineageOf,
  stateOf,
} from './key-state.js';
import type { PollOutcome, Polls } from './polls.js';
import {
  needsVote,
  type Present,
  type Proposal,
  type ProposalResult,
  type ProposedValue,
  type WonVote,
} from './proposal.js';
import { Receipts, receiptsOf } from './receipts.js';
import type { VoterLink } from './voter-links.js';

export interface DeciderPorts extends Pick<Ports, 'rng' | 'assertions'> {
  readonly clock: ClusterClock;
  readonly registers: Pick<Registers, 'look' | 'withValue'>;
}

/** On more voters, the two promises of an offer are no majority, and a new voter could miss their fence. */
const MAX_VOTERS_FOR_LOCK_OFFERS = 3;
/** A lock may expire this long after the fence that was promised for it. Voters keep a fence for twice as long. */
const FENCE_SLACK_MS = REMEMBERED_MS / 2;

/** Why another attempt is needed. `at-once` means retry without backoff. */
type Again = PollOutcome['kind'] | 'at-once';

/** A value that the voters were asked to accept, and the value that it replaces. */
interface AcceptRequest {
  readonly decided: Decided;
  readonly former: Present;
  readonly receipts: Receipts;
}

/** What an attempt has decided to do with the state that it found. */
interface Change {
  readonly newest: Decided | undefined;
  readonly present: Present;
  readonly plan: Exclude<ProposedValue, 'keep'>;
  readonly receipts: Receipts;
}

/** The state of one proposal across all its attempts. */
export class ProposalState {
  /** Another proposer's unfinished write, if this proposal completed one. */
  finished: Entry | undefined;
  won: WonVote | undefined;
  /** The size of the value that the voters were last asked to accept. */
  valueBytes = 0;
  readonly #ports: DeciderPorts;
  readonly #self: Self;
  readonly #polls: Polls;
  readonly #key: string;
  readonly #proposal: Proposal;
  readonly #startMs: number;
  /** The values that this proposal has asked the voters to accept. At most one per attempt. */
  #asked: AcceptRequest[] = [];
  /** The success that `lookForOwn` has found. The key's history may soon lose it. */
  #found: ProposalResult | undefined;
  /** The next ballot must be higher than this. */
  #above: ClockReading | undefined;
  /** How many versions a new value records. Voters take offers only while nobody competes, so an offer needs few. */
  #history = MIN_FORMER;
  #needsValue: boolean;
  /** Set once the proposal may ask for no further value. It becomes the result, unless an earlier attempt has won. */
  #obstacle: ProposalResult | undefined;
  /** The value that expired during an earlier attempt. */
  #expired: Version | undefined;
  /** Whether the answers of blocked voters count. */
  #passesBlocks: boolean;
  /** The longest block among the answers that this attempt relies on. */
  #blockedMs = 0;
  /** The latest cluster time at which one of those voters may have lost decisions. */
  #lossMs = 0;
  /** See `Proposal.lockSeconds`. */
  #lockSeconds: number | undefined;
  /** The fence that this attempt has asked the voters to promise, or 0. */
  #promisedFenceMs = 0;
  /** The latest fence among their answers. */
  #foundFenceMs: number | undefined;
  #isBusy = false;

  constructor(ports: DeciderPorts, self: Self, polls: Polls, key: string, proposal: Proposal) {
    this.#ports = ports;
    this.#self = self;
    this.#polls = polls;
    this.#key = key;
    this.#proposal = proposal;
    this.#needsValue = proposal.isSmall === true;
    this.#passesBlocks = proposal.isData === true;
    this.#lockSeconds = proposal.lockSeconds;
    this.#startMs = ports.clock.monotonicMs();
  }

  /** Whether a voter may have accepted one of this proposal's values, or still might. */
  get isOpen(): boolean {
    return this.#asked.length > 0;
  }

  /** Whether the last poll failed because the voters had no memory for the key's register. */
  get isBusy(): boolean {
    return this.#isBusy;
  }

  /**
   * If the voters are busy, the call's own deadline counts too. Its client may not wait for the timeout, and would never
   * learn the reason.
   *
   * @param leftMs what is left of the timeout
   */
  isOutOfTime(leftMs: number): boolean {
    return leftMs <= 0 || (this.#isBusy && !this.isOpen && this.#ports.clock.isPast(this.#proposal.untilMs));
  }

  /** @param last why the last attempt failed */
  giveUp(last?: Again): ProposalResult {
    if (this.isOpen) return { kind: 'unknown' };
    if (this.#isBusy) return { kind: 'busy' };
    return { kind: last === 'lacking' ? last : 'undecided' };
  }

  /** Offers the change, if this node knows the key's last decision. */
  offer(): Promise<ProposalResult | Again> | undefined {
    const { clock, registers } = this.#ports;
    if (!this.#polls.takesOffers || needsVote(this.#proposal)) return undefined;
    const { decided: last, held, isDecided, fenceMs } = registers.look(this.#key);
    if (last ? !isDecided : held && isShareable(held.version)) return undefined;
    const newest = last ?? held;
    if (replacedLockMs(last, newest, clock.nowMs()) > 0) return undefined;
    const present = presentOf(this.#ports, this.#key, newest, this.#proposal);
    // After a jump of cluster time, a stored lease may look older than it is. But voters keep a lease's register, and
    // decline an offer that lacks its history.
    if (present === 'no-bytes') return undefined;
    const receipts = new Receipts(last, clock.clusterMs());
    const plan = this.#proposal.plan(present, 0, receipts);
    if (!this.#isChange(plan, present !== undefined)) return undefined;
    const offersLock = plan !== 'nothing' && plan.isLock === true;
    if (offersLock && this.#voterCount > MAX_VOTERS_FOR_LOCK_OFFERS) return undefined;
    this.#foundFenceMs = fenceMs;
    return this.#offer({ newest, present, plan, receipts }, newest !== last || undefined);
  }

  get #voterCount(): number {
    return this.#polls.list?.voters.length ?? 0;
  }

  #isChange(plan: ProposedValue, isInUse: boolean): plan is Change['plan'] {
    return plan === 'nothing' ? isInUse || this.#proposal.lastingSeconds !== undefined : plan !== 'keep';
  }

  #offer(change: Change, isFromStore: true | undefined): Promise<ProposalResult | Again> | undefined {
    const { clock } = this.#ports;
    const { newest, present, receipts } = change;
    const now = { ms: clock.clusterMs(), logical: 0 };
    const least = this.#leastAfter(newest);
    const ballot = this.#ballotAbove(compareReadings(least, now) > 0 ? least : now);
    const { key, decided, keepsExpiry, fenceMs } = this.#acceptStep(ballot, change);
    const replacesValue = present !== undefined;
    const step = { kind: 'offer', key, ballot, decided, keepsExpiry, replacesValue, isFromStore, fenceMs } as const;
    // Checked after the ballot is chosen, because the process can freeze between any two lines.
    if (clock.isPast(this.#proposal.untilMs)) return undefined;
    if (isShareable(ballot) || this.#isTooLong(step) || (step.decided.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES)
      return undefined;
    const { list } = this.#polls;
    return this.#polls.offer(step)?.then((outcome) => {
      if (outcome.kind === 'majority' && this.#isMajority(outcome, list))
        return this.#win(step, change, outcome.holders);
      if (outcome.kind !== 'void') this.#asked.push({ decided: step.decided, former: present, receipts });
      return 'at-once';
    });
  }

  #ballotAbove(least: ClockReading | undefined): Ballot {
    const origin = this.#self.instance + (this.#proposal.isConcluding ? NO_CHANGE_SUFFIX : '');
    const drawn = this.#ports.clock.version(origin, least);
    // A shareable version needs the value's bytes to form a unique entity tag, and voters don't return the bytes.
    return isShareable(drawn) ? this.#ports.clock.version(origin, drawn) : drawn;
  }

  async run(): Promise<ProposalResult | Again> {
    this.#history = MAX_FORMER;
    const ballot = this.#ballotAbove(this.#above);
    const { list } = this.#polls;
    const askedMs = this.#ports.clock.nowMs();
    const prepare = this.#prepareStep(ballot);
    this.#promisedFenceMs = prepare.fenceMs ?? 0;
    const promises = this.#heard(await this.#polls.ask(prepare, this.#passesBlocks), list);
    if ((promises.kind === 'full' || promises.kind === 'unsaved') && !this.isOpen) return { kind: promises.kind };
    if (promises.kind === 'waiting' && !this.isOpen) return promises;
    if (promises.kind !== 'majority') return promises.kind;
    // Start over if the list changed, because new voters learn accepted values but not promises.
    if (this.#polls.list !== list) return 'at-once';
    return this.#buildOn(ballot, promises.told, askedMs);
  }

  /** Continues an attempt once a majority has promised its ballot. */
  #buildOn(ballot: Ballot, told: readonly Told[], askedMs: number): Promise<ProposalResult | Again> | ProposalResult {
    this.#blockedMs = Math.max(...told.map(({ waitMs = 0 }) => waitMs));
    this.#lossMs = Math.max(this.#polls.list?.era.sinceMs ?? 0, ...told.map(({ lossMs = 0 }) => lossMs));
    this.#foundFenceMs = Math.max(...told.map(({ fenceMs = 0 }) => fenceMs)) || undefined;
    const state = this.#withTrueExpiry(stateOf(told), told, askedMs);
    if (hasReplacedLock(state, this.#ports.clock.nowMs()))
      return this.#polls.countsLocks ? this.#countLock(ballot, told, askedMs) : this.#restoreLock(ballot, state);
    const lost = told.length === this.#voterCount ? this.#lostIn(state) : undefined;
    if (lost === undefined) return this.#propose(ballot, state, askedMs);
    const waitMs = holdLeftMs(lost, this.#ports.clock.nowMs());
    // The stored copies of a value may simply expire a little before its votes.
    if (waitMs > REMEMBERED_MS && (this.#proposal.readsValue || this.#proposal.isToBeTold))
      return { kind: 'lost', waitMs };
    // A lost value counts as expired, unless somebody may hold it.
    const decided = waitMs > 0 ? lost : { ...lost, expiresAtMs: askedMs };
    return this.#propose(ballot, { decided, isAgreed: false, newest: decided }, askedMs);
  }

  /**
   * If a voter's clock has stood still, its vote for a lock can outlast the fences of the votes that have outranked it.
   * So a replaced lock has expired if the cluster time says so, and some voter has no fence. Neither would be enough alone.
   */
  #withTrueExpiry(state: KeyState, told: readonly Told[], askedMs: number): KeyState {
    const { decided: lock, newest } = state;
    if (!isLockUnder(lock, newest?.version) || told.every(({ fenceMs }) => fenceMs !== undefined)) return state;
    const isOver = this.#ports.clock.sinceMs(lock.version.ms) > lock.ttlSeconds * 1000 + FENCE_SLACK_MS;
    return isOver ? { ...state, decided: { ...lock, expiresAtMs: Math.min(lock.expiresAtMs, askedMs) } } : state;
  }

  /** Only for 0.10.0: see `counted-locks`. */
  #countLock(ballot: Ballot, told: readonly Told[], askedMs: number): Promise<ProposalResult | Again> {
    const standing = standingOfLock(told, majorityOf(this.#voterCount));
    if (standing === 'in force') return this.#restoreLock(ballot, stateOf(told));
    return this.#propose(ballot, standing === 'void' ? stateWithoutLocks(told) : stateOf(told), askedMs);
  }

  /**
   * Puts the lock back, under a version above the plain write's. That write wasn't confirmed: the fence made its origin
   * ask the voters first, and a vote in its favour would now outrank the lock.
   */
  async #restoreLock(ballot: Ballot, { decided: lock, newest: plain }: KeyState): Promise<Again> {
    if (lock?.bytes === undefined || plain === undefined) return this.#askForValue();
    if (!this.#mayFollow(ballot, plain)) return 'at-once';
    const value = { bytes: lock.bytes, ttlSeconds: KEEP_TTL, holdSeconds: lock.holdSeconds, isLock: true } as const;
    const restored = this.#value(ballot, { ...lock, untilMs: Math.max(lock.untilMs, plain.untilMs) }, value);
    const votes = await this.#accept(ballot, inheriting(restored, lock), true);
    if (votes.kind !== 'majority') return votes.kind;
    this.finished = entryOf(this.#key, restored);
    return 'at-once';
  }

  /** Returns the last decision if no voter has its bytes, as after a jump of the clock or a crash of most voters. */
  #lostIn(state: KeyState): Decided | undefined {
    const { clock, registers } = this.#ports;
    const { decided, newest } = state;
    const mayGiveUp = this.#needsValue && !this.#proposal.isConcluding && !this.isOpen;
    if (!mayGiveUp || !decided || decided !== newest) return undefined;
    return lacksBytes(state, clock.nowMs()) && !registers.withValue(this.#key, decided).bytes ? decided : undefined;
  }

  /** Whether this attempt has counted a blocked voter. It must then neither grant a claim nor erase one by accident. */
  get #mayMissClaim(): boolean {
    return this.#blockedMs > 0;
  }

  /** Arranges a retry in which only voters without a block count. */
  #withoutBlocked(): Again {
    this.#passesBlocks = false;
    return 'at-once';
  }

  /**
   * Whether accepting the key's state again could erase a claim that the blocked voters have missed. A state that was
   * written under the current list is safe, because it has already replaced any such claim.
   */
  #mayEraseClaim({ newest }: KeyState): boolean {
    return this.#mayMissClaim && !(newest && newest.version.ms > this.#polls.listedMs && !isShareable(newest.version));
  }

  /** @param askedMs when the voters were asked for their promises */
  async #propose(ballot: Ballot, state: KeyState, askedMs: number): Promise<ProposalResult | Again> {
    const { decided, newest } = state;
    const earlier = this.#fateOfEarlier(state);
    if (earlier === 'unknown') return { kind: 'unknown' };
    if (earlier !== undefined) return (await this.#confirm(ballot, state)) ?? changed(this.#key, earlier);
    const nowMs = this.#ports.clock.nowMs();
    if (expiresBetween(newest, askedMs, nowMs) && !isSame(newest.version, this.#expired)) {
      this.#expired = newest.version;
      return 'at-once';
    }
    const present = presentOf(this.#ports, this.#key, newest, this.#proposal, nowMs);
    if (present === 'no-bytes') return this.#askForValue();
    const receipts = new Receipts(decided, this.#ports.clock.clusterMs(), this.#lossMs);
    const isOpen = newest === decided && !state.isAgreed;
    const plan = this.#obstacle ? 'keep' : this.#proposal.plan(present, this.#blockedMs, receipts, isOpen);
    const heldMs = replacedLockMs(decided, newest, nowMs);
    if (this.#isChange(plan, present !== undefined || heldMs > 0)) {
      this.#obstacle = this.#obstacleToChange(heldMs);
      if (this.#obstacle === undefined) return this.#change(ballot, { newest, present, plan, receipts });
    }
    return this.#keep(ballot, state, present, receipts);
  }

  /** @param heldMs how much longer somebody may hold a lock that a plain write has replaced */
  #obstacleToChange(heldMs: number): ProposalResult | undefined {
    if (heldMs > 0 && !this.#proposal.isForced) return { kind: 'lost', waitMs: heldMs };
    return this.#ports.clock.isPast(this.#proposal.untilMs) ? { kind: 'late' } : undefined;
  }

  /**
   * Looks at the last decision. Returns the result if an earlier attempt has succeeded. If a later value was decided
   * instead, no earlier attempt can succeed anymore, and the proposal is no longer open.
   */
  async lookForOwn(): Promise<ProposalResult | undefined> {
    this.#found ??= await this.#lookForOwn();
    return this.#found;
  }

  async #lookForOwn(): Promise<ProposalResult | undefined> {
    const outcome = await this.#polls.ask(lookAt(this.#key), this.#passesBlocks);
    if (outcome.kind !== 'majority') return undefined;
    const state = stateOf(outcome.told);
    const { decided, isAgreed } = state;
    if (decided === undefined || !isAgreed || hasReplacedLock(state, this.#ports.clock.nowMs())) return undefined;
    const earlier = this.#fateOfEarlier(state);
    if (typeof earlier === 'object') return changed(this.#key, earlier);
    const isOutranked = ({ decided: own }: AcceptRequest): boolean => compareVersions(decided.version, own.version) > 0;
    if (earlier === undefined && this.#asked.every(isOutranked)) this.#asked = [];
    return undefined;
  }

  /**
   * Announces the value's expiry, so that voters that can't save it say so before any voter has accepted the value.
   * Otherwise the outcome would be unknown.
   */
  #prepareStep(ballot: Ballot): VoteStep {
    const nowMs = this.#ports.clock.nowMs();
    const fenceMs = this.#lockSeconds && nowMs + this.#lockSeconds * 1000;
    const step = { kind: 'prepare', key: this.#key, ballot, withValue: this.#needsValue, fenceMs } as const;
    const { ttlSeconds } = this.#proposal;
    if (ttlSeconds === undefined || this.isOpen) return step;
    const holdSeconds = holdOf(ttlSeconds, this.#proposal.holdSeconds);
    const expiresAtMs = nowMs + ttlSeconds * 1000;
    const decided = { version: ballot, former: [], ttlSeconds, holdSeconds, expiresAtMs, untilMs: expiresAtMs };
    return { kind: 'prepare', key: this.#key, ballot, withValue: this.#needsValue, fenceMs, decided };
  }

  /**
   * Returns the earlier attempt of this proposal that succeeded, if any. An attempt succeeded if it is the last
   * accepted value or one of that value's predecessors. A lock doesn't count if `counted-locks` has given it up.
   */
  #fateOfEarlier({ decided, newest }: KeyState): AcceptRequest | 'unknown' | undefined {
    const [first] = this.#asked;
    if (first === undefined) return undefined;
    // The voters may have forgotten a decision that outranked our value, which then looks like the last one.
    if (this.#ports.clock.monotonicMs() - this.#startMs >= REMEMBERED_MS) return 'unknown';
    // After a pause or a jump of cluster time, the voters may have forgotten the key's history.
    const isForgotten = this.#ports.clock.sinceMs(first.decided.version.ms) >= REMEMBERED_MS;
    if (decided === undefined) return isForgotten ? 'unknown' : undefined;
    const { version, former } = decided;
    const own = this.#asked.find((each) => [version, ...former].some((known) => isSame(known, each.decided.version)));
    if (own && isLock(own.decided.version) && replacedLockMs(decided, newest, this.#ports.clock.nowMs()) > 0)
      return undefined;
    // If the version history is too short to include the first attempt, there is no way to tell whether that attempt
    // succeeded.
    const oldest = former.length >= MIN_FORMER ? former.at(-1) : undefined;
    const isBeyond = oldest !== undefined && compareVersions(oldest, first.decided.version) > 0;
    return own ?? (isBeyond || isForgotten ? 'unknown' : undefined);
  }

  /**
   * Makes sure that the current state is decided before reporting it, so that a later read can't return something
   * older.
   */
  async #keep(ballot: Ballot, state: KeyState, present: Present, receipts: Receipts): Promise<ProposalResult | Again> {
    const { decided, isAgreed, newest } = state;
    const { isToBeTold, isConcluding } = this.#proposal;
    const isWhole = present === undefined || newest?.bytes !== undefined;
    if (isToBeTold && !isWhole) return this.#askForValue();
    const nowMs = this.#ports.clock.nowMs();
    const isCertain = newest !== decided || (isAgreed && !hasExpired(decided, nowMs));
    const gone =
      hasEnded(state, nowMs) && !isConcluding ? inheriting(this.#deletion(ballot, decided), decided) : undefined;
    const version = gone?.version ?? newest?.version;
    const verdict: ProposalResult = this.#obstacle ?? {
      kind: 'kept',
      present,
      version,
      lineage: lineageOf(decided),
      receipts,
    };
    if (isCertain && !this.#mustVote(state) && !receipts.hasFound) return verdict;
    if (gone === undefined) return (await this.#confirm(ballot, state)) ?? verdict;
    if (this.#mayEraseClaim(state)) return this.#withoutBlocked();
    // This deletion isn't announced, because watchers would take the expiry for a delete.
    const votes = await this.#accept(ballot, gone);
    return votes.kind === 'majority' ? verdict : votes.kind;
  }

  /** If no voter has a value to announce, a recall's vote would only leave a register that can't be forgotten. */
  #mustVote(state: KeyState): boolean {
    const { decided, isAgreed } = state;
    if (this.isOpen || this.#proposal.isConcluding || this.#proposal.isRepeat) return true;
    if (hasUnsettledValue(state, this.#ports.clock.nowMs())) return true;
    return this.#proposal.isToBeTold === true && (decided !== undefined || !isAgreed);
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
  #restated(ballot: Ballot, { decided, newest, isPartlyStored }: KeyState): Decided | undefined {
    const isRecent = decided !== undefined && this.#ports.clock.sinceMs(decided.version.ms) < REMEMBERED_MS / 2;
    const isAtRisk = (isPartlyStored && !isRecent) || (this.#mayMissClaim && newest !== decided);
    if (newest && ((isAtRisk && !isShareable(newest.version)) || isOutdatedLock(decided, newest.version)))
      return inheriting(withHoldOf(decided, adopted(newest), this.#ports.clock.nowMs()), decided);
    const isDeleted = decided !== undefined && decided === newest && isDeletion(decided.version);
    return isDeleted && !needsVote(this.#proposal) ? inheriting(this.#deletion(ballot, decided), decided) : decided;
  }

  /**
   * Arranges a retry that also requests the value's bytes. Backs off if they were already requested and no responding
   * voter had them.
   */
  #askForValue(): Again {
    const again = this.#needsValue ? 'silent' : 'at-once';
    this.#needsValue = true;
    return again;
  }

  /** Asks the voters to accept the key's current state again under this ballot. Returns `undefined` on success. */
  async #confirm(ballot: Ballot, state: KeyState): Promise<Again | undefined> {
    if (this.#mayEraseClaim(state)) return this.#withoutBlocked();
    const decided = this.#restated(ballot, state);
    const own = this.#asked.find((each) => isSame(each.decided.version, decided?.version));
    const whole = own?.decided ?? decided;
    const needsValue = whole !== undefined && whole.bytes === undefined && isLive(whole, this.#ports.clock.nowMs());
    if (needsValue && !this.#needsValue) return this.#askForValue();
    const votes = await this.#accept(ballot, whole);
    if (votes.kind !== 'majority') return votes.kind;
    const isStorable = whole !== undefined && (whole.bytes !== undefined || isDeletion(whole.version));
    if (isStorable && own === undefined) this.finished = entryOf(this.#key, whole);
    return undefined;
  }

  async #change(ballot: Ballot, change: Change): Promise<ProposalResult | Again> {
    const { newest, present, plan, receipts } = change;
    if (!this.#mayFollow(ballot, newest)) return 'at-once';
    const step = this.#acceptStep(ballot, change);
    const { decided, keepsExpiry } = step;
    const grantsHold = plan !== 'nothing' && !plan.keepsHold && holdLeftMs(decided, this.#ports.clock.nowMs()) > 0;
    if (this.#mayMissClaim && grantsHold) return this.#withoutBlocked();
    if (this.#isTooLong(step)) {
      this.#obstacle = { kind: 'too-long', seconds: decided.holdSeconds ?? decided.ttlSeconds };
      return this.isOpen ? 'at-once' : this.#obstacle;
    }
    if (isLock(decided.version) && decided.expiresAtMs > this.#promisedFenceMs + FENCE_SLACK_MS) {
      this.#lockSeconds = decided.ttlSeconds;
      return 'at-once';
    }
    this.#asked.push({ decided, former: present, receipts });
    const votes = await this.#accept(ballot, decided, keepsExpiry);
    if (votes.kind === 'majority') return this.#win(step, change, votes.holders);
    if (votes.kind === 'full') this.#obstacle = { kind: 'full' };
    return votes.kind;
  }

  /** Whether the ballot can be the version of the next value. If not, the next attempt's ballot can. */
  #mayFollow(ballot: Ballot, newest: Decided | undefined): boolean {
    const least = this.#leastAfter(newest);
    const isLow = compareReadings(ballot, least) < 0;
    this.#above = isLow ? least : ballot;
    return !isLow && !isShareable(ballot);
  }

  /** Returns the lowest version that may follow. A fencing number is only the `ms` of a version, so `ms` must rise. */
  #leastAfter(newest: Decided | undefined): ClockReading {
    const { version = LOWEST } = newest ?? {};
    return this.#proposal.isUnfenced ? readingAfter(version) : { ms: version.ms + 1, logical: 0 };
  }

  #acceptStep(ballot: Ballot, { newest, present, plan, receipts }: Change): WonVote['step'] {
    const next =
      plan === 'nothing'
        ? this.#deletion(ballot, newest, this.#proposal.lastingSeconds)
        : this.#value(ballot, newest, plan);
    this.#proposal.sign?.(receipts, next, present);
    const decided = withReceipts(next, receipts.textAt(ballot.ms));
    const keepsExpiry = (plan !== 'nothing' && plan.ttlSeconds === KEEP_TTL) || undefined;
    return { kind: 'accept', key: this.#key, ballot, decided, keepsExpiry, fenceMs: this.#foundFenceMs };
  }

  #isTooLong({ decided: { version, ttlSeconds, holdSeconds = ttlSeconds } }: WonVote['step']): boolean {
    const { list } = this.#polls;
    return list !== undefined && !isDeletion(version) && holdSeconds > holdLimitOf(list, this.#key);
  }

  #win(step: WonVote['step'], { present, receipts }: Change, holders: readonly VoterLink[] = []): ProposalResult {
    this.won = { step, holders };
    return changed(this.#key, { decided: step.decided, former: present, receipts });
  }

  #value({ ms, logical }: Ballot, newest: Decided | undefined, value: NewValue): Decided {
    const { bytes, ttlSeconds: ttl } = value;
    const nowMs = this.#ports.clock.nowMs();
    const kept = ttl === KEEP_TTL ? newest : undefined;
    // A kept TTL counts from now, because watchers and upstream nodes take a value's age from it.
    const leftSeconds = Math.min(kept?.ttlSeconds ?? 1, Math.ceil(((kept?.expiresAtMs ?? nowMs) - nowMs) / 1000));
    const ttlSeconds = ttl === KEEP_TTL ? Math.max(1, leftSeconds) : ttl;
    // Add 1 ms because the current millisecond may be almost over, and the value must not expire early.
    const expiresAtMs = kept?.expiresAtMs ?? nowMs + 1 + ttlSeconds * 1000;
    const version = { ms, logical, origin: value.isLock ? lockOrigin(this.#self.id) : this.#self.id };
    const holdSeconds = holdOf(ttlSeconds, value.holdSeconds);
    const untilMs = Math.max(expiresAtMs, newest?.untilMs ?? 0);
    return { version, former: formerOf(newest, this.#history), ttlSeconds, holdSeconds, expiresAtMs, untilMs, bytes };
  }

  /** Builds a deletion. It expires only after the deleted value has expired on every replica. */
  #deletion({ ms, logical, origin }: Ballot, newest: Decided | undefined, lastingSeconds = 0): Decided {
    const nowMs = this.#ports.clock.nowMs();
    const ttlSeconds = Math.max(1, lastingSeconds, Math.ceil(((newest?.untilMs ?? nowMs) - nowMs) / 1000));
    const lasts = lastingSeconds > 0 || (newest !== undefined && isLasting(newest.version));
    const untilMs = nowMs + ttlSeconds * 1000;
    return {
      version: { ms, logical, origin: DELETED + origin + (lasts ? LASTING : '') },
      former: formerOf(newest, this.#history),
      ttlSeconds,
      expiresAtMs: untilMs,
      untilMs,
    };
  }

  async #accept(ballot: Ballot, decided: Decided | undefined, keepsExpiry = false): Promise<PollOutcome> {
    this.valueBytes = decided?.bytes?.byteLength ?? 0;
    const step = { kind: 'accept', key: this.#key, ballot, decided, fenceMs: this.#foundFenceMs } as const;
    const { list } = this.#polls;
    return this.#heard(await this.#polls.ask(keepsExpiry ? { ...step, keepsExpiry } : step), list);
  }

  /** @param list the list that was asked */
  #heard(outcome: PollOutcome, list: VoterList | undefined): PollOutcome {
    if (outcome.kind === 'refused') this.#above = outcome.promised;
    this.#isBusy = outcome.kind === 'refused' && outcome.isBusy === true;
    return outcome.kind === 'majority' && !this.#isMajority(outcome, list) ? { kind: 'silent' } : outcome;
  }

  #isMajority({ told, holders }: PollOutcome & { readonly kind: 'majority' }, list: VoterList | undefined): boolean {
    const isMajority = told.length + (holders?.length ?? 0) >= majorityOf(list?.voters.length ?? 0);
    return assertionsOf(this.#ports).holds(isMajority, 'a majority takes each step of a vote');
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

/**
 * If a value expires while the voters answer, the key may never have been empty. A plain write may have replaced the
 * value after the first answers, so the voters must be asked again.
 */
export function expiresBetween(newest: Decided | undefined, askedMs: number, nowMs: number): newest is Decided {
  return newest !== undefined && isLive(newest, askedMs) && !isLive(newest, nowMs);
}

/** Copies the last decision's receipts to a state that no call created. */
function inheriting(state: Decided, last: Decided | undefined): Decided {
  return withReceipts(state, receiptsOf(last));
}

export function hasExpired(decided: Decided | undefined, nowMs: number): boolean {
  return decided !== undefined && !isDeletion(decided.version) && !isLive(decided, nowMs);
}

/** Whether the key's last state is a decision that has expired, and that nobody holds anymore. */
function hasEnded({ decided, newest }: KeyState, nowMs: number): boolean {
  return newest === decided && hasExpired(decided, nowMs) && replacedLockMs(decided, newest, nowMs) === 0;
}

function changed(key: string, { decided, former, receipts }: AcceptRequest): ProposalResult {
  return { kind: 'changed', entry: entryOf(key, decided), former, receipts };
}
