import { BTree } from '../../basics/btree.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Timer } from '../../ports/ports.js';
import { PLACE_TTL_S, type Places } from './places.js';

/** A line looks at its supply at least this often. If no other node waits, it also publishes at most this often. */
const CHECK_MS = 1000;

/** What a line waits for: a free claim or a queue's tasks. */
export interface Supply {
  /** How many waiters could be served now. */
  readonly count: number;
  /** The local time at which the count may rise without a write. */
  readonly nextMs: number | undefined;
}

export interface Waiter {
  /** The cluster time of the waiter's arrival. */
  readonly sinceMs: number;
  /** Offers the waiter its turn. Returns false if it can't use it. */
  call(): boolean;
}

/** A waiter's spot in a line. After its call, the waiter keeps the turn until it uses one of these. */
export interface Spot {
  leave(): void;
  waitAgain(): void;
}

interface Queued {
  readonly waiter: Waiter;
  readonly serial: number;
}

interface OtherNode {
  readonly by: string;
  readonly sinceMs: number;
  readonly origin: string;
  /** The monotonic time since which this node has held a waiter back for it. */
  awaitedMs: number | undefined;
}

interface LineParts {
  readonly clock: ClusterClock;
  readonly places: Places;
  readonly instance: string;
  /** How long a node that is first may be silent before it is passed. */
  readonly leastPatienceMs: number;
  /** The further time that a member and its attached nodes get for their distance. */
  patienceMs(memberId: string): number;
}

/**
 * Serves waiters in the order of their arrival, across nodes. Each node keeps its own waiters, and publishes only when
 * its first one arrived. When there is something to hand out, the node with the oldest place calls that waiter.
 *
 * A line is advice: the voters still decide who gets a claim or a task. So it needs no coordinator, and a node that
 * doesn't use its turn is simply passed until it publishes again.
 */
export class Lines {
  readonly #parts: LineParts;
  /** Bounded by the waits that each node allows. */
  readonly #lines = new Map<string, Line>();

  constructor(parts: LineParts) {
    this.#parts = parts;
    parts.places.onPlace = ({ line, by, sinceMs }, origin) => this.#lineOf(line).heard(by, sinceMs, origin);
    parts.places.onLost = (line) => this.#lines.get(line)?.publishAgain();
  }

  get(name: string): Pick<Line, 'changed' | 'supplied' | 'hasWaiters' | 'hasOtherNodes'> | undefined {
    return this.#lines.get(name);
  }

  join(name: string, supply: () => Supply, waiter: Waiter): Spot {
    return this.#lineOf(name).join(supply, waiter);
  }

  stop(): void {
    for (const line of this.#lines.values()) line.stop();
  }

  #lineOf(name: string): Line {
    const line = this.#lines.get(name) ?? new Line(this.#parts, name, () => this.#lines.delete(name));
    this.#lines.set(name, line);
    return line;
  }
}

class Line {
  readonly #parts: LineParts;
  readonly #name: string;
  readonly #onEmpty: () => void;
  readonly #queue = new BTree<Queued, undefined>(
    undefined,
    (a, b) => a.waiter.sinceMs - b.waiter.sinceMs || a.serial - b.serial,
  );
  /** The waiters that have their turn, with the monotonic time of their call. */
  readonly #called = new Map<Queued, number>();
  readonly #others = new Map<string, OtherNode>();
  #supply: (() => Supply) | undefined;
  #serials = 0;
  /** The place that the other nodes know, and the monotonic time at which it was published. */
  #place: number | undefined;
  #publishedMs = 0;
  #isReviewDue = false;
  #timer: Timer | undefined;

  constructor(parts: LineParts, name: string, onEmpty: () => void) {
    this.#parts = parts;
    this.#name = name;
    this.#onEmpty = onEmpty;
  }

  get hasWaiters(): boolean {
    return this.#queue.size > 0 || this.hasOtherNodes;
  }

  get hasOtherNodes(): boolean {
    return this.#others.size > 0;
  }

  join(supply: () => Supply, waiter: Waiter): Spot {
    const queued = { waiter, serial: this.#serials++ };
    this.#supply = supply;
    this.#queue.set(queued, undefined);
    this.changed();
    return {
      waitAgain: () => this.#called.delete(queued) && this.changed(),
      leave: () => {
        this.#called.delete(queued);
        if (this.#queue.delete(queued)) this.changed();
      },
    };
  }

  heard(by: string, sinceMs: number | undefined, origin: string): void {
    if (sinceMs === undefined) this.#others.delete(by);
    else this.#others.set(by, { by, sinceMs, origin, awaitedMs: undefined });
    this.changed();
  }

  publishAgain(): void {
    this.#place = undefined;
    this.changed();
  }

  /** Called when a write has left something to hand out. */
  supplied(): void {
    if (this.hasOtherNodes) this.#parts.places.hurry();
  }

  changed(): void {
    if (this.#isReviewDue) return;
    this.#isReviewDue = true;
    void Promise.resolve().then(() => this.#review());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #review(): void {
    this.#isReviewDue = false;
    this.#timer?.cancel();
    const { clock } = this.#parts;
    const supply = this.#queue.size > 0 ? this.#supply?.() : undefined;
    const serveMs = this.#serve(supply?.count ?? 0);
    const publishMs = this.#publish();
    if (this.#queue.size === 0 && this.#place === undefined) {
      if (!this.hasOtherNodes) this.#onEmpty();
      return;
    }
    const ms = Math.min(serveMs, publishMs, (supply?.nextMs ?? Number.POSITIVE_INFINITY) - clock.nowMs());
    this.#timer = clock.setTimer(Math.max(1, Math.ceil(ms)), () => this.changed());
  }

  /** Calls the waiters whose turn has come. Returns the time until it must look again. */
  #serve(count: number): number {
    const { clock, instance, leastPatienceMs } = this.#parts;
    const nowMs = clock.monotonicMs();
    const others = [...this.#others.values()];
    for (const queued of this.#queue.keys()) {
      if (this.#called.size >= count) break;
      if (this.#called.has(queued)) continue;
      const own = { by: instance, sinceMs: queued.waiter.sinceMs };
      const ahead = others.filter((other) => byArrival(other, own) < 0);
      if (this.#called.size + ahead.length >= count) {
        const first = ahead.reduce((a, b) => (byArrival(a, b) < 0 ? a : b));
        first.awaitedMs ??= nowMs;
        const patienceMs = leastPatienceMs + this.#parts.patienceMs(first.origin);
        if (nowMs - first.awaitedMs < patienceMs) return first.awaitedMs + patienceMs - nowMs;
        this.#others.delete(first.by);
        return this.#serve(count);
      }
      if (queued.waiter.call()) this.#called.set(queued, nowMs);
    }
    for (const other of others) other.awaitedMs = undefined;
    return CHECK_MS;
  }

  /** Returns the time until it must look again. */
  #publish(): number {
    const { clock, places, instance: by } = this.#parts;
    const sinceMs = this.#queue.minKey()?.waiter.sinceMs;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#publishDueMs(sinceMs)) {
      this.#place = sinceMs;
      this.#publishedMs = nowMs;
      places.publish({ line: this.#name, by, sinceMs });
    }
    return this.#publishDueMs(sinceMs) - nowMs;
  }

  #publishDueMs(sinceMs: number | undefined): number {
    if (sinceMs !== this.#place)
      return this.hasOtherNodes || this.#place === undefined ? 0 : this.#publishedMs + CHECK_MS;
    if (sinceMs === undefined) return Number.POSITIVE_INFINITY;
    const [calledMs] = this.#called.values();
    if (calledMs === undefined || !this.hasOtherNodes) return this.#publishedMs + (PLACE_TTL_S * 1000) / 2;
    // A distant client needs time to use its turn, so show the other nodes that this one is alive.
    return Math.max(calledMs, this.#publishedMs) + this.#parts.leastPatienceMs / 3;
  }
}

function byArrival(a: Pick<OtherNode, 'by' | 'sinceMs'>, b: Pick<OtherNode, 'by' | 'sinceMs'>): number {
  return a.sinceMs - b.sinceMs || (a.by < b.by ? -1 : 1);
}
