import type { Entry } from '../basics/entry.js';
import { hashOfBytes, hashOfText } from '../basics/hash.js';
import { isReservedKey } from '../basics/reserved-keys.js';
import { compareVersions, isDeletion, isLock, type Version } from '../basics/version.js';
import { budgetsOf } from '../ports/budgets.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { BUSY_VOTERS, type QuorumReader, type Recall } from '../replication/quorum-reader.js';
import { LACKING_VOTERS } from '../replication/voter-survey.js';
import {
  type ChangeOutcome,
  type Condition,
  type ConditionalChange,
  holdAskedBy,
  KEEP_TTL,
  type NewValue,
  type PresentValue,
} from '../wire/conditional-change.js';
import { isRepeat } from '../wire/request-id.js';
import { isLive } from '../wire/votes.js';
import type { Decider } from './deciding/decider.js';
import { isSame, type KeyState } from './deciding/key-state.js';
import {
  CONCLUDE,
  needsVote,
  type Present,
  type Proposal,
  type ProposalResult,
  READ,
  RECALL,
} from './deciding/proposal.js';
import type { ChangeReceipt } from './deciding/receipts.js';
import type { ListAdopter } from './list/list-adopter.js';
import type { ListChanger } from './list/list-changer.js';
import { BEGIN_ADVICE, blockedText, leasesBlockedText, waitText } from './memory/blocks.js';
import type { UnsharedValues } from './memory/unshared-values.js';

const UNSAVED = 'too few voters can write to their data directories; see their logs';
const DATA_ADVICE = 'if the key is not a lock, hold=false (--no-hold) skips the wait';
/** A proposal runs again if the value that it has kept is replaced or lost before a majority has it. */
const MAX_RUNS = 3;

export interface ConditionalOptions {
  /** Returns a value's entity tag. The entry includes its bytes if the version alone isn't unique. */
  readonly tagOf: (entry: Entry) => string;
}

/** A change that depends on the key's current value. Its plan may run several times. A new key has no holder. */
export interface Update
  extends Pick<Proposal, 'plan' | 'ttlSeconds' | 'isUnfenced' | 'isSmall' | 'isRepeat' | 'untilMs' | 'onRefused'> {
  /** Set if the plan will probably keep the value. A read is then tried before a vote. */
  readonly isLikelyKept?: boolean;
}

/** `blockedMs` is set if the voters wait for old claims. `isOneKey` means that they vote on other keys. */
export type UpdateFailure =
  | { readonly kind: 'undecided'; readonly why: string; readonly blockedMs?: number; readonly isOneKey?: true }
  | { readonly kind: 'unknown' | 'full' | 'late' };

type Kept = Extract<ProposalResult, { readonly kind: 'kept' }>;
type Decision = Extract<ProposalResult, { readonly kind: 'changed' | 'kept' }>;

export type UpdateOutcome = Decision | UpdateFailure;

type ConditionalPorts = Pick<ClusterPorts, 'clock' | 'store' | 'budgets'>;

interface ConditionalParts {
  readonly adopter: Pick<ListAdopter, 'blocked'>;
  readonly changer: Pick<ListChanger, 'allow' | 'search' | 'areThere' | 'cannotSave'>;
  readonly decider: Decider;
  readonly unshared: Pick<UnsharedValues, 'largeBytes' | 'keys'>;
}

/** A finished proposal. */
interface Turn {
  readonly proposal: Proposal;
  /** The number of the last proposal that had arrived on this node when this one started. */
  readonly lastArrivalAtStart: number;
  readonly verdict: ProposalResult;
}

/**
 * Handles conditional writes and deletes. If several of them expect the same state of a key, at most one succeeds. This
 * class checks the condition and queues the proposals for each key, and `Decider` runs the vote.
 */
export class ConditionalWriter {
  /** Set once the reader exists, which needs this class too. */
  reader: Pick<QuorumReader, 'readIfUnconfirmed'> | undefined;
  readonly #ports: ConditionalPorts;
  readonly #options: ConditionalOptions;
  readonly #parts: ConditionalParts;
  /** For each key, the result of this node's latest proposal. Bounded by `MAX_PENDING_CHANGES`. */
  readonly #turns = new Map<string, Promise<Turn>>();
  /** Counts the proposals, to tell whether one arrived before another started. */
  #arrivals = 0;
  /** The queued `CONCLUDE` proposal for each key. Bounded by `MAX_PENDING_WRITES`. */
  readonly #conclusions = new Map<string, Promise<ProposalResult>>();
  readonly #maxUnsharedBytes: number;

  constructor(ports: ConditionalPorts, options: ConditionalOptions, parts: ConditionalParts) {
    this.#ports = ports;
    this.#options = options;
    this.#parts = parts;
    this.#maxUnsharedBytes = budgetsOf(ports).writes;
  }

  /** Reads and replaces a value in one decision. Only for members. The caller limits concurrency. Never rejects. */
  async update(key: string, update: Update): Promise<UpdateOutcome> {
    if (!this.#parts.changer.areThere) return this.#noVoters();
    const { plan, ttlSeconds, isUnfenced = false, isSmall = false, isRepeat = false, untilMs, onRefused } = update;
    const proposal: Proposal = {
      plan,
      ttlSeconds,
      holdSeconds: 0,
      isData: true,
      isUnfenced,
      isSmall,
      isRepeat,
      readsValue: true,
      untilMs,
      onRefused,
    };
    const verdict = await this.#vote(key, proposal, update.isLikelyKept);
    return verdict.kind === 'changed' || verdict.kind === 'kept' ? verdict : this.#failureOf(key, verdict);
  }

  /** A voter keeps a value until it reaches its store, even after its write has been answered or has timed out. */
  get isBacklogged(): boolean {
    return this.#parts.unshared.largeBytes() > this.#maxUnsharedBytes;
  }

  /** Returns the voters' newest state of a key, for a quorum read. Never rejects. */
  async recall(key: string): Promise<Recall> {
    const search = await this.#parts.changer.search();
    if (search !== 'found') return search === 'none' ? undefined : 'undecided';
    const seen = await this.#parts.decider.look(key, true);
    const isAbsent = seen && !(seen.newest && isLive(seen.newest, this.#ports.clock.nowMs()));
    if (isAbsent) return { version: seen.newest?.version };
    const held = this.#ports.store.get(key);
    if (held && seen?.newest && compareVersions(held.version, seen.newest.version) >= 0)
      return { version: held.version, entry: held };
    return this.#recallByVote(key, seen !== undefined && !isDecision(seen));
  }

  /**
   * Finishes this voter's open votes on the selected keys, so that their values reach the store. Resolves with false if
   * one may still be open, for example because too few voters have answered or have room. Never rejects.
   */
  async finishVotes(isSelected: (key: string) => boolean): Promise<boolean> {
    const keys = this.#parts.unshared.keys(isSelected);
    const verdicts = await Promise.all(keys.map((key) => this.#inTurn(key, RECALL)));
    return verdicts.every(({ kind }) => kind === 'kept' || kind === 'lost' || kind === 'waiting');
  }

  /** @param isPlain true if the key's newest state is known to be a stored entry, which the replicas can supply too */
  async #recallByVote(key: string, isPlain: boolean): Promise<Recall> {
    const verdict = await this.#inTurn(key, READ);
    if (verdict.kind === 'lost' || (verdict.kind === 'waiting' && !verdict.isMinority)) return undefined;
    if (isPlain && (verdict.kind === 'waiting' || verdict.kind === 'full')) return undefined;
    if (verdict.kind === 'busy' || verdict.kind === 'lacking') return verdict.kind;
    return verdict.kind === 'kept' ? { version: verdict.version, entry: verdict.present } : 'undecided';
  }

  /** See `Lineage`. Any conditional write in progress is either completed or aborted first. Never rejects. */
  async lineage(key: string): Promise<readonly Version[] | undefined> {
    const search = await this.#parts.changer.search();
    if (search !== 'found') return search === 'none' ? [] : undefined;
    const verdict = await (this.#conclusions.get(key) ?? this.#conclude(key));
    // If only a minority waits, the others may have decided something that this node can't see.
    if (verdict.kind === 'waiting' && !verdict.isMinority) return [];
    return verdict.kind === 'kept' ? verdict.lineage : undefined;
  }

  /** Queues a `CONCLUDE` proposal for the key. All callers that arrive before it starts share its result. */
  #conclude(key: string): Promise<ProposalResult> {
    const concluded = (this.#turns.get(key) ?? Promise.resolve()).then(() => {
      this.#conclusions.delete(key);
      return this.#inTurn(key, CONCLUDE);
    });
    this.#conclusions.set(key, concluded);
    return concluded;
  }

  /** Applies a write or delete if its condition holds. The caller limits concurrency. */
  async decide({ key, condition, value, untilMs, requestId }: ConditionalChange): Promise<ChangeOutcome> {
    if (!this.#parts.changer.areThere) return this.#noVoters();
    const held = this.#ports.store.get(key);
    const keepsExpiry = value?.ttlSeconds === KEEP_TTL;
    const ttlSeconds = value?.ttlSeconds === KEEP_TTL ? held && this.#secondsLeft(held) : value?.ttlSeconds;
    const isMet = (present: Present): boolean => this.#holds(condition, present) && !(keepsExpiry && !present);
    const seemsMet = isMet(held);
    const next: NewValue | undefined = value && {
      bytes: value.bytes,
      ttlSeconds: value.ttlSeconds,
      holdSeconds: holdAskedBy(condition),
      isLock: condition.isLock,
    };
    const hash = requestId ? hashOfChange(condition, value) : 0;
    const proposal: Proposal = {
      plan: (present, _heldMs, receipts) =>
        !(requestId && receipts?.mayHave(requestId)) && isMet(present) ? (next ?? 'nothing') : 'keep',
      sign: (receipts, { version, ttlSeconds }, former) =>
        requestId && receipts.addChange(requestId, hash, { version, ttlSeconds, isNew: former === undefined }),
      requestId,
      isRepeat: isRepeat(requestId),
      holdSeconds: next?.holdSeconds,
      lastingSeconds: condition.unconfirmedSeconds || undefined,
      isData: passesBlocks(condition, value === undefined),
      isForced: condition.isForced,
      // Voters save an announced TTL before they answer, and keep a fence. So announce them only if the write is likely.
      ttlSeconds: seemsMet ? ttlSeconds : undefined,
      lockSeconds: seemsMet && condition.isLock ? ttlSeconds : undefined,
      untilMs,
    };
    const verdict = await this.#vote(key, proposal, !seemsMet && held !== undefined);
    const receipt = requestId && verdict.kind === 'kept' ? verdict.receipts.changeOf(requestId, hash) : undefined;
    if (verdict.kind === 'kept' && receipt !== undefined) return this.#repeated(key, value, receipt, verdict.present);
    return this.#outcomeOf(key, verdict, condition, value === undefined);
  }

  #secondsLeft({ expiresAtMs }: Entry): number {
    return Math.max(1, Math.floor((expiresAtMs - this.#ports.clock.nowMs()) / 1000));
  }

  /** Returns the result of an earlier attempt. */
  #repeated(
    key: string,
    value: NewValue | undefined,
    receipt: ChangeReceipt | 'unsure' | 'reused',
    present: Present,
  ): ChangeOutcome {
    if (receipt === 'unsure') return { kind: 'unknown' };
    if (receipt === 'reused' || isDeletion(receipt.version) !== (value === undefined)) return { kind: 'reused' };
    const { clock } = this.#ports;
    const { version, ttlSeconds, isNew } = receipt;
    if (value === undefined && isNew) return { kind: 'absent' };
    // A lock that is gone must not get a holder.
    if (isLock(version) && !(present && isLock(present.version)))
      return { kind: 'unmet', present: this.#factsOf(present) };
    const isCurrent = present !== undefined && compareVersions(present.version, version) === 0;
    const createdMs = isCurrent ? present.createdMs : clock.nowMs() - Math.max(0, clock.sinceMs(version.ms));
    const bytes = value?.bytes ?? new Uint8Array(0);
    const entry = { key, bytes, version, ttlSeconds, createdMs, expiresAtMs: createdMs + 1000 * ttlSeconds };
    return value ? { kind: 'written', entry, isNew, isReplay: true } : { kind: 'deleted', entry, isReplay: true };
  }

  #noVoters(): UpdateFailure {
    const { blocked } = this.#parts.adopter;
    if (blocked === undefined) return undecided('there are no voters yet');
    return { kind: 'undecided', why: `${blockedText(blocked)}; ${BEGIN_ADVICE}`, blockedMs: blocked.seconds * 1000 };
  }

  /** Runs the proposal until it has a result that later calls won't contradict. */
  async #vote(key: string, proposal: Proposal, isLikelyKept = false): Promise<ProposalResult> {
    for (let runs = 0; runs < MAX_RUNS; runs++) {
      const verdict = await this.#run(key, proposal, isLikelyKept);
      // Only votes change a queue's keys.
      if (verdict.kind !== 'kept' || !verdict.isPartlyStored || isReservedKey(key)) return verdict;
      const checked = await this.#checkByRead(key, proposal, verdict);
      if (checked !== 'outdated') return checked;
    }
    return { kind: 'undecided' };
  }

  /** Runs the proposal, and raises the list's TTL limit if the value needs that. */
  async #run(key: string, proposal: Proposal, isLikelyKept: boolean): Promise<ProposalResult> {
    const kept = isLikelyKept ? await this.#parts.decider.keepWithoutVote(key, proposal) : undefined;
    let verdict = kept ?? (await this.#inTurn(key, proposal));
    while (verdict.kind === 'too-long' && (await this.#parts.changer.allow(verdict.seconds, isReservedKey(key))))
      verdict = await this.#inTurn(key, proposal);
    return verdict;
  }

  /**
   * A failed condition or a refused increment shows the key's value. If only one voter had that value, the next call could
   * miss it. A quorum read gives it to a majority, or finds that the key has another value by now.
   */
  async #checkByRead(key: string, proposal: Proposal, kept: Kept): Promise<ProposalResult | 'outdated'> {
    const read = kept.version && (await this.reader?.readIfUnconfirmed({ key, version: kept.version }));
    if (read === undefined) return kept;
    if (read.kind === 'unreached' || read.kind === 'overloaded') return { kind: 'undecided' };
    if (read.kind === 'absent') return kept.present === undefined ? kept : 'outdated';
    const current = { ...kept, present: read.entry, version: read.entry.version };
    return isSame(current.version, kept.present?.version) || failsAfter(current, proposal) ? current : 'outdated';
  }

  /** Runs proposals for the same key one at a time. */
  async #inTurn(key: string, proposal: Proposal): Promise<ProposalResult> {
    const arrival = ++this.#arrivals;
    const run = async (before?: Turn): Promise<Turn> => {
      const mayHaveLost = before !== undefined && failsAfter(before.verdict, proposal);
      if (mayHaveLost && canShareVerdict(before, proposal, arrival)) return before;
      const lastArrivalAtStart = this.#arrivals;
      return { proposal, lastArrivalAtStart, verdict: await this.#parts.decider.decide(key, proposal, mayHaveLost) };
    };
    const turn = this.#turns.get(key)?.then(run) ?? run();
    this.#turns.set(key, turn);
    const { verdict } = await turn;
    if (this.#turns.get(key) === turn) this.#turns.delete(key);
    return verdict;
  }

  #outcomeOf(key: string, verdict: ProposalResult, condition: Condition, isDeleting: boolean): ChangeOutcome {
    switch (verdict.kind) {
      case 'changed':
        if (isDeletion(verdict.entry.version))
          return verdict.former === undefined ? { kind: 'absent' } : { kind: 'deleted', entry: verdict.entry };
        return { kind: 'written', entry: verdict.entry, isNew: verdict.former === undefined };
      case 'kept':
        if (isSpared(condition, verdict.present)) return { kind: 'locked' };
        return isDeleting && isEmpty(condition)
          ? { kind: 'absent' }
          : { kind: 'unmet', present: this.#factsOf(verdict.present) };
      case 'lost':
        return condition.ifNoneMatch === '*' ? this.#failureOf(key, verdict) : { kind: 'locked' };
      case 'waiting':
        return this.#blocked(key, verdict, adviceOnBlock(condition, isDeleting));
      default:
        return this.#failureOf(key, verdict);
    }
  }

  #failureOf(key: string, verdict: Exclude<ProposalResult, Decision>): UpdateFailure {
    switch (verdict.kind) {
      case 'undecided':
        return undecided('no majority of the voters is answering');
      case 'busy':
        return undecided(BUSY_VOTERS);
      case 'lacking':
        return undecided(LACKING_VOTERS);
      case 'waiting':
        return this.#blocked(key, verdict);
      case 'lost':
        return { kind: 'undecided', why: lostText(verdict.waitMs), blockedMs: verdict.waitMs, isOneKey: true };
      case 'too-long':
        return undecided(this.#parts.changer.cannotSave ? UNSAVED : 'no majority of the voters is answering');
      case 'unsaved':
        return undecided(UNSAVED);
      default:
        return { kind: verdict.kind };
    }
  }

  #blocked(
    key: string,
    verdict: Extract<ProposalResult, { readonly kind: 'waiting' }>,
    advice = BEGIN_ADVICE,
  ): UpdateFailure {
    const { waitMs, isOneKey, isMinority } = verdict;
    const seconds = Math.ceil(waitMs / 1000);
    // If only a minority waits, the next attempt may reach the others.
    const blockedMs = (isMinority ? 1 : seconds) * 1000;
    const { missing, lost } = (!isReservedKey(key) && this.#parts.adopter.blocked) || {};
    const isAll = missing !== undefined || !isOneKey;
    const locks = isAll ? blockedText({ seconds, missing, lost }) : `this key is blocked for ${waitText(seconds)}`;
    const what = isReservedKey(key) ? leasesBlockedText(seconds) : locks;
    return { kind: 'undecided', why: `${what}; ${advice}`, blockedMs, ...(isOneKey && { isOneKey }) };
  }

  #holds(condition: Condition, present: Present): boolean {
    if (isSpared(condition, present)) return false;
    const { ifMatch, ifNoneMatch } = condition;
    const tag = present && this.#options.tagOf(present);
    return (ifMatch === undefined || names(ifMatch, tag)) && (ifNoneMatch === undefined || !names(ifNoneMatch, tag));
  }

  #factsOf(present: Present): PresentValue | undefined {
    if (present === undefined) return undefined;
    const { createdMs, ttlSeconds, expiresAtMs } = present;
    return { tag: this.#options.tagOf(present), createdMs, ttlSeconds, expiresAtMs };
  }
}

/** Leaves out the TTL, because two nodes may grant different TTLs for the same request. */
function hashOfChange({ ifMatch = '', ifNoneMatch = '' }: Condition, value: NewValue | undefined): number {
  const hash = hashOfText(`${ifMatch}\n${ifNoneMatch}`);
  return value === undefined ? hash : hashOfBytes(value.bytes, hash);
}

/** Whether the voters decided the key's newest state. They may have decided any deletion, and keep no register for it. */
function isDecision({ decided, newest }: Omit<KeyState, 'isAgreed'>): boolean {
  return newest !== undefined && (decided === newest || isDeletion(newest.version));
}

/** Whether the proposal's condition fails for the state that an earlier proposal found or left. */
function failsAfter(earlier: ProposalResult, { plan, readsValue }: Proposal): boolean {
  // The earlier verdict may lack the bytes.
  if (readsValue) return false;
  if (earlier.kind === 'kept') return plan(earlier.present) === 'keep';
  return earlier.kind === 'changed' && plan(isDeletion(earlier.entry.version) ? undefined : earlier.entry) === 'keep';
}

/**
 * Whether a proposal that fails for an earlier turn's value may simply report that value. Many losers of a race then
 * share one round trip. The turn must have started after the proposal arrived, or the key might have changed in between.
 */
function canShareVerdict(earlier: Turn, proposal: Proposal, arrival: number): boolean {
  if (needsVote(earlier.proposal) || needsVote(proposal) || earlier.verdict.kind !== 'kept') return false;
  const { requestId } = proposal;
  return arrival <= earlier.lastArrivalAtStart && !(requestId && earlier.verdict.receipts.mayHave(requestId));
}

/** A forced delete grants nothing, and the key stays blocked for the next lock. */
function passesBlocks({ isData = false, isForced = false }: Condition, isDeleting: boolean): boolean {
  return isData || (isForced && isDeleting);
}

function adviceOnBlock(condition: Condition, isDeleting: boolean): string {
  return passesBlocks(condition, isDeleting) ? BEGIN_ADVICE : `${DATA_ADVICE}; ${BEGIN_ADVICE}`;
}

function lostText(waitMs: number): string {
  return `this key is blocked for ${Math.ceil(waitMs / 1000)} s, or until a forced delete: an earlier value is gone, but may still be held`;
}

function undecided(why: string): UpdateFailure {
  return { kind: 'undecided', why };
}

function isSpared({ sparesLock = false }: Condition, present: Present): boolean {
  return sparesLock && present !== undefined && isLock(present.version);
}

function isEmpty({ ifMatch, ifNoneMatch }: Condition): boolean {
  return ifMatch === undefined && ifNoneMatch === undefined;
}

/**
 * Whether an `If-Match` or `If-None-Match` field matches `tag`, which is `undefined` if the key is absent. Our tags
 * never contain commas.
 */
function names(field: string, tag: string | undefined): boolean {
  return tag !== undefined && (field.trim() === '*' || field.split(',').some((each) => each.trim() === tag));
}
