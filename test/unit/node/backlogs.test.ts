import { expect, test } from 'vitest';
import { Backlogs } from '../../../src/api/status/backlogs.js';

function setUp() {
  const timers = new Set<() => void>();
  const queues = new Map<string, { waiting: number }>();
  const clock = { monotonicMs: () => 0, setTimer: (_, fn) => timers.add(fn) && { cancel: () => timers.delete(fn) } };
  const copies = {
    names: { [Symbol.iterator]: () => queues.keys() },
    waitingIn: (name) => queues.get(name)?.waiting ?? 0,
  };
  const tick = (times = 1) => {
    for (let time = 0; time < times; time++) for (const fn of [...timers]) if (timers.delete(fn)) fn();
  };
  return { timers, queues, tick, backlogs: new Backlogs(clock as never, copies as never) };
}

test('keeps ten minutes of a backlog, and needs no timer on an idle or stopped node', () => {
  const { timers, queues, tick, backlogs } = setUp();
  expect(timers.size).toBe(0);
  queues.set('mail', { waiting: 3 });
  backlogs.stored();
  tick(200);
  queues.clear();
  tick();
  expect(backlogs.of('mail')).toEqual([...Array(119).fill(3), 0]);
  tick(119);
  expect([backlogs.of('mail'), timers.size]).toEqual([[], 0]);
  backlogs.stop();
  backlogs.stored();
  expect(timers.size).toBe(0);
});

test("short-lived queues take bounded memory, and don't displace a lasting queue", () => {
  const { queues, tick, backlogs } = setUp();
  const names = Array.from({ length: 1000 }, (_, number) => `q${number}`);
  backlogs.stored();
  for (let at = 0; at < names.length; at += 200) {
    queues.clear();
    for (const name of ['mail', ...names.slice(at, at + 200)]) queues.set(name, { waiting: 1 });
    tick();
  }
  expect(backlogs.of('mail')).toHaveLength(5);
  expect(names.filter((name) => backlogs.of(name).length > 0)).toHaveLength(199);
});
