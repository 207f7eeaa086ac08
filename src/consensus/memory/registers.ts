import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import {
  compareReadings,
  compareVersions,
  isDeletion,
  isLock,
  isShareable,
  type Version,
} from '../../basics/version.js';
import { type Assertions, assertionsOf } from '../../ports/assertions.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Store } from '../../ports/store.js';
import { FIRST_LONGEST_S } from '../../wire/voter-list.js';
import {
  type Ballot,
  COPIED_MARK,
  type Decided,
  fenceOf,
  INHERITED_MARK,
  isLive,
  LOWEST,
  MIN_FORMER,
  NO_CHANGE_SUFFIX,
  type RegisterRecord,
  type StepResult,
  type Told,
  TRANSIT_MS,
  type VoteStep,
  withBytes,
} from '../../wire/votes.js';
import { type Register, type Source, sizeOf, withoutValue } from './register.js';
import { type RegisterOptions, type RegisterPorts, RegisterTable } from './register-table.js';
import { isOutdatedLock } from './replaced-locks.js';

/**
 * After refusing a proposer, a voter declines offers for that key for this long. Otherwise one-round offers could
 * starve a proposer that needs two rounds.
 */
const CONTESTED_MS = 250;
/** Number of proposers whose last taken offer is remembered under one list. */
const MAX_OFFERERS = 1024;

const DECLINED: StepResult = { kind: 'declined' };
const FULL: StepResult = { kind: 'full' };

/** Lets the logs of queues restrict this voter's votes on reserved keys. */
export interface LogGuard {
  /**
   * Says whether this voter may accept a queue's head. It is `behind` if it lacks an earlier segment. Returns `undefined`
   * for any other value.
   *
   * @param own the value that this voter has accepted last
   */
  verdictOn(step: VoteStep, own: Decided | undefined): 'fits' | 'full' | 'behind' | undefined;
  /** Only for 0.10.0: whether a node of that release may no longer vote on the key. */
  isClosedToOlder(key: string): boolean;
  /** Only for 0.10.0: whether some queue is a log already. */
  hasLogs(): boolean;
}

/**
 * The rules of the CASPaxos acceptor, with one register per key and no log (Rystsov, "CASPaxos: Replicated State
 * Machines without logs", arXiv 1802.07000). `RegisterTable` bounds and forgets the registers.
 */
export class Registers {
  guard: LogGuard | undefined;
  readonly table: RegisterTable;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #assertions: Assertions;
  /** Counts the voter lists. */
  #lists = 1;
  /** The list's TTL limit, or the longest TTL that was proposed under this list. Only held values obey the limit. */
  #longestSeconds = FIRST_LONGEST_S;
  /** The highest offer that this voter has taken from each proposer under this list. Bounded by `MAX_OFFERERS`. */
  readonly #taken = new Map<string, Ballot>();
  /** The same for the offers that it has declined for lack of room. It takes no lower offer from that proposer. */
  readonly #declined = new Map<string, Ballot>();
  readonly #overflows;
  readonly #instance: string;
  readonly #options: RegisterOptions;

  constructor(ports: RegisterPorts, options: RegisterOptions = {}, instance = '') {
    this.table = new RegisterTable(ports, options);
    this.#instance = instance;
    this.#options = options;
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#assertions = assertionsOf(ports);
    this.#overflows = overflowsOf(ports.metrics, 'proposers');
  }

  /** @param mayTakeOffer false if this voter must decline an offer */
  take(step: VoteStep, mayTakeOffer = true): StepResult {
    const { kind, key, ballot } = step;
    const register = this.table.get(key);
    if (kind === 'look') return this.#tell(step, register);
    // Even a value that this voter refuses may be on another voter, so its abort must be remembered for that long.
    this.#noteTtlOf(step.decided);
    const promised = register?.promised ?? this.table.floor;
    const order = compareVersions(ballot, promised);
    if (kind === 'offer' && order <= 0) return this.#mayHaveTaken(ballot) ? { kind: 'refused', promised } : DECLINED;
    if (kind === 'offer' && compareVersions(ballot, this.#declined.get(ballot.origin) ?? LOWEST) <= 0) return DECLINED;
    if (order < 0) return this.#refuse(register);
    if (kind === 'accept') return this.#accept(step, register);
    return kind === 'offer' ? this.#consider(step, register, mayTakeOffer) : this.#prepare(step, register);
  }

  #noteTtlOf(decided: Decided | undefined): void {
    if (decided?.holdSeconds !== undefined) this.#longestSeconds = Math.max(this.#longestSeconds, decided.ttlSeconds);
  }

  #refuse(register: Register | undefined): StepResult {
    if (register !== undefined) register.contestedMs = this.#clock.monotonicMs();
    return { kind: 'refused', promised: register?.promised ?? this.table.floor };
  }

  /** Whether this voter may have taken the offer before. If so, it must not answer a duplicate with `declined`. */
  #mayHaveTaken(ballot: Ballot): boolean {
    const last = this.#taken.get(ballot.origin);
    return last === undefined ? this.#taken.size >= MAX_OFFERERS : compareVersions(ballot, last) <= 0;
  }

  /** Whether proposers are competing for the key. */
  isContested(key: string): boolean {
    const contestedMs = this.table.get(key)?.contestedMs;
    return contestedMs !== undefined && this.#clock.monotonicMs() - contestedMs < CONTESTED_MS;
  }

  /** Returns what this node knows about the key. */
  look(key: string): Told {
    return this.#tell({ key }, this.table.get(key));
  }

  /**
   * Checks this node's own offer against its register. If it could take the offer, promises the ballot and returns
   * true.
   */
  vouch(step: VoteStep): boolean {
    const register = this.table.get(step.key);
    const hasRoom = register !== undefined || this.table.lackOfRoomFor(step, true) === undefined;
    const isHigher = compareVersions(step.ballot, register?.promised ?? this.table.floor) > 0;
    if (!hasRoom || !isHigher || !this.#fits(step, register)) return false;
    return this.#promise(register ?? this.table.add(step.key, step.ballot), step);
  }

  /**
   * Records a final decision, and returns it with its value. Returns `undefined` if the value is in neither the step
   * nor the register.
   */
  commit(step: VoteStep): Decided | undefined {
    const { key, ballot, decided } = step;
    const register = this.table.get(key);
    const own = isSame(register?.decided, decided) ? register?.decided : undefined;
    const whole = own ?? (decided?.bytes && withOwnExpiry(step, register?.decided));
    if (decided === undefined || whole === undefined) return undefined;
    // A majority has the value already, so a full voter needn't keep it.
    const record = { key, accepted: ballot, decided: this.table.canStore(step, whole) ? whole : withoutValue(whole) };
    const hasRoom = register !== undefined || this.table.budget.hasRoom(false);
    if (hasRoom && !this.#isOutdatedLock(key, decided)) this.#copy(record, this.#lists);
    // A majority keeps this vote until the fence ends, so no earlier lock can win any more.
    if (register?.lockBallot && !isLock(decided.version) && compareVersions(ballot, register.lockBallot) > 0)
      register.lockBallot = undefined;
    const bytes = decided.bytes ?? whole.bytes;
    return bytes !== undefined || isDeletion(decided.version) ? withBytes(decided, bytes) : undefined;
  }

  /**
   * Whether a conditional write could get a higher version than this plain write without having seen it. That is only
   * possible if this node made a Paxos promise before the write arrived, possibly before a restart. A lock
   * may also be restored over the write.
   */
  mayOvertake(key: string, version: Version): boolean {
    if (version.ms < this.#clock.startMs) return true;
    const register = this.table.get(key);
    if (register === undefined) return false;
    if (this.table.mayBeLocked(key)) return true;
    if (compareReadings(register.highest, version) < 0) return false;
    // A decided value is also replicated as a write. That write can't be overtaken by its own decision.
    return register.decided === undefined || compareVersions(register.decided.version, version) !== 0;
  }

  listChanged(longestSeconds: number): void {
    this.#longestSeconds = longestSeconds;
    this.#taken.clear();
    this.#declined.clear();
    this.#lists++;
  }

  /** Merges records from another voter. */
  learn(records: readonly RegisterRecord[], floor: Ballot, lossMs = 0): void {
    this.table.lossMs = Math.max(this.table.lossMs, lossMs);
    this.table.raiseFloor(floor);
    // A record doesn't say which ballot its fence is for. Every ballot of the earlier lists is lower than this one.
    const lockBallot = { ...LOWEST, ms: this.#clock.clusterMs() };
    for (const record of records) {
      this.#copy(record, 'copied');
      const register = this.table.get(record.key) ?? this.table.add(record.key, this.table.floor);
      this.table.fence(register, fenceOf(record), record.mayBeLocked && lockBallot);
      register.addedMs = this.#clock.monotonicMs();
    }
  }

  #copy({ key, accepted, decided }: RegisterRecord, source: Source): void {
    if (accepted === undefined) return;
    const ownMs = this.table.get(key)?.steppedMs ?? Number.NEGATIVE_INFINITY;
    const register = this.table.get(key) ?? this.table.add(key, this.table.floor);
    if (compareVersions(accepted, register.accepted ?? LOWEST) <= 0) return;
    const own = isSame(register.decided, decided) ? register.decided?.bytes : undefined;
    if (!this.#set(register, accepted, own && decided?.bytes ? withBytes(decided, own) : decided)) return;
    register.source = source;
    this.table.fence(register, fenceOf({ decided }), accepted);
    // Backdate the copy to the original vote. Otherwise every change of the list would delay forgetting the key.
    register.steppedMs = Math.max(ownMs, register.steppedMs - this.#clock.sinceMs(accepted.ms));
  }

  #prepare(step: VoteStep, known: Register | undefined): StepResult {
    const refusal = known ? undefined : this.table.lackOfRoomFor(step, step.decided !== undefined);
    if (refusal !== undefined) return refusal === 'full' ? FULL : tryLater(step);
    const register = known ?? this.table.add(step.key, step.ballot);
    return this.#promise(register, step) ? this.#tell(step, register) : this.#refuse(register);
  }

  #promise(register: Register, step: VoteStep): boolean {
    const { ballot } = step;
    if (!this.#assertions.holds(compareVersions(ballot, register.promised) >= 0, 'a promise never falls')) return false;
    register.promised = ballot;
    this.#fence(register, step);
    register.steppedMs = this.#clock.monotonicMs();
    if (!ballot.origin.endsWith(NO_CHANGE_SUFFIX)) this.#raise(register, ballot);
    return true;
  }

  /**
   * Takes or declines an offer. Remembers its ballot either way, so that a duplicate of a declined offer is never taken.
   */
  #consider(step: VoteStep, known: Register | undefined, mayTake: boolean): StepResult {
    const { key, ballot } = step;
    if (known === undefined && this.table.lackOfRoomFor(step, true) !== undefined) {
      // The floor applies to all keys, so raising it would turn away the other proposers' ballots too.
      if (this.#declined.size < MAX_OFFERERS || this.#declined.has(ballot.origin))
        this.#declined.set(ballot.origin, ballot);
      else this.table.raiseFloor(ballot);
      return DECLINED;
    }
    const register = known ?? this.table.add(key, ballot);
    if (!this.#promise(register, step)) return this.#refuse(register);
    if (!mayTake || !this.#fits(step, register)) return DECLINED;
    if (!this.#mayHaveTaken(ballot)) this.#taken.set(ballot.origin, ballot);
    else if (!this.#taken.has(ballot.origin)) this.#overflows.inc();
    return this.#accept(step, register);
  }

  /** Whether the proposer would have made the same offer after hearing what this voter knows. */
  #fits(step: VoteStep, register: Register | undefined): boolean {
    const { key, decided, replacesValue, isFromStore } = step;
    if (decided === undefined || this.#objectionToValue(step, register) !== undefined) return false;
    // The other voters would forget this vote too early.
    if (register && this.table.isFenced(key) && register.fenceMs > fenceOf(step) + TRANSIT_MS) return false;
    const own = register?.decided;
    const losesReceipts = isFromStore && own !== undefined && own.receipts !== '';
    if (losesReceipts || (own !== undefined && !continuesHistory(decided, own))) return false;
    const { held } = this.#tell({ key }, register);
    const newest = own === undefined || (held && compareVersions(held.version, own.version) > 0) ? held : own;
    if (newest === undefined) return true;
    const order = compareVersions(newest.version, decided.former[0] ?? LOWEST);
    return order === 0 ? isLive(newest, this.#clock.nowMs()) === replacesValue : order < 0;
  }

  #raise(register: Register, version: Version): void {
    if (compareVersions(version, register.highest) > 0) register.highest = version;
    // Advance the clock past this version, so that this node's later plain writes are ordered after it.
    this.#clock.follow(version);
  }

  #accept(step: VoteStep, known: Register | undefined): StepResult {
    const { key, ballot } = step;
    const isAllowed = compareVersions(ballot, known?.promised ?? this.table.floor) >= 0;
    if (!this.#assertions.holds(isAllowed, 'a voter accepts no ballot below its promise')) return this.#refuse(known);
    const decided = withOwnExpiry(step, known?.decided);
    const own = isSame(known?.decided, decided) ? known?.decided : undefined;
    const objection = own ? undefined : this.#objectionToValue(step, known);
    if (objection !== undefined) return objection;
    if (!own && this.#isOutdatedLock(key, decided)) return tryLater(step);
    if (!(known || this.table.budget.hasRoom(false))) return tryLater(step);
    // A repeated vote neither loses this voter's copy of the value, nor brings back one that it has dropped.
    const kept = own && decided ? withBytes(decided, own.bytes) : decided;
    const register = known ?? this.table.add(key, ballot);
    this.#fence(register, step);
    return this.#set(register, ballot, kept) ? { kind: 'accepted' } : tryLater(step);
  }

  #objectionToValue(step: VoteStep, register: Register | undefined): StepResult | undefined {
    const verdict = isReservedKey(step.key) ? this.guard?.verdictOn(step, register?.decided) : undefined;
    if (verdict === 'behind') return tryLater(step);
    const fits = verdict ? verdict === 'fits' : this.table.canStore(step, step.decided);
    return fits ? undefined : FULL;
  }

  #fence(register: Register, step: VoteStep): void {
    const { kind, ballot, decided } = step;
    const isForLock = kind === 'prepare' || (decided !== undefined && isLock(decided.version));
    this.table.fence(register, fenceOf(step), isForLock ? ballot : undefined);
  }

  /** Only for 0.10.0: see `counted-locks`. */
  #isOutdatedLock(key: string, decided: Decided | undefined): boolean {
    return isOutdatedLock(decided, this.#store.lastVersion(key)) && this.#options.countsLocks?.() === true;
  }

  #set(register: Register, ballot: Ballot, decided: Decided | undefined): boolean {
    if (!this.#assertions.holds(!isAltered(register.decided, decided), 'a decided value never changes')) return false;
    this.#noteTtlOf(decided);
    register.accepted = ballot;
    register.source = this.#lists;
    register.longestSeconds = Math.max(register.longestSeconds, this.#longestSeconds);
    register.decided = decided;
    if (compareVersions(ballot, register.promised) > 0) register.promised = ballot;
    if (decided !== undefined) this.#raise(register, decided.version);
    this.table.changed(register);
    return true;
  }

  /** Reports the stored value even if the accepted one is newer, because that proposal may have been aborted. */
  #tell({ key, withValue }: Pick<VoteStep, 'key' | 'withValue'>, register: Register | undefined): Told {
    const own = register?.decided;
    const known = this.#store.lastVersion(key);
    const order = known && own ? compareVersions(known, own.version) : 1;
    const decided = own && (withValue ? this.withValue(key, own) : withoutValue(own));
    const held = known && order !== 0 ? this.#heldAs(known, key, withValue) : undefined;
    // Only decided values reach the store, so a matching version proves that this one was decided.
    const isDecided = order === 0;
    const accepted = register && (isDecided ? register.accepted : this.#reportedBallot(register));
    const fencing = register ? this.table.fencingOf(key) : 'none';
    const fenceMs = fencing === 'none' ? undefined : register?.fenceMs;
    const mayBeLocked = fencing === 'may-be-locked' || undefined;
    const told = withinLimit({
      kind: 'told',
      accepted,
      decided,
      held,
      isDecided: isDecided || undefined,
      fenceMs,
      mayBeLocked,
    });
    const lossMs = this.table.recentLossMs;
    return lossMs === undefined ? told : { ...told, lossMs };
  }

  /**
   * Returns the accepted ballot to report. A proposer treats a value as decided if a majority reports the same ballot,
   * which is only valid for votes under one list. So a copied or older vote gets a suffix that is unique to this voter.
   * The suffix doesn't change its order relative to other ballots.
   */
  #reportedBallot({ accepted, source }: Register): Ballot | undefined {
    if (accepted === undefined || source === this.#lists) return accepted;
    const mark = source === 'copied' ? COPIED_MARK : INHERITED_MARK;
    return { ...accepted, origin: `${accepted.origin}${mark}${this.#instance}` };
  }

  /** Describes the store's entry, which may be a plain write. */
  #heldAs(version: Version, key: string, withValue: boolean | undefined): Decided {
    const entry = this.#store.entry(key);
    if (entry === undefined) {
      const nowMs = this.#clock.nowMs();
      const expiresAtMs = Math.min(nowMs, this.#store.expired(key)?.expiresAtMs ?? nowMs);
      return { version, former: [], ttlSeconds: 1, expiresAtMs, untilMs: nowMs };
    }
    const { ttlSeconds, expiresAtMs, bytes } = entry;
    // Writes from upstream nodes can share a version, so their bytes are needed to tell them apart.
    const isWanted = withValue || isShareable(version);
    return { version, former: [], ttlSeconds, expiresAtMs, untilMs: expiresAtMs, ...(isWanted && { bytes }) };
  }

  /** Adds the value's bytes, if the store has them. */
  withValue(key: string, decided: Decided): Decided {
    if (decided.bytes !== undefined) return decided;
    const entry = this.#store.get(key);
    if (entry === undefined || compareVersions(entry.version, decided.version) !== 0) return decided;
    return withBytes(decided, entry.bytes);
  }
}

/** After a refusal, a proposer of any release pauses and tries again. */
function tryLater({ ballot }: VoteStep): StepResult {
  return { kind: 'refused', promised: ballot };
}

/** If a reply has no room for both values, it carries the newer one, or a lock that must be restored. */
function withinLimit(told: Told): Told {
  const { decided, held } = told;
  if (!decided || !held || sizeOf(decided) + sizeOf(held) <= MAX_VALUE_BYTES) return told;
  const isReplaced = compareVersions(held.version, decided.version) > 0 && !isLock(decided.version);
  return isReplaced ? { ...told, decided: withoutValue(decided) } : { ...told, held: withoutValue(held) };
}

/**
 * Whether a new decision's history includes `own` and its predecessors, apart from versions too old to fit. Proposers
 * search that history to find out whether their writes won.
 */
function continuesHistory({ former }: Decided, own: Decided): boolean {
  const oldest = former[MIN_FORMER - 1] ?? LOWEST;
  const isKept = (version: Version): boolean =>
    compareVersions(version, oldest) < 0 || former.some((each) => compareVersions(each, version) === 0);
  return isKept(own.version) && own.former.every(isKept);
}

function isSame(a: Decided | undefined, b: Decided | undefined): boolean {
  return a !== undefined && b !== undefined && compareVersions(a.version, b.version) === 0;
}

/** Whether one version has two values. A voter keeps its first copy, so it is enough to compare the references. */
function isAltered(a: Decided | undefined, b: Decided | undefined): boolean {
  return a?.bytes !== undefined && b?.bytes !== undefined && a.bytes !== b.bytes && isSame(a, b);
}

/** Returns the step's decision. If this voter already knows when that decision expires, it keeps the earlier time. */
function withOwnExpiry({ decided, keepsExpiry }: VoteStep, own: Decided | undefined): Decided | undefined {
  if (decided === undefined || own === undefined || own.expiresAtMs >= decided.expiresAtMs) return decided;
  const [replaced = LOWEST] = decided.former;
  const isKnown = isSame(own, decided) || (keepsExpiry && compareVersions(own.version, replaced) === 0);
  return isKnown ? { ...decided, expiresAtMs: own.expiresAtMs, untilMs: own.untilMs } : decided;
}
