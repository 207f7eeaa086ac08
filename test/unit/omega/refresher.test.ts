import { beforeEach, describe, expect, it } from 'vitest';
import { RootListCache } from '../../../src/omega/cache.js';
import { EXPIRY_CHECK_MS, FRESH_MS, RootRefresher, RootStatus } from '../../../src/omega/refresher.js';
import { OMEGA_FAULTS, RootListHolder, SKEW_MS } from '../../../src/omega/root-list.js';
import { LAGGARD_MS, SOURCE_TIMEOUT_MS, type SourceAnswer, SourcePoller } from '../../../src/omega/sources.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../support/ports.js';
import {
  DAY_S,
  KEYS,
  lines,
  MemoryFiles,
  OTHER_KEYS,
  ScriptedSource,
  START_S,
  signedLine,
  verifier,
} from '../../support/root-lists.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const HOUR_MS = 3_600_000;
const DAY_MS = DAY_S * 1000;
const NEVER = new Promise<SourceAnswer>(() => undefined);
const DOWN: SourceAnswer = { kind: 'failed', code: 'DNS_FAILED', reason: 'ETIMEOUT' };

let clock: VirtualClock;
let files: MemoryFiles;
let metrics: ReadableMetrics;
let log: RecordingLog;
let published: string;
let source: ScriptedSource;

beforeEach(() => {
  clock = new VirtualClock();
  files = new MemoryFiles();
  published = signedLine();
  source = new ScriptedSource('first', () => lines(published));
});

/** Creates a node's root list components on top of the current files. */
function node(sources: readonly ScriptedSource[] = [source], trusted = [KEYS], seed = 1) {
  metrics = new ReadableMetrics();
  log = new RecordingLog();
  const ports = { clock, rng: new SeededRng(seed), log, metrics };
  const holder = new RootListHolder(clock);
  const poller = new SourcePoller(ports, sources, verifier(...trusted), holder);
  const cache = new RootListCache(ports, files, ['/home/root-list.json', '/var/root-list.json']);
  const refresher = new RootRefresher(ports, poller, cache);
  const root = new RootStatus(ports, { address: { host: 'a.test', port: 8080 } }, holder);
  return { refresher, holder, root };
}

const refreshes = (outcome: string) => metrics.value('repram_omega_refreshes_total', { outcome });
const failures = (code: string) => metrics.value('repram_omega_failures_total', { code });

describe('RootRefresher', () => {
  it('fetches and caches the list on start, and updates the metrics', async () => {
    const { refresher, holder, root } = node();
    expect(holder.state()).toBe('none');
    const ready = refresher.start();
    await clock.run(0);
    await ready;
    expect(holder.current()?.roots).toHaveLength(2);
    expect(root.isRoot()).toBe(true);
    expect(metrics.value('repram_omega_is_root')).toBe(1);
    expect(metrics.value('repram_omega_last_refresh_unix_seconds')).toBe(START_S);
    expect(metrics.value('repram_omega_list_expires_unix_seconds')).toBe(START_S + DAY_S);
    expect(JSON.parse(files.files.get('/home/root-list.json') ?? '')).toEqual({
      version: 'omega-v1',
      expires: START_S + DAY_S,
      nodes: ['a.test:8080', 'b.test:8080'],
      signature: expect.stringMatching(/^[\w+/]{86}==$/),
    });
    refresher.stop();
    expect(clock.pendingTimers).toBe(0);
  });

  it.each([1, 2, 3, 4, 5])('refreshes after 90% of the remaining lifetime, with 10% jitter (seed %i)', async (seed) => {
    const { refresher } = node([source], [KEYS], seed);
    void refresher.start();
    await clock.run(0.81 * DAY_MS - 1000);
    expect(source.asked).toBe(1);
    published = signedLine({ expiresS: START_S + 2 * DAY_S });
    await clock.run(0.18 * DAY_MS + 2000);
    expect(source.asked).toBe(2);
    refresher.stop();
  });

  it('polls an unchanged, expiring list only a limited number of times', async () => {
    const { refresher } = node();
    void refresher.start();
    await clock.run(DAY_MS - 1000);
    expect(source.asked).toBeGreaterThan(3);
    expect(source.asked).toBeLessThan(20);
    refresher.stop();
  });

  it('retries with a backoff from 30 s to 10 min until it succeeds', async () => {
    const atMs: number[] = [];
    source.answer = () => {
      atMs.push(clock.monotonicMs());
      return DOWN;
    };
    const { refresher } = node();
    const ready = refresher.start();
    await clock.run(2 * HOUR_MS);
    await ready;
    const pausesS = atMs.slice(1).map((ms, at) => (ms - (atMs[at] ?? 0)) / 1000);
    for (const [at, fullS] of [30, 60, 120, 240, 480, 600, 600, 600].entries()) {
      expect(pausesS[at], `pause ${at}`).toBeGreaterThanOrEqual(0.9 * fullS);
      expect(pausesS[at], `pause ${at}`).toBeLessThanOrEqual(fullS);
    }
    expect(failures('DNS_FAILED')).toBe(atMs.length);
    expect(refreshes('failed')).toBe(atMs.length);
    source.answer = () => lines(published);
    await clock.run(600_000);
    const askedWell = source.asked;
    expect(refreshes('ok')).toBe(1);
    await clock.run(600_000);
    expect(source.asked).toBe(askedWell);
    refresher.stop();
  });

  it('coalesces triggers during a refresh into one more refresh', async () => {
    const { refresher } = node();
    let answer: (answer: SourceAnswer) => void = () => undefined;
    source.answer = () =>
      new Promise((resolve) => {
        answer = resolve;
      });
    void refresher.start();
    await clock.run(0);
    const triggers = [refresher.refresh(), refresher.refresh(), refresher.refresh()];
    let ended = 0;
    for (const trigger of triggers) void trigger.then(() => ended++);
    await clock.run(0);
    expect(source.asked).toBe(1);
    answer(lines(published));
    await clock.run(0);
    expect([source.asked, ended]).toEqual([2, 0]);
    answer(lines(published));
    await clock.run(0);
    expect([source.asked, ended]).toEqual([2, 3]);
    refresher.stop();
  });

  it('refreshes immediately if triggered during backoff', async () => {
    source.answer = () => DOWN;
    const { refresher, holder } = node();
    void refresher.start();
    await clock.run(2 * HOUR_MS);
    source.answer = () => lines(published);
    const asked = source.asked;
    const triggered = refresher.refresh();
    await clock.run(0);
    await triggered;
    expect(source.asked).toBe(asked + 1);
    expect(holder.state()).toBe('valid');
    refresher.stop();
  });

  it('refreshNow queries alongside a hanging request, and its answer completes the refresh', async () => {
    source.answer = () => NEVER;
    const { refresher, holder } = node();
    void refresher.start();
    await clock.run(1000);
    refresher.refreshNow();
    await clock.run(1000);
    expect([source.asked, holder.state()]).toEqual([2, 'none']);
    source.answer = () => lines(published);
    refresher.refreshNow();
    await clock.run(LAGGARD_MS);
    expect([source.asked, holder.state(), refreshes('ok')]).toEqual([3, 'valid', 1]);
    await clock.run(SOURCE_TIMEOUT_MS);
    expect([refreshes('ok'), refreshes('failed')]).toEqual([1, 0]);
    refresher.stop();
  });

  it('refreshNow skips a source that has just returned a list', async () => {
    const { refresher } = node();
    void refresher.start();
    await clock.run(FRESH_MS - 1);
    refresher.refreshNow();
    expect(source.asked).toBe(1);
    await clock.run(1);
    refresher.refreshNow();
    await clock.run(0);
    expect(source.asked).toBe(2);
    refresher.stop();
    refresher.refreshNow();
    await clock.run(FRESH_MS);
    expect(source.asked).toBe(2);
  });

  it('rejects a rollback across a restart', async () => {
    const first = node();
    void first.refresher.start();
    await clock.run(0);
    first.refresher.stop();
    published = signedLine({ expiresS: START_S + DAY_S - 1, nodes: ['evil.test:1'] });
    const second = node();
    void second.refresher.start();
    await clock.run(0);
    expect(second.holder.current()?.roots[0]?.host).toBe('a.test');
    second.refresher.stop();
  });

  it('does not wait for a hanging source, and times it out after 10 s', async () => {
    const hanging = new ScriptedSource('hanging', () => NEVER);
    const { refresher, holder } = node([hanging, source]);
    let isReady = false;
    void refresher.start().then(() => {
      isReady = true;
    });
    await clock.run(LAGGARD_MS);
    expect([isReady, holder.state()]).toEqual([true, 'valid']);
    await clock.run(SOURCE_TIMEOUT_MS);
    expect(failures('TIMED_OUT')).toBe(1);
    refresher.stop();
  });

  it('logs each kind of failure of a source once, until the source recovers', async () => {
    const { refresher } = node();
    void refresher.start();
    const failOnce = async (answer: SourceAnswer): Promise<void> => {
      source.answer = () => answer;
      void refresher.refresh();
      await clock.run(SOURCE_TIMEOUT_MS);
    };
    for (let turn = 0; turn < 5; turn++) {
      await failOnce(DOWN);
      await failOnce(lines('garbage'));
    }
    expect(log.messages('warn')).toHaveLength(2);
    await failOnce(lines(published));
    await failOnce(DOWN);
    expect(log.messages('warn')).toHaveLength(3);
    refresher.stop();
  });

  it('never accepts an invalid list, and counts each failure by its code', async () => {
    const bad: readonly (readonly [string, string])[] = [
      ['BAD_SIGNATURE', signedLine({ keys: OTHER_KEYS })],
      ['EXPIRED', signedLine({ expiresS: START_S })],
      ['WRONG_VERSION', signedLine({ version: 'omega-v0' })],
      ['MALFORMED', ''],
      ['BAD_NODE', published.replace('a.test:8080', 'a.test')],
    ];
    for (const [code, line] of bad) {
      source.answer = () => lines(line);
      const { refresher, holder } = node();
      void refresher.start();
      await clock.run(0);
      expect([code, holder.newest, failures(code)]).toEqual([code, undefined, 1]);
      expect(OMEGA_FAULTS.filter((fault) => failures(fault) > 0)).toEqual([code]);
      expect(files.writes).toBe(0);
      refresher.stop();
    }
  });

  it('picks the list for its trusted keys during a key rotation', async () => {
    source.answer = () => lines(signedLine({ keys: OTHER_KEYS, expiresS: START_S + 2 * DAY_S }), published);
    for (const [trusted, expiresS] of [
      [[KEYS], START_S + DAY_S],
      [[OTHER_KEYS], START_S + 2 * DAY_S],
      [[KEYS, OTHER_KEYS], START_S + 2 * DAY_S],
    ] as const) {
      files.files.clear();
      const { refresher, holder } = node([source], [...trusted]);
      void refresher.start();
      await clock.run(0);
      expect(holder.current()?.expiresS).toBe(expiresS);
      refresher.stop();
    }
  });

  it('ignores answers that arrive after stop', async () => {
    source.answer = async () => {
      await clock.sleep(100);
      return lines(published);
    };
    const { refresher, holder } = node();
    void refresher.start();
    await clock.run(50);
    refresher.stop();
    await clock.run(DAY_MS);
    expect(holder.newest).toBeUndefined();
    expect([source.asked, clock.pendingTimers]).toEqual([1, 0]);
    await refresher.refresh();
    expect(source.asked).toBe(1);
  });
});

describe('expiry', () => {
  it('a node with an expired list logs it, stops being a root, and keeps polling', async () => {
    const { refresher, holder, root } = node();
    void refresher.start();
    await clock.run(0);
    source.answer = () => DOWN;
    await clock.run(DAY_MS - 1);
    expect([holder.state(), root.isRoot()]).toEqual(['valid', true]);
    await clock.run(1 + EXPIRY_CHECK_MS);
    expect([holder.state(), root.isRoot()]).toEqual(['grace', true]);
    await clock.run(SKEW_MS);
    expect([holder.state(), root.isRoot(), holder.current()]).toEqual(['expired', false, undefined]);
    expect(log.messages('warn').some((line) => line.includes('used for 5 more minutes'))).toBe(true);
    expect(log.messages('error')).toHaveLength(1);
    source.answer = () => lines(signedLine({ expiresS: START_S + 3 * DAY_S }));
    await clock.run(600_000);
    expect([holder.state(), root.isRoot()]).toEqual(['valid', true]);
    refresher.stop();
  });

  it('a clock jump is noticed within one check interval', async () => {
    const { refresher, holder } = node();
    void refresher.start();
    await clock.run(0);
    clock.jump(2 * DAY_MS);
    expect(holder.current()).toBeUndefined();
    await clock.run(EXPIRY_CHECK_MS);
    expect(log.messages('error')).toHaveLength(1);
    expect(source.asked).toBeGreaterThan(1);
    refresher.stop();
  });

  it('a list within the skew allowance is accepted from the cache, but not from a source', async () => {
    const first = node();
    void first.refresher.start();
    await clock.run(0);
    first.refresher.stop();
    await clock.run(DAY_MS + SKEW_MS - 1);

    const second = node();
    const ready = second.refresher.start();
    await clock.run(0);
    await ready;
    expect(second.holder.state()).toBe('grace');
    expect(failures('EXPIRED')).toBe(1);
    second.refresher.stop();

    files.files.clear();
    const third = node();
    void third.refresher.start();
    await clock.run(0);
    expect(third.holder.state()).toBe('none');
    third.refresher.stop();
  });

  it('the refresh delay of a long-lived list is at most 24 days', async () => {
    published = signedLine({ expiresS: 9_007_199_254_740 });
    const { refresher } = node();
    void refresher.start();
    await clock.run(24 * DAY_MS - 1000);
    expect(source.asked).toBe(1);
    await clock.run(1000);
    expect(source.asked).toBe(2);
    refresher.stop();
  });
});

describe('the cache', () => {
  const down = () => [new ScriptedSource('down', () => DOWN)];

  async function filled(): Promise<string> {
    const { refresher } = node();
    void refresher.start();
    await clock.run(0);
    refresher.stop();
    return files.files.get('/home/root-list.json') ?? '';
  }

  it('makes the node ready immediately while its sources are down', async () => {
    await filled();
    const { refresher, holder } = node([new ScriptedSource('hanging', () => NEVER)]);
    const ready = refresher.start();
    await clock.run(0);
    await ready;
    expect(holder.state()).toBe('valid');
    refresher.stop();
  });

  it.each([
    ['invalid JSON', () => '{'],
    ['null', () => 'null'],
    ['wrong shape', () => '{"version":1}'],
    ['changed node', (text: string) => text.replace('a.test', 'c.test')],
    ['separator in a node', (text: string) => text.replace('a.test:8080', 'a.test:8080;exp=9')],
    ['extended expiry', (text: string) => text.replace(/"expires":\d/, '"expires":9')],
    ['non-integer expiry', (text: string) => text.replace(/"expires":\d+/, '"expires":1e400')],
    [
      'foreign signature',
      () => JSON.stringify({ version: 'omega-v1', expires: 9e9, nodes: ['e:1'], signature: 'AAAA' }),
    ],
    ['too long', () => ' '.repeat(200_000)],
  ])('is ignored with a warning if damaged: %s', async (_, damage) => {
    files.files.set('/home/root-list.json', damage(await filled()));
    const { refresher, holder } = node(down());
    void refresher.start();
    await clock.run(0);
    expect(holder.newest).toBeUndefined();
    expect(log.messages('warn').some((line) => /^(ignoring|cannot read) the cached root list/.test(line))).toBe(true);
    refresher.stop();
  });

  it('falls back to the second directory, and uses the newer of two lists', async () => {
    await filled();
    files.broken.set('/home', 'EROFS');
    published = signedLine({ expiresS: START_S + 2 * DAY_S });
    const { refresher } = node();
    void refresher.start();
    await clock.run(0);
    refresher.stop();
    expect(files.files.has('/var/root-list.json')).toBe(true);
    files.broken.clear();
    const later = node(down());
    void later.refresher.start();
    await clock.run(0);
    expect(later.holder.current()?.expiresS).toBe(START_S + 2 * DAY_S);
    later.refresher.stop();
  });

  it('warns once if no directory is writable, and retries at the next refresh', async () => {
    files.broken.set('/', 'ENOSPC');
    const { refresher } = node();
    void refresher.start();
    await clock.run(0);
    expect(metrics.value('repram_omega_cache_write_failures_total')).toBeGreaterThan(0);
    expect(log.messages('warn').filter((line) => line.includes('cannot write the root list cache'))).toHaveLength(1);
    files.broken.clear();
    const triggered = refresher.refresh();
    await clock.run(0);
    await triggered;
    expect(files.writes).toBe(1);
    refresher.stop();
  });

  it('is not rewritten for an unchanged list', async () => {
    await filled();
    const { refresher } = node();
    void refresher.start();
    await clock.run(0);
    expect(files.writes).toBe(1);
    refresher.stop();
  });
});
