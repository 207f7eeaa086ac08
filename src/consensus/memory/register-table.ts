import { BTree } from '../../basics/btree.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareReadings, compareVersions, isLock } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Timer } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import type { KeyVersion } from '../../wire/requests.js';
import {
  type Ballot,
  type Decided,
  isLive,
  isLockUnder,
  LOWEST,
  type RegisterPage,
  type RegisterRecord,
  type VoteStep,
  withReceipts,
} from '../../wire/votes.js';
import { emptyRegister, type Fencing, type Register, sizeOf } from './register.js';
import { RegisterBudget, VERSION_BYTES } from './register-budget.js';
import { holdOutlasts } from './replaced-locks.js';
import { REMEMBERED_MS, Retention } from './retention.js';
import { UnsharedValues } from './unshared-values.js';

/** Interval between sweeps for keys that can be forgotten. It is shorter while proposers have to pause. */
const FORGET_MS = 5000;
const HURRIED_FORGET_MS = 500;
/** Registers checked before a sweep yields to the event loop. A few milliseconds of work. */
const SWEEP_SLICE = 1000;
/** Limits on the records and value bytes in one reply to a new voter. */
const PAGE = { records: 2048, bytes: 1024 * 1024 } as const;

export type RegisterPorts = Pick<ClusterPorts, 'clock' | 'store' | 'metrics' | 'budgets' | 'assertions'>;

export interface RegisterOptions {
  /** How long a write may take. A plain write needs the registers until it is answered. */
  readonly timeoutMs?: number;
  /** Called if a key's accepted value doesn't reach the store, for example because its proposer died. */
  readonly onUnshared?: (key: string, valueBytes: number) => void;
  readonly onForgotten?: (key: string) => void;
  /** Called at each sweep while a plain write has replaced the key's lock. */
  readonly onLockReplaced?: (key: string) => void;
  /** Whether the store has every value that was confirmed under earlier lists. Only for `counted-locks`. */
  readonly hasAllValues?: () => boolean;
  /** See `CountingPeriod`. */
  readonly countsLocks?: () => boolean;
}

/**
 * Holds a voter's registers within their budget. `register.ts` shows the stages of one register, and `Registers` has
 * the rules for voting.
 *
 * A sweep forgets a key when `Retention` allows that. The key's promise then becomes the `floor` for all unknown keys,
 * so forgetting never breaks a promise.
 */
export class RegisterTable {
  /** The latest cluster time at which this voter or a previous voter may have lost decisions and their receipts. */
  lossMs = 0;
  readonly budget: RegisterBudget;
  readonly unshared: UnsharedValues;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #retention: Retention;
  readonly #options: RegisterOptions;
  /** One register per key. Bounded by `budget`. */
  readonly #registers = new Map<string, Register>();
  /** The registers that have a vote or a fence, by serial. */
  readonly #changes = new BTree<number, Register>(undefined, (a, b) => a - b);
  #serials = 1;
  #floor: Ballot = LOWEST;
  /** The registers that have had a `lockBallot`. `lockedKeys` drops those that no longer have one. */
  readonly #locked = new Set<Register>();
  #forgetting: Timer | undefined;
  /** The position of a sweep that has yielded. */
  #sweep: Iterator<Register, undefined> | undefined;

  constructor(ports: RegisterPorts, options: RegisterOptions) {
    this.#options = options;
    this.#retention = new Retention(ports, options.timeoutMs ?? 0);
    this.#clock = ports.clock;
    this.#store = ports.store;
    ports.metrics.gauge('repram_registers', 'Keys for which this voter stores decisions.', () => this.#registers.size);
    this.budget = new RegisterBudget(ports);
    this.unshared = new UnsharedValues({
      clock: ports.clock,
      store: ports.store,
      budget: this.budget,
      registerOf: (key) => this.get(key),
      onOverdue: (key, valueBytes) => options.onUnshared?.(key, valueBytes),
    });
  }

  /** The ballot that is promised for every key without a register. */
  get floor(): Ballot {
    return this.#floor;
  }

  raiseFloor(ballot: Ballot): void {
    if (compareVersions(ballot, this.#floor) > 0) this.#floor = ballot;
  }

  get(key: string): Register | undefined {
    return this.#registers.get(key);
  }

  /** Yields the accepted values that haven't been replaced by a later write or delete in the store. */
  *current(): Generator<RegisterRecord, void, undefined> {
    for (const register of this.#changes.values()) if (!this.isReplaced(register)) yield register;
  }

  fencingOf(key: string): Fencing {
    const register = this.#registers.get(key);
    if (register === undefined || !this.#retention.isFenced(register)) return 'none';
    return register.lockBallot === undefined ? 'outranked' : 'may-be-locked';
  }

  isFenced(key: string): boolean {
    return this.fencingOf(key) !== 'none';
  }

  mayBeLocked(key: string): boolean {
    return this.fencingOf(key) === 'may-be-locked';
  }

  /** Returns at least every key for which `mayBeLocked` holds. */
  lockedKeys(): readonly string[] {
    for (const register of this.#locked) if (register.lockBallot === undefined) this.#locked.delete(register);
    return [...this.#locked].map(({ key }) => key);
  }

  /** Whether the store has a value that a lock may still replace. */
  storesDataUnderFence(key: string): boolean {
    return this.mayBeLocked(key) && !isLock(this.#store.lastVersion(key) ?? LOWEST);
  }

  /** @param lockBallot `undefined` if a vote only passes the fence on */
  fence(register: Register, fenceMs: number, lockBallot: Ballot | undefined): void {
    const isNews = lockBallot !== undefined && compareVersions(lockBallot, register.lockBallot ?? LOWEST) > 0;
    if (fenceMs === 0 || !(isNews || fenceMs > register.fenceMs)) return;
    if (isNews) {
      register.lockBallot = lockBallot;
      this.#locked.add(register);
    }
    register.fenceMs = Math.max(register.fenceMs, fenceMs);
    this.#renumber(register);
  }

  isReplaced({ key, decided }: RegisterRecord): boolean {
    const known = this.#store.lastVersion(key);
    if (known === undefined || holdOutlasts(decided, known)) return false;
    return compareVersions(known, decided?.version ?? LOWEST) > 0;
  }

  /** Returns `lossMs` while a repeated call may be that old. */
  get recentLossMs(): number | undefined {
    return this.lossMs > 0 && this.#clock.sinceMs(this.lossMs) < REMEMBERED_MS ? this.lossMs : undefined;
  }

  get size(): number {
    return this.#registers.size;
  }

  /**
   * Returns a page of the records changed after serial `from`, oldest change first, for a new voter. `next` is the
   * position to resume from, and `isLast` is true if there are currently no more.
   */
  page(from = 0): RegisterPage {
    const records: RegisterRecord[] = [];
    const lossMs = this.recentLossMs;
    let next = from;
    let bytes = 0;
    let looks = 0;
    for (const register of this.#changes.values(from + 1)) {
      if (looks++ === PAGE.records || bytes >= PAGE.bytes)
        return { records, next, isLast: false, floor: this.floor, lossMs };
      const { key, serial, accepted, decided, fenceMs, lockBallot } = register;
      next = serial;
      // The learner would keep a finished key until its own next sweep.
      if (this.#retire(register)) continue;
      records.push({ key, accepted, decided, fenceMs: fenceMs || undefined, mayBeLocked: lockBallot && true });
      bytes += key.length + sizeOf(decided) + (decided?.former.length ?? 0) * VERSION_BYTES;
      bytes += decided?.receipts?.length ?? 0;
    }
    return { records, next, isLast: true, floor: this.floor, lossMs };
  }

  hasVoteBefore({ key, version }: KeyVersion): boolean {
    const decided = this.get(key)?.decided;
    return decided !== undefined && compareVersions(decided.version, version) < 0;
  }

  /** Drops the vote that a deletion outranks, so that the deletion can be purged. Returns false if the key is in use. */
  dropVotesUpTo({ key, version }: KeyVersion): boolean {
    const register = this.get(key);
    if (register === undefined) return true;
    const { decided, accepted = LOWEST } = register;
    const order = compareVersions(decided?.version ?? LOWEST, version);
    const isStillLive = order === 0 && decided !== undefined && isLive(decided, this.#clock.nowMs());
    if (isStillLive || this.#retention.isFenced(register) || !this.#retention.isIdle(register)) return false;
    if (order > 0) return true;
    // A later ballot stays, because it may have aborted a later proposal.
    if (compareReadings(accepted, version) <= 0) this.#remove(register);
    else this.#keepOnlyBallot(register);
    return true;
  }

  /**
   * Called if this node has missed the purge at `ms`. The other voters have stored what was decided before it. A purge
   * spares a fenced key's lock, and the ballots that outrank it.
   */
  dropMissedVotes(ms: number): void {
    for (const register of this.#registers.values()) {
      if (!register.accepted || register.accepted.ms > ms || this.unshared.isInStore(register)) continue;
      if (!this.#retention.isFenced(register)) this.#remove(register);
      else if (!this.#hasLiveLock(register)) this.#keepOnlyBallot(register);
    }
  }

  #keepOnlyBallot(register: Register): void {
    register.decided = undefined;
    this.budget.update(register);
  }

  #hasLiveLock({ decided }: Register): boolean {
    return decided !== undefined && isLock(decided.version) && isLive(decided, this.#clock.nowMs());
  }

  stop(): void {
    this.#forgetting?.cancel();
    this.#forgetting = undefined;
    this.unshared.stop();
  }

  /**
   * Whether the step's value fits in the store. A value that is accepted again may be decided, so it gets all the room.
   * A full node still replaces a value with one that is no larger.
   */
  canStore({ kind, key, ballot }: VoteStep, decided: Decided | undefined): boolean {
    const size = sizeOf(decided);
    if (decided === undefined || size <= sizeOf(this.get(key)?.decided)) return true;
    const isFresh = kind !== 'commit' && compareReadings(decided.version, ballot) === 0;
    return this.#store.hasRoomFor(key, size, isFresh && !isReservedKey(key) ? 'change' : 'copy');
  }

  /**
   * Says why a key can't get a register: the store has no room for a new value or hold, or the budget is used up for now.
   *
   * @param isWrite true if the step asks for room for a value
   */
  lackOfRoomFor({ key, decided }: VoteStep, isWrite: boolean): 'full' | 'busy' | undefined {
    const isNewValue = isWrite && this.#store.get(key) === undefined;
    // A `prepare` doesn't carry its value, which would then seem to fit in the place of a deletion.
    if (isNewValue && !this.#store.hasRoomForNew(key, Math.max(1, sizeOf(decided)))) return 'full';
    if (isWrite && !this.budget.hasRoomToHold({ key, decided })) return 'full';
    return this.budget.hasRoom(isNewValue) ? undefined : 'busy';
  }

  add(key: string, promised: Ballot): Register {
    const register = emptyRegister(key, promised, this.#clock.monotonicMs(), this.#clock.nowMs());
    this.budget.add(register);
    this.#registers.set(key, register);
    this.#forgetting ??= this.#clock.setTimer(FORGET_MS, this.#forget);
    return register;
  }

  /** Called after a register has accepted a value. */
  changed(register: Register): void {
    this.#renumber(register);
    register.steppedMs = this.#clock.monotonicMs();
    register.untilMs = Math.max(register.untilMs, register.decided?.untilMs ?? 0);
    this.unshared.add(register);
  }

  /** Counts a changed register again, and moves it to the end of the pages. */
  #renumber(register: Register): void {
    this.budget.update(register);
    if (register.serial > 0) this.#changes.delete(register.serial);
    register.serial = this.#serials++;
    this.#changes.set(register.serial, register);
  }

  /** Returns whether the register can be forgotten. If so, its promise now applies to all unknown keys. */
  #retire(register: Register): boolean {
    if (!this.#retention.isOver(register)) return false;
    this.raiseFloor(register.promised);
    return true;
  }

  readonly #forget = (): void => {
    this.#sweep ??= this.#registers.values();
    for (let left = SWEEP_SLICE; left > 0 && this.#sweep !== undefined; left--) {
      const register: Register | undefined = this.#sweep.next().value;
      if (register === undefined) this.#sweep = undefined;
      else if (this.#retention.isOver(register)) this.#remove(register);
      else this.#keep(register);
    }
    const periodMs = this.budget.pauseMs > 0 ? HURRIED_FORGET_MS : FORGET_MS;
    const pauseMs = this.#sweep === undefined ? periodMs : 0;
    this.#forgetting = this.#registers.size > 0 ? this.#clock.setTimer(pauseMs, this.#forget) : undefined;
  };

  /** A claim's register lasts much longer than a call can. */
  #keep(register: Register): void {
    const { decided, addedMs } = register;
    if (this.#clock.monotonicMs() - addedMs > 2 * REMEMBERED_MS) this.budget.lasts(register);
    if (decided && this.#hasLiveLock(register)) this.#checkLock(register, decided);
    if (!decided?.receipts || this.#clock.sinceMs(decided.version.ms) < REMEMBERED_MS) return;
    register.decided = withReceipts(decided, '');
    this.budget.update(register);
  }

  /** An unconfirmed write has no origin that would restore the lock. */
  #checkLock(register: Register, lock: Decided): void {
    const stored = this.#store.lastVersion(register.key) ?? LOWEST;
    const isCurrent = compareVersions(stored, lock.version) === 0;
    if (isCurrent && register.source === 'copied' && this.#options.hasAllValues?.()) register.source = 'checked';
    if (isLockUnder(lock, stored)) this.#options.onLockReplaced?.(register.key);
  }

  #remove(register: Register): void {
    const { key } = register;
    this.raiseFloor(register.promised);
    // It may still be listed as unshared.
    register.decided = undefined;
    this.#registers.delete(key);
    this.#locked.delete(register);
    this.#changes.delete(register.serial);
    this.budget.remove(register);
    this.#options.onForgotten?.(key);
  }
}
