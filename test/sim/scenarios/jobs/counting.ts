import type { Callers } from './callers.js';

export const COUNTS_ONCE = 'each increment counts at most once, and within its limit';

/** Clients that raise one counter, and check the numbers that they get. */
export class Counting {
  isRunning = true;
  readonly #callers: Callers;
  readonly #key: string;
  readonly #limit: number | undefined;
  readonly #numbers = new Set<number>();
  #highest = 0;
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
  async increment(): Promise<boolean> {
    const before = this.#highest;
    const steps = [{ by: 1, limit: this.#limit, ttlSeconds: 3600 }];
    this.#open++;
    const { outcome } = await this.#callers.call({ kind: 'increment', key: this.#key, steps });
    if (outcome.kind !== 'unknown') this.#open--;
    const [count] = outcome.kind === 'counted' ? outcome.counts : [];
    if (count === undefined) return false;
    const { value, refusal } = count;
    if (refusal === undefined) {
      this.#check(!this.#numbers.has(value), `${value} was returned twice`);
      this.#check(value > before, `${value} came after ${before}`);
      this.#check(value <= (this.#limit ?? value), `${value} is above the limit`);
      this.#numbers.add(value);
    } else this.#check(value === this.#limit, `a call was refused at ${value}`);
    this.#highest = Math.max(this.#highest, value);
    this.#check(value <= this.#numbers.size + this.#open, `${value} exceeds the confirmed and unknown calls`);
    return true;
  }

  #check(holds: boolean, detail: string): void {
    if (!holds) this.#callers.world.violated(COUNTS_ONCE, `${this.#key}: ${detail}`);
  }
}
