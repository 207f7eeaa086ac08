import { REFUSALS } from '../../../../src/jobs/calls.js';
import type { SimNode } from '../../world/node.js';
import type { Callers } from './callers.js';

const COUNTS_ONCE = 'each increment counts at most once, and within its limit';

function newSeries(): { readonly numbers: Set<number>; highest: number } {
  return { numbers: new Set(), highest: 0 };
}

/** Clients that raise one counter, and check the numbers that they get. */
export class Counting {
  isRunning = true;
  readonly #callers: Callers;
  readonly #key: string;
  readonly #limit: number | undefined;
  /** The numbers from before an outage, and those from after it. */
  readonly #series = [newSeries(), newSeries()] as const;
  #confirmed = 0;
  /** The calls that are running, or whose outcome is unknown. */
  #open = 0;

  constructor(callers: Callers, key: string, limit?: number) {
    this.#callers = callers;
    this.#key = key;
    this.#limit = limit;
  }

  async run(): Promise<void> {
    while (this.isRunning) {
      await this.increment();
      await this.#callers.pause(0, 400);
    }
  }

  /** Returns whether the call got a number or met the limit. */
  async increment(node?: SimNode): Promise<boolean> {
    const sentMs = this.#callers.world.elapsedMs;
    const series = this.#series[this.#callers.meetsOutage(0) ? 1 : 0];
    const before = series.highest;
    const steps = [{ by: 1, limit: this.#limit, ttlSeconds: 3600 }];
    this.#open++;
    const { outcome } = await this.#callers.call({ kind: 'increment', key: this.#key, steps }, node);
    const [count] = outcome.kind === 'counted' ? outcome.counts : [];
    // The route answers 504 in both cases.
    if (outcome.kind === 'unknown' || count?.refusal === REFUSALS.unsure) return false;
    this.#open--;
    if (count === undefined) return false;
    const { value, refusal } = count;
    if (refusal === undefined) {
      this.#check(value <= (this.#limit ?? value), `${value} is above the limit`);
      this.#confirmed++;
    } else this.#check(value === this.#limit, `a call was refused at ${value}`);
    this.#check(value <= this.#confirmed + this.#open, `${value} exceeds the confirmed and unknown calls`);
    if (this.#callers.meetsOutage(sentMs)) return true;
    if (refusal === undefined) {
      this.#check(!series.numbers.has(value), `${value} was returned twice`);
      this.#check(value > before, `${value} came after ${before}`);
      series.numbers.add(value);
    }
    series.highest = Math.max(series.highest, value);
    return true;
  }

  #check(holds: boolean, detail: string): void {
    if (!holds) this.#callers.world.violated(COUNTS_ONCE, `${this.#key}: ${detail}`);
  }
}
