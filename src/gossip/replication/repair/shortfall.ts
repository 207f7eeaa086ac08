import type { Entry } from '../../basics/entry.js';
import { EventQueue } from '../../ports/event-queue.js';
import type { Ports } from '../../ports/ports.js';

/**
 * Records that this node may lack values that other replicas have, usually because it had no room for them. The
 * shortfall stays open until a comparison shows that nothing is missing.
 */
export class Shortfall {
  /** Emits each new write that didn't fit, for the clients that wait for it. */
  readonly refusals: EventQueue<Entry>;
  readonly #clock: Ports['clock'];
  /** Monotonic time at which this node last missed a value. */
  #missedMs: number | undefined;

  constructor({ clock, log }: Pick<Ports, 'clock' | 'log'>) {
    this.#clock = clock;
    this.refusals = new EventQueue(log, 'refused writes');
  }

  get isOpen(): boolean {
    return this.#missedMs !== undefined;
  }

  open(): void {
    this.#missedMs = this.#clock.monotonicMs();
  }

  /** Called when this node has every value that was written up to this monotonic time. */
  hasAllUpTo(ms: number): void {
    if (this.#missedMs !== undefined && this.#missedMs <= ms) this.#missedMs = undefined;
  }
}
