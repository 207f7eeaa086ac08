import { Estimate } from '../../gossip/peers/round-trips.js';
import type { Clock, Log, Ports } from '../../ports/ports.js';
import { Ticker, within } from '../../ports/timers.js';

/** Interval between retries while the disk is failing. */
const RETRY_MS = 1000;
/** A write that takes longer counts as failed. */
const HUNG_MS = 2000;
/** A disk that has finished a write within this time is assumed to work. */
const JUST_MS = 100;

/** Tracks whether writes to the data directory succeed, and how long they take. */
export class DiskHealth {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #retries: Ticker;
  readonly #writeTime = new Estimate();
  #writtenMs = Number.NEGATIVE_INFINITY;
  /** Why the last write failed. */
  #fault: string | undefined;
  #isStopped = false;

  /** @param retry called regularly while the disk is failing */
  constructor({ clock, log }: Pick<Ports, 'clock' | 'log'>, retry: () => void) {
    this.#clock = clock;
    this.#log = log;
    this.#retries = new Ticker(clock, RETRY_MS, retry);
  }

  /** True from a failed or hung write until a write succeeds in time. */
  get isFailing(): boolean {
    return this.#fault !== undefined;
  }

  /** How long a write takes at least. */
  get writeMs(): number {
    return this.#writeTime.leastMs;
  }

  get hasJustWritten(): boolean {
    return this.#clock.monotonicMs() - this.#writtenMs < JUST_MS;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  start(): void {
    this.#isStopped = false;
    if (this.isFailing) this.#retries.start();
  }

  stop(): void {
    this.#isStopped = true;
    this.#retries.stop();
  }

  /** Resolves when `write` ends or hangs. It waits in two steps, so that one pause of this process isn't a hung disk. */
  async watch(write: Promise<void>): Promise<void> {
    const wait = (): Promise<boolean | undefined> =>
      within(
        this.#clock,
        write.then(() => true),
        HUNG_MS / 2,
      );
    if (!(await wait()) && !(await wait())) this.failed(`the disk has not finished a write within ${HUNG_MS / 1000} s`);
  }

  succeeded(startMs: number): void {
    this.#writtenMs = this.#clock.monotonicMs();
    const tookMs = this.#writtenMs - startMs;
    this.#writeTime.add(tookMs, this.#writtenMs);
    if (!this.isFailing || tookMs >= HUNG_MS) return;
    this.#log.info('the data directory is writable again; this node votes for new locks');
    this.#fault = undefined;
    this.#retries.stop();
  }

  failed(reason: string): void {
    const isNews = reason !== this.#fault;
    this.#fault = reason;
    if (this.#isStopped) return;
    if (isNews) this.#log.error('cannot save votes; this node will not vote for new locks until it can', { reason });
    this.#retries.start();
  }
}
