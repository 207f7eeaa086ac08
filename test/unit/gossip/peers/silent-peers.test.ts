import { expect, test } from 'vitest';
import { SILENCE_LASTS_MS, SilentPeers } from '../../../../src/gossip/peers/silent-peers.js';
import { OwnState } from '../../../../src/gossip/state/own-state.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function silentPeers(clock, nodes = ['self'], state = new OwnState(console)) {
  const majorityOf = (counted) => (counted.filter(Boolean).length > counted.length / 2 ? 'held' : 'lost');
  const voters = { nodesIn: () => nodes, majorityOf, majorityIn: () => majorityOf(nodes) };
  return new SilentPeers({ clock, log: console }, 'default', voters, state);
}

/** Each step is [now, outcome, sent, timeout]. */
function after(steps, laterMs = 0) {
  let nowMs = 0;
  const silent = silentPeers({ monotonicMs: () => nowMs });
  const member = {};
  for (const [atMs, kind, sentMs, timeoutMs] of steps) {
    nowMs = atMs;
    silent.record(member, { kind }, sentMs, timeoutMs);
  }
  nowMs += laterMs;
  return silent.has(member);
}

const TIMEOUT = [1000, 'timeout', 0, 1000];

test('a member is silent after a timeout, for a limited time', () => {
  expect([after([TIMEOUT]), after([TIMEOUT], SILENCE_LASTS_MS)]).toEqual([true, false]);
});

test.each([
  ['it answers again', [TIMEOUT, [1100, 'ok', 1050, 1000]]],
  ['it has answered another request meanwhile', [[500, 'busy', 400, 1000], TIMEOUT]],
  ['the timeout was short', [[100, 'timeout', 0, 100]]],
  ['this process was paused', [[3000, 'timeout', 0, 1000]]],
])('a member is not silent if %s', (_, steps) => {
  expect(after(steps)).toBe(false);
});

test('only answers since a partition prove a majority, and the other voters get a probe', async () => {
  let nowMs = 0;
  const b = { id: 'b' };
  const c = { id: 'c' };
  const probed = [];
  const silent = silentPeers({ monotonicMs: () => nowMs }, ['self', b, c]);
  silent.doubts.subscribe((id) => probed.push(id));
  silent.record(b, { kind: 'ok' }, 0, 1000);
  nowMs = 1500;
  expect([silent.checkMajority(100), silent.checkMajority(600)]).toEqual([false, true]);
  await Promise.resolve();
  expect(probed).toEqual(['b', 'c']);
});

test('the node is cut off while most voters are silent, until one answers or the silence lapses', async () => {
  const clock = new VirtualClock();
  const state = new OwnState(console);
  const b = { id: 'b' };
  const c = { id: 'c' };
  const silent = silentPeers(clock, ['self', b, c], state);
  const isCutOffAfter = async (member, kind) => {
    const sentMs = clock.monotonicMs();
    await clock.run(1000);
    silent.record(member, { kind }, sentMs, 1000);
    await clock.run(0);
    return state.now.isCutOff;
  };
  expect([await isCutOffAfter(b, 'timeout'), await isCutOffAfter(c, 'timeout')]).toEqual([false, true]);
  expect([await isCutOffAfter(b, 'ok'), await isCutOffAfter(b, 'timeout')]).toEqual([false, true]);
  await clock.run(SILENCE_LASTS_MS);
  expect([state.now.isCutOff, clock.pendingTimers]).toEqual([false, 0]);
});
