import { Yallist } from 'yallist';
import type { Clock } from '../gossip/ports/ports.js';
import { type JobOutcome, OVERLOADED } from './calls.js';

/** The most that the running calls may weigh. The last call may exceed it. */
const MAX_BYTES = 512 * 1024;
/** The weight of a call without its data, so that at most 128 run at once. */
const CALL_BYTES = 4096;

/** Starts calls in order, a few at a time. A burst would otherwise delay the votes until all of its calls time out. */
export class Gate {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  /** Bounded by `MAX_CALLS`. */
  readonly #waiting = new Yallist<{ readonly weight: number; readonly start: () => void }>();
  #weight = 0;

  /** @param timeoutMs a call that has waited this long is rejected when its turn comes */
  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  async pass(bytes: number, run: () => Promise<JobOutcome>): Promise<JobOutcome> {
    const [weight, endMs] = [CALL_BYTES + bytes, this.#clock.monotonicMs() + this.#timeoutMs];
    if (this.#weight < MAX_BYTES) this.#weight += weight;
    else await new Promise<void>((start) => this.#waiting.push({ weight, start }));
    const outcome = this.#clock.monotonicMs() < endMs ? await run() : OVERLOADED;
    this.#weight -= weight;
    while (this.#weight < MAX_BYTES) {
      const next = this.#waiting.shift();
      if (next === undefined) break;
      this.#weight += next.weight;
      next.start();
    }
    return outcome;
  }
}
