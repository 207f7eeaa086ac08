import { describe, expect, test, vi } from 'vitest';
import { Succession } from '../../../../src/consensus/list/succession.js';
import { ClaimsMemory } from '../../../../src/consensus/memory/claims-memory.js';
import type { ClaimsRecord } from '../../../../src/consensus/memory/claims-record.js';
import { claimsFileText, readClaimsFile } from '../../../../src/host/data-dir/claims-file.js';
import { ClusterBench } from '../../../support/cluster-bench.js';
import { evict } from '../../../support/formation.js';
import { currentInfoOf, ERA, FakeClaimsFile, listOf, VoterBench } from '../../../support/voter-bench.js';

const LIST = listOf('self a b');
const NEXT = listOf('self a c', { number: 2, former: LIST.voters });
const OTHER = listOf('self b d', { number: 2, former: LIST.voters });
const SILENT = { op: 'succeed' };

const ballot = (ms: number) => ({ ms, logical: 0, origin: 'a1' });
const prepare = (ms: number) => ({ op: 'succeed', after: LIST, ballot: ballot(ms) }) as const;
const accept = (ms: number, next = NEXT) => ({ ...prepare(ms), next });

/** Starts a process that follows `LIST`. Only the instance `aaaa` is on that list. */
function starting(instance = 'aaaa', former?: ClaimsRecord) {
  const bench = new VoterBench({ instance });
  const file = new FakeClaimsFile(former);
  const memory = new ClaimsMemory(bench.ports, file, instance);
  const view = { isLearning: false, mayBegin: true, isLost: false };
  /** How each member answers. A member without an entry is unreachable. */
  const replies = {};
  const client = {
    ask: async ({ id }, question) =>
      replies[id] ? { kind: 'ok', answer: replies[id](question) } : { kind: 'refused' },
  };
  const succession = new Succession({ ...bench.ports, peers: bench.peers, client, memory }, view);
  succession.restore(memory.restore().promised);
  bench.peers.voterTable.set(LIST);
  return { bench, file, view, replies, succession };
}

describe('a voter', () => {
  test.each([
    ['a prepare', prepare(5)],
    ['an accept', accept(5)],
  ])('does not answer %s before its promise is saved', async (_, question) => {
    const { bench, file, succession } = starting();
    const release = file.hold();
    const answered = vi.fn();
    const reply = succession.receive(question);
    void reply.then(answered);
    await bench.time.run(1900);
    expect(answered).not.toHaveBeenCalled();
    release();
    expect(await reply).toMatchObject({ promised: ballot(5) });
    expect(file.saved).toMatchObject([{ promised: { after: { era: ERA, number: 1 }, ballot: ballot(5) } }]);
  });

  test('promises nothing if its disk hangs', async () => {
    const { bench, file, succession } = starting();
    file.hold();
    const reply = succession.receive(prepare(5));
    await bench.time.run(2000);
    expect(await reply).toEqual({ op: 'succeed' });
  });

  test('rejects a lower ballot, even while it is still saving the higher one', async () => {
    const { file, succession } = starting();
    file.hold();
    void succession.receive(prepare(5));
    expect(await succession.receive(accept(4))).toEqual({ op: 'succeed', promised: ballot(5) });
    expect(succession.isClosed).toBe(false);
  });

  test('stops voting from the moment it accepts a successor until it has the next list', async () => {
    const { bench, succession } = starting();
    await succession.receive(prepare(5));
    expect(succession.isClosed).toBe(false);
    void succession.receive(accept(5));
    expect(succession.isClosed).toBe(true);
    bench.peers.voterTable.set(NEXT);
    expect(succession.isClosed).toBe(false);
  });

  test('answers a proposer that has an outdated list with the later list', async () => {
    const { bench, succession } = starting();
    bench.peers.voterTable.set(NEXT);
    expect(await succession.receive(accept(5, OTHER))).toEqual({ op: 'succeed', list: NEXT });
  });

  test('promises nothing while it is learning', async () => {
    const { view, succession } = starting();
    view.isLearning = true;
    expect(await succession.receive(prepare(5))).toEqual({ op: 'succeed', list: LIST });
  });
});

describe('a restarted voter', () => {
  test('keeps the promise and the proposal that its previous process saved', async () => {
    const first = starting();
    await first.succession.receive(accept(5));
    const { succession } = starting('bbbb', first.file.saved.at(-1));
    expect(succession.isClosed).toBe(true);
    expect(await succession.receive(accept(4, OTHER))).toEqual({ op: 'succeed', promised: ballot(5) });
    expect(await succession.receive(prepare(6))).toEqual({
      op: 'succeed',
      promised: ballot(6),
      accepted: ballot(5),
      next: NEXT,
    });
  });

  test.each([
    ['is intact', {}],
    ['has a damaged list', { list: [] }],
  ])('does not silently break a promise if its record %s', async (_, damage) => {
    const list = {
      ...LIST,
      voters: LIST.voters.map((voter, at) => (at === 0 ? { ...voter, instance: 'old' } : voter)),
    };
    const promised = { after: { era: ERA, number: 1 }, ballot: ballot(5) };
    const clocks = { wallMs: 1000, upMs: 1000 };
    const json = JSON.parse(claimsFileText({ leftMs: 0, voters: [], list, instances: ['old'], promised }, clocks));
    const former = readClaimsFile(JSON.stringify({ ...json, ...damage }), clocks);
    const bench = new ClusterBench({ claimsFile: new FakeClaimsFile(former) });
    await bench.verify(currentInfoOf('a'));
    const envelope = { from: 'a', enclave: 'default', sentMs: bench.clock.nowMs(), clusterMs: bench.clock.nowMs() };
    await bench.cluster.replica.receive({ op: 'voters', list, gone: [], ...envelope });
    const { answer } = await bench.cluster.replica.receive({ ...accept(4), ...envelope });
    bench.cluster.life.stop();
    expect(answer).toEqual(
      expect.toBeOneOf([
        expect.objectContaining({ promised: ballot(5) }),
        expect.objectContaining({ hasForgotten: true }),
      ]),
    );
  });

  test('says that it has forgotten its promises if it has no record', async () => {
    const reply = await starting('bbbb').succession.receive(prepare(5));
    expect(reply).toEqual({ op: 'succeed', promised: ballot(5), hasForgotten: true });
  });
});

describe('a voter with a full disk', () => {
  test('promises nothing, and keeps voting under its list', async () => {
    const { file, succession } = starting();
    file.fault = 'the disk is full';
    expect([await succession.receive(prepare(5)), await succession.receive(accept(5))]).toEqual([SILENT, SILENT]);
    expect(succession.isClosed).toBe(false);
  });

  test('does not save a dropped proposal once the disk has room again', async () => {
    const { bench, file, succession } = starting();
    file.fault = 'the disk is full';
    await succession.receive(accept(5));
    file.fault = undefined;
    await bench.time.run(1000);
    expect(file.saved.map(({ promised }) => promised?.accepted)).toEqual([undefined]);
    expect(await succession.receive(prepare(6))).toEqual({ op: 'succeed', promised: ballot(6) });
  });

  test('keeps the proposal that it saved earlier', async () => {
    const { bench, file, succession } = starting();
    await succession.receive(accept(5));
    file.fault = 'the disk is full';
    expect([await succession.receive(accept(6, OTHER)), succession.isClosed]).toEqual([SILENT, true]);
    file.fault = undefined;
    await bench.time.run(1000);
    expect(await succession.receive(prepare(7))).toMatchObject({ accepted: ballot(5), next: NEXT });
  });
});

describe('a proposer', () => {
  const agrees =
    (extras = {}) =>
    (question) => ({ op: 'succeed', promised: question.ballot, ...extras });

  async function proposing(replies) {
    const node = starting();
    await node.bench.meet('a b');
    Object.assign(node.replies, replies);
    return node;
  }

  test.each([
    ['decides with a majority', { a: agrees() }, { kind: 'decided', list: NEXT }],
    ['fails without a majority', {}, { kind: 'failed' }],
    [
      'finishes a proposal that was accepted before',
      { a: agrees({ accepted: ballot(1), next: OTHER }) },
      { kind: 'decided', list: OTHER },
    ],
    ['adopts a later list that a voter reports', { a: () => ({ list: OTHER }) }, { kind: 'decided', list: OTHER }],
    [
      'does not count a voter that has forgotten its promises',
      { a: agrees({ hasForgotten: true }) },
      { kind: 'short', isComplete: false },
    ],
  ])('%s', async (_, replies, election) => {
    expect(await (await proposing(replies)).succession.decide(LIST, NEXT)).toEqual(election);
  });

  test('starts a new era if it is forced to count a voter that has forgotten its promises', async () => {
    const { succession } = await proposing({ a: agrees({ hasForgotten: true }) });
    const election = await succession.decide(LIST, NEXT, { isForced: true });
    expect(election).toMatchObject({ kind: 'decided', list: { era: { losses: 1 }, voters: NEXT.voters } });
  });

  test('starts a new era on its own only if the dead voters were written off', async () => {
    const { bench, succession } = await proposing({});
    await evict(bench.peers.members, 'a', 'b');
    expect(await succession.decide(LIST, NEXT, { isForced: true })).toEqual({ kind: 'failed' });
    const election = await succession.decide(LIST, NEXT, { isForced: true, writtenOff: LIST.voters.slice(1) });
    expect(election).toMatchObject({ kind: 'decided', list: { era: { losses: 1 } } });
  });
});
