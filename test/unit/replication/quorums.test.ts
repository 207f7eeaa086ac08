import { expect, test } from 'vitest';
import { Quorums, type ReplicationOptions } from '../../../src/replication/quorums.js';
import { PREVIOUS_PROTOCOL } from '../../../src/wire/protocol.js';
import { infoOf } from '../../support/cluster-bench.js';
import { evict, meet } from '../../support/formation.js';
import { currentInfoOf, listOf, VoterBench } from '../../support/voter-bench.js';

const BY_VOTERS = { writes: true, reads: true };
const BY_COPIES = { writes: false, reads: false };

/** Creates the quorums of an enclave in which the first seven nodes are the voters. */
async function enclaveOf(size: number, options: ReplicationOptions = { replication: 3 }) {
  const bench = new VoterBench();
  const { peers, time } = bench;
  const quorums = new Quorums(peers, options);
  const others = [...'abcdefghijkl'].slice(0, size - 1);
  await bench.meet(others.join(' '));
  peers.voterTable.set(listOf(['self', ...others.slice(0, 6)].join(' ')));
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
  [2, 4, 2, BY_COPIES],
  [2, 5, 2, BY_COPIES],
  [3, 4, 2, BY_VOTERS],
  [3, 5, 2, BY_VOTERS],
  [5, 10, 3, BY_VOTERS],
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
  const quorums = new Quorums(bench.peers, { replication: 3 });
  await bench.meet('a b c d');
  expect([quorums.writesNeedVoters, quorums.readsAskVoters]).toEqual([true, false]);
});

test('beside 0.10.0, only copies count until the last upstream node is replaced', async () => {
  const { members, needVoters } = await enclaveOf(4);
  await meet(members, infoOf('old'));
  expect(needVoters()).toEqual(BY_VOTERS);
  await meet(members, currentInfoOf('previous', { protocol: PREVIOUS_PROTOCOL }));
  expect(needVoters()).toEqual(BY_COPIES);
  await meet(members, currentInfoOf('old', { incarnation: 2 }));
  expect(needVoters()).toEqual(BY_VOTERS);
});

test.each([
  [7, 'abcd'],
  [12, 'abcd'],
  [12, 'fghijk'],
])('an enclave of %i goes by its voters although %s have been down for long', async (size, dead) => {
  const { time, members, needVoters } = await enclaveOf(size);
  await evict(members, ...dead);
  await time.run(300_000);
  expect(needVoters()).toEqual(BY_VOTERS);
});

test.each([
  [false, 1],
  [true, 2],
])(
  'if --replication is set (%s), a sole voter with a dead replica needs %i copies',
  async (isReplicationSet, copies) => {
    const { bench, members, quorums } = await enclaveOf(2, { replication: 3, isReplicationSet });
    bench.peers.voterTable.set(listOf('self'));
    expect(quorums.copies).toBe(2);
    await evict(members, 'a');
    expect(quorums.copies).toBe(copies);
  },
);
