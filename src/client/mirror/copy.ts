import { dropOldest } from '../../basics/bounded.js';
import { textBytes } from '../../basics/text.js';
import type { Stopwatch } from '../time.js';
import type { Bytes, KeyInfo } from '../types.js';
import { SortedKeys } from './sorted-keys.js';

/** Roughly the memory that an entry takes besides its key and value. */
const OVERHEAD_BYTES = 512;

const MAX_REMOVED = 256;

/** A value as the nodes store it, so it may be encrypted. */
interface StoredValue {
  readonly bytes: Bytes;
  readonly createdMs: number;
}

export interface Held {
  readonly info: KeyInfo;
  /** Missing if the value didn't fit, or isn't loaded yet. */
  readonly value: StoredValue | undefined;
  /** Started before the node computed `info.expiresIn`, so no other machine's clock is needed. */
  readonly age: Stopwatch;
}

/** How long the value is sure to live. It may live a second longer, because nodes round down. */
export function leftMs({ info, age }: Omit<Held, 'value'>): number {
  return 1000 * info.expiresIn - age();
}

export function infoNow(held: Held): KeyInfo {
  return { ...held.info, expiresIn: Math.max(0, Math.round(leftMs(held) / 1000)) };
}

export function keyBytes(key: string): number {
  return textBytes(key) + OVERHEAD_BYTES;
}

/** A mirror's data. It holds every key, and as many values as fit. */
export class Copy {
  readonly maxBytes: number;
  /** Bounded by `maxBytes`. */
  readonly #held = new Map<string, Held>();
  #sorted = new SortedKeys();
  /** The entries that have their value, oldest first. */
  readonly #loaded = new Set<Held>();
  /** The keys that were removed last, oldest first. Bounded by `MAX_REMOVED`. */
  readonly removed: Set<string> = new Set();
  /** One for each watch. Called with a key that may have changed, or with `undefined` when the copy is cleared. */
  readonly listeners: Set<(key: string | undefined) => void> = new Set();
  #bytes = 0;
  /** No missing value is smaller. It spares a full copy a search after each change. */
  #leastMissing = Number.POSITIVE_INFINITY;
  /** Only a `complete` copy may answer. It is `overflowed` if even the keys don't fit. */
  state: 'incomplete' | 'complete' | 'overflowed' = 'incomplete';

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  get room(): number {
    return this.maxBytes - this.#bytes;
  }

  get(key: string): Held | undefined {
    return this.#held.get(key);
  }

  /** Whether the key has this version. Without a version, whether the key is missing. */
  holds(key: string, state: Pick<KeyInfo, 'version'> | undefined): boolean {
    return this.get(key)?.info.version === state?.version;
  }

  all(): Iterable<Held> {
    return this.#held.values();
  }

  /** Returns keys in the order in which nodes list them. */
  keys(prefix: string, after = '', limit: number = Number.POSITIVE_INFINITY): string[] {
    return this.#sorted.under(prefix, after, limit);
  }

  under(prefix: string): Held[] {
    return this.keys(prefix).map((key) => this.get(key) as Held);
  }

  /** Returns keys whose values are missing, as far as they fit together. */
  loadable(): string[] {
    if (this.#loaded.size === this.#held.size || this.room < this.#leastMissing) return [];
    this.#leastMissing = Number.POSITIVE_INFINITY;
    const keys: string[] = [];
    let { room } = this;
    for (const { info, value } of this.all()) {
      if (value !== undefined) continue;
      this.#leastMissing = Math.min(this.#leastMissing, info.size);
      if (info.size > room) continue;
      keys.push(info.key);
      room -= info.size;
    }
    return keys;
  }

  /** Keeps the value if the version is unchanged. A new key may displace other values, but a value may not. */
  set({ info, value, age }: Held): void {
    if (this.state === 'overflowed') return;
    const before = this.get(info.key);
    const kept = value ?? (before?.info.version === info.version ? before.value : undefined);
    if (before === undefined) this.#sorted.add(info.key);
    this.#remove(info.key);
    this.#add({ info, age, value: keyBytes(info.key) + info.size <= this.room ? kept : undefined });
    if (this.room < 0) this.#makeRoom();
    this.#tell(info.key);
  }

  #makeRoom(): void {
    for (const held of this.#loaded) {
      this.#remove(held.info.key);
      this.#add({ ...held, value: undefined });
      if (this.room >= 0) return;
    }
    this.clear('overflowed');
  }

  #add(held: Held): void {
    this.#held.set(held.info.key, held);
    if (held.value !== undefined) this.#loaded.add(held);
    else this.#leastMissing = Math.min(this.#leastMissing, held.info.size);
    this.#bytes += bytesOf(held);
  }

  delete(key: string): void {
    if (!this.#held.has(key)) return;
    this.#remove(key);
    this.#sorted.delete(key);
    this.removed.delete(key);
    this.removed.add(key);
    dropOldest(this.removed, MAX_REMOVED);
    this.#tell(key);
  }

  #remove(key: string): void {
    const held = this.get(key);
    if (held === undefined) return;
    this.#held.delete(key);
    this.#loaded.delete(held);
    this.#bytes -= bytesOf(held);
  }

  clear(state: 'incomplete' | 'overflowed' = 'incomplete'): void {
    this.#held.clear();
    this.#sorted = new SortedKeys();
    this.#loaded.clear();
    this.#bytes = 0;
    this.state = state;
    this.#tell(undefined);
  }

  #tell(key: string | undefined): void {
    for (const listener of this.listeners) listener(key);
  }
}

function bytesOf({ info, value }: Held): number {
  return keyBytes(info.key) + (value === undefined ? 0 : info.size);
}
