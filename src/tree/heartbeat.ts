import type { Clock } from '../gossip/ports/ports.js';
import { Ticker } from '../gossip/timers.js';
import { type Link, PING_PERIOD_MS, SILENCE_MS } from './ports.js';

const TICK_MS = 1000;
const PING_TICKS = PING_PERIOD_MS / TICK_MS;
const SILENT_TICKS = SILENCE_MS / TICK_MS;

/**
 * Pings the other end of a link, and reports when no bytes have arrived for too long. Bytes of an incomplete frame
 * count too. The timeout is counted in ticks rather than elapsed time. That way, a process that was paused reads its
 * pending input before it gives up on the link.
 */
export class Heartbeat {
  readonly #link: Pick<Link, 'bytesReceived' | 'ping'>;
  readonly #onSilence: () => void;
  readonly #ticker: Ticker;
  #bytesReceived = 0;
  #ticks = 0;
  #silentTicks = 0;

  constructor(clock: Clock, link: Pick<Link, 'bytesReceived' | 'ping'>, onSilence: () => void) {
    this.#link = link;
    this.#onSilence = onSilence;
    this.#ticker = new Ticker(clock, TICK_MS, () => this.#tick());
  }

  start(): void {
    this.#bytesReceived = this.#link.bytesReceived;
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  #tick(): void {
    const { bytesReceived } = this.#link;
    this.#silentTicks = bytesReceived === this.#bytesReceived ? this.#silentTicks + 1 : 0;
    this.#bytesReceived = bytesReceived;
    if (this.#silentTicks >= SILENT_TICKS) this.#onSilence();
    else if (++this.#ticks % PING_TICKS === 0) this.#link.ping();
  }
}
