import { Busy } from '../errors.js';
import { Slots } from '../slots.js';
import { secondsText } from '../time.js';

/** The status of the `Busy` error for a call that ran out of time. */
const CONFLICT = 409;

/** A write's turn at its key. */
export interface WriteTurn {
  /** When the write's timeout ends. */
  readonly endMs: number;
  /** Lets the next write start. Later calls do nothing. */
  end(): void;
  isOver(): boolean;
}

/**
 * Runs one client's writes to a key one after another, so that they take effect in the order of the calls. Concurrent
 * requests could overtake each other, and concurrent updates would need n² requests for n calls.
 */
export class WriteOrder {
  readonly #slots = new Slots(1);
  readonly #timeoutMs: number;
  /** The turns that are in `yielding`, by key. */
  readonly #yielding = new Map<string, WriteTurn>();

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /**
   * The timeout restarts whenever a call ahead succeeds, so a burst of calls doesn't fail just because it is long.
   */
  async run<T>(
    verb: 'write' | 'update' | 'delete',
    key: string,
    signal: AbortSignal | undefined,
    write: (turn: WriteTurn) => Promise<T>,
  ): Promise<T> {
    if (verb !== 'update') this.#yielding.get(key)?.end();
    const startMs = performance.now();
    const free = this.#slots.take(key);
    // A waiting call needs no timer, because the calls ahead of it time out first.
    const line = free ?? (await this.#slots.wait(key, signal));
    const endMs = Math.max(startMs, line.movedMs) + this.#timeoutMs;
    let isOver = false;
    const end = (): void => {
      if (!isOver) this.#slots.release(key);
      isOver = true;
    };
    try {
      if (free === undefined && performance.now() >= endMs)
        throw this.timedOut(verb, key, "this client's earlier writes to the key did not finish");
      const result = await write({ endMs, end, isOver: () => isOver });
      if (line.first !== undefined) line.movedMs = performance.now();
      return result;
    } finally {
      end();
    }
  }

  /**
   * Runs an update's function, which may itself wait for a write to the key, such as a delete. So any write that is
   * called meanwhile ends the update's turn. The update stays safe, because its own write is conditional.
   */
  async yielding<T>(key: string, turn: WriteTurn, task: () => Promise<T>): Promise<T> {
    // An update whose turn has ended must not hide the one whose turn it is.
    if (turn.isOver()) return task();
    this.#yielding.set(key, turn);
    try {
      return await task();
    } finally {
      if (this.#yielding.get(key) === turn) this.#yielding.delete(key);
    }
  }

  timedOut(verb: string, key: string, why: string): Busy {
    const message = `did not ${verb} '${key}' within the ${secondsText(this.#timeoutMs)} timeout: ${why}`;
    return new Busy(message, CONFLICT, Number.POSITIVE_INFINITY);
  }
}
