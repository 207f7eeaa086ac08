import { expect, test } from 'vitest';
import { Comeback } from '../../../../src/gossip/formation/comeback.js';

/** Returns the seconds in `[from, until)` at which a check is due. */
function checks(comeback: Comeback, from: number, until: number, isCutOff = false): number[] {
  return Array.from({ length: until - from }, (_, at) => from + at).filter((s) => comeback.isDue(s * 1000, isCutOff));
}

test('a node that attached at its start checks ever less often, but at least every ten minutes', () => {
  const comeback = new Comeback();
  comeback.attached(0, false);
  expect(checks(comeback, 0, 2300)).toEqual([4, 12, 28, 60, 124, 252, 508, 1020, 1620, 2220]);
});

test('new interfaces bring the next check forward', () => {
  const comeback = new Comeback();
  comeback.attached(0, false);
  checks(comeback, 0, 600);
  comeback.interfacesChanged(600_000);
  expect(checks(comeback, 600, 610)).toEqual([604]);
});

test('each loss of membership keeps a node attached longer, whatever its interfaces do', () => {
  const comeback = new Comeback();
  let now = 0;
  const waits = [1, 2, 3, 4, 5].map(() => {
    comeback.attached(now * 1000, true);
    comeback.interfacesChanged(now * 1000);
    const wait = checks(comeback, now, now + 4000)[0] - now;
    now += 4000;
    return wait;
  });
  expect(waits).toEqual([60, 240, 960, 3600, 3600]);
  comeback.attached((now + 86_400) * 1000, true);
  expect(checks(comeback, now + 86_400, now + 86_461)).toEqual([now + 86_460]);
});

test('a node without a parent keeps checking, but not while it only changes parents', () => {
  const comeback = new Comeback();
  comeback.attached(0, true);
  expect([...checks(comeback, 0, 20), ...checks(comeback, 20, 24, true), ...checks(comeback, 24, 30)]).toEqual([]);
  expect(checks(comeback, 30, 50, true)).toEqual([35, 41, 47]);
});
