import timers from 'node:timers';

/** Clients move on to another node after this long without an answer. */
const GIVEN_UP_MS = 1000;
/** A pause is measured from the last beat, so it can seem longer by this much. */
const BEAT_MS = 250;
/** Long enough to read the sockets, and shorter than the `Retry-After` of a rejected call. */
const THAW_MS = 500;

/** Saved at import, so that the fake timers of a program that embeds a node don't look like a pause. */
const { setInterval, clearInterval } = timers;

/** Detects the moment after a pause in which the process reads requests that their clients may have given up on. */
export class Thaw {
  readonly #nowMs: () => number;
  #timer: NodeJS.Timeout | undefined;
  /** Unset while no beat is expected. A timer that never fires therefore counts as one pause at most. */
  #beatMs: number | undefined;
  #endMs = Number.NEGATIVE_INFINITY;

  /** @param nowMs defaults to the process's uptime, which fake timers leave alone */
  constructor(nowMs: () => number = () => process.uptime() * 1000) {
    this.#nowMs = nowMs;
  }

  start(): void {
    this.#timer ??= setInterval(() => {
      this.#beatMs = this.#check();
    }, BEAT_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#beatMs = undefined;
  }

  /** Also checks for an overdue beat, because sockets may be read before the timer fires. */
  get isActive(): boolean {
    return this.#check() < this.#endMs;
  }

  /** Starts a thaw if the last beat is too old. Returns the time. */
  #check(): number {
    const nowMs = this.#nowMs();
    if (this.#beatMs !== undefined && nowMs - this.#beatMs >= GIVEN_UP_MS) {
      this.#beatMs = undefined;
      this.#endMs = nowMs + THAW_MS;
    }
    return nowMs;
  }
}
