import { expect, test } from 'vitest';
import { SharedReads } from '../../../../src/cluster/calls/shared-reads.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function setUp() {
  const clock = new VirtualClock();
  const rounds = [];
  const reads = new SharedReads(clock, (key) => new Promise((end) => rounds.push({ key, end })));
  return { clock, rounds, reads };
}

test('reads that arrive together share a round for each key', async () => {
  const { clock, rounds, reads } = setUp();
  const outcomes = Promise.all(['a', 'b', 'a'].map((key) => reads.read(key)));
  await clock.run(0);
  expect(rounds.map(({ key }) => key)).toEqual(['a', 'b']);
  for (const { key, end } of rounds) end(key);
  expect(await outcomes).toEqual(['a', 'b', 'a']);
});

test('reads that arrive during a round share the next', async () => {
  const { clock, rounds, reads } = setUp();
  const outcomes = [reads.read('a')];
  for (let late = 0; late < 2; late++) {
    await clock.run(1);
    outcomes.push(reads.read('a'));
  }
  rounds[0].end('old');
  await clock.run(0);
  rounds[1].end('new');
  expect([await Promise.all(outcomes), rounds.length]).toEqual([['old', 'new', 'new'], 2]);
});

test('a stuck round does not hold up the next', async () => {
  const { clock, rounds, reads } = setUp();
  void reads.read('a');
  await clock.run(1);
  const outcome = reads.read('a');
  await clock.run(10);
  rounds[1].end('new');
  expect(await outcome).toBe('new');
});
