import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostPort } from '../../../src/basics/address.js';
import type { SeedBook } from '../../../src/gossip/formation/seed-book.js';
import type { Member, MemberEvent } from '../../../src/gossip/peers/member.js';
import { type JoinOptions, NEXT_SEED_MS } from '../../../src/gossip/topology/joiner.js';
import {
  LONGEST_PAUSE_ALONE_MS,
  LONGEST_PAUSE_MS,
  SeedSearch,
  SHORT_PAUSE_MS,
} from '../../../src/omega/seed-search.js';
import { type SeedSource, Seeds, throttled } from '../../../src/omega/seeds.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const INTERVAL_MS = 30_000;
const SEEDS: readonly HostPort[] = [
  { host: 'a.test', port: 8080 },
  { host: 'b.test', port: 8080 },
];

let clock: VirtualClock;
let metrics: ReadableMetrics;
let isAlone: boolean;
let unmet: readonly HostPort[];
let joins: { readonly atMs: number; readonly hosts: string }[];
let underWay: number;
let mostUnderWay: number;
let answer: (signal: AbortSignal | undefined, seeds: readonly HostPort[]) => Promise<void>;
let search: SeedSearch;
let looks: number;
let restsEnded: number;
let changed: (event: Pick<MemberEvent, 'kind'>) => void;

beforeEach(() => {
  clock = new VirtualClock();
  metrics = new ReadableMetrics();
  isAlone = true;
  unmet = SEEDS;
  joins = [];
  underWay = 0;
  mostUnderWay = 0;
  answer = () => clock.sleep(100);
  search = searchAmong(new Seeds(SEEDS, []));
});

afterEach(() => search.stop());

function searchAmong(seeds: Seeds, intervalMs: number = INTERVAL_MS): SeedSearch {
  restsEnded = 0;
  const members = {
    live: () => (isAlone ? [] : [{} as Member]),
    subscribe: (listener: (event: MemberEvent) => void) => {
      changed = ({ kind }) => listener({ kind } as MemberEvent);
    },
  };
  const book: Partial<SeedBook> = { unmet: () => unmet, endRests: () => void restsEnded++, keepOnly: () => undefined };
  looks = 0;
  const formation = {
    book: book as SeedBook,
    hasSeeds: seeds.areConfigured,
    get places() {
      return seeds.current();
    },
    get isSettled() {
      return !isAlone;
    },
    look: () => void looks++,
  };
  const ports = { clock, rng: new SeededRng(1), log: new RecordingLog(), metrics };
  return new SeedSearch(ports, intervalMs, { members, joiner: { join }, formation }, seeds);
}

async function join(seeds: readonly HostPort[], { signal, onAsked }: JoinOptions = {}): Promise<boolean> {
  const timer = clock.setTimer(seeds.length * NEXT_SEED_MS, () => onAsked?.());
  joins.push({ atMs: clock.monotonicMs(), hosts: seeds.map(({ host }) => host).join() });
  mostUnderWay = Math.max(mostUnderWay, ++underWay);
  await answer(signal, seeds);
  timer.cancel();
  underWay--;
  return !isAlone;
}

/** A source with fixed seeds that records when it was refreshed. */
class Source implements SeedSource {
  readonly lookedMs: number[] = [];
  hasRefreshed = true;
  changed: () => void = () => undefined;
  seeds: () => readonly HostPort[] = () => SEEDS;
  readonly stop = (): void => undefined;

  refresh(): Promise<void> {
    return Promise.resolve();
  }

  refreshNow(): void {
    this.lookedMs.push(clock.monotonicMs());
  }

  subscribe(listener: () => void): void {
    this.changed = listener;
  }
}

const cycles = () => [metrics.value('repram_recovery_cycles_total'), metrics.value('repram_recoveries_total')];
const pauses = () => joins.slice(1).map(({ atMs }, i) => ({ atMs, ms: atMs - (joins[i]?.atMs ?? 0) }));

describe('SeedSearch on an isolated node', () => {
  it('runs one cycle per isolation, shared by all callers', async () => {
    const ended = search.start();
    expect(search.start()).toBe(ended);
    await clock.run(600_000);
    expect(cycles()).toEqual([1, 0]);
    isAlone = false;
    await clock.run(LONGEST_PAUSE_ALONE_MS);
    await ended;
    expect(cycles()).toEqual([1, 1]);
  });

  it('retries at a steady rate for one interval, then backs off', async () => {
    void search.start();
    await clock.run(120_000);
    const soon = pauses().flatMap(({ atMs, ms }) => (atMs <= INTERVAL_MS ? [ms] : []));
    const later = pauses().flatMap(({ atMs, ms }) => (atMs > 40_000 ? [ms] : []));
    expect([Math.min(...soon) >= SHORT_PAUSE_MS / 2, Math.max(...soon) <= SHORT_PAUSE_MS]).toEqual([true, true]);
    expect(Math.min(...later)).toBeGreaterThanOrEqual(LONGEST_PAUSE_ALONE_MS / 2);
    expect(Math.max(...later)).toBeLessThanOrEqual(LONGEST_PAUSE_ALONE_MS);
  });

  it('overlaps requests to unresponsive seeds, and cancels the rest on the first answer', async () => {
    answer = (signal) => clock.sleep(joins.length === 8 ? 50 : 5000, signal);
    const ended = search.start();
    while (joins.length < 8) await clock.run(1);
    expect([clock.monotonicMs() <= 7 * SHORT_PAUSE_MS, underWay]).toEqual([true, 8]);
    isAlone = false;
    unmet = [];
    await clock.run(50);
    await ended;
    expect([underWay, joins.length]).toEqual([0, 8]);
  });

  it('starts no cycle without seeds', async () => {
    search = searchAmong(new Seeds([], []));
    await search.start();
    await clock.run(120_000);
    expect(cycles()).toEqual([0, 0]);
  });

  it('tries new seeds immediately, and abandons the old ones', async () => {
    answer = (signal) => clock.sleep(5000, signal);
    const source = new Source();
    search = searchAmong(new Seeds([], [source]));
    void search.start();
    await clock.run(200);
    source.seeds = () => [{ host: 'new.test', port: 8080 }];
    source.changed();
    await clock.run(0);
    expect([underWay, joins.at(-1)]).toEqual([1, { atMs: 200, hosts: 'new.test' }]);
  });

  it('refreshes the sources in every round', async () => {
    const source = new Source();
    search = searchAmong(new Seeds([], [source]));
    void search.start();
    await clock.run(600_000);
    expect(source.lookedMs).toEqual(joins.map(({ atMs }) => atMs));
  });

  it.each(['recovered', 'stopped'] as const)(
    'reports the end of a cycle once, with the outcome %s',
    async (outcome) => {
      const told: string[] = [];
      search.subscribe((event) => void told.push(event.kind === 'ended' ? event.outcome : event.kind));
      void search.start();
      void search.start();
      expect(told).toEqual(['started']);
      if (outcome === 'recovered') isAlone = false;
      if (outcome === 'stopped') search.stop();
      await clock.run(31_000);
      expect(told).toEqual(['started', outcome]);
    },
  );

  it('sends no requests, starts no cycle and leaves no timer after stop', async () => {
    const ended = search.start();
    await clock.run(10);
    search.stop();
    await ended;
    await clock.run(2000);
    await search.start();
    changed({ kind: 'evicted' });
    await clock.run(120_000);
    expect([joins.length, cycles(), clock.pendingTimers]).toEqual([1, [1, 0], 0]);
  });

  it('checks its membership after each round, but only once every source has answered or failed', async () => {
    const source = new Source();
    source.hasRefreshed = false;
    search = searchAmong(new Seeds([], [source]));
    void search.start();
    await clock.run(10_000);
    expect(looks).toBe(0);
    source.hasRefreshed = true;
    await clock.run(1000);
    expect(looks).toBeGreaterThan(0);
  });
});

describe('SeedSearch on a connected node', () => {
  beforeEach(() => {
    isAlone = false;
  });

  it('contacts every seed separately, even if one has answered', async () => {
    void search.start();
    await clock.run(200);
    expect([joins.map(({ hosts }) => hosts), looks, cycles()]).toEqual([['a.test', 'b.test'], 1, [0, 0]]);
  });

  it('does not let an unresponsive seed delay others, and sends it one request at a time', async () => {
    answer = (signal, [seed]) => clock.sleep(seed === SEEDS[0] ? 3000 : 10, signal);
    void search.start();
    await clock.run(2999);
    const asked = (name: string) => joins.filter(({ hosts }) => hosts === name).length;
    expect([asked('a.test'), asked('b.test') >= 3, looks >= 3]).toEqual([1, true, true]);
    await clock.run(1 + LONGEST_PAUSE_MS);
    expect(asked('a.test')).toBe(2);
  });

  it('ends the backoff of all seeds when the seed list changes', () => {
    const source = new Source();
    search = searchAmong(new Seeds([], [source]));
    source.changed();
    expect(restsEnded).toBe(1);
  });

  it('backs off to a maximum delay, and never stops', async () => {
    unmet = SEEDS.slice(1);
    void search.start();
    await clock.run(300_000);
    const all = pauses().map(({ ms }) => ms);
    expect(joins.filter(({ atMs }) => atMs < 10_000).length).toBeGreaterThanOrEqual(4);
    expect(Math.max(...all)).toBeLessThanOrEqual(LONGEST_PAUSE_MS);
    expect(Math.min(...all.slice(6))).toBeGreaterThanOrEqual(LONGEST_PAUSE_MS / 2);
    expect(new Set(all.slice(6)).size).toBeGreaterThan(20);
  });

  it('sends nothing while every seed is a live member, and resumes as soon as one is lost', async () => {
    unmet = [];
    void search.start();
    await clock.run(60_000);
    const before = looks;
    await clock.run(60_000);
    expect([joins.length, looks - before]).toEqual([0, 6]);
    unmet = SEEDS.slice(1);
    const lostMs = clock.monotonicMs();
    changed({ kind: 'evicted' });
    await clock.run(1);
    expect(joins).toEqual([{ atMs: lostMs, hosts: 'b.test' }]);
  });

  it('runs at least one round per interval', async () => {
    unmet = SEEDS.slice(1);
    search = searchAmong(new Seeds(SEEDS, []), 1000);
    void search.start();
    await clock.run(60_000);
    expect(joins.length).toBeGreaterThanOrEqual(60);
  });
});

it('throttled runs at most once per interval, and not at the start', async () => {
  const clock = new VirtualClock();
  const acted: number[] = [];
  const act = throttled(clock, 1000, () => void acted.push(clock.monotonicMs()));
  for (let call = 0; call < 35; call += 1) {
    act();
    await clock.run(100);
  }
  expect(acted).toEqual([1000, 2000, 3000]);
});
