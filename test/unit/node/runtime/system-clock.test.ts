import { expect, it } from 'vitest';
import { sleepAwareTime } from '../../../../src/node/runtime/system-clock.js';

const HOUR_MS = 3_600_000;

it('keeps counting while the machine sleeps, and ignores changes to the wall clock', () => {
  const machine = { wallMs: 1e12, awakeMs: 5000, sleptMs: 0 };
  const now = sleepAwareTime({
    wallMs: () => machine.wallMs,
    awakeMs: () => machine.awakeMs,
    uptimeS: () => (86_400_000 + machine.awakeMs + machine.sleptMs) / 1000,
  });
  expect(now()).toBe(5000);
  machine.wallMs += HOUR_MS;
  machine.awakeMs += 1;
  expect(now(), 'clock set ahead').toBe(5001);
  machine.wallMs += HOUR_MS;
  machine.sleptMs += HOUR_MS;
  machine.awakeMs += 1;
  expect(now(), 'asleep for an hour').toBe(5002 + HOUR_MS);
  machine.wallMs -= 5 * HOUR_MS;
  machine.awakeMs += 10;
  expect(now(), 'clock set back').toBe(5012 + HOUR_MS);
});
