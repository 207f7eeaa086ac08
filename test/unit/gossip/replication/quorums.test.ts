import { describe, expect, test } from 'vitest';
import { Quorums, type ReplicationOptions, WITHOUT_VOTERS_MS } from '../../../../src/gossip/replication/quorums.js';
import { evict, meet } from '../../../support/belonging.js';
import { currentInfoOf, listOf, VoterBench } from '../../../support/voter-bench.js';

const BY_VOTERS = { writes: true, reads: true };
const BY_COPIES = { writes: false, reads: false };

/** Creates the quorums of an enclave in which the first seven nodes are the voters. */
async function enclaveOf(size: number, options: ReplicationOptions = { replication: 3 }) {
  const bench = new VoterBench();
  const { peers, time } = bench;
  const quorums = new Quorums(bench.ports.clock, peers, options);
  const others = [...'abcdefghijkl'].slice(0, size - 1);
  await bench.meet(others.join(' '));
  peers.voters.set(listOf(['self', ...others.slice(0, 6)].join(' ')));
  await time.run(0);
  const needVoters = () => ({ writes: quorums.writesNeedVoters, reads: quorums.readsAskVoters });
  return { bench, time, members: peers.members, quorums, needVoters };
}

test.each([2, 3, 4, 5, 7, 10])('by default, writes and reads on %i nodes need the voters', async (size) => {
  const { quorums, needVoters } = await enclaveOf(size);
  expect([quorums.copies, needVoters()]).toEqual([2, BY_VOTERS]);
});

test.each([
  [1, 3, 1, BY_COPIES],
  [2, 3, 2, BY_VOTERS],
  [3, 3, 2, BY_VOTERS],
  [3, 4, 2, BY_COPIES],
  [3, 5, 2, BY_COPIES],
  [5, 5, 3, BY_VOTERS],
  [7, 10, 4, BY_VOTERS],
  [9, 10, 5, BY_VOTERS],
])(
  'with --replication %i on %i nodes, a write needs %i copies and voters for %j',
  async (replication, size, copies, rule) => {
    const { quorums, needVoters } = await enclaveOf(size, { replication, isReplicationSet: true });
    expect([quorums.copies, needVoters()]).toEqual([copies, rule]);
  },
);

test('a read does not rely on voters before there is a list', async () => {
  const bench = new VoterBench();
  const quorums = new Quorums(bench.ports.clock, bench.peers, { replication: 3 });
  await bench.meet('a b c d');
  expect([quorums.writesNeedVoters, quorums.readsAskVoters]).toEqual([true, false]);
});

test('the old rule applies until the last earlier release is upgraded', async () => {
  const { members, needVoters } = await enclaveOf(4);
  await meet(members, currentInfoOf('old', { protocol: 3 }));
  expect(needVoters()).toEqual(BY_COPIES);
  await meet(members, currentInfoOf('old', { incarnation: 2 }));
  expect(needVoters()).toEqual(BY_VOTERS);
});

test('an enclave of seven never does without its voters', async () => {
  const { time, members, needVoters } = await enclaveOf(7);
  await evict(members, ...'abcd');
  await time.run(10 * WITHOUT_VOTERS_MS);
  expect(needVoters()).toEqual(BY_VOTERS);
});

describe('a large enclave', () => {
  test('writes without its voters once most of them have been down for 30 s', async () => {
    const { time, members, needVoters } = await enclaveOf(12);
    await evict(members, ...'abcd');
    await time.run(WITHOUT_VOTERS_MS - 1);
    expect(needVoters()).toEqual({ writes: true, reads: false });
    await time.run(1);
    expect(needVoters()).toEqual(BY_COPIES);
  });

  test('never writes without its voters on the side that also lacks most nodes', async () => {
    const { time, members, quorums } = await enclaveOf(12);
    await evict(members, ...'abcdef');
    await time.run(10 * WITHOUT_VOTERS_MS);
    expect(quorums.writesNeedVoters).toBe(true);
  });

  test('does not read from its voters while most nodes are elsewhere and may write without them', async () => {
    const { time, members, needVoters } = await enclaveOf(12);
    await evict(members, ...'fghijk');
    await time.run(10 * WITHOUT_VOTERS_MS);
    expect(needVoters()).toEqual({ writes: true, reads: false });
  });

  test('needs its voters for writes as soon as they return, and reads from them 30 s later', async () => {
    const { bench, time, members, needVoters } = await enclaveOf(12);
    await evict(members, ...'abcd');
    await time.run(10 * WITHOUT_VOTERS_MS);
    await bench.meet('a');
    await time.run(29_999);
    expect(needVoters()).toEqual({ writes: true, reads: false });
    await time.run(1);
    expect(needVoters()).toEqual(BY_VOTERS);
  });
});
