import fc from 'fast-check';
import { expect } from 'vitest';
import { RootListCache } from '../../src/omega/cache.js';
import { RootRefresher } from '../../src/omega/refresher.js';
import { RootListHolder, SKEW_MS } from '../../src/omega/root-list.js';
import { type SourceAnswer, SourcePoller } from '../../src/omega/sources.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../support/ports.js';
import { forAll } from '../support/property.js';
import {
  KEYS,
  lines,
  MemoryFiles,
  OTHER_KEYS,
  ScriptedSource,
  START_S,
  signedLine,
  verifier,
} from '../support/root-lists.js';
import { VirtualClock } from '../support/virtual-clock.js';

/** Signing is slow, so a few lists are signed once up front. */
const LIFETIMES_S = [-60, 60, 600, 3600, 3601, 86_400] as const;
const GOOD = LIFETIMES_S.map((lifetimeS, i) => signedLine({ expiresS: START_S + lifetimeS, nodes: [`n${i}.test:1`] }));
const BAD = [
  signedLine({ keys: OTHER_KEYS, expiresS: START_S + 999_999 }),
  signedLine({ version: 'omega-v2', expiresS: START_S + 999_999 }),
  GOOD[5]?.replace('n5', 'n6') ?? '',
  '',
];
const NEVER = new Promise<SourceAnswer>(() => undefined);

const behaviour = fc.oneof(
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('give' as const), line: fc.constantFrom(...GOOD, ...BAD) }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('slow' as const), line: fc.constantFrom(...GOOD), ms: fc.nat(12_000) }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: 'fail' as const }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'hang' as const }) },
);
type Behaviour = typeof behaviour extends fc.Arbitrary<infer T> ? T : never;

const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('publish' as const), at: fc.nat(1), behaviour }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.nat(4_000_000) }) },
  { weight: 2, arbitrary: fc.constant({ kind: 'trigger' as const }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('jump' as const), ms: fc.integer({ min: -7_200_000, max: 7_200_000 }) }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: 'restart' as const }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('disk' as const), works: fc.boolean() }) },
);
type RefresherStep = typeof step extends fc.Arbitrary<infer T> ? T : never;

class Story {
  readonly clock = new VirtualClock();
  readonly #files = new MemoryFiles();
  readonly #behaviours: [Behaviour, Behaviour] = [{ kind: 'fail' }, { kind: 'fail' }];
  readonly #sources = [0, 1].map((at) => new ScriptedSource(`source ${at}`, () => this.#answer(at)));
  #pending: { ended: boolean }[] = [];
  #node = this.#start();

  async play(next: RefresherStep): Promise<void> {
    if (next.kind === 'publish') this.#behaviours[next.at === 0 ? 0 : 1] = next.behaviour;
    if (next.kind === 'wait') await this.clock.run(next.ms);
    if (next.kind === 'jump') this.clock.jump(next.ms);
    if (next.kind === 'disk') {
      if (next.works) this.#files.broken.clear();
      else this.#files.broken.set('/', 'EIO');
    }
    if (next.kind === 'trigger') {
      const trigger = { ended: false };
      this.#pending.push(trigger);
      void this.#node.refresher.refresh().then(() => {
        trigger.ended = true;
      });
    }
    if (next.kind === 'restart') {
      this.#node.refresher.stop();
      this.#pending = [];
      await this.clock.run(0);
      this.#node = this.#start();
    }
    await this.clock.run(0);
  }

  /** Checks that every triggered refresh finishes within two rounds, even if the sources hang. */
  async end(): Promise<void> {
    await this.clock.run(25_000);
    expect(this.#pending.every(({ ended }) => ended)).toBe(true);
    this.#node.refresher.stop();
    await this.clock.run(10_000_000);
    expect(this.clock.pendingTimers).toBe(0);
  }

  #answer(at: number): SourceAnswer | Promise<SourceAnswer> {
    const does = this.#behaviours[at === 0 ? 0 : 1];
    if (does.kind === 'give') return lines(does.line);
    if (does.kind === 'hang') return NEVER;
    if (does.kind === 'fail') return { kind: 'failed', code: 'DNS_FAILED' };
    return this.clock.sleep(does.ms).then(() => lines(does.line));
  }

  #start() {
    const metrics = new ReadableMetrics();
    const ports = { clock: this.clock, rng: new SeededRng(1), log: new RecordingLog(), metrics };
    const holder = new RootListHolder(this.clock);
    const poller = new SourcePoller(ports, this.#sources, verifier(KEYS), holder);
    const cache = new RootListCache(ports, this.#files, ['/c/root-list.json']);
    const refresher = new RootRefresher(ports, poller, cache);
    let newestS = 0;
    holder.subscribe((list) => {
      // A process never goes back to an older list. A restarted process may, if the newer list wasn't cached.
      expect(list.expiresS).toBeGreaterThanOrEqual(newestS);
      newestS = list.expiresS;
    });
    void refresher.start();
    return { holder, refresher };
  }

  check(): void {
    const { holder } = this.#node;
    const list = holder.current();
    if (list === undefined) return;
    expect(list.expiresS * 1000).toBeGreaterThan(this.clock.nowMs() - SKEW_MS);
    expect(list.nodes.join()).toMatch(/^n[0-5]\.test:1$/);
    expect(list).toBe(holder.newest);
  }
}

forAll([fc.array(step, { minLength: 1, maxLength: 40 })], { numRuns: 50 })(
  'uses only newer, verified, unexpired lists, whatever the sources and the clock do',
  async (steps) => {
    const story = new Story();
    for (const next of steps) {
      await story.play(next);
      story.check();
    }
    await story.end();
  },
);
