import type { Clock, Timer } from '../../ports/ports.js';

const CHECK_MS = 250;

/** A machine that wakes may need this long to get its network back. After that, its node goes by its own copies. */
const RECONNECT_MS = 30_000;

/** Beyond this many keys, the oldest expiry is reported at once. */
const MAX_HELD = 65_536;

export interface Doubts {
  /** Whether the node may have missed renewals, and is about to get them. */
  isCatchingUp(): boolean;
  isCutOff(): boolean;
}

/**
 * Delays the expiries on a node that has just woken or returned. Its copies have run out, but others may have renewed
 * the values all along.
 */
export class HeldExpiries {
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #doubts: Doubts;
  readonly #report: (key: string) => void;
  readonly #keys = new Set<string>();
  #timer: Timer | undefined;

  constructor(clock: Pick<Clock, 'setTimer'>, doubts: Doubts, report: (key: string) => void) {
    this.#clock = clock;
    this.#doubts = doubts;
    this.#report = report;
  }

  add(key: string): void {
    if (this.#timer === undefined && !this.#doubts.isCatchingUp()) return this.#report(key);
    this.#keys.add(key);
    if (this.#keys.size > MAX_HELD) this.#release(this.#keys.values().next().value as string);
    this.#timer ??= this.#checkLater(0);
  }

  /** Called when the key has changed again. */
  cancel(key: string): void {
    this.#keys.delete(key);
  }

  #checkLater(heldMs: number): Timer {
    return this.#clock.setTimer(CHECK_MS, () => {
      const mustWait = this.#doubts.isCatchingUp() || (this.#doubts.isCutOff() && heldMs < RECONNECT_MS);
      this.#timer = mustWait && this.#keys.size > 0 ? this.#checkLater(heldMs + CHECK_MS) : undefined;
      if (!mustWait) for (const key of this.#keys) this.#release(key);
    });
  }

  #release(key: string): void {
    this.#keys.delete(key);
    this.#report(key);
  }
}
