import { VirtualClock } from './virtual-clock.js';

/** A virtual clock that can simulate a paused process. After `standStill`, timers fire late by that much. */
export class StallingClock extends VirtualClock {
  #stoodStillMs = 0;

  override monotonicMs(): number {
    return super.monotonicMs() + this.#stoodStillMs;
  }

  override nowMs(): number {
    return super.nowMs() + this.#stoodStillMs;
  }

  standStill(ms: number): void {
    this.#stoodStillMs += ms;
  }
}
