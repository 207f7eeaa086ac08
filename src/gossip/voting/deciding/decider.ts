// This folder decides one key. Say A, B and C vote, and clients of A and C claim the same lock:
//
// 1. A asks all three to promise its ballot 5. A and B do, and say that the key is free.
// 2. A asks them to accept "A holds it". A and B do. That is a majority, so A's client has the lock.
// 3. C has heard none of this, and asks for promises to its ballot 6. Any majority includes A or B, so C learns
//    "A holds it". Its condition fails, and its client gets 412.
//
// If C's request reaches B between steps 1 and 2, B and C refuse ballot 5. A then starts again with a higher ballot.

import type { Entry } from '../../basics/entry.js';
import {
  type ClockReading,
  compareReadings,
  compareVersions,
  DELETED,
  isDeletion,
  isShareable,
  readingAfter,
  type Version,
} from '../../basics/version.js';
import type { Self } from '../../peers/self.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Ports } from '../../ports/ports.js';
import { backoffMs } from '../../ports/timers.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { KEEP_TTL, type NewValue } from '../../wire/conditional-change.js';
import type { RequestId } from '../../wire/request-id.js';
import { holdLimitOf } from '../../wire/voter-list.js';
import {
  type Ballot,
  type Decided,
  entryOf,
  holdLeftMs,
  isLive,
  LOWEST,
  lookAt,
  MAX_FORMER,
  MIN_FORMER,
  NO_CHANGE_SUFFIX,
  type VoteStep,
  withReceipts,
} from '../../wire/votes.js';
import type { Registers } from '../memory/registers.js';
import { REMEMBERED_MS } from '../memory/retention.js';
import { adopted, formerOf, isSame, type KeyState, lacksBytes, lineageOf, stateOf } from './key-state.js';
import type { PollOutcome, Polls } from './polls.js';
import { Receipts, receiptsOf } from './receipts.js';
import type { VoterLink } from './voter-links.js';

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

/** The key's current value according to a majority of the voters. */
export type Present = Entry | undefined;

/** A proposed change to a key. */
export interface Proposal {
  /**
   * Chooses what replaces the current value: a new value, `nothing` to delete it, or `keep` to leave it unchanged.
   *
   * @param present its `bytes` are empty, unless `readsValue` is set or an older node wrote the value
   * @param wasUsed whether the voters know of any version of the key, even a deleted one
   * @param heldMs how long somebody may still hold the key through a value that the voters have lost
   * @param receipts the results of recent calls. A plan may add to them, and they are decided with its value
   */
  plan(present: Present, wasUsed?: boolean, heldMs?: number, receipts?: Receipts): ProposedValue;
  /** Adds the receipt of a call whose result is the decision itself. */
  sign?(receipts: Receipts, decided: Decided, former: Present): void;
  /**
   * Called when an attempt has lost to another proposer. A proposal that gives up is `late`, or `unknown` if it is open.
   */
  readonly onRefused?: ((isOpen: boolean) => 'give-up' | 'retry') | undefined;
  /** What to try without a vote after losing, if not this proposal itself. */
  readonly afterLoss?: Proposal;
  readonly requestId?: RequestId | undefined;
  /** Set if an earlier attempt of a call in this proposal may have taken effect, or still might. */
  readonly isRepeat?: boolean;
  /** Whether `plan` needs the value's bytes, and a creation time that is never too early. */
  readonly readsValue?: true;
  /** Set if the value is so small that voters should always send it. That saves a round if this node's copy is stale. */
  readonly isSmall?: boolean;
  /** Set if nobody gets the new version as a fencing number. It may then share a millisecond with the last version. */
  readonly isUnfenced?: boolean;
  /** The TTL of the value that `plan` is expected to choose. */
  readonly ttlSeconds?: number | undefined;
  readonly holdSeconds?: number | undefined;
  /** Set if the proposal may pass a block, like a plain write. It still waits if `plan` chooses a value with a hold. */
  readonly isData?: boolean | undefined;
  /**
   * Whether to announce the existing decision to all nodes, because its proposer may have died before announcing it.
   */
  readonly isToBeTold?: true;
  /** The proposal only completes or aborts other proposals, and never creates a new version. */
  readonly isConcluding?: true;
  /** Whether to give up when the list changes. */
  readonly endsWithList?: true;
  /** After this cluster time, the proposal asks for no new value. It still settles those that it has asked for. */
  readonly untilMs?: number | undefined;
}

/** A proposal that completes or aborts all earlier proposals, so that none of them can be decided later. */
export const CONCLUDE: Proposal = { plan: () => 'keep', isConcluding: true, isData: true };

/** A proposal that changes nothing, but announces the latest decision to all nodes. */
export const RECALL: Proposal = { plan: () => 'keep', isToBeTold: true, isData: true };

/** A recall for a quorum read. A distant reader may never win a vote on a busy key, so it then only reads the value. */
export const READ: Proposal = {
  ...RECALL,
  afterLoss: { plan: () => 'keep', isData: true, readsValue: true, isSmall: true },
};

/** Whether the proposal needs a vote even if it changes nothing. */
export function needsVote({ isToBeTold, isConcluding, isRepeat }: Proposal): boolean {
  return isToBeTold === true || isConcluding === true || isRepeat === true;
}

export type ProposedValue = NewValue | 'nothing' | 'keep';

/**
 * - `changed`: the change was decided. `entry` is the new value or the deletion.
 * - `kept`: no change was needed. `version` identifies the current value or its deletion. `lineage` lists the latest
 *   decisions, newest first.
 * - `undecided`: no majority was reachable. Nothing has changed.
 * - `lacking`: the voters that answer are full, and may lack the key's value. Nothing has changed.
 * - `unknown`: the voters were asked to accept the change, but it isn't known whether a majority did.
 * - `full`: the voters have no room. Nothing has changed.
 * - `late`: the deadline has passed, or `onRefused` gave up. Nothing has changed.
 * - `unsaved`: too few voters can write to their data directories. Nothing has changed.
 * - `waiting`: the voters are waiting `waitMs` longer for old claims to expire. Nothing has changed.
 * - `lost`: no voter has the value's bytes, but it may be held for `waitMs` longer. Nothing has changed.
 * - `too-long`: the value would be held for `seconds`, which the voter list doesn't allow. Nothing has changed.
 *
 * `receipts` is the object that the deciding attempt passed to `plan`.
 */
export type ProposalResult =
  | { readonly kind: 'changed'; readonly entry: Entry; readonly former: Present; readonly receipts: Receipts }
  | {
      readonly kind: 'kept';
      readonly present: Present;
      readonly version: Version | undefined;
      readonly lineage: readonly Version[];
      readonly receipts: Receipts;
    }
  | Extract<PollOutcome, { readonly kind: 'waiting' }>
  | { readonly kind: 'lost'; readonly waitMs: number }
  | { readonly kind: 'too-long'; readonly seconds: number }
  | { readonly kind: 'undecided' | 'lacking' | 'unknown' | 'full' | 'late' | 'unsaved' };

/** The step that decided a value, and the voters that have that value. */
export interface WonVote {
  readonly step: VoteStep & { readonly decided: Decided };
  readonly holders: readonly VoterLink[];
}

/** Replicates a decided value or deletion. If it returns a promise, the verdict is delayed until that resolves. */
type OnDecided = (entry: Entry, vote?: WonVote) => Promise<unknown> | undefined;

interface DeciderPorts extends Pick<Ports, 'rng'> {
  readonly clock: ClusterClock;
  readonly registers: Pick<Registers, 'look' | 'withValue'>;
}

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

  get knowsReceipts(): boolean {
    return this.#polls.knowsReceipts;
  }

  /**
   * Runs a proposal, retrying until it is decided or times out. Run only one per key at a time, since concurrent
   * proposals just delay each other. Never rejects.
   *
   * @param isLikelyKept whether to start with `keepWithoutVote`, because the proposal has probably lost a race
   */
  async decide(key: string, proposal: Proposal, isLikelyKept = false): Promise<ProposalResult> {
    const { clock } = this.#ports;
    if (clock.isPast(proposal.untilMs)) return { kind: 'late' };
    const attempt = new ProposalState(this.#ports, this.#self, this.#polls, key, proposal);
    const deadlineMs = clock.monotonicMs() + this.#timeoutMs;
    const { list } = this.#polls;
    let shortcut = isLikelyKept ? this.keepWithoutVote(key, proposal) : attempt.offer();
    for (let attempts = 0; !proposal.endsWithList || this.#polls.list === list; attempts++) {
      const startMs = clock.monotonicMs();
      const verdict = (shortcut && (await shortcut)) ?? (await attempt.run());
      if (typeof verdict === 'object') return this.#told(attempt, verdict);
      const nowMs = clock.monotonicMs();
      if (nowMs >= deadlineMs) return attempt.giveUp(verdict);
      if (verdict !== 'at-once') await this.#pause(attempt, attempts, verdict === 'refused', nowMs - startMs);
      shortcut = verdict === 'refused' ? this.#afterLoss(key, proposal, attempt) : undefined;
    }
    return attempt.giveUp();
  }

  /** @param tookMs the duration of the attempt. If it was refused, its rival needs about as long to finish */
  async #pause(attempt: ProposalState, attempts: number, isRefused: boolean, tookMs: number): Promise<void> {
    const [{ rng, clock }, { valueBytes, isOpen }] = [this.#ports, attempt];
    // Other proposers soon push an open attempt out of the key's history, so don't give them much time.
    const pauseMs = backoffMs(rng, isRefused && isOpen ? 0 : attempts, PAUSE);
    const maxRivalMs = Math.max(MAX_RIVAL_MS, MAX_RIVAL_ROUND_TRIPS * this.#polls.roundTripMs);
    const rivalMs = isRefused ? Math.min(tookMs, maxRivalMs) * (0.5 + 1.5 * rng.next()) : 0;
    const endMs = clock.monotonicMs() + Math.max(pauseMs, rivalMs) + Math.floor(valueBytes / PAUSE_BYTES_PER_MS);
    // A look disturbs nobody, so a distant proposer uses its long pause to find out whether its attempt has won.
    while (attempt.isOpen && isRefused && endMs - clock.monotonicMs() > PAUSE.capMs) {
      const [own] = await Promise.all([attempt.lookForOwn(), clock.sleep(PAUSE.capMs)]);
      if (own !== undefined) return;
    }
    await clock.sleep(Math.max(0, endMs - clock.monotonicMs()));
  }

  /** Tries to end a proposal that was refused, without competing for the key again. */
  async #afterLoss(key: string, proposal: Proposal, attempt: ProposalState): Promise<ProposalResult | undefined> {
    const changed = attempt.isOpen ? await attempt.lookForOwn() : undefined;
    if (changed !== undefined) return changed;
    if (proposal.onRefused?.(attempt.isOpen) === 'give-up') return { kind: attempt.isOpen ? 'unknown' : 'late' };
    return attempt.isOpen ? undefined : this.keepWithoutVote(key, proposal.afterLoss ?? proposal);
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
    const seen = await this.look(key, proposal.isData === true && this.#polls.passesBlocks, proposal.isSmall);
    if (seen === undefined) return undefined;
    const { decided, newest } = seen;
    const present = presentOf(this.#ports, key, newest, proposal);
    if (present === 'no-bytes') return undefined;
    const receipts = new Receipts(decided, this.#ports.clock.clusterMs());
    if (proposal.plan(present, newest !== undefined, 0, receipts) !== 'keep' || receipts.hasFound) return undefined;
    return { kind: 'kept', present, version: newest?.version, lineage: lineageOf(decided), receipts };
  }

  /**
   * Reads the key's state in one round trip, without changing anything. Returns `undefined` if only a full vote can
   * tell.
   *
   * @param isData true if the read must also work while voters wait for old claims to expire
   */
  async look(key: string, isData = false, withValue = false): Promise<Omit<KeyState, 'isAgreed'> | undefined> {
    const { clock } = this.#ports;
    const askedMs = clock.nowMs();
    const outcome = await this.#polls.ask(withValue ? { ...lookAt(key), withValue } : lookAt(key), isData);
    if (outcome.kind !== 'majority') return undefined;
    const { decided, isAgreed, newest } = stateOf(outcome.told);
    if (expiresBetween(newest, askedMs, clock.nowMs())) return undefined;
    const hasEnded = hasExpired(decided, clock.nowMs());
    return newest !== decided || (isAgreed && !hasEnded) ? { decided, newest } : undefined;
  }
}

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
class ProposalState {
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

  constructor(ports: DeciderPorts, self: Self, polls: Polls, key: string, proposal: Proposal) {
    this.#ports = ports;
    this.#self = self;
    this.#polls = polls;
    this.#key = key;
    this.#proposal = proposal;
    this.#needsValue = proposal.isSmall === true;
    this.#passesBlocks = proposal.isData === true && polls.passesBlocks;
    this.#startMs = ports.clock.monotonicMs();
  }

  /** Whether a voter may have accepted one of this proposal's values, or still might. */
  get isOpen(): boolean {
    return this.#asked.length > 0;
  }

  /** @param last why the last attempt failed */
  giveUp(last?: Again): ProposalResult {
    if (this.isOpen) return { kind: 'unknown' };
    return { kind: last === 'lacking' ? last : 'undecided' };
  }

  /** Offers the change, if this node knows the key's last decision. */
  offer(): Promise<ProposalResult | Again> | undefined {
    const { clock, registers } = this.#ports;
    if (!this.#polls.takesOffers || needsVote(this.#proposal)) return undefined;
    const { decided: last, held, isDecided } = registers.look(this.#key);
    if (last ? !isDecided : held && isShareable(held.version)) return undefined;
    const newest = last ?? held;
    const present = presentOf(this.#ports, this.#key, newest, this.#proposal);
    // After a jump of cluster time, a stored lease may look older than it is. But voters keep a lease's register, and
    // decline an offer that lacks its history.
    if (present === 'no-bytes') return undefined;
    const receipts = new Receipts(last, clock.clusterMs());
    const plan = this.#proposal.plan(present, newest !== undefined, 0, receipts);
    if (plan === 'keep' || (plan === 'nothing' && present === undefined)) return undefined;
    return this.#offer({ newest, present, plan, receipts }, newest !== last || undefined);
  }

  #offer(change: Change, isFromStore: true | undefined): Promise<ProposalResult | Again> | undefined {
    const [{ clock }, { newest, present, receipts }] = [this.#ports, change];
    const [now, least] = [{ ms: clock.clusterMs(), logical: 0 }, this.#leastAfter(newest)];
    const ballot = this.#ballotAbove(compareReadings(least, now) > 0 ? least : now);
    const { key, decided, keepsExpiry } = this.#acceptStep(ballot, change);
    const replacesValue = present !== undefined;
    const step = { kind: 'offer', key, ballot, decided, keepsExpiry, replacesValue, isFromStore } as const;
    // Checked after the ballot is chosen, because the process can freeze between any two lines.
    if (clock.isPast(this.#proposal.untilMs)) return undefined;
    if (isShareable(ballot) || this.#isTooLong(step) || (step.decided.bytes?.byteLength ?? 0) > LARGE_VALUE_BYTES)
      return undefined;
    return this.#polls.offer(step)?.then((outcome) => {
      if (outcome.kind === 'majority') return this.#win(step, change, outcome.holders);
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
    const [{ list }, askedMs] = [this.#polls, this.#ports.clock.nowMs()];
    const promises = this.#heard(await this.#polls.ask(this.#prepareStep(ballot), this.#passesBlocks));
    if ((promises.kind === 'full' || promises.kind === 'unsaved') && !this.isOpen) return { kind: promises.kind };
    if (promises.kind === 'waiting' && !this.isOpen) return promises;
    if (promises.kind !== 'majority') return promises.kind;
    // Start over if the list changed, because new voters learn accepted values but not promises.
    if (this.#polls.list !== list) return 'at-once';
    this.#blockedMs = promises.told.reduce((longestMs, { waitMs = 0 }) => Math.max(longestMs, waitMs), 0);
    this.#lossMs = promises.told.reduce(
      (latestMs, { lossMs = 0 }) => Math.max(latestMs, lossMs),
      list?.era.sinceMs ?? 0,
    );
    const state = stateOf(promises.told);
    const lost = promises.told.length === list?.voters.length ? this.#lostIn(state) : undefined;
    if (lost === undefined) return this.#propose(ballot, state, askedMs);
    const waitMs = holdLeftMs(lost, this.#ports.clock.nowMs());
    // The stored copies of a value may simply expire a little before its votes.
    if (waitMs > REMEMBERED_MS && (this.#proposal.readsValue || this.#proposal.isToBeTold))
      return { kind: 'lost', waitMs };
    // A lost value counts as expired, unless somebody may hold it.
    const decided = waitMs > 0 ? lost : { ...lost, expiresAtMs: askedMs };
    return this.#propose(ballot, { decided, isAgreed: false, newest: decided }, askedMs);
  }

  /** Returns the last decision if no voter has its bytes, as after a jump of the clock or a crash of most voters. */
  #lostIn(state: KeyState): Decided | undefined {
    const [{ clock, registers }, { decided, newest }] = [this.#ports, state];
    if (!this.#needsValue || this.#proposal.isConcluding || this.isOpen || !decided || decided !== newest)
      return undefined;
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
    const earlier = this.#fateOfEarlier(decided);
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
    const plan = this.#obstacle
      ? 'keep'
      : this.#proposal.plan(present, newest !== undefined, this.#blockedMs, receipts);
    if (plan !== 'keep' && (plan !== 'nothing' || present !== undefined)) {
      if (!this.#ports.clock.isPast(this.#proposal.untilMs))
        return this.#change(ballot, { newest, present, plan, receipts });
      this.#obstacle = { kind: 'late' };
    }
    return this.#keep(ballot, state, present, receipts);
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
    const { decided, isAgreed } = stateOf(outcome.told);
    if (decided === undefined || !isAgreed) return undefined;
    const earlier = this.#fateOfEarlier(decided);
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
    const step = { kind: 'prepare', key: this.#key, ballot, withValue: this.#needsValue } as const;
    const { ttlSeconds, holdSeconds } = this.#proposal;
    if (ttlSeconds === undefined || this.isOpen) return step;
    const expiresAtMs = this.#ports.clock.nowMs() + ttlSeconds * 1000;
    const decided = { version: ballot, former: [], ttlSeconds, holdSeconds, expiresAtMs, untilMs: expiresAtMs };
    return { kind: 'prepare', key: this.#key, ballot, withValue: this.#needsValue, decided };
  }

  /**
   * Returns the earlier attempt of this proposal that succeeded, if any. An attempt succeeded if it is the last
   * accepted value or one of that value's predecessors.
   */
  #fateOfEarlier(decided: Decided | undefined): AcceptRequest | 'unknown' | undefined {
    const [first] = this.#asked;
    if (first === undefined) return undefined;
    // The voters may have forgotten a decision that outranked our value, which then looks like the last one.
    if (this.#ports.clock.monotonicMs() - this.#startMs >= REMEMBERED_MS) return 'unknown';
    // After a pause or a jump of cluster time, the voters may have forgotten the key's history.
    const isForgotten = this.#ports.clock.sinceMs(first.decided.version.ms) >= REMEMBERED_MS;
    if (decided === undefined) return isForgotten ? 'unknown' : undefined;
    const { version, former } = decided;
    const own = this.#asked.find((each) => [version, ...former].some((known) => isSame(known, each.decided.version)));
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
    const hasEnded = hasExpired(decided, this.#ports.clock.nowMs());
    const isOverwritten = newest !== decided;
    const isCertain = isOverwritten || (isAgreed && !hasEnded);
    const gone =
      hasEnded && !isOverwritten && !isConcluding ? inheriting(this.#deletion(ballot, decided), decided) : undefined;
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
  #mustVote({ decided, isAgreed }: KeyState): boolean {
    if (this.isOpen || this.#proposal.isConcluding || this.#proposal.isRepeat) return true;
    return this.#proposal.isToBeTold === true && (decided !== undefined || !isAgreed);
  }

  /**
   * Returns what to accept in order to confirm the last decision. A write confirms a deletion with a new one. The store
   * then records that lower ballots have lost, so the voters can forget the key.
   *
   * A stored entry may stand for a later decision that its voter has forgotten. Unless a majority has stored it,
   * accepting the older state would erase that decision on the voters that have only accepted it. Nor may
   * the older state erase a claim that blocked voters have missed.
   */
  #restated(ballot: Ballot, { decided, newest, isPartlyStored }: KeyState): Decided | undefined {
    const isRecent = decided !== undefined && this.#ports.clock.sinceMs(decided.version.ms) < REMEMBERED_MS / 2;
    const isAtRisk =
      (isPartlyStored && !isRecent && this.#polls.forgetsData) || (this.#mayMissClaim && newest !== decided);
    if (newest && isAtRisk && !isShareable(newest.version)) return inheriting(adopted(newest), decided);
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
    if (whole !== undefined && own === undefined && (whole.bytes !== undefined || isDeletion(whole.version)))
      this.finished = entryOf(this.#key, whole);
    return undefined;
  }

  async #change(ballot: Ballot, change: Change): Promise<ProposalResult | Again> {
    const { newest, present, receipts } = change;
    const least = this.#leastAfter(newest);
    const isLow = compareReadings(ballot, least) < 0;
    this.#above = isLow ? least : ballot;
    if (isLow || isShareable(ballot)) return 'at-once';
    const step = this.#acceptStep(ballot, change);
    const { decided, keepsExpiry } = step;
    if (this.#mayMissClaim && holdLeftMs(decided, this.#ports.clock.nowMs()) > 0) return this.#withoutBlocked();
    if (this.#isTooLong(step)) {
      this.#obstacle = { kind: 'too-long', seconds: decided.holdSeconds ?? decided.ttlSeconds };
      return this.isOpen ? 'at-once' : this.#obstacle;
    }
    this.#asked.push({ decided, former: present, receipts });
    const votes = await this.#accept(ballot, decided, keepsExpiry);
    if (votes.kind === 'majority') return this.#win(step, change, votes.holders);
    if (votes.kind === 'full') this.#obstacle = { kind: 'full' };
    return votes.kind;
  }

  /** Returns the lowest version that may follow. A fencing number is only the `ms` of a version, so `ms` must rise. */
  #leastAfter(newest: Decided | undefined): ClockReading {
    const { version = LOWEST } = newest ?? {};
    return this.#proposal.isUnfenced ? readingAfter(version) : { ms: version.ms + 1, logical: 0 };
  }

  #acceptStep(ballot: Ballot, { newest, present, plan, receipts }: Change): WonVote['step'] {
    const next = plan === 'nothing' ? this.#deletion(ballot, newest) : this.#value(ballot, newest, plan);
    this.#proposal.sign?.(receipts, next, present);
    const decided = withReceipts(next, this.#polls.knowsReceipts ? receipts.textAt(ballot.ms) : undefined);
    const keepsExpiry = (plan !== 'nothing' && plan.ttlSeconds === KEEP_TTL) || undefined;
    return { kind: 'accept', key: this.#key, ballot, decided, keepsExpiry };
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
    // A kept TTL counts from now, because watchers and older nodes take a value's age from it.
    const leftSeconds = Math.min(kept?.ttlSeconds ?? 1, Math.ceil(((kept?.expiresAtMs ?? nowMs) - nowMs) / 1000));
    const ttlSeconds = ttl === KEEP_TTL ? Math.max(1, leftSeconds) : ttl;
    // Add 1 ms because the current millisecond may be almost over, and the value must not expire early.
    const expiresAtMs = kept?.expiresAtMs ?? nowMs + 1 + ttlSeconds * 1000;
    const version = { ms, logical, origin: this.#self.id };
    const untilMs = Math.max(expiresAtMs, newest?.untilMs ?? 0);
    const holdSeconds = this.#polls.knowsHolds ? value.holdSeconds : undefined;
    return { version, former: formerOf(newest, this.#history), ttlSeconds, holdSeconds, expiresAtMs, untilMs, bytes };
  }

  /** Builds a deletion. It expires only after the deleted value has expired on every replica. */
  #deletion({ ms, logical, origin }: Ballot, newest: Decided | undefined): Decided {
    const nowMs = this.#ports.clock.nowMs();
    const ttlSeconds = Math.max(1, Math.ceil(((newest?.untilMs ?? nowMs) - nowMs) / 1000));
    const untilMs = nowMs + ttlSeconds * 1000;
    return {
      version: { ms, logical, origin: DELETED + origin },
      former: formerOf(newest, this.#history),
      ttlSeconds,
      expiresAtMs: untilMs,
      untilMs,
    };
  }

  async #accept(ballot: Ballot, decided: Decided | undefined, keepsExpiry = false): Promise<PollOutcome> {
    this.valueBytes = decided?.bytes?.byteLength ?? 0;
    const step = { kind: 'accept', key: this.#key, ballot, decided } as const;
    return this.#heard(await this.#polls.ask(keepsExpiry ? { ...step, keepsExpiry } : step));
  }

  #heard(outcome: PollOutcome): PollOutcome {
    if (outcome.kind === 'refused') this.#above = outcome.promised;
    return outcome;
  }
}

/** Returns the value that the proposal's plan gets, or `no-bytes` if the voters must send its bytes first. */
function presentOf(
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
function expiresBetween(newest: Decided | undefined, askedMs: number, nowMs: number): newest is Decided {
  return newest !== undefined && isLive(newest, askedMs) && !isLive(newest, nowMs);
}

/** Copies the last decision's receipts to a state that no call created. */
function inheriting(state: Decided, last: Decided | undefined): Decided {
  return withReceipts(state, receiptsOf(last));
}

function hasExpired(decided: Decided | undefined, nowMs: number): boolean {
  return decided !== undefined && !isDeletion(decided.version) && !isLive(decided, nowMs);
}

function changed(key: string, { decided, former, receipts }: AcceptRequest): ProposalResult {
  return { kind: 'changed', entry: entryOf(key, decided), former, receipts };
}
