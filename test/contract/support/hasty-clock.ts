import { GRACE_MS } from '../../../src/operations/migration/source.js';
import type { Clock } from '../../../src/ports/ports.js';
import { systemClock } from '../../../src/runtime/system-clock.js';

/**
 * Skips a migration's grace period, so that the old node leaves at once, and shortens the pauses between steps.
 * Other waits get short too, such as the drain timeout.
 */
export const hastyClock: Clock = {
  ...systemClock,
  setTimer: (ms, fn) => systemClock.setTimer(ms === GRACE_MS ? 0 : ms, fn),
  sleep: (ms, signal) => systemClock.sleep(Math.min(ms, 200), signal),
};
