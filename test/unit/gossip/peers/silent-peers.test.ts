import { expect, test } from 'vitest';
import { SILENCE_LASTS_MS, SilentPeers } from '../../../../src/gossip/peers/silent-peers.js';

/** Each step is [now, outcome, sent, timeout]. */
function after(steps, laterMs = 0) {
  let nowMs = 0;
  const [silent, member] = [new SilentPeers({ clock: { monotonicMs: () => nowMs }, log: console }), {}];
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
  const [b, c, probed] = [{ id: 'b' }, { id: 'c' }, []];
  const silent = new SilentPeers({ clock: { monotonicMs: () => nowMs } }, 'default', { nodesIn: () => ['self', b, c] });
  silent.doubts.subscribe((id) => probed.push(id));
  silent.record(b, { kind: 'ok' }, 0, 1000);
  nowMs = 1500;
  expect([silent.checkMajority(100), silent.checkMajority(600)]).toEqual([false, true]);
  await Promise.resolve();
  expect(probed).toEqual(['b', 'c']);
});
