import { expect, test } from 'vitest';
import { VoterChoice } from '../../../../src/gossip/voting/voter-keeper.js';

/** Earlier letters have been running longer. */
const processOf = (id) => ({ instance: id, incarnation: id.charCodeAt(0) });
const listOf = (names) => ({ voters: [...names].map((id) => ({ id, ...processOf(id) })) });

/**
 * Creates the voter choice of node `a`.
 *
 * @param peers the other members by id, each with the fields in which it differs from a healthy member
 */
function choosing(peers, { isLeaving = false } = {}) {
  const address = { host: 'host', port: 8080 };
  const healthy = { address, state: 'alive', verified: true, protocol: 3 };
  const all = Object.entries(peers).map(([id, fields]) => ({ id, ...healthy, extension: processOf(id), ...fields }));
  const members = {
    ownCopies: 1,
    get: (id) => all.find((member) => member.id === id),
    enclavePeers: () => all.filter(({ state }) => state === 'alive'),
    replicaCount: () => 1 + all.filter(({ state }) => state !== 'left').length,
  };
  const client = { ask: async ({ id, reply }) => reply ?? { kind: 'ok', answer: { instance: id, isReady: true } } };
  const voters = { isLeaving, isPrepared: () => true, isGoneForGood: ({ id }) => members.get(id)?.state === 'left' };
  const choice = new VoterChoice({ self: { id: 'a', address, ...processOf('a') }, members }, client, voters);
  const wanted = async (names) => {
    const { voters, isLater } = await choice.wanted(listOf(names));
    return { names: voters?.map(({ id }) => id).join(''), isLater };
  };
  return { choice, members, wanted };
}

const DEAD = { state: 'dead' };
const LEFT = { state: 'left' };
const NOT_READY = { reply: { kind: 'ok', answer: { instance: 'c', isReady: false } } };

test.each([
  ['a healthy list stays', 'abc', { b: {}, c: {}, d: {} }, undefined],
  ['two nodes keep one voter', 'a', { b: {} }, undefined],
  ['the longest-running nodes are added first', 'a', { d: {}, c: {}, b: {} }, 'abc'],
  ['six nodes get five voters', 'abc', { b: {}, c: {}, d: {}, e: {}, f: {} }, 'abcde'],
  ['a suspected voter stays', 'abc', { b: {}, c: { state: 'suspect' }, d: {} }, undefined],
  ['a dead voter is replaced', 'abc', { b: {}, c: DEAD, d: {} }, 'abd'],
  ['a dead voter stays if there is no replacement', 'abc', { b: {}, c: DEAD }, undefined],
  ['three voters shrink to one if a node leaves', 'abc', { b: {}, c: LEFT }, 'a'],
  ['an unverified member is not added', 'a', { b: { verified: false }, c: {}, d: {} }, 'acd'],
  ['a learner is not added', 'a', { b: { extension: { ...processOf('b'), learner: {} } }, c: {}, d: {} }, 'acd'],
])('%s', async (_, current, peers, names) => {
  expect((await choosing(peers).wanted(current)).names).toBe(names);
});

test('a leaving node gives up its seat', async () => {
  expect((await choosing({ b: {}, c: {}, d: {} }, { isLeaving: true }).wanted('abc')).names).toBe('bcd');
});

test.each([
  ['is not ready', NOT_READY],
  ['has restarted', { reply: { kind: 'ok', answer: { instance: 'restarted', isReady: true } } }],
])('waits rather than choose two voters if a candidate %s', async (_, c) => {
  expect(await choosing({ b: {}, c }).wanted('a')).toEqual({ names: undefined, isLater: true });
});

test('does not wait for a release without voting', async () => {
  const { choice, members, wanted } = choosing({ b: {}, c: { reply: { kind: 'rejected' } } });
  expect(await wanted('a')).toEqual({ names: undefined, isLater: false });
  expect(['b', 'c'].map((id) => choice.rejectsVoting(members.get(id)))).toEqual([false, true]);
});

test("a node's rank counts only the live voters before it", () => {
  const { choice } = choosing({ b: {}, c: DEAD, d: {} });
  expect(['abc', 'bca', 'bda', 'bcd'].map((names) => choice.rankIn(listOf(names)))).toEqual([0, 1, 2, undefined]);
});
