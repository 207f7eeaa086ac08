import { randomInt } from 'node:crypto';
import type { Entry } from '../../basics/entry.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { textBytes } from '../../basics/text.js';
import { compareVersions, isDeletion } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Metrics, Timer } from '../../ports/ports.js';
import { jsonLine } from '../../runtime/text.js';
import { factsOf } from '../../store/entry-facts.js';
import type { EntryFacts, KeyChange } from '../../store/key-json.js';
import type { MemoryStore } from '../../store/memory-store.js';
import { RecentEvents, type Replay } from '../events/event-log.js';
import { type Doubts, HeldExpiries } from './held-expiries.js';
import { WatchedPrefixes } from './watched-prefixes.js';

/** Maximum number of changes kept for slow or reconnecting readers. They take about 12 MiB, plus their keys. */
export const MAX_KEPT_CHANGES = 16_384;

/** Maximum bytes of their keys. This limit comes first if ASCII keys average over 126 bytes. */
export const MAX_KEPT_KEY_BYTES: number = 4 * 1024 * 1024;

/** How long to keep recording after the last reader leaves, in case it reconnects. In milliseconds. */
export const LINGER_MS = 60_000;

/**
 * The number of change ids in one range. There are `RECORDS` ranges, and each recording starts in a random one. This
 * keeps every id within 15 digits.
 */
const IDS = 2 ** 30;
const RECORDS = 2 ** 19;

/** Records changes to the store while a client is watching them. */
export class KeyChanges {
  readonly #clock: Pick<ClusterClock, 'nowMs' | 'wallMs' | 'setTimer'>;
  readonly #store: Pick<MemoryStore, 'observe' | 'lastVersion'>;
  readonly #onChange: () => void;
  readonly #isCache: () => boolean;
  readonly #overflows;
  readonly #expiries: HeldExpiries;
  #kept = emptyRecord();
  #watched: WatchedPrefixes;
  #stopObserving: (() => void) | undefined;
  #lingering: Timer | undefined;
  #time: { readonly ms: number; readonly text: string } | undefined;

  /** @param onChange called after each change, while the store's write is still in progress */
  constructor(
    clock: Pick<ClusterClock, 'nowMs' | 'wallMs' | 'setTimer'>,
    metrics: Metrics,
    store: Pick<MemoryStore, 'observe' | 'lastVersion'>,
    onChange: () => void,
    isCache: () => boolean = () => false,
    doubts: Doubts = { isCatchingUp: () => false, isCutOff: () => false },
  ) {
    this.#expiries = new HeldExpiries(clock, doubts, (key) => this.removed(key, 'expired'));
    this.#isCache = isCache;
    this.#clock = clock;
    this.#store = store;
    this.#onChange = onChange;
    this.#overflows = overflowsOf(metrics, 'watched_prefixes');
    this.#watched = new WatchedPrefixes(this.#overflows);
  }

  /** The id of the last change. If there is none yet, this is the first id minus 1. */
  get lastId(): number {
    return this.#kept.lastId;
  }

  after(id: number): Replay<KeyChange> {
    return this.#kept.after(id);
  }

  /** Starts recording the changes under these prefixes too. Recording every write would cost a tenth more CPU. */
  begin(prefixes: readonly string[] = ['']): void {
    for (const prefix of prefixes) this.#watched.add(prefix);
    this.#lingering?.cancel();
    this.#lingering = undefined;
    this.#stopObserving ??= this.#store.observe({
      stored: (entry) => this.#watched.covers(entry.key) && this.#written(factsOf(entry, this.#clock.nowMs())),
      removed: (key, kind) => {
        if (kind === 'deleted') this.removed(key, kind);
        // A cache's copy may expire although the value was renewed, so its parent reports the expiries.
        else if (!this.#isCache() && this.#watched.covers(key)) this.#expiries.add(key);
      },
    });
  }

  removed(key: string, kind: 'expired' | 'deleted'): void {
    if (this.#stopObserving !== undefined) this.#add({ id: this.lastId + 1, at: this.#now(), kind, key });
  }

  /** Records that changes may have been missed. */
  gap(): void {
    this.#kept.skip();
  }

  /** Records a write that didn't fit in the store. Clients can still read its value here, through a lookup. */
  refused(entry: Entry): void {
    // A decision that is refused at first may fit on the second attempt.
    const known = this.#store.lastVersion(entry.key);
    if (this.#stopObserving === undefined || isReservedKey(entry.key)) return;
    if (known !== undefined && compareVersions(known, entry.version) >= 0) return;
    if (isDeletion(entry.version)) this.removed(entry.key, 'deleted');
    else this.#written(factsOf(entry, this.#clock.nowMs()));
  }

  /** Stops recording after `LINGER_MS`, unless `begin` is called first. */
  end(): void {
    this.#lingering ??= this.#clock.setTimer(LINGER_MS, () => {
      this.#lingering = undefined;
      this.#stopObserving?.();
      this.#stopObserving = undefined;
      this.#kept = emptyRecord();
      this.#watched = new WatchedPrefixes(this.#overflows);
    });
  }

  /** Copies field by field, because an object spread would take longer than the rest of the write path. */
  #written({ key, size, original_ttl, remaining_ttl, etag, lock }: EntryFacts): void {
    const id = this.lastId + 1;
    this.#add({ id, at: this.#now(), kind: 'written', key, size, original_ttl, remaining_ttl, etag, lock });
  }

  /** Changes in the same millisecond share one string, because formatting a date is slow. */
  #now(): string {
    const ms = Math.floor(this.#clock.wallMs());
    if (this.#time?.ms !== ms) this.#time = { ms, text: new Date(ms).toISOString() };
    return this.#time.text;
  }

  #add(change: KeyChange): void {
    if (!this.#watched.covers(change.key)) return;
    this.#expiries.cancel(change.key);
    this.#kept.add(change, keptBytesOf(change.key));
    this.#onChange();
  }
}

/** Printable ASCII, except for the two characters that JSON escapes. */
const PLAIN = /^[ !#-[\]-~]*$/;

/** A change that was sent also holds its key as JSON, in which a control character takes six bytes. */
function keptBytesOf(key: string): number {
  return PLAIN.test(key) ? 2 * key.length + '[""]'.length : textBytes(key) + Buffer.byteLength(jsonLine([key]));
}

/**
 * Creates an empty change log whose ids start at a random value. If a reader resumes with an id from another log, it
 * gets a gap event instead of unrelated changes.
 */
function emptyRecord(): RecentEvents<KeyChange> {
  return new RecentEvents(randomInt(1, RECORDS) * IDS, MAX_KEPT_CHANGES, MAX_KEPT_KEY_BYTES);
}
