import { expect, test } from 'vitest';
import { LatencyAnnouncer } from '../../../../src/consensus/latency-announcer.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../../../src/wire/protocol.js';
import { measuredPeers } from '../../../support/measured-peers.js';
import { RecordingLog } from '../../../support/ports.js';

function nodeA() {
  const clock = { ms: 0, monotonicMs: () => clock.ms };
  const peers = measuredPeers(clock, 'a', { voters: [...'abc'].map((id) => ({ id, instance: id })) });
  const answer = (id, ...times) => {
    for (const ms of times) peers.roundTrips.record(peers.members.get(id), clock.ms - ms);
  };
  return { ...peers, clock, answer };
}

const STALLS = { stalls: true };

test.each([
  ['nobody announces anything', [{}, {}, {}], ''],
  ['one voter is far away', [{}, { majorityMs: 300 }, {}], 'b'],
  ['the voters are in three regions', [{ majorityMs: 160 }, { majorityMs: 80 }, { majorityMs: 80 }], ''],
  ['this node stalls', [STALLS, { majorityMs: 900 }, { majorityMs: 900 }], 'a'],
  ['all voters stall', [STALLS, STALLS, STALLS], ''],
])('the slow voters if %s', (_, [a, b, c], slow) => {
  const { self, members, latency } = nodeA();
  Object.assign(self, a);
  members.get('b').extension = b;
  members.get('c').extension = c;
  expect([...'abc'].filter((id) => latency.isSlow(members.get(id) ?? 'self')).join('')).toBe(slow);
});

test("a volunteer's announcement counts for nothing", () => {
  const volunteer = { isNonVoting: true, extension: { majorityMs: 1000 } };
  expect(nodeA().latency.patienceMs(volunteer, 2)).toBe(0);
});

test('a peer gets its round trip, and the time that it has announced for its own votes', () => {
  const { members, latency, answer } = nodeA();
  answer('b', ...Array(50).fill(100));
  members.get('b').extension = { majorityMs: 50 };
  expect(latency.patienceMs(members.get('b'), 2)).toBeCloseTo(200, 0);
});

test('the distance to a majority ignores a far minority and a single pause', () => {
  const { latency, answer } = nodeA();
  answer('b', 300, 300, 300);
  answer('c', 5, 5, 900);
  expect(latency.leastMajorityMs).toBe(5);
});

/** Returns the announcements in ten minutes. */
function announced(lagMsAt, node = nodeA()) {
  const lag = { ms: 0 };
  const all = [];
  const { clock } = node;
  const peers = { ...node, lag, state: { now: {} } };
  const announcer = new LatencyAnnouncer(
    { clock, log: new RecordingLog() },
    peers,
    { writeMs: 0 },
    ({ majorityMs = 0 }) => all.push(majorityMs),
  );
  for (; clock.ms < 600_000; clock.ms += 1000) {
    lag.ms = lagMsAt(clock.ms / 1000, all.at(-1) > 0);
    announcer.review();
  }
  return all;
}

test.each([
  ['brief delays', (second) => (second % 2) * 90, []],
  ['a delay that varies', (second) => 100 + (second % 3) * 40, [140]],
  ['a delay that ends', (second) => (second < 60 ? 100 : 1), [100, 0]],
])('what a voter announces after %s', (_, lagMsAt, expected) => {
  expect(announced(lagMsAt)).toEqual(expected);
});

test('a voter that is slow only while it has the work takes it back ever more rarely', () => {
  const returns = announced((_, isSkipped) => (isSkipped ? 0 : 100)).filter((ms) => ms === 0);
  expect(returns).toHaveLength(6);
});

test('a slow voter says so only after the last voter of 0.10.0 has been upgraded', () => {
  const node = nodeA();
  const lagMsAt = (second) => {
    node.members.get('b').protocol = second < 60 ? PREVIOUS_PROTOCOL : PROTOCOL;
    return second < 60 ? 200 : 300;
  };
  expect(announced(lagMsAt, node)).toEqual([300]);
});
