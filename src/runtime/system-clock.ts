import { getRandomValues } from 'node:crypto';
import { uptime } from 'node:os';
import { startLongTimer } from '../basics/long-timer.js';
import type { Clock, Rng, Timer } from '../ports/ports.js';
import { awakeMs, clearImmediate, clearTimeout, setImmediate, setTimeout, wallMs } from './real-time.js';

/**
 * Check the wall clock for jumps at most this often, in milliseconds. The check must be cheap, because every write
 * reads the time several times.
 */
const LOOK_MS = 1;

/** The smallest wall-clock jump that may indicate system sleep, in milliseconds. */
const STEP_MS = 500;

interface Sources {
  /** The wall clock, in milliseconds. */
  readonly wallMs: () => number;
  /** Monotonic milliseconds, which may leave out sleep. */
  readonly awakeMs: () => number;
  /** Seconds since the machine started, including sleep. */
  readonly uptimeS: () => number;
}

interface Runtime {
  readonly platform: string;
  readonly versions: object;
}

/**
 * Returns a monotonic clock that keeps running during system sleep, so that entries expire even while a laptop's lid is
 * closed. On Linux, `performance.now()` stops during sleep, but the system uptime doesn't. Uptime is slow to read, so it
 * is only read after the wall clock jumps, as it does after every sleep.
 */
export function sleepAwareTime(
  { wallMs, awakeMs, uptimeS }: Sources,
  { platform, versions }: Runtime = process,
): () => number {
  // On macOS, libuv's clock already counts sleep. Bun and Deno have their own clocks.
  if (platform === 'darwin' && !('bun' in versions || 'deno' in versions)) return awakeMs;
  // macOS and the BSDs count uptime in whole seconds, and their rounding must not pass for sleep.
  const roundingMs = platform === 'darwin' || platform.endsWith('bsd') ? 1000 : 0;
  const asleepMs = (): number => uptimeS() * 1000 - awakeMs();
  const beforeMs = asleepMs();
  let sleptMs = 0;
  let leadMs = wallMs() - awakeMs();
  let lookedMs = Number.NEGATIVE_INFINITY;
  return () => {
    const nowMs = awakeMs();
    if (nowMs - lookedMs < LOOK_MS) return nowMs + sleptMs;
    lookedMs = nowMs;
    const nowLeadMs = wallMs() - nowMs;
    if (Math.abs(nowLeadMs - leadMs) >= STEP_MS) {
      const foundMs = asleepMs() - beforeMs - roundingMs;
      if (foundMs >= sleptMs + STEP_MS) sleptMs = foundMs;
      leadMs = nowLeadMs;
    }
    return nowMs + sleptMs;
  };
}

function startTimer(ms: number, task: () => void): () => void {
  const timer = setTimeout(task, ms).unref();
  return () => clearTimeout(timer);
}

/** The real clock. Its timers don't keep the process alive; servers and sockets do. */
export const systemClock: Clock = {
  nowMs: wallMs,
  monotonicMs: sleepAwareTime({ wallMs, awakeMs, uptimeS: uptime }),
  /** A 0 ms timer fires right after pending I/O. `setTimeout` would add a millisecond. */
  setTimer(ms: number, fn: () => void): Timer {
    if (ms === 0) {
      const immediate = setImmediate(fn);
      return { cancel: () => clearImmediate(immediate) };
    }
    return { cancel: startLongTimer(ms, fn, startTimer) };
  },
  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve();
      const wake = () => {
        cancel();
        signal?.removeEventListener('abort', wake);
        resolve();
      };
      const cancel = startLongTimer(ms, wake, startTimer);
      signal?.addEventListener('abort', wake, { once: true });
    });
  },
};

const pool = new Uint32Array(256);
let used = pool.length;

/** Uniform random numbers from the system's cryptographic generator, drawn in batches. */
export const systemRng: Rng = {
  next(): number {
    if (used === pool.length) {
      getRandomValues(pool);
      used = 0;
    }
    return (pool[used++] as number) / 2 ** 32;
  },
};
