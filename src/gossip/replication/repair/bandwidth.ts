import type { Clock } from '../../ports/ports.js';

/** Bucket size, in milliseconds at the full rate. A node that stalls for up to this long loses no throughput. */
const BURST_MS = 250;

/**
 * A token bucket over bytes (ITU-T I.371, "leaky bucket as a meter"). A transfer may overdraw the bucket and then waits
 * until the debt is repaid, so transfers larger than the bucket still get through.
 */
export class Bandwidth {
  readonly #clock: Clock;
  readonly #bytesPerMs: number;
  readonly #burstBytes: number;
  readonly #warmUpMs: number;
  readonly #startedMs: number;
  #balance: number;
  #paidMs: number;

  /**
   * @param bytesPerSecond 0 means no limit
   * @param warmUpMs time over which the rate ramps up linearly from zero
   */
  constructor(clock: Clock, bytesPerSecond: number, warmUpMs = 0) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerSecond === 0 ? Number.POSITIVE_INFINITY : bytesPerSecond / 1000;
    this.#burstBytes = this.#bytesPerMs * BURST_MS;
    this.#warmUpMs = warmUpMs;
    this.#startedMs = clock.monotonicMs();
    this.#balance = warmUpMs === 0 || bytesPerSecond === 0 ? this.#burstBytes : 0;
    this.#paidMs = 0;
  }

  /** Whether a transfer may start now. */
  get isOpen(): boolean {
    this.#pay();
    return this.#balance >= 0;
  }

  /** Charges `bytes` to the bucket without waiting. */
  spend(bytes: number): void {
    this.#pay();
    this.#balance -= bytes;
  }

  /** Charges `bytes` to the bucket and waits until any debt is repaid, or until `signal` aborts. */
  async take(bytes: number, signal: AbortSignal): Promise<void> {
    this.spend(bytes);
    if (this.#balance >= 0) return;
    const evenMs = this.#startedMs + this.#msUntil(this.#paidMs - this.#balance / this.#bytesPerMs);
    await this.#clock.sleep(Math.ceil(evenMs - this.#clock.monotonicMs()), signal);
  }

  #pay(): void {
    if (this.#bytesPerMs === Number.POSITIVE_INFINITY) return;
    const paidMs = this.#paidAfter(this.#clock.monotonicMs() - this.#startedMs);
    this.#balance = Math.min(this.#burstBytes, this.#balance + (paidMs - this.#paidMs) * this.#bytesPerMs);
    this.#paidMs = paidMs;
  }

  /** Total credit earned `ms` after the start, in milliseconds at the full rate. */
  #paidAfter(ms: number): number {
    return ms < this.#warmUpMs ? ms ** 2 / (2 * this.#warmUpMs) : ms - this.#warmUpMs / 2;
  }

  /** The inverse of `#paidAfter`: the time needed to earn `paidMs` of credit. */
  #msUntil(paidMs: number): number {
    const halfMs = this.#warmUpMs / 2;
    return paidMs < halfMs ? Math.sqrt(2 * this.#warmUpMs * paidMs) : paidMs + halfMs;
  }
}
