import { expect, test } from 'vitest';
import { LoopLag } from '../../../../src/gossip/peers/loop-lag.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { StallingClock } from '../../../support/stalling-clock.js';

test.each([
  [90, 0],
  [1300, 3],
  [60_000, 3],
])('three stalls of %i ms count as %i pauses', (ms, pauses) => {
  const [clock, metrics] = [new StallingClock(), new ReadableMetrics()];
  new LoopLag({ clock, metrics, log: new RecordingLog() }).start();
  for (let stall = 0; stall < 3; stall++) {
    clock.standStill(ms);
    clock.advance(5000);
  }
  expect(metrics.value('repram_detector_pauses_total')).toBe(pauses);
});
