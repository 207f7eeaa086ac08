import type { Clock } from '../../ports/ports.js';
import { timeOfSegment } from './log-keys.js';

/** A useless segment stays for at most this long, in case the voters have lost its tasks and need this node's copy. */
const GRACE_MS = 30_000;
/** For this long after the voters may have lost segments, a node that returns with them adds their tasks again. */
export const RECENT_LOSS_MS = 600_000;

export interface LossHistory {
  readonly clock: Clock;
  /** The cluster time at which the voters may have lost segments, if that was recently. Otherwise 0. */
  readonly recentLossMs: number;
  /** This node has offered another replica everything that it had at this monotonic time. */
  readonly sharedMs: number;
}

/** The segments of one queue that are in the store, but not in the folded log. */
export class LooseSegments {
  readonly #history: LossHistory;
  /** The monotonic time since which each has been useless, if it is. */
  readonly #stored = new Map<string, number | undefined>();
  /** After a loss: the segments whose tasks the log is known to have taken over. Bounded by those from before the loss. */
  readonly #dismissed = new Set<string>();

  constructor(history: LossHistory) {
    this.#history = history;
  }

  get size(): number {
    return this.#stored.size;
  }

  names(): readonly string[] {
    return [...this.#stored.keys()];
  }

  has(name: string): boolean {
    return this.#stored.has(name);
  }

  add(name: string): void {
    if (!this.#stored.has(name)) this.#stored.set(name, undefined);
  }

  delete(name: string): void {
    this.#stored.delete(name);
  }

  /**
   * Says that the segment has nothing that the log lacks.
   *
   * @param drop when this node may drop its copy
   */
  dismiss(name: string, drop: 'at once' | 'later' = 'at once'): void {
    if (this.#history.recentLossMs > 0 && this.#isFromBeforeLoss(name)) this.#dismissed.add(name);
    if (drop === 'at once' && this.#stored.has(name)) this.#stored.set(name, Number.NEGATIVE_INFINITY);
  }

  /** @param isImporting see `Header` */
  mayHoldLostTasks(name: string, isImporting: boolean): boolean {
    return isImporting || (this.#isFromBeforeLoss(name) && !this.#dismissed.has(name));
  }

  #isFromBeforeLoss(name: string): boolean {
    return timeOfSegment(name) < this.#history.recentLossMs;
  }

  /** Returns the segments to drop now. */
  takeDue(isUseless: (name: string) => boolean, needsRoom: boolean): readonly string[] {
    const { clock, sharedMs, recentLossMs } = this.#history;
    const nowMs = clock.monotonicMs();
    const due: string[] = [];
    if (recentLossMs === 0) this.#dismissed.clear();
    for (const [name, sinceMs = nowMs] of this.#stored) {
      if (!isUseless(name)) this.#stored.set(name, undefined);
      else if (needsRoom || sinceMs < Math.max(sharedMs, nowMs - GRACE_MS)) due.push(name);
      else this.#stored.set(name, sinceMs);
    }
    for (const name of due) this.#stored.delete(name);
    return due;
  }
}
