import type { Clock, Counter, Ports } from '../../gossip/ports/ports.js';
import type { Entry, ExpiredVersion } from '../../gossip/ports/store.js';
import { BTree } from './key-index.js';
import { NONE, SlotLists } from './slot-lists.js';
import type { Slots } from './slots.js';

/**
 * The entries that expire within one second, newest first, by the slot of the head. Buckets in the index are never
 * empty.
 */
interface Bucket {
  head: number;
}

/**
 * Finds expired entries without looking at the others. The entries of one second form a list, and the seconds in use
 * are sorted. Adding and removing cost O(log seconds), an overwritten entry leaves nothing behind, and after a clock
 * jump no empty seconds have to be visited. Bounded by the store, whose entries it holds.
 */
export class ExpiryIndex {
  readonly #slots: Slots;
  readonly #lists = new SlotLists();
  readonly #seconds: BTree<number, Bucket> = new BTree<number, Bucket>(undefined, (a, b) => a - b);

  constructor(slots: Slots) {
    this.#slots = slots;
  }

  add(slot: number): void {
    const second = this.#secondOf(slot);
    const bucket = this.#seconds.get(second);
    this.#lists.prepend(slot, bucket?.head ?? NONE);
    if (bucket === undefined) this.#seconds.set(second, { head: slot });
    else bucket.head = slot;
  }

  /** Removes an entry, which must be in the index. */
  remove(slot: number): void {
    const head = this.#lists.remove(slot);
    if (head !== undefined) this.#setHead(this.#secondOf(slot), head);
  }

  /**
   * The slot of an expired entry, the earliest first, or `NONE`. Entries of the present second are returned only once
   * that second is over.
   */
  firstExpired(nowMs: number): number {
    const second = this.#seconds.minKey();
    if (second === undefined || (second + 1) * 1000 > nowMs) return NONE;
    return this.#seconds.get(second)?.head ?? NONE;
  }

  /** Number of seconds in use. */
  get seconds(): number {
    return this.#seconds.size;
  }

  #setHead(second: number, head: number): void {
    const bucket = this.#seconds.get(second);
    if (head === NONE) this.#seconds.delete(second);
    else if (bucket !== undefined) bucket.head = head;
  }

  #secondOf(slot: number): number {
    return Math.floor(this.#slots.dueMs(slot) / 1000);
  }
}

/** The version of an expired entry is remembered for at least this long: as long as a message may be in transit. */
export const EXPIRED_MEMORY_MS = 60_000;

/**
 * Most expired versions that are remembered. With the longest keys they take 32 MiB, with usual ones a tenth of that.
 */
export const MAX_EXPIRED_VERSIONS = 32_768;

/**
 * Remembers the versions of the entries that expired last without leaving a marker. An older write of the key may still
 * arrive: it may be in transit, or wait on a node that is cut off. This is a local precaution and isn't replicated.
 */
export class ExpiredVersions {
  readonly #clock: Clock;
  readonly #memoryMs: number;
  readonly #forgotten: Counter;
  /** By key, in order of removal. Bounded by `MAX_EXPIRED_VERSIONS`: the oldest are forgotten first. */
  readonly #versions = new Map<string, ExpiredVersion>();

  /** @param maxTtlSeconds how long an older write can live at most */
  constructor(ports: Pick<Ports, 'clock' | 'metrics'>, maxTtlSeconds: number) {
    this.#clock = ports.clock;
    this.#memoryMs = Math.max(EXPIRED_MEMORY_MS, maxTtlSeconds * 1000);
    this.#forgotten = ports.metrics.counter(
      'repram_expired_versions_forgotten_total',
      'Versions of expired entries forgotten within a minute, because too many expired.',
    );
  }

  /** Remembers the version of an expired entry. `key` must not share memory with a longer string: see `ownedText`. */
  add(key: string, { version, expiresAtMs }: Pick<Entry, 'version' | 'expiresAtMs'>): void {
    this.#versions.delete(key);
    this.#versions.set(key, { version, expiresAtMs });
    this.#forget();
  }

  /** The expired version of a key, if it is still remembered. */
  get(key: string): ExpiredVersion | undefined {
    const expired = this.#versions.get(key);
    return expired === undefined || this.#isOver(expired) ? undefined : expired;
  }

  #forget(): void {
    for (const [key, expired] of this.#versions) {
      if (!this.#isOver(expired) && this.#versions.size <= MAX_EXPIRED_VERSIONS) return;
      this.#versions.delete(key);
      if (this.#clock.nowMs() < expired.expiresAtMs + EXPIRED_MEMORY_MS) this.#forgotten.inc();
    }
  }

  #isOver({ expiresAtMs }: ExpiredVersion): boolean {
    return this.#clock.nowMs() >= expiresAtMs + this.#memoryMs;
  }
}
