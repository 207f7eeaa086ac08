import { Busy } from '../errors.js';
import { Slots } from '../slots.js';
import { secondsText } from '../time.js';

/** The status of the `Busy` error for a call that ran out of time. */
const CONFLICT = 409;

/**
 * Runs one client's writes to a key one after another, so that they take effect in the order of the calls. Concurrent
 * requests could overtake each other, and concurrent updates would need n² requests for n calls.
 */
export class WriteOrder {
  readonly #slots = new Slots(1);
  readonly #timeoutMs: number;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /**
   * The timeout restarts whenever a call ahead succeeds, so a burst of calls doesn't fail just because it is long.
   *
   * @param verb what the call does, for the error message
   * @param write gets the time at which the timeout ends
   */
  async run<T>(
    verb: string,
    key: string,
    signal: AbortSignal | undefined,
    write: (endMs: number) => Promise<T>,
  ): Promise<T> {
    const startMs = performance.now();
    const free = this.#slots.take(key);
    // A waiting call needs no timer, because the calls ahead of it time out first.
    const line = free ?? (await this.#slots.wait(key, signal));
    try {
      const endMs = Math.max(startMs, line.movedMs) + this.#timeoutMs;
      if (free === undefined && performance.now() >= endMs)
        throw this.timedOut(verb, key, "this client's earlier writes to the key did not finish");
      const result = await write(endMs);
      if (line.first !== undefined) line.movedMs = performance.now();
      return result;
    } finally {
      this.#slots.release(key);
    }
  }

  timedOut(verb: string, key: string, why: string): Busy {
    const message = `did not ${verb} '${key}' within the ${secondsText(this.#timeoutMs)} timeout: ${why}`;
    return new Busy(message, CONFLICT, Number.POSITIVE_INFINITY);
  }
}
