import type { Lineage, Remark } from '../replication/remarks.js';
import type { Version } from '../version.js';
import type { Change, ChangeOutcome } from '../voting/outcomes.js';
import type { AckMessage, PutMessage } from '../wire/message.js';
import type { Entry } from './store.js';

/** A pending timer. Cancelling a timer that has fired, or twice, does nothing. */
export interface Timer {
  cancel(): void;
}

/** Where core code takes time from: real in a running node, virtual in a simulation. */
export interface Clock {
  /** Wall-clock time in milliseconds since the Unix epoch. May jump in either direction. */
  nowMs(): number;
  /** Milliseconds since an arbitrary origin, never going back. Use it for every duration and deadline. */
  monotonicMs(): number;
  /** Calls `fn` once after `ms` milliseconds of monotonic time. */
  setTimer(ms: number, fn: () => void): Timer;
  /** Resolves after `ms` milliseconds, or as soon as `signal` aborts, whichever is first. Never rejects. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

/** A source of uniform random numbers: the platform's in a running node, seeded in a simulation. */
export interface Rng {
  /** A number in [0, 1). */
  next(): number;
}

/** A uniform integer in [0, bound). `bound` must be a positive integer. */
export function randomInt(rng: Rng, bound: number): number {
  return Math.floor(rng.next() * bound);
}

/**
 * `count` distinct items chosen uniformly, or all of them, in the order given, where there are no more. Leaves `items`
 * as it is.
 */
export function sample<T>(rng: Rng, items: readonly T[], count: number): T[] {
  return count >= items.length ? [...items] : drawn(rng, items, count);
}

/** All items, in random order. Leaves `items` as it is. */
export function shuffled<T>(rng: Rng, items: readonly T[]): T[] {
  return drawn(rng, items, items.length);
}

/**
 * All items in random order. Heavier ones are likelier to come early (Efraimidis and Spirakis, "Weighted random
 * sampling with a reservoir", Information Processing Letters 97, 2006, in its exponential form), and items without
 * weight come last. Leaves `items` as it is.
 */
export function shuffledByWeight<T>(rng: Rng, items: readonly T[], weightOf: (item: T) => number): T[] {
  const ranked = items.map((item) => {
    const weight = weightOf(item);
    const waiting = -Math.log(1 - rng.next());
    return { item, rank: weight > 0 ? waiting / weight : Number.MAX_VALUE };
  });
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

/** The first `count` of a shuffle (Fisher and Yates, in the form of Durstenfeld). */
function drawn<T>(rng: Rng, items: readonly T[], count: number): T[] {
  const pool = [...items];
  for (let i = 0; i < count; i++) {
    const j = i + randomInt(rng, pool.length - i);
    const swapped = pool[i] as T;
    pool[i] = pool[j] as T;
    pool[j] = swapped;
  }
  return pool.slice(0, count);
}

/** `digits` random lower-case hexadecimal digits. */
export function randomHex(rng: Rng, digits: number): string {
  let hex = '';
  while (hex.length < digits) hex += randomInt(rng, 16).toString(16);
  return hex;
}

/**
 * Values a log line may carry. Payload bytes, keys and text taken from the network do not belong in a log, except for
 * names that were validated: node ids, hosts and ports.
 */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>;

/** Structured logging as core code sees it. */
export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** A number that only rises. */
export interface Counter {
  inc(by?: number): void;
}

/** How often a quantity took which values. */
export interface Histogram {
  observe(value: number): void;
}

/**
 * Metrics as core code sees them. A name is registered once; asking for it again with other labels gives the series of
 * those labels. Labels are fixed at registration, so that counting costs no lookup.
 */
export interface Metrics {
  counter(name: string, help: string, labels?: Readonly<Record<string, string>>): Counter;
  /** `read` is called at each collection. */
  gauge(name: string, help: string, read: () => number): void;
  histogram(
    name: string,
    help: string,
    buckets: readonly number[],
    labels?: Readonly<Record<string, string>>,
  ): Histogram;
}

/** The result of a write that a transient hands to the mesh: see `WriteOutcome`. */
export type UplinkWrite = 'quorum' | 'pending' | 'overloaded';

export type UplinkRead =
  | { readonly kind: 'found'; readonly entry: Entry }
  | { readonly kind: 'absent'; readonly version?: Version | undefined }
  | { readonly kind: 'overloaded' }
  | { readonly kind: 'unreached'; readonly answered: number; readonly needed: number };

/** The way of a transient into the mesh. A member has none: it reaches the other members itself. */
export interface Uplink {
  /** Whether another write can be taken. If not, nothing is stored. */
  readonly hasCapacity: boolean;
  /** Carries a write that is stored here already into the mesh, and waits for the quorum. Never rejects. */
  write(message: PutMessage, entry: Entry, onRemark: (remark: Remark) => void): Promise<UplinkWrite>;
  /** Asks the mesh what the voters have decided for a key. Never rejects. */
  lineage: Lineage;
  /** Reads the newest version that a quorum of the mesh knows of. Never rejects. */
  read(key: string): Promise<UplinkRead>;
  /** Has the mesh decide a conditional write. Never rejects. */
  change(change: Change): Promise<ChangeOutcome>;
}

/** Takes in each acknowledgement of a member that counts. */
export type OnAck = (ack: AckMessage) => void;
/** What nearly every part of a node needs of the world outside. A class that needs less picks from it. */
export interface Ports {
  readonly clock: Clock;
  readonly rng: Rng;
  readonly log: Log;
  readonly metrics: Metrics;
}
