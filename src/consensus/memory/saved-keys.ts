import type { BlockedKey } from '../../wire/votes.js';
import type { Blocks } from './blocks.js';

/** The journal is rewritten once it has this many outdated entries, and more of them than current ones. */
const MIN_OUTDATED = 10_000;

/** One write to the journal. An entry replaces the earlier ones for its key. */
export interface JournalWrite {
  readonly keys: readonly BlockedKey[];
  /** Whether these entries replace the whole journal. */
  readonly isWhole: boolean;
}

/**
 * Tracks the journal of keys with long-lived conditional values. After a restart, only these keys have to wait until
 * their values have expired. `SavedTimes` writes it. All times are monotonic.
 */
export class SavedKeys {
  /** What is on disk and will stay there, by the key's hash. Every entry belongs to a register. */
  readonly #saved = new Map<number, number>();
  /** The entries of the write in progress, and those of the next write. */
  #writing = new Map<number, number>();
  #pending = new Map<number, number>();
  /** Keys that this process hasn't voted on, but must record too. */
  #inherited: readonly Blocks[] = [];
  #inheritedKeys = 0;
  /** Number of entries on disk. Undefined if the journal has to be rewritten. */
  #entries: number | undefined;
  #hasNewKeys = false;

  get isEmpty(): boolean {
    return this.#saved.size + this.#writing.size + this.#pending.size === 0;
  }

  get hasChanges(): boolean {
    return this.#pending.size > 0 || this.#entries === undefined;
  }

  /** Whether a vote may be waiting for the next write. Nothing waits for a write that only frees keys. */
  get isUrgent(): boolean {
    return this.#hasNewKeys || this.#entries === undefined;
  }

  /**
   * Whether the journal blocks the key until `neededMs`. If neither it nor a pending write does, queues an entry that
   * lasts until `wantedMs`.
   */
  covers(hash: number, neededMs: number, wantedMs: number): boolean {
    if ((this.#saved.get(hash) ?? Number.NEGATIVE_INFINITY) >= neededMs) return true;
    const comingMs = this.#pending.get(hash) ?? this.#writing.get(hash) ?? Number.NEGATIVE_INFINITY;
    if (comingMs >= neededMs) return false;
    this.#pending.set(hash, wantedMs);
    this.#hasNewKeys = true;
    return false;
  }

  /** Frees the key with the next write. */
  release(hash: number): void {
    const isKnown = [this.#saved.delete(hash), this.#writing.delete(hash)].includes(true);
    if (isKnown || this.#pending.has(hash)) this.#pending.set(hash, Number.NEGATIVE_INFINITY);
  }

  get inherited(): readonly Blocks[] {
    return this.#inherited;
  }

  inherit(all: readonly Blocks[], nowMs: number): void {
    const next = [...new Set(all)].filter(({ allMs, endMs }) => endMs > allMs);
    if (next.length === this.#inherited.length && next.every((blocks) => this.#inherited.includes(blocks))) return;
    this.#inherited = next;
    this.#inheritedKeys = next.reduce((sum, blocks) => sum + blocks.countAfter(nowMs), 0);
    this.#entries = undefined;
  }

  /** Replaces this process's own entries. */
  reset(keys: Map<number, number>): void {
    this.#saved.clear();
    this.#writing = new Map();
    this.#pending = keys;
    this.#entries = undefined;
  }

  /** Returns what to write next. Call `finish` once that write has ended. */
  begin(nowMs: number): JournalWrite {
    this.#writing = this.#pending;
    this.#pending = new Map();
    this.#hasNewKeys = false;
    const current = this.#saved.size + this.#inheritedKeys;
    const isWhole = this.#entries === undefined || this.#entries - current > Math.max(MIN_OUTDATED, current);
    const inherited = isWhole ? this.#inherited.flatMap((blocks) => [...blocks.keysAfter(nowMs)]) : [];
    const written = isWhole ? new Map([...inherited, ...this.#saved, ...this.#writing]) : this.#writing;
    const all = [...written].map(([hash, ms]): BlockedKey => [hash, Math.max(ms, this.#inheritedMs(hash))]);
    const keys = isWhole ? all.filter(([, untilMs]) => untilMs > nowMs) : all;
    this.#entries = (isWhole ? 0 : (this.#entries ?? 0)) + keys.length;
    return { keys, isWhole };
  }

  finish(isSaved: boolean): void {
    for (const [hash, untilMs] of this.#writing) {
      if (untilMs === Number.NEGATIVE_INFINITY) continue;
      if (isSaved) this.#saved.set(hash, untilMs);
      else if (!this.#pending.has(hash)) this.#pending.set(hash, untilMs);
    }
    this.#writing.clear();
    // A failed write may have left half a line.
    if (!isSaved) this.#entries = undefined;
  }

  #inheritedMs(hash: number): number {
    let latestMs = Number.NEGATIVE_INFINITY;
    for (const blocks of this.#inherited) {
      const untilMs = blocks.untilOf(hash);
      if (untilMs > blocks.allMs) latestMs = Math.max(latestMs, untilMs);
    }
    return latestMs;
  }
}
