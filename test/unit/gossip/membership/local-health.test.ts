import { beforeEach, describe, expect, it } from 'vitest';
import { LocalHealth } from '../../../../src/gossip/membership/timing.js';
import { ReadableMetrics } from '../../../support/ports.js';

let metrics: ReadableMetrics;
let health: LocalHealth;

function make(enabled: boolean): LocalHealth {
  metrics = new ReadableMetrics();
  return new LocalHealth({ metrics }, { enabled });
}

beforeEach(() => {
  health = make(true);
});

/** Records one probe turn for each of `count` members. The first `failed` turns fail. */
function turns(count: number, failed: number): void {
  for (let n = 0; n < count; n++) health.turned(`n${n}`, n < failed);
}

const score = () => metrics.value('repram_local_health_score');
const share = () => metrics.value('repram_probe_failure_share');

describe('LocalHealth', () => {
  it('caps the score, and lowers it by one for each answer', () => {
    health.degrade(100);
    expect([score(), health.timeoutFactor]).toEqual([8, 9]);
    for (let answers = 0; answers < 7; answers++) health.answered();
    expect(health.timeoutFactor).toBe(2);
    for (let answers = 0; answers < 7; answers++) health.answered();
    expect([score(), health.timeoutFactor]).toEqual([0, 1]);
  });

  it.each([
    [20, 0, 1],
    [20, 3, 1],
    [20, 6, 1.9],
    [20, 10, 3.1],
    [20, 13, 4],
    [20, 20, 4],
  ])('with %i members of which %i fail, stretches the suspicion timeout by %f', (count, failed, factor) => {
    turns(count, failed);
    expect(health.silenceFactor('another')).toBeCloseTo(factor, 6);
  });

  it("ignores a suspect's own failures when stretching its timeout", () => {
    turns(9, 2);
    expect(health.silenceFactor('n8')).toBeGreaterThan(1);
    expect(health.silenceFactor('n0')).toBe(1);
  });

  it('does not treat one failure in a small cluster as a bad network', () => {
    turns(2, 1);
    expect([share(), health.silenceFactor('n1')]).toEqual([1 / 8, 1]);
  });

  it('counts only the latest turn of each member', () => {
    turns(8, 8);
    turns(8, 0);
    expect(share()).toBe(0);
    for (let times = 0; times < 32; times++) health.turned('n0', true);
    expect(share()).toBe(1 / 8);
  });

  it('forgets old turns', () => {
    turns(32, 32);
    for (let n = 0; n < 32; n++) health.turned(`later${n}`, false);
    expect(share()).toBe(0);
  });

  it('ignores the turns of a forgotten member', () => {
    turns(8, 4);
    for (const id of ['n0', 'n1', 'n2', 'n3']) health.forget(id);
    expect([share(), health.silenceFactor('n7')]).toEqual([0, 1]);
  });

  it('still measures when disabled, but stretches no timeouts', () => {
    health = make(false);
    turns(20, 20);
    health.degrade(8);
    expect([health.isConsidered, health.timeoutFactor, health.silenceFactor('another')]).toEqual([false, 1, 1]);
    expect([score(), share()]).toEqual([8, 1]);
  });
});
