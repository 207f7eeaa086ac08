import { expect, test } from 'vitest';
import {
  maySayAbsent,
  mayVote,
  type NodeState,
  ownCopyCounts,
  whyBehind,
  whyNoFirstCopy,
  whyNotReady,
  whyNotServing,
} from '../../../../src/gossip/state/node-state.js';
import { STARTING_NODE } from '../../../../src/gossip/state/state-events.js';

const removal = { id: 'self', incarnation: 1, removedAtMs: 0, expiresAtMs: 1, leftMs: 1, by: 'other' };
const successor = { host: 'next.test', port: 8080 };
const VOTER: NodeState = {
  ...STARTING_NODE,
  cluster: 'member',
  hasCaughtUp: true,
  list: 'known',
  isVoter: true,
  hasJoined: true,
};
const NEW = { isVoter: false, hasJoined: false } as const;
const ATTACHED = { ...NEW, role: 'attached', cluster: 'transient' } as const;

// biome-ignore format: one row per case
test.each<[string, Partial<NodeState>, string, string]>([
  // node, how it differs from a healthy voter, what it may do, why it isn't ready
  ['a healthy voter', {}, 'serve vote count 404', ''],
  ['a spare', { isVoter: false }, 'serve count 404', ''],
  ['a starting node', STARTING_NODE, 'serve count', 'no-cluster catching-up'],
  ['a node that is copying', { ...NEW, hasCaughtUp: false, isVoteDue: true }, 'serve count', 'catching-up'],
  ['a node that is too small', { ...NEW, lacksRoom: true, hasMissedWrites: true, isVoteDue: true }, 'serve count', 'no-room'],
  ['a node that awaits its first vote', { ...NEW, isVoteDue: true }, 'serve count', 'becoming-voter'],
  ['a spare that awaits a vote', { isVoter: false, isVoteDue: true }, 'serve count 404', ''],
  ['a node that starts without a majority', { ...NEW, majority: 'lost' }, 'serve count', 'no-majority'],
  ['a node that starts with a doubtful majority', { ...NEW, majority: 'doubtful' }, 'serve count', 'no-majority'],
  ['the same beside upstream nodes', { ...NEW, majority: 'lost', list: 'mixed' }, 'serve count 404', ''],
  ['a voter that loses its majority', { majority: 'lost', cluster: 'minority' }, 'serve vote count 404', ''],
  ['a voter that has missed a write', { hasMissedWrites: true }, 'serve vote count', ''],
  ['a voter that lacks earlier values', { lacksEarlierValues: true }, 'serve vote count', ''],
  ['a voter whose address has gone', { address: 'broken' }, 'serve vote count 404', 'bad-address'],
  ['a voter that nobody reaches', { address: 'unreachable' }, 'serve vote count', 'bad-address'],
  ['a learner', { ...NEW, isLearner: true, isVoteDue: true }, 'serve 404', ''],
  ['a volunteer', { ...NEW, isNonVoting: true, isVoteDue: true }, 'serve 404', ''],
  ['a draining voter', { isDraining: true }, 'vote count 404', 'draining'],
  ['a removed voter', { removal }, 'vote count 404', 'removed'],
  ['a replaced voter', { successor, isLearner: true }, 'vote 404', 'moved'],
  ['an attached node', ATTACHED, 'serve 404', ''],
  ['one that was a small member', { ...ATTACHED, lacksRoom: true, isVoteDue: true }, 'serve 404', ''],
  ['one that has never had a parent', { ...ATTACHED, cluster: 'unattached', hasCaughtUp: false, hasMissedWrites: true }, 'serve', 'no-cluster catching-up'],
  ['one with a new parent', { ...ATTACHED, parent: 'ahead' }, 'serve', ''],
  ['one whose new parent is cut off', { ...ATTACHED, parent: 'ahead', majority: 'lost' }, 'serve 404', ''],
  ['one that is full', { ...ATTACHED, hasMissedWrites: true }, 'serve', ''],
  ['one that is full below an upstream node', { ...ATTACHED, hasMissedWrites: true, parent: 'unaskable' }, 'serve 404', ''],
  ['one that should be a member', { ...ATTACHED, address: 'broken' }, 'serve 404', 'bad-address'],
])('%s', (_, fields, rights, reasons) => {
  const state = { ...VOTER, ...fields };
  const found = [!whyNotServing(state) && 'serve', mayVote(state, false) && 'vote', ownCopyCounts(state) && 'count', maySayAbsent(state) && '404'];
  expect([found.filter(Boolean).join(' '), whyNotReady(state).join(' ')]).toEqual([rights, reasons]);
});

test('a voter stops voting once it has accepted the next list', () => {
  expect(mayVote(VOTER, true)).toBe(false);
});

test.each([
  [{ removal }, 'removed'],
  [{ removal, isDraining: true }, 'draining'],
  [{ removal, successor }, 'moved'],
  [{ isDraining: true, successor }, 'moved'],
])('with %j, clients are rejected as %s', (fields, refusal) => {
  expect(whyNotServing({ ...VOTER, ...fields })).toBe(refusal);
});

test.each<[Partial<NodeState>, string | undefined, string | undefined]>([
  [{ hasMissedWrites: true, majority: 'doubtful' }, undefined, undefined],
  [{ hasCaughtUp: false }, 'catching-up', 'catching-up'],
  [{ lacksRoom: true }, 'no-room', undefined],
  [{ majority: 'lost' }, undefined, 'no-majority'],
])('with %j, the first copy is %s and the latest writes are %s', (fields, first, latest) => {
  const state = { ...VOTER, ...fields };
  expect([whyNoFirstCopy(state), whyBehind(state)]).toEqual([first, latest]);
});
