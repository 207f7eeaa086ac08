import { describe, expect, test } from 'vitest';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { evict, meet } from '../../../support/formation.js';
import { currentInfoOf, ERA, listOf, VoterBench, voterNamed } from '../../../support/voter-bench.js';

/** Creates a node that has met `others` and follows the list `voters`. */
async function following(voters: string, others: string) {
  const bench = new VoterBench();
  const { members, voterTable: table } = bench.peers;
  await bench.meet(others);
  table.set(listOf(voters));
  const places = () => table.nodesIn(SELF.enclave).map((node) => (typeof node === 'object' ? node.id : node));
  return { members, table, places };
}

test('the witness names this process and its latest list', () => {
  const table = new VoterBench().peers.voterTable;
  expect(table.witness).toEqual({ instance: SELF.instance, list: undefined });
  table.set(listOf('self', { number: 4 }));
  expect(table.witness).toEqual({ instance: SELF.instance, list: { era: ERA, number: 4 } });
});

test('a voter that this node has never met counts for the copies only while it is not removed', async () => {
  const { members, table } = await following('self a b', 'a');
  const tombstone = { id: 'b', incarnation: 5, removedAtMs: 5, expiresAtMs: 60_005, leftMs: 60_000, by: 'a' };
  expect(table.unverified).toHaveLength(1);
  members.remove({ ...tombstone, isAutomatic: true });
  expect(table.unverified).toHaveLength(0);
  members.restore({ ...tombstone, isAutomatic: true });
  expect(table.unverified).toHaveLength(1);
});

describe('a majority', () => {
  test('includes voters that this node has never met', async () => {
    const { table, places } = await following('self a b c d', 'a');
    expect(places()).toEqual(['self', 'a', undefined, undefined, undefined]);
    expect([table.majorityIn('default') === 'lost', table.hasVoters]).toEqual([true, false]);
  });

  test('leaves out members that are not on the list', async () => {
    const { members, table } = await following('self a b', 'a b x y z');
    await evict(members, 'a', 'b');
    expect(table.majorityIn('default') === 'lost').toBe(true);
  });

  test('is held however many members outside the list are dead', async () => {
    const { members, table } = await following('self a b', 'a b x y z');
    await evict(members, 'b', 'x', 'y', 'z');
    expect(table.majorityIn(SELF.enclave)).toBe('held');
  });

  test('includes voters that have left, until the list changes', async () => {
    const { members, table } = await following('self a b', 'a b');
    for (const id of ['a', 'b']) members.leave(id);
    expect([table.majorityIn('default') === 'lost', table.hasVoters]).toEqual([true, false]);
    table.set(listOf('self', { number: 2 }));
    expect([table.majorityIn('default') === 'lost', table.hasVoters]).toEqual([false, true]);
  });

  test('is doubtful while it depends on a suspect, and lost once the suspect is overdue', async () => {
    const { members, table } = await following('self a', 'a');
    members.probeFailed('a', false);
    expect([table.majorityIn(SELF.enclave), table.hasVoters]).toEqual(['doubtful', true]);
    members.markOverdue('a');
    expect(table.majorityIn(SELF.enclave)).toBe('lost');
  });

  test('of a large enclave needs only most voters', async () => {
    const { members, table } = await following('self a b c d e f', 'a b c d e f g h');
    await evict(members, 'a', 'b', 'c', 'g', 'h');
    expect([table.hasVoters, table.majorityIn('default') === 'lost']).toEqual([true, false]);
    await evict(members, 'd');
    expect([table.hasVoters, table.majorityIn('default') === 'lost']).toEqual([false, true]);
  });

  test('of another enclave is a majority of its replicas', async () => {
    const { members, table } = await following('self a', 'a');
    await meet(members, ...['x', 'y', 'z'].map((id) => ({ ...currentInfoOf(id), enclave: 'other' })));
    await evict(members, 'x', 'y');
    expect([table.decidesFor('other'), table.majorityIn('other'), table.majorityIn('default') === 'lost']).toEqual([
      false,
      'lost',
      false,
    ]);
  });
});

describe('a mixed enclave', () => {
  test('needs a member of 0.10.0', async () => {
    const { members, table, places } = await following('self a', 'a');
    await meet(members, infoOf('old'));
    expect([table.isMixed, places()]).toEqual([false, ['self', 'a']]);
  });

  test('counts its replicas until an upstream node has left, even if that node is dead', async () => {
    const { members, table, places } = await following('self', 'a');
    await meet(members, currentInfoOf('a', { incarnation: 2, protocol: PREVIOUS_PROTOCOL }));
    await meet(members, infoOf('old'));
    await evict(members, 'old');
    expect([table.isMixed, places()]).toEqual([true, ['self', 'a', 'old']]);
    members.leave('old');
    expect([table.isMixed, places()]).toEqual([false, ['self']]);
  });

  test('does not result from an upstream node in another enclave', async () => {
    const { members, table } = await following('self a', 'a');
    await meet(members, infoOf('old', { enclave: 'other' }));
    expect(table.isMixed).toBe(false);
  });
});

describe("the node in a voter's place", () => {
  test('is the node with its id, even after a restart', async () => {
    const { members, table } = await following('self a', 'a');
    await meet(members, currentInfoOf('a', { incarnation: 2 }));
    expect(table.nodesIn(SELF.enclave)).toMatchObject(['self', { extension: { instance: 'a2' } }]);
  });

  test('is the node at its address if it restarted under a new id', async () => {
    const { members, places } = await following('self a b', 'b');
    await meet(members, { ...currentInfoOf('renamed'), address: 'a.test' });
    expect(places()).toEqual(['self', 'renamed', 'b']);
  });

  test('is never another voter, so that no node counts twice', async () => {
    const { members, places } = await following('self a b c', 'c');
    await meet(members, { ...currentInfoOf('b'), address: 'a.test' });
    expect(places()).toEqual(['self', undefined, 'b', 'c']);
  });

  test("is this node if it has the voter's address, unless it is on the list itself", () => {
    const table = new VoterBench().peers.voterTable;
    const former = { ...voterNamed('former'), address: 'self.test:8080' };
    expect(table.nodesOf([former])).toEqual(['self']);
    expect(table.nodesOf([former, voterNamed('self')])).toEqual([undefined, 'self']);
  });

  test('is not a node that has moved to another enclave', async () => {
    const { members, places } = await following('self a b', 'b');
    await meet(members, { ...currentInfoOf('a'), enclave: 'other' });
    expect(places()).toEqual(['self', undefined, 'b']);
  });
});
