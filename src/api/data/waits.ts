import type { Entry } from '../../basics/entry.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { textBytes } from '../../basics/text.js';
import type { Lookups } from '../../cluster/calls/lookups.js';
import { type Clock, counters, type Ports } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { MissedWrites } from '../../replication/receiving/missed-writes.js';
import { queueMicrotask } from '../../runtime/real-time.js';
import type { MemoryStore } from '../../store/memory-store.js';

/** Maximum number of requests that can wait for a value at once. */
const MAX_WAITS = 10_000;

/** A request counts once for every this many bytes of its key, so all keys together take at most 5 MiB. */
const KEY_BYTES_PER_WAIT = 512;

/** The share of all waiting requests that may come from one address. */
const ADDRESS_SHARE = 1 / 4;

/** How often to check for timeouts and for the node leaving, in milliseconds. */
const PERIOD_MS = 100;

/**
 * How often a cut-off node notifies the waiting and watching clients that can fail over, in milliseconds. It repeats
 * the notice because a client may find no better node at first.
 */
export const CUT_OFF_NOTICE_MS = 2000;

/** Number of waiters to check before yielding to the event loop. This is a few milliseconds of work. */
const SLICE = 50;

/** An HTTP request or session call that is waiting for a value. */
export interface ValueWaiter {
  readonly key: string;
  /** The client's address. */
  readonly address: string;
  /** Whether the client would get this value or deletion as its response. */
  readonly isNews: (entry: Entry | undefined) => boolean;
  /** Whether the client has other nodes, and wants the wait to end early if this node is cut off. */
  readonly wantsCutOff?: boolean;
}

interface Wait extends ValueWaiter {
  readonly untilMs: number;
  /** The deadline that applies while the node is cut off. */
  readonly cutOffUntilMs: number;
  readonly resolve: (entry: Entry | undefined) => void;
  /** The value or deletion to respond with, if it isn't in the store. */
  entry?: Entry;
}

type WaitsStore = Pick<MemoryStore, 'observe' | 'entry'>;

/** What the waits need of their node. The first two find the values that it lacks. */
interface WaitsParts {
  readonly missedWrites: Pick<MissedWrites, 'refusals' | 'gaps' | 'isOutdated'>;
  readonly lookups: Pick<Lookups, 'isSure' | 'asksAlways' | 'findCurrent'>;
  /** Once this returns true, all waits end. */
  isLeaving(): boolean;
  isCutOff(): boolean;
  watchParent(): () => void;
}

/**
 * Holds long-poll requests until their key changes or they time out. Waiters are indexed by key, so a write isn't
 * slowed down by waiters on other keys. The store is only observed while there are waiters.
 */
export class Waits {
  readonly #clock: Clock;
  readonly #store: WaitsStore;
  readonly #parts: WaitsParts;
  readonly #counters;
  readonly #ticker: Ticker;
  /** This and the next two collections are bounded by `MAX_WAITS`. */
  readonly #byKey = new Map<string, Set<Wait>>();
  readonly #byAddress = new Map<string, number>();
  /** Waiters whose key changed or whose timeout passed, and that haven't been checked yet. */
  readonly #woken = new Set<Wait>();
  #isTurnComing = false;
  /** The keys to look up again, after a gap or a failed lookup. */
  readonly #unchecked = new Set<string>();
  #isChecking = false;
  #count = 0;
  /** The sum of `weightOf` over all waiters. `#byAddress` holds the same sum per address. */
  #weight = 0;
  #most = MAX_WAITS;
  #stopObserving: (() => void) | undefined;
  #stopWatchingParent: (() => void) | undefined;

  constructor({ clock, metrics }: Pick<Ports, 'clock' | 'metrics'>, store: WaitsStore, parts: WaitsParts) {
    this.#clock = clock;
    this.#store = store;
    this.#parts = parts;
    parts.missedWrites.refusals.subscribe((entry) => this.#offer(entry));
    parts.missedWrites.gaps.subscribe(() => {
      for (const key of this.#byKey.keys()) this.#unchecked.add(key);
    });
    this.#ticker = new Ticker(clock, PERIOD_MS, () => {
      this.#wakeOverdue();
      if (!this.#isChecking && this.#unchecked.size > 0) void this.#lookUpUnchecked();
    });
    this.#counters = counters(metrics, {
      repram_waits_refused_total: 'Requests to wait for a value, rejected because too many were waiting.',
    });
    metrics.gauge('repram_waits', 'Requests currently waiting for a value.', () => this.#count);
  }

  /** Limits waiters to half of the node's connections, leaving the rest for other requests. */
  limitConnections(connections: number): void {
    this.#most = Math.min(MAX_WAITS, Math.ceil(connections / 2));
  }

  /** Returns the key's value or deletion in the store, unless it may be outdated. */
  currentEntry(key: string): Entry | undefined {
    const { lookups, missedWrites } = this.#parts;
    return lookups.asksAlways || missedWrites.isOutdated(key) ? undefined : this.#store.entry(key);
  }

  /** Returns why another request from this address can't wait, or `undefined` if it can. */
  whyCannotWait(address: string): string | undefined {
    const refusal = this.#reachedLimit(address);
    if (refusal !== undefined) this.#counters.repram_waits_refused_total.inc();
    return refusal;
  }

  #reachedLimit(address: string): string | undefined {
    if (this.#weight >= this.#most) return `Too many requests are waiting for values: the limit is ${this.#most}`;
    const ofAddress = Math.ceil(this.#most * ADDRESS_SHARE);
    if ((this.#byAddress.get(address) ?? 0) < ofAddress) return undefined;
    return `Too many requests from this address are waiting for values: the limit is ${ofAddress}`;
  }

  /**
   * Resolves when it is time to respond or the client disconnects. If the news isn't in the store, it resolves with that
   * value or deletion.
   *
   * @param onGone registers a callback to run when the client disconnects
   */
  hold(waiter: ValueWaiter, ms: number, onGone: (end: () => void) => void): Promise<Entry | undefined> {
    return new Promise((resolve) => {
      const nowMs = this.#clock.monotonicMs();
      const cutOffMs = waiter.wantsCutOff ? Math.min(ms, CUT_OFF_NOTICE_MS) : ms;
      const wait: Wait = { ...waiter, untilMs: nowMs + ms, cutOffUntilMs: nowMs + cutOffMs, resolve };
      this.#add(wait);
      onGone(() => this.#end(wait));
      if (!this.#parts.lookups.isSure) void this.#lookUp(wait.key);
    });
  }

  async #lookUp(key: string): Promise<void> {
    if (isReservedKey(key)) return;
    const outcome = await this.#parts.lookups.findCurrent(key);
    if (outcome.kind === 'found') this.#offer(outcome.entry);
    else if (outcome.kind === 'absent' && outcome.deletion) this.#offer(outcome.deletion);
    else if (outcome.kind === 'unsure' && this.#parts.lookups.asksAlways && this.#byKey.has(key))
      this.#unchecked.add(key);
  }

  /** Asks for a few keys at a time, which leaves room for the clients' reads. */
  async #lookUpUnchecked(): Promise<void> {
    const keys = [...this.#unchecked];
    this.#unchecked.clear();
    this.#isChecking = true;
    while (keys.length > 0) await Promise.all(keys.splice(0, SLICE).map((key) => this.#lookUp(key)));
    this.#isChecking = false;
  }

  /** `currentEntry` hides a cache's copies, but an entry that has just arrived is current. */
  #changed(key: string): void {
    const entry = this.#parts.lookups.asksAlways && this.#byKey.has(key) ? this.#store.entry(key) : undefined;
    if (entry === undefined) this.#wake(key);
    else this.#offer(entry);
  }

  #offer(entry: Entry): void {
    for (const wait of this.#byKey.get(entry.key) ?? []) if (wait.isNews(entry)) wait.entry = entry;
    this.#wake(entry.key);
  }

  #add(wait: Wait): void {
    const { key, address } = wait;
    const ofKey = this.#byKey.get(key);
    if (ofKey === undefined) this.#byKey.set(key, new Set([wait]));
    else ofKey.add(wait);
    this.#byAddress.set(address, (this.#byAddress.get(address) ?? 0) + weightOf(key));
    this.#weight += weightOf(key);
    this.#count++;
    this.#stopObserving ??= this.#store.observe({
      stored: (entry) => this.#changed(entry.key),
      removed: (ofKey, why) => why === 'deleted' && this.#changed(ofKey),
    });
    this.#stopWatchingParent ??= this.#parts.watchParent();
    this.#ticker.start();
  }

  #end(wait: Wait): void {
    const { key, address } = wait;
    const ofKey = this.#byKey.get(key);
    if (!ofKey?.delete(wait)) return;
    if (ofKey.size === 0) {
      this.#byKey.delete(key);
      this.#unchecked.delete(key);
    }
    this.#woken.delete(wait);
    const ofAddress = (this.#byAddress.get(address) ?? 0) - weightOf(key);
    if (ofAddress > 0) this.#byAddress.set(address, ofAddress);
    else this.#byAddress.delete(address);
    this.#weight -= weightOf(key);
    this.#count--;
    if (this.#count === 0) {
      this.#ticker.stop();
      this.#stopObserving?.();
      this.#stopObserving = undefined;
      this.#stopWatchingParent?.();
      this.#stopWatchingParent = undefined;
    }
    wait.resolve(wait.entry);
  }

  /**
   * Wakes the requests that are waiting on `key`. They are answered in a microtask, so that the write is forwarded to
   * peers first. Timers are slow on a busy machine, so we only use them to split up large batches.
   */
  #wake(key: string): void {
    const ofKey = this.#byKey.get(key);
    if (ofKey === undefined) return;
    for (const wait of ofKey) this.#woken.add(wait);
    this.#beginTurns();
  }

  #beginTurns(): void {
    if (this.#isTurnComing) return;
    this.#isTurnComing = true;
    queueMicrotask(() => this.#answerWoken());
  }

  #answerWoken(): void {
    const isOverdue = this.#overdueTest();
    let looks = 0;
    for (const wait of this.#woken) {
      if (looks++ === SLICE) {
        this.#clock.setTimer(0, () => this.#answerWoken());
        return;
      }
      this.#woken.delete(wait);
      if (isOverdue(wait) || wait.entry || wait.isNews(this.currentEntry(wait.key))) this.#end(wait);
    }
    this.#isTurnComing = false;
  }

  /** Wakes the waiters that have timed out. If the node is leaving, that is all of them. */
  #wakeOverdue(): void {
    const isOverdue = this.#overdueTest();
    for (const ofKey of this.#byKey.values()) {
      for (const wait of ofKey) if (isOverdue(wait)) this.#woken.add(wait);
    }
    if (this.#woken.size > 0) this.#beginTurns();
  }

  /** Returns a function that tells whether a wait has timed out by now. If the node is leaving, every wait has. */
  #overdueTest(): (wait: Wait) => boolean {
    if (this.#parts.isLeaving()) return () => true;
    const nowMs = this.#clock.monotonicMs();
    return this.#parts.isCutOff() ? (wait) => nowMs >= wait.cutOffUntilMs : (wait) => nowMs >= wait.untilMs;
  }
}

function weightOf(key: string): number {
  return Math.ceil(textBytes(key) / KEY_BYTES_PER_WAIT);
}
