import { durationText } from '../../basics/duration.js';
import type { Closers } from '../closing.js';
import { type Busy, outOfTime } from '../errors.js';
import { type Line, Slots } from '../slots.js';
import type { Entry } from '../types.js';

/** The status of the `Busy` error for a call that ran out of time. */
const CONFLICT = 409;

/** A quorum read that several updates may use. */
export interface SharedRead {
  /** The number of the last update that was called before the read started. Later ones need a newer read. */
  readonly lastCall: number;
  /** Returns a new copy each time. */
  entry(): Promise<Entry | undefined>;
}

/** A write's turn at its key. */
export interface WriteTurn {
  /** When the write's timeout ends. */
  readonly endMs: number;
  /** The previous turn at the key left this here. See `handOn`. */
  readonly handed: SharedRead | undefined;
  /** Offers a read to the next turn. Only a turn that wrote nothing may do so. */
  handOn(read: SharedRead): void;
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
  readonly #calls: Closers;
  /** The turns that are in `yielding`, by key. */
  readonly #yielding = new Map<string, WriteTurn>();
  readonly #handed = new WeakMap<Line, SharedRead>();

  /** @param calls makes `close()` wait for the writes */
  constructor(timeoutMs: number, calls: Closers) {
    this.#timeoutMs = timeoutMs;
    this.#calls = calls;
  }

  /**
   * The timeout restarts whenever a call ahead succeeds, so a burst of calls doesn't fail just because it is long.
   * To bound the line under a lasting flood, new calls are rejected while it is more than one timeout behind.
   */
  run<T>(
    verb: 'write' | 'update' | 'delete',
    key: string,
    signal: AbortSignal | undefined,
    write: (turn: WriteTurn) => Promise<T>,
  ): Promise<T> {
    if (verb !== 'update') this.#yielding.get(key)?.end();
    return this.#calls.finish(this.#inTurn(verb, key, signal, write));
  }

  async #inTurn<T>(
    verb: string,
    key: string,
    signal: AbortSignal | undefined,
    write: (turn: WriteTurn) => Promise<T>,
  ): Promise<T> {
    if (this.#slots.longestWaitMs(key) > this.#timeoutMs)
      throw this.timedOut(verb, key, "this client's earlier writes to the key have already waited longer than that");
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
    const handed = this.#handed.get(line);
    this.#handed.delete(line);
    const handOn = (read: SharedRead): void => {
      if (!isOver) this.#handed.set(line, read);
    };
    try {
      if (free === undefined && performance.now() >= endMs)
        throw this.timedOut(verb, key, "this client's earlier writes to the key did not finish");
      const result = await write({ endMs, handed, handOn, end, isOver: () => isOver });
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
    const message = `did not ${verb} '${key}' within the ${durationText(this.#timeoutMs)} timeout: ${why}`;
    return outOfTime(message, CONFLICT);
  }
}
