import type { Clock } from '../../ports/ports.js';

/** How long a refusal stays in `status`. A refused node retries more often than this. */
const RECENT_MS = 2 * 60 * 1000;

/**
 * Remembers that a node was refused because of its address. A node that restarts without seeds or a data directory
 * can't tell its former peers from strangers, so this is the only sign that it has split off.
 */
export class RefusedNode {
  readonly #clock: Clock;
  #address = '';
  #untilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get address(): string | undefined {
    return this.#clock.monotonicMs() < this.#untilMs ? this.#address : undefined;
  }

  /** Keeps the first address while it retries, so that strangers can't make the warning change all the time. */
  note(address: string): void {
    if ((this.address ?? address) !== address) return;
    this.#address = address;
    this.#untilMs = this.#clock.monotonicMs() + RECENT_MS;
  }
}
