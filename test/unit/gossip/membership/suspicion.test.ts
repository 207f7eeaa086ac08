import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  type OwnEvidence,
  type ProbeFailure,
  Suspicions,
  SuspicionWatch,
} from '../../../../src/gossip/membership/suspicion.js';
import { type DetectorTiming, LocalHealth, PROFILES } from '../../../../src/gossip/membership/timing.js';
import type { Member } from '../../../../src/gossip/peers/member.js';
import { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { StallingClock } from '../../../support/stalling-clock.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('Suspicions', () => {
  const TIMING: DetectorTiming = { ...PROFILES.lan, silencePeriods: 9, maxSilencePeriods: 27 };

  let clock: VirtualClock;
  let suspicions: Suspicions;

  beforeEach(() => {
    clock = new VirtualClock();
    suspicions = new Suspicions(clock, TIMING);
    suspicions.open('a');
  });

  /** Evidence against a member that has been unresponsive since time 0. */
  const silent = (strikes: number): OwnEvidence => ({ strikes, refusals: 0, heardMs: 0, signOfLifeMs: 0 });
  const refused = (refusals: number, strikes = refusals): OwnEvidence => ({ ...silent(strikes), refusals });
  const CALM = { able: 3, stretch: 1 };
  const isDue = (own: OwnEvidence, circumstances = CALM) => suspicions.isDue('a', own, circumstances);
  const deadlineMs = (own = silent(3), circumstances = CALM) =>
    Math.round(suspicions.deadlineMs('a', own, circumstances));

  describe('certain evidence', () => {
    it.each<[string, number, readonly ('suspect' | 'dead')[], boolean]>([
      ['two local refusals are not enough', 2, [], false],
      ['three local refusals evict', 3, [], true],
      ["one refusal and one member's report of a death evict", 1, ['dead'], true],
      ["two refusals and two members' suspicions are not enough", 2, ['suspect', 'suspect'], false],
    ])('%s', (_name, refusals, claims, due) => {
      for (const [index, claim] of claims.entries()) suspicions.confirm('a', `w${index}`, claim);
      expect(isDue(refused(refusals))).toBe(due);
    });

    it('reports of a death do not evict without a local failed probe', () => {
      for (let index = 0; index < 8; index++) suspicions.confirm('a', `w${index}`, 'dead');
      clock.advance(3_600_000);
      expect(isDue(silent(0))).toBe(false);
      expect(isDue(refused(1))).toBe(true);
    });

    it('reports of a death plus a local timeout still wait for the suspicion timeout', () => {
      for (let index = 0; index < 8; index++) suspicions.confirm('a', `w${index}`, 'dead');
      clock.advance(8999);
      expect(isDue(silent(1))).toBe(false);
      clock.advance(1);
      expect(isDue(silent(1))).toBe(true);
    });
  });

  describe('timeouts', () => {
    it('confirmations are capped, but a counted member can still upgrade its report', () => {
      for (let index = 0; index < 8; index++) expect(suspicions.confirm('a', `w${index}`, 'suspect')).toBe(true);
      expect(suspicions.confirm('a', 'w8', 'suspect')).toBe(false);
      expect(suspicions.confirm('a', 'w7', 'dead')).toBe(true);
      expect(suspicions.confirmations('a')).toBe(8);
    });

    it('a report of a death is recorded even if the confirmations are at their cap', () => {
      for (let index = 0; index < 8; index++) suspicions.confirm('a', `w${index}`, 'suspect');
      expect(suspicions.confirm('a', 'w8', 'dead')).toBe(true);
      expect([suspicions.confirmations('a'), suspicions.isHeldForDead('a')]).toEqual([8, true]);
      for (let index = 9; index < 16; index++) suspicions.confirm('a', `w${index}`, 'dead');
      expect(suspicions.confirm('a', 'w16', 'dead')).toBe(false);
    });

    it.each<[string, number, number]>([
      ['the timeout is shortest if no member could confirm', 0, 9000],
      ['the timeout is longest while a possible confirmation is missing', 1, 27_000],
    ])('%s', (_name, able, ms) => {
      expect(deadlineMs(silent(3), { able, stretch: 1 })).toBe(ms);
    });

    it('eviction needs three failed probes, and a confirmation can replace one', () => {
      suspicions.tell('a');
      clock.advance(60_000);
      expect([isDue(silent(2)), isDue(silent(3))]).toEqual([false, true]);
      suspicions.confirm('a', 'w', 'suspect');
      expect([isDue(silent(1)), isDue(silent(2))]).toEqual([false, true]);
    });

    it('the timeout is stretched less on a bad network once three members report a death', () => {
      const deaf = { able: 3, stretch: 4 };
      for (const by of ['w1', 'w2', 'w3']) suspicions.confirm('a', by, 'suspect');
      expect(deadlineMs(silent(3), deaf)).toBe(36_000);
      for (const by of ['w1', 'w2', 'w3']) suspicions.confirm('a', by, 'dead');
      expect([deadlineMs(silent(3), deaf), deadlineMs(silent(3))]).toEqual([18_000, 9000]);
    });

    it.each<[string, Partial<OwnEvidence>, number]>([
      ['a message', { heardMs: 5000 }, 14_000],
      ['an answer', { signOfLifeMs: 6000 }, 15_000],
    ])('the timeout runs from the last sign of life: %s', (_name, sign, ms) => {
      expect(deadlineMs({ ...silent(3), ...sign }, { able: 0, stretch: 1 })).toBe(ms);
    });

    it('a sign of life seen by another node counts like a local one', () => {
      suspicions.heard('a', 4000, 500);
      expect(deadlineMs(silent(3), { able: 0, stretch: 1 })).toBe(13_000);
    });

    it('a slightly newer sign of life is recorded but not forwarded', () => {
      expect(suspicions.heard('a', 1000, 500)).toBe(true);
      expect(suspicions.heard('a', 1499, 500)).toBe(false);
      expect(suspicions.heard('a', 1200, 500)).toBe(false);
      expect(suspicions.heard('a', 1700, 500)).toBe(false);
      expect(suspicions.heard('a', 2200, 500)).toBe(true);
    });

    it('a long-unresponsive member still gets three periods to refute', () => {
      clock.advance(60_000);
      suspicions.open('late');
      const own = silent(3);
      expect(suspicions.deadlineMs('late', own, { able: 0, stretch: 1 })).toBe(63_000);
      clock.advance(2999);
      expect(suspicions.isDue('late', own, { able: 0, stretch: 1 })).toBe(false);
      clock.advance(1);
      expect(suspicions.isDue('late', own, { able: 0, stretch: 1 })).toBe(true);
    });

    describe('a suspicion that other nodes could contradict', () => {
      beforeEach(() => clock.advance(600_000));

      /** Announces that an unresponsive member is suspect, and returns the number of periods until it is evicted. */
      function periodsFromTelling(circumstances: typeof CALM): number {
        suspicions.tell('a');
        for (let periods = 0; periods < 100; periods++, clock.advance(1000)) {
          if (isDue(silent(3), circumstances)) return periods;
        }
        return Number.POSITIVE_INFINITY;
      }

      it('does not evict until it has been announced', () => {
        expect(isDue(silent(29))).toBe(false);
      });

      it.each([
        ['two periods', 1, 2],
        ['longer under packet loss', 3, 6],
      ])('gives other nodes time to respond: %s', (_name, stretch, periods) => {
        expect(periodsFromTelling({ able: 3, stretch })).toBe(periods);
      });

      it('does not wait if there are no other nodes, or one of them has evicted the suspect', () => {
        expect(isDue(silent(3), { able: 0, stretch: 1 })).toBe(true);
        suspicions.confirm('a', 'w', 'dead');
        expect(isDue(silent(3))).toBe(true);
      });
    });

    it('a pause of this node does not count toward the timeout', () => {
      clock.advance(20_000);
      suspicions.postpone(18_000);
      const alone = { able: 0, stretch: 1 };
      expect([deadlineMs(silent(3), alone), isDue(silent(3), alone)]).toEqual([27_000, false]);
      suspicions.open('later');
      expect(suspicions.deadlineMs('later', silent(3), alone)).toBe(23_000);
    });
  });

  it('evicts a member that sends messages but is unreachable after 30 failed probes', () => {
    const speaks = (strikes: number): OwnEvidence => ({ ...silent(strikes), heardMs: clock.monotonicMs() });
    clock.advance(3_600_000);
    expect([isDue(speaks(29)), isDue(speaks(30))]).toEqual([false, true]);
  });

  it('makes a suspicion public when it is announced or confirmed, and announces it only once', () => {
    expect(suspicions.isPublic('a')).toBe(false);
    expect([suspicions.tell('a'), suspicions.tell('a'), suspicions.tell('unknown')]).toEqual([true, false, false]);
    expect(suspicions.isPublic('a')).toBe(true);
    suspicions.open('b');
    suspicions.confirm('b', 'w', 'suspect');
    expect([suspicions.isPublic('b'), suspicions.isPublic('unknown')]).toEqual([true, false]);
  });
});

describe('SuspicionWatch', () => {
  const TIMING: DetectorTiming = { ...PROFILES.lan, silencePeriods: 9, maxSilencePeriods: 27 };

  let clock: StallingClock;
  let members: MemberTable;
  let suspicions: Suspicions;
  let health: LocalHealth;
  let watch: SuspicionWatch;
  let told: string[];

  beforeEach(() => build({ localHealth: true }));
  afterEach(() => watch.stop());

  function build({ localHealth }: { readonly localHealth: boolean }): void {
    clock = new StallingClock();
    const metrics = new ReadableMetrics();
    members = new MemberTable({ clock, log: new RecordingLog(), metrics }, SELF);
    health = new LocalHealth({ metrics }, { enabled: localHealth });
    told = [];
    const accuse = (_kind: string, { id, strikes }: Member) => void told.push(`${id} ${strikes}`);
    const rng = new SeededRng(1);
    watch = new SuspicionWatch({ clock, rng, timing: TIMING, members, health, updates: { accuse } });
    suspicions = watch.suspicions;
  }

  function prove(...ids: readonly string[]): void {
    for (const id of ids) {
      members.learn(infoOf(id, { incarnation: 5 }), 'direct');
      members.answered(id);
    }
  }

  function member(id = 'a'): Member {
    const known = members.get(id);
    if (known === undefined) throw new Error(`no member ${id}`);
    return known;
  }

  const probeFailed = (evidence: ProbeFailure, id = 'a') => watch.probeFailed(member(id), evidence);

  /**
   * Times out one probe of `a` per second while the other members stay active. Returns the second in which `a` is
   * evicted, or Infinity.
   */
  function silenceFor(seconds: number): number {
    for (let second = 1; second <= seconds; second++) {
      clock.advance(1000);
      for (const { id } of members.live()) if (id !== 'a') members.heard(id);
      if (member().state === 'dead') return second;
      probeFailed('silent');
    }
    return Number.POSITIVE_INFINITY;
  }

  it('evicts an unresponsive member after the shortest timeout in a two-node cluster', () => {
    prove('a');
    expect(silenceFor(60)).toBe(9);
  });

  it('uses the longest timeout if no member confirms', () => {
    prove('a', 'b', 'c', 'd');
    expect(silenceFor(60)).toBe(27);
  });

  it('does not wait for upstream nodes, which cannot confirm', () => {
    prove('a');
    for (const id of ['b', 'c', 'd']) members.learn(infoOf(id), 'direct');
    expect(silenceFor(60)).toBe(9);
  });

  it('on a bad network, stretches the timeout and announces a suspicion only after the third timeout', () => {
    prove('a');
    members.learn(infoOf('old'), 'direct');
    for (let n = 0; n < 16; n++) health.turned(`n${n}`, n < 8);
    probeFailed('silent');
    probeFailed('silent');
    expect(told).toEqual([]);
    probeFailed('silent');
    expect(told).toEqual(['a 3']);
    expect(silenceFor(60)).toBe(28);
  });

  it('does not wait for confirmations if this node is cut off', () => {
    prove('a', 'b', 'c', 'd');
    for (let n = 0; n < 16; n++) health.turned(`n${n}`, true);
    for (let second = 1; second <= 10; second++) {
      clock.advance(1000);
      for (const id of ['a', 'b', 'c', 'd']) if (member(id).state !== 'dead') probeFailed('silent', id);
    }
    expect(members.live()).toEqual([]);
  });

  it.each<[string, ProbeFailure, readonly string[]]>([
    ['announces a suspicion once, after the second timeout', 'silent', ['a 2']],
    ['announces a suspicion once, after the first timeout that helpers confirm', 'absent', ['a 1']],
    ['announces a suspicion once, after the first refusal', 'refused', ['a 1']],
  ])('%s', (_name, evidence, expected) => {
    prove('a', 'b');
    probeFailed(evidence);
    probeFailed(evidence);
    probeFailed('silent');
    expect(told).toEqual(expected);
  });

  it('announces a new suspicion if a cleared suspect fails another probe', () => {
    prove('a', 'b');
    probeFailed('refused');
    members.answered('a');
    probeFailed('refused');
    expect(told).toEqual(['a 1', 'a 1']);
  });

  it('extends the timeouts by a pause of this node', () => {
    prove('a');
    for (let second = 1; second <= 3; second++) {
      clock.advance(1000);
      probeFailed('silent');
    }
    clock.standStill(8000);
    clock.advance(5500);
    expect(member().state).toBe('suspect');
    expect(health.timeoutFactor).toBe(2);
    clock.advance(1000);
    expect(member().state).toBe('dead');
  });

  it('evicts after three timeouts if local health is disabled', () => {
    build({ localHealth: false });
    prove('a');
    probeFailed('silent');
    probeFailed('silent');
    expect(member().state).toBe('suspect');
    probeFailed('silent');
    expect(member().state).toBe('dead');
  });

  describe('wantsProbe', () => {
    /** Counts in how many of 1000 periods this node volunteers to probe the suspect. */
    const volunteers = () => Array.from({ length: 1000 }, () => watch.wantsProbe(member())).filter(Boolean).length;

    beforeEach(() => {
      prove('a', ...Array.from({ length: 99 }, (_, n) => `n${n}`));
      watch.accuse(member());
    });

    it('is true for a few of the nodes that hear of an accusation', () => {
      expect(volunteers()).toBeGreaterThan(30);
      expect(volunteers()).toBeLessThan(100);
    });

    it('is false once there are enough confirmations', () => {
      for (const by of ['n0', 'n1', 'n2']) suspicions.confirm('a', by, 'suspect');
      expect(volunteers()).toBe(0);
    });

    it('is always true if a member reports the suspect dead', () => {
      suspicions.confirm('a', 'n0', 'dead');
      expect(volunteers()).toBe(1000);
    });

    it('is always true after a local probe has failed', () => {
      probeFailed('silent');
      expect(volunteers()).toBe(1000);
    });

    it('is always true shortly before the eviction', () => {
      for (const by of ['n0', 'n1', 'n2']) suspicions.confirm('a', by, 'suspect');
      for (let second = 1; second <= 8; second++) {
        clock.advance(1000);
        members.heard('n0');
      }
      expect([volunteers(), member().state]).toEqual([1000, 'suspect']);
    });
  });

  it('sets no timer after it is stopped', () => {
    prove('a');
    probeFailed('silent');
    watch.stop();
    watch.accuse(member());
    expect(clock.pendingTimers).toBe(0);
  });

  it('runs no timer while there are no suspects', () => {
    prove('a', 'b');
    probeFailed('silent');
    expect(clock.pendingTimers).toBe(1);
    members.answered('a');
    clock.advance(1000);
    expect([clock.pendingTimers, suspicions.size]).toEqual([0, 0]);
  });
});
