import { describe, expect, test, vi } from 'vitest';
import { Polls } from '../../../../src/consensus/deciding/polls.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { measuredPeers } from '../../../support/measured-peers.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const ballot = (ms) => ({ ms, logical: 0, origin: 'x' });
const TOLD = { kind: 'told' };

/** A voter that answers every step with `result`. */
const says =
  (result, extras = {}) =>
  (steps) => ({ results: steps.map(() => result), ...extras });
/** A voter on which all keys are blocked. */
const waits = (waitMs) => says({ kind: 'waiting', waitMs }, { waitMs });
const unreachable = () => undefined;
const stalled = () => new Promise(() => undefined);

/** Creates the polls of node `self` for the voters a, b and c. Voters without an entry in `replies` answer `told`. */
function polling(replies = {}, self = 'a', ids = ['a', 'b', 'c']) {
  const time = new VirtualClock();
  const requests = [];
  const heard = [];
  const view = {
    list: { era: 1, number: 1, voters: ids.map((id) => ({ id, instance: id })) },
    mayUseList: true,
    waitMs: 0,
    doubts: 0,
    votes: 0,
    acceptor: {
      vote() {
        view.votes++;
        return TOLD;
      },
    },
    async ask({ id }, { steps }) {
      requests.push(`${id}: ${steps.map(({ key }) => key).join(' ')}`);
      const sentMs = clock.monotonicMs();
      const answer = await (replies[id] ?? says(TOLD))(steps);
      if (answer) peers.roundTrips.record(peers.members.get(id), sentMs);
      else peers.members.get(id).state = 'suspect';
      return answer;
    },
    heard: (list) => heard.push(list),
    doubted: () => view.doubts++,
  };
  const clock = new ClusterClock(time);
  const peers = measuredPeers(clock, self, view.list);
  const { voterTable } = peers;
  const polls = new Polls(clock, peers, view);
  /** Starts a poll and runs for 10 ms. `outcome` is set once the poll ends. */
  const poll = async (key = 'k') => {
    const state = {};
    void polls.ask({ kind: 'prepare', key, ballot: ballot(1) }).then((outcome) => Object.assign(state, { outcome }));
    await time.run(10);
    return state;
  };
  return { time, clock, view, voterTable, polls, poll, requests, heard };
}

test('a poll ends immediately if there is no voter list', async () => {
  const { view, poll, requests } = polling();
  view.list = undefined;
  expect([(await poll()).outcome, requests]).toEqual([{ kind: 'none' }, []]);
});

test("a poll ends immediately until the voters know about this node's previous list", async () => {
  const { view, poll, requests } = polling();
  view.mayUseList = false;
  expect([(await poll()).outcome, requests]).toEqual([{ kind: 'none' }, []]);
});

test.each([
  ['a', ['b: k']],
  ['b', ['c: k']],
  ['c', ['a: k']],
  ['non-voter', ['a: k', 'b: k']],
])('node %s asks only as many voters as a majority needs, starting with its successor', async (self, asked) => {
  const { time, poll, requests } = polling({}, self);
  expect((await poll()).outcome).toEqual({ kind: 'majority', told: [TOLD, TOLD], holders: [] });
  await time.run(1000);
  expect(requests).toEqual(asked);
});

test('a stalled voter delays a poll by 50 ms', async () => {
  const { time, poll } = polling({ b: stalled });
  const state = await poll();
  await time.run(35);
  expect(state.outcome).toBeUndefined();
  await time.run(10);
  expect(state.outcome.kind).toBe('majority');
});

test('if all voters are slow, a poll waits for two rounds before it asks more of them', async () => {
  const slow = (steps) => time.sleep(300).then(() => says(TOLD)(steps));
  const replies = { b: slow, c: slow };
  const { time, poll, requests } = polling(replies);
  for (let round = 0; round < 9; round++) {
    requests.length = 0;
    await poll();
    await time.run(1000);
  }
  expect(requests).toEqual(['b: k']);
  Object.assign(replies, { b: stalled, c: says(TOLD) });
  const state = await poll();
  await time.run(900);
  expect(state.outcome.kind).toBe('majority');
});

test("a dead voter doesn't hide that the other is slow", async () => {
  const { time, poll, polls } = polling({
    b: unreachable,
    c: (steps) => time.sleep(300).then(() => says(TOLD)(steps)),
  });
  for (let round = 0; round < 9; round++) await poll().then(() => time.run(1000));
  expect(polls.roundTripMs).toBeGreaterThan(200);
});

test('a voter that is always slow gets more time to answer, until it is quick again', async () => {
  let delayMs = 900;
  const slow = (steps) => time.sleep(delayMs).then(() => says(TOLD)(steps));
  const { time, view, poll } = polling({ b: slow }, 'a', ['a', 'b']);
  const ask = vi.spyOn(view, 'ask');
  const timeoutAfter = async (rounds) => {
    for (let round = 0; round < rounds; round++) await poll().then(() => time.run(1000));
    return ask.mock.lastCall[2];
  };
  expect(await timeoutAfter(2)).toBe(1000);
  expect(await timeoutAfter(10)).toBeGreaterThan(3000);
  delayMs = 1;
  await time.run(1000);
  expect(await timeoutAfter(2)).toBe(1000);
});

test('an unreachable voter is reported, and asked last for five seconds', async () => {
  const { time, view, poll, requests } = polling({ b: unreachable });
  expect([(await poll('first')).outcome.kind, view.doubts]).toEqual(['majority', 1]);
  await poll('second');
  await time.run(5000);
  await poll('third');
  expect(requests).toEqual(['b: first', 'c: first', 'c: second', 'b: third', 'c: third']);
});

test('a slow voter delays one poll, and is then asked last for five seconds', async () => {
  const { time, poll, requests } = polling({ a: stalled }, 'c');
  await poll('first');
  await time.run(50);
  expect((await poll('second')).outcome.kind).toBe('majority');
  expect(requests).toEqual(['a: first', 'b: first', 'b: second']);
});

const refuses = (ms) => says({ kind: 'refused', promised: ballot(ms) });
const busy = says({ kind: 'refused', promised: ballot(1) }, { pauseMs: 2000 });

test('a prepare ends at the first higher promise', async () => {
  const { poll, requests } = polling({ a: refuses(9) }, 'c');
  expect([(await poll()).outcome, requests]).toEqual([{ kind: 'refused', promised: ballot(9) }, ['a: k']]);
});

test('a prepare that needs the value asks further voters until one has it', async () => {
  const decided = { version: ballot(1), former: [], expiresAtMs: Number.POSITIVE_INFINITY };
  const knows = (parts) => says({ kind: 'told', accepted: ballot(1), decided: { ...decided, ...parts } });
  const { time, polls } = polling({ b: knows({}), c: knows({ bytes: new Uint8Array(1) }) });
  const outcomes = [false, true].map((withValue) =>
    polls.ask({ kind: 'prepare', key: 'k', ballot: ballot(2), withValue }),
  );
  await time.run(10);
  expect((await Promise.all(outcomes)).map(({ told }) => told.length)).toEqual([2, 3]);
});

test('a voter that refuses an accept is outvoted', async () => {
  const { time, polls } = polling({ a: refuses(9) }, 'c');
  const outcome = polls.ask({ kind: 'accept', key: 'k', ballot: ballot(1) });
  await time.run(10);
  expect((await outcome).kind).toBe('majority');
});

test.each([
  ['stalled', stalled],
  ['unreachable', unreachable],
  ['full', says({ kind: 'full' })],
  ['waiting for a higher TTL limit', refuses(1)],
])('a prepare succeeds within 60 ms if the first voter is %s', async (_, a) => {
  const { time, poll } = polling({ a }, 'c');
  const state = await poll();
  await time.run(50);
  expect(state.outcome.kind).toBe('majority');
});

test.each([
  ['silent if both other voters are unreachable', unreachable, unreachable, { kind: 'silent' }],
  ['refused with the highest promise', refuses(9), refuses(5), { kind: 'refused', promised: ballot(9) }],
  [
    'refused rather than full',
    says({ kind: 'full' }),
    refuses(5),
    { kind: 'refused', promised: ballot(5), fullVoters: { withoutValue: [expect.anything(), expect.anything()] } },
  ],
  ['busy if the voters have no memory for it', busy, busy, { kind: 'refused', promised: ballot(1), isBusy: true }],
  [
    'busy if a busy voter would complete the majority',
    busy,
    unreachable,
    { kind: 'refused', promised: ballot(1), isBusy: true },
  ],
  ['not busy if the voters wait for a TTL limit', refuses(1), refuses(1), { kind: 'refused', promised: ballot(1) }],
  [
    'full rather than silent',
    says({ kind: 'full' }),
    unreachable,
    { kind: 'full', fullVoters: { withoutValue: [expect.anything()] } },
  ],
  ['unsaved if a majority cannot save', says({ kind: 'unsaved' }), says({ kind: 'unsaved' }), { kind: 'unsaved' }],
  ['silent if only a minority cannot save', says({ kind: 'unsaved' }), unreachable, { kind: 'silent' }],
  ['silent if a reply has too many results', () => ({ results: [TOLD, TOLD] }), unreachable, { kind: 'silent' }],
])('a failed poll is %s', async (_, b, c, outcome) => {
  expect((await polling({ b, c }).poll()).outcome).toEqual(outcome);
});

test('a reply that is over a second old does not count', async () => {
  const replies = { c: unreachable };
  const { clock, poll } = polling(replies);
  replies.b = says(TOLD, { clusterMs: clock.clusterMs() - 1001 });
  expect((await poll()).outcome).toEqual({ kind: 'silent' });
});

test('a poll reports the longest wait if too many voters are waiting for old claims to expire', async () => {
  const { poll } = polling({ b: waits(9000), c: waits(4000) });
  expect((await poll()).outcome).toEqual({ kind: 'waiting', waitMs: 9000 });
});

test('a poll says if the waiting voters are too few to keep the others from deciding', async () => {
  const { poll } = polling({ b: waits(9000), c: () => undefined });
  expect((await poll()).outcome).toEqual({ kind: 'waiting', waitMs: 9000, isMinority: true });
});

test("in a read, a waiting voter that tells nothing doesn't count", async () => {
  const { time, polls } = polling({ b: waits(9000), c: () => undefined });
  const outcome = polls.ask({ kind: 'look', key: 'k', ballot: ballot(0) }, { isData: true });
  await time.run(10);
  expect(await outcome).toMatchObject({ kind: 'waiting' });
});

test('a poll succeeds without a voter that is waiting for old claims to expire', async () => {
  const { poll } = polling({ b: waits(9000) });
  expect((await poll()).outcome).toEqual({ kind: 'majority', told: [TOLD, TOLD], holders: [] });
});

test('a different list in a reply is passed on', async () => {
  const list = { era: 1, number: 2 };
  const { poll, heard } = polling({ b: () => ({ list }) });
  await poll();
  expect(heard).toEqual([list]);
});

test('steps for different keys share a request, and each poll gets its own result', async () => {
  const echo = (steps) => ({ results: steps.map(({ ballot }) => ({ kind: 'told', accepted: ballot })) });
  const { time, polls, requests } = polling({ b: echo });
  const outcomes = [1, 2].map((ms) => polls.ask({ kind: 'look', key: `k${ms}`, ballot: ballot(ms) }));
  await time.run(10);
  expect(requests).toEqual(['b: k1 k2']);
  expect((await Promise.all(outcomes)).map(({ told }) => told[1].accepted.ms)).toEqual([1, 2]);
});

test('a voter that is further away is asked last, even if it is never late', async () => {
  const { time, poll, requests } = polling({ b: (steps) => time.sleep(40).then(() => says(TOLD)(steps)) });
  for (let round = 0; round < 5; round++) await poll().then(() => time.run(100));
  expect(requests.slice(3)).toEqual(['c: k', 'c: k']);
});

describe('after a value has found no room', () => {
  const value = (ms) => ({ version: ballot(ms), former: [], ttlSeconds: 60, expiresAtMs: 60_000, untilMs: 60_000 });
  const voteFor = (ms, extras = {}) => ({ kind: 'told', accepted: ballot(ms), decided: value(ms), ...extras });
  const OVERSIZED = voteFor(20, { held: value(10), fenceMs: 5 });

  /** Voter a refuses the value. Returns the last voter's answer to the next `prepare`, as the proposer sees it. */
  async function lastAnswer(last, refusal = { hasLearned: true }, ids = ['a', 'b'], countsLocks = false) {
    let replies = { a: says({ kind: 'full' }, refusal), b: says({ kind: 'accepted' }), c: unreachable };
    const voters = Object.fromEntries(ids.map((id) => [id, (steps) => replies[id](steps)]));
    const { time, polls, view } = polling(voters, 'outsider', ids);
    view.countsLocks = countsLocks;
    const ask = async (kind, options = {}) => {
      const asking = polls.ask({ kind, key: 'k', ballot: ballot(30) }, options);
      await time.run(10);
      return asking;
    };
    const { fullVoters } = await ask('accept');
    replies = { a: says(voteFor(10)), b: says(last), c: unreachable };
    return (await ask('prepare', { fullVoters })).told.at(-1);
  }

  test('a poll hides the vote for it if half of the voters are full, but not the stored value or the fence', async () => {
    expect(await lastAnswer(OVERSIZED)).toEqual({ kind: 'told', held: value(10), fenceMs: 5 });
  });

  test('it shows a value that is stored, or that the full voters have too', async () => {
    for (const vote of [voteFor(20, { isDecided: true }), voteFor(10)]) expect(await lastAnswer(vote)).toEqual(vote);
  });

  test('it shows the vote if no full voter has learned from the earlier lists', async () => {
    expect(await lastAnswer(OVERSIZED, {})).toEqual(OVERSIZED);
  });

  test('it shows the vote while the votes for locks are counted', async () => {
    expect(await lastAnswer(OVERSIZED, { hasLearned: true }, ['a', 'b'], true)).toEqual(OVERSIZED);
  });

  test('it shows the vote if the other voters may have decided it', async () => {
    expect(await lastAnswer(OVERSIZED, { hasLearned: true }, ['a', 'b', 'c'])).toEqual(OVERSIZED);
  });
});

test('a voter that asks for a later attempt counts towards the half that lacks a value', async () => {
  const later = says({ kind: 'refused', promised: ballot(1) });
  const { poll } = polling({ a: says({ kind: 'full' }, { hasLearned: true }), b: later }, 'outsider', [...'abcd']);
  const { kind, fullVoters } = (await poll()).outcome;
  expect([kind, fullVoters.half.map(({ voter }) => voter.id)]).toEqual(['refused', ['a', 'b']]);
});
