import { type Entry, ownedBytes } from '../../basics/entry.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareVersions, isDeletion, isLock, type Version } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Timer } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { withBytes } from '../../wire/votes.js';
import { type Register, sizeOf, stageOf } from './register.js';
import type { RegisterBudget } from './register-budget.js';

/** How long an accepted value may take to reach the store before it is reported. */
const SHARED_MS = 1000;

interface UnsharedParts {
  readonly clock: ClusterClock;
  readonly store: Store;
  readonly budget: RegisterBudget;
  registerOf(key: string): Register | undefined;
  /** Called if a key's accepted value doesn't reach the store, for example because its proposer died. */
  onOverdue(key: string, valueBytes: number): void;
}

/**
 * Follows each accepted value until it leaves the stage `unshared`. It then drops the register's copy of the bytes. It
 * reports the values that take too long.
 */
export class UnsharedValues {
  readonly #parts: UnsharedParts;
  /** The registers that were unshared when last seen. Bounded by the table of registers. */
  #listed: Register[] = [];
  /** The listed registers that hold a large value. */
  readonly #large = new Set<Register>();
  #timer: Timer | undefined;

  constructor(parts: UnsharedParts) {
    this.#parts = parts;
  }

  /** Called after a register has accepted a value. */
  add(register: Register): void {
    if (register.unsharedMs === undefined) this.#listed.push(register);
    register.unsharedMs = register.steppedMs;
    this.#timer ??= this.#parts.clock.setTimer(SHARED_MS, this.#check);
    if (sizeOf(register.decided) <= LARGE_VALUE_BYTES) return;
    this.#dropLargeValues();
    this.#large.add(register);
  }

  keys(isSelected: (key: string) => boolean): readonly string[] {
    return this.#listed.filter((each) => isSelected(each.key) && this.#isUnshared(each)).map(({ key }) => key);
  }

  /** Returns the total size of the large values. */
  largeBytes(): number {
    this.#dropLargeValues();
    let bytes = 0;
    for (const { decided } of this.#large) bytes += sizeOf(decided);
    return bytes;
  }

  /** Whether the store has had no room for the deletions of values that this voter accepted long ago. */
  hasOldDeletions(ageMs: number): boolean {
    const isOld = ({ key, decided }: Register): boolean =>
      !!decided && deletesValue(key, decided.version) && this.#parts.clock.sinceMs(decided.version.ms) > ageMs;
    return this.#listed.some((register) => isOld(register) && this.#isUnshared(register));
  }

  /**
   * Runs `store`, which stores a decision. If the store is full, it tries again without counting the registers. The
   * value is in memory anyway, and a burst of votes could otherwise fill a node with values that nobody can read.
   */
  moveToStore<T>({ key, version }: Entry, store: () => T): T {
    const result = store();
    const register = this.#parts.registerOf(key);
    if (register?.decided === undefined || compareVersions(register.decided.version, version) !== 0) return result;
    if (register.decided.bytes === undefined && register.reservedBytes === 0) return result;
    if (!this.isInStore(register)) this.#parts.budget.uncounted(store);
    if (this.isInStore(register)) this.#dropValue(register);
    return result;
  }

  /** Whether the register has no value that the store lacks. */
  isInStore(register: Register): boolean {
    const stage = stageOf(register, this.#parts.store, this.#parts.clock.nowMs());
    return stage === 'shared' || stage === 'empty';
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #isUnshared(register: Register): boolean {
    return stageOf(register, this.#parts.store, this.#parts.clock.nowMs()) === 'unshared';
  }

  /** Drops the large values that the store has. Waiting for `#check` would keep a second's worth of writes in memory. */
  #dropLargeValues(): void {
    for (const register of this.#large) if (this.isInStore(register)) this.#dropValue(register);
  }

  #dropValue(register: Register): void {
    const { decided } = register;
    if (decided !== undefined) {
      // A lock keeps its bytes, so that it can be restored.
      const isKept = decided.bytes !== undefined && isLock(decided.version) && sizeOf(decided) <= LARGE_VALUE_BYTES;
      register.decided = withBytes(decided, isKept ? ownedBytes(decided.bytes) : undefined);
    }
    if (register.bytes > 0) this.#parts.budget.update(register);
    this.#large.delete(register);
  }

  /**
   * Checks that accepted values have reached the store. Drops the register's copy of each value that has, and reports
   * as many overdue ones as the store has room for. A report starts a vote, which keeps the key's deletion from being
   * purged on every voter. So a nearly full voter must not keep reporting what it can't store.
   */
  readonly #check = (): void => {
    const { clock, store, budget, onOverdue } = this.#parts;
    this.#timer = undefined;
    const monotonicMs = clock.monotonicMs();
    const listed = this.#listed;
    let capacity = budget.uncounted(() => store.capacity);
    this.#listed = [];
    for (const register of listed) {
      const { key, decided, unsharedMs = monotonicMs } = register;
      if (!this.#isUnshared(register)) {
        register.unsharedMs = undefined;
        this.#dropValue(register);
        continue;
      }
      this.#listed.push(register);
      if (monotonicMs - unsharedMs < SHARED_MS) continue;
      register.unsharedMs = monotonicMs;
      const size = sizeOf(decided);
      if (size >= capacity && size > (store.get(key)?.bytes.byteLength ?? -1)) continue;
      capacity -= Math.max(0, store.growthFor(key, size));
      onOverdue(key, size);
    }
    if (this.#listed.length > 0) this.#timer ??= clock.setTimer(SHARED_MS, this.#check);
  };
}

/** Whether the version deletes a client's value, and not a task. */
export function deletesValue(key: string, version: Version): boolean {
  return isDeletion(version) && !isReservedKey(key);
}
