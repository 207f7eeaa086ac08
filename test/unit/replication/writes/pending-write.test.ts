import { describe, expect, it } from 'vitest';
import { Quorums, type ReplicationOptions } from '../../../../src/replication/quorums.js';
import { PendingWrite } from '../../../../src/replication/writes/pending-write.js';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import type { Witness } from '../../../../src/wire/voter-list.js';
import { infoOf } from '../../../support/cluster-bench.js';
import { evict, meet } from '../../../support/formation.js';
import { currentInfoOf, ERA, listOf, VoterBench } from '../../../support/voter-bench.js';

interface Setting extends Partial<ReplicationOptions> {
  /** The members, separated by spaces. */
  readonly others: string;
  readonly voters?: string | undefined;
  /** The members that can acknowledge the write. By default all of them can. */
  readonly asked?: string | undefined;
  readonly isForwarded?: boolean;
  readonly isHeld?: boolean;
  /** Adds an upstream node to the members, and lets the others run 0.10.0. */
  readonly isMixed?: boolean;
}

/** Starts a write on a node that follows list number 2. `outcomes` collects the calls of its callback. */
async function writing({ others, voters, asked = others, isForwarded, isHeld, isMixed, ...options }: Setting) {
  const bench = new VoterBench();
  const { peers } = bench;
  const { members } = peers;
  await meet(
    members,
    ...others.split(' ').map((id) => currentInfoOf(id, isMixed ? { protocol: PREVIOUS_PROTOCOL } : {})),
  );
  if (isMixed) await meet(members, infoOf('old'));
  if (voters === undefined) peers.voterTable.foundNone();
  else peers.voterTable.set(listOf(voters, { number: 2 }));
  const quorums = new Quorums(peers, { replication: 3, ...options });
  const outcomes: boolean[] = [];
  const ids = isForwarded ? undefined : asked.split(' ');
  const write = new PendingWrite({ peers, quorums }, 'k', ids, (reached) => void outcomes.push(reached), {
    isHeld: isHeld ?? true,
    replication: 0,
  });
  members.subscribe((event) => write.memberChanged(event));
  const steps = {
    ack: (id: string, parts: Partial<Witness> = {}) => {
      const witness = { instance: `${id}1`, list: peers.voterTable.witness.list, ...parts };
      write.settled(bench.member(id), true, undefined, witness);
    },
    lose: (id: string) => write.settled(bench.member(id), false),
    restart: (id: string) => meet(members, currentInfoOf(id, { incarnation: 2 })),
    evict: (id: string) => evict(members, id),
    leave: (id: string) => members.leave(id),
  };
  /** Runs steps such as `ack a, lose b`, and checks that the write is still waiting before each of them. */
  const play = async (script: string): Promise<readonly boolean[]> => {
    for (const step of script.split(', ')) {
      expect(outcomes).toEqual([]);
      const [change, id = ''] = step.split(' ');
      await steps[change as keyof typeof steps](id);
      await bench.time.run(0);
    }
    return outcomes;
  };
  return { bench, write, outcomes, play, ...steps };
}

describe('a write that needs only its copies', () => {
  it.each<[string, number, string | undefined, string, boolean]>([
    ['counts two ACKs from one member once', 2, 'a b c', 'ack a, ack a, ack b', true],
    ['fails if the remaining members cannot make a quorum', 2, 'a b c', 'lose a, lose b', false],
    ['counts an ACK from a member that is lost afterwards', 2, 'a b', 'ack a, lose a, ack b', true],
    ['discards the ACK of a member that restarts', 2, 'a b c', 'ack a, restart a, ack b, lose c', false],
    ['counts an ACK that arrives after a restart', 2, 'a b', 'restart a, ack b, ack a', true],
    ['ignores the loss of a node that was not asked', 1, 'a', 'lose x, ack a', true],
    ['keeps waiting despite lost members if the write is being forwarded', 1, undefined, 'lose a, lose b, ack x', true],
  ])('%s', async (_, acks, asked, script, reached) => {
    const setting = { others: 'a b c x', isMixed: true, replication: 2 * acks + 1 };
    const { play } = await writing({ ...setting, asked, isForwarded: asked === undefined });
    expect(await play(script)).toEqual([reached]);
  });

  it('takes one ACK on five nodes if --replication 2 was given', async () => {
    const { play } = await writing({
      others: 'a b c d',
      voters: 'self a b c d',
      replication: 2,
      isReplicationSet: true,
    });
    expect(await play('ack a')).toEqual([true]);
  });
});

describe('a write that needs the voters', () => {
  const FIVE = { others: 'a b c d', voters: 'self a b c d' };
  const THREE = { others: 'a b', voters: 'self a b' };

  it.each<[string, Setting, string, boolean]>([
    ['needs three of five', FIVE, 'ack a, ack a, ack b', true],
    ['needs a majority of the replicas until there is a list', { others: 'a b c d' }, 'ack a, ack b', true],
    ['does not count members outside the list', { ...THREE, others: 'a b x y' }, 'ack x, ack y, ack a', true],
    ['does not count this node if it is no voter', { others: 'a b c', voters: 'a b c' }, 'ack a, ack b', true],
    ['does not count this node if it has no copy', { ...THREE, isHeld: false }, 'ack a, ack b', true],
    ['discards the ACK of a voter that restarts', FIVE, 'ack a, restart a, ack b, ack c', true],
    ['counts the ACK of a voter that dies afterwards', FIVE, 'ack a, evict a, ack b', true],
    ['fails once most voters are dead', FIVE, 'evict a, evict b, evict c', false],
    ['does not lower its quorum if voters leave', FIVE, 'leave c, leave d, ack a, ack b', true],
    [
      'also needs the copies of a larger --replication',
      { ...THREE, others: 'a b x y', replication: 5 },
      'ack a, ack x',
      true,
    ],
  ])('%s', async (_, setting, script, reached) => {
    expect(await (await writing(setting)).play(script)).toEqual([reached]);
  });

  it.each<[string, Partial<Witness>, boolean]>([
    ['names an earlier list', { list: { era: ERA, number: 1 } }, true],
    ['names no list', { list: undefined }, true],
    ['names a later list', { list: { era: ERA, number: 3 } }, false],
    ['names a later era', { list: { era: { ...ERA, losses: 1 }, number: 1 } }, false],
    ['comes from a restarted process that this node has not noticed', { instance: 'a2' }, false],
  ])('whether an ACK counts if it %s', async (_, witness, counts) => {
    const { ack, write } = await writing(THREE);
    ack('a', witness);
    expect([write.isReached, write.isWaiting]).toEqual([counts, !counts]);
  });

  it('does not count an ACK without a witness', async () => {
    const { bench, write } = await writing(THREE);
    write.settled(bench.member('a'), true);
    expect(write.isReached).toBe(false);
  });

  it('asks for the later list that an ACK names, and counts the ACK once it has that list', async () => {
    const { bench, ack, write } = await writing(THREE);
    const doubts: unknown[] = [];
    bench.peers.voterTable.doubts.subscribe((member) => void doubts.push(member?.id));
    ack('a', { list: { era: ERA, number: 3 } });
    await bench.time.run(0);
    expect([doubts, write.isReached]).toEqual([['a'], false]);
    bench.peers.voterTable.set(listOf('self a b', { number: 3 }));
    expect(write.isReached).toBe(true);
  });

  it('no longer counts the ACK of a node that has lost its seat', async () => {
    const { bench, ack, play } = await writing({ ...FIVE, others: 'a b c d x' });
    ack('a');
    bench.peers.voterTable.set(listOf('self x b c d', { number: 3 }));
    expect(await play('ack b, ack x')).toEqual([true]);
  });

  it('is impossible from the start if this node has not met most voters', async () => {
    const { write } = await writing({ ...FIVE, others: 'a' });
    expect([write.isReached, write.isPossible]).toEqual([false, false]);
  });
});

it.each([
  ['an unverified member', {}, [true]],
  ['a learner', { learner: true }, []],
  ['another process', { instance: 'other' }, []],
])('whether the ACK of %s counts once the member is a verified replica', async (_, parts, expected) => {
  const setting = { others: 'a b c d', voters: 'self a b c d', replication: 2, isReplicationSet: true };
  const { bench, ack, outcomes } = await writing(setting);
  bench.peers.members.admit(currentInfoOf('x', parts));
  ack('x', parts);
  expect(outcomes).toEqual([]);
  await meet(bench.peers.members, currentInfoOf('x', { incarnation: 2, instance: 'x1' }));
  await bench.time.run(0);
  expect(outcomes).toEqual(expected);
});

describe('a write whose ACKs are from an earlier list', () => {
  const { voters: five } = listOf('self a b c d');

  it.each([
    ['is checked if they are no majority of that list', 'self a', 3, ['a'], true],
    ['is checked if they include a node that had no vote', 'self a b c x', 3, ['a', 'x'], true],
    ['is not checked if they are a majority of both lists', 'self a b c', 3, ['a', 'b'], undefined],
    ['is checked if they are from before the previous list', 'self a b c', 4, ['a', 'b'], true],
  ])('%s', async (_, next, number, ids, isOvertaken) => {
    const { bench, write, ack, outcomes } = await writing({ others: 'a b c d x', voters: 'self a b c d' });
    bench.peers.voterTable.set(listOf(next, { number, former: five }));
    for (const id of ids) ack(id, { list: { era: ERA, number: 2 } });
    expect([outcomes, write.lossWarning?.isOvertaken]).toEqual([[true], isOvertaken]);
  });
});
