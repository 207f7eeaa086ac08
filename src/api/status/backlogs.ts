import type { QueueCopies } from '../../jobs/queues/queue-copies.js';
import type { Clock } from '../../ports/ports.js';
import type { StoreObserver } from '../../ports/store.js';
import { Ticker } from '../../ports/timers.js';
import { MAX_QUEUES } from './queue-gauges.js';

export const BACKLOG_STEP_S = 5;
/** Ten minutes. */
const SAMPLES = 120;
/** Leaves room for queues that are empty for the moment. */
const MAX_HISTORIES = 2 * MAX_QUEUES;

type Queues = Pick<QueueCopies, 'names' | 'waitingIn'>;

/** Records how many tasks wait in each queue on the status page. The timer only runs while there is something to record. */
export class Backlogs implements StoreObserver {
  readonly #copies: Queues;
  /** The queue that was listed longest ago comes first. */
  readonly #histories = new Map<string, number[]>();
  #ticker: Ticker | undefined;

  constructor(clock: Clock, copies: Queues) {
    this.#copies = copies;
    this.#ticker = new Ticker(clock, BACKLOG_STEP_S * 1000, () => this.#sample());
  }

  /** Oldest sample first. */
  of(name: string): readonly number[] {
    return this.#histories.get(name) ?? [];
  }

  stored(): void {
    this.#ticker?.start();
  }

  removed(): void {}

  stop(): void {
    this.#ticker?.stop();
    this.#ticker = undefined;
  }

  #sample(): void {
    let listed = 0;
    for (const name of this.#copies.names) {
      const history = this.#histories.get(name) ?? [];
      this.#histories.delete(name);
      this.#histories.set(name, history);
      if (++listed === MAX_QUEUES) break;
    }
    for (const [name, history] of this.#histories) {
      if (history.push(this.#copies.waitingIn(name)) > SAMPLES) history.shift();
      if (this.#histories.size > MAX_HISTORIES || !history.some(Boolean)) this.#histories.delete(name);
    }
    if (listed === 0 && this.#histories.size === 0) this.#ticker?.stop();
  }
}
