import { describe, expect, test } from 'vitest';
import { CandidatePicker, DROP_AFTER_MS } from '../../../../src/consensus/list/candidate-picker.js';
import { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { Roots } from '../../../../src/gossip/peers/roots.js';
import { VoterTable } from '../../../../src/gossip/peers/voter-table.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../../../src/wire/protocol.js';
import { RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Earlier letters have been running longer. */
const processOf = (id) => ({ instance: id, incarnation: id.charCodeAt(0) });
const placeOf = (id) => ({ id, enclave: 'default', address: { host: id, port: 8080 } });
const listOf = (names) => ({ voters: [...names].map((id) => ({ id, ...processOf(id), address: `${id}:8080` })) });
const healthy = (names) => Object.fromEntries([...names].map((id) => [id, {}]));

/**
 * Creates the voter choice of node `a`.
 *
 * @param peers the other members by id, each with the fields in which it differs from a healthy member
 */
function choosing(peers, { isLeaving = false } = {}) {
  const self = { ...placeOf('a'), ...processOf('a'), protocol: PROTOCOL, conflicts: new Map() };
  const all = Object.entries(peers).map(([id, fields]) => {
    return { ...placeOf(id), state: 'alive', verified: true, protocol: PROTOCOL, extension: processOf(id), ...fields };
  });
  const members = {
    roots: new Roots(new RecordingLog(), self),
    setVoters: () => undefined,
    ownCopies: 1,
    revision: 0,
    tombstones: new Map(),
    isRemoved: MemberTable.prototype.isRemoved,
    all: () => all,
    get: (id) => all.find((member) => member.id === id),
    enclavePeers: () => all.filter(({ state }) => state === 'alive' || state === 'suspect'),
  };
  const client = {
    ask: async ({ extension, reply }) =>
      reply ?? { kind: 'ok', answer: { instance: extension.instance, isReady: true } },
  };
  const isGoneForGood = ({ id, instance }) => {
    const member = members.get(id);
    return member !== undefined && (member.state === 'left' || member.extension.instance !== instance);
  };
  const latency = { isSlow: (node) => node?.isSlow === true };
  const voters = {
    isLeaving,
    news: { isRunning: (voter) => !isGoneForGood(voter), isGoneForGood },
    heardFrom: () => undefined,
    receiveList: () => ({ isReady: true }),
  };
  const clock = new VirtualClock();
  const table = new VoterTable(new RecordingLog(), self, members);
  const choice = new CandidatePicker({ clock, peers: { self, latency, members, voterTable: table }, client }, voters);
  /** `names` has the instances of the wanted voters, and is `undefined` if the list stays. */
  const wanted = async (names) => {
    const { electors, isLater } = await choice.wanted(listOf(names));
    return { names: electors?.voters.map(({ instance }) => instance).join(''), isLater };
  };
  return { clock, choice, members, table, wanted };
}

const DEAD = { state: 'dead' };
const LEFT = { state: 'left' };
const REMOVED = { state: 'removed' };
const RESTARTED = { extension: { instance: 'C', incarnation: 500 } };
const LEARNER = { extension: { ...processOf('b'), learner: {} } };
const NOT_READY = { reply: { kind: 'ok', answer: { instance: 'c', isReady: false } } };
const OTHER_PROCESS = { reply: { kind: 'ok', answer: { instance: 'restarted', isReady: true } } };
const STOPPING = { reply: { kind: 'ok', answer: { isReady: false, isLeaving: true } } };

test.each([
  ['a list of all replicas stays', 'abc', healthy('bc'), undefined],
  ['two nodes get two voters', 'a', healthy('b'), 'ab'],
  ['a fourth node is added', 'abc', healthy('bcd'), 'abcd'],
  ['the seven longest-running nodes are chosen', 'a', healthy('ihgfedcb'), 'abcdefg'],
  ['a full list stays', 'acdefgh', healthy('bcdefgh'), undefined],
  ['this node adds itself', 'bc', healthy('bc'), 'bca'],
  ['a suspected voter stays', 'abc', { b: {}, c: { state: 'suspect' } }, undefined],
  ['a dead voter is replaced', 'abc', { b: {}, c: DEAD, d: {} }, 'abd'],
  ['a dead voter stays if there is no replacement', 'abc', { b: {}, c: DEAD }, undefined],
  ['one newcomer replaces only one of two dead voters', 'abcde', { b: {}, c: {}, d: DEAD, e: DEAD, f: {} }, 'abcfd'],
  ['a restarted voter takes its own place', 'abc', { b: {}, c: RESTARTED }, 'abC'],
  ['a restarted voter goes before a spare node', 'abcdefg', { ...healthy('bdefgh'), c: RESTARTED }, 'abdefgC'],
  ['a voter that has left is dropped', 'abc', { b: {}, c: LEFT }, 'ab'],
  ['a removed voter is dropped', 'abc', { b: {}, c: REMOVED }, 'ab'],
  ['the running voters remain a majority if one leaves', 'abcde', { b: {}, c: LEFT, d: DEAD, e: DEAD }, 'abd'],
  ['an unverified member is not added', 'a', { b: { verified: false }, c: {} }, 'ac'],
  ['a learner is not added', 'a', { b: LEARNER, c: {} }, 'ac'],
])('%s', async (_, current, peers, names) => {
  expect((await choosing(peers).wanted(current)).names).toBe(names);
});

test.each([
  ['is not ready', NOT_READY],
  ['has restarted', OTHER_PROCESS],
])('adds the other nodes now and looks again later if a candidate %s', async (_, c) => {
  expect(await choosing({ b: {}, c }).wanted('a')).toEqual({ names: 'ab', isLater: true });
});

test('voters that this node has never met are dropped like dead ones, down to three', async () => {
  const { clock, wanted } = choosing(healthy('bc'));
  expect((await wanted('abcde')).names).toBeUndefined();
  await clock.run(DROP_AFTER_MS - 1);
  expect((await wanted('abcde')).names).toBeUndefined();
  await clock.run(1);
  expect((await wanted('abcde')).names).toBe('abc');
});

test('only removed voters and managers that the healer has replaced are written off', () => {
  const { choice, table } = choosing({ b: DEAD, c: REMOVED, d: DEAD, e: LEFT, f: {} });
  table.replaced = ['d', 'f'];
  expect(choice.writtenOff(listOf('abcdef')).map(({ id }) => id)).toEqual(['c', 'd']);
});

test('a tombstone writes off the removed process, but not a later one with the same id', () => {
  const { choice, members } = choosing({});
  members.tombstones.set('b', processOf('b')).set('c', { instance: 'earlier', incarnation: 1 });
  expect(choice.writtenOff(listOf('abc')).map(({ id }) => id)).toEqual(['b']);
});

describe('a leaving node', () => {
  test.each([
    ['gives its seat to a spare node', 'abc', healthy('bcd'), 'bcd'],
    ['shrinks the list if there is no spare node', 'abc', healthy('bc'), 'bc'],
    ['also drops a voter that is stopping', 'abc', { b: {}, c: STOPPING }, 'b'],
    ['keeps the list if all voters are stopping', 'abc', { b: STOPPING, c: STOPPING }, undefined],
    ['keeps the list if no voter answers', 'ab', { b: { reply: { kind: 'refused' } } }, undefined],
    ['hands over to a node that is still catching up if there is no other', 'a', { c: NOT_READY }, 'c'],
  ])('%s', async (_, current, peers, names) => {
    expect((await choosing(peers, { isLeaving: true }).wanted(current)).names).toBe(names);
  });
});

test('an upstream node changes nothing', async () => {
  expect((await choosing({ b: {}, z: { protocol: 0, extension: undefined } }).wanted('a')).names).toBe('ab');
});

describe('beside an upstream node and a node of 0.10.0', () => {
  const MIXED = { y: { ...LEARNER, protocol: PREVIOUS_PROTOCOL }, z: { protocol: 0, extension: undefined } };

  test.each([
    ['a healthy list stays', 'abc', healthy('bcd'), undefined],
    ['two nodes keep one voter', 'a', healthy('b'), undefined],
    ['the longest-running nodes are added first', 'a', healthy('dcb'), 'abc'],
    ['six nodes get five voters', 'abc', healthy('bcdef'), 'abcde'],
    ['a suspected voter stays', 'abc', { b: {}, c: { state: 'suspect' }, d: {} }, undefined],
    ['a dead voter is replaced', 'abc', { b: {}, c: DEAD, d: {} }, 'abd'],
    ['a dead voter stays if there is no replacement', 'abc', { b: {}, c: DEAD }, undefined],
    ['three voters shrink to one if a node leaves', 'abc', { b: {}, c: LEFT }, 'a'],
    ['an unverified member is not added', 'a', { b: { verified: false }, c: {}, d: {} }, 'acd'],
    ['a learner is not added', 'a', { b: LEARNER, c: {}, d: {} }, 'acd'],
  ])('%s', async (_, current, peers, names) => {
    expect((await choosing({ ...peers, ...MIXED }).wanted(current)).names).toBe(names);
  });

  test('a leaving node gives up its seat', async () => {
    expect((await choosing({ ...healthy('bcd'), ...MIXED }, { isLeaving: true }).wanted('abc')).names).toBe('bcd');
  });

  test.each([
    ['is not ready', NOT_READY],
    ['has restarted', OTHER_PROCESS],
  ])('waits rather than choose two voters if a candidate %s', async (_, c) => {
    expect(await choosing({ b: {}, c, ...MIXED }).wanted('a')).toEqual({ names: undefined, isLater: true });
  });
});

test("a node's rank counts only the live voters before it", () => {
  const { choice } = choosing({ b: {}, c: DEAD, d: {} });
  expect(['abc', 'bca', 'bda', 'bcd'].map((names) => choice.rankIn(listOf(names)))).toEqual([0, 1, 2, undefined]);
});

test.each([
  ['slow', { isSlow: true }],
  ['restarted', { extension: { instance: 'new', incarnation: 1000 } }],
])('a %s voter proposes last', (_, b) => {
  expect(choosing({ b, c: {} }).choice.rankIn(listOf('bac'))).toBe(0);
});
