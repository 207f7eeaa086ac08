import type { GossipPorts } from '../ports/gossip-ports.js';
import type { Clock, Counter, Metrics } from '../ports/ports.js';
import { type Entry, endOf, type PutOutcome, type Store } from '../ports/store.js';
import { compareVersions } from '../version.js';
import { MAX_VALUE_BYTES } from '../wire/limits.js';
import { Bandwidth } from './bandwidth.js';
import type { TtlRange } from './receiver.js';
import type { ExpiredKey, HeldKey, KeyVersion, Terms } from './requests.js';

/**
 * Most bytes that repair puts into one request or answer, by `entryCost`; a single larger entry travels alone.
 * Encoding, decoding or storing so much holds up a node's other work for a few milliseconds only.
 */
export const MAX_BATCH_BYTES: number = 128 * 1024;

/** Cost of an entry besides key and value, on the wire and in work, in bytes. */
const ENTRY_COST = 128;

/**
 * How long after its start a node takes to receive at the full rate, in milliseconds. Its code is not compiled yet
 * and needs several times the processor, which it may share with a node that clients write to.
 */
export const WARM_UP_MS = 5000;

/** Merges an entry of another replica into the store, if it is newer. */
export type MergeEntry = (entry: Entry) => PutOutcome;

export interface LocalReplicaOptions {
  /** The TTLs that this node lets values live. */
  readonly ttl: TtlRange;
  /** Bytes of entries a second that repair moves at most, each way; 0 = no limit. */
  readonly repairBandwidth: number;
}

/** What this node holds, as repair sees it: what it takes from others, and how fast entries come and go. */
export class LocalReplica {
  readonly store: Store;
  readonly #clock: Clock;
  readonly #merge: MergeEntry;
  readonly #ttl: TtlRange;
  readonly #inbound: Bandwidth;
  readonly #outbound: Bandwidth;
  readonly #received: Flow;
  readonly #given: Flow;

  constructor(
    ports: Pick<GossipPorts, 'clock' | 'store' | 'metrics'>,
    merge: MergeEntry,
    { ttl, repairBandwidth }: LocalReplicaOptions,
  ) {
    this.store = ports.store;
    this.#clock = ports.clock;
    this.#merge = merge;
    this.#ttl = ttl;
    this.#inbound = new Bandwidth(ports.clock, repairBandwidth, WARM_UP_MS);
    this.#outbound = new Bandwidth(ports.clock, repairBandwidth);
    this.#received = flow(ports.metrics, 'received');
    this.#given = flow(ports.metrics, 'given');
  }

  /** What this node takes now. */
  get terms(): Terms {
    const { capacity } = this.store;
    return { ...(capacity < MAX_VALUE_BYTES && { capacity }), maxTtl: this.#ttl.maxSeconds, markers: true };
  }

  /** Whether the bandwidth allows another answer with entries. */
  get maySend(): boolean {
    return this.#outbound.isOpen;
  }

  /** Counts the entries of an answer against the bandwidth. */
  sent(entries: readonly Entry[]): void {
    this.#outbound.spend(costOf(entries));
  }

  /**
   * Merges entries of another replica, and waits until the bandwidth allows more or `signal` aborts. Returns how many
   * of them this node lacked and has stored, and how many it had no room for.
   */
  async receive(entries: readonly Entry[], signal: AbortSignal): Promise<{ readonly stored: number; full: number }> {
    const outcomes = entries.map((entry) => this.#merge(entry));
    const stored = outcomes.filter((outcome) => outcome === 'stored').length;
    count(this.#received, entries, stored);
    await this.#inbound.take(costOf(entries), signal);
    return { stored, full: outcomes.filter((outcome) => outcome === 'full').length };
  }

  /** Counts entries given to another replica, which lacked `stored` of them, and waits as `receive` does. */
  async gave(entries: readonly Entry[], stored: number, signal: AbortSignal): Promise<void> {
    count(this.#given, entries, stored);
    await this.#outbound.take(costOf(entries), signal);
  }

  /** Learns which keys need a marker. Writes don't say so, and this node may never have held the older value. */
  keepVersions(held: readonly HeldKey[]): void {
    for (const { key, keptMs } of held) {
      if (keptMs !== undefined)
        this.store.keepVersion(key, this.#clock.nowMs() + Math.min(keptMs, this.#ttl.maxSeconds * 1000));
    }
  }

  /** Newer versions that have expired here, of what another replica holds. It has to be told of them. */
  expiredSince(held: readonly KeyVersion[]): readonly ExpiredKey[] {
    return held.flatMap(({ key, version }) => {
      const known = this.store.expired(key);
      if (known === undefined || compareVersions(known.version, version) <= 0) return [];
      return [{ key, version: known.version, expiresAtMs: known.expiresAtMs }];
    });
  }
}

/** What moving an entry costs, in bytes. */
export function entryCost(key: string, valueBytes: number): number {
  return ENTRY_COST + key.length + valueBytes;
}

export function costOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entryCost(entry.key, entry.bytes.byteLength);
  return bytes;
}

/** Cuts `items` into batches that cost at most `most`, or have one item. */
export function* batches<T>(
  items: Iterable<T>,
  cost: (item: T) => number,
  most: number = MAX_BATCH_BYTES,
): Generator<readonly T[], void, undefined> {
  let batch: T[] = [];
  let sum = 0;
  for (const item of items) {
    const more = cost(item);
    if (batch.length > 0 && sum + more > most) {
      yield batch;
      batch = [];
      sum = 0;
    }
    batch.push(item);
    sum += more;
  }
  if (batch.length > 0) yield batch;
}

/** Whether a replica with these terms would keep the entry, or its marker. */
export function livesUnder(
  { maxTtl = Number.POSITIVE_INFINITY, markers }: Terms,
  entry: Entry,
  nowMs: number,
): boolean {
  return Math.min(markers ? endOf(entry) : entry.expiresAtMs, entry.createdMs + maxTtl * 1000) > nowMs;
}

interface Flow {
  readonly keys: Counter;
  readonly bytes: Counter;
}

function flow(metrics: Metrics, direction: string): Flow {
  return {
    keys: metrics.counter('repram_repair_keys_total', 'Keys that repair brought up to date.', { direction }),
    bytes: metrics.counter('repram_repair_bytes_total', 'Bytes of entries that repair moved.', { direction }),
  };
}

function count({ keys, bytes }: Flow, entries: readonly Entry[], lacking: number): void {
  keys.inc(lacking);
  bytes.inc(costOf(entries));
}
