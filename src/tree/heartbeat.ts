import type { Clock } from '../ports/ports.js';
import { Silence } from '../ports/questions.js';
import { untilTickMs } from '../ports/timers.js';
import { type Link, PING_PERIOD_MS, SILENCE_MS } from './ports.js';

const TICK_MS = 1000;
const PING_TICKS = PING_PERIOD_MS / TICK_MS;

/**
 * Returns a watch that pings the other end of a link, and reports when no bytes have arrived for too long. Bytes of an
 * incomplete frame count too.
 */
export function heartbeatOf(clock: Clock, link: Pick<Link, 'bytesReceived' | 'ping'>, onSilence: () => void): Silence {
  let ticks = 0;
  return new Silence(clock, {
    ticks: SILENCE_MS / TICK_MS,
    nextTickMs: () => Math.ceil(untilTickMs(clock, TICK_MS)),
    received: () => link.bytesReceived,
    onTick: () => {
      ticks++;
      if (ticks % PING_TICKS === 0) link.ping();
    },
    onSilence,
  });
}
