import { isReservedKey } from '../../basics/reserved-keys.js';
import { isDeletion, isLasting } from '../../basics/version.js';
import { type Assertions, assertionsOf } from '../../ports/assertions.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Store } from '../../ports/store.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { BRIEF_HOLD_S } from '../../wire/conditional-change.js';
import { type Decided, MAX_VOTE_PAUSE_MS, type RegisterRecord } from '../../wire/votes.js';

/** Heap overhead per register and per version, not counting strings. Includes headroom for the garbage collector. */
const REGISTER_BYTES = 640;
export const VERSION_BYTES = 96;

/** Shares of the budget. Above them, registers use free storage, proposers pause, and new values get no register. */
const BORROWING_SHARE = 0.25;
const PAUSING_SHARE = 0.5;
const NEW_VALUES_SHARE = 0.8;

/** Where a register counts. `held` is the part of the own budget that held values and fences use. */
type Account = 'own' | 'held' | 'storage';

/** The fields of a register that only `RegisterBudget` changes. */
export interface Counted extends RegisterRecord {
  /** The size of the register, apart from `reservedBytes`. */
  bytes: number;
  account: Account;
  /** The storage that is reserved for the accepted value until it is stored. */
  reservedBytes: number;
}

/**
 * Counts the memory of a voter's registers. They have their own budget, so that a full node can still change and delete
 * values, and a burst of votes doesn't take their room. Most registers are forgotten after seconds. So if the budget
 * runs low, it is enough that the proposers slow down.
 */
export class RegisterBudget {
  readonly #store: Store;
  readonly #assertions: Assertions;
  readonly #maxBytes: number;
  readonly #bytes: Record<Account, number> = { own: 0, held: 0, storage: 0 };

  constructor(ports: Pick<ClusterPorts, 'store' | 'metrics' | 'budgets' | 'assertions'>) {
    const { metrics } = ports;
    this.#store = ports.store;
    this.#assertions = assertionsOf(ports);
    this.#maxBytes = budgetsOf(ports).votes;
    metrics.gauge(
      'repram_registers_bytes',
      'Memory that the vote records use.',
      () => this.ownBytes + this.#bytes.storage,
    );
    metrics.gauge('repram_registers_budget_ratio', "Share of the vote records' budget in use.", () => this.#share);
  }

  /** The memory that doesn't count towards the storage cap. */
  get ownBytes(): number {
    return this.#bytes.own + this.#bytes.held;
  }

  /** How long a proposer should wait before it votes on a key without a register. */
  get pauseMs(): number {
    const pressure = (this.#share - PAUSING_SHARE) / (1 - PAUSING_SHARE);
    return pressure > 0 ? Math.ceil(Math.min(1, pressure) ** 2 * MAX_VOTE_PAUSE_MS) : 0;
  }

  hasRoom(isNewValue: boolean): boolean {
    return this.#share < (isNewValue ? NEW_VALUES_SHARE : 1) || this.#store.hasRoomBeside(REGISTER_BYTES, 'votes');
  }

  /** A held value keeps its register for its whole TTL, so no pause would free it. Beyond a share, it takes storage. */
  hasRoomToHold(record: Pick<RegisterRecord, 'key' | 'decided'>): boolean {
    return !isHeld(record) || this.#hasOwnRoomToHold || this.#store.admitsBeside(REGISTER_BYTES, 'new');
  }

  add(register: Counted): void {
    if (this.#share > BORROWING_SHARE && this.#store.hasRoomBeside(REGISTER_BYTES, 'votes'))
      register.account = 'storage';
    this.update(register);
  }

  /** Called when the register's decision or fence has changed. A large value has another budget: see `largeBytes`. */
  update(register: Counted): void {
    const { key, decided } = register;
    const size = decided?.bytes?.byteLength ?? (decided && this.#addsDeletion(key, decided) ? 0 : undefined);
    const isCounted = size !== undefined && size <= LARGE_VALUE_BYTES;
    // A queue's log reserves the room for its head itself.
    const reservedBytes = isCounted && !isReservedKey(key) ? Math.max(0, this.#store.growthFor(key, size)) : 0;
    const bytes = bytesOf(key, decided) + (isCounted ? Math.max(0, size - reservedBytes) : 0);
    this.#set(register, this.#accountFor(register), bytes, reservedBytes);
  }

  /** A lasting deletion takes room even if its key has no value. */
  #addsDeletion(key: string, { version }: Decided): boolean {
    return isLasting(version) && this.#store.lastVersion(key) === undefined;
  }

  /** Called for a register that has stayed longer than a vote needs. */
  lasts(register: Counted): void {
    const { bytes, reservedBytes, account } = register;
    if (account === 'own' && this.#share > BORROWING_SHARE && this.#store.hasRoomBeside(bytes, 'new'))
      this.#set(register, 'storage', bytes, reservedBytes);
  }

  remove(register: Counted): void {
    this.#set(register, register.account, 0, 0);
  }

  /** Runs `work` while the registers don't count towards the storage cap. */
  uncounted<T>(work: () => T): T {
    const bytes = this.#bytes.storage;
    this.#store.countBeside(-bytes);
    const result = work();
    this.#store.countBeside(bytes);
    return result;
  }

  get #share(): number {
    return this.ownBytes / this.#maxBytes;
  }

  get #hasOwnRoomToHold(): boolean {
    return this.#bytes.held < BORROWING_SHARE * this.#maxBytes;
  }

  #accountFor(register: Counted): Account {
    const { account, bytes } = register;
    if (account === 'storage') return account;
    if (!(isHeld(register) || register.fenceMs)) return 'own';
    return account === 'held' || this.#hasOwnRoomToHold || !this.#store.hasRoomBeside(bytes, 'new')
      ? 'held'
      : 'storage';
  }

  #set(register: Counted, account: Account, bytes: number, reservedBytes: number): void {
    const storageBytes = this.#bytes.storage;
    const isCounted = this.#bytes[register.account] >= register.bytes && storageBytes >= register.reservedBytes;
    if (!this.#assertions.holds(isCounted, 'a byte count is never negative')) return;
    this.#bytes[register.account] -= register.bytes;
    this.#bytes[account] += bytes;
    this.#bytes.storage += reservedBytes - register.reservedBytes;
    this.#store.countBeside(this.#bytes.storage - storageBytes);
    register.account = account;
    register.bytes = bytes;
    register.reservedBytes = reservedBytes;
  }
}

/**
 * Whether the value keeps its register for long. The lease of a task doesn't count, because a full queue must still
 * hand out its tasks.
 */
function isHeld({ key, decided }: Pick<RegisterRecord, 'key' | 'decided'>): boolean {
  if (decided === undefined || isDeletion(decided.version) || isReservedKey(key)) return false;
  return decided.holdSeconds === undefined || decided.holdSeconds > BRIEF_HOLD_S;
}

function bytesOf(key: string, decided: Decided | undefined): number {
  let bytes = REGISTER_BYTES + 2 * key.length;
  if (decided === undefined) return bytes;
  bytes += VERSION_BYTES + 2 * decided.version.origin.length + (decided.receipts?.length ?? 0);
  for (const { origin } of decided.former) bytes += VERSION_BYTES + 2 * origin.length;
  return bytes;
}
