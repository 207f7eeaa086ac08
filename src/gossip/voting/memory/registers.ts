import { BTree } from '../../basics/btree.js';
import type { Entry } from '../../basics/entry.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { compareReadings, compareVersions, isDeletion, isShareable, type Version } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Metrics, Timer } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { FIRST_LONGEST_S } from '../../wire/voter-list.js';
import type { RegisterPage } from '../../wire/votes.js';
import {
  type Ballot,
  type Decided,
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
import { Retention } from './retention.js';

/** Heap overhead per register and per version, not counting strings. Includes headroom for the garbage collector. */
const REGISTER_BYTES = 640;
const VERSION_BYTES = 96;
/** Interval between sweeps for keys that can be forgotten. */
const FORGET_MS = 5000;
/** Registers checked before a sweep yields to the event loop. A few milliseconds of work. */
const SWEEP_SLICE = 1000;
/** A full voter keeps this many registers outside the storage cap, so that idle data can still be changed or deleted. */
const MAX_SPARE = 1024;
/** How long an accepted value may take to reach the store before `onUnshared` is called. */
const SHARED_MS = 1000;
/** Limits on the records and value bytes in one reply to a new voter. */
const PAGE = { records: 2048, bytes: 1024 * 1024 } as const;

/**
 * After refusing a proposer, a voter declines offers for that key for this long. Otherwise one-round offers could
 * starve a proposer that needs two rounds.
 */
const CONTESTED_MS = 250;
/** Number of proposers whose last taken offer is remembered under one list. */
const MAX_OFFERERS = 1024;

const DECLINED: StepResult = { kind: 'declined' };

interface Register {
  readonly key: string;
  /** Sequence number of this register's last accept, from a counter shared by all registers. 0 before the first. */
  serial: number;
  promised: Ballot;
  /** The highest version that a proposer has assigned to the key, or may still assign. */
  highest: Version;
  accepted: Ballot | undefined;
  /** The value of `#lists` when this voter accepted the value. 0 if it copied the value from another voter. */
  acceptedUnder: number;
  decided: Decided | undefined;
  /** Monotonic time of the last refused `prepare` or `accept`. */
  contestedMs: number | undefined;
  /** The longest TTL that a proposal may have had when this register accepted a value. */
  longestSeconds: number;
  /** Monotonic time of the last step. */
  steppedMs: number;
  untilMs: number;
  /** Set while the accepted value isn't in the store: the monotonic time of the accept or of the last report. */
  unsharedMs: number | undefined;
  /** What the register counts towards the storage cap. */
  bytes: number;
}

/**
 * The CASPaxos acceptor. It stores this voter's promises and accepted values, with one register per key and no log
 * (Rystsov, "CASPaxos: Replicated State Machines without logs", arXiv 1802.07000).
 *
 * `Retention` decides when a key is forgotten. Its promised ballot then becomes the minimum ballot for all unknown keys,
 * so forgetting never breaks a promise.
 */
export class Registers {
  /** Called if a key's accepted value doesn't reach the store, for example because its proposer died. */
  onUnshared: ((key: string, valueBytes: number) => void) | undefined;
  onForgotten: ((key: string) => void) | undefined;
  /** Whether every proposer can handle live values that have no register. */
  mayForgetData: () => boolean = () => true;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #retention: Retention;
  /** One register per key. Bounded by the storage cap plus `MAX_SPARE`. */
  readonly #registers = new Map<string, Register>();
  /** The registers that have accepted something, by serial. */
  readonly #changes = new BTree<number, Register>(undefined, (a, b) => a - b);
  /** The registers that were added while the store was full. Bounded by `MAX_SPARE`. */
  readonly #spare = new Set<Register>();
  #bytes = 0;
  #floor = LOWEST;
  #serials = 1;
  /** Counts the voter lists. */
  #lists = 1;
  /** The list's TTL limit, or the longest TTL of a value under this list. Only held values obey the limit. */
  #longestSeconds = FIRST_LONGEST_S;
  /** The highest offer that this voter has taken from each proposer under this list. Bounded by `MAX_OFFERERS`. */
  readonly #taken = new Map<string, Ballot>();
  readonly #instance: string;
  /** Registers whose accepted value hasn't reached the store yet. Bounded by `#registers`. */
  #unshared: Register[] = [];
  /** The unshared registers that hold a large value. */
  readonly #large = new Set<Register>();
  #forgetting: Timer | undefined;
  /** The position of a sweep that has yielded. */
  #sweep: Iterator<Register, undefined> | undefined;
  #sharing: Timer | undefined;

  /** @param timeoutMs how long a write may take. A plain write needs the registers until it is answered */
  constructor(
    ports: { readonly clock: ClusterClock; readonly store: Store; readonly metrics: Metrics },
    timeoutMs = 0,
    instance = '',
  ) {
    this.#instance = instance;
    this.#retention = new Retention(ports, timeoutMs, () => this.mayForgetData());
    this.#clock = ports.clock;
    this.#store = ports.store;
    ports.metrics.gauge('repram_registers', 'Keys for which this voter stores decisions.', () => this.#registers.size);
    ports.metrics.gauge(
      'repram_registers_bytes',
      'The part of the storage that those decisions use.',
      () => this.#bytes,
    );
  }

  get(key: string): RegisterRecord | undefined {
    return this.#registers.get(key);
  }

  /** Yields the accepted values that haven't been replaced by a later write or delete in the store. */
  *current(): Generator<RegisterRecord, void, undefined> {
    for (const register of this.#changes.values()) if (!this.isReplaced(register)) yield register;
  }

  /** Returns the keys whose accepted value hasn't reached the store. */
  unsharedKeys(): readonly string[] {
    return this.#unshared.filter((each) => this.#isOpen(each)).map(({ key }) => key);
  }

  isReplaced({ key, decided }: RegisterRecord): boolean {
    const known = this.#store.lastVersion(key);
    return known !== undefined && compareVersions(known, decided?.version ?? LOWEST) > 0;
  }

  get size(): number {
    return this.#registers.size;
  }

  /** Returns the total size of the large values that were accepted but haven't reached the store. */
  unsharedBytes(): number {
    this.#dropShared();
    let bytes = 0;
    for (const { decided } of this.#large) bytes += sizeOf(decided);
    return bytes;
  }

  /** @param mayTakeOffer false if this voter must decline an offer */
  take(step: VoteStep, mayTakeOffer = true): StepResult {
    const { kind, key, ballot } = step;
    const register = this.#registers.get(key);
    if (kind === 'look') return this.#tell(step, register);
    const promised = register?.promised ?? this.#floor;
    const order = compareVersions(ballot, promised);
    if (kind === 'offer' && order <= 0) return this.#mayHaveTaken(ballot) ? { kind: 'refused', promised } : DECLINED;
    if (order < 0) return this.#refuse(register);
    if (kind === 'accept') return this.#accept(step, register);
    return kind === 'offer' ? this.#consider(step, register, mayTakeOffer) : this.#prepare(step, register);
  }

  #refuse(register: Register | undefined): StepResult {
    if (register !== undefined) register.contestedMs = this.#clock.monotonicMs();
    return { kind: 'refused', promised: register?.promised ?? this.#floor };
  }

  /** Whether this voter may have taken the offer before. If so, it must not answer a duplicate with `declined`. */
  #mayHaveTaken(ballot: Ballot): boolean {
    const last = this.#taken.get(ballot.origin);
    return last === undefined ? this.#taken.size >= MAX_OFFERERS : compareVersions(ballot, last) <= 0;
  }

  /** Whether proposers are competing for the key. */
  isContested(key: string): boolean {
    const contestedMs = this.#registers.get(key)?.contestedMs;
    return contestedMs !== undefined && this.#clock.monotonicMs() - contestedMs < CONTESTED_MS;
  }

  /**
   * Runs `store`, which stores a decision. If the store is full, it tries again without counting the registers. The
   * value is in memory anyway, and a burst of votes could otherwise fill a node with values that nobody can read.
   */
  moveToStore<T>({ key, version }: Entry, store: () => T): T {
    const result = store();
    const register = this.#registers.get(key);
    if (register?.decided?.bytes === undefined || compareVersions(register.decided.version, version) !== 0)
      return result;
    if (!this.#isShared(register)) this.#uncounted(store);
    if (this.#isShared(register)) this.#dropValue(register);
    return result;
  }

  /** Runs `work` while the registers don't count towards the storage cap. */
  #uncounted<T>(work: () => T): T {
    this.#store.countBeside(-this.#bytes);
    const result = work();
    this.#store.countBeside(this.#bytes);
    return result;
  }

  /** Returns what this node knows about the key. */
  look(key: string): Told {
    return this.#tell({ key }, this.#registers.get(key));
  }

  /**
   * Checks this node's own offer against its register. If it could take the offer, promises the ballot and returns
   * true.
   */
  vouch(step: VoteStep): boolean {
    const register = this.#registers.get(step.key);
    const hasRoom = register !== undefined || this.#hasRoomFor(step, true);
    const isHigher = compareVersions(step.ballot, register?.promised ?? this.#floor) > 0;
    if (!hasRoom || !isHigher || !this.#fits(step, register)) return false;
    this.#promise(register ?? this.#add(step.key, step.ballot), step);
    return true;
  }

  /**
   * Records a final decision, and returns it with its value. Returns `undefined` if the value is in neither the step
   * nor the register.
   */
  commit(step: VoteStep): Decided | undefined {
    const { key, ballot, decided } = step;
    const register = this.#registers.get(key);
    const own = isSame(register?.decided, decided) ? register?.decided : undefined;
    const whole = own ?? (decided?.bytes && withOwnExpiry(step, register?.decided));
    if (decided === undefined || whole === undefined) return undefined;
    // A majority has the value already, so a full voter needn't keep it.
    const record = { key, accepted: ballot, decided: this.#canStore(key, whole) ? whole : withoutValue(whole) };
    if (register !== undefined || this.#hasRoomFor(record, false)) this.#copy(record);
    const bytes = decided.bytes ?? whole.bytes;
    return bytes !== undefined || isDeletion(decided.version) ? withBytes(decided, bytes) : undefined;
  }

  /**
   * Whether a conditional write could get a higher version than this plain write without having seen it. That is only
   * possible if this node made a Paxos promise before the write arrived, possibly before a restart.
   */
  mayOvertake(key: string, version: Version): boolean {
    if (version.ms < this.#clock.startMs) return true;
    const register = this.#registers.get(key);
    if (register === undefined || compareReadings(register.highest, version) < 0) return false;
    // A decided value is also replicated as a write. That write can't be overtaken by its own decision.
    return register.decided === undefined || compareVersions(register.decided.version, version) !== 0;
  }

  /**
   * Returns a page of the records changed after serial `from`, oldest change first, for a new voter. `next` is the
   * position to resume from, and `isLast` is true if there are currently no more.
   */
  page(from = 0): RegisterPage {
    const records: RegisterRecord[] = [];
    let [next, bytes, looks] = [from, 0, 0];
    for (const register of this.#changes.values(from + 1)) {
      if (looks++ === PAGE.records || bytes >= PAGE.bytes) return { records, next, isLast: false, floor: this.#floor };
      const { key, serial, accepted, decided } = register;
      next = serial;
      // The learner would keep a finished key until its own next sweep.
      if (this.#retire(register)) continue;
      records.push({ key, accepted, decided });
      bytes += key.length + sizeOf(decided) + (decided?.former.length ?? 0) * VERSION_BYTES;
    }
    return { records, next, isLast: true, floor: this.#floor };
  }

  listChanged(longestSeconds: number): void {
    this.#longestSeconds = longestSeconds;
    this.#taken.clear();
    this.#lists++;
  }

  /** Merges records from another voter. */
  learn(records: readonly RegisterRecord[], floor: Ballot): void {
    if (compareVersions(floor, this.#floor) > 0) this.#floor = floor;
    for (const record of records) this.#copy(record);
  }

  #copy({ key, accepted, decided }: RegisterRecord): void {
    if (accepted === undefined) return;
    const ownMs = this.#registers.get(key)?.steppedMs ?? Number.NEGATIVE_INFINITY;
    const register = this.#registers.get(key) ?? this.#add(key, this.#floor);
    if (compareVersions(accepted, register.accepted ?? LOWEST) <= 0) return;
    this.#set(register, accepted, decided);
    register.acceptedUnder = 0;
    // Backdate the copy to the original vote. Otherwise every change of the list would delay forgetting the key.
    register.steppedMs = Math.max(ownMs, register.steppedMs - this.#clock.sinceMs(accepted.ms));
  }

  stop(): void {
    this.#forgetting?.cancel();
    this.#sharing?.cancel();
    this.#forgetting = undefined;
    this.#sharing = undefined;
  }

  #prepare(step: VoteStep, known: Register | undefined): StepResult {
    if (known === undefined && !this.#hasRoomFor(step, step.decided !== undefined)) return { kind: 'full' };
    const register = known ?? this.#add(step.key, step.ballot);
    this.#promise(register, step);
    return this.#tell(step, register);
  }

  #promise(register: Register, { ballot }: VoteStep): void {
    register.promised = ballot;
    register.steppedMs = this.#clock.monotonicMs();
    if (!ballot.origin.endsWith(NO_CHANGE_SUFFIX)) this.#raise(register, ballot);
  }

  /**
   * Takes or declines an offer. Promises its ballot either way, so that a duplicate of a declined offer is never taken.
   */
  #consider(step: VoteStep, known: Register | undefined, mayTake: boolean): StepResult {
    const { key, ballot } = step;
    if (known === undefined && !this.#hasRoomFor(step, true)) {
      this.#floor = ballot;
      return DECLINED;
    }
    const register = known ?? this.#add(key, ballot);
    this.#promise(register, step);
    if (!mayTake || !this.#fits(step, register)) return DECLINED;
    if (!this.#mayHaveTaken(ballot)) this.#taken.set(ballot.origin, ballot);
    return this.#accept(step, register);
  }

  /** Whether the proposer would have made the same offer after hearing what this voter knows. */
  #fits({ key, decided, replacesValue }: VoteStep, register: Register | undefined): boolean {
    if (decided === undefined || !this.#canStore(key, decided)) return false;
    const own = register?.decided;
    if (own !== undefined && !continuesHistory(decided, own)) return false;
    const { held } = this.#tell({ key }, register);
    const newest = own === undefined || (held && compareVersions(held.version, own.version) > 0) ? held : own;
    if (newest === undefined) return true;
    const order = compareVersions(newest.version, decided.former[0] ?? LOWEST);
    if (order !== 0) return order < 0;
    // The proposer's copy may have been cut short by a lower maximum TTL.
    const isCut = decided.untilMs + TRANSIT_MS < newest.untilMs;
    return !isCut && isLive(newest, this.#clock.nowMs()) === replacesValue;
  }

  #raise(register: Register, version: Version): void {
    if (compareVersions(version, register.highest) > 0) register.highest = version;
    // Advance the clock past this version, so that this node's later plain writes are ordered after it.
    this.#clock.follow(version);
  }

  #accept(step: VoteStep, known: Register | undefined): StepResult {
    const { key, ballot } = step;
    const decided = withOwnExpiry(step, known?.decided);
    const own = isSame(known?.decided, decided) ? known?.decided : undefined;
    if (!(own || this.#canStore(key, decided)) || !(known || this.#hasRoomFor(step, false))) return { kind: 'full' };
    // A repeated vote neither loses this voter's copy of the value, nor brings back one that it has dropped.
    this.#set(known ?? this.#add(key, ballot), ballot, own && decided ? withBytes(decided, own.bytes) : decided);
    return { kind: 'accepted' };
  }

  /** A full node still replaces a value with one that is no larger. Otherwise a full queue could never be emptied. */
  #canStore(key: string, decided: Decided | undefined): boolean {
    const size = sizeOf(decided);
    if (size <= this.#store.capacity || size <= sizeOf(this.get(key)?.decided)) return true;
    return size <= (this.#store.get(key)?.bytes.byteLength ?? 0);
  }

  /** @param isNewValue true if the register is for a new value, which may not use the last part of the storage */
  #hasRoomFor({ key, decided }: Pick<VoteStep, 'key' | 'decided'>, isNewValue: boolean): boolean {
    const isStored = this.#store.get(key) !== undefined;
    if (isStored && this.#spare.size < MAX_SPARE) return true;
    return this.#store.hasRoomBeside(bytesOf(key, decided), isNewValue && !isStored);
  }

  /** Updates what the register counts towards the storage cap. */
  #count(register: Register, bytes = bytesOf(register.key, register.decided)): void {
    if (this.#spare.size > 0 && this.#spare.has(register)) return;
    this.#store.countBeside(bytes - register.bytes);
    this.#bytes += bytes - register.bytes;
    register.bytes = bytes;
  }

  #add(key: string, promised: Ballot): Register {
    const register: Register = {
      key,
      serial: 0,
      promised,
      highest: LOWEST,
      accepted: undefined,
      acceptedUnder: 0,
      decided: undefined,
      contestedMs: undefined,
      longestSeconds: 0,
      steppedMs: this.#clock.monotonicMs(),
      untilMs: this.#clock.nowMs(),
      unsharedMs: undefined,
      bytes: 0,
    };
    if (this.#store.capacity < REGISTER_BYTES && this.#spare.size < MAX_SPARE) this.#spare.add(register);
    this.#count(register);
    this.#registers.set(key, register);
    this.#forgetting ??= this.#clock.setTimer(FORGET_MS, this.#forget);
    return register;
  }

  #set(register: Register, ballot: Ballot, decided: Decided | undefined): void {
    this.#longestSeconds = Math.max(this.#longestSeconds, decided?.holdSeconds === undefined ? 0 : decided.ttlSeconds);
    register.accepted = ballot;
    register.acceptedUnder = this.#lists;
    register.longestSeconds = Math.max(register.longestSeconds, this.#longestSeconds);
    register.decided = decided;
    if (compareVersions(ballot, register.promised) > 0) register.promised = ballot;
    this.#count(register);
    if (decided !== undefined) this.#raise(register, decided.version);
    if (register.serial > 0) this.#changes.delete(register.serial);
    register.serial = this.#serials++;
    this.#changes.set(register.serial, register);
    register.steppedMs = this.#clock.monotonicMs();
    register.untilMs = Math.max(register.untilMs, decided?.untilMs ?? 0);
    if (register.unsharedMs === undefined) this.#unshared.push(register);
    register.unsharedMs = register.steppedMs;
    this.#sharing ??= this.#clock.setTimer(SHARED_MS, this.#share);
    if (sizeOf(decided) <= LARGE_VALUE_BYTES) return;
    this.#dropShared();
    this.#large.add(register);
  }

  /** Drops the large values that the store has. Waiting for `#share` would keep a second's worth of writes in memory. */
  #dropShared(): void {
    for (const register of this.#large) if (this.#isShared(register)) this.#dropValue(register);
  }

  #dropValue(register: Register): void {
    if (register.decided?.bytes !== undefined) register.decided = withoutValue(register.decided);
    if (register.bytes > 0) this.#count(register);
    this.#large.delete(register);
  }

  #isShared({ key, decided }: RegisterRecord): boolean {
    const known = this.#store.lastVersion(key);
    return !decided || (known !== undefined && compareVersions(known, decided.version) >= 0);
  }

  /** Whether the accepted value may be in no store. A value loses its bytes only after it has reached one. */
  #isOpen(register: Register): boolean {
    const { decided } = register;
    if (decided === undefined || decided.untilMs <= this.#clock.nowMs()) return false;
    return (decided.bytes !== undefined || isDeletion(decided.version)) && !this.#isShared(register);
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
    return withinLimit({ kind: 'told', accepted, decided, held, isDecided: isDecided || undefined });
  }

  /**
   * Returns the accepted ballot to report. A proposer treats a value as decided if a majority reports the same ballot,
   * which is only valid for votes under one list. So a copied or older vote gets a suffix that is unique to this voter.
   * The suffix doesn't change its order relative to other ballots.
   */
  #reportedBallot({ accepted, acceptedUnder }: Register): Ballot | undefined {
    if (accepted === undefined || acceptedUnder === this.#lists) return accepted;
    return { ...accepted, origin: `${accepted.origin}${INHERITED_MARK}${this.#instance}` };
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
    // Writes from older nodes can share a version, so their bytes are needed to tell them apart.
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

  /**
   * Checks that accepted values have reached the store. Drops the register's copy of each value that has, and reports
   * the overdue ones that the store has room for.
   */
  readonly #share = (): void => {
    this.#sharing = undefined;
    const monotonicMs = this.#clock.monotonicMs();
    const [unshared, capacity] = [this.#unshared, this.#uncounted(() => this.#store.capacity)];
    this.#unshared = [];
    for (const register of unshared) {
      const { key, decided, unsharedMs = monotonicMs } = register;
      if (!this.#isOpen(register)) {
        register.unsharedMs = undefined;
        this.#dropValue(register);
        continue;
      }
      this.#unshared.push(register);
      if (monotonicMs - unsharedMs < SHARED_MS) continue;
      register.unsharedMs = monotonicMs;
      const size = sizeOf(decided);
      if (size < capacity || size <= (this.#store.get(key)?.bytes.byteLength ?? -1)) this.onUnshared?.(key, size);
    }
    if (this.#unshared.length > 0) this.#sharing ??= this.#clock.setTimer(SHARED_MS, this.#share);
  };

  /** Returns whether the register can be forgotten. If so, its promise now applies to all unknown keys. */
  #retire(register: Register): boolean {
    if (!this.#retention.isOver(register)) return false;
    if (compareVersions(register.promised, this.#floor) > 0) this.#floor = register.promised;
    return true;
  }

  readonly #forget = (): void => {
    this.#freeSpares();
    this.#sweep ??= this.#registers.values();
    for (let left = SWEEP_SLICE; left > 0 && this.#sweep !== undefined; left--) {
      const register: Register | undefined = this.#sweep.next().value;
      if (register === undefined) this.#sweep = undefined;
      else if (this.#retire(register)) this.#remove(register);
    }
    const pauseMs = this.#sweep === undefined ? FORGET_MS : 0;
    this.#forgetting = this.#registers.size > 0 ? this.#clock.setTimer(pauseMs, this.#forget) : undefined;
  };

  /** Counts spare registers towards the storage cap again once there is room, because some last for a long time. */
  #freeSpares(): void {
    for (const register of this.#spare) {
      if (this.#store.capacity < bytesOf(register.key, register.decided)) return;
      this.#spare.delete(register);
      this.#count(register);
    }
  }

  #remove(register: Register): void {
    const { key } = register;
    this.#registers.delete(key);
    this.#changes.delete(register.serial);
    this.#count(register, 0);
    this.#spare.delete(register);
    this.onForgotten?.(key);
  }
}

/**
 * Returns what a register counts towards the storage cap. A large value has its own budget (see `unsharedBytes`), since
 * counting it here could keep it out of the store.
 */
function bytesOf(key: string, decided: Decided | undefined): number {
  let bytes = REGISTER_BYTES + 2 * key.length;
  if (decided === undefined) return bytes;
  bytes += VERSION_BYTES + 2 * decided.version.origin.length;
  for (const { origin } of decided.former) bytes += VERSION_BYTES + 2 * origin.length;
  return bytes + (sizeOf(decided) > LARGE_VALUE_BYTES ? 0 : sizeOf(decided));
}

/** If a reply has no room for both values, it carries the newer one. */
function withinLimit(told: Told): Told {
  const { decided, held } = told;
  if (!decided || !held || sizeOf(decided) + sizeOf(held) <= MAX_VALUE_BYTES) return told;
  const isReplaced = compareVersions(held.version, decided.version) > 0;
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

/** Returns the step's decision. If this voter already knows when that decision expires, it keeps the earlier time. */
function withOwnExpiry({ decided, keepsExpiry }: VoteStep, own: Decided | undefined): Decided | undefined {
  if (decided === undefined || own === undefined || own.expiresAtMs >= decided.expiresAtMs) return decided;
  const [replaced = LOWEST] = decided.former;
  const isKnown = isSame(own, decided) || (keepsExpiry && compareVersions(own.version, replaced) === 0);
  return isKnown ? { ...decided, expiresAtMs: own.expiresAtMs, untilMs: own.untilMs } : decided;
}

function sizeOf(decided: Decided | undefined): number {
  return decided?.bytes?.byteLength ?? 0;
}

function withoutValue(decided: Decided): Decided {
  return withBytes(decided, undefined);
}
