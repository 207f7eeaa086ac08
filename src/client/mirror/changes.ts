import { inheriting } from '../calls/inherited-keys.js';
import { isPassing } from '../errors.js';
import { onAbort, pause } from '../time.js';
import type { Change, Entry, Repram, WatchOptions } from '../types.js';
import { type Copy, type Held, infoNow, leftMs } from './copy.js';
import type { Follower } from './follower.js';

/** The delay before another attempt to read a value that didn't fit. */
const RETRY_MS = 1000;

/** What a watch needs from its mirror. */
export interface Watched {
  readonly copy: Copy;
  readonly follower: Follower;
  readonly client: Pick<Repram, 'watch'>;
  entryOf(held: Held, signal: AbortSignal): Promise<Entry | undefined>;
}

/**
 * Reports how a copy differs from what the consumer knows. It remembers only which keys have changed, so a slow
 * consumer gets each key's last state. If the copy lacks the keys, the client's watch takes over.
 */
export class CopyChanges {
  readonly #mirror: Watched;
  readonly #prefix: string;
  readonly #options: WatchOptions;
  readonly #signal: AbortSignal;
  /** The keys that were reported or that predate the watch, without their values. */
  readonly #known = new Map<string, Omit<Held, 'value'>>();
  /** Holds only keys that are known or in the copy. */
  readonly #changed = new Set<string>();
  #wake: (() => void) | undefined;

  constructor(mirror: Watched, prefix: string, options: WatchOptions, signal: AbortSignal) {
    this.#mirror = mirror;
    this.#prefix = prefix;
    this.#options = options;
    this.#signal = signal;
  }

  /** Returns when the signal aborts. */
  async *all(): AsyncGenerator<Change, void, undefined> {
    const mirror = this.#mirror;
    const signal = this.#signal;
    try {
      if (mirror.copy.state === 'incomplete') await mirror.follower.ready(signal);
      if (!this.#hasKeys) return yield* mirror.client.watch(this.#prefix, { ...this.#options, signal });
      yield* this.#fromCopy();
      yield* this.#fromCluster();
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  get #hasKeys(): boolean {
    return this.#mirror.copy.state === 'complete' && this.#mirror.follower.followsAllUnder(this.#prefix);
  }

  /** Returns if the copy no longer has the keys. */
  async *#fromCopy(): AsyncGenerator<Change, void, undefined> {
    const { copy, follower } = this.#mirror;
    const signal = this.#signal;
    this.#noteExisting();
    copy.listeners.add(this.#note);
    const forget = onAbort(signal, () => {
      copy.listeners.delete(this.#note);
      this.#wake?.();
    });
    try {
      for (;;) {
        signal.throwIfAborted();
        if (copy.state === 'incomplete') await follower.ready(signal);
        if (!this.#hasKeys) return;
        if (this.#changed.size === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
        yield* this.#reportChanged();
      }
    } finally {
      forget();
      copy.listeners.delete(this.#note);
    }
  }

  #noteExisting(): void {
    const { copy } = this.#mirror;
    if (this.#options.existing) for (const key of copy.keys(this.#prefix)) this.#changed.add(key);
    else for (const { info, age } of copy.under(this.#prefix)) this.#known.set(info.key, { info, age });
  }

  async *#reportChanged(): AsyncGenerator<Change, void, undefined> {
    for (const key of this.#changed) {
      if (this.#signal.aborted || !this.#hasKeys) return;
      this.#changed.delete(key);
      const held = this.#mirror.follower.alive(key);
      // A copy that has only run out of time may have been renewed. The follower will replace or remove it.
      if (held === undefined && this.#mirror.copy.get(key) !== undefined) continue;
      const change = held === undefined ? this.#gone(key) : await this.#written(held);
      if (change !== undefined) yield change;
    }
  }

  readonly #note = (key: string | undefined): void => {
    const { copy } = this.#mirror;
    if (key === undefined) {
      this.#changed.clear();
      for (const known of this.#known.keys()) this.#changed.add(known);
    } else if (!key.startsWith(this.#prefix)) return;
    else if (this.#known.has(key) || copy.get(key) !== undefined) this.#changed.add(key);
    else this.#changed.delete(key);
    this.#wake?.();
  };

  #gone(key: string): Change | undefined {
    const known = this.#known.get(key);
    this.#known.delete(key);
    return known && { kind: leftMs(known) <= 0 ? 'expired' : 'deleted', key };
  }

  async #written(held: Held): Promise<Change | undefined> {
    const { info, age } = held;
    if (this.#known.get(info.key)?.info.version === info.version) return undefined;
    const more = this.#options.values ? await this.#valueOf(held) : {};
    if (more === undefined) return undefined;
    this.#known.set(info.key, { info, age });
    // The key may have been removed while its value was read, when it wasn't known yet.
    if (this.#mirror.copy.get(info.key) === undefined) this.#changed.add(info.key);
    return { kind: 'written', ...infoNow(held), ...more };
  }

  /** If the cluster has another version or doesn't answer, looks at the key again later. */
  async #valueOf(held: Held): Promise<{ readonly entry: Entry } | undefined> {
    try {
      const entry = await this.#mirror.entryOf(held, this.#signal);
      if (entry?.version === held.info.version) return { entry };
    } catch (error) {
      if (!isPassing(error)) throw error;
    }
    if (this.#mirror.copy.holds(held.info.key, held.info)) await pause(RETRY_MS, this.#signal);
    this.#note(held.info.key);
    return undefined;
  }

  #fromCluster(): AsyncIterable<Change> {
    const keys = [...this.#known].map(([key, held]) => ({ key, version: held.info.version, leftMs: leftMs(held) }));
    this.#known.clear();
    return this.#mirror.client.watch(this.#prefix, inheriting({ ...this.#options, signal: this.#signal }, keys));
  }
}
