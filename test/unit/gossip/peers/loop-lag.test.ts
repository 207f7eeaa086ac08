import { beforeEach, expect, test } from 'vitest';
import { LoopLag } from '../../../../src/gossip/peers/loop-lag.js';
import { AgeBound } from '../../../../src/network/envelope/authentication.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { StallingClock } from '../../../support/stalling-clock.js';

let clock: StallingClock;
let log: RecordingLog;
let metrics: ReadableMetrics;
let lag: LoopLag;
beforeEach(() => {
  metrics = new ReadableMetrics();
  clock = new StallingClock();
  log = new RecordingLog();
  lag = new LoopLag({ clock: new ClusterClock(clock), log, metrics });
  lag.start();
  clock.advance(10_000);
});

test('measures a short event loop delay without logging it', () => {
  clock.standStill(2000);
  clock.advance(10_000);
  expect([lag.wasPaused, log.lines]).toEqual([false, []]);
  expect(Math.max(...metrics.observations('repram_event_loop_lag_seconds'))).toBeCloseTo(2, 1);
});

test('records a lag sample for every second of a pause, up to an hour', () => {
  const late = () => metrics.observations('repram_event_loop_lag_seconds').filter((seconds) => seconds > 0.25);
  clock.standStill(30_500);
  clock.advance(10_000);
  expect(late().length).toBeCloseTo(30, -0.5);
  const before = late().length;
  clock.standStill(7 * 86_400_000);
  clock.advance(10_000);
  expect(late()).toHaveLength(before + 3600);
});

test('logs a stall, and does not blame clock skew for the messages it delayed', () => {
  const bound = new AgeBound(
    { clock: new ClusterClock(clock), log, metrics, wasPaused: () => lag.wasPaused },
    { maxAgeMs: 0 },
  );
  const sentMs = clock.nowMs();
  const read = () => {
    bound.met('peer', sentMs);
    expect(bound.admitsData('peer', sentMs, 0)).toBe(false);
  };
  clock.standStill(40_000);
  // Sockets are read before timers fire.
  read();
  clock.advance(1000);
  read();
  expect(log.lines).toEqual([
    { level: 'warn', message: expect.stringContaining('this process was paused'), fields: { seconds: 40 } },
  ]);
  clock.advance(10_000);
  read();
  expect(log.messages('warn')).toHaveLength(3);
});

test.each([3600, -3600])('logs a clock jump of %i s once', (aheadS) => {
  clock.jump(aheadS * 1000);
  clock.advance(10_000);
  expect(log.lines).toEqual([
    { level: 'warn', message: expect.stringContaining('the system clock jumped'), fields: { aheadS } },
  ]);
});

test.each([
  [90, 0],
  [1300, 3],
  [60_000, 3],
])('three stalls of %i ms count as %i pauses', (ms, pauses) => {
  const clock = new StallingClock();
  const metrics = new ReadableMetrics();
  new LoopLag({ clock: new ClusterClock(clock), metrics, log: new RecordingLog() }).start();
  for (let stall = 0; stall < 3; stall++) {
    clock.standStill(ms);
    clock.advance(5000);
  }
  expect(metrics.value('repram_detector_pauses_total')).toBe(pauses);
});

test('records one lag sample a second, also while it beats faster after a stall', () => {
  const before = metrics.observations('repram_event_loop_lag_seconds').length;
  for (let second = 0; second < 20; second++) {
    clock.standStill(300);
    clock.advance(700);
  }
  expect(metrics.observations('repram_event_loop_lag_seconds').length - before).toBeCloseTo(20, -0.5);
});
