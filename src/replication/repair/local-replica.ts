import { type Entry, endOf } from '../../basics/entry.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { compareVersions } from '../../basics/version.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Clock, Counter, Metrics } from '../../ports/ports.js';
import type { Inventory, Store } from '../../ports/store.js';
import { Turns } from '../../ports/timers.js';
import { leafOf } from '../../wire/key-space.js';
import type { PurgeStamp } from '../../wire/purge-stamp.js';
import type { ExpiredKey, HeldKey, KeyVersion, Terms } from '../../wire/requests.js';
import { costOf } from '../pages.js';
import type { Purges } from '../purge/purges.js';
import type { MissedWrites } from '../receiving/missed-writes.js';
import type { Applier } from '../receiving/receiver.js';
import { Arrivals } from './arrivals.js';
import { Bandwidth } from './bandwidth.js';

/** After storing entries for this long, repair waits for the next turn of the event loop. */
const TURN_MS = 4;

/** The longest pause that a peer can ask for. */
export const MAX_PAUSE_MS = 30_000;

/** Stores the entries of other replicas. */
type Sink = Pick<Applier, 'merge' | 'missedWrites' | 'purges' | 'copySeconds'>;

export interface LocalReplicaOptions {
  /** Repair bandwidth limit in bytes per second, for each direction. 0 means no limit. */
  readonly repairBandwidth: number;
  /** True if the operator set the limit. It then also applies to a node that is catching up. */
  readonly isRepairBandwidthSet?: boolean | undefined;
}

/**
 * Repair's view of the local store. It merges entries from other replicas, reports which entries this node accepts, and
 * enforces the repair bandwidth limit in both directions.
 */
export class LocalReplica {
  readonly store: Store;
  readonly missedWrites: MissedWrites;
  readonly purges: Purges;
  readonly arrivals: Arrivals = new Arrivals();
  /** Whether a catch-up is exempt from the bandwidth limit, on this node or on a peer. */
  readonly allowsBulk: boolean;
  readonly #clock: Clock;
  readonly #sink: Sink;
  readonly #turns: Turns;
  readonly #inbound: Bandwidth;
  readonly #outbound: Bandwidth;
  readonly #received: Flow;
  readonly #given: Flow;

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'store' | 'metrics'>,
    sink: Sink,
    { repairBandwidth, isRepairBandwidthSet = false }: LocalReplicaOptions,
  ) {
    this.store = ports.store;
    this.#clock = ports.clock;
    this.#sink = sink;
    this.#turns = new Turns(ports);
    this.missedWrites = sink.missedWrites;
    this.purges = sink.purges;
    this.#inbound = new Bandwidth(ports.clock, repairBandwidth);
    this.#outbound = new Bandwidth(ports.clock, repairBandwidth);
    this.allowsBulk = !isRepairBandwidthSet || repairBandwidth === 0;
    this.#received = flow(ports.metrics, 'received');
    this.#given = flow(ports.metrics, 'given');
  }

  /** This node's current limits on the entries it accepts. */
  get terms(): Terms {
    const { capacity } = this.store;
    const maxTtl = this.#sink.copySeconds;
    return {
      ...(capacity < MAX_VALUE_BYTES && { capacity }),
      ...(Number.isFinite(maxTtl) && { maxTtl }),
    };
  }

  /** Whether the bandwidth limit allows another reply with entries. */
  get maySend(): boolean {
    return this.#outbound.isOpen;
  }

  /** Counts the entries in a reply against the outbound bandwidth limit. Returns the time until it allows more. */
  sent(entries: readonly Entry[]): number {
    this.#outbound.spend(costOf(entries));
    return this.#outbound.debtMs;
  }

  /** Like `sent`, for entries that a peer has pushed. The peer has the same default, so only an explicit limit applies. */
  took(entries: readonly Entry[]): number {
    if (this.allowsBulk) return 0;
    // A peer that never pauses must not stop this node's own repair.
    if (this.#inbound.debtMs < MAX_PAUSE_MS) this.#inbound.spend(costOf(entries));
    return this.#inbound.debtMs;
  }

  /**
   * Merges entries from another replica, then waits until the bandwidth limit allows more or `signal` aborts. Returns
   * how many entries were stored and how many didn't fit. With `isBulk`, it doesn't wait.
   */
  async receive(
    entries: readonly Entry[],
    holder: PurgeStamp,
    signal: AbortSignal,
    isBulk = false,
  ): Promise<{ readonly stored: number; full: number }> {
    const outcomes: ReturnType<Sink['merge']>[] = [];
    let endMs = this.#clock.monotonicMs() + TURN_MS;
    for (const entry of entries) {
      if (this.#clock.monotonicMs() >= endMs) {
        await new Promise<void>((resolve) => this.#turns.take(resolve));
        endMs = this.#clock.monotonicMs() + TURN_MS;
      }
      outcomes.push(this.#sink.merge(entry, holder));
    }
    const stored = outcomes.filter((outcome) => outcome === 'stored').length;
    count(this.#received, entries, stored);
    if (!isBulk) await this.#inbound.take(costOf(entries), signal);
    return { stored, full: outcomes.filter((outcome) => outcome === 'full').length };
  }

  /**
   * Records entries sent to another replica, which stored `stored` of them. Then waits for the bandwidth limit, like
   * `receive`.
   */
  async gave(entries: readonly Entry[], stored: number, signal: AbortSignal): Promise<void> {
    count(this.#given, entries, stored);
    await this.#outbound.take(costOf(entries), signal);
  }

  /**
   * Reads from a peer's key listing how long each key's version must be remembered after it expires. This node can't
   * always work that out itself, because it may never have seen the key's older value.
   */
  keepVersions(held: readonly HeldKey[]): void {
    for (const { key, keptMs } of held) {
      if (keptMs !== undefined)
        this.store.keepVersion(key, this.#clock.nowMs() + Math.min(keptMs, this.#sink.copySeconds * 1000));
    }
  }

  /**
   * Finds the keys in `held` for which a newer version has already expired here. The other replica must be notified of
   * them.
   */
  expiredSince(held: readonly KeyVersion[]): readonly ExpiredKey[] {
    return held.flatMap(({ key, version }) => {
      const known = this.store.expired(key);
      if (known === undefined || compareVersions(known.version, version) <= 0) return [];
      return [{ key, version: known.version, expiresAtMs: known.expiresAtMs }];
    });
  }
}

/** Whether a replica with these limits would keep the entry or its marker. */
export function livesUnder({ maxTtl = Number.POSITIVE_INFINITY }: Terms, entry: Entry, nowMs: number): boolean {
  return Math.min(endOf(entry), entry.createdMs + maxTtl * 1000) > nowMs;
}

interface Flow {
  readonly keys: Counter;
  readonly bytes: Counter;
}

function flow(metrics: Metrics, direction: string): Flow {
  return {
    keys: metrics.counter('repram_repair_keys_total', 'Keys brought up to date by repair.', { direction }),
    bytes: metrics.counter('repram_repair_bytes_total', 'Bytes of entries transferred by repair.', { direction }),
  };
}

function count({ keys, bytes }: Flow, entries: readonly Entry[], lacking: number): void {
  keys.inc(lacking);
  bytes.inc(costOf(entries));
}

/**
 * Yields the entries of `leaves` in the given leaf order, sorted by key within each leaf. With a cursor, it resumes
 * after that key, even if the key's entry is gone. A cursor outside `leaves` starts from the beginning.
 */
export function* walkLeaves(
  inventory: Inventory,
  leaves: readonly number[],
  cursor: string | undefined,
): Generator<Entry, void, undefined> {
  const start = cursor === undefined ? 0 : Math.max(0, leaves.indexOf(leafOf(cursor)));
  const isResumed = cursor !== undefined && leaves[start] === leafOf(cursor);
  for (const [at, leaf] of leaves.slice(start).entries()) {
    yield* inventory.after(leaf, isResumed && at === 0 ? cursor : '');
  }
}
