import type { Entry } from '../../basics/entry.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { ownedText } from '../../basics/text.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Clock } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import type { ExpiredKey, ParentChanges } from '../../wire/requests.js';
import { entryCost } from '../pages.js';
import type { Applier } from '../receiving/receiver.js';

/** When the log has this many changes, it drops the older half. */
const MAX_CHANGES = 4096;
/** Maximum size of one reply, measured by `entryCost`. */
const MAX_REPLY_BYTES = 512 * 1024;
/** Recording stops if no child has asked for this long. */
const LINGER_MS = 10_000;

interface Change {
  readonly key: string;
  readonly kind: 'copied' | 'expired';
}

/**
 * Logs the changes that a parent doesn't send to its children: expiries, and the entries that it has copied from other
 * replicas. A child with all the data finds them by itself. A child that is a cache reads this log.
 */
export class UnsentChanges {
  readonly #clock: Clock;
  readonly #store: Store;
  readonly #applier: Pick<Applier, 'onCopy'>;
  readonly #overflows;
  #changes: Change[] = [];
  /** The position of the first change. Never 0, which a child sends if it has no position. */
  #first = 1;
  /** The position at which this recording started. */
  #origin = 1;
  #askedMs = 0;
  #stopObserving: (() => void) | undefined;

  constructor(
    { clock, metrics, store }: Pick<ClusterPorts, 'clock' | 'metrics' | 'store'>,
    applier: Pick<Applier, 'onCopy'>,
  ) {
    this.#clock = clock;
    this.#store = store;
    this.#applier = applier;
    this.#overflows = overflowsOf(metrics, 'cache_changes');
  }

  /** Returns only the next position if the changes are no longer known, or too large. */
  since(start: number): ParentChanges {
    this.#record();
    const position = this.#first + this.#changes.length;
    // Dropping changes is routine, and only counts if a child still needed them.
    if (start >= this.#origin && start < this.#first) this.#overflows.inc();
    if (start < this.#first || start > position) return { position };
    const entries = new Map<string, Entry>();
    const expired = new Map<string, ExpiredKey>();
    let bytes = 0;
    for (const { key, kind } of this.#changes.slice(start - this.#first)) {
      const entry = kind === 'copied' ? this.#store.entry(key) : undefined;
      const gone = this.#store.expired(key);
      if (entry !== undefined) entries.set(key, entry);
      else if (gone !== undefined) expired.set(key, { key, version: gone.version, expiresAtMs: gone.expiresAtMs });
      bytes += entryCost(key, entry?.bytes.byteLength ?? 0);
      if (bytes > MAX_REPLY_BYTES || this.#store.lastVersion(key) === undefined) return { position };
    }
    return { position, entries: [...entries.values()], expired: [...expired.values()] };
  }

  #record(): void {
    this.#askedMs = this.#clock.monotonicMs();
    this.#applier.onCopy ??= (key) => this.#add(key, 'copied');
    this.#stopObserving ??= this.#store.observe({
      stored: () => this.#stopIfUnread(),
      removed: (key, why) => why === 'expired' && this.#add(key, why),
    });
  }

  #add(key: string, kind: Change['kind']): void {
    if (isReservedKey(key)) return;
    this.#changes.push({ key: ownedText(key), kind });
    if (this.#changes.length >= MAX_CHANGES) this.#first += this.#changes.splice(0, MAX_CHANGES / 2).length;
  }

  #stopIfUnread(): void {
    if (this.#clock.monotonicMs() - this.#askedMs < LINGER_MS) return;
    this.#stopObserving?.();
    this.#stopObserving = undefined;
    this.#applier.onCopy = undefined;
    this.#first += this.#changes.length + 1;
    this.#origin = this.#first;
    this.#changes = [];
  }
}
