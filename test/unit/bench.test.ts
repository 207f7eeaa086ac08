import { describe, expect, it } from 'vitest';
import { PauseRecord } from '../../bench/contention/pauses.js';
import { allQueueRates, type BatchQueue } from '../../bench/contention/rates.js';
import { timeReads, type VersionedValues } from '../../bench/contention/reads.js';
import { EXISTING_KEYS, MAX_NEW_KEYS, NewKeys, shareOf } from '../../bench/keys.js';
import { renderTable, runInTurn } from '../../bench/measurement.js';
import { hasAnyGrown, type Pair, renderCosts, verdictOn } from '../../bench/release/verdict.js';
import { type CreateAnswer, timesOf } from '../../bench/rivals/race.js';
import { OutcomeUnknown } from '../../src/client/errors.js';

describe('benchmark keys', () => {
  it('are distinct, 15 bytes long and unsorted', () => {
    const newKeys = new NewKeys(2);
    const ranges = [EXISTING_KEYS, newKeys.take(100), newKeys.take(100)];
    const keys = ranges.flatMap((range) => [...shareOf(range, 2, 0), ...shareOf(range, 2, 1)]);
    expect(new Set(keys).size).toBe(6400 + 64 + 64);
    expect(new Set(keys.map((key) => key.length))).toEqual(new Set([15]));
    expect(keys.slice(0, 5)).not.toEqual(keys.slice(0, 5).sort());
  });

  it('stay within the limit, however long the loads are', () => {
    expect(15 * new NewKeys(15).take(1e9).count).toBeLessThanOrEqual(MAX_NEW_KEYS);
  });
});

describe('benchmark pauses', () => {
  it('last from one success to the next, and ignore what ended before the failure', () => {
    const record = new PauseRecord();
    record.add(0, 900, new Error('early'));
    record.add(900, 990);
    record.failureMs = 1000;
    record.add(995, 1001);
    record.add(1020, 1100, new OutcomeUnknown('lost'));
    record.add(1100, 1200, new Error('refused'));
    expect(record.hasRecovered).toBe(false);
    record.add(1250, 1301);
    expect(record).toMatchObject({ pauseMs: 300, slowestMs: 100, unknown: 1, failed: 1, hasRecovered: true });
  });
});

describe('benchmark reads', () => {
  it.each([
    ['no outdated answers if reads are current', 0, false],
    ['outdated answers if reads miss the last write', 1, true],
  ])('count %s', async (_, lag, isOutdated) => {
    let changing = 0;
    const values: VersionedValues = {
      async write(key, version) {
        if (key === 'changing') changing = version;
      },
      read: async (key) => (key === 'changing' ? changing - lag : 1),
    };
    const { outdated, writes } = await timeReads({ reader: values, writer: values }, 0.1);
    expect(outdated > 0).toBe(isOutdated);
    expect(writes).toBeGreaterThan(0);
  });
});

describe('benchmark queues', () => {
  function fakeQueue(batchSize: number): BatchQueue & { finished: number } {
    let size = 0;
    return {
      finished: 0,
      add: async () => size++,
      addLarge: async () => size++,
      addBatch: async () => (size += batchSize),
      size: async () => size,
      async work(count) {
        size -= count;
        this.finished += count;
        return count;
      },
    };
  }

  it('give each server an equal share, and divide all tasks by the whole time', async () => {
    const queues = [64, 64, 64].map(fakeQueue);
    expect(await allQueueRates(queues, 1)).toMatchObject({ work: 1000, singleWork: 1000 });
    expect(new Set(queues.map(({ finished }) => finished)).size).toBe(1);
  });

  it('fail if a task is lost', async () => {
    await expect(allQueueRates([fakeQueue(63)], 1)).rejects.toThrow('added tasks');
  });
});

describe('benchmark races', () => {
  const raceOf = (...outcomes: string[]): CreateAnswer[] =>
    outcomes.map((outcome, index) => ({ outcome, elapsedMs: index + 1 }));

  it('times the winner and the last loser', () => {
    expect(timesOf([raceOf('exists', 'created', 'exists')])).toEqual({ winnerMs: 2, lastLoserMs: 3 });
  });

  it.each([
    [['created', 'created', 'exists'], '2 × created, 1 × exists'],
    [['exists', 'exists', 'exists'], '3 × exists'],
    [['created', '503', '503'], '1 × created, 2 × 503'],
  ])('rejects the outcomes %j', (outcomes, counts) => {
    expect(() => timesOf([raceOf('created', 'exists', 'exists'), raceOf(...outcomes)])).toThrow(counts);
  });
});

it('computes benchmark ratios within each round, and skips incomplete rounds', async () => {
  const subjects = [
    { label: 'ours', template: '', rates: [100, 20, 40] },
    { label: 'rival', template: '', rates: [undefined, 10, 20] },
  ];
  const figures = [{ id: 'rate', title: 'writes', unit: '/s', better: 'higher', target: '≥ 1.5× rival' }] as const;
  const run = async ({ rates }: (typeof subjects)[number]) => ({ rate: rates.shift() });
  const result = await runInTurn({ id: 'test', title: 'test', figures, run }, subjects, 3, () => undefined);
  expect(renderTable(result)).toMatch(/ 2× +≥ 1.5× rival$/);
});

describe('a comparison of two builds', () => {
  it.each([
    ['WORSE', [1.2, 1.15, 1.3, 0.5, 1.2, 1.2]],
    ['same', [1.2, 0.9, 1.3, 0.8, 1.4, 1.2]],
    ['same', [1.03, 1.03, 1.04, 1.02, 1.03, 9]],
    ['better', [0.5, 0.6, 0.5, 2, 0.9, 0.7]],
  ])('says %s for the ratios %j', (change, ratios) => {
    expect(verdictOn(ratios.map((ratio) => [100 * ratio, 100])).change).toBe(change);
  });

  it('says which build lacks a call, and still judges the other costs', () => {
    const costs = new Map<string, readonly Pair[]>([['counter', [[50, undefined]]]]);
    expect(renderCosts(costs, 'new', 'old')).toMatch(/counter +50 +unsupported +not compared/);
    expect(hasAnyGrown(costs)).toBe(false);
    expect(hasAnyGrown(costs.set('lock', [[2, 1]]))).toBe(true);
  });

  it('does not pass a cost that it could not measure', () => {
    expect(() => verdictOn([[Number.NaN, 1]])).toThrow('could not be measured');
  });
});

describe('benchmark limits', () => {
  it('mark a subject if one run is too high, or if nothing was measured', async () => {
    const figures = [{ id: 'ms', title: 'pause', unit: 'ms', better: 'lower', limit: 2 }] as const;
    const subjects = [[2, 2, 2], [1, 3, 1], []].map((values) => ({ label: '', template: '', values }));
    const run = async ({ values }: { values: number[] }) => ({ ms: values.pop() });
    const result = await runInTurn({ id: '', title: '', figures, run }, subjects, 3, () => {});
    expect(renderTable(result)).toMatch(/ms +2 +MISS 1 \(1–3\) +MISS none/);
  });
});
