import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MAX_TIMESTAMP_MS } from '../../../src/basics/limits.js';
import {
  compareReadings,
  compareVersions,
  DELETED,
  formatMessageId,
  MAX_LOGICAL,
  type Version,
} from '../../../src/basics/version.js';
import { ABSORBED_MS, ABSORBED_SHARE, ClusterClock, LATEST_MS } from '../../../src/ports/cluster-clock.js';
import { forAll } from '../../support/property.js';
import { VIRTUAL_START_MS, VirtualClock } from '../../support/virtual-clock.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

/** Two nodes whose wall clocks differ by `apartMs`. */
function pair(apartMs: number) {
  const here = new VirtualClock();
  const there = new VirtualClock(VIRTUAL_START_MS + apartMs);
  return {
    here: new ClusterClock(here),
    there: new ClusterClock(there),
    advance: (ms: number) => [here, there].map((each) => each.advance(ms)),
  };
}

describe('the clock used for TTLs', () => {
  it.each([HOUR_MS, -HOUR_MS, YEAR_MS, -YEAR_MS])('does not jump if the wall clock is changed by %i ms', (ms) => {
    const machine = new VirtualClock();
    const clock = new ClusterClock(machine);
    machine.advance(1000);
    machine.jump(ms);
    machine.advance(500);
    expect([clock.nowMs(), clock.wallMs()]).toEqual([VIRTUAL_START_MS + 1500, VIRTUAL_START_MS + 1500 + ms]);
  });

  it("stays well after 1970 even if the machine's clock is near zero, because messages cannot carry negative times", () => {
    expect(new ClusterClock(new VirtualClock(5000)).nowMs()).toBeGreaterThan(HOUR_MS);
  });

  it('does not follow the cluster time', () => {
    const clock = new ClusterClock(new VirtualClock());
    clock.follow({ ms: VIRTUAL_START_MS + YEAR_MS, logical: 0 });
    expect([clock.nowMs(), clock.clusterMs()]).toEqual([VIRTUAL_START_MS, VIRTUAL_START_MS + YEAR_MS]);
  });
});

describe('versions', () => {
  it.each([HOUR_MS, -HOUR_MS, YEAR_MS, -YEAR_MS, 3, 0])(
    'are ordered by write time once two nodes have met, even with clocks %i ms apart',
    (apartMs) => {
      const { here, there, advance } = pair(apartMs);
      here.follow({ ms: there.clusterMs(), logical: 0 });
      there.follow({ ms: here.clusterMs(), logical: 0 });
      const written: Version[] = [];
      for (const writer of [here, there, there, here, there]) {
        advance(1);
        written.push(writer.version(writer === here ? 'here' : 'there'));
      }
      expect([...written].sort(compareVersions)).toEqual(written);
    },
  );

  const steps = fc.array(
    fc.record({
      waitMs: fc.nat(5000),
      setMs: fc.integer({ min: -YEAR_MS, max: YEAR_MS }),
      seenMs: fc.integer({ min: -5000, max: 5000 }),
    }),
    { maxLength: 60 },
  );

  forAll([steps])('exceed every version issued or seen before, however the wall clock changes', (all) => {
    const machine = new VirtualClock();
    const clock = new ClusterClock(machine);
    let last = clock.version('n');
    for (const { waitMs, setMs, seenMs } of all) {
      machine.advance(waitMs);
      machine.jump(setMs);
      const seen = { ms: clock.clusterMs() + seenMs, logical: 3 };
      clock.follow(seen);
      const given = clock.version('n');
      expect([compareReadings(given, last) > 0, compareReadings(given, seen) > 0]).toEqual([true, true]);
      last = given;
    }
  });

  it.each([0, MAX_LOGICAL])(
    'stay distinct, and new nodes still follow, after a member reports the latest allowed time (logical %i)',
    (logical) => {
      const { here, there, advance } = pair(HOUR_MS);
      here.follow({ ms: LATEST_MS, logical });
      advance(HOUR_MS);
      there.follow({ ms: here.clusterMs(), logical: 0 });
      expect(here.sinceMs(there.clusterMs())).toBe(0);
      const given = [here, here, here].map((clock) => clock.version('n'));
      expect(given.toSorted(compareVersions)).toEqual(given);
      expect(new Set(given.map((version) => formatMessageId(version, 'ab'))).size).toBe(3);
    },
  );

  it('fit in a message even when replacing the largest version that fits', () => {
    const last = { ms: MAX_TIMESTAMP_MS, logical: MAX_LOGICAL };
    expect(new ClusterClock(new VirtualClock()).version('n', last)).toEqual({ ...last, origin: 'n' });
  });

  it('can replace a version that is too far ahead to follow, without moving the clock', () => {
    const clock = new ClusterClock(new VirtualClock());
    const held = { ms: LATEST_MS + 1, logical: 7, origin: 'm' };
    clock.follow(held);
    expect(compareVersions(clock.version('n', held), held)).toBeGreaterThan(0);
    expect(clock.version('n').ms).toBe(VIRTUAL_START_MS);
  });
});

describe('times from nodes without authority', () => {
  it('move the clock only within the allowance, however many there are', () => {
    const { here, there, advance } = pair(0);
    expect(here.absorb(here.clusterMs() + HOUR_MS)).toBe(false);
    expect(here.clusterMs()).toBe(there.clusterMs());
    for (let second = 0; second < 100; second++) {
      advance(1000);
      while (here.absorb(here.clusterMs() + 1));
    }
    expect(here.clusterMs() - there.clusterMs()).toBe(ABSORBED_MS + 99_000 * ABSORBED_SHARE);
    expect(here.absorb(here.clusterMs())).toBe(true);
  });

  it('a clock that is set back issues versions from the new time on, and keeps its local time', () => {
    const { here, there } = pair(HOUR_MS);
    const localMs = there.nowMs();
    there.version('there');
    there.setBack(here.clusterMs(), { id: 'there', instance: 'process' });
    expect([there.version('there').ms, there.nowMs()]).toEqual([here.clusterMs(), localMs]);
  });

  it('restamps its own deletions, even if they are only a little ahead', () => {
    const { here, there } = pair(ABSORBED_MS - 1);
    const own = there.version(`${DELETED}process`);
    const other = there.version(`${DELETED}other`);
    const ms = here.clusterMs();
    const restamp = there.setBack(ms, { id: 'there', instance: 'process' });
    expect([restamp?.(own), restamp?.(other)]).toEqual([{ ...own, ms }, other]);
  });

  it('restamps early versions once, below all new ones, and leaves the versions of the roots alone', () => {
    const { here, there } = pair(HOUR_MS);
    const versions = [here.version('here'), there.version('there'), there.version('there')];
    const ms = here.clusterMs();
    const restamp = there.setBack(ms, { id: 'there', instance: 'process' });
    expect([...versions.map((version) => restamp?.(version)), there.version('there')]).toEqual([
      versions[0],
      ...[0, 1, 2].map((logical) => ({ ms, logical, origin: 'there' })),
    ]);
    // A delayed welcome from the next parent.
    expect(there.setBack(ms - 1000, { id: 'there', instance: 'process' })).toBeUndefined();
  });
});
